package gpu

import "sort"

// maxMoves is how many slices Plan would move: each is a cold start of somebody's server.
const maxMoves = 3

// Arrangement says how several claims would fit on a node together.
type Arrangement struct {
	Placements []SlicePlacement `json:"placements"`      // one for each want
	Moves      []Move           `json:"moves,omitempty"` // slices in the way. All of them end before a new one begins.
}

// Move is a slice that would have to be elsewhere on the node.
type Move struct {
	Allocation
	To SlicePlacement `json:"to"`
}

// Plan returns how all wants would fit on a node that has given away taken, with the fewest
// moves of other slices. It changes nothing. What the claims of wants have already does not
// count, so leave out those that are content. The error is a *[Misfit] about the first want
// that does not fit beside those before it, even if three slices moved.
func Plan(inv Inventory, taken []Allocation, wants []Request) (Arrangement, error) {
	if places, ok := newNode(inv, taken, wants...).inTurn(wants); ok {
		return Arrangement{Placements: places}, nil
	}
	n := newNode(inv, taken, wants...)
	if a, ok := n.fewest(wants); ok {
		return a, nil
	}
	first := wants[sort.Search(len(wants)-1, func(i int) bool {
		_, ok := n.arrange(wants[:i+1], maxMoves)
		return !ok
	})]
	if _, ok := n.best(first); ok {
		return Arrangement{}, &FitError{Reason: first.Claim + " of tenant " + first.Tenant + " does not fit beside the claims before it"}
	}
	return Arrangement{}, n.misfit(first)
}

// inTurn gives each want its place as Fit does, and takes it.
func (n *node) inTurn(wants []Request) (places []SlicePlacement, ok bool) {
	for _, w := range wants {
		p, ok := n.best(w)
		if !ok {
			return nil, false
		}
		n.take(w.taken(p))
		places = append(places, p)
	}
	return places, true
}

// fewest finds places for all wants together with the fewest moves. Few are quickly found.
func (n *node) fewest(wants []Request) (a Arrangement, ok bool) {
	for limit := 0; limit <= maxMoves && !ok; limit++ {
		a, ok = n.arrange(wants, limit)
	}
	return a, ok
}
