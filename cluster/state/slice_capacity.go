package state

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

const (
	maxGPUs = 64 // maximum number of GPUs per node
	// maximum number of slices per GPU; also limits every other count and offset in the description of a GPU
	maxSlicesPerGPU = 64
)

// checkSliceCapacity returns an error if the node does not offer the part of a GPU that the binding b names, or
// has too few resources left for it. These rules also apply when old logs are replayed, so they must never
// change. For that reason they do not use package gpu, with which the nodes choose placements.
func (t *tx) checkSliceCapacity(b *Binding, claim *manifest.SliceClaim, inv *gpu.Inventory) error {
	others, left := t.otherGPUAllocationsOnNode(b), inv.Host
	for _, o := range others {
		left.CPUMilli -= o.Placement.CPUMilli
		left.MemoryBytes -= o.Placement.MemoryBytes
	}
	p := b.Placement
	if p.CPUMilli > left.CPUMilli || p.MemoryBytes > left.MemoryBytes {
		return gpuSliceTakenError("Node " + quoteTruncated(b.Node) + " has too little CPU or memory left for the slice.")
	}
	if p.GPU == "" {
		if *p != (gpu.SlicePlacement{Resources: p.Resources}) {
			return gpuSliceTakenError("A slice without a GPU cannot have a MIG profile.")
		}
		return nil
	}
	i := slices.IndexFunc(inv.GPUs, func(c gpu.Device) bool { return c.UUID == p.GPU })
	if i < 0 || inv.GPUs[i].Fault != "" {
		return gpuSliceTakenError("Node " + quoteTruncated(b.Node) + " does not offer the GPU " + quoteTruncated(p.GPU) + ".")
	}
	others = slices.DeleteFunc(others, func(o *Binding) bool { return o.Placement.GPU != p.GPU })
	for _, o := range others {
		if theirs := t.sliceClaim(o.Tenant, o.Claim); o.Tenant != b.Tenant && (claim.ExclusiveGPU || theirs.ExclusiveGPU) {
			return gpuSliceTakenError("The GPU " + quoteTruncated(p.GPU) + " cannot be shared with another tenant.")
		}
	}
	if !gpuFits(&inv.GPUs[i], p, others) {
		return gpuSliceTakenError("The placement on the GPU " + quoteTruncated(p.GPU) + " is taken, or the GPU does not offer it.")
	}
	return nil
}

// gpuFits reports whether the GPU can hold the slice p in addition to the other allocated slices on it and the
// MIG instances that Bulkhead did not create.
func gpuFits(c *gpu.Device, p *gpu.SlicePlacement, others []*Binding) bool {
	placement := make([]gpu.SlicePlacement, 0, len(others)+len(c.Instances))
	for _, o := range others {
		placement = append(placement, *o.Placement)
	}
	for _, i := range c.Instances {
		placement = append(placement, gpu.SlicePlacement{GPU: c.UUID, ID: i.ID, Start: i.Start, Size: i.Size})
	}
	if p.Size == 0 {
		return !c.MIG && len(placement) == 0 && *p == gpu.SlicePlacement{Resources: p.Resources, GPU: p.GPU}
	}
	profile := findProfile(c, p.ID)
	if !c.MIG || profile == nil || profile.Name != p.Profile || profile.Size != p.Size || !slices.Contains(profile.Starts, p.Start) {
		return false
	}
	compute, same := profile.Compute, 1
	for i := range placement {
		if placementsOverlap(p, &placement[i]) {
			return false
		}
		if other := findProfile(c, placement[i].ID); other != nil {
			compute += other.Compute
		}
		if placement[i].ID == p.ID {
			same++
		}
	}
	return compute <= c.Compute && same <= profile.Max
}

func findProfile(c *gpu.Device, id int) *gpu.Profile {
	i := slices.IndexFunc(c.Profiles, func(p gpu.Profile) bool { return p.ID == id })
	if i < 0 {
		return nil
	}
	return &c.Profiles[i]
}

// otherGPUAllocationsOnNode returns the bindings other than b that have a placement on b's node, including those
// without a GPU.
func (v *View) otherGPUAllocationsOnNode(b *Binding) (list []*Binding) {
	v.gpuSliceAllocations.scan("", func(_ string, o *Binding) bool {
		if o.Node == b.Node && o.Placement != nil && (o.Tenant != b.Tenant || o.Claim != b.Claim) {
			list = append(list, o)
		}
		return true
	})
	return list
}

// placementsOverlap reports whether two placements are on the same GPU and share a memory slice. A whole GPU
// overlaps every placement on it.
func placementsOverlap(a, b *gpu.SlicePlacement) bool {
	if a.GPU == "" || a.GPU != b.GPU {
		return false
	}
	wholeGPU := a.Size == 0 || b.Size == 0
	rangesIntersect := a.Start < b.Start+b.Size && b.Start < a.Start+a.Size
	return wholeGPU || rangesIntersect
}

// checkGPUOffer returns an error if an offer has numbers that could overflow the arithmetic of
// checkSliceCapacity.
func checkGPUOffer(o *command.OfferSlices) error {
	host := o.Inventory.Host
	if !bulkhead.ValidName(o.Node) || !validCapacity(host.CPUMilli) || !validCapacity(host.MemoryBytes) {
		return invalidCommandError("host", "An offer must have a valid node ID and plausible, nonnegative resources.")
	}
	gpus := o.Inventory.GPUs
	if len(gpus) > maxGPUs {
		return invalidCommandError("gpus", "A node can offer at most 64 GPUs.")
	}
	for i := range gpus {
		inOrder := i == 0 || gpus[i-1].UUID < gpus[i].UUID
		if !validGPU(&gpus[i]) || !inOrder {
			return invalidCommandError("gpus", "GPUs must be sorted by unique UUIDs and have at most 64 slices each.")
		}
	}
	return nil
}

func validGPU(c *gpu.Device) bool {
	small := func(numbers ...int) bool {
		return !slices.ContainsFunc(numbers, func(n int) bool { return n < 0 || n > maxSlicesPerGPU })
	}
	return validRandomID(c.UUID) && small(c.Compute, c.Memory, len(c.Profiles), len(c.Instances)) &&
		!slices.ContainsFunc(c.Profiles, func(p gpu.Profile) bool { return !small(p.Compute, p.Size, p.Max) || !small(p.Starts...) }) &&
		!slices.ContainsFunc(c.Instances, func(i gpu.Instance) bool { return !small(i.Start, i.Size) })
}

func gpuSliceTakenError(message string) error {
	return bulkhead.NewError(bulkhead.CodeSliceTaken, message)
}
