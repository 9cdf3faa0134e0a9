package gateway

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/bulkhead-ai/bulkhead"
)

// result is how a request ended at the gateway. The worker's log says how the worker
// handled it.
type result uint8

const (
	answered    result = iota // the client got the worker's complete response
	badRequest                // the request was refused for its form, before or after authentication
	refusedAuth               // no valid credential
	refusedCap                // over a cap of the tenant
	noWorker                  // the worker could not be reached; nothing was carried out
	unknown                   // the connection to the worker failed before its response
	cut                       // the connection to the worker failed within its response
	cancelled                 // the client left
	slowClient                // the client did not send or accept bytes in time
	results
)

func (r result) String() string {
	return [results]string{"completed", "bad_request", "refused_auth", "refused_limit", "no_worker", "unknown", "truncated",
		"cancelled", "slow_client"}[r]
}

// metrics holds the gateway's metrics. The number of label values is bounded: tenants
// come from valid credentials only, results from the list above.
type metrics struct {
	requests           *prometheus.CounterVec
	bytes              *prometheus.CounterVec
	unauthenticated    [results]prometheus.Counter
	authLimited        prometheus.Counter
	connectionsRefused prometheus.Counter
	handshakesFailed   prometheus.Counter
	links              *atomic.Int64
	registry           promauto.Factory
}

// tenantMetrics holds the counters of one tenant, so that they are looked up only once.
type tenantMetrics struct {
	requests [results]prometheus.Counter
	in, out  prometheus.Counter
}

func newMetrics(to prometheus.Registerer) *metrics {
	reg := promauto.With(to)
	counter := func(name, help string) prometheus.Counter {
		return reg.NewCounter(prometheus.CounterOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: name, Help: help})
	}
	m := &metrics{
		requests: reg.NewCounterVec(prometheus.CounterOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: "requests_total",
			Help: "Requests by tenant and how they ended at the front door; the tenant is empty when no key was valid."}, []string{"tenant", "result"}),
		bytes: reg.NewCounterVec(prometheus.CounterOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: "body_bytes_total",
			Help: "Body bytes by tenant and direction."}, []string{"tenant", "direction"}),
		authLimited:        counter("auth_rate_limited_total", "Wrong credentials that were answered 429."),
		connectionsRefused: counter("connections_refused_total", "Connections closed because of the caps before authentication."),
		handshakesFailed:   counter("tls_handshakes_failed_total", "TLS handshakes that did not complete."),
		links:              new(atomic.Int64),
		registry:           reg,
	}
	for r := range results {
		m.unauthenticated[r] = m.requests.WithLabelValues("", r.String())
	}
	reg.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: "worker_connections",
		Help: "Open connections to workers."}, func() float64 { return float64(m.links.Load()) })
	return m
}

func (m *metrics) of(id bulkhead.TenantID) *tenantMetrics {
	t := &tenantMetrics{in: m.bytes.WithLabelValues(string(id), "in"), out: m.bytes.WithLabelValues(string(id), "out")}
	for r := range results {
		t.requests[r] = m.requests.WithLabelValues(string(id), r.String())
	}
	return t
}

// watch exports the current counts of t as gauges.
func (m *metrics) watch(t *tenant) {
	for name, count := range map[string]*atomic.Int64{
		"in_flight": &t.inFlight, "connections": &t.connections, "delayed_rejections": &t.parked, "buffered_bytes": &t.buffered,
	} {
		// A second registration of the same tenant cannot happen: LoadOrStore has one winner.
		m.registry.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "bulkhead", Subsystem: "gateway", Name: name,
			Help:        "Present count of a tenant at the front door.",
			ConstLabels: prometheus.Labels{"tenant": string(t.id)},
		}, func() float64 { return float64(count.Load()) })
	}
}
