package wire

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Hardware lists what the nodes have for model servers, and who has it.
type Hardware struct {
	Nodes []NodeHardware `json:"nodes" doc:"by id; without those that offer nothing"`
}

// NodeHardware is what a node has for model servers.
type NodeHardware struct {
	Node   string           `json:"node"`
	Alive  bool             `json:"alive"`
	Driver string           `json:"driver,omitempty" doc:"version of NVIDIA's driver"`
	Host   gpu.Resources    `json:"host" doc:"for all model servers together"`
	Free   gpu.Resources    `json:"free" doc:"what is left of it"`
	Taken  []gpu.Allocation `json:"taken" doc:"slices that claims have, with and without a share of a card"`
	GPUs   []GPUHardware    `json:"gpus"`
}

// GPUHardware is a card with what can still be had of it.
type GPUHardware struct {
	gpu.Device
	Free []FreeSlices `json:"free"`
}

// FreeSlices is one way to use what is left of a card.
type FreeSlices struct {
	Profile string `json:"profile" doc:"whole: the card is not cut"`
	Count   int    `json:"count" doc:"so many more, if no slice of another profile is taken"`
}

// Slices lists claims.
type Slices struct {
	Slices []Slice `json:"slices" doc:"by tenant and claim"`
}

// Slice says what has become of a claim.
type Slice struct {
	Tenant    bulkhead.TenantID   `json:"tenant"`
	Claim     string              `json:"claim"`
	Requested string              `json:"asks" doc:"what it asks for"`
	State     string              `json:"state" enum:"pending,bound,ready,lost" doc:"bound: it has its place, which is not ready yet"`
	Reason    string              `json:"reason,omitempty" doc:"why it is pending or lost, and what would cure it"`
	Node      string              `json:"node,omitempty" doc:"that runs its tenant"`
	Placement *gpu.SlicePlacement `json:"placement,omitempty"`
}

// SlicePlan says where claims would fit and what would have to move for them. All claims of
// a tenant are on one node.
type SlicePlan struct {
	Claims []PlannedSlice `json:"claims"`
	Moves  []PlannedMove  `json:"moves" doc:"slices in the way, which nothing moves by itself"`
}

// PlannedSlice is a claim with its place, if there is one for all claims of its tenant.
type PlannedSlice struct {
	Tenant    string              `json:"tenant"`
	Claim     string              `json:"claim"`
	Node      string              `json:"node,omitempty"`
	Placement *gpu.SlicePlacement `json:"placement,omitempty"`
	Reason    string              `json:"reason,omitempty" doc:"why no node has room"`
}

// PlannedMove is a slice that would have to be elsewhere on its node.
type PlannedMove struct {
	Node string `json:"node"`
	gpu.Move
}
