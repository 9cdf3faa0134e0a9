package telemetry

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// instruments are the metrics that this package keeps itself.
type instruments struct {
	duration                                          *prometheus.HistogramVec
	measures                                          [control.NumMeasures]prometheus.ObserverVec
	errors, requests, tokens, cost, dropped, failures *prometheus.CounterVec
}

func newInstruments(cfg Config) instruments {
	reg, seconds := promauto.With(cfg.Registry), prometheus.ExponentialBuckets(0.01, 2, 14)
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return reg.NewCounterVec(prometheus.CounterOpts{Namespace: "bulkhead", Name: name, Help: help}, labels)
	}
	genAI := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return reg.NewHistogramVec(prometheus.HistogramOpts{Namespace: "gen_ai", Name: name, Help: help, Buckets: buckets},
			append(labels, "gen_ai_operation_name", "gen_ai_provider_name", "provider", "gen_ai_request_model", "error_type"))
	}
	reg.NewGauge(prometheus.GaugeOpts{Name: "bulkhead_build_info", Help: "1, with the node's version.", ConstLabels: prometheus.Labels{"version": cfg.Version}}).Set(1)
	usage := genAI("client_token_usage", "Tokens of an attempt.", prometheus.ExponentialBuckets(1, 4, 14), "gen_ai_token_type")
	return instruments{
		duration: reg.NewHistogramVec(prometheus.HistogramOpts{Name: "bulkhead_gateway_request_duration_seconds", Help: "Time from a request's head to the end of its response.", Buckets: seconds}, []string{"tenant"}),
		measures: [...]prometheus.ObserverVec{
			control.AttemptTime:    genAI("client_operation_duration_seconds", "Time of an attempt at a provider.", seconds),
			control.RequestTime:    genAI("server_request_duration_seconds", "Time of an admitted request in its worker.", seconds),
			control.FirstTokenTime: genAI("server_time_to_first_token_seconds", "Time from a stream's arrival at its worker to its first token.", seconds),
			control.InputTokens:    usage.MustCurryWith(prometheus.Labels{"gen_ai_token_type": "input"}),
			control.OutputTokens:   usage.MustCurryWith(prometheus.Labels{"gen_ai_token_type": "output"}),
		},
		errors:   counter("gateway_errors_total", "Responses with a status of 500 or above, or cut off.", "tenant"),
		requests: counter("usage_requests_total", "Requests that this node's workers have booked.", "tenant", "outcome"),
		tokens:   counter("usage_tokens_total", "Tokens that this node's workers have booked.", "tenant", "meter"),
		cost:     counter("usage_cost_units_total", "Cost that this node's workers have booked; for graphs, not the bill.", "tenant", "currency"),
		dropped:  counter("telemetry_traces_dropped_total", "Parts of traces that were beyond their tenant's share, or that the collector did not take.", "reason"),
		failures: counter("telemetry_export_failures_total", "Exports that the collector did not take.", "signal"),
	}
}

// End implements gateway.Observer.
func (t *Telemetry) End(tenant bulkhead.TenantID, c control.TraceContext, took time.Duration, status int, retried bool, span func() control.Span) {
	name, reason := t.tenants.label(tenant, string(tenant)), refused
	if status >= 500 {
		t.errors.WithLabelValues(name).Inc()
	}
	if status >= 500 || retried {
		reason = failed
	}
	var exemplar prometheus.Labels
	if c.Sampled || c.Trace != "" && (status >= 400 || retried) && t.keeps(tenant, reason) {
		t.enqueue(tenant, control.Trace{ID: c.Trace, Spans: []control.Span{span()}}, tracepb.Span_SPAN_KIND_SERVER)
		exemplar = prometheus.Labels{"trace_id": c.Trace}
	}
	t.duration.WithLabelValues(name).(prometheus.ExemplarObserver).ObserveWithExemplar(took.Seconds(), exemplar)
}

// Report takes in the JSON of a control.Report from the tenant's worker, and ignores what is malformed.
func (t *Telemetry) Report(tenant bulkhead.TenantID, raw []byte) {
	if bytes.Count(raw, []byte(",")) > control.MaxReport/12 { // so many values would take far more memory than their JSON
		return
	}
	r, _ := control.Decode[control.Report](raw)
	t.dropped.WithLabelValues("share").Add(float64(r.Dropped))
	for _, raw := range r.Traces {
		if tr, err := control.Decode[control.Trace](raw); err == nil && t.traces != nil {
			t.enqueue(tenant, tr, tracepb.Span_SPAN_KIND_INTERNAL)
		}
	}
	for key, samples := range r.Samples {
		labels := strings.Split(t.series.label(tenant, key), "\n")
		if len(labels) != 5 {
			labels = []string{other, other, other, other, ""}
		}
		t.observe(labels, samples)
	}
}

// observe adds the values of control.Report.Samples to the histograms with these labels.
func (t *Telemetry) observe(labels []string, samples []byte) {
	var series [control.NumMeasures]prometheus.Observer
	for len(samples) > 0 {
		m, unit := control.Measure(samples[0]), 1.0
		v, n := binary.Uvarint(samples[1:])
		if n <= 0 || m >= control.NumMeasures {
			return
		} else if m < control.InputTokens {
			unit = 1e-6
		}
		if series[m] == nil {
			series[m] = t.measures[m].WithLabelValues(labels...)
		}
		series[m].Observe(float64(min(v, 1<<32)) * unit)
		samples = samples[1+n:]
	}
}

// Booked counts the usage in a batch that the ledger has taken.
func (t *Telemetry) Booked(b *receipt.Batch) {
	name := t.tenants.label(b.Tenant, string(b.Tenant))
	for _, s := range b.Sums {
		for outcome, n := range map[bulkhead.Outcome]int64{
			bulkhead.Served: s.Served, bulkhead.Failed: s.Failed, bulkhead.TimedOut: s.TimedOut, bulkhead.Canceled: s.Canceled,
			bulkhead.RefusedLimit: s.RefusedLimit, bulkhead.RefusedPolicy: s.RefusedPolicy, bulkhead.RefusedAuth: s.RefusedAuth,
		} {
			t.requests.WithLabelValues(name, string(outcome)).Add(float64(max(n, 0)))
		}
		t.tokens.WithLabelValues(name, "input").Add(float64(max(s.InputTokens, 0)))
		t.tokens.WithLabelValues(name, "output").Add(float64(max(s.OutputTokens, 0)))
		if cost, _ := strconv.ParseFloat(s.Cost.String(), 64); cost > 0 {
			t.cost.WithLabelValues(name, t.series.label(b.Tenant, s.Currency)).Add(cost)
		}
	}
}
