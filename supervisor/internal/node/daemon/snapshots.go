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

// callRestore is the call that sends a snapshot to the leader, which alone can restore
// it.
const callRestore = "snapshot/restore"

// backups implements admin.Snapshots. While a cluster has a leader, a snapshot contains
// every change that any node has acknowledged.
type backups struct{ n *Node }

// SaveSnapshot implements admin.Snapshots.
func (b *backups) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if b.n.member != nil {
		st := b.n.member.steward.Status(ctx)
		if !slices.ContainsFunc(st.Nodes, func(n wire.NodeStatus) bool { return n.Alive }) { // better than none
			b.n.log.Warn("nobody leads the cluster: the backup holds what this node knows", zap.Uint64("index", st.Index))
		}
		if err := b.n.cluster.WaitApplied(ctx, st.Index); err != nil {
			return err
		}
	}
	return b.n.cluster.SaveSnapshot(ctx, w)
}

// DrillSnapshot implements admin.Snapshots.
func (b *backups) DrillSnapshot(ctx context.Context, r io.Reader) (d wire.SnapshotDrill, err error) {
	info, st, err := cluster.OpenSnapshot(r)
	if err != nil {
		return d, bulkhead.NewError(bulkhead.CodeSnapshotDamaged, "The file is damaged or is not a snapshot.").WithCause(err)
	}
	d.SnapshotInfo = snapshotInfo(info)
	saved, present := st.View(), b.n.view()
	if _, err := b.n.oldSecrets(ctx, saved); err != nil {
		d.KeyError = bulkhead.AsError(err).Message
	}
	here := present.Continues(saved)
	for _, id := range saved.Tenants() {
		is, _ := present.Tenant(id)
		was, _ := saved.Tenant(id)
		if !here && was.Epoch > 0 {
			d.NewLogs = append(d.NewLogs, id)
		} else if here && is.Slot == was.Slot && len(is.ShareID) > 0 {
			share, err := b.n.shares.exchange.Get(ctx, id, is.ShareID)
			clear(share)
			if err != nil {
				d.MissingShares = append(d.MissingShares, id)
			}
		}
	}
	d.Changed = changedSince(present, saved)
	return d, nil
}

// changedSince names the objects and keys that are not the same in both states.
func changedSince(present, saved *state.View) (names []string) {
	for _, v := range []*state.View{saved, present} {
		for _, o := range v.AllObjects() {
			_, was, _ := saved.Object(o.Ref)
			if _, is, _ := present.Object(o.Ref); was != is {
				names = append(names, o.Ref.String())
			}
		}
		for _, id := range v.Tenants() {
			was, _ := saved.Tenant(id)
			if is, _ := present.Tenant(id); was.Suspended != is.Suspended {
				names = append(names, "Tenant "+string(id))
			}
		}
		v.RangeKeys(func(k *command.Key) bool {
			was, _ := saved.Key(k.ID)
			is, _ := present.Key(k.ID)
			if was.CreatedAt != is.CreatedAt || was.RevokedAt != is.RevokedAt || was.ExpiresAt != is.ExpiresAt || was.Suspended != is.Suspended || was.Owner != is.Owner {
				names = append(names, "key "+string(k.ID))
			}
			return true
		})
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// RestoreSnapshot implements admin.Snapshots. When it returns nil, this node has the
// restored state, and so has every node that has applied the state's index.
func (b *backups) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	if err := b.restore(ctx, r); err != nil || b.n.member == nil {
		return err
	}
	// The restored state has an old index. Nodes reach the index of a new command
	// only after they have restored the state.
	if _, err := b.n.cluster.Propose(ctx, &command.RecordRaftIndexes{}); err != nil {
		return bulkhead.NewError(bulkhead.CodeRestoreUnconfirmed, "The snapshot is restored, but this node has not seen it yet.").WithCause(err)
	}
	return nil
}

func (b *backups) restore(ctx context.Context, r io.Reader) error {
	leader, self := b.n.cluster.Leader()
	switch {
	case self:
		return b.n.cluster.RestoreSnapshot(ctx, r)
	case leader == "":
		return bulkhead.NewError(bulkhead.CodeNoLeader, "The cluster has no leader now. Try again.")
	}
	err := b.n.member.transport.Call(ctx, leader, callRestore, r, nil)
	if errors.Is(err, transport.ErrNoResponse) {
		return restoreUnknown(err)
	}
	return err
}

// takeSnapshot handles callRestore.
func (n *Node) takeSnapshot(ctx context.Context, peer string, file io.Reader) (any, error) {
	n.log.Warn("a snapshot is restored", zap.String("through", peer))
	err := n.cluster.RestoreSnapshot(ctx, file)
	if err != nil {
		n.log.Error("restore snapshot", zap.Error(err))
		if _, refused := errors.AsType[*bulkhead.Error](err); !refused {
			err = restoreUnknown(err)
		}
	}
	return nil, err
}

func restoreUnknown(cause error) error {
	return bulkhead.NewError(bulkhead.CodeRestoreUnknown,
		"The outcome of the restore is unknown. Check the cluster status before trying again.").WithCause(cause)
}
