package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

type gpuPlacementPreviewInput struct{ Body wire.Objects }

// planSlices simulates on which nodes and GPUs the submitted SliceClaim objects would be placed, one tenant
// after another.
func (h *gpuSliceHandlers) planSlices(ctx context.Context, in *gpuPlacementPreviewInput) (*response[wire.SlicePlan], error) {
	var problems []manifest.Problem
	var tenants []bulkhead.TenantID
	for _, object := range in.Body.Objects {
		problems = append(problems, object.Check()...)
		if object.Kind == manifest.KindSliceClaim {
			tenants = append(tenants, object.Tenant)
		}
	}
	if len(problems) > 0 {
		return nil, invalidManifestsError(problems)
	}
	if len(tenants) == 0 {
		return nil, problem.InvalidParam("objects", "must include a SliceClaim")
	}

	status, err := h.clusterStatus(ctx, h.membership)
	if err != nil {
		return nil, err
	}
	planner := newSlicePlanner(h.stateSnapshot(), status, in.Body.Objects)
	slices.Sort(tenants)
	for _, tenant := range slices.Compact(tenants) {
		if err := ctx.Err(); err != nil {
			return nil, h.toHTTPError("plan slices", err)
		}
		planner.placeTenant(tenant)
	}
	return respond(planner.result()), nil
}

// gpuSlicePlanner simulates the placement of slice claims (requests for a share of a node's CPUs, memory and GPUs) on
// nodes.
type gpuSlicePlanner struct {
	view                  *state.View
	submittedObjects      []manifest.Object
	nodes                 []simulatedGPUNode
	unplacedSliceRequests []wire.PlannedSlice // requested GPU slices that fit on no node, with the reasons
}

// simulatedGPUNode is a node with the GPU slice claims that the simulation has placed on it.
type simulatedGPUNode struct {
	placement.Node
	unchangedSlices  []gpu.Allocation // GPU slices that stay, because their request is unchanged
	newSliceRequests []gpu.Request    // requests for which a new GPU slice must be allocated
	// gpuArrangement says where newSliceRequests go, and which existing slices must move to make room.
	gpuArrangement gpu.Arrangement
}

// nodeCandidate is the result of trying to place one tenant's GPU slice claims on one node.
type nodeCandidate struct {
	nodeIndex int              // position in gpuSlicePlanner.nodes
	node      simulatedGPUNode // the node after placing those GPU slice requests that fit
	// rejectionReasonBySliceName maps the name of each GPU slice request that does not fit on the node to the reason.
	rejectionReasonBySliceName map[string]string
	canRunTenant               bool  // false if the node cannot run the tenant at all
	rank                       []int // sort key of this node; the lexicographically lowest is chosen
}

// newSlicePlanner returns a planner that starts from the current GPU allocations. It leaves out the allocations
// of claims that the submitted objects change, because those are placed anew.
func newSlicePlanner(view *state.View, status *wire.ClusterStatus, submitted []manifest.Object) *gpuSlicePlanner {
	p := &gpuSlicePlanner{view: view, submittedObjects: submitted}
	isReplaced := func(allocation gpu.Allocation) bool {
		claim, ok := p.submittedClaim(allocation.Tenant, allocation.Claim)
		stored, _, _ := view.Object(claim.Ref)
		return ok && !manifest.Equal(stored, claim)
	}

	for _, offer := range view.Offers() {
		node, _ := view.Node(offer.Node)
		member, _ := findNode(status, offer.Node)
		p.nodes = append(p.nodes, simulatedGPUNode{Node: placement.Node{
			ID:          offer.Node,
			DiskID:      node.DiskID,
			Draining:    node.Draining,
			Labels:      node.Labels,
			Alive:       member.Alive,
			Offer:       offer.Inventory,
			Allocations: slices.DeleteFunc(view.GPUAllocations(offer.Node), isReplaced),
		}})
	}
	return p
}

// submittedClaim returns the SliceClaim (a request for a share of a node's CPUs, memory and GPUs) with the given
// tenant and name if the request contains it.
func (p *gpuSlicePlanner) submittedClaim(tenant, name string) (manifest.Object, bool) {
	for _, object := range p.submittedObjects {
		if object.Kind == manifest.KindSliceClaim && string(object.Tenant) == tenant && object.Name == name {
			return object, true
		}
	}
	return manifest.Object{}, false
}

// placeTenant places all of the tenant's GPU slice claims on the best node, and records the submitted claims
// that do not fit.
func (p *gpuSlicePlanner) placeTenant(id bulkhead.TenantID) {
	tenant := p.placementConstraintsOfTenant(id)
	var best *nodeCandidate
	reasons := map[string][]string{} // for each GPU slice request, why each node cannot take it
	for i := range p.nodes {
		candidate := p.tryNode(i, tenant)
		for claim, reason := range candidate.rejectionReasonBySliceName {
			reasons[claim] = append(reasons[claim], candidate.node.ID+": "+reason)
		}
		if candidate.canRunTenant && (best == nil || slices.Compare(candidate.rank, best.rank) < 0) {
			best = candidate
		}
	}
	if best != nil {
		p.nodes[best.nodeIndex] = best.node
	}

	for _, claim := range tenant.Claims {
		_, isSubmitted := p.submittedClaim(claim.Tenant, claim.Claim)
		isPlaced := best != nil && best.rejectionReasonBySliceName[claim.Claim] == ""
		if isSubmitted && !isPlaced {
			reason := cmp.Or(strings.Join(reasons[claim.Claim], "; "), "no node offers resources for slices")
			p.unplacedSliceRequests = append(p.unplacedSliceRequests, wire.PlannedSlice{
				Tenant: claim.Tenant,
				Claim:  claim.Claim,
				Reason: reason,
			})
		}
	}
}

// placementConstraintsOfTenant returns the placement constraints that the tenant would have with the submitted objects. It
// omits stored GPU slice requests that are still waiting for capacity and were not submitted again; those keep
// waiting.
func (p *gpuSlicePlanner) placementConstraintsOfTenant(id bulkhead.TenantID) placement.Tenant {
	var current []manifest.Object
	for _, claim := range p.view.ObjectsOf(manifest.KindSliceClaim, id) {
		if gpuSliceClaimStatus(p.view, claim).Placement != nil {
			current = append(current, claim)
		}
	}
	if object, _, ok := p.view.Object(manifest.Ref{Kind: manifest.KindTenant, Name: string(id)}); ok {
		current = append(current, object)
	}

	stored, _ := p.view.Tenant(id)
	tenant := placement.Tenant{ID: id, Assigned: stored.Assigned, Voters: stored.Voters}
	for _, object := range manifest.Overlay(current, p.submittedObjects, nil) {
		switch spec := object.Spec.(type) {
		case *manifest.Tenant:
			if spec.Placement != nil && object.Name == string(id) {
				tenant.Pin = spec.Placement.Node
				tenant.Labels = spec.Placement.Labels
			}
		case *manifest.SliceClaim:
			if object.Tenant == id {
				tenant.Claims = append(tenant.Claims, placement.Claim{Request: state.ClaimRequest(object), Labels: spec.Labels})
			}
		}
	}
	return tenant
}

// tryNode places as many of the tenant's requested GPU slices as possible on a copy of p.nodes[index], and ranks the
// result.
func (p *gpuSlicePlanner) tryNode(index int, tenant placement.Tenant) *nodeCandidate {
	node := p.nodes[index]
	node.unchangedSlices = slices.Clip(node.unchangedSlices) // Appending must not write into the original's array.
	tenantRejection := placement.RejectionReason(node.Node, tenant)
	rejected := map[string]string{}

	for _, claim := range tenant.Claims {
		existing := slices.IndexFunc(node.Allocations, func(allocation gpu.Allocation) bool {
			return allocation.Tenant == claim.Tenant && allocation.Claim == claim.Claim
		})
		if existing >= 0 {
			if _, ok := p.submittedClaim(claim.Tenant, claim.Claim); ok {
				node.unchangedSlices = append(node.unchangedSlices, node.Allocations[existing])
			}
			continue
		}

		labelRejection := placement.RejectionReason(node.Node, placement.Tenant{Labels: claim.Labels})
		if reason := cmp.Or(tenantRejection, labelRejection); reason != "" {
			rejected[claim.Claim] = reason
			continue
		}

		requests := append(slices.Clip(node.newSliceRequests), claim.Request)
		arrangement, err := gpu.Plan(node.Offer, node.Allocations, requests)
		if err != nil {
			rejected[claim.Claim] = err.Error()
			continue
		}
		node.newSliceRequests = requests
		node.gpuArrangement = arrangement
	}

	newMoves := len(node.gpuArrangement.Moves) - len(p.nodes[index].gpuArrangement.Moves)
	rank := gpuNodeSortKey(len(rejected), newMoves, node.ID == tenant.Assigned)
	return &nodeCandidate{
		nodeIndex:                  index,
		node:                       node,
		rejectionReasonBySliceName: rejected,
		canRunTenant:               tenantRejection == "",
		rank:                       rank,
	}
}

// gpuNodeSortKey returns the sort key of a node for a tenant's GPU slice claims; the lowest key wins. Nodes that
// fit all claims come first, ordered by how few other slices must move, with ties going to the tenant's current
// node. Among the remaining nodes the current one comes first, and then those that reject the fewest claims.
func gpuNodeSortKey(rejectedClaims, moves int, isCurrentNode bool) []int {
	relocation := 1
	if isCurrentNode {
		relocation = 0
	}
	if rejectedClaims == 0 {
		return []int{0, moves, relocation}
	}
	return []int{1, relocation, rejectedClaims}
}

// result returns the planned placement of the submitted claims, sorted by tenant and name, and the existing GPU
// slices that must move to make room.
func (p *gpuSlicePlanner) result() wire.SlicePlan {
	plan := wire.SlicePlan{Claims: p.unplacedSliceRequests, Moves: []wire.PlannedMove{}}
	for _, node := range p.nodes {
		addClaim := func(tenant, claim string, at gpu.SlicePlacement) {
			plan.Claims = append(plan.Claims, wire.PlannedSlice{Tenant: tenant, Claim: claim, Node: node.ID, Placement: &at})
		}
		for _, allocation := range node.unchangedSlices {
			addClaim(allocation.Tenant, allocation.Claim, allocation.SlicePlacement)
		}
		for i, request := range node.newSliceRequests {
			addClaim(request.Tenant, request.Claim, node.gpuArrangement.Placements[i])
		}
		for _, move := range node.gpuArrangement.Moves {
			plan.Moves = append(plan.Moves, wire.PlannedMove{Node: node.ID, Move: move})
		}
	}

	slices.SortStableFunc(plan.Claims, func(a, b wire.PlannedSlice) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Claim, b.Claim))
	})
	return plan
}
