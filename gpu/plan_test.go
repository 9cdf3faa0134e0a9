package gpu_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
)

// node is a simulated node with its GPUs and current allocations.
type node struct {
	sim              *gputest.Sim
	freeCPUAndMemory gpu.Resources
	allocations      []gpu.Allocation
	fence            uint64
}

func (n *node) inventory(t *rapid.T) gpu.Inventory {
	inv, err := n.sim.Inventory(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	inv.Host = n.freeCPUAndMemory
	return inv
}

// start allocates the simulated GPU's position p to the request w.
func (n *node) start(t *rapid.T, w gpu.Request, p gpu.SlicePlacement) {
	n.fence++
	if p.Size > 0 {
		if _, err := n.sim.Ensure(t.Context(), p, n.fence); err != nil {
			t.Fatalf("%+v was to fit at %+v: %v", w, p, err)
		}
	}
	n.allocations = append(n.allocations, gpu.Allocation{Tenant: w.Tenant, Claim: w.Claim, Exclusive: w.Exclusive, SlicePlacement: p})
}

// stop releases the allocation gone on the simulated node.
func (n *node) stop(t *rapid.T, gone gpu.Allocation) {
	i := slices.Index(n.allocations, gone)
	if i < 0 {
		t.Fatalf("%+v has no slice", gone)
	}
	n.allocations = slices.Delete(n.allocations, i, i+1)
	for _, c := range n.inventory(t).GPUs {
		for _, i := range c.Instances {
			if c.UUID == gone.GPU && i.ID == gone.ID && i.Start == gone.Start {
				if err := n.sim.Remove(t.Context(), gone.SlicePlacement, i.UUID, n.fence); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// checkInvariants checks the rules that the simulated GPUs do not enforce themselves.
func (n *node) checkInvariants(t *rapid.T) {
	left := n.freeCPUAndMemory
	for i, a := range n.allocations {
		left.CPUMilli -= a.CPUMilli
		left.MemoryBytes -= a.MemoryBytes
		for _, b := range n.allocations[:i] {
			if a.GPU != "" && a.GPU == b.GPU && a.Tenant != b.Tenant && (a.Exclusive || b.Exclusive) {
				t.Fatalf("%+v and %+v share a card", a, b)
			}
		}
	}
	if left.CPUMilli < 0 || left.MemoryBytes < 0 {
		t.Fatalf("the host's share is given away twice: %+v", left)
	}
}

// randomRequest returns a random request that one of the node's GPUs supports.
func randomRequest(t *rapid.T, inv gpu.Inventory, claim int) gpu.Request {
	w := gpu.Request{
		Tenant: rapid.SampledFrom([]string{"fraud", "hr", "legal"}).Draw(t, "tenant"), Claim: fmt.Sprint("c", claim),
		Resources: gpu.Resources{CPUMilli: rapid.Int64Range(1, 4).Draw(t, "cpu") * 1000, MemoryBytes: 1 << 30},
	}
	profiles := rapid.SampledFrom(inv.GPUs).Draw(t, "card").Profiles
	p := rapid.SampledFrom(profiles).Draw(t, "profile")
	switch rapid.IntRange(0, 9).Draw(t, "kind") {
	case 0:
		return w
	case 1:
		w.VRAM = p.MemoryBytes
	default:
		w.Profile = p.Name
	}
	w.Exclusive = rapid.IntRange(0, 5).Draw(t, "exclusive") == 0
	return w
}

// checkRandomPlans adds and removes random GPU requests, and checks that the simulated GPUs accept every
// result of Fit and Plan.
func checkRandomPlans(t *rapid.T) {
	models := rapid.SliceOfN(rapid.SampledFrom([]string{"A30", "A100-40", "H200"}), 1, 3).Draw(t, "models")
	n := &node{sim: gputest.New("n1", models...), freeCPUAndMemory: gpu.Resources{CPUMilli: 24_000, MemoryBytes: 16 << 30}}
	claims := 0
	next := func(t *rapid.T) gpu.Request {
		claims++
		return randomRequest(t, n.inventory(t), claims)
	}
	t.Repeat(map[string]func(*rapid.T){
		"": n.checkInvariants,
		"claim": func(t *rapid.T) {
			w := next(t)
			p, err := gpu.Fit(n.inventory(t), n.allocations, w)
			var why *gpu.FitError
			if errors.As(err, &why) {
				t.Skip(why)
			}
			n.start(t, w, p)
		},
		"end": func(t *rapid.T) {
			if len(n.allocations) == 0 {
				t.Skip("there is none")
			}
			n.stop(t, rapid.SampledFrom(n.allocations).Draw(t, "slice"))
		},
		"plan": func(t *rapid.T) {
			wants := []gpu.Request{next(t), next(t), next(t)}
			plan, err := gpu.Plan(n.inventory(t), n.allocations, wants)
			if err != nil {
				t.Skip(err)
			}
			for _, m := range plan.Moves {
				n.stop(t, m.Allocation)
			}
			for _, m := range plan.Moves {
				n.start(t, gpu.Request{Tenant: m.Tenant, Claim: m.Claim, Exclusive: m.Exclusive}, m.To)
			}
			for i, w := range wants {
				n.start(t, w, plan.Placements[i])
			}
		},
	})
}

func TestSimulatedGPUsAcceptPlacementsPlannedForRandomRequests(t *testing.T) {
	rapid.Check(t, checkRandomPlans)
}

func FuzzPlans(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkRandomPlans)) }
