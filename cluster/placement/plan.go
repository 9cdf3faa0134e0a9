package placement

import (
	"cmp"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// Plan assigns a node to every tenant that is unassigned or whose node is down. Other tenants stay
// where they are. A tenant that no node can take keeps its assignment and is returned in stuck.
func Plan(f Input) (moves []command.Move, stuck []Unplaced) {
	pl := newPlanner(f)
	for _, t := range pl.tenantsWithoutNode() {
		if t.Hold != "" {
			stuck = append(stuck, Unplaced{Tenant: t.ID, Reason: t.Hold})
			continue
		}
		eligible, reason := pl.candidates(t)
		if len(eligible) == 0 {
			stuck = append(stuck, Unplaced{Tenant: t.ID, Reason: reason})
			continue
		}
		moves = append(moves, pl.move(t, pl.chooseNode(t, eligible)))
	}
	slices.SortFunc(stuck, func(x, y Unplaced) int { return cmp.Compare(x.Tenant, y.Tenant) })
	return moves, stuck
}

// tenantsWithoutNode returns the tenants that have no live node. The heaviest come first, so that
// light tenants fill the remaining gaps.
func (pl *planner) tenantsWithoutNode() (list []*Tenant) {
	for i := range pl.tenants {
		t := &pl.tenants[i]
		if p := pl.byID[t.Assigned]; p == nil || !p.Alive {
			list = append(list, t)
		}
	}
	slices.SortStableFunc(list, func(x, y *Tenant) int { return cmp.Compare(tenantLoadWeight(y), tenantLoadWeight(x)) })
	return list
}

// move assigns the tenant to a node in the working copy and returns the corresponding Move.
func (pl *planner) move(t *Tenant, to *nodeState) command.Move {
	m := command.Move{Tenant: t.ID, From: t.Assigned, To: to.ID}
	if from := pl.byID[t.Assigned]; from != nil {
		from.adjustResourceTotals(t, -1)
	}
	to.adjustResourceTotals(t, 1)
	if len(t.Voters) == 0 {
		m.Voters = pl.chooseVoters(t, to)
		t.Voters = m.Voters
	}
	t.Assigned = to.ID
	return m
}

// Relocate returns moves of running tenants, to be executed in order, with idle tenants first. A tenant must
// leave a node that is draining or that its pin or labels no longer allow; stuck lists those that have nowhere
// to go. A tenant also leaves a node whose disk is full or that has no room for the GPU slices that it
// requests, provided that another node is better in that respect.
func Relocate(f Input) (moves []command.Move, stuck []Unplaced) {
	pl := newPlanner(f)
	var list []*Tenant
	for i := range pl.tenants {
		t := &pl.tenants[i]
		if p := pl.byID[t.Assigned]; p != nil && p.Alive && (p.Full || p.mustEvict(t) || !p.hasRoomForRequestedGPUSlices(t)) {
			list = append(list, t)
		}
	}
	slices.SortStableFunc(list, compareMoveOrder)
	for _, t := range list {
		eligible, reason := pl.candidates(t)
		if from := pl.byID[t.Assigned]; !from.mustEvict(t) {
			// The move is optional, so consider only nodes that solve the tenant's problem.
			eligible = slices.DeleteFunc(eligible, func(p *nodeState) bool {
				improves := from.Full || p.hasRoomForRequestedGPUSlices(t)
				return p.Full || !improves
			})
			if len(eligible) == 0 {
				continue
			}
		}
		if len(eligible) == 0 {
			stuck = append(stuck, Unplaced{Tenant: t.ID, Reason: reason})
			continue
		}
		moves = append(moves, pl.move(t, pl.chooseNode(t, eligible)))
	}
	return moves, stuck
}

// mustEvict reports whether the tenant must not stay on this node.
func (n *nodeState) mustEvict(t *Tenant) bool {
	return n.Draining || n.violatedConstraintReason(t) != ""
}

// compareMoveOrder orders tenants for relocation: idle before busy, then light before heavy.
func compareMoveOrder(x, y *Tenant) int {
	if x.Busy != y.Busy {
		if y.Busy {
			return -1
		}
		return 1
	}
	return cmp.Compare(tenantLoadWeight(x), tenantLoadWeight(y))
}
