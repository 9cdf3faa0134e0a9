package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// Leader returns the ID of the current leader, or "" if none is known, and reports whether this node is
// the leader. A leader that is partitioned from the others steps down within 250 ms times
// RaftMultiplier.
func (n *Node) Leader() (id string, self bool) {
	_, leader := n.raft.LeaderWithID()
	id = string(leader)
	return id, id == n.cfg.NodeID && n.raft.State() == raft.Leader
}

// LeaderChanged returns a channel that receives a value whenever the leader may have changed. Several
// changes may be coalesced into one value. Call stop to unsubscribe; the channel is never closed.
func (n *Node) LeaderChanged() (changed <-chan struct{}, stop func()) {
	return n.leaderWatchers.subscribe()
}

// observeLeaderLoop counts leader changes and notifies the subscribers of LeaderChanged.
func (n *Node) observeLeaderLoop() {
	seen := make(chan raft.Observation, 64) // dropped observations are harmless: those in the buffer still wake all subscribers
	o := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	n.raft.RegisterObserver(o)
	defer n.raft.DeregisterObserver(o)
	last, _ := n.Leader()
	if last != "" {
		n.leaderChanges.Add(1)
	}
	n.leaderWatchers.notify()
	for {
		select {
		case o := <-seen:
			if id := string(o.Data.(raft.LeaderObservation).LeaderID); id != "" && id != last {
				last = id
				n.leaderChanges.Add(1)
			}
			n.leaderWatchers.notify()
		case <-n.done:
			return
		}
	}
}

// Barrier waits until this node has applied every entry that was committed before the call. It returns
// an Unavailable error if this node is not the leader.
func (n *Node) Barrier(ctx context.Context) error {
	ctx, cancel := n.withProposeTimeout(ctx)
	defer cancel()
	return n.callRaft(ctx, "barrier", func() error { return n.raft.Barrier(raftTimeout(ctx)).Error() })
}

// TransferLeadership hands the leadership to the live voter with the longest log, which takes a few
// milliseconds. It returns an Unavailable error if this node is not the leader or no other voter is
// alive. After any other error, the leadership may or may not have moved.
func (n *Node) TransferLeadership(ctx context.Context) error {
	return n.transferLeadershipToAny(ctx, n.leadershipCandidates)
}

// TransferLeadershipTo is like TransferLeadership but selects the voter id, which must be alive.
func (n *Node) TransferLeadershipTo(ctx context.Context, id string) error {
	return n.transferLeadershipToAny(ctx, func() []string {
		if slices.Contains(n.leadershipCandidates(), id) {
			return []string{id}
		}
		return nil
	})
}

// transferLeadershipToAny tries to transfer the leadership to the first three targets in turn.
func (n *Node) transferLeadershipToAny(ctx context.Context, targets func() []string) error {
	ctx, cancel := n.withProposeTimeout(ctx)
	defer cancel()
	if leader, self := n.Leader(); !self {
		return notLeaderError(leader)
	}
	ids := targets()
	if len(ids) == 0 {
		return unavailableError(errors.New("no other voter is alive"))
	}
	var err error
	for _, id := range ids[:min(len(ids), 3)] {
		err = n.callRaft(ctx, "transfer leadership to "+id, func() error {
			return n.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error()
		})
		if err == nil || ctx.Err() != nil {
			return err
		}
		if _, self := n.Leader(); !self {
			return nil
		}
	}
	return err
}

// leadershipCandidates returns the IDs of the other live voters, ordered by decreasing log length.
func (n *Node) leadershipCandidates() []string {
	type successor struct {
		id   string
		last uint64
	}
	var all []successor
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		id := string(s.ID)
		if p, alive := n.memberContacts.latest(id); alive && s.Suffrage == raft.Voter && id != n.cfg.NodeID {
			all = append(all, successor{id, p.lastIndex})
		}
	}
	slices.SortStableFunc(all, func(a, b successor) int { return cmp.Compare(b.last, a.last) })
	ids := make([]string, len(all))
	for i, s := range all {
		ids[i] = s.id
	}
	return ids
}

// countOtherVoters counts the voters besides this node.
func (n *Node) countOtherVoters() (count int) {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != n.cfg.NodeID {
			count++
		}
	}
	return count
}

// notLeaderError returns the Unavailable error for a call that only the leader can serve.
func notLeaderError(leader string) error {
	if leader == "" {
		return unavailableError(errors.New("the cluster has no leader"))
	}
	return unavailableError(fmt.Errorf("the leader is node %s", leader))
}
