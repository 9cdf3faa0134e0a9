package gateway

import (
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
	g      *Gateway
	w      http.ResponseWriter
	r      *http.Request
	h1     *inspector   // nil on HTTP/2
	h2     *countedConn // nil on HTTP/1
	peer   *peer
	client netip.Addr // address of the client; see clientOf. Zero = it has no IP address
	id     bulkhead.RequestID
	shape  bulkhead.APIFormat

	// Set by admit.
	tenant   *tenant // nil until authenticated
	grant    Identity
	endpoint *bulkhead.EndpointSpec
	path     string // path of the request to the worker
	charged  int64  // bytes counted in tenant.buffered

	started time.Time
	body    bodyState
	armed   time.Time // when the write deadline was set last
	status  int       // that was sent to the client; 0 = none yet
	trace   string    // traceparent of the request's span; "" = none
	result  result
	in, out int64 // body bytes
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := exchange{g: g, w: w, r: r, started: time.Now()}
	switch c := r.Context().Value(connKey{}).(type) {
	case *inspector:
		x.h1, x.peer = c, c.peer
		c.unread.Store(false)
	case *countedConn:
		x.h2, x.peer = c, c.peer
	default:
		panic("internal error: request without a connection")
	}
	if x.healthCheck() {
		return
	}
	x.client = x.g.clientOf(x.peer.addr, r.Header["X-Forwarded-For"])
	x.id = bulkhead.NewRequestID(x.started)
	x.initHeader()
	defer x.done() // also when the connection is cut by a panic
	if x.preflight() {
		return
	}
	err := x.admit()
	if o := g.cfg.Observer; o != nil {
		defer x.observe(o)()
	}
	if err != nil {
		x.refuse(err)
		return
	}
	defer x.leave()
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
	x.share()
}

// done counts the request in the metrics and writes one debug line. The line holds no
// secret, query or body, and a path only if it belongs to a known endpoint. done also
// closes an HTTP/2 connection whose client resets too many streams.
func (x *exchange) done() {
	if e := x.g.cfg.Log.Check(zap.DebugLevel, "request"); e != nil {
		tenant := ""
		if x.tenant != nil {
			tenant = string(x.tenant.id)
		}
		e.Write(zap.String("request", string(x.id)), zap.String("tenant", tenant), zap.String("key", string(x.grant.Key)),
			zap.String("path", x.path), zap.Stringer("result", x.result), zap.Int64("in", x.in), zap.Int64("out", x.out),
			zap.Duration("took", time.Since(x.started)))
	}
	if x.h2 != nil && x.result == cancelled && x.status == 0 && x.peer.reset(x.g.cfg.ListenerLimits.Streams) {
		x.h2.Close()
	}
	counters := &x.g.metrics.unauthenticated
	if x.tenant != nil {
		counters = &x.tenant.m.requests
		x.tenant.m.in.Add(float64(x.in))
		x.tenant.m.out.Add(float64(x.out))
	}
	counters[x.result].Inc()
}

// refuse sends err to the client, in the error format of the client's SDK. The request
// must not have a response yet. A refusal over a cap is delayed (tenant.park).
func (x *exchange) refuse(err *bulkhead.Error) {
	x.classify(err)
	if (x.result == refusedCap || err == errStarting) && !x.tenant.park(x.r.Context()) {
		x.w.Header().Set("Connection", "close")
	}
	if err == errCredentials {
		x.w.Header().Set("Connection", "close") // as after every request that others may read in another way
	}
	x.limitDiscard()
	x.armWrite()
	if x.h1 != nil && (x.r.Method == refusedMethod || !x.body.ended && x.r.Body != http.NoBody) {
		x.h1.unread.Store(true)
		x.h1.known.Store(x.tenant != nil && x.result == badRequest)
	}
	h := x.w.Header()
	err.SetHeader(h)
	h["X-Content-Type-Options"] = []string{"nosniff"}
	body := append(err.Body(x.shape, x.id), '\n')
	h["Content-Length"] = []string{strconv.Itoa(len(body))}
	x.w.WriteHeader(err.Status())
	x.status = err.Status()
	x.w.Write(body) // an error means that the client has left
	x.linger()
}

func (x *exchange) classify(err *bulkhead.Error) {
	if x.result != answered {
		return // the result was set earlier
	}
	switch err.Kind {
	case bulkhead.Unauthenticated:
		x.result = refusedAuth
	case bulkhead.RateLimited:
		x.result = refusedCap
		if x.tenant == nil {
			x.result = refusedAuth
		}
	case bulkhead.Unavailable:
		x.result = noWorker
	case bulkhead.Upstream:
		x.result = unknown
	case bulkhead.RequestTimeout:
		x.result = slowClient
	case bulkhead.PermissionDenied:
		x.result = refusedAuth
	default:
		x.result = badRequest
	}
}

// limitDiscard limits how long net/http reads the unread rest of a request body.
// net/http reads the rest to reuse the connection, and a client may send one byte a
// day.
func (x *exchange) limitDiscard() {
	if x.h1 == nil || x.r.Body == http.NoBody || x.body.ended || x.h1.received() {
		return // HTTP/2 resets the stream instead
	}
	x.setReadDeadline(time.Now().Add(discardTime))
	if x.r.ContentLength < 0 || x.r.ContentLength > discardBytes {
		x.w.Header().Set("Connection", "close")
	}
}

const (
	discardTime  = time.Second
	discardBytes = 64 << 10 // the connection is closed if an unread body is longer
)

// admit decides from the head alone whether the request is accepted. On success it has
// counted one request in flight and x.charged buffered bytes for the tenant; leave
// releases both.
func (x *exchange) admit() *bulkhead.Error {
	if x.h1 != nil && x.r.Method == refusedMethod {
		return x.h1.refusal
	}
	if x.h1 == nil {
		if err := scanRequest(x.r); err != nil {
			return err
		}
	}
	raw, _, _ := strings.Cut(x.r.RequestURI, "?")
	path, plain, err := cleanPath(raw)
	x.shape = shapeOf(x.r.Header, path)
	if err != nil {
		return err
	}
	if err := x.authenticate(); err != nil {
		return err
	}
	if err := x.route(path, plain); err != nil {
		return err
	}
	if err := x.checkHead(); err != nil {
		return err
	}
	return x.takeShare()
}

// route finds the endpoint. Offers of other protocols are
// ignored, as RFC 9110, section 7.8, permits, unless the request makes sense in no other
// way: OpenAI's clients open WebSockets at endpoints that take POST, and use POST after
// status 426.
func (x *exchange) route(path string, plain int) *bulkhead.Error {
	if x.endpoint, x.path = route(path, plain); x.endpoint == nil {
		return errNotFound
	}
	method, h := x.r.Method, x.w.Header()
	switch {
	case slices.Contains(strings.Split(x.endpoint.Allow, ", "), method):
		return nil
	case method == http.MethodGet && strings.EqualFold(x.r.Header.Get("Upgrade"), "websocket"):
		h["Upgrade"], h["Connection"] = []string{"HTTP/1.1"}, []string{"Upgrade"}
		return errUpgrade
	}
	h["Allow"] = []string{x.endpoint.Allow}
	return errMethod
}

// checkHead refuses bodies over Caps.MaxBody and compressed ones, but for gzip, which the
// worker decompresses.
func (x *exchange) checkHead() *bulkhead.Error {
	const name = "Content-Encoding"
	switch strings.ToLower(strings.Join(x.r.Header[name], ",")) {
	case "gzip", "x-gzip":
	case "", "identity":
		delete(x.r.Header, name)
	default:
		x.w.Header()["Accept-Encoding"] = []string{"gzip"}
		return errEncoding
	}
	if x.r.ContentLength > x.g.cfg.TenantLimits.MaxBody {
		return errTooLarge
	}
	return nil
}

// takeShare counts the request against the tenant's caps. It fails if a cap is reached.
func (x *exchange) takeShare() *bulkhead.Error {
	t := x.tenant
	if !x.peer.charge(t) {
		x.w.Header().Set("Connection", "close")
		return errConnections
	}
	if !take(&t.inFlight, 1, int64(t.caps.InFlight)) {
		return t.full(errInFlight, time.Now())
	}
	need := int64(smallBuffer)
	if n := x.r.ContentLength; n < 0 || n > smallBody {
		need += largeBuffer
	}
	if !take(&t.buffered, need, t.caps.BufferedBytes) {
		t.inFlight.Add(-1)
		return t.full(errBytes, time.Now())
	}
	x.charged = need
	return nil
}

func (x *exchange) leave() {
	x.tenant.buffered.Add(-x.charged)
	x.tenant.inFlight.Add(-1)
}

// armWrite sets the client's write deadline to Caps.WriteTimeout from now. It does so
// only after a quarter of that time, because a new timer for every chunk is expensive.
func (x *exchange) armWrite() {
	now := time.Now()
	limit := x.g.cfg.TenantLimits.WriteTimeout
	if now.Sub(x.armed) < limit/4 {
		return
	}
	x.armed = now
	if x.h1 != nil {
		x.h1.SetWriteDeadline(now.Add(limit))
		return
	}
	http.NewResponseController(x.w).SetWriteDeadline(now.Add(limit))
}

func (x *exchange) setReadDeadline(t time.Time) {
	if x.h1 != nil {
		x.h1.SetReadDeadline(t)
		return
	}
	http.NewResponseController(x.w).SetReadDeadline(t)
}

// abort closes the client's connection (on HTTP/2 the stream), so that an incomplete
// response does not look complete. It does not return.
func (x *exchange) abort() { panic(http.ErrAbortHandler) }

// clientLeft reports whether the client has disconnected.
func (x *exchange) clientLeft() bool { return x.r.Context().Err() != nil }
