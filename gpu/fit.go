package gpu

// Request is what a claim asks for. At most one of Profile, VRAM and Whole is set; with none
// of them the slice has no GPU.
type Request struct {
	Tenant    string `json:"tenant"`
	Claim     string `json:"claim"`
	Profile   string `json:"profile,omitempty"`   // name of a MIG profile
	VRAM      int64  `json:"vram,omitempty"`      // bytes: the smallest profile that has them
	Whole     bool   `json:"whole,omitempty"`     // a card that is not cut
	Exclusive bool   `json:"exclusive,omitempty"` // no other tenant has a slice of the card
	Resources
}

// Allocation is a slice that a claim has.
type Allocation struct {
	Tenant    string `json:"tenant"`
	Claim     string `json:"claim"`
	Exclusive bool   `json:"exclusive,omitempty"`
	SlicePlacement
}

// Fit returns the place for want on a node that has given away taken. What want's own claim
// has does not count. MIG instances of the inventory that belong to no claim are in the way,
// too. Among the free places it is the one after which most others remain possible.
// The error is a *[Misfit].
func Fit(inv Inventory, taken []Allocation, want Request) (SlicePlacement, error) {
	n := newNode(inv, taken, want)
	if p, ok := n.best(want); ok {
		return p, nil
	}
	return SlicePlacement{}, n.misfit(want)
}

// TryFit returns what Fit does, without the reason, which takes thousands of times as long to
// find as a place.
func TryFit(inv Inventory, taken []Allocation, want Request) (SlicePlacement, bool) {
	return newNode(inv, taken, want).best(want)
}

// best returns the smallest place that makes the fewest others impossible; among equals that on
// the first card.
func (n *node) best(w Request) (best SlicePlacement, ok bool) {
	if !n.hasHost(w) {
		return SlicePlacement{}, false
	}
	if !w.gpu() {
		return SlicePlacement{Resources: w.Resources}, true
	}
	var least int64
	regret := 0
	for i := range n.cards {
		c := &n.cards[i]
		free := c.free(w)
		if len(free) == 0 {
			continue
		}
		before := c.possible(w)
		for _, p := range free {
			after := c.with(w.taken(p))
			size, lost := c.bytes(&p), before-after.possible(w)
			if !ok || size < least || size == least && lost < regret {
				best, ok, least, regret = p, true, size, lost
			}
		}
	}
	return best, ok
}

// possible counts the slices that the tenant of w could create on the card next, and those that
// others could if w would keep them away.
func (c *card) possible(w Request) (n int) {
	by := []Request{{Tenant: w.Tenant}}
	if w.Exclusive {
		by = append(by, Request{})
	}
	for _, p := range c.Profiles {
		for _, start := range p.Starts {
			for i := range by {
				if c.fits(&by[i], &SlicePlacement{ID: p.ID, Start: start, Size: p.Size}) {
					n++
				}
			}
		}
	}
	return n
}
