package gpu

import "sort"

// maxSliceMovesPerPlan is the maximum number of existing slices (tenants' shares of a GPU) that Plan
// relocates to make room for new ones. Each move restarts a model server.
const maxSliceMovesPerPlan = 3

// Arrangement says where on a node's GPUs each of several requested slices (shares of a GPU) goes, and
// which existing slices must move to make room.
type Arrangement struct {
	Placements []SlicePlacement `json:"placements"`      // one for each request, in order
	Moves      []Move           `json:"moves,omitempty"` // existing slices that must move; all stop before a new slice starts
}

// Move relocates an existing slice (a tenant's share of a GPU) to another position on the same node.
type Move struct {
	Allocation
	To SlicePlacement `json:"to"`
}

// Plan finds GPU positions for all slices (shares of a GPU) that wants requests. inv describes the node's
// hardware, and taken lists the existing allocations. Plan returns the arrangement that moves
// the fewest other slices. It ignores existing allocations of the claims in wants, so omit the claims
// that should stay where they are. The error is a *[FitError] for the first request that does not fit
// beside those before it, even with three moves.
func Plan(inv Inventory, taken []Allocation, wants []Request) (Arrangement, error) {
	if placements, ok := newNode(inv, taken, wants...).allocateInOrder(wants); ok {
		return Arrangement{Placements: placements}, nil
	}
	n := newNode(inv, taken, wants...)
	if a, ok := n.arrangeWithFewestMoves(wants); ok {
		return a, nil
	}
	first := wants[sort.Search(len(wants)-1, func(i int) bool {
		_, ok := n.placeAllWithMoveLimit(wants[:i+1], maxSliceMovesPerPlan)
		return !ok
	})]
	if _, ok := n.bestPlacement(first); ok {
		return Arrangement{}, &FitError{Reason: first.Claim + " of tenant " + first.Tenant + " does not fit beside the claims before it"}
	}
	return Arrangement{}, n.explainWhyRequestDoesNotFit(first)
}

// allocateInOrder gives each request in turn the best free GPU position, without relocating any existing
// allocation.
func (n *node) allocateInOrder(wants []Request) (placements []SlicePlacement, ok bool) {
	for _, w := range wants {
		p, ok := n.bestPlacement(w)
		if !ok {
			return nil, false
		}
		n.allocate(w.allocationAt(p))
		placements = append(placements, p)
	}
	return placements, true
}

// arrangeWithFewestMoves finds placements for all wants together. It raises the limit on moves step
// by step, because a search with a low limit is fast.
func (n *node) arrangeWithFewestMoves(wants []Request) (a Arrangement, ok bool) {
	for limit := 0; limit <= maxSliceMovesPerPlan && !ok; limit++ {
		a, ok = n.placeAllWithMoveLimit(wants, limit)
	}
	return a, ok
}
