package command

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// OfferSlices replaces the list of GPUs and other resources that a node offers to tenants as slices. The
// inventory lists only the MIG instances that Bulkhead did not create. A node proposes the command at
// startup and when its inventory changes, never periodically.
type OfferSlices struct {
	Node      string        `json:"node"`
	Inventory gpu.Inventory `json:"inventory"`
}

// BindSlice reports the state of a tenant's request for a slice (a claim) and the CPU, memory and GPU that it
// got (its placement). The node that runs the tenant proposes it. The binding is deleted when the tenant moves
// or the claim is changed or deleted. The result is the state.Binding.
//
// Errors: slice_taken if the node does not offer the placement or another claim has it; not_assigned
// if the node does not run the tenant.
type BindSlice struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Claim  string            `json:"claim"`
	// version of the tenant's slice request (claim); must be the current one
	ClaimGeneration uint64 `json:"claim_generation"`
	Node            string `json:"node"`
	// CPU, memory and optional part of a GPU that the claim got; nil if it has no placement
	Placement *gpu.SlicePlacement `json:"placement,omitempty"`
	State     string              `json:"state"`            // pending, bound, ready or lost
	Reason    string              `json:"reason,omitempty"` // for pending and lost: the cause and how to fix it
}
