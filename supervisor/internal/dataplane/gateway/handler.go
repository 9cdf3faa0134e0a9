package gateway

import (
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
)

// exchange is one request and its response. Only the handler's goroutine uses it.
type exchange struct {
	g           *Gateway
	w           http.ResponseWriter
	r           *http.Request
	http1Conn   *strictConn  // nil on HTTP/2
	http2Conn   *countedConn // nil on HTTP/1
	connTracker *connTracker
	clientAddr  netip.Addr // result of Gateway.clientAddr; zero if the client has no IP address
	id          bulkhead.RequestID
	errorFormat bulkhead.APIFormat // API format in which errors are sent

	// The following fields are set by the method admit, which authenticates the request and checks its limits.
	tenant              *tenant // nil until authenticated
	identity            Identity
	endpoint            *bulkhead.EndpointSpec
	workerPath          string // path of the request to the worker
	reservedBufferBytes int64  // buffer bytes that this request counts against its tenant's limit

	startedAt          time.Time
	body               bodyReadState
	writeDeadlineSetAt time.Time // when the write deadline was last extended
	status             int       // HTTP status sent to the client; 0 before the response begins
	traceparent        string    // traceparent of the request's span; "" = none
	result             requestResult
	bytesIn, bytesOut  int64 // bytes of the request body and of the response body
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := exchange{g: g, w: w, r: r, startedAt: time.Now()}
	switch c := r.Context().Value(connKey{}).(type) {
	case *strictConn:
		x.http1Conn, x.connTracker = c, c.tracker
		c.bodyUnread.Store(false)
	case *countedConn:
		x.http2Conn, x.connTracker = c, c.tracker
	default:
		panic("internal error: request without a connection")
	}
	if x.serveHealthCheck() {
		return
	}
	x.clientAddr = x.g.clientAddr(x.connTracker.addr, r.Header["X-Forwarded-For"])
	x.id = bulkhead.NewRequestID(x.startedAt)
	x.initHeader()
	defer x.recordResult() // This also runs when abort panics.
	if x.servePreflight() {
		return
	}
	err := x.admit()
	if o := g.cfg.Observer; o != nil {
		defer x.startSpan(o)()
	}
	if err != nil {
		x.reject(err)
		return
	}
	defer x.releaseCapacity()
	x.forward()
}

// initHeader sets the headers that every response has.
func (x *exchange) initHeader() {
	ids := []string{string(x.id)}
	h := x.w.Header()
	h["X-Request-Id"], h["Request-Id"] = ids, ids
	if !x.g.cfg.Available() {
		h["Connection"] = []string{"close"} // the next connection goes to another node
	}
	x.setCORSHeaders()
}

// recordResult counts the request in the metrics and writes one debug line. The line holds no
// secret, query or body, and a path only if it belongs to a known endpoint. It also
// closes an HTTP/2 connection whose client resets too many streams.
func (x *exchange) recordResult() {
	if e := x.g.cfg.Log.Check(zap.DebugLevel, "request"); e != nil {
		tenant := ""
		if x.tenant != nil {
			tenant = string(x.tenant.id)
		}
		e.Write(zap.String("request", string(x.id)), zap.String("tenant", tenant), zap.String("key", string(x.identity.Key)),
			zap.String("path", x.workerPath), zap.Stringer("result", x.result), zap.Int64("in", x.bytesIn), zap.Int64("out", x.bytesOut),
			zap.Duration("took", time.Since(x.startedAt)))
	}
	if x.http2Conn != nil && x.result == resultCanceled && x.status == 0 && x.connTracker.recordReset(x.g.cfg.ListenerLimits.Streams) {
		x.http2Conn.Close()
	}
	counters := &x.g.metrics.unauthenticatedRequests
	if x.tenant != nil {
		counters = &x.tenant.metrics.requests
		x.tenant.metrics.bytesIn.Add(float64(x.bytesIn))
		x.tenant.metrics.bytesOut.Add(float64(x.bytesOut))
	}
	counters[x.result].Inc()
}

// reject sends err to the client, in the error format of the client's SDK. The response must not
// have begun. A rejection for an exceeded limit is delayed; see tenant.delayRejection.
func (x *exchange) reject(err *bulkhead.Error) {
	x.setResultFromError(err)
	delay := x.result == resultRefusedLimit || errors.Is(err, errWorkerStarting)
	if delay && !x.tenant.delayRejection(x.r.Context()) {
		x.w.Header().Set("Connection", "close")
	}
	if errors.Is(err, errAmbiguousCredentials) {
		x.w.Header().Set("Connection", "close") // Every ambiguous request closes its connection.
	}
	x.limitUnreadBodyDiscard()
	x.extendWriteDeadline()
	bodyUnread := !x.body.fullyRead && x.r.Body != http.NoBody
	if x.http1Conn != nil && (x.r.Method == rejectionPlaceholderMethod || bodyUnread) {
		x.http1Conn.bodyUnread.Store(true)
		x.http1Conn.drainBody.Store(x.tenant != nil && x.result == resultBadRequest)
	}
	h := x.w.Header()
	err.SetHeader(h)
	h["X-Content-Type-Options"] = []string{"nosniff"}
	body := append(err.Body(x.errorFormat, x.id), '\n')
	h["Content-Length"] = []string{strconv.Itoa(len(body))}
	x.w.WriteHeader(err.Status())
	x.status = err.Status()
	x.w.Write(body) // an error means that the client has left
	x.linger()
}

// setResultFromError sets the request's result for the metrics from the kind of err.
func (x *exchange) setResultFromError(err *bulkhead.Error) {
	if x.result != resultCompleted {
		return // The request's result for the metrics has already been set.
	}
	switch err.Kind {
	case bulkhead.Unauthenticated:
		x.result = resultRefusedAuth
	case bulkhead.RateLimited:
		x.result = resultRefusedLimit
		if x.tenant == nil {
			x.result = resultRefusedAuth
		}
	case bulkhead.Unavailable:
		x.result = resultNoWorker
	case bulkhead.Upstream:
		x.result = resultOutcomeUnknown
	case bulkhead.RequestTimeout:
		x.result = resultSlowClient
	case bulkhead.PermissionDenied:
		x.result = resultRefusedAuth
	default:
		x.result = resultBadRequest
	}
}

// limitUnreadBodyDiscard bounds the time that net/http spends reading the unread rest of a request body.
// net/http reads it in order to reuse the connection, and a client could send it arbitrarily
// slowly.
func (x *exchange) limitUnreadBodyDiscard() {
	if x.http1Conn == nil || x.r.Body == http.NoBody || x.body.fullyRead || x.http1Conn.messageComplete() {
		return // HTTP/2 resets the stream instead
	}
	x.setReadDeadline(time.Now().Add(unreadBodyDiscardTimeout))
	if x.r.ContentLength < 0 || x.r.ContentLength > maxUnreadBodyDiscardBytes {
		x.w.Header().Set("Connection", "close")
	}
}

const (
	unreadBodyDiscardTimeout  = time.Second // time limit for discarding an unread body
	maxUnreadBodyDiscardBytes = 64 << 10    // the connection is closed if an unread body is longer
)

// admit decides from the headers alone whether the request is accepted. On success, it has
// reserved one in-flight request and x.reservedBufferBytes of buffer for the tenant. The caller must
// return both with releaseCapacity.
func (x *exchange) admit() *bulkhead.Error {
	if x.http1Conn != nil && x.r.Method == rejectionPlaceholderMethod {
		return x.http1Conn.rejection
	}
	if x.http1Conn == nil {
		if err := validateHTTP2Request(x.r); err != nil {
			return err
		}
	}
	raw, _, _ := strings.Cut(x.r.RequestURI, "?")
	path, firstEscape, err := cleanPath(raw)
	x.errorFormat = errorFormat(x.r.Header, path)
	if err != nil {
		return err
	}
	if err := x.authenticate(); err != nil {
		return err
	}
	if err := x.resolveEndpoint(path, firstEscape); err != nil {
		return err
	}
	if err := x.checkBodyHeaders(); err != nil {
		return err
	}
	return x.reserveCapacity()
}

// resolveEndpoint sets the request's endpoint and checks its method. Upgrade headers are ignored, as RFC
// 9110, section 7.8, permits, with one exception: OpenAI's clients try a WebSocket on endpoints
// that take POST, and fall back to POST only after status 426.
func (x *exchange) resolveEndpoint(path string, firstEscape int) *bulkhead.Error {
	x.endpoint, x.workerPath = findEndpoint(path, firstEscape)
	if x.endpoint == nil {
		return bulkhead.CodeUnknownURL.Errorf("No endpoint exists at %.128q.", path)
	}
	method, h := x.r.Method, x.w.Header()
	switch {
	case slices.Contains(strings.Split(x.endpoint.Allow, ", "), method):
		return nil
	case method == http.MethodGet && strings.EqualFold(x.r.Header.Get("Upgrade"), "websocket"):
		h["Upgrade"], h["Connection"] = []string{"HTTP/1.1"}, []string{"Upgrade"}
		return errWebSocketUnsupported
	}
	h["Allow"] = []string{x.endpoint.Allow}
	return bulkhead.CodeMethodNotAllowed.Errorf("The endpoint /v1/%s does not support the method %.16q.", x.endpoint.Endpoint, method)
}

// checkBodyHeaders rejects a Content-Length above TenantLimits.MaxBody, and every
// Content-Encoding except gzip, which the worker decompresses.
func (x *exchange) checkBodyHeaders() *bulkhead.Error {
	const name = "Content-Encoding"
	switch strings.ToLower(strings.Join(x.r.Header[name], ",")) {
	case "gzip", "x-gzip":
	case "", "identity":
		delete(x.r.Header, name)
	default:
		x.w.Header()["Accept-Encoding"] = []string{"gzip"}
		return errUnsupportedContentEncoding
	}
	if x.r.ContentLength > x.g.cfg.TenantLimits.MaxBody {
		return x.errBodyTooLarge()
	}
	return nil
}

// reserveCapacity counts the request against the tenant's limits. It fails if a limit is reached.
func (x *exchange) reserveCapacity() *bulkhead.Error {
	t := x.tenant
	if !x.connTracker.assignTenant(t) {
		x.w.Header().Set("Connection", "close")
		return t.errLimitExceeded(bulkhead.CodeTooManyConnections, int64(t.limits.Connections), "connections")
	}
	if !tryAdd(&t.inFlight, 1, int64(t.limits.InFlight)) {
		return t.limitError(t.errTooManyInFlight(), time.Now())
	}
	need := int64(smallBufferBytes)
	if n := x.r.ContentLength; n < 0 || n > maxSmallBodyBytes {
		need += largeBufferBytes
	}
	if !tryAdd(&t.bufferedBytes, need, t.limits.BufferedBytes) {
		t.inFlight.Add(-1)
		return t.limitError(t.errLimitExceeded(bulkhead.CodeTooManyBytesInFlight, t.limits.BufferedBytes, "buffered bytes"), time.Now())
	}
	x.reservedBufferBytes = need
	return nil
}

func (x *exchange) releaseCapacity() {
	x.tenant.bufferedBytes.Add(-x.reservedBufferBytes)
	x.tenant.inFlight.Add(-1)
}

// extendWriteDeadline sets the client's write deadline to TenantLimits.WriteTimeout from now. It
// does so at most four times per timeout, because resetting the timer for every chunk is expensive.
func (x *exchange) extendWriteDeadline() {
	now := time.Now()
	limit := x.g.cfg.TenantLimits.WriteTimeout
	if now.Sub(x.writeDeadlineSetAt) < limit/4 {
		return
	}
	x.writeDeadlineSetAt = now
	if x.http1Conn != nil {
		x.http1Conn.SetWriteDeadline(now.Add(limit))
		return
	}
	http.NewResponseController(x.w).SetWriteDeadline(now.Add(limit))
}

func (x *exchange) setReadDeadline(t time.Time) {
	if x.http1Conn != nil {
		x.http1Conn.SetReadDeadline(t)
		return
	}
	http.NewResponseController(x.w).SetReadDeadline(t)
}

// abort closes the client's connection (on HTTP/2 the stream), so that an incomplete
// response does not look complete. It does not return.
func (x *exchange) abort() { panic(http.ErrAbortHandler) }

// clientGone reports whether the client has disconnected.
func (x *exchange) clientGone() bool { return x.r.Context().Err() != nil }
