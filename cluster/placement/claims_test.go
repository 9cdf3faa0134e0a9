package placement

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// gpuInventory returns the inventory of a host with 8 cores and one GPU that can be split into two halves.
func gpuInventory(uuid string) gpu.Inventory {
	return gpu.Inventory{Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 64 * gib}, GPUs: []gpu.Device{{
		UUID: uuid, MIG: true, Compute: 7, Memory: 8,
		Profiles: []gpu.Profile{{ID: 2, Name: "3g.71gb", Compute: 3, Starts: []int{0, 4}, Size: 4, Max: 2}},
	}}}
}

// halfGPUClaim returns a claim for half of a GPU.
func halfGPUClaim(tenant, claim string) Claim {
	return Claim{Request: gpu.Request{Tenant: tenant, Claim: claim, Profile: "3g.71gb", Resources: gpu.Resources{CPUMilli: 2000}}}
}

// allocationOf returns the allocation of claim c on a GPU, beginning at the memory slice start.
func allocationOf(c Claim, uuid string, start int) gpu.Allocation {
	return gpu.Allocation{Tenant: c.Tenant, Claim: c.Claim, SlicePlacement: gpu.SlicePlacement{GPU: uuid, Profile: c.Profile, ID: 2, Start: start, Size: 4, Resources: c.Resources}}
}

func TestPlanPrefersNodeWithRoomForRequestedGPUSlices(t *testing.T) {
	labeled := halfGPUClaim("acme", "c1")
	labeled.Labels = map[string]string{"zone": "b"}
	for _, c := range []struct {
		name   string
		nodes  func(n []Node)
		claims []Claim
		want   string // node on which the tenant must be placed
	}{
		{"the only one with a GPU", func(n []Node) { n[2].Offer = gpuInventory("a") }, []Claim{halfGPUClaim("acme", "c1")}, "n3"},
		{"the only one with room", func(n []Node) {
			n[0].Offer, n[1].Offer = gpuInventory("a"), gpuInventory("b")
			n[0].Allocations = []gpu.Allocation{allocationOf(halfGPUClaim("x", "c1"), "a", 0), allocationOf(halfGPUClaim("x", "c2"), "a", 4)}
		}, []Claim{halfGPUClaim("acme", "c1")}, "n2"},
		{"the only one with room for both", func(n []Node) {
			n[0].Offer = gpuInventory("a")
			n[1].Offer = gpuInventory("b")
			n[2].Offer = gpuInventory("c")
			n[0].Allocations, n[2].Allocations = []gpu.Allocation{allocationOf(halfGPUClaim("x", "c1"), "a", 0)}, []gpu.Allocation{allocationOf(halfGPUClaim("x", "c2"), "c", 4)}
		}, []Claim{halfGPUClaim("acme", "c1"), halfGPUClaim("acme", "c2")}, "n2"},
		{"the only one with the claim's label", func(n []Node) {
			n[0].Offer = gpuInventory("a")
			n[1].Offer = gpuInventory("b")
			n[2].Offer = gpuInventory("c")
			n[1].Labels = labeled.Labels
		}, []Claim{labeled}, "n2"},
		{"a node without room is better than a full disk", func(n []Node) {
			n[0].Offer = gpuInventory("a")
			n[0].Full = true
			n[1].Full = true
		}, []Claim{halfGPUClaim("acme", "c1")}, "n3"},
		{"a flapping node with room is better than one without", func(n []Node) { n[0].Offer, n[0].Flapping = gpuInventory("a"), true }, []Claim{halfGPUClaim("acme", "c1")}, "n1"},
		{"no node has room, and the tenant is served", func(n []Node) { n[0].Alive, n[2].Alive = false, false }, []Claim{halfGPUClaim("acme", "c1")}, "n2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Input{Nodes: threeNodes(), Tenants: []Tenant{{ID: "acme", Claims: c.claims}}}
			c.nodes(f.Nodes)
			moves, stuck := Plan(f)
			if len(moves) != 1 || moves[0].To != c.want || len(stuck) > 0 {
				t.Errorf("moves %v, stuck %v, want %s", moves, stuck, c.want)
			}
		})
	}
}

// Within one plan, the GPU slice requests of tenants that were placed earlier use up capacity, although the
// node has not allocated the slices yet.
func TestGPURequestsOfTenantsPlacedEarlierInPlanUseUpCapacity(t *testing.T) {
	f := Input{Nodes: threeNodes()}
	f.Nodes[0].Offer, f.Nodes[1].Offer = gpuInventory("a"), gpuInventory("b")
	for _, id := range []string{"a", "b", "c", "d"} {
		f.Tenants = append(f.Tenants, Tenant{ID: bulkhead.TenantID(id), Claims: []Claim{halfGPUClaim(id, "c1")}})
	}
	count := map[string]int{}
	moves, _ := Plan(f)
	for _, m := range moves {
		count[m.To]++
	}
	if count["n1"] != 2 || count["n2"] != 2 {
		t.Errorf("%v, want two on each node that has a GPU", count)
	}
}

func TestTenantMovesToNodeWithRoomForRequestedGPUSlices(t *testing.T) {
	mine := halfGPUClaim("acme", "c1")
	for _, c := range []struct {
		name   string
		nodes  func(n []Node)
		claims []Claim
		want   string // target node; empty if the tenant stays on n1
	}{
		{"another node has room", func(n []Node) { n[1].Offer = gpuInventory("b") }, []Claim{mine}, "n2"},
		{"no node has room", func([]Node) {}, []Claim{mine}, ""},
		{"it has room here", func(n []Node) { n[0].Offer, n[1].Offer = gpuInventory("a"), gpuInventory("b") }, []Claim{mine}, ""},
		{"it has its slice here, on a GPU that is gone", func(n []Node) {
			n[0].Allocations, n[1].Offer = []gpu.Allocation{allocationOf(mine, "a", 0)}, gpuInventory("b")
		}, []Claim{mine}, ""},
		{"one of two has room here", func(n []Node) {
			n[0].Offer, n[1].Offer = gpuInventory("a"), gpuInventory("b")
			n[0].Allocations = []gpu.Allocation{allocationOf(mine, "a", 0), allocationOf(halfGPUClaim("x", "c1"), "a", 4)}
		}, []Claim{mine, halfGPUClaim("acme", "c2")}, "n2"},
		{"one of two has room on each", func(n []Node) {
			n[0].Offer, n[1].Offer = gpuInventory("a"), gpuInventory("b")
			n[0].Allocations = []gpu.Allocation{allocationOf(mine, "a", 0), allocationOf(halfGPUClaim("x", "c1"), "a", 4)}
			n[1].Allocations = []gpu.Allocation{allocationOf(halfGPUClaim("x", "c2"), "b", 0)}
		}, []Claim{mine, halfGPUClaim("acme", "c2")}, ""},
		{"its node drains", func(n []Node) {
			n[0].Offer = gpuInventory("a")
			n[2].Offer = gpuInventory("c")
			n[0].Draining = true
			n[0].Allocations = []gpu.Allocation{allocationOf(mine, "a", 0)}
		}, []Claim{mine}, "n3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Input{Nodes: threeNodes(), Tenants: []Tenant{{ID: "acme", Assigned: "n1", Claims: c.claims}}}
			c.nodes(f.Nodes)
			moves, stuck := Relocate(f)
			to := ""
			if len(moves) > 0 {
				to = moves[0].To
			}
			if to != c.want || len(moves) > 1 || len(stuck) > 0 {
				t.Errorf("moves %v, stuck %v, want %q", moves, stuck, c.want)
			}
		})
	}
}

// Rebalancing must not move a tenant that has a GPU slice, because that would restart its model server.
func TestRebalancingSkipsTenantsWithGPUSlices(t *testing.T) {
	mine := halfGPUClaim("acme", "c1")
	f := Input{Nodes: threeNodes()[:2], Tenants: []Tenant{{ID: "acme", Assigned: "n1", Load: 1, Claims: []Claim{mine}}, {ID: "other", Assigned: "n1", Load: 1}}}
	f.Nodes[0].Offer, f.Nodes[1].Offer = gpuInventory("a"), gpuInventory("b")
	f.Nodes[0].Allocations = []gpu.Allocation{allocationOf(mine, "a", 0)}
	if m, ok := rebalanceOnce(f); !ok || m.Tenant != "other" {
		t.Errorf("%v %t, want other to move", m, ok)
	}
	f.Tenants[1].Busy = true
	if m, ok := rebalanceOnce(f); ok {
		t.Errorf("%v, though acme has a slice", m)
	}
}
