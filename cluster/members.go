package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/hashicorp/raft"
)

// Member describes a member of the Raft group. The fields after Voter are available only on the leader;
// on other nodes, LastContact is negative.
type Member struct {
	ID    string `json:"id"`
	Voter bool   `json:"voter"`
	Alive bool   `json:"alive"` // it responded to the leader within the last two heartbeat timeouts
	// time since its last response; 0 for the leader itself and negative if there was none
	LastContact time.Duration `json:"last_contact"`
	LastIndex   uint64        `json:"last_index"` // last index of its log as of its last response
	Lag         uint64        `json:"lag"`        // number of entries by which its log trails the leader's
	Stable      bool          `json:"stable"`     // it has been alive and caught up for Config.StableFor, so it can be promoted
}

// Members returns the members in the order of Raft's latest configuration, which may
// not be committed yet.
func (n *Node) Members() ([]Member, error) {
	if err := n.stopReason(); err != nil {
		return nil, err
	}
	_, self := n.Leader()
	var out []Member
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		m := Member{ID: string(s.ID), Voter: s.Suffrage == raft.Voter, LastContact: -1}
		if self {
			n.fillReplicationStatus(&m)
		}
		out = append(out, m)
	}
	return out, nil
}

// fillReplicationStatus sets the fields of m that are available only on the leader.
func (n *Node) fillReplicationStatus(m *Member) {
	end := n.raft.LastIndex()
	if m.ID == n.cfg.NodeID {
		m.Alive, m.Stable = true, true
		m.LastContact, m.LastIndex = 0, end
		return
	}
	p, alive := n.memberContacts.latest(m.ID)
	if p.respondedAt.IsZero() {
		return
	}
	m.Alive = alive
	m.LastContact = time.Since(p.respondedAt)
	m.LastIndex = p.lastIndex
	if p.lastIndex < end {
		m.Lag = end - p.lastIndex
	}
	m.Stable = alive && m.Lag < maxLagEntries && time.Since(p.caughtUpSince) >= n.cfg.StableFor
}

// AddNonvoter adds a node as a member that receives the log but does not vote. It is idempotent.
//
// AddNonvoter, Promote, Demote and RemoveMember return an Unavailable error if this node is not the
// leader, another *bulkhead.Error if the change is rejected, or ErrUnknownOutcome.
func (n *Node) AddNonvoter(ctx context.Context, id string) error {
	if id == "" || len(id) > maxNodeIDBytes {
		return bulkhead.NewError(bulkhead.CodeInvalidNode, "A node ID must have 1 to 128 bytes.")
	}
	return n.changeMembership(ctx, id, func([]Member, *Member) error { return nil }, func(m *Member, timeout time.Duration) raft.Future {
		if m != nil {
			return nil
		}
		return n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, timeout)
	})
}

// Promote makes a member a voter. It fails with node_not_stable until the member has been caught up for
// Config.StableFor, because a lagging voter does not help when another voter fails.
func (n *Node) Promote(ctx context.Context, id string) error {
	return n.changeExistingMember(ctx, id, n.checkPromotable, func(m *Member, timeout time.Duration) raft.Future {
		if m.Voter {
			return nil
		}
		return n.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, timeout)
	})
}

// Demote turns a voter into a nonvoter. It is rejected in the same cases as RemoveMember.
func (n *Node) Demote(ctx context.Context, id string) error {
	return n.changeExistingMember(ctx, id, n.checkRemovable, func(m *Member, timeout time.Duration) raft.Future {
		if !m.Voter {
			return nil
		}
		return n.raft.DemoteVoter(raft.ServerID(id), 0, timeout)
	})
}

// RemoveMember removes a node from the Raft group. It fails with quorum_at_risk if fewer live voters
// than a quorum would remain. If the leader is asked to remove itself, it transfers the leadership and
// returns an Unavailable error; repeat the call on the new leader. Removing a node that is not a member
// does nothing.
func (n *Node) RemoveMember(ctx context.Context, id string) error {
	check := func(all []Member, m *Member) error {
		if m == nil {
			return nil
		}
		return n.checkRemovable(all, m)
	}
	return n.changeMembership(ctx, id, check, func(m *Member, timeout time.Duration) raft.Future {
		if m == nil {
			return nil
		}
		return n.raft.RemoveServer(raft.ServerID(id), 0, timeout)
	})
}

type (
	// memberCheck validates a change of the member m, which is nil if the node is not a member.
	memberCheck = func(all []Member, m *Member) error
	// memberChange starts a change of the member m. It returns nil if there is nothing to do.
	memberChange = func(m *Member, timeout time.Duration) raft.Future
)

// changeExistingMember is like changeMembership but fails with node_not_found if id is not a member.
func (n *Node) changeExistingMember(ctx context.Context, id string, check memberCheck, change memberChange) error {
	return n.changeMembership(ctx, id, func(all []Member, m *Member) error {
		if m == nil {
			return bulkhead.NewError(bulkhead.CodeNodeNotFound, "The cluster has no such member.")
		}
		return check(all, m)
	}, change)
}

// changeMembership validates and performs one membership change on the leader. Concurrent calls are
// serialized.
func (n *Node) changeMembership(ctx context.Context, id string, check memberCheck, change memberChange) error {
	ctx, cancel := n.withProposeTimeout(ctx)
	defer cancel()
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	all, err := n.Members()
	if err != nil {
		return unavailableError(err)
	}
	if leader, self := n.Leader(); !self {
		return notLeaderError(leader)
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
	return n.callRaft(ctx, "change the membership of "+id, func() error {
		if f := change(m, raftTimeout(ctx)); f != nil {
			return f.Error()
		}
		return nil
	})
}

// checkPromotable returns an error unless m is a voter already or has been stable for long enough.
func (n *Node) checkPromotable(_ []Member, m *Member) error {
	if m.Voter || m.Stable {
		return nil
	}
	return bulkhead.NewError(bulkhead.CodeNodeNotStable,
		fmt.Sprintf("The node has not been caught up for %s yet; it is %d entries behind.", n.cfg.StableFor, m.Lag))
}

// checkRemovable returns an error if fewer live voters than a quorum would remain without m. If m is
// this node, it transfers the leadership and returns an Unavailable error.
func (n *Node) checkRemovable(all []Member, m *Member) error {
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
			fmt.Sprintf("Without this node, only %d of %d voters would be alive, which is not a quorum.", alive, voters))
	}
	if m.ID == n.cfg.NodeID {
		n.stepDown()
		return unavailableError(fmt.Errorf("node %s was the leader; repeat the change on the new leader", m.ID))
	}
	return nil
}
