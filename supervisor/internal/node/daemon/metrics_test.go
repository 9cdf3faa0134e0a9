package daemon

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"

	"github.com/prometheus/client_golang/prometheus"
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
