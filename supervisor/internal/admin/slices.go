package admin

import (
	"context"
	"math"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// gpuSliceHandlers serves the operations that report on GPUs and their slices, the partitions of a GPU that are
// allocated to tenants.
type gpuSliceHandlers struct {
	*handlerBase
	membership Membership
}

func (h *gpuSliceHandlers) register(api *API) {
	registerOperation(api, get("list-gpus", "/gpus"), authzResourceFuncForPlatform[noInput]("GPUs"), h.listGPUs)
	registerOperation(api, get("list-slices", "/slices"), h.authzResourceFuncForList("slices"), h.listSlices)
	registerOperation(api, post("plan-slices", "/slices/plan"),
		authzResourceFuncForPlatform[gpuPlacementPreviewInput]("plan of slices"), h.planSlices)
}

func (h *gpuSliceHandlers) listGPUs(ctx context.Context, _ *noInput) (*response[wire.Hardware], error) {
	status, err := h.clusterStatus(ctx, h.membership)
	if err != nil {
		return nil, err
	}

	view := h.stateSnapshot()
	nodes := []wire.NodeHardware{}
	for _, offer := range view.Offers() {
		member, _ := findNode(status, offer.Node)
		node := wire.NodeHardware{
			Node:   offer.Node,
			Alive:  member.Alive,
			Driver: offer.Inventory.Driver,
			Host:   offer.Inventory.Host,
			Free:   offer.Inventory.Host,
			Taken:  append([]gpu.Allocation{}, view.GPUAllocations(offer.Node)...),
			GPUs:   []wire.GPUHardware{},
		}
		for _, allocation := range node.Taken {
			node.Free.CPUMilli -= allocation.CPUMilli
			node.Free.MemoryBytes -= allocation.MemoryBytes
		}
		for _, device := range offer.Inventory.GPUs {
			node.GPUs = append(node.GPUs, wire.GPUHardware{Device: device, Free: freeGPUSlicesByProfile(device, node.Taken)})
		}
		nodes = append(nodes, node)
	}
	return respond(wire.Hardware{Nodes: nodes}), nil
}

// freeGPUSlicesByProfile returns how many more GPU slices of each profile (a slice size, such as 1g.18gb) fit on
// device, omitting profiles that do not fit.
func freeGPUSlicesByProfile(device gpu.Device, allocations []gpu.Allocation) []wire.FreeSlices {
	free := []wire.FreeSlices{}
	if count := countFittingGPUSlices(device, allocations, gpu.Request{Whole: true}); count > 0 {
		free = append(free, wire.FreeSlices{Profile: "whole", Count: count})
	}
	for _, profile := range device.Profiles {
		if count := countFittingGPUSlices(device, allocations, gpu.Request{Profile: profile.Name}); count > 0 {
			free = append(free, wire.FreeSlices{Profile: profile.Name, Count: count})
		}
	}
	return free
}

// countFittingGPUSlices returns how many times request fits on device in addition to allocations. It ignores the
// host's CPU and memory.
func countFittingGPUSlices(device gpu.Device, allocations []gpu.Allocation, request gpu.Request) int {
	inventory := gpu.Inventory{Host: gpu.Resources{CPUMilli: math.MaxInt64, MemoryBytes: math.MaxInt64}, GPUs: []gpu.Device{device}}
	allocations = slices.Clip(allocations)
	for count := 0; ; count++ {
		placement, ok := gpu.TryFit(inventory, allocations, request)
		if !ok {
			return count
		}
		allocations = append(allocations, gpu.Allocation{Claim: "hypothetical", SlicePlacement: placement})
	}
}

func (h *gpuSliceHandlers) listSlices(ctx context.Context, in *tenantFilterInput) (*response[wire.Slices], error) {
	view := h.stateSnapshot()
	out := wire.Slices{Slices: []wire.Slice{}}
	for _, claim := range view.Objects(manifest.KindSliceClaim) {
		if shouldListTenant(ctx, in.Tenant, claim.Tenant) {
			out.Slices = append(out.Slices, gpuSliceClaimStatus(view, claim))
		}
	}
	return respond(out), nil
}

// gpuSliceClaimStatus returns the status of a SliceClaim (a tenant's request for a share of a node's CPUs, memory and
// GPUs), according to the slice that is allocated to it, if any.
func gpuSliceClaimStatus(view *state.View, claim manifest.Object) wire.Slice {
	status := wire.Slice{
		Tenant:    claim.Tenant,
		Claim:     claim.Name,
		Requested: claim.Spec.Summary(),
		State:     "pending",
		Reason:    "no node has tried to place it yet",
	}
	for _, binding := range view.Bindings(claim.Tenant) {
		if binding.Claim == claim.Name {
			status.State = binding.State
			status.Reason = binding.Reason
			status.Node = binding.Node
			status.Placement = binding.Placement
		}
	}
	return status
}
