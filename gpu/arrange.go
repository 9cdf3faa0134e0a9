package gpu

import (
	"encoding/binary"
	"slices"
)

// search finds placements for several requests at once while moving at most limit existing slices.
//
// It is a dynamic program over the GPUs. Slices of the same kind are interchangeable, so a state is
// only the number of slices of each kind that still need a placement. After each GPU, the search
// keeps for every state the partial plan that reaches it with the fewest moves.
type search struct {
	limit            int
	exclusiveTenants map[string]bool // tenants with an exclusive slice; the slices of all other tenants are interchangeable
	kinds            []Request       // the distinct kinds of slices
	requested        []int           // number of requested slices of each kind
}

// partialPlan holds the changes on one GPU and links to the plan for the GPUs before it.
type partialPlan struct {
	// unplaced is the number of slices of each kind that still need a placement. A negative number
	// counts placements that are reserved for slices that later GPUs give up.
	unplaced []int

	evicted  []Allocation // slices that move off this GPU
	slots    []slot       // placements that are created on this GPU
	moves    int          // number of moved slices on this GPU and all before it
	previous *partialPlan
}

// slot is a placement for a slice of the given kind, which is an index into search.kinds.
type slot struct {
	kind int
	at   SlicePlacement
}

// arrange finds placements for all requests together, moving at most limit existing slices.
func (n *node) arrange(wants []Request, limit int) (Arrangement, bool) {
	all := slices.Clone(wants)
	for _, c := range n.gpus {
		for _, t := range c.claimedAllocations() {
			all = append(all, t.asRequest())
		}
	}
	if !n.hasHostResources(wants...) {
		return Arrangement{}, false
	}
	s := &search{limit: limit, exclusiveTenants: map[string]bool{}}
	s.collectKinds(all)
	s.requested = make([]int, len(s.kinds))
	for _, w := range wants {
		if w.needsGPU() {
			s.requested[s.kindIndex(w)]++
		}
	}
	plans := []*partialPlan{{unplaced: s.requested}}
	for _, c := range n.gpus {
		plans = s.extend(plans, s.changesOn(c))
	}
	for _, w := range plans {
		if !slices.ContainsFunc(w.unplaced, func(n int) bool { return n != 0 }) {
			return s.buildArrangement(w, wants), true
		}
	}
	return Arrangement{}, false
}

// collectKinds fills s.exclusiveTenants and s.kinds from all requested and existing slices.
func (s *search) collectKinds(all []Request) {
	for _, w := range all {
		s.exclusiveTenants[w.Tenant] = s.exclusiveTenants[w.Tenant] || w.Exclusive
	}
	for _, w := range all {
		if w.needsGPU() && s.kindIndex(w) < 0 {
			s.kinds = append(s.kinds, s.kindOf(w))
		}
	}
}

// kindOf returns w without the fields that do not affect its placement on a GPU.
func (s *search) kindOf(w Request) Request {
	w.Claim, w.Resources = "", Resources{}
	if !s.exclusiveTenants[w.Tenant] {
		w.Tenant = ""
	}
	return w
}

// kindIndex returns the index of w's kind in s.kinds, or -1.
func (s *search) kindIndex(w Request) int { return slices.Index(s.kinds, s.kindOf(w)) }

// changesOn returns the possible changes on one GPU. In each of them some existing slices move
// away, and then some new placements are created.
func (s *search) changesOn(c gpuState) []*partialPlan {
	start := partialPlan{unplaced: make([]int, len(s.kinds))}
	if c.Fault != "" {
		return []*partialPlan{&start}
	}
	all := planSet{indexByState: map[string]int{}}
	var slots []slot
	for k, w := range s.kinds {
		for _, p := range c.placementsFor(w) {
			slots = append(slots, slot{k, p})
		}
	}

	// fill records w and every extension of it by placements from rest.
	var fill func(c gpuState, rest []slot, w partialPlan)
	fill = func(c gpuState, rest []slot, w partialPlan) {
		all.add(&w)
		for i, sp := range rest {
			next, want := w.withUnplaced(sp.kind, -1), &s.kinds[sp.kind]
			if next.moves+surplusSlots(next.unplaced, s.requested) <= s.limit && c.fits(want, &sp.at) {
				next.slots = append(slices.Clip(w.slots), sp)
				fill(c.withAllocation(want.allocationAt(sp.at)), rest[i+1:], next)
			}
		}
	}

	// leave tries keeping and moving each slice in rest, and then calls fill.
	var leave func(c gpuState, rest []Allocation, w partialPlan)
	leave = func(c gpuState, rest []Allocation, w partialPlan) {
		if len(rest) == 0 {
			fill(c, slots, w)
			return
		}
		leave(c.withAllocation(rest[0]), rest[1:], w)
		if w.moves < s.limit {
			next := w.withUnplaced(s.kindIndex(rest[0].asRequest()), 1)
			next.evicted = append(slices.Clip(w.evicted), rest[0])
			next.moves++
			leave(c, rest[1:], next)
		}
	}

	claimed := c.claimedAllocations()
	others := slices.DeleteFunc(slices.Clone(c.allocations), func(t Allocation) bool { return t.Claim != "" })
	leave(gpuState{Device: c.Device, allocations: others}, claimed, start)
	return all.plans
}

// withUnplaced returns a copy of w in which more is added to the unplaced count of a kind.
func (w partialPlan) withUnplaced(kind, more int) partialPlan {
	w.unplaced = slices.Clone(w.unplaced)
	w.unplaced[kind] += more
	return w
}

// surplusSlots returns the number of reserved placements beyond the requested ones. Each of them
// implies a move on another GPU.
func surplusSlots(open, wants []int) (n int) {
	for k := range open {
		n += max(0, -open[k]-wants[k])
	}
	return n
}

// extend combines each plan with each change on the next GPU and returns the best plan for every state.
func (s *search) extend(plans, steps []*partialPlan) []*partialPlan {
	next, none := planSet{indexByState: map[string]int{}}, make([]int, len(s.kinds))
	for _, w := range plans {
		for _, st := range steps {
			open := slices.Clone(w.unplaced)
			for k, n := range st.unplaced {
				open[k] += n
			}
			if moves := w.moves + st.moves; moves+surplusSlots(open, none) <= s.limit {
				next.add(&partialPlan{unplaced: open, evicted: st.evicted, slots: st.slots, moves: moves, previous: w})
			}
		}
	}
	return next.plans
}

// planSet keeps the plan with the fewest moves for each state, in order of first insertion.
type planSet struct {
	plans        []*partialPlan
	indexByState map[string]int // index into plans by encoded state
}

// add inserts w unless the set has a plan for the same state with no more moves.
func (t *planSet) add(w *partialPlan) {
	var key []byte
	for _, n := range w.unplaced {
		key = binary.AppendVarint(key, int64(n))
	}
	i, ok := t.indexByState[string(key)]
	switch {
	case !ok:
		t.indexByState[string(key)] = len(t.plans)
		t.plans = append(t.plans, w)
	case w.moves < t.plans[i].moves:
		t.plans[i] = w
	}
}

// buildArrangement follows the complete plan w back through the GPUs and assigns its placements to slices.
func (s *search) buildArrangement(w *partialPlan, wants []Request) (a Arrangement) {
	free := make([][]SlicePlacement, len(s.kinds))
	var leave []Allocation
	for ; w != nil; w = w.previous {
		leave = append(leave, w.evicted...)
		for _, sp := range w.slots {
			free[sp.kind] = append(free[sp.kind], sp.at)
		}
	}
	next := func(w Request) (p SlicePlacement) {
		if w.needsGPU() {
			k := s.kindIndex(w)
			p, free[k] = free[k][0], free[k][1:]
		}
		p.Resources = w.Resources
		return p
	}
	for _, w := range wants {
		a.Placements = append(a.Placements, next(w))
	}
	for _, t := range leave {
		a.Moves = append(a.Moves, Move{Allocation: t, To: next(t.asRequest())})
	}
	return a
}
