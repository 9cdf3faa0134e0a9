package daemon

import (
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/prometheus/client_golang/prometheus"
)

type statuses []tenants.Status

func (s statuses) Statuses() []tenants.Status { return s }

func TestMetricsOfSlices(t *testing.T) {
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(&tenantMetrics{statuses{
		{Tenant: "acme", Held: map[string]time.Duration{"1g.18gb": 90 * time.Second, "cpu": 1500 * time.Millisecond}},
		{Tenant: "globex"},
	}, func() []gpuslice.Load {
		return []gpuslice.Load{{Tenant: "acme", Claim: "a", Sample: gpu.Sample{MemoryBytes: 5, Busy: -1}}}
	}, func() []bulkhead.TenantID { return []bulkhead.TenantID{"globex"} }})
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got, memory, crowded := map[string]float64{}, 0.0, ""
	for _, f := range families {
		if f.GetName() == "bulkhead_usage_crowded" { // the alarm about a worker in foreign hands
			crowded = f.GetMetric()[0].GetLabel()[0].GetValue()
		}
		if f.GetName() == "bulkhead_slice_gpu_memory_bytes" {
			memory = f.GetMetric()[0].GetGauge().GetValue()
		}
		if f.GetName() == "bulkhead_slice_gpu_busy_ratio" {
			t.Error("what the hardware does not tell is a number")
		}
		if f.GetName() != "bulkhead_slice_held_seconds_total" {
			continue
		}
		for _, m := range f.GetMetric() {
			got[m.GetLabel()[1].GetValue()+" "+m.GetLabel()[0].GetValue()] = m.GetCounter().GetValue()
		}
	}
	if crowded != "globex" {
		t.Errorf("crowded is %q", crowded)
	}
	if len(got) != 2 || got["acme 1g.18gb"] != 90 || got["acme cpu"] != 1.5 || memory != 5 {
		t.Errorf("held seconds %v, memory %v", got, memory)
	}
}
