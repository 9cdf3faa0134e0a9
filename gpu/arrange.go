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
	limit   int
	private map[string]bool // tenants with an exclusive slice; the slices of all other tenants are interchangeable
	kinds   []Request       // the distinct kinds of slices
	wants   []int           // number of requested slices of each kind
}

// partialPlan holds the changes on one GPU and links to the plan for the GPUs before it.
type way struct {
	// unplaced is the number of slices of each kind that still need a placement. A negative number
	// counts placements that are reserved for slices that later GPUs give up.
	open []int

	leave  []Allocation // slices that move off this GPU
	fill   []spot       // placements that are created on this GPU
	moves  int          // number of moved slices on this GPU and all before it
	before *way
}

// slot is a placement for a slice of the given kind, which is an index into search.kinds.
type spot struct {
	kind int
	at   SlicePlacement
}

// arrange finds placements for all requests together, moving at most limit existing slices.
func (n *node) arrange(wants []Request, limit int) (Arrangement, bool) {
	all := slices.Clone(wants)
	for _, c := range n.cards {
		for _, t := range c.claimed() {
			all = append(all, t.want())
		}
	}
	if !n.hasHost(wants...) {
		return Arrangement{}, false
	}
	s := &search{limit: limit, private: map[string]bool{}}
	s.classify(all)
	s.wants = make([]int, len(s.kinds))
	for _, w := range wants {
		if w.gpu() {
			s.wants[s.kind(w)]++
		}
	}
	ways := []*way{{open: s.wants}}
	for _, c := range n.cards {
		ways = s.extend(ways, s.steps(c))
	}
	for _, w := range ways {
		if !slices.ContainsFunc(w.open, func(n int) bool { return n != 0 }) {
			return s.arrangement(w, wants), true
		}
	}
	return Arrangement{}, false
}

// collectKinds fills s.exclusiveTenants and s.kinds from all requested and existing slices.
func (s *search) classify(all []Request) {
	for _, w := range all {
		s.private[w.Tenant] = s.private[w.Tenant] || w.Exclusive
	}
	for _, w := range all {
		if w.gpu() && s.kind(w) < 0 {
			s.kinds = append(s.kinds, s.plain(w))
		}
	}
}

// kindOf returns w without the fields that do not affect its placement on a GPU.
func (s *search) plain(w Request) Request {
	w.Claim, w.Resources = "", Resources{}
	if !s.private[w.Tenant] {
		w.Tenant = ""
	}
	return w
}

// kindIndex returns the index of w's kind in s.kinds, or -1.
func (s *search) kind(w Request) int { return slices.Index(s.kinds, s.plain(w)) }

// changesOn returns the possible changes on one GPU. In each of them some existing slices move
// away, and then some new placements are created.
func (s *search) steps(c card) []*way {
	start := way{open: make([]int, len(s.kinds))}
	if c.Fault != "" {
		return []*way{&start}
	}
	all := tallies{at: map[string]int{}}
	var spots []spot
	for k, w := range s.kinds {
		for _, p := range c.places(w) {
			spots = append(spots, spot{k, p})
		}
	}

	// fill records w and every extension of it by placements from rest.
	var fill func(c card, rest []spot, w way)
	fill = func(c card, rest []spot, w way) {
		all.add(&w)
		for i, sp := range rest {
			next, want := w.with(sp.kind, -1), &s.kinds[sp.kind]
			if next.moves+spare(next.open, s.wants) <= s.limit && c.fits(want, &sp.at) {
				next.fill = append(slices.Clip(w.fill), sp)
				fill(c.with(want.taken(sp.at)), rest[i+1:], next)
			}
		}
	}

	// leave tries keeping and moving each slice in rest, and then calls fill.
	var leave func(c card, rest []Allocation, w way)
	leave = func(c card, rest []Allocation, w way) {
		if len(rest) == 0 {
			fill(c, spots, w)
			return
		}
		leave(c.with(rest[0]), rest[1:], w)
		if w.moves < s.limit {
			next := w.with(s.kind(rest[0].want()), 1)
			next.leave = append(slices.Clip(w.leave), rest[0])
			next.moves++
			leave(c, rest[1:], next)
		}
	}

	claimed := c.claimed()
	others := slices.DeleteFunc(slices.Clone(c.on), func(t Allocation) bool { return t.Claim != "" })
	leave(card{Device: c.Device, on: others}, claimed, start)
	return all.ways
}

// withUnplaced returns a copy of w in which more is added to the unplaced count of a kind.
func (w way) with(kind, more int) way {
	w.open = slices.Clone(w.open)
	w.open[kind] += more
	return w
}

// surplusSlots returns the number of reserved placements beyond the requested ones. Each of them
// implies a move on another GPU.
func spare(open, wants []int) (n int) {
	for k := range open {
		n += max(0, -open[k]-wants[k])
	}
	return n
}

// extend combines each plan with each change on the next GPU and returns the best plan for every state.
func (s *search) extend(ways, steps []*way) []*way {
	next, none := tallies{at: map[string]int{}}, make([]int, len(s.kinds))
	for _, w := range ways {
		for _, st := range steps {
			open := slices.Clone(w.open)
			for k, n := range st.open {
				open[k] += n
			}
			if moves := w.moves + st.moves; moves+spare(open, none) <= s.limit {
				next.add(&way{open: open, leave: st.leave, fill: st.fill, moves: moves, before: w})
			}
		}
	}
	return next.ways
}

// planSet keeps the plan with the fewest moves for each state, in order of first insertion.
type tallies struct {
	ways []*way
	at   map[string]int // index into plans by encoded state
}

// add inserts w unless the set has a plan for the same state with no more moves.
func (t *tallies) add(w *way) {
	var key []byte
	for _, n := range w.open {
		key = binary.AppendVarint(key, int64(n))
	}
	i, ok := t.at[string(key)]
	switch {
	case !ok:
		t.at[string(key)] = len(t.ways)
		t.ways = append(t.ways, w)
	case w.moves < t.ways[i].moves:
		t.ways[i] = w
	}
}

// buildArrangement follows the complete plan w back through the GPUs and assigns its placements to slices.
func (s *search) arrangement(w *way, wants []Request) (a Arrangement) {
	free := make([][]SlicePlacement, len(s.kinds))
	var leave []Allocation
	for ; w != nil; w = w.before {
		leave = append(leave, w.leave...)
		for _, sp := range w.fill {
			free[sp.kind] = append(free[sp.kind], sp.at)
		}
	}
	next := func(w Request) (p SlicePlacement) {
		if w.gpu() {
			k := s.kind(w)
			p, free[k] = free[k][0], free[k][1:]
		}
		p.Resources = w.Resources
		return p
	}
	for _, w := range wants {
		a.Placements = append(a.Placements, next(w))
	}
	for _, t := range leave {
		a.Moves = append(a.Moves, Move{Allocation: t, To: next(t.want())})
	}
	return a
}
