package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/hashicorp/raft"
)

// Member describes a member of the Raft group. Only the leader knows the fields after
// Voter; on other nodes Heard is negative.
type Member struct {
	ID          string        `json:"id"`
	Voter       bool          `json:"voter"`
	Alive       bool          `json:"alive"`        // answered the leader within the last two heartbeat timeouts
	LastContact time.Duration `json:"last_contact"` // time since its last answer; 0 for the leader itself, negative: never
	LastIndex   uint64        `json:"last_index"`   // last index of its log at its last answer
	Lag         uint64        `json:"lag"`          // entries of the leader's log that it lacks
	Stable      bool          `json:"stable"`       // has been alive and kept up for Config.StableFor, so it may become a voter
}

// Members returns the members in the order of Raft's latest configuration, which may
// not be committed yet.
func (n *Node) Members() ([]Member, error) {
	if err := n.stopped(); err != nil {
		return nil, err
	}
	_, self := n.Leader()
	var out []Member
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		m := Member{ID: string(s.ID), Voter: s.Suffrage == raft.Voter, LastContact: -1}
		if self {
			n.describe(&m)
		}
		out = append(out, m)
	}
	return out, nil
}

// describe sets the fields of m that only the leader knows.
func (n *Node) describe(m *Member) {
	end := n.raft.LastIndex()
	if m.ID == n.cfg.NodeID {
		m.Alive, m.Stable, m.LastContact, m.LastIndex = true, true, 0, end
		return
	}
	p, alive := n.heard.of(m.ID)
	if p.at.IsZero() {
		return
	}
	m.Alive, m.LastContact, m.LastIndex = alive, time.Since(p.at), p.last
	if p.last < end {
		m.Lag = end - p.last
	}
	m.Stable = alive && m.Lag < maxLag && time.Since(p.stable) >= n.cfg.StableFor
}

// AddNonvoter adds a node as a member that receives the log but does not vote. Adding a
// member again changes nothing. AddNonvoter, Promote, Demote and RemoveMember return
// unavailable if this node is not the leader, another *bulkhead.Error if the change is
// refused, or ErrUnknownOutcome.
func (n *Node) AddNonvoter(ctx context.Context, id string) error {
	if id == "" || len(id) > maxNodeID {
		return bulkhead.NewError(bulkhead.CodeInvalidNode, "A node ID must have 1 to 128 bytes.")
	}
	return n.reshape(ctx, id, func(m *Member, timeout time.Duration) raft.Future {
		if m != nil {
			return nil
		}
		return n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, timeout)
	})
}

// Promote makes a member a voter. It returns conflict (node_not_stable) until the
// member has kept up for Config.StableFor: a voter that lags behind does not help when
// another one fails.
func (n *Node) Promote(ctx context.Context, id string) error {
	return n.reshapeChecked(ctx, id, n.mayVote, func(m *Member, timeout time.Duration) raft.Future {
		if m.Voter {
			return nil
		}
		return n.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, timeout)
	})
}

// Demote makes a voter a member that receives the log but does not vote. It is refused
// in the same cases as RemoveMember.
func (n *Node) Demote(ctx context.Context, id string) error {
	return n.reshapeChecked(ctx, id, n.mayLose, func(m *Member, timeout time.Duration) raft.Future {
		if !m.Voter {
			return nil
		}
		return n.raft.DemoteVoter(raft.ServerID(id), 0, timeout)
	})
}

// RemoveMember removes a node from the cluster. It returns conflict (quorum_at_risk) if
// fewer live voters than a quorum would remain. A leader asked to remove itself hands
// the leadership over and returns unavailable; call RemoveMember on the new leader
// then. Removing a node that is not a member changes nothing.
func (n *Node) RemoveMember(ctx context.Context, id string) error {
	check := func(all []Member, m *Member) error {
		if m == nil {
			return nil
		}
		return n.mayLose(all, m)
	}
	return n.reshapeWith(ctx, id, check, func(m *Member, timeout time.Duration) raft.Future {
		if m == nil {
			return nil
		}
		return n.raft.RemoveServer(raft.ServerID(id), 0, timeout)
	})
}

type (
	memberCheck  = func(all []Member, m *Member) error
	memberChange = func(m *Member, timeout time.Duration) raft.Future // nil: nothing to do
)

func (n *Node) reshape(ctx context.Context, id string, change memberChange) error {
	return n.reshapeWith(ctx, id, func([]Member, *Member) error { return nil }, change)
}

// reshapeChecked calls reshapeWith, or returns node_not_found if id is not a member.
func (n *Node) reshapeChecked(ctx context.Context, id string, check memberCheck, change memberChange) error {
	return n.reshapeWith(ctx, id, func(all []Member, m *Member) error {
		if m == nil {
			return bulkhead.NewError(bulkhead.CodeNodeNotFound, "The cluster has no such member.")
		}
		return check(all, m)
	}, change)
}

// reshapeWith checks and makes one change of the membership, on the leader. Concurrent
// calls run one after the other.
func (n *Node) reshapeWith(ctx context.Context, id string, check memberCheck, change memberChange) error {
	ctx, cancel := n.requested(ctx)
	defer cancel()
	n.members.Lock()
	defer n.members.Unlock()
	all, err := n.Members()
	if err != nil {
		return unavailable(err)
	}
	if leader, self := n.Leader(); !self {
		return notLeading(leader)
	}
	var m *Member
	for i := range all {
		if all[i].ID == id {
			m = &all[i]
		}
	}
	if err := check(all, m); err != nil {
		return err
	}
	return n.await(ctx, "change the membership of "+id, func() error {
		if f := change(m, left(ctx)); f != nil {
			return f.Error()
		}
		return nil
	})
}

func (n *Node) mayVote(_ []Member, m *Member) error {
	if m.Voter || m.Stable {
		return nil
	}
	return bulkhead.NewError(bulkhead.CodeNodeNotStable,
		fmt.Sprintf("The node has not kept up for %s yet; it lacks %d entries.", n.cfg.StableFor, m.Lag))
}

// mayLose returns an error if fewer live voters than a quorum would remain without m.
// If m is this node, it hands the leadership over and returns unavailable.
func (n *Node) mayLose(all []Member, m *Member) error {
	if !m.Voter {
		return nil
	}
	voters, alive := 0, 0
	for _, o := range all {
		if o.Voter && o.ID != m.ID {
			voters++
			if o.Alive {
				alive++
			}
		}
	}
	if alive < voters/2+1 {
		return bulkhead.NewError(bulkhead.CodeQuorumAtRisk,
			fmt.Sprintf("Without the node %d of %d voters would be alive, fewer than a quorum.", alive, voters))
	}
	if m.ID == n.cfg.NodeID {
		n.handOver()
		return unavailable(fmt.Errorf("node %s led; its successor can change its membership", m.ID))
	}
	return nil
}
