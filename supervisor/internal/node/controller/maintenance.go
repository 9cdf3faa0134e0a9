package controller

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

const (
	maintenanceInterval       = time.Second     // time between two rounds of the leader's maintenance tasks
	replicaRepairInterval     = 3 * time.Second // time between two checks for missing journal replicas
	raftIndexRecordInterval   = 5 * time.Second // time between two updates of the nodes' Raft indexes in the state
	maxReplicaRepairsPerRound = 32
)

// leaderMaintenance runs the leader's less urgent tasks. It reconciles the Raft membership, raises the
// feature level, replaces missing journal replicas, records the nodes' Raft indexes and gives up the
// leadership of a node that is unfit for it.
type leaderMaintenance struct {
	*leaderTerm
	replicasCheckedAt     time.Duration
	raftIndexesRecordedAt time.Duration
	// True if this node has tried to give up the leadership since its drain completed or its disk filled up.
	leadershipTransferAttempted bool
	lastErrorByStep             map[string]string // the last error logged for each step, to avoid repeating it
}

func newLeaderMaintenance(l *leaderTerm) *leaderMaintenance {
	return &leaderMaintenance{leaderTerm: l, raftIndexesRecordedAt: l.cfg.Clock.Now(), lastErrorByStep: map[string]string{}}
}

func (m *leaderMaintenance) run(ctx context.Context) {
	repeat(ctx, maintenanceInterval, func() bool {
		now := m.cfg.Clock.Now()
		view := m.raft.State().View()
		m.reconcileMembership(ctx, view)
		m.raiseFeatureLevel(ctx, view)
		m.replaceMissingReplicas(ctx, view, now)
		m.recordRaftIndexes(ctx, view, now)
		m.stepDownIfDrainingOrDiskFull(ctx, view, now)
		return true
	})
}

// reconcileMembership makes the Raft configuration match the nodes in the state. A new node is
// added as a nonvoter and promoted once it has kept up with the log for a while.
func (m *leaderMaintenance) reconcileMembership(ctx context.Context, view *state.View) {
	members, err := m.raft.Members()
	if err != nil {
		m.logResult("list members", err)
		return
	}

	nodes := nodeIDs(view.Nodes())
	for _, id := range nodes {
		i := slices.IndexFunc(members, func(member cluster.Member) bool { return member.ID == id })
		switch {
		case i < 0:
			m.changeMembership(ctx, "add", id, m.raft.AddNonvoter)
		case !members[i].Voter && members[i].Stable:
			m.changeMembership(ctx, "promote", id, m.raft.Promote)
		}
	}
	for _, member := range members {
		if slices.Contains(nodes, member.ID) {
			continue
		}
		m.changeMembership(ctx, "remove", member.ID, m.raft.RemoveMember)
		if member.ID != m.cfg.Node {
			m.cfg.Peers.Disconnect(member.ID)
		}
	}
}

// changeMembership calls change for the node and logs the outcome under the name of the action.
func (m *leaderMaintenance) changeMembership(ctx context.Context, action, node string,
	change func(ctx context.Context, node string) error) {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	step := action + " " + node
	err := change(ctx, node)
	if err == nil {
		m.cfg.Log.Info("cluster membership changed", zap.String("change", step))
	}
	m.logResult(step, err)
}

// logResult logs the error of a step unless the step's previous attempt failed with the same error.
func (m *leaderMaintenance) logResult(step string, err error) {
	if err == nil {
		delete(m.lastErrorByStep, step)
		return
	}
	if m.lastErrorByStep[step] != err.Error() {
		m.cfg.Log.Warn("cluster maintenance step failed", zap.String("step", step), zap.Error(err))
	}
	m.lastErrorByStep[step] = err.Error()
}

// propose commits a command as the leader and logs a failure under the name of the step.
func (m *leaderMaintenance) propose(ctx context.Context, step string, cmd command.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := m.raft.ProposeAsLeader(ctx, cmd)
	m.logResult(step, err)
	return err
}

// raiseFeatureLevel raises the cluster's feature level, the version number that enables newer Raft commands, to the
// highest level that all nodes support.
func (m *leaderMaintenance) raiseFeatureLevel(ctx context.Context, view *state.View) {
	info, ok := view.Cluster()
	nodes := view.Nodes()
	if !ok || len(nodes) == 0 {
		return
	}
	supported := uint32(math.MaxUint32)
	for _, node := range nodes {
		supported = min(supported, node.Level)
	}
	if supported > info.Level {
		_ = m.propose(ctx, "raise the feature level", &command.SetLevel{Level: supported}) // retried in the next round
	}
}

// replaceMissingReplicas adds nonvoting replicas (learners) to journals that have too few replicas.
// The tenant's node copies the journal to the learners and later promotes them to voters.
func (m *leaderMaintenance) replaceMissingReplicas(ctx context.Context, view *state.View, now time.Duration) {
	if now-m.replicasCheckedAt < replicaRepairInterval {
		return
	}
	m.replicasCheckedAt = now

	repairs := placement.Repairs(m.placementInput(view, now))
	for _, repair := range repairs[:min(len(repairs), maxReplicaRepairsPerRound)] {
		err := m.propose(ctx, "add journal replicas for "+string(repair.Tenant), &command.SetReplicas{
			Tenant:    repair.Tenant,
			Epoch:     repair.Epoch,
			OldVoters: repair.Voters,
			Voters:    repair.Voters,
			Learners:  repair.Learners,
		})
		if err != nil {
			if bulkhead.AsError(err).Kind == bulkhead.Conflict {
				continue // the tenant changed concurrently; the next round retries
			}
			return
		}
		m.cfg.Log.Info("added learners to an under-replicated journal",
			zap.String("tenant", string(repair.Tenant)), zap.Any("learners", repair.Learners))
	}
}

// recordRaftIndexes stores in the state how much of the Raft log each node has on disk, so that a
// disk restored from an older copy is detected at the node's next start. Only applied entries count,
// because they are committed and a new leader cannot truncate them. After a node has shut down
// cleanly the indexes are recorded immediately, because its disk may be copied now.
func (m *leaderMaintenance) recordRaftIndexes(ctx context.Context, view *state.View, now time.Duration) {
	due := now-m.raftIndexesRecordedAt >= raftIndexRecordInterval || m.nodeStoppedSinceRaftIndexesSaved.Swap(false)
	if !due {
		return
	}
	m.raftIndexesRecordedAt = now
	if len(view.Nodes()) == 1 {
		// With a single node, restoring its disk would also roll back the recorded index, so it would detect
		// nothing.
		return
	}

	indexes := map[string]uint64{}
	for _, node := range view.Nodes() {
		renewal, ok := m.reports.lastRenewal(node.ID)
		index := min(renewal.AppliedIndex, renewal.LastIndex, view.Index())
		if ok && renewal.Boot == node.Boot && index > node.RaftIndex {
			indexes[node.ID] = index
		}
	}
	if len(indexes) > 0 {
		// An error is ignored, because a later round tries again.
		_ = m.propose(ctx, "record the Raft indexes", &command.RecordRaftIndexes{RaftIndex: indexes})
	}
}

// stepDownIfDrainingOrDiskFull transfers the leadership if this node is drained, because it may be stopped soon,
// or if its disk is full, because it may be unable to append to the log.
func (m *leaderMaintenance) stepDownIfDrainingOrDiskFull(ctx context.Context, view *state.View, now time.Duration) {
	self, isMember := view.Node(m.cfg.Node)
	drained := self.Draining && len(view.AssignedTo(self.ID)) == 0
	unfit := drained || m.isDiskFull(self.ID)
	if !isMember || !unfit {
		m.leadershipTransferAttempted = false
		return
	}
	if m.leadershipTransferAttempted || !m.hasOtherEligibleLeader(view, now) {
		return
	}
	m.leadershipTransferAttempted = true
	m.transferLeadership(ctx)
}

// hasOtherEligibleLeader reports whether another voter is fit to lead: it is alive, is not draining and has
// free disk space.
func (m *leaderMaintenance) hasOtherEligibleLeader(view *state.View, now time.Duration) bool {
	members, err := m.raft.Members()
	if err != nil {
		return false
	}
	return slices.ContainsFunc(members, func(member cluster.Member) bool {
		node, ok := view.Node(member.ID)
		if !ok || !member.Voter || member.ID == m.cfg.Node {
			return false
		}
		return !node.Draining && !m.isDiskFull(member.ID) && !m.hasMissedLeaseRenewals(member.ID, now)
	})
}
