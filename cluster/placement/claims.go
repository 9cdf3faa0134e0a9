package placement

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Claim is a tenant's request for a slice: reserved CPU, memory and optionally all or part of a GPU on the node
// that runs the tenant.
type Claim struct {
	gpu.Request
	Labels map[string]string // labels that the node must have
}

// RejectionReason returns why the node cannot run the tenant, or "" if it can. It ignores the tenant's
// requests for GPU slices.
func RejectionReason(n Node, t Tenant) string { return (&nodeState{Node: n}).rejectionReason(&t) }

// hasRoomForRequestedGPUSlices reports whether the node has allocated, or could allocate, every slice that the
// tenant requests, with or without a GPU.
func (n *nodeState) hasRoomForRequestedGPUSlices(t *Tenant) bool {
	_, all := n.allocateGPUClaims(t)
	return all
}

// allocateGPUClaims returns the node's GPU slice allocations plus those that the tenant's requests (claims)
// would get, and reports whether every request fits. It does not modify the node.
func (n *nodeState) allocateGPUClaims(t *Tenant) (allocations []gpu.Allocation, allFit bool) {
	allocations = slices.Clip(n.Allocations)
	allFit = true
	for _, c := range t.Claims {
		allocated := slices.ContainsFunc(allocations, func(a gpu.Allocation) bool { return a.Tenant == c.Tenant && a.Claim == c.Claim })
		if allocated {
			continue
		}
		placement, fits := gpu.TryFit(n.Offer, allocations, c.Request)
		if !fits || n.missingLabelReason(c.Labels) != "" {
			allFit = false
			continue
		}
		allocations = append(allocations, gpu.Allocation{
			Tenant: c.Tenant, Claim: c.Claim, Exclusive: c.Exclusive, SlicePlacement: placement,
		})
	}
	return allocations, allFit
}

// hasGPUSliceOf reports whether a slice, with or without a GPU, is allocated to the tenant on this node.
func (n *nodeState) hasGPUSliceOf(t *Tenant) bool {
	return slices.ContainsFunc(n.Allocations, func(s gpu.Allocation) bool { return s.Tenant == string(t.ID) })
}
