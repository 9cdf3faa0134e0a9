package wire

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Hardware lists the resources that the nodes offer to model servers, and their allocations.
type Hardware struct {
	Nodes []NodeHardware `json:"nodes" doc:"Sorted by ID. Nodes that offer nothing are omitted."`
}

// NodeHardware describes the resources that one node offers to model servers.
type NodeHardware struct {
	Node   string           `json:"node"`
	Alive  bool             `json:"alive"`
	Driver string           `json:"driver,omitempty" doc:"Version of the NVIDIA driver."`
	Host   gpu.Resources    `json:"host" doc:"CPU and memory for all model servers together."`
	Free   gpu.Resources    `json:"free" doc:"CPU and memory that are not allocated."`
	Taken  []gpu.Allocation `json:"taken" doc:"Slices that are allocated to claims, with or without a share of a GPU."`
	GPUs   []GPUHardware    `json:"gpus"`
}

// GPUHardware describes a GPU and its unallocated capacity.
type GPUHardware struct {
	gpu.Device
	Free []FreeSlices `json:"free"`
}

// FreeSlices says how many more slices (partitions) of one size would fit into the unallocated capacity of a GPU.
type FreeSlices struct {
	Profile string `json:"profile" doc:"MIG profile, or whole for the unpartitioned GPU."`
	Count   int    `json:"count" doc:"Number of slices that still fit if no slice of another profile is allocated."`
}

// Slices lists the status of slice claims, which are the tenants' requests for a share of a node's CPUs, memory and
// GPUs.
type Slices struct {
	Slices []Slice `json:"slices" doc:"Sorted by tenant and claim."`
}

// Slice is the status of one slice claim, a tenant's request for a share of a node's CPUs, memory and GPUs.
type Slice struct {
	Tenant    bulkhead.TenantID   `json:"tenant"`
	Claim     string              `json:"claim"`
	Requested string              `json:"asks" doc:"Summary of the requested resources."`
	State     string              `json:"state" enum:"pending,bound,ready,lost" doc:"A bound claim has a placement that is not ready yet."`
	Reason    string              `json:"reason,omitempty" doc:"Explains why the claim is pending or lost, and how to fix that."`
	Node      string              `json:"node,omitempty" doc:"ID of the node that runs the claim's tenant."`
	Placement *gpu.SlicePlacement `json:"placement,omitempty"`
}

// SlicePlan reports where claims for GPU slices would be placed and which existing slices would have to move.
// All claims of a tenant are placed on one node.
type SlicePlan struct {
	Claims []PlannedSlice `json:"claims"`
	Moves  []PlannedMove  `json:"moves" doc:"Existing slices that would have to move. They are not moved automatically."`
}

// PlannedSlice is a claim for a GPU slice with its planned placement, or with the reason why it has none.
type PlannedSlice struct {
	Tenant    string              `json:"tenant"`
	Claim     string              `json:"claim"`
	Node      string              `json:"node,omitempty"`
	Placement *gpu.SlicePlacement `json:"placement,omitempty"`
	Reason    string              `json:"reason,omitempty" doc:"Explains why no node has room for the claim."`
}

// PlannedMove is an existing GPU slice that would have to move within its node to make room for another.
type PlannedMove struct {
	Node string `json:"node"`
	gpu.Move
}
