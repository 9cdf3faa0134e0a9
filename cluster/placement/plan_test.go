package placement

import (
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const gib = 1 << 30

// threeNodes returns three live nodes.
func threeNodes() []Node {
	return []Node{
		{ID: "n1", DiskID: "d1", Alive: true},
		{ID: "n2", DiskID: "d2", Alive: true},
		{ID: "n3", DiskID: "d3", Alive: true},
	}
}

func replicas(nodes ...string) (list []command.Replica) {
	for _, n := range nodes {
		list = append(list, command.Replica{Node: n, DiskID: "d" + n[1:]})
	}
	return list
}

func TestTenantPlacementRespectsNodeHealthAndConstraints(t *testing.T) {
	all := replicas("n1", "n2", "n3")
	for _, c := range []struct {
		name   string
		nodes  func(n []Node)
		tenant Tenant
		want   string // expected node; empty if the tenant cannot be placed
		reason string // substring of the reason why it cannot be placed
	}{
		{"the only one with the label", func(n []Node) { n[1].Labels = map[string]string{"zone": "b"} },
			Tenant{Labels: map[string]string{"zone": "b"}}, "n2", ""},
		{"no node with the label", func([]Node) {},
			Tenant{Labels: map[string]string{"zone": "b"}}, "", "n1 lacks the label zone=b"},
		{"pinned", func([]Node) {}, Tenant{Pin: "n3"}, "n3", ""},
		{"pinned to a node that is down", func(n []Node) { n[2].Alive = false }, Tenant{Pin: "n3"}, "", "pinned: n3 is down"},
		{"pinned to a node that drains", func(n []Node) { n[2].Draining = true }, Tenant{Pin: "n3"}, "", "pinned: n3 is draining"},
		{"pinned to no node", func([]Node) {}, Tenant{Pin: "n9"}, "", "which is not a member of the cluster"},
		{"only one is up to date", func(n []Node) { n[0].Outdated, n[2].Outdated = true, true }, Tenant{}, "n2", ""},
		{"silent nodes get nothing", func(n []Node) { n[0].Silent, n[1].Silent = true, true }, Tenant{}, "n3", ""},
		{"flapping nodes get nothing if there is another", func(n []Node) { n[0].Flapping, n[1].Flapping = true, true }, Tenant{}, "n3", ""},
		{"a flapping node is better than none", func(n []Node) {
			n[0].Alive = false
			n[1].Alive = false
			n[2].Flapping = true
		}, Tenant{}, "n3", ""},
		{"full disks get nothing if there is another", func(n []Node) { n[0].Full, n[1].Full = true, true }, Tenant{}, "n3", ""},
		{"a flapping node is better than a full disk", func(n []Node) {
			n[0].Full = true
			n[1].Full = true
			n[2].Flapping = true
		}, Tenant{}, "n3", ""},
		{"a full disk is better than none", func(n []Node) {
			n[0].Alive = false
			n[1].Alive = false
			n[2].Full = true
		}, Tenant{}, "n3", ""},
		{"memory", func(n []Node) {
			n[0].Capacity.MemoryBytes = gib
			n[1].Capacity.MemoryBytes = 2 * gib
			n[2].Capacity.MemoryBytes = gib
		},
			Tenant{Reserve: command.Capacity{MemoryBytes: 2 * gib}}, "n2", ""},
		{"no memory", func(n []Node) {
			n[0].Capacity.MemoryBytes = gib
			n[1].Capacity.MemoryBytes = gib
			n[2].Capacity.MemoryBytes = gib
		},
			Tenant{Reserve: command.Capacity{MemoryBytes: 2 * gib}}, "", "n1 has 1024 MiB of memory left; n2"},
		{"no cpu", func(n []Node) {
			n[0].Capacity.CPUMilli = 100
			n[1].Capacity.CPUMilli = 100
			n[2].Capacity.CPUMilli = 100
		},
			Tenant{Reserve: command.Capacity{CPUMilli: 200}}, "", "100 thousandths of a core left"},
		{"the journal is elsewhere", func([]Node) {}, Tenant{Epoch: 1, Voters: replicas("n2")}, "n2", ""},
		{"the journal's only node is down", func(n []Node) { n[1].Alive = false }, Tenant{Epoch: 1, Voters: replicas("n2")}, "", "n1 has no replica"},
		{"a wiped disk", func(n []Node) {
			n[0].DiskID = "new"
			n[1].Alive = false
			n[2].Alive = false
		},
			Tenant{Epoch: 1, Voters: all}, "", "n1 has a new disk"},
		{"the longest replica", func([]Node) {}, Tenant{Epoch: 2, Voters: all,
			Positions: map[string]Position{"n1": {2, 10}, "n2": {2, 90_000}, "n3": {1, 200_000}}}, "n2", ""},
		{"its last node may still serve it", func([]Node) {}, Tenant{Hold: "wait for n4"}, "", "wait for n4"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Input{Nodes: threeNodes(), Tenants: []Tenant{c.tenant}}
			f.Tenants[0].ID = "acme"
			c.nodes(f.Nodes)
			moves, stuck := Plan(f)
			if c.want != "" {
				if len(moves) != 1 || moves[0].To != c.want {
					t.Fatalf("moves %v, stuck %v, want %s", moves, stuck, c.want)
				}
				return
			}
			if len(moves) > 0 || len(stuck) != 1 || !strings.Contains(stuck[0].Reason, c.reason) {
				t.Errorf("moves %v, stuck %v, want the reason %q", moves, stuck, c.reason)
			}
		})
	}
}

func TestTenantsPlacedEarlierInPlanUseUpNodeCapacity(t *testing.T) {
	f := Input{Nodes: threeNodes()}
	for i := range f.Nodes {
		f.Nodes[i].Capacity.MemoryBytes = gib
	}
	for _, id := range []bulkhead.TenantID{"a", "b", "c", "d", "e", "f", "g"} {
		f.Tenants = append(f.Tenants, Tenant{ID: id, Reserve: command.Capacity{MemoryBytes: gib / 2}})
	}
	moves, stuck := Plan(f)
	count := map[string]int{}
	for _, m := range moves {
		count[m.To]++
	}
	if len(moves) != 6 || count["n1"] != 2 || count["n2"] != 2 || count["n3"] != 2 || len(stuck) != 1 {
		t.Errorf("%v, stuck %v: want two on each node and one left over", count, stuck)
	}
}

func TestUnplaceableTenantKeepsItsAssignment(t *testing.T) {
	f := Input{Nodes: threeNodes(), Tenants: []Tenant{{ID: "vault", Assigned: "n3", Pin: "n3"}}}
	f.Nodes[2].Alive = false
	if moves, stuck := Plan(f); len(moves) != 0 || len(stuck) != 1 {
		t.Errorf("moves %v, stuck %v", moves, stuck)
	}
	f.Nodes[2].Alive = true
	if moves, stuck := Plan(f); len(moves) != 0 || len(stuck) != 0 {
		t.Errorf("after it is back: moves %v, stuck %v", moves, stuck)
	}
}

func TestIdleTenantsAreRelocatedBeforeBusyOnes(t *testing.T) {
	f := Input{Nodes: threeNodes(), Tenants: []Tenant{
		{ID: "busy", Assigned: "n1", Busy: true, Load: 1},
		{ID: "heavy", Assigned: "n1", Load: 9},
		{ID: "idle", Assigned: "n1"},
		{ID: "stays", Assigned: "n2"},
		{ID: "repinned", Assigned: "n2", Pin: "n3"},
		{ID: "nowhere", Assigned: "n1", Pin: "n1"},
	}}
	f.Nodes[0].Draining = true
	moves, stuck := Relocate(f)
	var order []bulkhead.TenantID
	for _, m := range moves {
		order = append(order, m.Tenant)
		wrongPin := m.Tenant == "repinned" && m.To != "n3"
		if m.To == "n1" || m.From == m.To || wrongPin {
			t.Errorf("move %+v", m)
		}
	}
	if want := []bulkhead.TenantID{"idle", "repinned", "heavy", "busy"}; !slices.Equal(order, want) {
		t.Errorf("order %v, want %v: idle ones first", order, want)
	}
	if len(stuck) != 1 || stuck[0].Tenant != "nowhere" {
		t.Errorf("stuck %v", stuck)
	}
}

// A tenant leaves a node with a full disk only for a node that has disk space.
func TestTenantLeavesNodeWithFullDiskOnlyForNodeWithFreeSpace(t *testing.T) {
	f := Input{Nodes: threeNodes(), Tenants: []Tenant{
		{ID: "any", Assigned: "n1"}, {ID: "stays", Assigned: "n2"},
		{ID: "pinned", Assigned: "n1", Pin: "n1"},
		{ID: "nocopy", Assigned: "n1", Epoch: 1, Voters: replicas("n1", "n3")},
	}}
	f.Nodes[0].Full, f.Nodes[2].Full = true, true
	moves, stuck := Relocate(f)
	if len(moves) != 1 || moves[0].Tenant != "any" || moves[0].To != "n2" || len(stuck) > 0 {
		t.Errorf("moves %v, stuck %v, want any to n2 and nothing to complain of", moves, stuck)
	}
	f.Nodes[1].Full = true
	if moves, stuck := Relocate(f); len(moves) > 0 || len(stuck) > 0 {
		t.Errorf("moves %v, stuck %v while all disks are full", moves, stuck)
	}
	f.Nodes[0].Draining = true // a tenant that must leave accepts a full disk
	if moves, stuck := Relocate(f); len(moves) != 2 || len(stuck) != 1 {
		t.Errorf("moves %v, stuck %v when the full node drains", moves, stuck)
	}
}

func TestInitialVotersAreSpreadOverHealthyNodes(t *testing.T) {
	five := append(threeNodes(), Node{ID: "n4", DiskID: "d4", Alive: true}, Node{ID: "n5", DiskID: "d5", Alive: true})
	f := Input{Nodes: five}
	for range 30 {
		f.Tenants = append(f.Tenants, Tenant{ID: bulkhead.TenantID("t" + string(rune('a'+len(f.Tenants))))})
	}
	f.Nodes[4].Alive = false
	f.Nodes[3].Draining = true
	moves, _ := Plan(f)
	copies := map[string]int{}
	for _, m := range moves {
		if len(m.Voters) != ReplicationFactor || !slices.Contains(m.Voters, replicas(m.To)[0]) {
			t.Fatalf("%s on %s has the voters %v", m.Tenant, m.To, m.Voters)
		}
		for _, v := range m.Voters {
			copies[v.Node]++
		}
	}
	if copies["n1"] != 30 || copies["n2"] != 30 || copies["n3"] != 30 {
		t.Errorf("replicas by node: %v: living nodes that stay are better", copies)
	}
	f.Nodes[4].Alive, f.Nodes[3].Draining = true, false
	moves, _ = Plan(f)
	clear(copies)
	for _, m := range moves {
		for _, v := range m.Voters {
			copies[v.Node]++
		}
	}
	for n, c := range copies {
		if c < 17 || c > 19 {
			t.Errorf("%s keeps %d replicas of 90 on five nodes", n, c)
		}
	}
	// If one of three nodes is down, it still becomes the third voter: the quorum is two either way.
	f = Input{Nodes: threeNodes(), Tenants: []Tenant{{ID: "acme"}}}
	f.Nodes[0].Alive = false
	if moves, _ := Plan(f); len(moves) != 1 || !slices.Equal(moves[0].Voters, replicas("n1", "n2", "n3")) {
		t.Errorf("moves %v", moves)
	}
}

// A voter counts as missing whether or not a replacement exists. A node that is down keeps its replica.
func TestTenantsWithMissingVotersCountAsUnderReplicated(t *testing.T) {
	all := replicas("n1", "n2", "n3")
	for _, c := range []struct {
		name   string
		nodes  func(n []Node) []Node
		voters []command.Replica
		want   int
	}{
		{"whole", func(n []Node) []Node { return n }, all, 0},
		{"a node is down", func(n []Node) []Node { n[2].Alive = false; return n }, all, 0},
		{"a wiped disk", func(n []Node) []Node { n[2].DiskID = "new"; return n }, all, 1},
		{"a small cluster", func(n []Node) []Node { return n[:2] }, all, 0},
		{"the cluster has grown", func(n []Node) []Node { return n }, replicas("n1", "n2"), 1},
		{"one that drains", func(n []Node) []Node { n[2].Draining = true; return n }, replicas("n1"), 1},
		{"no journal yet", func(n []Node) []Node { return n }, nil, 0},
	} {
		f := Input{Nodes: c.nodes(threeNodes()), Tenants: []Tenant{{ID: "acme", Voters: c.voters}, {ID: "new"}}}
		if got := UnderReplicated(f); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
	f := Input{Nodes: threeNodes(), Tenants: []Tenant{{ID: "acme", Voters: all, Repairing: []string{"n2"}}, {ID: "other", Voters: replicas("n1", "n3", "n4"), Repairing: []string{"n2"}}}}
	if got := UnderReplicated(f); got != 2 { // the third voter of "other" is not a member
		t.Errorf("a replica that is being repaired: %d, want 2", got)
	}
	f.Tenants[0].Repairing = []string{"n4"}
	if got := UnderReplicated(f); got != 1 {
		t.Errorf("a replica that no voter has: %d, want 1", got)
	}
}

func TestNonVotingReplicasAreAddedToReplaceLostVoters(t *testing.T) {
	all := replicas("n1", "n2", "n3")
	for _, c := range []struct {
		name             string
		nodes            func(n []Node) []Node
		voters, learners []command.Replica
		want             []command.Replica
		none             bool
	}{
		{"whole", func(n []Node) []Node { return n }, all, nil, nil, true},
		{"a node is down", func(n []Node) []Node { n[2].Alive = false; return n }, all, nil, nil, true},
		{"a wiped disk", func(n []Node) []Node { n[2].DiskID = "new"; return n }, all, nil, []command.Replica{{Node: "n3", DiskID: "new"}}, false},
		{"a wiped disk that learns already", func(n []Node) []Node { n[2].DiskID = "new"; return n }, all, []command.Replica{{Node: "n3", DiskID: "new"}}, nil, true},
		{"wiped again", func(n []Node) []Node { n[2].DiskID = "newer"; return n }, all, []command.Replica{{Node: "n3", DiskID: "new"}},
			[]command.Replica{{Node: "n3", DiskID: "newer"}}, false},
		{"a removed node, no node to replace it", func(n []Node) []Node { return n[:2] }, all, nil, nil, true},
		{"a removed node and a spare", func(n []Node) []Node { return append(n[:2], Node{ID: "n4", DiskID: "d4", Alive: true}) }, all, nil, replicas("n4"), false},
		{"the cluster has grown", func(n []Node) []Node { return n }, replicas("n1"), nil, replicas("n2", "n3"), false},
		{"a spare that drains", func(n []Node) []Node {
			return append(n[:2], Node{ID: "n4", DiskID: "d4", Alive: true, Draining: true})
		}, all, nil, nil, true},
		{"a spare with a full disk", func(n []Node) []Node {
			return append(n[:2], Node{ID: "n4", DiskID: "d4", Alive: true, Full: true})
		}, all, nil, nil, true},
		{"a learner that votes by now", func(n []Node) []Node { return n }, all, replicas("n3"), nil, false},
		{"no journal yet", func(n []Node) []Node { return n }, nil, nil, nil, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Input{Nodes: c.nodes(threeNodes()), Tenants: []Tenant{{ID: "acme", Epoch: 4, Assigned: "n1", Voters: c.voters, Learners: c.learners}}}
			got := Repairs(f)
			if c.none {
				if len(got) > 0 {
					t.Errorf("repairs %+v, want none", got)
				}
				return
			}
			if len(got) != 1 || got[0].Epoch != 4 || !slices.Equal(got[0].Voters, c.voters) || !slices.Equal(got[0].Learners, c.want) {
				t.Errorf("repairs %+v, want the learners %v", got, c.want)
			}
		})
	}
}
