package gpu

import (
	"cmp"
	"slices"
)

// node holds one machine's CPU, memory and GPUs, and the shares of them that are allocated to tenants.
type node struct {
	inventory        Inventory
	freeCPUAndMemory Resources // CPU and memory that are not allocated
	gpus             []gpuState
}

// gpuState is a GPU together with the parts of it that are in use. A MIG instance that no tenant owns appears
// as an allocation with an empty Claim.
type gpuState struct {
	*Device
	allocations []Allocation
}

// newNode returns the state of a node with the inventory inv and the existing allocations in taken. It
// omits the allocations that belong to a request in wants, because those are about to be placed again.
func newNode(inv Inventory, taken []Allocation, wants ...Request) *node {
	n := &node{inventory: inv, freeCPUAndMemory: inv.Host}
	for i := range inv.GPUs {
		n.gpus = append(n.gpus, gpuState{Device: &inv.GPUs[i], allocations: migInstancesWithoutTenant(&inv.GPUs[i], taken)})
	}
	for _, t := range taken {
		if !slices.ContainsFunc(wants, t.belongsTo) {
			n.allocate(t)
		}
	}
	return n
}

// belongsTo reports whether the allocation has the same tenant and SliceClaim name as the request w.
func (t *Allocation) belongsTo(w Request) bool { return t.Tenant == w.Tenant && t.Claim == w.Claim }

// migInstancesWithoutTenant returns, as allocations, the MIG instances of a GPU that match none in taken.
func migInstancesWithoutTenant(c *Device, taken []Allocation) (on []Allocation) {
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

// allocate records that the CPU, memory and GPU position of t are in use on the node.
func (n *node) allocate(t Allocation) {
	n.freeCPUAndMemory.CPUMilli -= t.CPUMilli
	n.freeCPUAndMemory.MemoryBytes -= t.MemoryBytes
	if c := n.findGPU(t.GPU); c != nil {
		c.allocations = append(c.allocations, t)
	}
}

// findGPU returns the GPU with the given UUID, or nil.
func (n *node) findGPU(uuid string) *gpuState {
	for i := range n.gpus {
		if n.gpus[i].UUID == uuid {
			return &n.gpus[i]
		}
	}
	return nil
}

// hasHostResources reports whether the node has enough free CPU and memory for all wants.
func (n *node) hasHostResources(wants ...Request) bool {
	left := n.freeCPUAndMemory
	for _, w := range wants {
		left.CPUMilli -= w.CPUMilli
		left.MemoryBytes -= w.MemoryBytes
	}
	return left.CPUMilli >= 0 && left.MemoryBytes >= 0
}

// needsGPU reports whether the request asks for a MIG instance or a whole GPU.
func (w *Request) needsGPU() bool { return w.Profile != "" || w.VRAM != 0 || w.Whole }

// placementsFor returns the positions on the GPU that would satisfy the request w if the GPU were empty.
func (c *Device) placementsFor(w Request) (all []SlicePlacement) {
	if w.Whole {
		if c.MIG {
			return nil
		}
		return []SlicePlacement{{Resources: w.Resources, GPU: c.UUID}}
	}
	if p := c.pickProfile(w); p != nil {
		for _, start := range p.Starts {
			all = append(all, SlicePlacement{Resources: w.Resources, GPU: c.UUID, Profile: p.Name, ID: p.ID, Start: start, Size: p.Size})
		}
	}
	return all
}

// pickProfile returns the smallest MIG profile of the GPU that satisfies w, or nil.
func (c *Device) pickProfile(w Request) (best *Profile) {
	if !c.MIG {
		return nil
	}
	for i := range c.Profiles {
		p := &c.Profiles[i]
		otherName := w.Profile != "" && w.Profile != p.Name
		if otherName || p.MemoryBytes < w.VRAM {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(p.MemoryBytes, best.MemoryBytes), p.Compute-best.Compute, p.ID-best.ID) < 0 {
			best = p
		}
	}
	return best
}

// freePlacements returns the positions on the GPU that satisfy the request w and are still free.
func (c *gpuState) freePlacements(w Request) []SlicePlacement {
	if c.Fault != "" {
		return nil
	}
	return slices.DeleteFunc(c.placementsFor(w), func(p SlicePlacement) bool { return !c.fits(&w, &p) })
}

// fits reports whether w can be placed at p beside the GPU's allocations.
func (c *gpuState) fits(w *Request, p *SlicePlacement) bool {
	compute, same := c.profile(p.ID).Compute, 1
	for i := range c.allocations {
		t := &c.allocations[i]
		violatesExclusivity := (t.Exclusive || w.Exclusive) && t.Tenant != w.Tenant
		if p.overlaps(&t.SlicePlacement) || violatesExclusivity {
			return false
		}
		compute += c.profile(t.ID).Compute
		if t.ID == p.ID {
			same++
		}
	}
	if p.Size == 0 {
		return true
	}
	return compute <= c.Compute && same <= c.profile(p.ID).Max
}

// overlaps reports whether two placements on the same GPU share a memory slice.
func (p *SlicePlacement) overlaps(q *SlicePlacement) bool {
	if p.Size == 0 || q.Size == 0 {
		return true // a whole GPU overlaps everything
	}
	return p.Start < q.Start+q.Size && q.Start < p.Start+p.Size
}

// profile returns the GPU's profile with the given ID, or a zero Profile if there is none.
func (c *Device) profile(id int) *Profile {
	for i := range c.Profiles {
		if c.Profiles[i].ID == id {
			return &c.Profiles[i]
		}
	}
	return &Profile{}
}

// memoryOf returns the GPU memory of a placement in bytes.
func (c *Device) memoryOf(p *SlicePlacement) int64 {
	if p.Size == 0 {
		return c.MemoryBytes
	}
	return c.profile(p.ID).MemoryBytes
}

// withAllocation returns a copy of the GPU's state with t added.
func (c *gpuState) withAllocation(t Allocation) gpuState {
	return gpuState{Device: c.Device, allocations: append(slices.Clip(c.allocations), t)}
}

// tenantAllocations returns the GPU's allocations that belong to a tenant's SliceClaim, which excludes
// MIG instances that other programs created.
func (c *gpuState) tenantAllocations() (on []Allocation) {
	for _, t := range c.allocations {
		if t.Claim != "" {
			on = append(on, t)
		}
	}
	return on
}

// allocationAt returns the Allocation that results from granting the request at the GPU position p.
func (w *Request) allocationAt(p SlicePlacement) Allocation {
	return Allocation{Tenant: w.Tenant, Claim: w.Claim, Exclusive: w.Exclusive, SlicePlacement: p}
}

// asRequest returns a request for the same resources that the allocation t holds. The planner uses it to
// find another GPU position for t.
func (t *Allocation) asRequest() Request {
	return Request{
		Tenant:    t.Tenant,
		Claim:     t.Claim,
		Profile:   t.Profile,
		Whole:     t.Size == 0 && t.GPU != "",
		Exclusive: t.Exclusive,
		Resources: t.Resources,
	}
}
