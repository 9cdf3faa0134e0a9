package gateway

import (
	"net/http"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Observer measures and traces requests. The tenant is "" if no credential was valid. Its methods
// must not block, and must be safe for concurrent use.
type Observer interface {
	// Begin starts the request's span. It returns the span's trace context, which is zero if the
	// request is not traced, and the ID of the client's span, or 0.
	Begin(tenant bulkhead.TenantID, traceparent string) (c control.TraceContext, parent uint64)
	// End records a finished request. status is 499 if the client aborted it and 502 if the
	// worker's response was truncated. retried is true if it took more than one provider attempt.
	// End calls span only if the span is sampled.
	End(tenant bulkhead.TenantID, c control.TraceContext, took time.Duration, status int, retried bool, span func() control.Span)
}

// startSpan begins the request's span. The caller must call end when the request has ended.
func (x *exchange) startSpan(o Observer) (end func()) {
	var tenant bulkhead.TenantID
	if x.tenant != nil {
		tenant = x.tenant.id
	}
	c, parent := o.Begin(tenant, x.r.Header.Get("Traceparent"))
	if c.Trace != "" {
		x.traceparent = c.String()
		x.w.Header()["Traceresponse"] = []string{x.traceparent}
	}
	return func() {
		status := x.status
		took := time.Since(x.startedAt)
		attempts := x.w.Header().Get("X-Bulkhead-Attempts")
		switch x.result {
		case resultCanceled, resultSlowClient:
			status = 499
		case resultTruncated:
			status = http.StatusBadGateway
		}
		o.End(tenant, c, took, status, attempts != "" && attempts != "1",
			func() control.Span { return x.buildSpan(c.Span, parent, status) })
	}
}

// buildSpan describes the request using OpenTelemetry's conventions for HTTP servers. It includes no
// text that the client chose.
func (x *exchange) buildSpan(id, parent uint64, status int) control.Span {
	name, m := "HTTP", map[string]any{
		"http.request.method":       "_OTHER",
		"http.response.status_code": float64(x.status),
		"bulkhead.request.id":       string(x.id),
		"bulkhead.result":           x.result.String(),
	}
	if x.endpoint != nil && x.status != http.StatusMethodNotAllowed {
		route := "/v1/" + string(x.endpoint.Endpoint)
		name = x.r.Method + " " + route
		m["http.request.method"] = x.r.Method
		m["http.route"] = route
	}
	if status >= 500 {
		m["error.type"] = strconv.Itoa(status)
	}
	return control.Span{Name: name, ID: id, Parent: parent, Start: x.startedAt.UnixNano(), End: time.Now().UnixNano(), Attributes: m}
}
