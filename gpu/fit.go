package gpu

import "cmp"

// Request describes the slice (a share of a node's CPU, memory and GPU) that a tenant's SliceClaim asks
// for. At most one of Profile, VRAM and Whole is set; if none is, the slice has no GPU.
type Request struct {
	Tenant    string `json:"tenant"`
	Claim     string `json:"claim"`
	Profile   string `json:"profile,omitempty"`   // name of a MIG profile
	VRAM      int64  `json:"vram,omitempty"`      // minimum GPU memory in bytes; selects the smallest sufficient profile
	Whole     bool   `json:"whole,omitempty"`     // a whole GPU that is not in MIG mode
	Exclusive bool   `json:"exclusive,omitempty"` // no other tenant may have a slice on the same GPU
	Resources
}

// Allocation is a share of a node's CPU, memory and GPU that has been assigned to a tenant's SliceClaim.
type Allocation struct {
	Tenant    string `json:"tenant"`
	Claim     string `json:"claim"`
	Exclusive bool   `json:"exclusive,omitempty"`
	SlicePlacement
}

// Fit chooses the GPU and the position on it for the request want. inv describes the node's hardware, and
// taken lists the shares of it that are already allocated to tenants' claims. Fit ignores an existing
// allocation of the same claim, and avoids MIG instances that belong to no claim. Among the free
// placements it picks the one that leaves the most others possible. The error is a *[FitError].
func Fit(inv Inventory, taken []Allocation, want Request) (SlicePlacement, error) {
	n := newNode(inv, taken, want)
	if p, ok := n.bestPlacement(want); ok {
		return p, nil
	}
	return SlicePlacement{}, n.explainWhyRequestDoesNotFit(want)
}

// TryFit is like Fit, but reports a failure only as false. Computing the explanation in Fit's error
// takes thousands of times longer than finding a placement.
func TryFit(inv Inventory, taken []Allocation, want Request) (SlicePlacement, bool) {
	return newNode(inv, taken, want).bestPlacement(want)
}

// bestPlacement returns the free placement for w with the least GPU memory. Ties go to the placement
// that blocks the fewest others, and then to the first GPU.
func (n *node) bestPlacement(w Request) (best SlicePlacement, ok bool) {
	if !n.hasHostResources(w) {
		return SlicePlacement{}, false
	}
	if !w.needsGPU() {
		return SlicePlacement{Resources: w.Resources}, true
	}
	var leastMemory int64
	leastBlocked := 0
	for i := range n.gpus {
		c := &n.gpus[i]
		free := c.freePlacements(w)
		if len(free) == 0 {
			continue
		}
		before := c.countPlacementsLeft(w)
		for _, p := range free {
			after := c.withAllocation(w.allocationAt(p))
			size := c.memoryOf(&p)
			blocked := before - after.countPlacementsLeft(w)
			if !ok || cmp.Or(cmp.Compare(size, leastMemory), cmp.Compare(blocked, leastBlocked)) < 0 {
				best, ok = p, true
				leastMemory, leastBlocked = size, blocked
			}
		}
	}
	return best, ok
}

// countPlacementsLeft returns the number of positions on the GPU at which w's tenant could still create
// a MIG instance. If w asks for exclusive use of the GPU, it adds the positions that other tenants could
// use.
func (c *gpuState) countPlacementsLeft(w Request) (n int) {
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
