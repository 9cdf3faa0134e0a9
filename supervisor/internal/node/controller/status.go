package controller

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// Status returns the state of the cluster as its leader sees it. It works on every
// node. If no leader answers before ctx ends or a second has passed, it returns what
// this node knows: members and assignments, with no node alive, and which nodes answer.
func (s *Controller) Status(ctx context.Context) wire.ClusterStatus {
	asked, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var st wire.ClusterStatus
	if err := s.callLeader(asked, callStatus, nothing{}, &st); err != nil {
		st = s.ownStatus()
		st.Leader = ""
		s.probe(ctx, st.Nodes)
	}
	st.Node = s.cfg.Node
	return st
}

// probe notes which nodes answer this one, within a second. They need not lead.
func (s *Controller) probe(ctx context.Context, nodes []wire.NodeStatus) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var all sync.WaitGroup
	for i := range nodes {
		all.Go(func() {
			err := s.cfg.Peers.Call(ctx, nodes[i].ID, callStatus, nothing{}, nil)
			var answered *bulkhead.Error
			nodes[i].Responding = err == nil || errors.As(err, &answered) && answered.Code == bulkhead.CodeNotLeader
		})
	}
	all.Wait()
}

func (s *Controller) answerStatus(context.Context, string, nothing) (any, error) {
	l := s.present.Load()
	if l == nil {
		return nil, notLeading()
	}
	return l.status(), nil
}

func (s *Controller) ownStatus() wire.ClusterStatus {
	view, raft := s.raft.State().View(), s.raft.Status()
	c, _ := view.Cluster()
	st := wire.ClusterStatus{
		ID: c.ID, Node: s.cfg.Node, Leader: raft.Leader, Term: raft.Term, Index: raft.CommitIndex, Level: c.Level,
		FailureTolerance: raft.FailureTolerance,
	}
	for _, n := range view.Nodes() {
		st.Nodes = append(st.Nodes, wire.NodeStatus{
			ID: n.ID, Addr: n.Addr, Version: n.Version, Level: n.Level, Draining: n.Draining,
			Leader: n.ID == raft.Leader, Voter: voter(raft.Members, n.ID), LastContactMS: -1, Tenants: len(view.AssignedTo(n.ID)),
		})
	}
	return st
}

func voter(members []cluster.Member, id string) bool {
	return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == id && m.Voter })
}

func (l *leadership) status() wire.ClusterStatus {
	st := l.ownStatus()
	now, raft := l.cfg.Clock.Now(), l.raft.Status()
	facts := l.facts(l.raft.State().View(), now)
	lag := replicaLag(facts)
	for i := range st.Nodes {
		n := &st.Nodes[i]
		if at, ok := l.table.ExpiresAt(n.ID); ok {
			n.Alive = now < at
			if ago, heard := l.table.SinceRenewal(n.ID, now); heard {
				n.LastContactMS = ago.Milliseconds()
				n.LeaseLeftMS = max(0, lease.TTL-ago).Milliseconds()
			}
		}
		if r, ok := l.reports.node(n.ID); ok {
			n.DiskFull, n.StateDiffers, n.Cooldown = r.DiskFull, l.reports.differs(n.ID), l.reports.resting(n.ID)
			n.FsyncP99MS = float64(r.FsyncP99.Microseconds()) / 1000
			n.Lag = raft.CommitIndex - min(raft.CommitIndex, r.Applied)
		}
		n.ReplicaLag = lag[n.ID]
	}
	l.copies(&st, facts)
	st.Unassigned = append(l.unassigned(), l.reports.failing(l.raft.State().View())...)
	return st
}

// replicaLag returns, by node, how many journal records the node should hold but has
// not reported to have.
func replicaLag(facts placement.Input) map[string]int64 {
	lag := map[string]int64{}
	for _, t := range facts.Tenants {
		var best placement.Position
		for _, p := range t.Positions {
			if p.Epoch > best.Epoch || p.Epoch == best.Epoch && p.Seq > best.Seq {
				best = p
			}
		}
		for _, r := range slices.Concat(t.Voters, t.Learners) {
			lag[r.Node] += behind(t.Positions[r.Node], best)
		}
	}
	return lag
}

func behind(at, best placement.Position) int64 {
	return int64(best.Seq - min(best.Seq, at.Seq))
}

// unassigned returns the tenants that no node serves and those that should move but
// cannot, each with the reason.
func (l *leadership) unassigned() (list []wire.Unassigned) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, reasons := range []map[string]string{l.unplaced, l.stuck} {
		for id, reason := range reasons {
			list = append(list, wire.Unassigned{Tenant: bulkhead.TenantID(id), Reason: reason})
		}
	}
	slices.SortFunc(list, func(a, b wire.Unassigned) int {
		if a.Tenant < b.Tenant {
			return -1
		}
		return 1
	})
	return list
}

// Drained reports whether no tenant is assigned to the node, according to this node's
// state.
func (s *Controller) Drained(node string) bool {
	return len(s.raft.State().View().AssignedTo(node)) == 0
}
