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
	// Begin returns the context of the request's span, zero if nothing is traced, and the id of the client's span or 0.
	Begin(tenant bulkhead.TenantID, traceparent string) (c control.TraceContext, parent uint64)
	// End records a request that has ended. Its status is 499 if the client broke it off, and 502 if the
	// worker did; retried says that an attempt at a provider failed. End calls span only if it keeps that.
	End(tenant bulkhead.TenantID, c control.TraceContext, took time.Duration, status int, retried bool, span func() control.Span)
}

// observe begins the request's span. The caller must call end when the request has ended.
func (x *exchange) observe(o Observer) (end func()) {
	var tenant bulkhead.TenantID
	if x.tenant != nil {
		tenant = x.tenant.id
	}
	c, parent := o.Begin(tenant, x.r.Header.Get("Traceparent"))
	if c.Trace != "" {
		x.trace = c.String()
		x.w.Header()["Traceresponse"] = []string{x.trace}
	}
	return func() {
		status, took, attempts := x.status, time.Since(x.started), x.w.Header().Get("X-Bulkhead-Attempts")
		switch x.result {
		case cancelled, slowClient:
			status = 499
		case cut:
			status = http.StatusBadGateway
		}
		o.End(tenant, c, took, status, attempts != "" && attempts != "1", func() control.Span { return x.span(c.Span, parent, status) })
	}
}

// span describes the request by OpenTelemetry's conventions for HTTP servers, without any text that the client chose.
func (x *exchange) span(id, parent uint64, status int) control.Span {
	name, m := "HTTP", map[string]any{
		"http.request.method": "_OTHER", "http.response.status_code": float64(x.status), "bulkhead.request.id": string(x.id), "bulkhead.result": x.result.String(),
	}
	if x.endpoint != nil && x.status != http.StatusMethodNotAllowed {
		route := "/v1/" + string(x.endpoint.Endpoint)
		name, m["http.request.method"], m["http.route"] = x.r.Method+" "+route, x.r.Method, route
	}
	if status >= 500 {
		m["error.type"] = strconv.Itoa(status)
	}
	return control.Span{Name: name, ID: id, Parent: parent, Start: x.started.UnixNano(), End: time.Now().UnixNano(), Attributes: m}
}
