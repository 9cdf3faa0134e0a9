package controller

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

const (
	// maxTimeWithoutLeaseRenewal is the time without a lease renewal after which a node gets no new tenants.
	maxTimeWithoutLeaseRenewal = 3 * lease.RenewInterval
	// flappingPeriod is how long a node counts as unstable after it has lost its lease.
	flappingPeriod = time.Minute
)

// placementInput combines the replicated state, the lease table and the nodes' reports into the
// input for package placement.
func (l *leaderTerm) placementInput(view *state.View, now time.Duration) placement.Input {
	cluster, _ := view.Cluster()
	nodes := view.Nodes()
	expired := l.leases.Expired(now, nodeIDs(nodes))
	offers := map[string]gpu.Inventory{}
	for _, offer := range view.Offers() {
		offers[offer.Node] = offer.Inventory
	}

	var input placement.Input
	for _, node := range nodes {
		input.Nodes = append(input.Nodes, placement.Node{
			ID:          node.ID,
			DiskID:      node.DiskID,
			Draining:    node.Draining,
			Capacity:    node.Capacity,
			Labels:      node.Labels,
			Alive:       !slices.Contains(expired, node.ID),
			Silent:      l.hasMissedLeaseRenewals(node.ID, now),
			Flapping:    l.isFlapping(node.ID, now),
			Full:        l.isDiskFull(node.ID),
			Outdated:    node.Level < cluster.Level,
			Offer:       offers[node.ID],
			Allocations: view.GPUAllocations(node.ID),
		})
	}
	for _, id := range view.Tenants() {
		if tenant, ok := view.Tenant(id); ok {
			input.Tenants = append(input.Tenants, l.tenantPlacementInput(view, &tenant, now))
		}
	}
	return input
}

// tenantPlacementInput describes one tenant for package placement.
func (l *leaderTerm) tenantPlacementInput(view *state.View, tenant *state.Tenant, now time.Duration) placement.Tenant {
	input := placement.Tenant{
		ID:       tenant.ID,
		Epoch:    tenant.Epoch,
		Assigned: tenant.Assigned,
		Voters:   tenant.Voters,
		Learners: tenant.Learners,
	}
	if constraints := tenant.Spec.Placement; constraints != nil {
		input.Pin = constraints.Node
		input.Labels = constraints.Labels
	}
	for _, object := range view.ObjectsOf(manifest.KindSliceClaim, tenant.ID) {
		claim := placement.Claim{Request: state.ClaimRequest(object), Labels: object.Spec.(*manifest.SliceClaim).Labels}
		input.Claims = append(input.Claims, claim)
	}

	ranOnRemovedNode := tenant.Assigned == "" && tenant.Node != "" && view.Removed(tenant.Node)
	if ranOnRemovedNode && !l.hasLeaseExpired(tenant.Node, now) {
		input.Hold = "node " + tenant.Node + " was removed and may still hold its lease"
	}
	if workerRunning := l.reports.addReportedTenantStatus(&input); workerRunning {
		input.Reserve = l.cfg.WorkerReserve
	}
	return input
}

// hasLeaseExpired reports whether the node certainly holds no lease.
func (l *leaderTerm) hasLeaseExpired(node string, now time.Duration) bool {
	return len(l.leases.Expired(now, []string{node})) > 0
}

// hasMissedLeaseRenewals reports whether the node has not renewed its lease recently, or never in this term.
func (l *leaderTerm) hasMissedLeaseRenewals(node string, now time.Duration) bool {
	elapsed, ok := l.leases.SinceRenewal(node, now)
	return !ok || elapsed > maxTimeWithoutLeaseRenewal
}

// isDiskFull reports whether the node's latest renewal reported a full disk.
func (l *leaderTerm) isDiskFull(node string) bool {
	renewal, ok := l.reports.lastRenewal(node)
	return ok && renewal.DiskFull
}

// isFlapping reports whether the node lost its lease within the last flappingPeriod.
func (l *leaderTerm) isFlapping(node string, now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	lostAt, ok := l.leaseLostAt[node]
	return ok && now-lostAt < flappingPeriod
}

func nodeIDs(nodes []command.Node) []string {
	ids := make([]string, len(nodes))
	for i, node := range nodes {
		ids[i] = node.ID
	}
	return ids
}
