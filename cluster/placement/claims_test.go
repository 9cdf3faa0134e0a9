package placement

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// offer is a host of 8 cores with a card of two halves.
func offer(uuid string) gpu.Inventory {
	return gpu.Inventory{Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 64 * gib}, GPUs: []gpu.Device{{
		UUID: uuid, MIG: true, Compute: 7, Memory: 8,
		Profiles: []gpu.Profile{{ID: 2, Name: "3g.71gb", Compute: 3, Starts: []int{0, 4}, Size: 4, Max: 2}},
	}}}
}

func half(tenant, claim string) Claim {
	return Claim{Request: gpu.Request{Tenant: tenant, Claim: claim, Profile: "3g.71gb", Resources: gpu.Resources{CPUMilli: 2000}}}
}

func has(c Claim, uuid string, start int) gpu.Allocation {
	return gpu.Allocation{Tenant: c.Tenant, Claim: c.Claim, Placement: gpu.Placement{GPU: uuid, Profile: c.Profile, ID: 2, Start: start, Size: 4, Resources: c.Resources}}
}

func TestClaimsChooseTheNode(t *testing.T) {
	labelled := half("acme", "c1")
	labelled.Labels = map[string]string{"zone": "b"}
	for _, c := range []struct {
		name   string
		nodes  func(n []Node)
		claims []Claim
		want   string // node
	}{
		{"the only one with a card", func(n []Node) { n[2].Offer = offer("a") }, []Claim{half("acme", "c1")}, "n3"},
		{"the only one with room", func(n []Node) {
			n[0].Offer, n[1].Offer = offer("a"), offer("b")
			n[0].Allocations = []gpu.Allocation{has(half("x", "c1"), "a", 0), has(half("x", "c2"), "a", 4)}
		}, []Claim{half("acme", "c1")}, "n2"},
		{"the only one with room for both", func(n []Node) {
			n[0].Offer, n[1].Offer, n[2].Offer = offer("a"), offer("b"), offer("c")
			n[0].Allocations, n[2].Allocations = []gpu.Allocation{has(half("x", "c1"), "a", 0)}, []gpu.Allocation{has(half("x", "c2"), "c", 4)}
		}, []Claim{half("acme", "c1"), half("acme", "c2")}, "n2"},
		{"the only one with the claim's label", func(n []Node) {
			n[0].Offer, n[1].Offer, n[2].Offer = offer("a"), offer("b"), offer("c")
			n[1].Labels = labelled.Labels
		}, []Claim{labelled}, "n2"},
		{"a node without room is better than a full disk", func(n []Node) { n[0].Offer, n[0].Full, n[1].Full = offer("a"), true, true }, []Claim{half("acme", "c1")}, "n3"},
		{"an unsteady node with room is better than one without", func(n []Node) { n[0].Offer, n[0].Flapping = offer("a"), true }, []Claim{half("acme", "c1")}, "n1"},
		{"nobody has room, and the tenant is served", func(n []Node) { n[0].Alive, n[2].Alive = false, false }, []Claim{half("acme", "c1")}, "n2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Input{Nodes: three(), Tenants: []Tenant{{ID: "acme", Claims: c.claims}}}
			c.nodes(f.Nodes)
			moves, stuck := Plan(f)
			if len(moves) != 1 || moves[0].To != c.want || len(stuck) > 0 {
				t.Errorf("moves %v, stuck %v, want %s", moves, stuck, c.want)
			}
		})
	}
}

// The claims of tenants that are placed together count, before any of them is bound.
func TestClaimsAreCountedAsTenantsArePlaced(t *testing.T) {
	f := Input{Nodes: three()}
	f.Nodes[0].Offer, f.Nodes[1].Offer = offer("a"), offer("b")
	for _, id := range []string{"a", "b", "c", "d"} {
		f.Tenants = append(f.Tenants, Tenant{ID: bulkhead.TenantID(id), Claims: []Claim{half(id, "c1")}})
	}
	count := map[string]int{}
	moves, _ := Plan(f)
	for _, m := range moves {
		count[m.To]++
	}
	if count["n1"] != 2 || count["n2"] != 2 {
		t.Errorf("%v, want two on each node that has a card", count)
	}
}

func TestRelocateForClaims(t *testing.T) {
	mine := half("acme", "c1")
	for _, c := range []struct {
		name   string
		nodes  func(n []Node)
		claims []Claim
		want   string // node, "" = it stays on n1
	}{
		{"another node has room", func(n []Node) { n[1].Offer = offer("b") }, []Claim{mine}, "n2"},
		{"no node has room", func([]Node) {}, []Claim{mine}, ""},
		{"it has room here", func(n []Node) { n[0].Offer, n[1].Offer = offer("a"), offer("b") }, []Claim{mine}, ""},
		{"it has its slice here, on a card that is gone", func(n []Node) {
			n[0].Allocations, n[1].Offer = []gpu.Allocation{has(mine, "a", 0)}, offer("b")
		}, []Claim{mine}, ""},
		{"one of two has room here", func(n []Node) {
			n[0].Offer, n[1].Offer = offer("a"), offer("b")
			n[0].Allocations = []gpu.Allocation{has(mine, "a", 0), has(half("x", "c1"), "a", 4)}
		}, []Claim{mine, half("acme", "c2")}, "n2"},
		{"one of two has room on each", func(n []Node) {
			n[0].Offer, n[1].Offer = offer("a"), offer("b")
			n[0].Allocations = []gpu.Allocation{has(mine, "a", 0), has(half("x", "c1"), "a", 4)}
			n[1].Allocations = []gpu.Allocation{has(half("x", "c2"), "b", 0)}
		}, []Claim{mine, half("acme", "c2")}, ""},
		{"its node drains", func(n []Node) {
			n[0].Offer, n[2].Offer, n[0].Draining = offer("a"), offer("c"), true
			n[0].Allocations = []gpu.Allocation{has(mine, "a", 0)}
		}, []Claim{mine}, "n3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Input{Nodes: three(), Tenants: []Tenant{{ID: "acme", Assigned: "n1", Claims: c.claims}}}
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

// No model server starts again for the sake of balance.
func TestBalanceLeavesSlicesAlone(t *testing.T) {
	mine := half("acme", "c1")
	f := Input{Nodes: three()[:2], Tenants: []Tenant{{ID: "acme", Assigned: "n1", Load: 1, Claims: []Claim{mine}}, {ID: "other", Assigned: "n1", Load: 1}}}
	f.Nodes[0].Offer, f.Nodes[1].Offer = offer("a"), offer("b")
	f.Nodes[0].Allocations = []gpu.Allocation{has(mine, "a", 0)}
	if m, ok := relieve(f); !ok || m.Tenant != "other" {
		t.Errorf("%v %t, want other to move", m, ok)
	}
	f.Tenants[1].Busy = true
	if m, ok := relieve(f); ok {
		t.Errorf("%v, though acme has a slice", m)
	}
}
