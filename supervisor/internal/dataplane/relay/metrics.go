package relay

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics counts how requests are routed. It has no tenant label, because the gateway's metrics
// have one.
type metrics struct {
	localRequests, outboundRequests, inboundRequests        prometheus.Counter
	requestsDelayedByTenantMove, retries, unavailableErrors prometheus.Counter
	staleStreamsClosed                                      prometheus.Counter
	waitingRequests, inboundStreams                         atomic.Int64
}

func newMetrics(reg prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(reg).NewCounter(prometheus.CounterOpts{Namespace: "bulkhead", Subsystem: "relay", Name: name, Help: help})
	}
	m := &metrics{
		localRequests:               counter("local_total", "Requests passed to a worker on this node."),
		outboundRequests:            counter("remote_total", "Requests relayed to a worker on another node."),
		inboundRequests:             counter("served_total", "Requests relayed from other nodes to a worker on this node."),
		requestsDelayedByTenantMove: counter("waited_total", "Requests that waited for their tenant to move between nodes."),
		retries:                     counter("retried_total", "Repeated attempts to reach a worker, before any request data was sent."),
		unavailableErrors: counter("unavailable_total",
			"Requests rejected because a tenant's move timed out or too many requests were waiting for it."),
		staleStreamsClosed: counter("fenced_total", "Streams closed because a newer worker had taken over their tenant."),
	}
	gauge := func(name, help string, v *atomic.Int64) {
		opts := prometheus.GaugeOpts{Namespace: "bulkhead", Subsystem: "relay", Name: name, Help: help}
		promauto.With(reg).NewGaugeFunc(opts, func() float64 { return float64(v.Load()) })
	}
	gauge("waiting", "Requests that are waiting for their tenant to move between nodes.", &m.waitingRequests)
	gauge("inbound_streams", "Open streams from other nodes to workers on this node.", &m.inboundStreams)
	return m
}
