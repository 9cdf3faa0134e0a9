package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"

	"go.uber.org/zap"
)

// maxDropLostReplicasAttempts limits how often dropLostReplicas retries. The tenant's epoch may change between
// attempts, because its node keeps trying to start the worker.
const maxDropLostReplicasAttempts = 20

// Remove implements admin.Membership. Unless acceptLoss is set, it fails with replicas_at_risk if a
// journal would lose its quorum, or if the node holds the last intact replica of any item.
func (a *clusterAdmin) Remove(ctx context.Context, opID, node string, acceptLoss bool) error {
	if !acceptLoss {
		if err := a.checkSafeToRemove(ctx, node); err != nil {
			return err
		}
	}
	_, err := a.cluster.ProposeID(ctx, opID, &command.RemoveNode{ID: node})
	if !acceptLoss {
		return err
	}

	// A request with acceptLoss may be a retry, so it is not an error if the node has already been removed.
	refusal, refused := errors.AsType[*bulkhead.Error](err)
	alreadyRemoved := refused && refusal.Code == bulkhead.CodeNodeRemoved
	if err != nil && !alreadyRemoved {
		return err
	}
	return a.dropReplicasOfJournalsWithoutQuorum(ctx)
}

// checkSafeToRemove returns replicas_at_risk if data could be lost together with the node.
func (a *clusterAdmin) checkSafeToRemove(ctx context.Context, node string) error {
	view := a.cluster.State().View()
	if ids := tenantsWithoutQuorum(view, node); len(ids) > 0 {
		return bulkhead.NewError(bulkhead.CodeReplicasAtRisk, fmt.Sprintf(
			"Without node %s, the journals of %d tenants (%s) lose the majority of their replicas. "+
				"Accept the loss if the node will never come back.", node, len(ids), abbreviateList(ids)))
	}
	if items := itemsWithLastReplicaOn(view, a.status(ctx).Nodes, node); len(items) > 0 {
		return bulkhead.NewError(bulkhead.CodeReplicasAtRisk, fmt.Sprintf(
			"No other live node is known to hold an intact replica of %d items (%s). Wait until the cluster status shows "+
				"that other nodes have them, or accept the loss if node %s will never come back.", len(items), abbreviateList(items), node))
	}
	return nil
}

// itemsWithLastReplicaOn returns the names of the replicated items (journals, files and key shares) whose last intact
// replica is on node, because every other node that should hold them is down or reports them as missing; see
// wire.NodeStatus.
func itemsWithLastReplicaOn(view *state.View, nodes []wire.NodeStatus, node string) []string {
	var missingOnNode, missingElsewhere []string
	for _, status := range nodes {
		if status.ID == node {
			missingOnNode = status.Missing
		} else {
			missingElsewhere = append(missingElsewhere, status.Missing...)
		}
	}

	var items []string
	for _, item := range missingElsewhere {
		if slices.Contains(missingOnNode, item) || slices.Contains(items, item) {
			continue
		}
		heldElsewhere := slices.ContainsFunc(nodes, func(other wire.NodeStatus) bool {
			return other.ID != node && other.Holds(item) && shouldHoldReplica(view, other.ID, item)
		})
		if !heldElsewhere {
			items = append(items, item)
		}
	}
	return items
}

// shouldHoldReplica reports whether node should have a replica of item. A journal is on its voters, and
// every other item is on all nodes.
func shouldHoldReplica(view *state.View, node, item string) bool {
	tenant, isJournal := strings.CutPrefix(item, wire.JournalItem(""))
	if !isJournal {
		return true
	}
	t, _ := view.Tenant(bulkhead.TenantID(tenant))
	return slices.ContainsFunc(t.Voters, func(r command.Replica) bool { return r.Node == node })
}

// tenantsWithoutQuorum returns the tenants whose journals have lost the majority of their voters.
// The replicas on excludedNode count as lost.
func tenantsWithoutQuorum(view *state.View, excludedNode string) []bulkhead.TenantID {
	var ids []bulkhead.TenantID
	for _, id := range view.Tenants() {
		t, _ := view.Tenant(id)
		surviving := survivingReplicas(view, t.Voters, excludedNode)
		if len(t.Voters) > 0 && len(surviving) <= len(t.Voters)/2 {
			ids = append(ids, id)
		}
	}
	return ids
}

// survivingReplicas returns the replicas that are on the current disk of a member other than
// excludedNode.
func survivingReplicas(view *state.View, replicas []command.Replica, excludedNode string) []command.Replica {
	var surviving []command.Replica
	for _, r := range replicas {
		if node, ok := view.Node(r.Node); ok && r.Node != excludedNode && node.DiskID == r.DiskID {
			surviving = append(surviving, r)
		}
	}
	return surviving
}

// dropReplicasOfJournalsWithoutQuorum drops the lost replicas of every journal that has lost its quorum.
// It returns an error that names the tenants without any surviving replica.
func (a *clusterAdmin) dropReplicasOfJournalsWithoutQuorum(ctx context.Context) error {
	var unrecoverable []bulkhead.TenantID
	for _, id := range tenantsWithoutQuorum(a.cluster.State().View(), "") {
		recoverable, err := a.dropLostReplicas(ctx, id)
		if err != nil {
			return err
		}
		if !recoverable {
			unrecoverable = append(unrecoverable, id)
			a.log.Error("no replica of a tenant's journal is left; the tenant cannot be served", zap.String("tenant", string(id)))
		}
	}
	if len(unrecoverable) > 0 {
		return bulkhead.NewError(bulkhead.CodeReplicasLost, fmt.Sprintf(
			"The node was removed. No replica is left of the journals of %d tenants (%s). Delete these tenants.",
			len(unrecoverable), abbreviateList(unrecoverable)))
	}
	return nil
}

// dropLostReplicas removes a tenant's lost replicas from the state, so that the surviving ones form
// a quorum. It returns false if no replica has survived.
func (a *clusterAdmin) dropLostReplicas(ctx context.Context, id bulkhead.TenantID) (recoverable bool, err error) {
	for attempt := 1; ; attempt++ {
		view := a.cluster.State().View()
		t, ok := view.Tenant(id)
		if !ok {
			return true, nil // the tenant was deleted in the meantime
		}
		surviving := survivingReplicas(view, t.Voters, "")
		if len(surviving) == 0 {
			return false, nil
		}
		if len(surviving) == len(t.Voters) {
			return true, nil
		}

		_, err := a.cluster.Propose(ctx, &command.SetReplicas{
			Tenant:     id,
			Epoch:      t.Epoch,
			OldVoters:  t.Voters,
			Voters:     surviving,
			Learners:   survivingReplicas(view, t.Learners, ""),
			AcceptLoss: true,
		})
		if isConflict(err) && attempt < maxDropLostReplicasAttempts {
			continue
		}
		if err != nil {
			return false, fmt.Errorf("drop the lost replicas of %s: %w", id, err)
		}

		lost := slices.DeleteFunc(slices.Clone(t.Voters), func(r command.Replica) bool { return slices.Contains(surviving, r) })
		a.log.Error("an operator dropped replicas of a tenant's journal; records that were only on them are lost",
			zap.String("tenant", string(id)), zap.Any("lost", lost), zap.Any("surviving", surviving))
		return true, nil
	}
}

// abbreviateList joins the first five names for an error message.
func abbreviateList[T ~string](names []T) string {
	const maxShown = 5
	var shown []string
	for _, name := range names[:min(len(names), maxShown)] {
		shown = append(shown, string(name))
	}
	if len(names) > maxShown {
		shown = append(shown, "...")
	}
	return strings.Join(shown, ", ")
}
