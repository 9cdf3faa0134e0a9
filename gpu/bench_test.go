package gpu_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

func BenchmarkTryFit(b *testing.B) {
	inv := gpu.Inventory{GPUs: gputest.Devices("n1", "H200", "H200", "H200", "H200", "H200", "H200", "H200", "H200")}
	var taken []gpu.Allocation
	for range 20 {
		p, ok := gpu.TryFit(inv, taken, gpu.Request{Tenant: "t", Claim: "new", Profile: "1g.18gb"})
		if !ok {
			b.Fatal("no room")
		}
		taken = append(taken, gpu.Allocation{Tenant: "t", Claim: "old", SlicePlacement: p})
	}
	for b.Loop() {
		gpu.TryFit(inv, taken, gpu.Request{Tenant: "t", Claim: "new", Profile: "1g.18gb"})
	}
}
