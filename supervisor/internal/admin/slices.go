package admin

import (
	"context"
	"math"
	"net/http"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

func (a *API) sliceRoutes() {
	guarded(a, operation("list-gpus", http.MethodGet, "/gpus", "What the nodes have for model servers, and who has it"), ofPlatform[struct{}]("GPUs"), a.listGPUs)
	guarded(a, operation("list-slices", http.MethodGet, "/slices", "What has become of claims to slices"),
		func(ctx context.Context, in *tenantsInput) (subject, error) {
			return a.aboutList(ctx, "list-slices", in.Tenant, "slices")
		}, a.listSlices)
	guarded(a, operation("plan-slices", http.MethodPost, "/slices/plan", "Where claims would fit, and what would have to move; changes nothing"),
		ofPlatform[planSlicesInput]("plan of slices"), a.planSlices)
}

func (a *API) listGPUs(ctx context.Context, _ *struct{}) (*reply[wire.Hardware], error) {
	status, err := a.clusterStatus(ctx, nil)
	if err != nil {
		return nil, err
	}
	view := a.cfg.Cluster.State().View()
	out := answer(wire.Hardware{Nodes: []wire.NodeHardware{}})
	for _, o := range view.Offers() {
		n := wire.NodeHardware{
			Node: o.Node, Alive: alive(&status.Body, o.Node), Driver: o.Inventory.Driver,
			Host: o.Inventory.Host, Free: o.Inventory.Host, GPUs: []wire.GPUHardware{},
		}
		n.Taken = append([]gpu.Allocation{}, view.GPUAllocations(o.Node)...)
		for _, t := range n.Taken {
			n.Free.CPUMilli -= t.CPUMilli
			n.Free.MemoryBytes -= t.MemoryBytes
		}
		for _, c := range o.Inventory.GPUs {
			n.GPUs = append(n.GPUs, wire.GPUHardware{Device: c, Free: freeOf(c, n.Taken)})
		}
		out.Body.Nodes = append(out.Body.Nodes, n)
	}
	return out, nil
}

func alive(s *wire.ClusterStatus, node string) bool {
	return slices.ContainsFunc(s.Nodes, func(n wire.NodeStatus) bool { return n.ID == node && n.Alive })
}

// freeOf returns how many more slices of each profile the card could give to a new tenant.
func freeOf(c gpu.Device, taken []gpu.Allocation) []wire.FreeSlices {
	wants := []gpu.Request{{Whole: true}}
	for _, p := range c.Profiles {
		wants = append(wants, gpu.Request{Profile: p.Name})
	}
	alone := gpu.Inventory{Host: gpu.Resources{CPUMilli: math.MaxInt64, MemoryBytes: math.MaxInt64}, GPUs: []gpu.Device{c}}
	free := []wire.FreeSlices{}
	for _, w := range wants {
		f, with := wire.FreeSlices{Profile: w.Profile}, slices.Clip(taken)
		for at, ok := gpu.TryFit(alone, with, w); ok; at, ok = gpu.TryFit(alone, with, w) {
			f.Count++
			with = append(with, gpu.Allocation{Claim: "more", SlicePlacement: at})
		}
		if w.Whole {
			f.Profile = "whole"
		}
		if f.Count > 0 {
			free = append(free, f)
		}
	}
	return free
}

func (a *API) listSlices(ctx context.Context, in *tenantsInput) (*reply[wire.Slices], error) {
	view, rule := a.cfg.Cluster.State().View(), a.rules["list-slices"]
	out := answer(wire.Slices{Slices: []wire.Slice{}})
	for _, o := range view.Objects(manifest.KindSliceClaim) {
		if (in.Tenant == "" || in.Tenant == string(o.Tenant)) && rule.AllowsRow(principalOf(ctx), o.Tenant, "", "") {
			out.Body.Slices = append(out.Body.Slices, sliceOf(view, o))
		}
	}
	return out, nil
}

func sliceOf(view *state.View, o manifest.Object) wire.Slice {
	s := wire.Slice{Tenant: o.Tenant, Claim: o.Name, Requested: o.Spec.Summary(), State: "pending", Reason: "no node has looked for a place yet"}
	for _, b := range view.Bindings(o.Tenant) {
		if b.Claim == o.Name {
			s.State, s.Reason, s.Node, s.Placement = b.State, b.Reason, b.Node, b.Placement
		}
	}
	return s
}
