package controller

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// addRedundancyStatus adds to status which replicated items (files, secrets and journals) are missing on each node.
// It also lowers the failure tolerance: if only one live node still has an item, no further node may fail.
func (l *leaderTerm) addRedundancyStatus(status *wire.ClusterStatus, input placement.Input) {
	missingSomewhere := map[string]bool{}
	for i := range status.Nodes {
		node := &status.Nodes[i]
		renewal, hasReported := l.reports.lastRenewal(node.ID)
		if node.Alive && !hasReported {
			node.Missing = []string{wire.MissingAll}
			continue
		}
		node.Missing = slices.Clone(renewal.Missing)
		for _, item := range renewal.Missing {
			missingSomewhere[item] = true
		}
	}

	for item := range missingSomewhere {
		copies := 0
		for i := range status.Nodes {
			if status.Nodes[i].Holds(item) {
				copies++
			}
		}
		if copies > 0 {
			status.FailureTolerance = min(status.FailureTolerance, copies-1)
		}
	}
	status.UnderReplicated = placement.UnderReplicated(input) + len(missingSomewhere)

	for i := range status.Nodes {
		node := &status.Nodes[i]
		node.Missing = append(node.Missing, journalsUnderRepair(node.ID, input.Tenants)...)
		if len(node.Missing) > maxReportedMissingItems {
			node.Missing = []string{wire.MissingAll}
		}
	}
}

// journalsUnderRepair returns the names, as used in wire.NodeStatus, of the tenant journals whose voting
// replica on the node is being repaired.
func journalsUnderRepair(node string, tenants []placement.Tenant) []string {
	var items []string
	for _, tenant := range tenants {
		isVoter := slices.ContainsFunc(tenant.Voters, func(replica command.Replica) bool { return replica.Node == node })
		if isVoter && slices.Contains(tenant.Repairing, node) {
			items = append(items, wire.JournalItem(tenant.ID))
		}
	}
	return items
}
