package cluster

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

// persistMembershipLoop takes a snapshot and rewrites peers.info after every membership change. A node
// that restarts without a quorum reads its configuration only from a snapshot, and an operator needs
// peers.info to recover a cluster.
func (n *Node) persistMembershipLoop() {
	var again <-chan time.Time
	for {
		select {
		case <-n.membershipChanged:
		case <-again:
		case <-n.done:
			return
		}
		again = nil
		n.writePeersInfo()
		if n.snapshotLacksMembership() && !n.trySnapshot() {
			again = time.After(time.Second)
		}
	}
}

// notifyMembershipChanged wakes persistMembershipLoop.
func (n *Node) notifyMembershipChanged() {
	select {
	case n.membershipChanged <- struct{}{}:
	default:
	}
}

// snapshotLacksMembership reports whether the newest snapshot predates the current membership.
func (n *Node) snapshotLacksMembership() bool {
	metas, err := n.disk.snapshots.List()
	if err != nil || len(metas) == 0 {
		return true
	}
	return !sameServers(metas[0].Configuration, n.raft.GetConfiguration().Configuration())
}

// trySnapshot takes a snapshot and reports whether that succeeded. A failure does not stop the node,
// because the log still has every acknowledged command.
func (n *Node) trySnapshot() bool {
	began := time.Now()
	err := n.raft.Snapshot().Error()
	switch {
	case err == nil:
		n.cfg.Log.Info("cluster snapshot taken", zap.Duration("took", time.Since(began)))
	case errors.Is(err, raft.ErrNothingNewToSnapshot), errors.Is(err, raft.ErrRaftShutdown):
	default:
		n.cfg.Log.Debug("cluster snapshot", zap.Error(err))
		return false
	}
	return true
}

func sameServers(a, b raft.Configuration) bool {
	return slices.Equal(a.Servers, b.Servers)
}
