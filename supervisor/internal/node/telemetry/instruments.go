package telemetry

import (
	"bytes"
	"encoding/binary"
	"net/http"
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

// Values of the reason label of bulkhead_telemetry_traces_dropped_total.
const (
	dropReasonQuota     = "tenant_quota"
	dropReasonCollector = "collector"
)

// genAILabels are the labels of the gen_ai histograms, in the order in which a worker joins their
// values to form a key of control.Report.Samples.
var genAILabels = []string{"gen_ai_operation_name", "gen_ai_provider_name", "provider", "gen_ai_request_model", "error_type"}

// instruments are the Prometheus metrics that this package updates.
type instruments struct {
	requestDuration *prometheus.HistogramVec
	genAIHistograms [control.NumMeasures]prometheus.ObserverVec // indexed by control.Measure
	gatewayErrors   *prometheus.CounterVec
	usageRequests   *prometheus.CounterVec
	usageTokens     *prometheus.CounterVec
	usageCost       *prometheus.CounterVec
	droppedTraces   *prometheus.CounterVec
	exportFailures  *prometheus.CounterVec
}

func newInstruments(cfg Config) instruments {
	factory := promauto.With(cfg.Registry)
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return factory.NewCounterVec(prometheus.CounterOpts{Namespace: "bulkhead", Name: name, Help: help}, labels)
	}
	genAI := func(name, help string, buckets []float64, extraLabels ...string) *prometheus.HistogramVec {
		opts := prometheus.HistogramOpts{Namespace: "gen_ai", Name: name, Help: help, Buckets: buckets}
		return factory.NewHistogramVec(opts, append(extraLabels, genAILabels...))
	}

	factory.NewGauge(prometheus.GaugeOpts{
		Name:        "bulkhead_build_info",
		Help:        "Always 1. The version label is the node's version.",
		ConstLabels: prometheus.Labels{"version": cfg.Version},
	}).Set(1)

	seconds := prometheus.ExponentialBuckets(0.01, 2, 14)
	tokens := genAI("client_token_usage", "Tokens used by a provider attempt.", prometheus.ExponentialBuckets(1, 4, 14),
		"gen_ai_token_type")
	return instruments{
		requestDuration: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "bulkhead_gateway_request_duration_seconds",
			Help:    "Time from receiving the request headers to the end of the response.",
			Buckets: seconds,
		}, []string{"tenant"}),
		genAIHistograms: [...]prometheus.ObserverVec{
			control.AttemptTime: genAI("client_operation_duration_seconds", "Duration of a provider attempt.", seconds),
			control.RequestTime: genAI("server_request_duration_seconds", "Duration of an admitted request in the worker.", seconds),
			control.FirstTokenTime: genAI("server_time_to_first_token_seconds", "Time in the worker until a stream's first token.",
				seconds),
			control.InputTokens:  tokens.MustCurryWith(prometheus.Labels{"gen_ai_token_type": "input"}),
			control.OutputTokens: tokens.MustCurryWith(prometheus.Labels{"gen_ai_token_type": "output"}),
		},
		gatewayErrors: counter("gateway_errors_total", "Responses that had a 5xx status or were truncated.", "tenant"),
		usageRequests: counter("usage_requests_total", "Requests recorded by this node's workers.", "tenant", "outcome"),
		usageTokens:   counter("usage_tokens_total", "Input and output tokens recorded by this node's workers.", "tenant", "meter"),
		usageCost: counter("usage_cost_units_total",
			"Cost recorded by this node's workers, in units of the currency. Approximate; not for billing.", "tenant", "currency"),
		droppedTraces: counter("telemetry_traces_dropped_total",
			"Partial traces that exceeded their tenant's quota or were not accepted by the collector.", "reason"),
		exportFailures: counter("telemetry_export_failures_total", "Exports that the collector did not accept.", "signal"),
	}
}

// End implements gateway.Observer. It records the duration and the outcome of a request. It queues
// the gateway's span if the request was sampled, and also, within the tenant's quota, if the request
// was rejected, failed or was retried.
func (t *Telemetry) End(
	tenant bulkhead.TenantID, trace control.TraceContext, duration time.Duration, status int, retried bool, span func() control.Span,
) {
	tenantLabel := t.tenantLabelLimiter.valueFor(tenant, string(tenant))
	serverError := status >= http.StatusInternalServerError
	if serverError {
		t.gatewayErrors.WithLabelValues(tenantLabel).Inc()
	}

	keep := trace.Sampled
	if !keep && trace.Trace != "" {
		switch {
		case serverError || retried:
			keep = t.tryConsumeTraceQuota(tenant, tracedBecauseFailed)
		case status >= http.StatusBadRequest:
			keep = t.tryConsumeTraceQuota(tenant, tracedBecauseRejected)
		}
	}
	var exemplar prometheus.Labels
	if keep {
		t.enqueue(tenant, control.Trace{ID: trace.Trace, Spans: []control.Span{span()}}, tracepb.Span_SPAN_KIND_SERVER)
		exemplar = prometheus.Labels{"trace_id": trace.Trace}
	}
	t.requestDuration.WithLabelValues(tenantLabel).(prometheus.ExemplarObserver).ObserveWithExemplar(duration.Seconds(), exemplar)
}

// Report records the traces and measurements in a JSON-encoded control.Report from the tenant's
// worker. It ignores malformed parts.
func (t *Telemetry) Report(tenant bulkhead.TenantID, raw []byte) {
	// The commas approximate the number of JSON values. Ignore a report with too many, because decoding it would
	// take far more memory than its JSON does.
	if bytes.Count(raw, []byte(",")) > control.MaxReport/12 {
		return
	}
	report, _ := control.Decode[control.Report](raw)
	t.droppedTraces.WithLabelValues(dropReasonQuota).Add(float64(report.Dropped))

	for _, rawTrace := range report.Traces {
		if trace, err := control.Decode[control.Trace](rawTrace); err == nil && t.traceExporter != nil {
			t.enqueue(tenant, trace, tracepb.Span_SPAN_KIND_INTERNAL)
		}
	}
	for key, samples := range report.Samples {
		labels := strings.Split(t.workerLabelLimiter.valueFor(tenant, key), "\n")
		if len(labels) != len(genAILabels) {
			labels = []string{overflowLabel, overflowLabel, overflowLabel, overflowLabel, ""}
		}
		t.observeSamples(labels, samples)
	}
}

// observeSamples adds encoded measurements to the gen_ai histograms with the given label values. Each
// measurement is a control.Measure byte followed by a varint.
func (t *Telemetry) observeSamples(labels []string, samples []byte) {
	var observers [control.NumMeasures]prometheus.Observer
	for len(samples) > 0 {
		measure := control.Measure(samples[0])
		encoded, size := binary.Uvarint(samples[1:])
		if size <= 0 || measure >= control.NumMeasures {
			return
		}
		samples = samples[1+size:]

		value := float64(min(encoded, 1<<32))
		if measure < control.InputTokens {
			value *= 1e-6 // durations are sent in microseconds
		}
		if observers[measure] == nil {
			observers[measure] = t.genAIHistograms[measure].WithLabelValues(labels...)
		}
		observers[measure].Observe(value)
	}
}

// RecordUsage adds a usage batch that the ledger has accepted to the usage counters.
func (t *Telemetry) RecordUsage(batch *receipt.Batch) {
	tenantLabel := t.tenantLabelLimiter.valueFor(batch.Tenant, string(batch.Tenant))
	for _, sum := range batch.Sums {
		requests := map[bulkhead.Outcome]int64{
			bulkhead.Served:        sum.Served,
			bulkhead.Failed:        sum.Failed,
			bulkhead.TimedOut:      sum.TimedOut,
			bulkhead.Canceled:      sum.Canceled,
			bulkhead.RefusedLimit:  sum.RefusedLimit,
			bulkhead.RefusedPolicy: sum.RefusedPolicy,
			bulkhead.RefusedAuth:   sum.RefusedAuth,
		}
		for outcome, count := range requests {
			t.usageRequests.WithLabelValues(tenantLabel, string(outcome)).Add(float64(max(count, 0)))
		}
		t.usageTokens.WithLabelValues(tenantLabel, "input").Add(float64(max(sum.InputTokens, 0)))
		t.usageTokens.WithLabelValues(tenantLabel, "output").Add(float64(max(sum.OutputTokens, 0)))
		if cost, _ := strconv.ParseFloat(sum.Cost.String(), 64); cost > 0 {
			t.usageCost.WithLabelValues(tenantLabel, t.workerLabelLimiter.valueFor(batch.Tenant, sum.Currency)).Add(cost)
		}
	}
}
