package controller

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// facts returns the input for placement decisions.
func (l *leadership) facts(view *state.View, now time.Duration) placement.Input {
	cluster, _ := view.Cluster()
	var f placement.Input
	members := view.Nodes()
	gone := l.table.Expired(now, ids(members))
	offers := map[string]gpu.Inventory{}
	for _, o := range view.Offers() {
		offers[o.Node] = o.Inventory
	}
	for _, n := range members {
		f.Nodes = append(f.Nodes, placement.Node{
			ID: n.ID, DiskID: n.DiskID, Draining: n.Draining, Capacity: n.Capacity, Labels: n.Labels,
			Alive: !slices.Contains(gone, n.ID), Silent: l.silent(n.ID, now), Flapping: l.unsteady(n.ID, now),
			Full: l.full(n.ID), Outdated: n.Level < cluster.Level, Offer: offers[n.ID], Allocations: view.GPUAllocations(n.ID),
		})
	}
	for _, id := range view.Tenants() {
		if t, ok := view.Tenant(id); ok {
			f.Tenants = append(f.Tenants, l.tenantFacts(view, &t, now))
		}
	}
	return f
}

func (l *leadership) tenantFacts(view *state.View, t *state.Tenant, now time.Duration) placement.Tenant {
	p := placement.Tenant{ID: t.ID, Epoch: t.Epoch, Assigned: t.Assigned, Voters: t.Voters, Learners: t.Learners}
	if w := t.Spec.Placement; w != nil {
		p.Pin, p.Labels = w.Node, w.Labels
	}
	for _, o := range view.ObjectsOf(manifest.KindSliceClaim, t.ID) {
		p.Claims = append(p.Claims, placement.Claim{Request: state.ClaimRequest(o), Labels: o.Spec.(*manifest.SliceClaim).Labels})
	}
	if t.Assigned == "" && t.Node != "" && view.Removed(t.Node) && len(l.table.Expired(now, []string{t.Node})) == 0 {
		p.Hold = "node " + t.Node + " was removed and may still hold its lease"
	}
	if l.reports.describe(&p) {
		p.Reserve = l.cfg.WorkerReserve
	}
	return p
}

func (l *leadership) silent(node string, now time.Duration) bool {
	ago, ok := l.table.SinceRenewal(node, now)
	return !ok || ago > silentAfter
}

// full reports whether the node last reported a full disk.
func (l *leadership) full(node string) bool {
	r, ok := l.reports.node(node)
	return ok && r.DiskFull
}

func (l *leadership) unsteady(node string, now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.lostAt[node]
	return ok && now-at < steadyAfter
}

func ids(nodes []command.Node) []string {
	list := make([]string, len(nodes))
	for i, n := range nodes {
		list[i] = n.ID
	}
	return list
}
