package gpu

import (
	"encoding/binary"
	"slices"
)

// search finds places for wants, if at most limit slices move.
//
// Slices of one kind are alike, so only their numbers count. The search goes from card to
// card. For each tally of slices that still need a place it keeps one way to get there.
type search struct {
	limit   int
	private map[string]bool // tenants with an exclusive slice; all others are alike
	kinds   []Request
	wants   []int // number of each kind
}

// way is what happens on the last card, and on those before it.
type way struct {
	open   []int // slices of each kind that need a place; negative: places for slices of later cards
	leave  []Allocation
	fill   []spot
	moves  int // on all cards
	before *way
}

// spot is a place for a slice of a kind.
type spot struct {
	kind int
	at   SlicePlacement
}

// arrange finds places for all wants together.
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

// classify finds the kinds of slices.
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

// plain returns what w has in common with all of its kind.
func (s *search) plain(w Request) Request {
	w.Claim, w.Resources = "", Resources{}
	if !s.private[w.Tenant] {
		w.Tenant = ""
	}
	return w
}

// kind returns the number of the kind of w, or -1.
func (s *search) kind(w Request) int { return slices.Index(s.kinds, s.plain(w)) }

// steps returns what can happen on a card: some of its slices leave, then others come.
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

// with returns the way with more open slices of a kind.
func (w way) with(kind, more int) way {
	w.open = slices.Clone(w.open)
	w.open[kind] += more
	return w
}

// spare returns how many places are only of use for slices that leave other cards.
func spare(open, wants []int) (n int) {
	for k := range open {
		n += max(0, -open[k]-wants[k])
	}
	return n
}

// extend goes on with each step from each way.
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

// tallies has the way with the fewest moves to each tally.
type tallies struct {
	ways []*way
	at   map[string]int
}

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

// arrangement follows the steps back and gives each slice a place of its kind.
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
