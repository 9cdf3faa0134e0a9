package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

func (s *Controller) register() {
	s.cfg.Peers.HandleCall(callRenew, handles(s.renew))
	s.cfg.Peers.HandleCall(callRelease, handles(s.release))
	s.cfg.Peers.HandleCall(callExpired, handles(s.expired))
	s.cfg.Peers.HandleCall(callStart, handles(s.startNode))
	s.cfg.Peers.HandleCall(callSign, handles(s.sign))
	s.cfg.Peers.HandleCall(callStatus, handles(s.answerStatus))
}

// renew grants a lease from memory. It reads the clock first, so that any delay only
// makes the leader wait longer for the lease to expire.
func (s *Controller) renew(_ context.Context, peer string, in renewal) (any, error) {
	now := s.cfg.Clock.Now()
	l := s.present.Load()
	if l == nil {
		return nil, notLeading()
	}
	n, ok := s.raft.State().View().Node(peer)
	switch {
	case !ok:
		return nil, &bulkhead.Error{Kind: bulkhead.PermissionDenied, Code: bulkhead.CodeNodeUnknown, Message: "The node is not a member of the cluster."}
	case n.Boot != in.Boot || n.DiskID != in.Receiver:
		return nil, bulkhead.NewError(bulkhead.CodeNodeNotStarted, "The node has not registered since it was last started.")
	}
	// Use the end of the log, not the commit index: a new leader does not yet know
	// everything that its predecessor committed.
	last := s.raft.Status().LastIndex
	if !l.caughtUp(peer, in, last) {
		return nil, bulkhead.NewError(bulkhead.CodeNodeBehind, "The node has not caught up with the cluster yet.")
	}
	if !l.table.RecordRenewal(peer, in.Boot, now) {
		return nil, notLeading()
	}
	l.reports.take(peer, l.id, in)
	if in.Leadership != l.id {
		s.StateChanged() // first renewal in this term: the node can take tenants now
	}
	if differs := l.reports.compare(peer, in.Sums, s.raft.StateChecksums()); len(differs) > 0 {
		s.cfg.Log.Error("a node's state differs from the leader's: one of the two has not done what the log says",
			zap.String("peer", peer), zap.Strings("sections", differs))
	}
	return grant{Leadership: l.id, Index: last}, nil
}

// caughtUp reports whether a node may get a lease. While it had none, changes such as
// revoked keys did not wait for it. So it must first apply the log up to the end that
// the log had at its first request. Until then it counts as gone, and its tenants are
// moved.
func (l *leadership) caughtUp(node string, in renewal, last uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !in.Held {
		want, asked := l.catchUp[node]
		if !asked {
			want = last
			l.catchUp[node] = want
		}
		if in.Applied < want {
			return false
		}
	}
	delete(l.catchUp, node)
	return true
}

func (s *Controller) release(_ context.Context, peer string, in release) (any, error) {
	l := s.present.Load()
	if l == nil {
		return nil, notLeading()
	}
	l.table.Release(peer, in.Boot)
	l.goodbye.Store(true)
	return nothing{}, nil
}

// expired reports whether a node surely holds no lease. The caller relies on it for a
// change that the node may not know. So the leader confirms first that it still leads.
func (s *Controller) expired(ctx context.Context, _ string, in expiredQuestion) (any, error) {
	l := s.present.Load()
	if l == nil {
		return nil, notLeading()
	}
	if _, ok := s.raft.State().View().Node(in.Node); !ok {
		return nil, bulkhead.NewError(bulkhead.CodeNodeUnknown, "The cluster has no such node.")
	}
	now := s.cfg.Clock.Now()
	at, ok := l.table.ExpiresAt(in.Node)
	if !ok || l.stoodStill(now) {
		return nil, notLeading()
	}
	if err := l.confirm(ctx); err != nil {
		return nil, notLeading()
	}
	return expiredAnswer{Gone: now >= at, Wait: max(0, at-now)}, nil
}

// startNode registers the start of a node, which cannot do so itself before it is
// admitted. It refuses a node whose disk does not know the node's latest start: the
// disk was restored from an older copy and lacks acknowledged records.
func (s *Controller) startNode(ctx context.Context, peer string, in startRequest) (any, error) {
	if leader, _ := s.raft.Leader(); leader != s.cfg.Node { // only the leader surely knows the latest start
		if in.Start.ID != peer {
			return nil, notLeading() // it was passed on already
		}
		return nothing{}, s.callLeader(ctx, callStart, in, new(nothing))
	}
	if in.Start.ID != peer {
		c, _ := s.raft.State().View().Cluster()
		own, err := in.proven(c)
		if err != nil {
			return nil, bulkhead.NewError(bulkhead.CodeWrongNode, "A node may register only itself.").WithCause(err)
		}
		in, peer = own, own.Start.ID
	}
	n, _ := s.raft.State().View().Node(peer)
	if n.Boot != "" && n.Boot != in.Start.Boot && !slices.Contains(in.Earlier, n.Boot) {
		return nil, bulkhead.NewError(bulkhead.CodeDiskRolledBack, "The disk of node "+strconv.Quote(peer)+
			" does not know of the node's latest start: it was restored from a copy. Remove the node and join it with an empty data directory.")
	}
	ctx, cancel := context.WithTimeout(ctx, proposeFor)
	defer cancel()
	if _, err := s.raft.Propose(ctx, &in.Start); err != nil {
		return nil, err
	}
	return nothing{}, nil
}

func (s *Controller) sign(_ context.Context, peer string, in signRequest) (any, error) {
	if _, ok := s.raft.State().View().Node(peer); !ok {
		return nil, &bulkhead.Error{Kind: bulkhead.PermissionDenied, Code: bulkhead.CodeNodeUnknown, Message: "The node is not a member of the cluster."}
	}
	c, ok := s.raft.State().View().Cluster()
	if !ok {
		return nil, notLeading()
	}
	chain, err := s.signing.sign(c, in.CSR, peer)
	if err != nil {
		return nil, err
	}
	return signed{Chain: chain}, nil
}

// WaitLeaseExpired returns nil once the node surely holds no lease, so that it serves nobody,
// or is no longer a member. The node may get a new lease later. WaitLeaseExpired works on every
// node. It returns an error when ctx ends.
func (s *Controller) WaitLeaseExpired(ctx context.Context, node string) error {
	for {
		var a expiredAnswer
		call, cancel := context.WithTimeout(ctx, callTimeout)
		err := s.callLeader(call, callExpired, expiredQuestion{Node: node}, &a)
		cancel()
		var e *bulkhead.Error
		if err == nil && a.Gone || errors.As(err, &e) && e.Code == bulkhead.CodeNodeUnknown {
			return nil
		}
		wait(ctx, min(max(a.Wait, lookEvery), time.Second))
		if ctx.Err() != nil {
			return fmt.Errorf("wait for the end of the lease of %s: %w", node, errors.Join(ctx.Err(), err))
		}
	}
}
