package daemon

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"

	"go.uber.org/zap"
)

// snapshotAdmin implements admin.Snapshots.
type snapshotAdmin struct{ node *Node }

// SaveSnapshot implements admin.Snapshots. While the cluster has a leader, the snapshot contains
// every change that any node has acknowledged. Otherwise it contains this node's state, which is
// better than no backup.
func (a snapshotAdmin) SaveSnapshot(ctx context.Context, w io.Writer) error {
	n := a.node
	status := n.controller.Status(ctx)
	if !slices.ContainsFunc(status.Nodes, func(node wire.NodeStatus) bool { return node.Alive }) {
		n.log.Warn("the cluster has no leader; the snapshot contains this node's state", zap.Uint64("index", status.Index))
	}
	if err := n.cluster.WaitApplied(ctx, status.Index); err != nil {
		return err
	}
	return n.cluster.SaveSnapshot(ctx, w)
}

// DrillSnapshot implements admin.Snapshots. It reports the effects that a restore would have.
func (a snapshotAdmin) DrillSnapshot(ctx context.Context, r io.Reader) (wire.SnapshotDrill, error) {
	n := a.node
	info, savedState, err := cluster.OpenSnapshot(r)
	if err != nil {
		return wire.SnapshotDrill{}, cluster.SnapshotError(err)
	}
	saved, current := savedState.View(), n.view()
	drill := wire.SnapshotDrill{SnapshotInfo: wireSnapshotInfo(info), Changed: changesSinceSnapshot(current, saved)}
	if _, err := n.resealSecrets(ctx, saved); err != nil {
		drill.KeyError = bulkhead.AsError(err).Message
	}

	sameHistory := current.Continues(saved)
	for _, id := range saved.Tenants() {
		currentTenant, _ := current.Tenant(id)
		savedTenant, _ := saved.Tenant(id)
		switch {
		case !sameHistory && savedTenant.Epoch > 0:
			drill.NewLogs = append(drill.NewLogs, id)
		case sameHistory && currentTenant.Slot == savedTenant.Slot && len(currentTenant.ShareID) > 0:
			share, err := n.keyShares.exchange.Get(ctx, id, currentTenant.ShareID)
			clear(share)
			if err != nil {
				drill.MissingShares = append(drill.MissingShares, id)
			}
		}
	}
	return drill, nil
}

// changesSinceSnapshot returns the sorted names of the objects, tenants and API keys that differ between the
// two states.
func changesSinceSnapshot(current, saved *state.View) []string {
	var names []string
	for _, view := range []*state.View{saved, current} {
		for _, object := range view.AllObjects() {
			_, savedMeta, _ := saved.Object(object.Ref)
			_, currentMeta, _ := current.Object(object.Ref)
			if savedMeta != currentMeta {
				names = append(names, object.String())
			}
		}
		for _, id := range view.Tenants() {
			savedTenant, _ := saved.Tenant(id)
			currentTenant, _ := current.Tenant(id)
			if savedTenant.Suspended != currentTenant.Suspended {
				names = append(names, "Tenant "+string(id))
			}
		}
		view.RangeKeys(func(key *command.Key) bool {
			savedKey, _ := saved.Key(key.ID)
			currentKey, _ := current.Key(key.ID)
			if apiKeyChanged(&savedKey, &currentKey) {
				names = append(names, "key "+string(key.ID))
			}
			return true
		})
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// apiKeyChanged reports whether two versions of an API key differ in validity or owner.
func apiKeyChanged(a, b *command.Key) bool {
	sameLifetime := a.CreatedAt == b.CreatedAt && a.RevokedAt == b.RevokedAt && a.ExpiresAt == b.ExpiresAt
	return !sameLifetime || a.Suspended != b.Suspended || a.Owner != b.Owner
}

// RestoreSnapshot implements admin.Snapshots. When it returns nil, this node has the restored state,
// and so has every node that has applied this node's current index.
func (a snapshotAdmin) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	if err := a.restoreOnLeader(ctx, r); err != nil {
		return err
	}
	// The restored state has an old index. An empty command gives it a new one, which nodes reach
	// only after they have restored the state.
	if _, err := a.node.cluster.Propose(ctx, &command.RecordRaftIndexes{}); err != nil {
		unconfirmed := bulkhead.NewError(bulkhead.CodeRestoreUnconfirmed,
			"The snapshot was restored, but this node has not applied it yet.")
		return unconfirmed.WithCause(err)
	}
	return nil
}

// restoreOnLeader restores the snapshot, or sends it to the leader if that is another node.
func (a snapshotAdmin) restoreOnLeader(ctx context.Context, r io.Reader) error {
	leader, self := a.node.cluster.Leader()
	switch {
	case self:
		return a.node.cluster.RestoreSnapshot(ctx, r)
	case leader == "":
		return noLeaderError()
	}
	err := a.node.transport.Call(ctx, leader, callRestoreSnapshot, r, nil)
	if errors.Is(err, transport.ErrNoResponse) {
		return restoreOutcomeUnknownError(err)
	}
	return err
}

// handleSnapshotRestore handles callRestoreSnapshot: on the leader, it restores a snapshot that another node has sent.
func (n *Node) handleSnapshotRestore(ctx context.Context, peer string, snapshot io.Reader) (any, error) {
	n.log.Warn("restoring a snapshot", zap.String("from", peer))
	err := n.cluster.RestoreSnapshot(ctx, snapshot)
	if err == nil {
		return nil, nil
	}
	n.log.Error("restoring the snapshot failed", zap.Error(err))
	if _, refused := errors.AsType[*bulkhead.Error](err); refused {
		return nil, err
	}
	return nil, restoreOutcomeUnknownError(err)
}

func restoreOutcomeUnknownError(cause error) error {
	return bulkhead.NewError(bulkhead.CodeRestoreUnknown,
		"The outcome of the restore is unknown. Check the cluster status before trying again.").WithCause(cause)
}
