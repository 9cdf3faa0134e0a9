package gpu_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// crowd is a simulated demand: of 100 claims so many want each profile, and their slices last
// long or short, as telephone calls do.
type crowd struct {
	inv    gpu.Inventory
	choose func(r *rand.Rand, taken []gpu.Allocation, w gpu.Request) (gpu.SlicePlacement, bool)
	load   float64 // slices that would run at a time if none were refused
}

// refused returns the number of claims of n that found no place. The same crowd comes to each
// way to choose.
func (c *crowd) refused(n int) (refused int) {
	demand, dice := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
	type slice struct {
		gpu.Allocation
		end float64
	}
	var on []slice
	now := 0.0
	for range n {
		now += demand.ExpFloat64() / c.load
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
		if p, ok := c.choose(dice, taken, w); ok {
			on = append(on, slice{gpu.Allocation{Tenant: "t", Claim: "old", SlicePlacement: p}, now + life})
		} else {
			refused++
		}
	}
	return refused
}

// The choice of a place is worth its lines: fewer claims are refused than by simpler ways.
func TestLeastRegret(t *testing.T) {
	for _, node := range []struct {
		cards  int
		load   float64
		random float64 // at most so many times as many as a random choice refuses
	}{{1, 2, 0.97}, {8, 20, 0.8}} {
		inv := gpu.Inventory{GPUs: gputest.Devices("n1", slices.Repeat([]string{"H200"}, node.cards)...)}
		least := crowd{inv, func(_ *rand.Rand, taken []gpu.Allocation, w gpu.Request) (gpu.SlicePlacement, bool) {
			return gpu.TryFit(inv, taken, w)
		}, node.load}
		pick := func(i func(r *rand.Rand, free int) int) func(*rand.Rand, []gpu.Allocation, gpu.Request) (gpu.SlicePlacement, bool) {
			return func(r *rand.Rand, taken []gpu.Allocation, w gpu.Request) (gpu.SlicePlacement, bool) {
				n := naive{inv.GPUs, taken}
				free := n.free(w)
				if len(free) == 0 {
					return gpu.SlicePlacement{}, false
				}
				return free[i(r, len(free))], true
			}
		}
		first := crowd{inv, pick(func(*rand.Rand, int) int { return 0 }), node.load}
		random := crowd{inv, pick((*rand.Rand).IntN), node.load}
		const n = 10_000
		l, f, r := least.refused(n), first.refused(n), random.refused(n)
		t.Logf("%d cards: of %d claims least regret refuses %d, first fit %d, a random choice %d", node.cards, n, l, f, r)
		if l >= f || float64(l) > node.random*float64(r) {
			t.Errorf("least regret is no better")
		}
	}
}
