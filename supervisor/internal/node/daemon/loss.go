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

// Remove implements admin.Membership. Without acceptLoss it fails with replicas_at_risk if a
// journal would lose the majority of its copies, or if the node has the last undamaged
// copy of anything.
func (f *fleet) Remove(ctx context.Context, op, node string, acceptLoss bool) error {
	if !acceptLoss {
		if err := f.atRisk(ctx, node); err != nil {
			return err
		}
	}
	_, err := f.n.cluster.ProposeID(ctx, op, &command.RemoveNode{ID: node})
	if !acceptLoss {
		return err
	}
	var refused *bulkhead.Error
	if err != nil && !(errors.As(err, &refused) && refused.Code == bulkhead.CodeNodeRemoved) {
		return err
	}
	return f.acceptLoss(ctx)
}

func (f *fleet) atRisk(ctx context.Context, node string) error {
	view := f.n.cluster.State().View()
	if lost := losers(view, node); len(lost) > 0 {
		return bulkhead.NewError(bulkhead.CodeReplicasAtRisk, fmt.Sprintf(
			"Without node %s the journals of %d tenants (%s) have no majority of their copies left. Accept the loss if the node will never come back.",
			node, len(lost), some(lost)))
	}
	st := f.status(ctx)
	if last := lastCopies(view, st.Nodes, node); len(last) > 0 {
		return bulkhead.NewError(bulkhead.CodeReplicasAtRisk, fmt.Sprintf(
			"No other living node is known to have %d things undamaged (%s). Wait until the cluster's status shows that others have them, or accept the loss if node %s will never come back.",
			len(last), some(last), node))
	}
	return nil
}

// lastCopies returns the names of data of which node has the last undamaged copy, since
// all other living nodes that should have it lack it; see wire.NodeStatus.
func lastCopies(view *state.View, nodes []wire.NodeStatus, node string) (last []string) {
	var lacks []string // what the node itself lacks is not lost with it
	for _, n := range nodes {
		if n.ID == node {
			lacks = n.Missing
		}
	}
	for _, n := range nodes {
		for _, what := range n.Missing {
			if n.ID == node || slices.Contains(lacks, what) || slices.Contains(last, what) {
				continue
			}
			if !slices.ContainsFunc(nodes, func(o wire.NodeStatus) bool { return o.ID != node && o.Holds(what) && keeps(view, o.ID, what) }) {
				last = append(last, what)
			}
		}
	}
	return last
}

// keeps reports whether node should have the data named what. Journals are on some
// nodes, everything else is on all.
func keeps(view *state.View, node, what string) bool {
	tenant, journal := strings.CutPrefix(what, wire.JournalItem(""))
	t, _ := view.Tenant(bulkhead.TenantID(tenant))
	return !journal || slices.ContainsFunc(t.Voters, func(r command.Replica) bool { return r.Node == node })
}

// losers returns the tenants whose journals have lost the majority of their copies, not
// counting the copies on the node without.
func losers(view *state.View, without string) (lost []bulkhead.TenantID) {
	for _, id := range view.Tenants() {
		t, ok := view.Tenant(id)
		if left := present(view, t.Voters, without); ok && len(t.Voters) > 0 && len(left) < len(t.Voters)/2+1 {
			lost = append(lost, id)
		}
	}
	return lost
}

// present returns those copies that are on the current disks of members, except the
// node without.
func present(view *state.View, copies []command.Replica, without string) (left []command.Replica) {
	for _, r := range copies {
		if n, ok := view.Node(r.Node); ok && r.Node != without && n.DiskID == r.DiskID {
			left = append(left, r)
		}
	}
	return left
}

// acceptLoss gives up the lost copies of every journal that has lost the majority of
// its copies. It returns an error that names the tenants without any copy.
func (f *fleet) acceptLoss(ctx context.Context) error {
	var gone []bulkhead.TenantID
	for _, id := range losers(f.n.cluster.State().View(), "") {
		left, err := f.shrink(ctx, id)
		if err != nil {
			return err
		}
		if !left {
			gone = append(gone, id)
			f.n.log.Error("no copy of a tenant's journal is left; it cannot be served", zap.String("tenant", string(id)))
		}
	}
	if len(gone) > 0 {
		return bulkhead.NewError(bulkhead.CodeReplicasLost, fmt.Sprintf(
			"The node is removed. No copy is left of the journals of %d tenants (%s): delete them.", len(gone), some(gone)))
	}
	return nil
}

// shrinkTries limits how often shrink tries a tenant. Its epoch may change between
// tries, since its node keeps trying to start the worker.
const shrinkTries = 20

// shrink removes a tenant's lost copies from the replicated state, so that the
// remaining ones are the majority. It returns false if no copy remains.
func (f *fleet) shrink(ctx context.Context, id bulkhead.TenantID) (bool, error) {
	for tries := 1; ; tries++ {
		view := f.n.cluster.State().View()
		t, ok := view.Tenant(id)
		if !ok {
			return true, nil // deleted meanwhile
		}
		left := present(view, t.Voters, "")
		if len(left) == 0 {
			return false, nil
		}
		if len(left) == len(t.Voters) {
			return true, nil
		}
		lost := slices.DeleteFunc(slices.Clone(t.Voters), func(r command.Replica) bool { return slices.Contains(left, r) })
		_, err := f.n.cluster.Propose(ctx, &command.SetReplicas{
			Tenant: id, Epoch: t.Epoch, OldVoters: t.Voters, Voters: left, Learners: present(view, t.Learners, ""), AcceptLoss: true,
		})
		var refused *bulkhead.Error
		switch {
		case err == nil:
			f.n.log.Error("the operator gave up copies of a tenant's journal: what only they held is lost",
				zap.String("tenant", string(id)), zap.Any("lost", lost), zap.Any("left", left))
			return true, nil
		case tries < shrinkTries && errors.As(err, &refused) && refused.Kind == bulkhead.Conflict:
			continue // it has changed: look again
		}
		return false, fmt.Errorf("give up lost copies of %s: %w", id, err)
	}
}

// some returns the first five ids as a list for people.
func some[T ~string](ids []T) string {
	const most = 5
	var names []string
	for _, id := range ids[:min(len(ids), most)] {
		names = append(names, string(id))
	}
	if len(ids) > most {
		names = append(names, "...")
	}
	return strings.Join(names, ", ")
}
