package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// statusTimeout limits how long Status waits for the leader, and then for the other nodes.
const statusTimeout = time.Second

// Status returns the leader's view of the cluster. It can be called on any node. If no leader
// responds within a second, Status falls back to the local state: it lists the members and their
// assignments, marks no node as alive, and records which nodes respond to a probe.
func (c *Controller) Status(ctx context.Context) wire.ClusterStatus {
	leaderCtx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var status wire.ClusterStatus
	if err := c.callLeader(leaderCtx, callStatus, emptyMessage{}, &status); err != nil {
		status = c.localStatus()
		status.Leader = ""
		c.probeNodes(ctx, status.Nodes)
	}
	status.Node = c.cfg.Node
	return status
}

// probeNodes calls all nodes concurrently and sets Responding for each node that replies in time.
func (c *Controller) probeNodes(ctx context.Context, nodes []wire.NodeStatus) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for i := range nodes {
		probes.Go(func() {
			err := c.cfg.Peers.Call(ctx, nodes[i].ID, callStatus, emptyMessage{}, nil)
			nodes[i].Responding = err == nil || hasCode(err, bulkhead.CodeNotLeader)
		})
	}
	probes.Wait()
}

func (c *Controller) handleStatus(context.Context, string, emptyMessage) (any, error) {
	l := c.currentTerm.Load()
	if l == nil {
		return nil, notLeaderError()
	}
	return l.leaderStatus(), nil
}

// localStatus returns the part of the cluster status that is available on every node.
func (c *Controller) localStatus() wire.ClusterStatus {
	view := c.raft.State().View()
	raft := c.raft.Status()
	info, _ := view.Cluster()
	status := wire.ClusterStatus{
		ID:               info.ID,
		Node:             c.cfg.Node,
		Leader:           raft.Leader,
		Term:             raft.Term,
		Index:            raft.CommitIndex,
		Level:            info.Level,
		FailureTolerance: raft.FailureTolerance,
	}
	for _, node := range view.Nodes() {
		status.Nodes = append(status.Nodes, wire.NodeStatus{
			ID:            node.ID,
			Addr:          node.Addr,
			Version:       node.Version,
			Level:         node.Level,
			Draining:      node.Draining,
			Leader:        node.ID == raft.Leader,
			Voter:         isVoter(raft.Members, node.ID),
			LastContactMS: -1,
			Tenants:       len(view.AssignedTo(node.ID)),
		})
	}
	return status
}

func isVoter(members []cluster.Member, id string) bool {
	return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == id && m.Voter })
}

// leaderStatus returns the local status extended with the leases and the nodes' reports.
func (l *leaderTerm) leaderStatus() wire.ClusterStatus {
	status := l.localStatus()
	now := l.cfg.Clock.Now()
	commitIndex := l.raft.Status().CommitIndex
	view := l.raft.State().View()
	input := l.placementInput(view, now)
	lag := replicaLag(input)

	for i := range status.Nodes {
		node := &status.Nodes[i]
		if expiresAt, ok := l.leases.ExpiresAt(node.ID); ok {
			node.Alive = now < expiresAt
			if elapsed, hasRenewed := l.leases.SinceRenewal(node.ID, now); hasRenewed {
				node.LastContactMS = elapsed.Milliseconds()
				node.LeaseLeftMS = max(0, lease.TTL-elapsed).Milliseconds()
			}
		}
		if renewal, ok := l.reports.lastRenewal(node.ID); ok {
			node.DiskFull = renewal.DiskFull
			node.StateDiffers = l.reports.divergedStateSections(node.ID)
			node.Cooldown = l.reports.upstreamsInCooldown(node.ID)
			node.FsyncP99MS = float64(renewal.FsyncP99.Microseconds()) / 1000
			node.Lag = commitIndex - min(commitIndex, renewal.AppliedIndex)
		}
		node.ReplicaLag = lag[node.ID]
	}
	l.addRedundancyStatus(&status, input)
	status.Unassigned = append(l.placementProblems(), l.reports.failingTenants(view)...)
	return status
}

// replicaLag returns, by node ID, the total number of records by which the node's journal replicas
// trail the most advanced replica of each journal.
func replicaLag(input placement.Input) map[string]int64 {
	lag := map[string]int64{}
	for _, tenant := range input.Tenants {
		var newest placement.Position
		for _, position := range tenant.Positions {
			laterInSameEpoch := position.Epoch == newest.Epoch && position.Seq > newest.Seq
			if position.Epoch > newest.Epoch || laterInSameEpoch {
				newest = position
			}
		}
		for _, replica := range slices.Concat(tenant.Voters, tenant.Learners) {
			lag[replica.Node] += int64(newest.Seq - min(newest.Seq, tenant.Positions[replica.Node].Seq))
		}
	}
	return lag
}

// placementProblems returns the tenants that fit on no node and the tenants that should move but
// cannot, each with the reason.
func (l *leaderTerm) placementProblems() []wire.Unassigned {
	l.mu.Lock()
	defer l.mu.Unlock()
	var problems []wire.Unassigned
	for _, reasons := range []map[bulkhead.TenantID]string{l.unplacedTenantReasons, l.unmovableTenantReasons} {
		for id, reason := range reasons {
			problems = append(problems, wire.Unassigned{Tenant: id, Reason: reason})
		}
	}
	sortByTenant(problems)
	return problems
}
