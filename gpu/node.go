package gpu

import (
	"cmp"
	"slices"
)

// node is an inventory with who has what of it.
type node struct {
	inv   Inventory
	host  Resources // what is left
	cards []card
}

// card is a card with what is on it. Instances that belong to no claim have no Claim.
type card struct {
	*Device
	on []Allocation
}

// newNode leaves out what the claims of wants have already.
func newNode(inv Inventory, taken []Allocation, wants ...Request) *node {
	n := &node{inv: inv, host: inv.Host}
	for i := range inv.GPUs {
		n.cards = append(n.cards, card{Device: &inv.GPUs[i], on: foreign(&inv.GPUs[i], taken)})
	}
	for _, t := range taken {
		if !slices.ContainsFunc(wants, t.of) {
			n.take(t)
		}
	}
	return n
}

func (t *Allocation) of(w Request) bool { return t.Tenant == w.Tenant && t.Claim == w.Claim }

// foreign returns the instances of a card that no claim has.
func foreign(c *Device, taken []Allocation) (on []Allocation) {
	for _, i := range c.Instances {
		claimed := slices.ContainsFunc(taken, func(t Allocation) bool {
			return t.GPU == c.UUID && t.ID == i.ID && t.Start == i.Start && t.Size == i.Size
		})
		if !claimed {
			on = append(on, Allocation{SlicePlacement: SlicePlacement{GPU: c.UUID, ID: i.ID, Start: i.Start, Size: i.Size}})
		}
	}
	return on
}

func (n *node) take(t Allocation) {
	n.host.CPUMilli -= t.CPUMilli
	n.host.MemoryBytes -= t.MemoryBytes
	if c := n.card(t.GPU); c != nil {
		c.on = append(c.on, t)
	}
}

// card returns nil if the node has no card with this UUID.
func (n *node) card(uuid string) *card {
	for i := range n.cards {
		if n.cards[i].UUID == uuid {
			return &n.cards[i]
		}
	}
	return nil
}

func (n *node) hasHost(wants ...Request) bool {
	left := n.host
	for _, w := range wants {
		left.CPUMilli -= w.CPUMilli
		left.MemoryBytes -= w.MemoryBytes
	}
	return left.CPUMilli >= 0 && left.MemoryBytes >= 0
}

func (w *Request) gpu() bool { return w.Profile != "" || w.VRAM != 0 || w.Whole }

// places returns where w could be if the card were empty.
func (c *Device) places(w Request) (all []SlicePlacement) {
	if w.Whole {
		if c.MIG {
			return nil
		}
		return []SlicePlacement{{Resources: w.Resources, GPU: c.UUID}}
	}
	if p := c.pick(w); p != nil {
		for _, start := range p.Starts {
			all = append(all, SlicePlacement{Resources: w.Resources, GPU: c.UUID, Profile: p.Name, ID: p.ID, Start: start, Size: p.Size})
		}
	}
	return all
}

// pick returns the profile that w gets on this card, or nil.
func (c *Device) pick(w Request) (best *Profile) {
	if !c.MIG {
		return nil
	}
	for i := range c.Profiles {
		p := &c.Profiles[i]
		if w.Profile != "" && w.Profile != p.Name || p.MemoryBytes < w.VRAM {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(p.MemoryBytes, best.MemoryBytes), p.Compute-best.Compute, p.ID-best.ID) < 0 {
			best = p
		}
	}
	return best
}

// free returns where w could be now.
func (c *card) free(w Request) []SlicePlacement {
	if c.Fault != "" {
		return nil
	}
	return slices.DeleteFunc(c.places(w), func(p SlicePlacement) bool { return !c.fits(&w, &p) })
}

// fits reports whether the card has room for w at p, beside what is on it.
func (c *card) fits(w *Request, p *SlicePlacement) bool {
	compute, same := c.profile(p.ID).Compute, 1
	for i := range c.on {
		t := &c.on[i]
		if p.overlaps(&t.SlicePlacement) || (t.Exclusive || w.Exclusive) && t.Tenant != w.Tenant {
			return false
		}
		compute += c.profile(t.ID).Compute
		if t.ID == p.ID {
			same++
		}
	}
	return p.Size == 0 || compute <= c.Compute && same <= c.profile(p.ID).Max
}

// overlaps reports whether two places of one card share a memory slice.
func (p *SlicePlacement) overlaps(q *SlicePlacement) bool {
	return p.Size == 0 || q.Size == 0 || p.Start < q.Start+q.Size && q.Start < p.Start+p.Size
}

// profile returns the zero Profile for an instance of a kind that the card does not offer.
func (c *Device) profile(id int) *Profile {
	for i := range c.Profiles {
		if c.Profiles[i].ID == id {
			return &c.Profiles[i]
		}
	}
	return &Profile{}
}

// bytes returns the GPU memory of a place.
func (c *Device) bytes(p *SlicePlacement) int64 {
	if p.Size == 0 {
		return c.MemoryBytes
	}
	return c.profile(p.ID).MemoryBytes
}

// with returns the card with t on it, too.
func (c *card) with(t Allocation) card {
	return card{Device: c.Device, on: append(slices.Clip(c.on), t)}
}

// claimed returns the slices that claims have of the card.
func (c *card) claimed() (on []Allocation) {
	for _, t := range c.on {
		if t.Claim != "" {
			on = append(on, t)
		}
	}
	return on
}

func (w *Request) taken(p SlicePlacement) Allocation {
	return Allocation{Tenant: w.Tenant, Claim: w.Claim, Exclusive: w.Exclusive, SlicePlacement: p}
}

func (t *Allocation) want() Request {
	return Request{Tenant: t.Tenant, Claim: t.Claim, Profile: t.Profile, Whole: t.Size == 0 && t.GPU != "", Exclusive: t.Exclusive, Resources: t.Resources}
}
