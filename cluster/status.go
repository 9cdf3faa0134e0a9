package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Status describes the node and, on the leader, the cluster.
type Status struct {
	NodeID        string `json:"node_id"`
	Role          string `json:"role"`   // leader, follower, candidate, nonvoter or stopped
	Leader        string `json:"leader"` // empty if no leader is known
	Term          uint64 `json:"term"`
	LastIndex     uint64 `json:"last_index"`   // last log entry on this node's disk
	CommitIndex   uint64 `json:"commit_index"` // last log entry known to be committed
	AppliedIndex  uint64 `json:"applied_index"`
	SnapshotIndex uint64 `json:"snapshot_index"` // 0 if there is no snapshot
	// time since the leader's last message; 0 on the leader and negative if there was none
	LastContact   time.Duration `json:"last_contact"`
	LeaderChanges uint64        `json:"leader_changes"` // number of leaders observed since the start, including the first
	FsyncP50      time.Duration `json:"fsync_p50"`      // median duration of the last 1024 writes to the log
	FsyncP99      time.Duration `json:"fsync_p99"`
	Voters        int           `json:"voters"`
	// number of additional voters that can fail; -1 if this node is not the leader
	FailureTolerance int      `json:"failure_tolerance"`
	Members          []Member `json:"members"`
}

// Status returns the current status without waiting for other nodes.
func (n *Node) Status() Status {
	id, self := n.Leader()
	s := Status{
		NodeID: n.cfg.NodeID, Role: n.role(), Leader: id, Term: n.raft.CurrentTerm(),
		LastIndex: n.raft.LastIndex(), CommitIndex: n.raft.CommitIndex(), AppliedIndex: n.appliedIndex(),
		LeaderChanges: n.leaderChanges.Load(), FailureTolerance: -1, LastContact: -1,
	}
	s.FsyncP50, s.FsyncP99 = n.disk.stallGuard.latencies.quantiles()
	if metas, err := n.disk.snapshots.List(); err == nil && len(metas) > 0 {
		s.SnapshotIndex = metas[0].Index
	}
	if last := n.raft.LastContact(); self {
		s.LastContact = 0
	} else if !last.IsZero() {
		s.LastContact = time.Since(last)
	}
	s.Members, _ = n.Members() // a stopped node has none
	alive := 0
	for _, m := range s.Members {
		if m.Voter {
			s.Voters++
			if m.Alive {
				alive++
			}
		}
	}
	if self {
		s.FailureTolerance = max(alive-(s.Voters/2+1), 0)
	}
	return s
}

func (n *Node) role() string {
	if n.stopReason() != nil {
		return "stopped"
	}
	switch n.raft.State() {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	case raft.Shutdown:
		return "stopped"
	}
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == n.cfg.NodeID && s.Suffrage == raft.Voter {
			return "follower"
		}
	}
	return "nonvoter"
}

// WaitApplied waits until this node has applied every command up to the log index. If ctx has no
// deadline, it waits at most Config.ProposeTimeout.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = n.withProposeTimeout(ctx)
		defer cancel()
	}
	return n.waitApplied(ctx, index)
}

func (n *Node) waitApplied(ctx context.Context, index uint64) error {
	if n.hasApplied(index) {
		return nil
	}
	changed, stop := n.Watch()
	defer stop()
	poll := time.NewTicker(20 * time.Millisecond) // entries that are not commands do not notify watchers
	defer poll.Stop()
	for !n.hasApplied(index) {
		if err := n.stopReason(); err != nil {
			return fmt.Errorf("wait for index %d: %w", index, err)
		}
		select {
		case <-changed:
		case <-poll.C:
		case <-ctx.Done():
			return fmt.Errorf("wait for index %d, the state is at %d: %w", index, n.State().Index(), ctx.Err())
		}
	}
	return nil
}

// hasApplied reports whether the state contains every command up to the index. It has to read the log,
// because the state's index counts only commands, and raft's applied index includes entries that are
// still queued for the state machine.
func (n *Node) hasApplied(index uint64) bool {
	at := n.State().Index()
	if at >= index {
		return true
	}
	if n.raft.AppliedIndex() < index {
		return false
	}
	for i := index; i > at; i-- {
		var l raft.Log
		switch err := n.disk.logs.GetLog(i, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
			return true // the entry is in a snapshot, which raft restores before it advances its applied index
		case err != nil:
			return false
		}
		if l.Type == raft.LogCommand {
			return false
		}
	}
	return true
}

// appliedIndex returns the log index up to which the state is complete. The state can be one command
// ahead of raft's applied index.
func (n *Node) appliedIndex() uint64 {
	if raftApplied := n.raft.AppliedIndex(); n.hasApplied(raftApplied) {
		return max(raftApplied, n.State().Index())
	}
	return n.State().Index()
}
