// Package serve is the worker's HTTP handler for requests that the gateway forwards. It
// reads the sender from the gateway's headers and passes the request to package call.
// Only the list of models and feedback are answered by this package itself.
//
// If a response is incomplete, the handler aborts the connection, so that no client
// takes the response for complete.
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

// Handler is the HTTP handler behind the worker's request socket.
type Handler struct {
	calls *call.Caller
	log   *zap.Logger
}

// New returns a Handler that passes requests to calls.
func New(calls *call.Caller, log *zap.Logger) *Handler { return &Handler{calls, log} }

// ServeHTTP serves one request from the gateway.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	head, err := control.ParseRequestMeta(r.Header)
	if err != nil {
		// Only the gateway can reach this socket: this is a bug, not a client.
		h.log.Error("request without head", zap.Error(err))
		http.Error(w, "bad head", http.StatusInternalServerError)
		return
	}
	path := strings.TrimPrefix(r.URL.Path, "/v1/")
	spec := bulkhead.FindEndpoint(path)
	if spec == nil { // the gateway is newer, and knows the endpoint
		call.WriteError(sink{w}, http.Header{}, bulkhead.NewError(bulkhead.CodeWorkerUnavailable, "The tenant's worker is too old for this endpoint. Try again when it has restarted."), bulkhead.OpenAI, head.Request)
		return
	}
	id, _ := spec.MatchPath(path)
	in := call.Request{
		Meta: head, Endpoint: spec.Endpoint, PathID: id, Method: strings.Replace(r.Method, http.MethodHead, http.MethodGet, 1), Query: r.URL.RawQuery, ContentType: r.Header.Get("Content-Type"),
		User: r.Header.Get(control.HeaderUser), Feature: r.Header.Get(control.HeaderFeature),
		TraceState: strings.Join(r.Header["Tracestate"], ","), GatewayTrace: control.ParseTraceContext(r.Header.Get(control.HeaderTrace)),
		TraceParent: r.Header.Get("Traceparent"), IdempotencyKey: strings.Join(r.Header["Idempotency-Key"], ","), Header: clientHeaders(r.Header), Body: r.Body, ContentLength: r.ContentLength,
	}
	if n, err := strconv.Atoi(r.Header.Get("X-Stainless-Retry-Count")); err == nil && n > 0 { // OpenAI's and Anthropic's clients count from 0
		in.RetryCount = n
	}
	if r.Header.Get("Content-Encoding") != "" && r.ContentLength != 0 { // the gateway lets gzip pass only
		in.Body, in.ContentLength = &unzipper{packed: r.Body}, -1
	}
	if in.Endpoint.CoveredBy([]string{string(bulkhead.Models)}) {
		h.models(w, r, in)
		return
	}
	if in.Endpoint == bulkhead.Feedback {
		h.feedback(w, r, in)
		return
	}
	if !h.calls.Do(r.Context(), in, sink{w}) {
		panic(http.ErrAbortHandler)
	}
}

func (h *Handler) feedback(w http.ResponseWriter, r *http.Request, in call.Request) {
	f, err := h.calls.Feedback(r.Context(), in)
	if err != nil {
		call.WriteError(sink{w}, http.Header{}, bulkhead.AsError(err), bulkhead.OpenAI, in.Meta.Request)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(f) // an error means that the client has disconnected
}

func clientHeaders(h http.Header) map[string]string {
	var out map[string]string
	for _, name := range provider.ClientHeaders() {
		if v := h[name]; v != nil {
			if out == nil {
				out = map[string]string{}
			}
			out[name] = strings.Join(v, ",")
		}
	}
	return out
}

// unzipper decompresses a gzip stream. Unlike gzip.NewReader it reads nothing before the
// first Read.
type unzipper struct {
	packed io.Reader
	plain  *gzip.Reader
}

func (u *unzipper) Read(b []byte) (n int, err error) {
	if u.plain == nil {
		if u.plain, err = gzip.NewReader(u.packed); err != nil {
			return 0, fmt.Errorf("read the gzip header: %w", err)
		}
	}
	return u.plain.Read(b)
}

// sink implements call.ResponseWriter with an HTTP response.
type sink struct{ w http.ResponseWriter }

func (s sink) WriteHeader(status int, header http.Header) {
	maps.Copy(s.w.Header(), header)
	s.w.WriteHeader(status)
}

// Write writes b and flushes it at once, because b is always a whole response, a large
// part of one or whole events.
func (s sink) Write(b []byte) (int, error) {
	n, err := s.w.Write(b)
	if f, ok := s.w.(http.Flusher); ok && err == nil {
		f.Flush()
	}
	return n, err
}
