package gpu_test

import (
	"math/bits"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// bruteForcePlanner places MIG instances on GPUs by trying every combination of positions. Tests compare the
// results of gpu.Plan with it.
type bruteForcePlanner struct {
	gpus        []gpu.Device
	allocations []gpu.Allocation
}

// hasRoom reports whether w can use the profile p at start, beside the existing allocations.
func (n *bruteForcePlanner) hasRoom(w gpu.Request, device gpu.Device, p gpu.Profile, start int) bool {
	mask := func(start, size int) uint { return (1<<size - 1) << start }
	used, same := uint(0), 0
	for _, t := range n.allocations {
		if t.GPU != device.UUID {
			continue
		}
		if t.Tenant != w.Tenant && (t.Exclusive || w.Exclusive) {
			return false
		}
		used |= mask(t.Start, t.Size)
		if t.ID == p.ID {
			same++
		}
	}
	return used&mask(start, p.Size) == 0 && same < p.Max
}

// freePlacements returns all free GPU positions that satisfy the request w.
func (n *bruteForcePlanner) freePlacements(w gpu.Request) (free []gpu.SlicePlacement) {
	for _, c := range n.gpus {
		for _, p := range c.Profiles {
			for _, start := range p.Starts {
				if p.Name == w.Profile && n.hasRoom(w, c, p, start) {
					free = append(free, gpu.SlicePlacement{Resources: w.Resources, GPU: c.UUID, Profile: p.Name, ID: p.ID, Start: start, Size: p.Size})
				}
			}
		}
	}
	return free
}

// fits reports whether there are placements for all wants together.
func (n *bruteForcePlanner) fits(wants []gpu.Request) bool {
	if len(wants) == 0 {
		return true
	}
	for _, p := range n.freePlacements(wants[0]) {
		with := bruteForcePlanner{n.gpus, append(slices.Clip(n.allocations), gpu.Allocation{Tenant: wants[0].Tenant, Exclusive: wants[0].Exclusive, SlicePlacement: p})}
		if with.fits(wants[1:]) {
			return true
		}
	}
	return false
}

// fewestMoves returns how many existing MIG instances must at least move for wants to fit, or -1 if that
// exceeds three.
func fewestMoves(inv gpu.Inventory, taken []gpu.Allocation, wants []gpu.Request) int {
	best := -1
	for set := range uint(1) << len(taken) {
		n, all := bruteForcePlanner{gpus: inv.GPUs}, slices.Clone(wants)
		for i, t := range taken {
			if set>>i&1 == 0 {
				n.allocations = append(n.allocations, t)
			} else {
				all = append(all, gpu.Request{Tenant: t.Tenant, Profile: t.Profile, Exclusive: t.Exclusive})
			}
		}
		if k := bits.OnesCount(set); k <= 3 && (best < 0 || k < best) && n.fits(all) {
			best = k
		}
	}
	return best
}

// Plan must find GPU positions for all requests whenever that is possible, and must relocate as few
// existing MIG instances as a brute-force search does.
func TestGPUPlacementPlanNeedsAsFewMovesAsBruteForceSearch(t *testing.T) {
	found := map[int]int{}
	rapid.Check(t, func(t *rapid.T) {
		inv := gpu.Inventory{Host: gpu.Resources{CPUMilli: 1 << 20, MemoryBytes: 1 << 50}}
		inv.GPUs = gputest.Devices("n1", rapid.SampledFrom([][]string{{"H200"}, {"A30", "A30"}, {"A30", "A30", "A30"}}).Draw(t, "models")...)
		claim := 0
		next := func() gpu.Request {
			for {
				claim++
				if w := randomRequest(t, inv, claim); w.Profile != "" {
					return w
				}
			}
		}
		var taken []gpu.Allocation
		for range rapid.IntRange(0, 9).Draw(t, "slices") {
			w := next()
			n := bruteForcePlanner{gpus: inv.GPUs, allocations: taken}
			if free := n.freePlacements(w); len(free) > 0 && len(taken) < 6 {
				taken = append(taken, gpu.Allocation{Tenant: w.Tenant, Claim: w.Claim, Exclusive: w.Exclusive, SlicePlacement: rapid.SampledFrom(free).Draw(t, "place")})
			}
		}
		wants := []gpu.Request{next(), next()}[:rapid.IntRange(1, 2).Draw(t, "wants")]
		want, got := fewestMoves(inv, taken, wants), -1
		if plan, err := gpu.Plan(inv, taken, wants); err == nil {
			got = len(plan.Moves)
		}
		found[got]++
		if got != want {
			t.Fatalf("%d moves; want %d\ntaken %+v\nwants %+v", got, want, taken, wants)
		}
	})
	t.Log("plans by number of moves:", found)
}

// A request for 10 GB of GPU memory occupies two of MIG's memory units on the test's smaller GPU model,
// but only one on the larger model.
func TestGPUPlacementPlanUsesMIGInstanceSizesOfEachGPUModel(t *testing.T) {
	inv := gpu.Inventory{GPUs: gputest.Devices("n1", "A100-40", "A100-80")}
	slices.SortFunc(inv.GPUs, func(a, b gpu.Device) int { return int(a.MemoryBytes - b.MemoryBytes) })
	small, large := inv.GPUs[0].UUID, inv.GPUs[1].UUID
	var taken []gpu.Allocation
	add := func(device, profile string, id, start, size int) {
		taken = append(taken, gpu.Allocation{Tenant: "t", Claim: profile, SlicePlacement: gpu.SlicePlacement{GPU: device, Profile: profile, ID: id, Start: start, Size: size}})
	}
	for _, start := range []int{0, 2, 4, 6} {
		add(small, "1g.10gb", 9, start, 2)
	}
	add(large, "4g.40gb", 3, 0, 4)
	add(large, "1g.10gb", 0, 6, 1)
	for range 2 {
		plan, err := gpu.Plan(inv, taken, []gpu.Request{{Tenant: "t", Claim: "new", Profile: "3g.20gb"}})
		if err != nil || len(plan.Moves) != 2 || plan.Moves[0].To.GPU != large || plan.Moves[1].To.GPU != large {
			t.Errorf("want two moves to the large card: %+v, %v", plan, err)
		}
		slices.Reverse(inv.GPUs)
	}
}

// The request needs an empty GPU, so all slices on one GPU must move to the second GPU. The second
// cannot be emptied instead, because another program has a MIG instance on it.
func TestPlanRelocatesAtMostThreeMIGInstancesToMakeRoom(t *testing.T) {
	for full := range 2 {
		inv := gpu.Inventory{GPUs: gputest.Devices("n1", "H200", "H200")}
		inv.GPUs[1-full].Instances = []gpu.Instance{{ID: 1, Start: 0, Size: 2}}
		var taken []gpu.Allocation
		for n := 1; n <= 4; n++ {
			taken = append(taken, gpu.Allocation{Tenant: "t", Claim: "old", SlicePlacement: gpu.SlicePlacement{GPU: inv.GPUs[full].UUID, Profile: "1g.18gb", Start: n, Size: 1}})
			plan, err := gpu.Plan(inv, taken, []gpu.Request{{Tenant: "t", Claim: "new", Profile: "7g.141gb"}})
			if (err == nil) != (n <= 3) || err == nil && len(plan.Moves) != n {
				t.Errorf("card %d has %d slices: %+v, %v", full, n, plan, err)
			}
		}
	}
}
