package gateway

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/bulkhead-ai/bulkhead"
)

// requestResult describes how a request ended at the gateway. It is the "result" label of
// bulkhead_gateway_requests_total.
type requestResult uint8

const (
	resultCompleted      requestResult = iota // the client got the worker's complete response
	resultBadRequest                          // the request was malformed or unsupported
	resultRefusedAuth                         // no valid credential
	resultRefusedLimit                        // a limit of the tenant was exceeded
	resultNoWorker                            // the worker was unreachable, so the request was not executed
	resultOutcomeUnknown                      // the connection to the worker failed before its response
	resultTruncated                           // the connection to the worker failed within its response
	resultCanceled                            // the client disconnected
	resultSlowClient                          // the client did not send or accept bytes in time
	numResults
)

func (r requestResult) String() string {
	return [numResults]string{"completed", "bad_request", "refused_auth", "refused_limit", "no_worker", "unknown", "truncated",
		"cancelled", "slow_client"}[r]
}

// metrics holds the gateway's metrics. The number of label values is bounded: tenant labels
// come only from valid credentials, and result labels from the requestResult constants.
type metrics struct {
	requests                *prometheus.CounterVec
	bodyBytes               *prometheus.CounterVec
	unauthenticatedRequests [numResults]prometheus.Counter
	authRateLimited         prometheus.Counter
	connectionsRefused      prometheus.Counter
	handshakesFailed        prometheus.Counter
	workerConns             *atomic.Int64
	registry                promauto.Factory
}

// tenantMetrics holds the counters of one tenant, so that they are looked up only once.
type tenantMetrics struct {
	requests          [numResults]prometheus.Counter
	bytesIn, bytesOut prometheus.Counter
}

func newMetrics(to prometheus.Registerer) *metrics {
	reg := promauto.With(to)
	counter := func(name, help string) prometheus.Counter {
		return reg.NewCounter(prometheus.CounterOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: name, Help: help})
	}
	m := &metrics{
		requests: reg.NewCounterVec(prometheus.CounterOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: "requests_total",
			Help: "Requests by tenant and result at the gateway. The tenant is empty if no credential was valid.",
		}, []string{"tenant", "result"}),
		bodyBytes: reg.NewCounterVec(prometheus.CounterOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: "body_bytes_total",
			Help: "Bytes of request bodies (direction in) and response bodies (direction out).",
		}, []string{"tenant", "direction"}),
		authRateLimited:    counter("auth_rate_limited_total", "Requests rejected with 429 after too many failed authentications."),
		connectionsRefused: counter("connections_refused_total", "Connections closed by a listener limit before authentication."),
		handshakesFailed:   counter("tls_handshakes_failed_total", "TLS handshakes that did not complete."),
		workerConns:        new(atomic.Int64),
		registry:           reg,
	}
	for r := range numResults {
		m.unauthenticatedRequests[r] = m.requests.WithLabelValues("", r.String())
	}
	reg.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "bulkhead", Subsystem: "gateway", Name: "worker_connections",
		Help: "Open connections to workers."}, func() float64 { return float64(m.workerConns.Load()) })
	return m
}

func (m *metrics) forTenant(id bulkhead.TenantID) *tenantMetrics {
	t := &tenantMetrics{bytesIn: m.bodyBytes.WithLabelValues(string(id), "in"), bytesOut: m.bodyBytes.WithLabelValues(string(id), "out")}
	for r := range numResults {
		t.requests[r] = m.requests.WithLabelValues(string(id), r.String())
	}
	return t
}

// registerGauges exports the current counts of t as gauges.
func (m *metrics) registerGauges(t *tenant) {
	for _, gauge := range []struct {
		name, help string
		count      *atomic.Int64
	}{
		{"in_flight", "Requests of the tenant that the gateway is handling.", &t.inFlight},
		{"connections", "Open connections that count against the tenant's connection limit.", &t.connections},
		{"delayed_rejections", "Rejections that the gateway is delaying to slow down the tenant's retries.", &t.delayedRejections},
		{"buffered_bytes", "Bytes of the tenant's requests and responses that are buffered in the gateway.", &t.bufferedBytes},
	} {
		// A tenant's gauges are never registered twice, because only the goroutine that adds the tenant to
		// Gateway.tenants calls this.
		m.registry.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "bulkhead", Subsystem: "gateway", Name: gauge.name,
			Help:        gauge.help,
			ConstLabels: prometheus.Labels{"tenant": string(t.id)},
		}, func() float64 { return float64(gauge.count.Load()) })
	}
}
