package gpu

import (
	"encoding/binary"
	"slices"
)

// placementSearch finds GPU positions for several requested slices (tenants' shares of a GPU) at once,
// while moving at most maxSliceMoves existing slices.
//
// It is a dynamic program over the GPUs. Slices of the same kind are interchangeable, so a state is
// only the number of slices of each kind that still need a placement. After each GPU, the search
// keeps for every state the partial plan that reaches it with the fewest moves.
type placementSearch struct {
	maxSliceMoves              int
	tenantsNeedingExclusiveGPU map[string]bool // tenants with an exclusive slice; the slices of all other tenants are interchangeable
	sliceKinds                 []Request       // one request for each group of interchangeable slices
	requestedSliceCountByKind  []int           // number of requested GPU slices for each element of sliceKinds
}

// partialPlan is one step in the search for GPU positions, which visits a node's GPUs in order. It holds
// the slices (shares of a GPU) to add to and move off one GPU, and links to the step for the previous GPU.
type partialPlan struct {
	// unplacedSliceCountByKind is the number of slices of each kind that still need a placement. A negative number
	// counts positions that are reserved for existing slices that will move here from GPUs not yet visited.
	unplacedSliceCountByKind []int

	slicesMovedAway []Allocation        // slices that move off this GPU
	newPlacements   []reservedPlacement // placements that are created on this GPU
	totalMoves      int                 // number of moved slices on this GPU and all before it
	previous        *partialPlan
}

// reservedPlacement is a position on a GPU that a plan reserves for any slice of one kind (size and exclusivity).
// kindIndex is an index into placementSearch.sliceKinds.
type reservedPlacement struct {
	kindIndex int
	placement SlicePlacement
}

// placeAllWithMoveLimit finds GPU positions for all requests together. To make room, it may relocate at
// most limit existing slices (tenants' shares of a GPU).
func (n *node) placeAllWithMoveLimit(wants []Request, limit int) (Arrangement, bool) {
	all := slices.Clone(wants)
	for _, c := range n.gpus {
		for _, t := range c.tenantAllocations() {
			all = append(all, t.asRequest())
		}
	}
	if !n.hasHostResources(wants...) {
		return Arrangement{}, false
	}
	s := &placementSearch{maxSliceMoves: limit, tenantsNeedingExclusiveGPU: map[string]bool{}}
	s.collectSliceKinds(all)
	s.requestedSliceCountByKind = make([]int, len(s.sliceKinds))
	for _, w := range wants {
		if w.needsGPU() {
			s.requestedSliceCountByKind[s.kindIndex(w)]++
		}
	}
	plans := []*partialPlan{{unplacedSliceCountByKind: s.requestedSliceCountByKind}}
	for _, c := range n.gpus {
		plans = s.extendPlans(plans, s.possibleChangesOnGPU(c))
	}
	for _, w := range plans {
		if !slices.ContainsFunc(w.unplacedSliceCountByKind, func(n int) bool { return n != 0 }) {
			return s.buildArrangement(w, wants), true
		}
	}
	return Arrangement{}, false
}

// collectSliceKinds groups all requested and existing GPU slices into kinds, whose members are
// interchangeable, and stores those in s.sliceKinds. It also notes which tenants need a GPU to themselves.
func (s *placementSearch) collectSliceKinds(all []Request) {
	for _, w := range all {
		s.tenantsNeedingExclusiveGPU[w.Tenant] = s.tenantsNeedingExclusiveGPU[w.Tenant] || w.Exclusive
	}
	for _, w := range all {
		if w.needsGPU() && s.kindIndex(w) < 0 {
			s.sliceKinds = append(s.sliceKinds, s.sliceKindOf(w))
		}
	}
}

// sliceKindOf returns w without the fields that do not affect its placement on a GPU.
func (s *placementSearch) sliceKindOf(w Request) Request {
	w.Claim, w.Resources = "", Resources{}
	if !s.tenantsNeedingExclusiveGPU[w.Tenant] {
		w.Tenant = ""
	}
	return w
}

// kindIndex returns the index in s.sliceKinds of the group of interchangeable GPU slices to which the
// request w belongs, or -1.
func (s *placementSearch) kindIndex(w Request) int {
	return slices.Index(s.sliceKinds, s.sliceKindOf(w))
}

// possibleChangesOnGPU returns the possible changes on one GPU. In each of them some existing slices move
// away, and then some new placements are created.
func (s *placementSearch) possibleChangesOnGPU(c gpuState) []*partialPlan {
	start := partialPlan{unplacedSliceCountByKind: make([]int, len(s.sliceKinds))}
	if c.Fault != "" {
		return []*partialPlan{&start}
	}
	all := planSet{planIndexByUnplacedCounts: map[string]int{}}
	var slots []reservedPlacement
	for k, w := range s.sliceKinds {
		for _, p := range c.placementsFor(w) {
			slots = append(slots, reservedPlacement{k, p})
		}
	}

	// fill records the plan w, and recursively every plan that adds more of the slots in rest to it.
	var fill func(c gpuState, rest []reservedPlacement, w partialPlan)
	fill = func(c gpuState, rest []reservedPlacement, w partialPlan) {
		all.add(&w)
		for i, sp := range rest {
			next, want := w.withUnplacedSlicesAdded(sp.kindIndex, -1), &s.sliceKinds[sp.kindIndex]
			if next.totalMoves+countPlacementsForMoves(next.unplacedSliceCountByKind, s.requestedSliceCountByKind) <= s.maxSliceMoves &&
				c.fits(want, &sp.placement) {
				next.newPlacements = append(slices.Clip(w.newPlacements), sp)
				fill(c.withAllocation(want.allocationAt(sp.placement)), rest[i+1:], next)
			}
		}
	}

	// leave recursively tries both options for each existing slice in rest, keeping it on this GPU or moving
	// it away. For each combination it calls fill to add new slices.
	var leave func(c gpuState, rest []Allocation, w partialPlan)
	leave = func(c gpuState, rest []Allocation, w partialPlan) {
		if len(rest) == 0 {
			fill(c, slots, w)
			return
		}
		leave(c.withAllocation(rest[0]), rest[1:], w)
		if w.totalMoves < s.maxSliceMoves {
			next := w.withUnplacedSlicesAdded(s.kindIndex(rest[0].asRequest()), 1)
			next.slicesMovedAway = append(slices.Clip(w.slicesMovedAway), rest[0])
			next.totalMoves++
			leave(c, rest[1:], next)
		}
	}

	claimed := c.tenantAllocations()
	others := slices.DeleteFunc(slices.Clone(c.allocations), func(t Allocation) bool { return t.Claim != "" })
	leave(gpuState{Device: c.Device, allocations: others}, claimed, start)
	return all.plans
}

// withUnplacedSlicesAdded returns a copy of w in which the number of slices of the given kind that still need a
// position is increased by more, which may be negative.
func (w partialPlan) withUnplacedSlicesAdded(kind, more int) partialPlan {
	w.unplacedSliceCountByKind = slices.Clone(w.unplacedSliceCountByKind)
	w.unplacedSliceCountByKind[kind] += more
	return w
}

// countPlacementsForMoves returns how many more GPU positions a plan has reserved than there are requested slices.
// Each extra position is meant for an existing slice that must move there from another GPU.
func countPlacementsForMoves(open, wants []int) (n int) {
	for k := range open {
		n += max(0, -open[k]-wants[k])
	}
	return n
}

// extendPlans advances the search for GPU positions by one GPU. It combines each plan for the earlier GPUs
// with each possible change (steps) on the next GPU and returns, for each distinct set of
// still unplaced slices, the combination with the fewest moves.
func (s *placementSearch) extendPlans(plans, steps []*partialPlan) []*partialPlan {
	next, none := planSet{planIndexByUnplacedCounts: map[string]int{}}, make([]int, len(s.sliceKinds))
	for _, w := range plans {
		for _, st := range steps {
			open := slices.Clone(w.unplacedSliceCountByKind)
			for k, n := range st.unplacedSliceCountByKind {
				open[k] += n
			}
			if moves := w.totalMoves + st.totalMoves; moves+countPlacementsForMoves(open, none) <= s.maxSliceMoves {
				next.add(&partialPlan{
					unplacedSliceCountByKind: open,
					slicesMovedAway:          st.slicesMovedAway,
					newPlacements:            st.newPlacements,
					totalMoves:               moves,
					previous:                 w,
				})
			}
		}
	}
	return next.plans
}

// planSet holds partial plans in order of first insertion. Of the plans that leave the same slices
// unplaced (the same state), it keeps only the one that moves the fewest existing slices.
type planSet struct {
	plans                     []*partialPlan
	planIndexByUnplacedCounts map[string]int // index into plans, keyed by a plan's encoded counts of unplaced slices
}

// add inserts the plan w, unless the set has one that is at least as good: a plan that leaves the same GPU
// slices without a position and relocates no more existing slices than w.
func (t *planSet) add(w *partialPlan) {
	var key []byte
	for _, n := range w.unplacedSliceCountByKind {
		key = binary.AppendVarint(key, int64(n))
	}
	i, ok := t.planIndexByUnplacedCounts[string(key)]
	switch {
	case !ok:
		t.planIndexByUnplacedCounts[string(key)] = len(t.plans)
		t.plans = append(t.plans, w)
	case w.totalMoves < t.plans[i].totalMoves:
		t.plans[i] = w
	}
}

// buildArrangement converts the search result w, a linked list with one step per GPU, to an Arrangement.
// It gives each position that w has reserved to a request in wants or to an existing slice that must move.
func (s *placementSearch) buildArrangement(w *partialPlan, wants []Request) (a Arrangement) {
	free := make([][]SlicePlacement, len(s.sliceKinds))
	var leave []Allocation
	for ; w != nil; w = w.previous {
		leave = append(leave, w.slicesMovedAway...)
		for _, sp := range w.newPlacements {
			free[sp.kindIndex] = append(free[sp.kindIndex], sp.placement)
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
