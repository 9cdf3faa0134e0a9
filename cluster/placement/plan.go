package placement

import (
	"cmp"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// Plan assigns a node to every tenant that has none: tenants never assigned, and those
// of nodes that are gone. Other tenants stay where they are. A tenant that no node can
// take keeps its assignment, if any, and is returned in stuck.
func Plan(f Input) (moves []command.Move, stuck []Unplaced) {
	b := newBoard(f)
	for _, t := range b.homeless() {
		if t.Hold != "" {
			stuck = append(stuck, Unplaced{Tenant: t.ID, Reason: t.Hold})
			continue
		}
		able, reason := b.candidates(t)
		if len(able) == 0 {
			stuck = append(stuck, Unplaced{Tenant: t.ID, Reason: reason})
			continue
		}
		moves = append(moves, b.move(t, b.choose(t, able)))
	}
	slices.SortFunc(stuck, func(x, y Unplaced) int { return cmp.Compare(x.Tenant, y.Tenant) })
	return moves, stuck
}

// homeless returns the tenants without a living node, the heaviest first, so that small
// ones fill the gaps.
func (b *board) homeless() (list []*Tenant) {
	for i := range b.tenants {
		t := &b.tenants[i]
		if p := b.byID[t.Assigned]; p == nil || !p.Alive {
			list = append(list, t)
		}
	}
	slices.SortStableFunc(list, func(x, y *Tenant) int { return cmp.Compare(weight(y), weight(x)) })
	return list
}

// move assigns the tenant to the node on the board and returns the command for it.
func (b *board) move(t *Tenant, to *place) command.Move {
	m := command.Move{Tenant: t.ID, From: t.Assigned, To: to.ID}
	if from := b.byID[t.Assigned]; from != nil {
		from.add(t, -1)
	}
	to.add(t, 1)
	if len(t.Voters) == 0 {
		m.Voters = b.voters(t, to)
		t.Voters = m.Voters
	}
	t.Assigned = to.ID
	return m
}

// Relocate returns the planned moves, to be made one after the other. It moves tenants
// away from draining nodes, and from nodes that their pin or labels no longer allow. It
// also moves tenants away from full disks, if another node has room, and tenants whose
// claims lack room, if another node has room for all of them. Idle tenants go first. stuck
// lists the tenants that must move and cannot.
func Relocate(f Input) (moves []command.Move, stuck []Unplaced) {
	b := newBoard(f)
	var list []*Tenant
	for i := range b.tenants {
		t := &b.tenants[i]
		if p := b.byID[t.Assigned]; p != nil && p.Alive && (p.Full || p.mustLeave(t) || !p.hosts(t)) {
			list = append(list, t)
		}
	}
	slices.SortStableFunc(list, sooner)
	for _, t := range list {
		able, reason := b.candidates(t)
		if from := b.byID[t.Assigned]; !from.mustLeave(t) { // the tenant stays if no other node is better
			able = slices.DeleteFunc(able, func(p *place) bool { return p.Full || !from.Full && !p.hosts(t) })
			if len(able) == 0 {
				continue
			}
		}
		if len(able) == 0 {
			stuck = append(stuck, Unplaced{Tenant: t.ID, Reason: reason})
			continue
		}
		moves = append(moves, b.move(t, b.choose(t, able)))
	}
	return moves, stuck
}

// mustLeave reports whether the tenant must not stay on this node.
func (p *place) mustLeave(t *Tenant) bool { return p.Draining || p.suits(t) != "" }

func sooner(x, y *Tenant) int {
	if x.Busy != y.Busy {
		if y.Busy {
			return -1
		}
		return 1
	}
	return cmp.Compare(weight(x), weight(y))
}
