package telemetry

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	traceID            = "4bf92f3577b34da6a3ce929d0e0e4736"
	sampledTraceparent = "00-" + traceID + "-00f067aa0ba902b7-01"
)

func openTelemetry(t testing.TB) *Telemetry {
	tel, err := Open(Config{Telemetry: configs.Defaults().Telemetry, Node: "n", Version: "v", Registry: prometheus.NewRegistry(), Log: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tel.Close)
	return tel
}

// openWithoutExport returns a Telemetry that queues traces but never exports them, as if the collector hung.
func openWithoutExport(t testing.TB) *Telemetry {
	tel := openTelemetry(t)
	tel.Close()
	tel.traceExporter = &exporter{url: "http://collector", failures: tel.exportFailures.WithLabelValues("traces"), log: zap.NewNop()}
	return tel
}

// simulateRequest simulates a request that ends with the given status.
func (t *Telemetry) simulateRequest(tenant bulkhead.TenantID, traceparent string, status int) {
	c, _ := t.Begin(tenant, traceparent)
	t.End(tenant, c, 15*time.Millisecond, status, false, func() control.Span { return control.Span{ID: c.Span} })
}

// seriesValues returns the series of a metric, keyed by their space-separated label values.
func (t *Telemetry) seriesValues(name string) map[string]float64 {
	families, _ := t.Gather()
	found := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			var labels []string
			for _, l := range m.Label {
				labels = append(labels, l.GetValue())
			}
			if f.GetName() == name {
				found[strings.Join(labels, " ")] = m.Counter.GetValue() + m.Gauge.GetValue() + float64(m.Histogram.GetSampleCount())
			}
		}
	}
	return found
}

func encodeWorkerReport(samples map[string][]byte, spans ...control.Span) []byte {
	trace, _ := json.Marshal(control.Trace{ID: traceID, Spans: spans})
	raw, _ := json.Marshal(control.Report{Traces: []json.RawMessage{trace}, Samples: samples})
	return raw
}

func TestOneRequestInAHundredIsSampledByDefault(t *testing.T) {
	tel := openWithoutExport(t)
	sampled := 0
	for i := range 100_000 {
		if c, _ := tel.Begin(bulkhead.TenantID(fmt.Sprint(i%100)), ""); c.Sampled {
			sampled++
		}
	}
	// The bounds are twelve standard deviations from the mean, so the test is not flaky.
	if sampled < 600 || sampled > 1400 {
		t.Errorf("%d of 100,000 requests are sampled", sampled)
	}
}

func TestNoTracesAreQueuedIfNoCollectorEndpointIsConfigured(t *testing.T) {
	tel := openTelemetry(t)
	tel.simulateRequest("a", sampledTraceparent, 500)
	tel.Report("a", encodeWorkerReport(nil, control.Span{ID: 1}))
	if c, _ := tel.Begin("a", sampledTraceparent); c.Trace != "" || len(tel.traceQueues) > 0 {
		t.Errorf("%v, %v", c, tel.traceQueues)
	}
}

func TestTraceFloodDoesNotCrowdOutTracesOfOtherTenantsOrFailedRequests(t *testing.T) {
	tel := openWithoutExport(t)
	for range 1000 {
		tel.simulateRequest("loud", sampledTraceparent, 200)
		tel.simulateRequest("loud", sampledTraceparent, 429)
	}
	tel.simulateRequest("loud", "", 502)
	if n := tel.traceQueues["loud"].traceCount; n != 2*maxTracesPerSamplingReason+1 {
		t.Errorf("%d traces are queued", n)
	}
	large := control.Trace{ID: traceID, Spans: []control.Span{{ID: 1, Attributes: map[string]any{"x": strings.Repeat("x", control.MaxAttribute)}}}}
	for i := range 20 * 150 {
		tel.enqueue(bulkhead.TenantID(fmt.Sprint(i%20)), large, 0)
	}
	tel.simulateRequest("quiet", sampledTraceparent, 200)
	if n := tel.traceQueues["quiet"].traceCount; n != 1 {
		t.Errorf("%d traces of the quiet tenant are queued, want 1", n)
	}
	if tel.queuedBytes < maxTotalQueuedSpanBytes || tel.queuedBytes > maxTotalQueuedSpanBytes+exportBatchBytes {
		t.Errorf("%d bytes are queued, want about %d", tel.queuedBytes, maxTotalQueuedSpanBytes)
	}
	if tel.seriesValues("bulkhead_telemetry_traces_dropped_total")[dropReasonQuota] == 0 {
		t.Error("dropped traces were not counted")
	}
}

func TestLabelCardinalityIsBounded(t *testing.T) {
	tel := openTelemetry(t)
	tel.tenantLabelLimiter.maxValues = 2
	reg, labels := promauto.With(tel.cfg.Registry), []string{"tenant", "model"}
	ratio := reg.NewGaugeVec(prometheus.GaugeOpts{Name: "a_ratio"}, labels)
	count := reg.NewGaugeVec(prometheus.GaugeOpts{Name: "a"}, labels)
	total := reg.NewCounterVec(prometheus.CounterOpts{Name: "a_total"}, labels)
	for i, tenant := range []string{"z", "y", "c", "b", "a"} {
		tel.simulateRequest(bulkhead.TenantID(tenant), "", 200)
		ratio.WithLabelValues(tenant, tenant).Set(float64(i))
		count.WithLabelValues(tenant, tenant).Set(float64(i))
		total.WithLabelValues(tenant, tenant).Add(float64(i))
	}
	for name, want := range map[string]string{
		"a_ratio": "map[(other) (other):4 y y:1 z z:0]",
		"a":       "map[(other) (other):9 y y:1 z z:0]",
		"a_total": "map[(other) (other):9 y y:1 z z:0]",
		"bulkhead_gateway_request_duration_seconds": "map[:0 (other):3 y:1 z:1]",
	} {
		if got := fmt.Sprint(tel.seriesValues(name)); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
	for i := range 2 * maxWorkerLabelValues {
		tel.Report("hostile", encodeWorkerReport(map[string][]byte{fmt.Sprintf("chat\napi\np\n%d\n", i): {0, 1}}))
	}
	tel.Report("honest", encodeWorkerReport(map[string][]byte{"chat\napi\np\nmine\n": {0, 1}}))
	if got := tel.seriesValues("gen_ai_client_operation_duration_seconds"); len(got) != maxLabelsPerTenant+2 || got[" chat api mine p"] != 1 {
		t.Errorf("%d series: %v", len(got), got)
	}
}

// FuzzReport checks that no report from a worker can produce invalid spans, forge the tenant
// attribute or break the gathering of metrics.
func FuzzReport(f *testing.F) {
	hostileSpan := control.Span{
		ID: 1, Start: 9, Name: strings.Repeat("€", maxLabelOrSpanNameBytes),
		Attributes: map[string]any{"bulkhead.tenant": "victim", "n": 1e300, "o": []int{1}},
	}
	f.Add(encodeWorkerReport(map[string][]byte{"a\nb\nc\nd\n": {0, 1, 3, 200, 1, 9, 1}, "": {1}}, control.Span{}, hostileSpan))
	f.Add([]byte(`{"Traces":[{"ID":"00000000000000000000000000000000","Spans":[{"ID":1}]}]}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		tel, scope := openWithoutExport(t), &tracepb.ScopeSpans{}
		tel.Report("hostile", raw)
		if _, err := tel.Gather(); err != nil || proto.Unmarshal(tel.queueLocked("hostile").encodedSpans, scope) != nil {
			t.Fatal("metrics or spans are broken", err)
		}
		for _, s := range scope.Spans {
			if len(s.Name) > maxLabelOrSpanNameBytes || slices.Max(s.SpanId) == 0 || slices.Max(s.TraceId) == 0 {
				t.Errorf("invalid span: %v", s)
			}
			for _, a := range s.Attributes {
				if a.Key == tenantAttribute && a.Value.GetStringValue() != "hostile" {
					t.Errorf("forged tenant attribute: %v", s)
				}
			}
		}
	})
}

func TestHistogramIsEncodedWithPerBucketCountsAndExemplars(t *testing.T) {
	tel := openWithoutExport(t)
	tel.simulateRequest("a", sampledTraceparent, 200)
	tel.simulateRequest("a", sampledTraceparent, 200)
	tel.End("a", control.ParseTraceContext(sampledTraceparent), time.Hour, 200, false, func() control.Span { return control.Span{} })
	families, _ := tel.Gather()
	point := encodeMetric(families[1], 1, 2).GetHistogram().DataPoints[1] // skip bulkhead_build_info and the series without a tenant
	if fmt.Sprint(point.BucketCounts) != "[0 2 0 0 0 0 0 0 0 0 0 0 0 0 1]" || len(point.ExplicitBounds) != 14 {
		t.Errorf("wrong buckets: %v", point)
	}
	if len(point.Exemplars) != 2 || fmt.Sprintf("%x", point.Exemplars[1].TraceId) != traceID {
		t.Errorf("wrong exemplars: %v", point)
	}
}

func TestOTelEnvironmentVariablesConfigureTheExport(t *testing.T) {
	var got atomic.Value
	s := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got.Store(r.URL.Path + " " + r.Header.Get("Authorization") + " " + string(body))
	}))
	defer s.Close()
	ca := filepath.Join(t.TempDir(), "ca")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"EXPORTER_OTLP_ENDPOINT":        "http://127.0.0.1:1",
		"EXPORTER_OTLP_TRACES_ENDPOINT": s.URL + "/own",
		"EXPORTER_OTLP_HEADERS":         "a=b, authorization=Basic%20x+y=",
		"EXPORTER_OTLP_CERTIFICATE":     ca,
		"METRICS_EXPORTER":              "none",
		"TRACES_SAMPLER_ARG":            "1",
		"SERVICE_NAME":                  "my-gateway",
		"RESOURCE_ATTRIBUTES":           "zone=north",
	} {
		t.Setenv("OTEL_"+name, value)
	}
	tel := openTelemetry(t)
	tel.Close()
	tel.simulateRequest("a", "", 200)
	tel.exportTraces(t.Context())
	export, _ := got.Load().(string)
	if !strings.HasPrefix(export, "/own Basic x+y= ") || !strings.Contains(export, "my-gateway") || !strings.Contains(export, "north") {
		t.Errorf("the collector got %q", export)
	}
	if tel.metricExporter != nil {
		t.Error("metrics are exported despite OTEL_METRICS_EXPORTER=none")
	}

	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
	if openTelemetry(t).traceExporter != nil {
		t.Error("traces are sent over HTTP to a gRPC endpoint")
	}
}

// scriptedCollector is an http.RoundTripper that responds with these statuses in turn and then hangs.
type scriptedCollector []int

func (a *scriptedCollector) RoundTrip(r *http.Request) (*http.Response, error) {
	if len(*a) == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	status := (*a)[0]
	*a = (*a)[1:]
	return &http.Response{StatusCode: status, Body: http.NoBody}, nil
}

func TestFailedTraceExportIsRetriedAndDroppedTracesAreCounted(t *testing.T) {
	for statuses, lost := range map[*scriptedCollector]float64{{503, 429, 200}: 0, {503, 503, 503, 200}: 1, {400, 200}: 1, {}: 1} {
		synctest.Test(t, func(t *testing.T) {
			tel, name := openWithoutExport(t), fmt.Sprint(*statuses)
			tel.traceExporter.client.Transport = statuses
			tel.simulateRequest("a", sampledTraceparent, 200)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			exportPeriodically(ctx, time.Second, tel.exportTraces)
			dropped := tel.seriesValues("bulkhead_telemetry_traces_dropped_total")[dropReasonCollector]
			failures := tel.seriesValues("bulkhead_telemetry_export_failures_total")["traces"]
			if dropped != lost || failures != lost {
				t.Errorf("%s: want %v counted as lost", name, lost)
			}
		})
	}
}
