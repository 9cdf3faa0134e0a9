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
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

type planSlicesInput struct{ Body wire.Objects }

// planSlices answers for the tenants whose claims are among the objects, one after the other.
func (a *API) planSlices(ctx context.Context, in *planSlicesInput) (*reply[wire.SlicePlan], error) {
	var problems []manifest.Problem
	var tenants []bulkhead.TenantID
	for _, o := range in.Body.Objects {
		problems = append(problems, o.Check()...)
		if o.Kind == manifest.KindSliceClaim {
			tenants = append(tenants, o.Tenant)
		}
	}
	if len(problems) > 0 {
		return nil, refuse(problems)
	}
	if len(tenants) == 0 {
		return nil, invalid("what is planned", "has no SliceClaim")
	}
	p, err := a.newPlanner(ctx, in.Body.Objects)
	if err != nil {
		return nil, err
	}
	slices.Sort(tenants)
	for _, t := range slices.Compact(tenants) {
		if ctx.Err() != nil {
			return nil, a.fail("plan slices", ctx.Err())
		}
		p.plan(t)
	}
	return answer(p.answer()), nil
}

// planner collects what each node would get.
type planner struct {
	view    *state.View
	asked   []manifest.Object // of the request
	nodes   []*planned
	refused []wire.PlannedSlice
}

// planned is a node with the claims that it would get.
type planned struct {
	placement.Node
	kept  []gpu.Allocation // slices that claims of the request have already
	wants []gpu.Request
	plan  gpu.Arrangement
}

func (a *API) newPlanner(ctx context.Context, objects []manifest.Object) (*planner, error) {
	status, err := a.clusterStatus(ctx, nil)
	if err != nil {
		return nil, err
	}
	view := a.cfg.Cluster.State().View()
	changed := func(t gpu.Allocation) bool {
		return slices.ContainsFunc(objects, func(o manifest.Object) bool {
			now, _, _ := view.Object(o.Ref)
			return o.Kind == manifest.KindSliceClaim && string(o.Tenant) == t.Tenant && o.Name == t.Claim && !manifest.Equal(now, o)
		})
	}
	p := &planner{view: view, asked: objects}
	for _, o := range view.Offers() {
		n, _ := view.Node(o.Node)
		p.nodes = append(p.nodes, &planned{Node: placement.Node{
			ID: o.Node, DiskID: n.DiskID, Draining: n.Draining, Labels: n.Labels,
			Alive: alive(&status.Body, o.Node), Offer: o.Inventory, Allocations: slices.DeleteFunc(view.GPUAllocations(o.Node), changed),
		}})
	}
	return p, nil
}

// plan chooses a node for a tenant: one that has room for all its claims after the fewest
// moves of other slices, or else the present one, where some claims wait.
func (p *planner) plan(id bulkhead.TenantID) {
	t := p.tenant(id)
	var at *planned
	var best planned
	var rank []int
	waits, reasons := map[string]string{}, map[string]string{} // by claim: on the best node, on all
	for _, n := range p.nodes {
		away, missing := 1, map[string]string{}
		if n.ID == t.Assigned {
			away = 0
		}
		next, able := p.with(*n, t, missing)
		for claim, reason := range missing {
			reasons[claim] += "; " + n.ID + ": " + reason
		}
		mine := []int{0, len(next.plan.Moves) - len(n.plan.Moves), away}
		if len(missing) > 0 {
			mine = []int{1, away, len(missing)}
		}
		if able && (at == nil || slices.Compare(mine, rank) < 0) {
			at, best, rank, waits = n, next, mine, missing
		}
	}
	if at != nil {
		*at = best
	}
	for _, c := range t.Claims {
		if _, missing := waits[c.Claim]; p.askedFor(c.Request) && (missing || at == nil) {
			reason := cmp.Or(strings.TrimPrefix(reasons[c.Claim], "; "), "no node offers anything to slices")
			p.refused = append(p.refused, wire.PlannedSlice{Tenant: c.Tenant, Claim: c.Claim, Reason: reason})
		}
	}
}

func (p *planner) askedFor(w gpu.Request) bool {
	return slices.ContainsFunc(p.asked, func(o manifest.Object) bool {
		return o.Kind == manifest.KindSliceClaim && string(o.Tenant) == w.Tenant && o.Name == w.Claim
	})
}

// tenant returns what the placement must know of a tenant as it would be. Claims that wait
// already, and were not asked about, go on waiting.
func (p *planner) tenant(id bulkhead.TenantID) placement.Tenant {
	now, _ := p.view.Tenant(id)
	t := placement.Tenant{ID: id, Assigned: now.Assigned, Voters: now.Voters}
	objects := slices.DeleteFunc(p.view.ObjectsOf(manifest.KindSliceClaim, id), func(o manifest.Object) bool {
		return !slices.ContainsFunc(p.view.Bindings(id), func(b state.Binding) bool { return b.Claim == o.Name && b.Placement != nil })
	})
	if o, _, ok := p.view.Object(manifest.Ref{Kind: manifest.KindTenant, Name: string(id)}); ok {
		objects = append(objects, o)
	}
	for _, o := range manifest.Overlay(objects, p.asked, nil) {
		switch s := o.Spec.(type) {
		case *manifest.Tenant:
			if w := s.Placement; w != nil && o.Name == string(id) {
				t.Pin, t.Labels = w.Node, w.Labels
			}
		case *manifest.SliceClaim:
			if o.Tenant == id {
				t.Claims = append(t.Claims, placement.Claim{Request: state.ClaimRequest(o), Labels: s.Labels})
			}
		}
	}
	return t
}

// with returns the node with those claims of t that it can have, and says in missing why it
// cannot have the others. It returns false if the node cannot run the tenant at all.
func (p *planner) with(n planned, t placement.Tenant, missing map[string]string) (planned, bool) {
	_, clustered := p.view.Cluster()
	refuses := func(t placement.Tenant) string {
		if !clustered {
			return ""
		}
		return placement.RejectionReason(n.Node, t)
	}
	never := refuses(t)
	n.kept = slices.Clip(n.kept)
	for _, c := range t.Claims {
		has := slices.IndexFunc(n.Allocations, func(s gpu.Allocation) bool { return s.Tenant == c.Tenant && s.Claim == c.Claim })
		if has >= 0 {
			if p.askedFor(c.Request) {
				n.kept = append(n.kept, n.Allocations[has])
			}
			continue
		}
		if reason := cmp.Or(never, refuses(placement.Tenant{Labels: c.Labels})); reason != "" {
			missing[c.Claim] = reason
			continue
		}
		wants := append(slices.Clip(n.wants), c.Request)
		plan, err := gpu.Plan(n.Offer, n.Allocations, wants)
		if err != nil {
			missing[c.Claim] = err.Error()
			continue
		}
		n.wants, n.plan = wants, plan
	}
	return n, never == ""
}

func (p *planner) answer() wire.SlicePlan {
	out := wire.SlicePlan{Claims: p.refused, Moves: []wire.PlannedMove{}}
	for _, n := range p.nodes {
		for _, k := range n.kept {
			out.Claims = append(out.Claims, wire.PlannedSlice{Tenant: k.Tenant, Claim: k.Claim, Node: n.ID, Placement: &k.SlicePlacement})
		}
		for i, w := range n.wants {
			out.Claims = append(out.Claims, wire.PlannedSlice{Tenant: w.Tenant, Claim: w.Claim, Node: n.ID, Placement: &n.plan.Placements[i]})
		}
		for _, m := range n.plan.Moves {
			out.Moves = append(out.Moves, wire.PlannedMove{Node: n.ID, Move: m})
		}
	}
	slices.SortStableFunc(out.Claims, func(x, y wire.PlannedSlice) int {
		return cmp.Or(cmp.Compare(x.Tenant, y.Tenant), cmp.Compare(x.Claim, y.Claim))
	})
	return out
}
