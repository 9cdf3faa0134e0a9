package command

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// OfferSlices replaces what a node offers to slices. Its Inventory.GPUs list only those
// MIG instances that are not the node's own. A node proposes it when it starts and when
// something has changed, never by time.
type OfferSlices struct {
	Node      string        `json:"node"`
	Inventory gpu.Inventory `json:"inventory"`
}

// BindSlice says what has become of a claim. The node that runs the tenant proposes it. The
// state machine refuses a place that the node does not offer or that another claim has
// (slice_taken), and a node that does not run the tenant (not_assigned). When the tenant
// moves, or the claim is changed or deleted, the binding ends. The result is the
// state.Binding.
type BindSlice struct {
	Tenant          bulkhead.TenantID `json:"tenant"`
	Claim           string            `json:"claim"`
	ClaimGeneration uint64            `json:"claim_generation"` // generation of the claim that this answers; another than the present one is refused
	Node            string            `json:"node"`
	Placement       *gpu.Placement    `json:"placement,omitempty"` // nil = it has none
	State           string            `json:"state"`               // pending, bound, ready or lost
	Reason          string            `json:"reason,omitempty"`    // of pending and lost: why, and what would cure it
}
