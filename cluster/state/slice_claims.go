package state

import (
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// ClaimRequest converts a SliceClaim object to a gpu.Request. The claim's labels are not included,
// because they only select the node.
func ClaimRequest(o manifest.Object) gpu.Request {
	c := o.Spec.(*manifest.SliceClaim)
	w := gpu.Request{Tenant: string(o.Tenant), Claim: o.Name, Profile: c.Profile, Whole: c.GPU != "", Exclusive: c.ExclusiveGPU}
	w.CPUMilli, w.MemoryBytes = c.HostResources()
	if c.VRAM != "" {
		w.VRAM, _ = manifest.ParseSize(c.VRAM) // manifest.Check rejects invalid sizes
	}
	return w
}

// GPUAllocations returns the slices that are allocated on a node, sorted by tenant and claim.
func (v *View) GPUAllocations(node string) (list []gpu.Allocation) {
	v.gpuSliceAllocations.scan("", func(_ string, b *Binding) bool {
		if b.Node == node && b.Placement != nil {
			list = append(list, gpu.Allocation{
				Tenant: string(b.Tenant), Claim: b.Claim, Exclusive: v.sliceClaim(b.Tenant, b.Claim).ExclusiveGPU,
				SlicePlacement: *b.Placement,
			})
		}
		return true
	})
	return list
}
