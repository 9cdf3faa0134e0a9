package gpu_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// simulatedDemand generates requests for MIG instances of mixed sizes and random lifetimes.
type simulatedDemand struct {
	inv                  gpu.Inventory
	choosePlacement      func(r *rand.Rand, taken []gpu.Allocation, w gpu.Request) (gpu.SlicePlacement, bool)
	meanConcurrentSlices float64 // mean number of concurrent slices if none were rejected
}

// countRejected simulates n requests for GPU slices and returns how many did not fit. The sequence of
// requests is deterministic, so that placement strategies can be compared.
func (c *simulatedDemand) countRejected(n int) (refused int) {
	demand, dice := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
	type slice struct {
		gpu.Allocation
		end float64
	}
	var on []slice
	now := 0.0
	for range n {
		now += demand.ExpFloat64() / c.meanConcurrentSlices
		life, k := demand.ExpFloat64(), demand.IntN(100)
		on = slices.DeleteFunc(on, func(s slice) bool { return s.end <= now })
		var taken []gpu.Allocation
		for _, s := range on {
			taken = append(taken, s.Allocation)
		}
		w := gpu.Request{Tenant: "t", Claim: "new", Profile: "7g.141gb"}
		for i, share := range []int{40, 15, 20, 15, 5} {
			if k -= share; k < 0 {
				w.Profile = []string{"1g.18gb", "1g.35gb", "2g.35gb", "3g.71gb", "4g.71gb"}[i]
				break
			}
		}
		if p, ok := c.choosePlacement(dice, taken, w); ok {
			on = append(on, slice{gpu.Allocation{Tenant: "t", Claim: "old", SlicePlacement: p}, now + life})
		} else {
			refused++
		}
	}
	return refused
}

func TestGPUPlacementRejectsFewerRequestsThanSimplerStrategies(t *testing.T) {
	for _, node := range []struct {
		gpus   int
		load   float64
		random float64 // upper bound of: requests that Fit rejects / requests that random placement rejects
	}{{1, 2, 0.97}, {8, 20, 0.8}} {
		inv := gpu.Inventory{GPUs: gputest.Devices("n1", slices.Repeat([]string{"H200"}, node.gpus)...)}
		least := simulatedDemand{inv, func(_ *rand.Rand, taken []gpu.Allocation, w gpu.Request) (gpu.SlicePlacement, bool) {
			return gpu.TryFit(inv, taken, w)
		}, node.load}
		pick := func(i func(r *rand.Rand, free int) int) func(*rand.Rand, []gpu.Allocation, gpu.Request) (gpu.SlicePlacement, bool) {
			return func(r *rand.Rand, taken []gpu.Allocation, w gpu.Request) (gpu.SlicePlacement, bool) {
				n := bruteForcePlanner{inv.GPUs, taken}
				free := n.freePlacements(w)
				if len(free) == 0 {
					return gpu.SlicePlacement{}, false
				}
				return free[i(r, len(free))], true
			}
		}
		first := simulatedDemand{inv, pick(func(*rand.Rand, int) int { return 0 }), node.load}
		random := simulatedDemand{inv, pick((*rand.Rand).IntN), node.load}
		n := testbed.Scale(10_000)
		l, f, r := least.countRejected(n), first.countRejected(n), random.countRejected(n)
		t.Logf("%d GPUs: of %d claims Fit refuses %d, first fit %d, a random choice %d", node.gpus, n, l, f, r)
		if l >= f || float64(l) > node.random*float64(r) {
			t.Errorf("Fit is no better")
		}
	}
}
