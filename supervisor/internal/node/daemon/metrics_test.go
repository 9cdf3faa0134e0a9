package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// gatherSamples returns the samples of the named metric, keyed by their label values in order of the names.
func gatherSamples(t *testing.T, name string, collect collectorFunc) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collect)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	samples := map[string]float64{}
	for _, family := range families {
		if family.GetName() != name {
			continue
		}
		for _, metric := range family.GetMetric() {
			var values []string
			for _, label := range metric.GetLabel() {
				values = append(values, label.GetValue())
			}
			samples[fmt.Sprint(values)] = metric.GetGauge().GetValue() + metric.GetCounter().GetValue()
		}
	}
	return samples
}

func TestGPULoadAndCardinalityLimitMetricsAreExportedPerTenant(t *testing.T) {
	collect := func(out metricSink) {
		collectWorkerMetrics(out, []tenants.Status{
			{Tenant: "acme", SliceTime: map[string]time.Duration{"1g.18gb": 90 * time.Second, "cpu": 1500 * time.Millisecond}},
			{Tenant: "globex"},
		})
		collectGPUSliceMetrics(out, []gpuslice.Load{{Tenant: "acme", Claim: "a", Sample: gpu.Sample{MemoryBytes: 5, Busy: -1}}})
		collectCardinalityMetrics(out, []bulkhead.TenantID{"globex"})
	}
	for name, want := range map[string]map[string]float64{
		"bulkhead_slice_held_seconds_total":        {"[1g.18gb acme]": 90, "[cpu acme]": 1.5},
		"bulkhead_slice_gpu_memory_bytes":          {"[a acme]": 5},
		"bulkhead_slice_gpu_busy_ratio":            {}, // not reported by the hardware
		"bulkhead_usage_cardinality_limit_reached": {"[globex]": 1},
	} {
		if got := gatherSamples(t, name, collect); !maps.Equal(got, want) {
			t.Errorf("%s = %v, want %v", name, got, want)
		}
	}
}

var updateDocs = flag.Bool("update", false, "rewrite the conditional metrics in docs/reference/metrics.md")

// The end-to-end tests generate the other sections of the page from a running node, which lacks these metrics.
func TestMetricsReferenceListsConditionalMetrics(t *testing.T) {
	certs := &certReloader{lastCheck: time.Now().Add(time.Hour)} // There are no files to check.
	certs.cert.Store(&tls.Certificate{Leaf: &x509.Certificate{}})
	failingDelivery := alerting.New(alerting.Config{}).FailingSeconds
	failingDelivery.WithLabelValues("mail")

	registry := prometheus.NewRegistry()
	registry.MustRegister(certs.expiryMetric(), failingDelivery, collectorFunc(func(out metricSink) {
		collectWorkerMetrics(out, []tenants.Status{{Tenant: "acme", SliceTime: map[string]time.Duration{"cpu": time.Second}}})
		collectGPUSliceMetrics(out, []gpuslice.Load{{Tenant: "acme", Claim: "a"}})
		collectCardinalityMetrics(out, []bulkhead.TenantID{"acme"})
		collectAlertMetrics(out, []command.Alert{{Tenant: "acme", Rule: "spike", ExpiresAt: math.MaxInt64}})
	}))
	scrape := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(scrape, httptest.NewRequest(http.MethodGet, "/metrics", nil))

	const page, include = "../../../../docs/reference/metrics.md", "bulkhead_(?:alert|slice|tls|usage)"
	if err := testbed.CheckMetricsReference(page, "## Conditional metrics", scrape.Body.String(), include, *updateDocs); err != nil {
		t.Error(err)
	}
}
