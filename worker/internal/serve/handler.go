// Package serve is the worker's HTTP handler for the requests that the gateway forwards. It converts
// an HTTP request into a call.Request and passes it to the handler of its endpoint. Most endpoints
// are metered calls; the handlers table lists the exceptions.
//
// If a response is truncated, the handler aborts the connection, so that no client can mistake the
// response for a complete one.
package serve

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"

	"go.uber.org/zap"
)

// endpointHandler serves one endpoint. in is the parsed form of r.
type endpointHandler func(h *Handler, w http.ResponseWriter, r *http.Request, in call.Request)

// handlersWithoutProviderCall is the read-only table of the endpoints that the worker serves without a provider. All
// other endpoints are served by serveProviderCall.
var handlersWithoutProviderCall = map[bulkhead.Endpoint]endpointHandler{
	bulkhead.Models:   (*Handler).listModels,
	bulkhead.Model:    (*Handler).getModel,
	bulkhead.Feedback: (*Handler).recordFeedback,
}

// errUnknownEndpoint is returned if a newer gateway forwards an endpoint that this build lacks.
var errUnknownEndpoint = bulkhead.NewError(bulkhead.CodeWorkerUnavailable,
	"The tenant's worker is too old for this endpoint. Try again after it has restarted.")

// Handler is the HTTP handler behind the worker's request socket.
type Handler struct {
	caller *call.Caller
	log    *zap.Logger
}

// New returns a Handler that passes requests to caller.
func New(caller *call.Caller, log *zap.Logger) *Handler { return &Handler{caller: caller, log: log} }

// ServeHTTP serves one request from the gateway.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	meta, err := control.ParseRequestMeta(r.Header)
	if err != nil {
		// Only the gateway can reach this socket, so this is a bug and not a client error.
		h.log.Error("request has invalid gateway metadata", zap.Error(err))
		http.Error(w, "invalid gateway metadata", http.StatusInternalServerError)
		return
	}

	path := strings.TrimPrefix(r.URL.Path, "/v1/")
	spec := bulkhead.FindEndpoint(path)
	if spec == nil {
		writeError(w, errUnknownEndpoint, bulkhead.OpenAI, meta.Request)
		return
	}
	pathID, _ := spec.MatchPath(path)

	handle, ok := handlersWithoutProviderCall[spec.Endpoint]
	if !ok {
		handle = (*Handler).serveProviderCall
	}
	handle(h, w, r, newCallRequest(r, meta, spec.Endpoint, pathID))
}

// newCallRequest converts an HTTP request to the given endpoint into a call.Request.
func newCallRequest(r *http.Request, meta control.RequestMeta, endpoint bulkhead.Endpoint, pathID string) call.Request {
	in := call.Request{
		Meta:           meta,
		Endpoint:       endpoint,
		Method:         r.Method,
		PathID:         pathID,
		Query:          r.URL.RawQuery,
		Header:         forwardedHeaders(r.Header),
		ContentType:    r.Header.Get("Content-Type"),
		ContentLength:  r.ContentLength,
		Body:           r.Body,
		User:           r.Header.Get(control.HeaderUser),
		Feature:        r.Header.Get(control.HeaderFeature),
		IdempotencyKey: strings.Join(r.Header["Idempotency-Key"], ","),
		TraceParent:    r.Header.Get("Traceparent"),
		TraceState:     strings.Join(r.Header["Tracestate"], ","),
		GatewayTrace:   control.ParseTraceContext(r.Header.Get(control.HeaderTrace)),
	}
	if in.Method == http.MethodHead {
		// HEAD is served like GET, and net/http drops the body of the response.
		in.Method = http.MethodGet
	}
	if retries := r.Header.Get("X-Stainless-Retry-Count"); retries != "" { // sent by OpenAI's and Anthropic's SDKs
		if n, err := strconv.Atoi(retries); err == nil && n > 0 {
			in.RetryCount = n
		}
	}
	if r.Header.Get("Content-Encoding") != "" && r.ContentLength != 0 { // the gateway accepts only gzip
		in.Body, in.ContentLength = &lazyGzipReader{compressed: r.Body}, -1
	}
	return in
}

// forwardedHeaders returns the client's headers that adapters receive, or nil if there are none.
func forwardedHeaders(header http.Header) map[string]string {
	var forwarded map[string]string
	for _, name := range provider.ClientHeaders() {
		values := header[name]
		if values == nil {
			continue
		}
		if forwarded == nil {
			forwarded = map[string]string{}
		}
		forwarded[name] = strings.Join(values, ",")
	}
	return forwarded
}

// serveProviderCall serves an endpoint that calls a provider.
func (h *Handler) serveProviderCall(w http.ResponseWriter, r *http.Request, in call.Request) {
	if complete := h.caller.Do(r.Context(), in, flushingWriter{w}); !complete {
		panic(http.ErrAbortHandler)
	}
}

// recordFeedback serves POST /v1/feedback.
func (h *Handler) recordFeedback(w http.ResponseWriter, r *http.Request, in call.Request) {
	feedback, err := h.caller.Feedback(r.Context(), in)
	if err != nil {
		writeError(w, err, bulkhead.OpenAI, in.Meta.Request)
		return
	}
	writeJSON(w, feedback)
}

// writeError sends err as the whole response, in the given API format.
func writeError(w http.ResponseWriter, err error, format bulkhead.APIFormat, id bulkhead.RequestID) {
	call.WriteError(flushingWriter{w}, http.Header{}, bulkhead.AsError(err), format, id)
}

// writeJSON sends v as a JSON response. It panics if v cannot be encoded.
func writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		panic("internal error: encode response: " + err.Error())
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // an error means that the client has disconnected
}

// lazyGzipReader decompresses a gzip stream. Unlike gzip.NewReader, it reads nothing before the
// first Read, so the body of an unauthenticated request stays untouched.
type lazyGzipReader struct {
	compressed io.Reader
	reader     *gzip.Reader
}

// Read implements io.Reader.
func (z *lazyGzipReader) Read(p []byte) (int, error) {
	if z.reader == nil {
		reader, err := gzip.NewReader(z.compressed)
		if err != nil {
			return 0, fmt.Errorf("read gzip header: %w", err)
		}
		z.reader = reader
	}
	return z.reader.Read(p)
}

// flushingWriter adapts an http.ResponseWriter to call.ResponseWriter.
type flushingWriter struct{ w http.ResponseWriter }

// WriteHeader implements call.ResponseWriter.
func (f flushingWriter) WriteHeader(status int, header http.Header) {
	maps.Copy(f.w.Header(), header)
	f.w.WriteHeader(status)
}

// Write implements call.ResponseWriter. It flushes at once, because p is always a whole response, a
// large part of one, or complete events.
func (f flushingWriter) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if flusher, ok := f.w.(http.Flusher); ok && err == nil {
		flusher.Flush()
	}
	return n, err
}
