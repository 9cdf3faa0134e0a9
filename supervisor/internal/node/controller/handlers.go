package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

func (c *Controller) registerHandlers() {
	c.cfg.Peers.HandleCall(callRenewLease, jsonHandler(c.handleRenewLease))
	c.cfg.Peers.HandleCall(callReleaseLease, jsonHandler(c.handleReleaseLease))
	c.cfg.Peers.HandleCall(callLeaseExpiry, jsonHandler(c.handleLeaseExpiry))
	c.cfg.Peers.HandleCall(callRegisterStart, jsonHandler(c.handleRegisterStart))
	c.cfg.Peers.HandleCall(callSignCertificate, jsonHandler(c.handleSignCertificate))
	c.cfg.Peers.HandleCall(callStatus, jsonHandler(c.handleStatus))
}

// handleRenewLease grants a lease to the calling node and stores its reports. It does no I/O.
func (c *Controller) handleRenewLease(_ context.Context, peer string, req renewLeaseRequest) (any, error) {
	now := c.cfg.Clock.Now()
	l := c.currentTerm.Load()
	if l == nil {
		return nil, notLeaderError()
	}
	node, isMember := c.raft.State().View().Node(peer)
	if !isMember {
		return nil, notMemberError()
	}
	if node.Boot != req.Boot || node.DiskID != req.DiskID {
		return nil, bulkhead.NewError(bulkhead.CodeNodeNotStarted, "The node has not registered since it was last started.")
	}

	// Use the end of the log, not the commit index: a new leader's commit index may not cover
	// all entries that its predecessor committed.
	lastIndex := c.raft.Status().LastIndex
	if !l.isNodeCaughtUpForLease(peer, req, lastIndex) {
		return nil, bulkhead.NewError(bulkhead.CodeNodeBehind, "The node has not caught up with the cluster yet.")
	}
	if !l.leases.RecordRenewal(peer, req.Boot, now) {
		return nil, notLeaderError()
	}

	l.reports.record(peer, l.id, req)
	if req.TermID != l.id {
		c.StateChanged() // first renewal in this term: the node can take tenants now
	}
	if diverged := l.reports.compareChecksums(peer, req.Checksums, c.raft.StateChecksums()); len(diverged) > 0 {
		c.cfg.Log.Error("a node's state differs from the leader's; one of them applied the log incorrectly",
			zap.String("peer", peer), zap.Strings("sections", diverged))
	}
	return renewLeaseResponse{TermID: l.id, Index: lastIndex}, nil
}

// isNodeCaughtUpForLease reports whether a node's state is recent enough for a lease. Changes such as key
// revocations do not wait for a node without a lease. Such a node must therefore first apply the log
// up to the index that was the last at the time of its first request. Until then it counts as
// down, and its tenants are moved.
func (l *leaderTerm) isNodeCaughtUpForLease(node string, req renewLeaseRequest, lastIndex uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !req.HoldsLease {
		required, ok := l.requiredRaftIndexByNode[node]
		if !ok {
			required = lastIndex
			l.requiredRaftIndexByNode[node] = required
		}
		if req.AppliedIndex < required {
			return false
		}
	}
	delete(l.requiredRaftIndexByNode, node)
	return true
}

// handleReleaseLease ends the lease of a node that is shutting down and has stopped its workers.
func (c *Controller) handleReleaseLease(_ context.Context, peer string, req releaseLeaseRequest) (any, error) {
	l := c.currentTerm.Load()
	if l == nil {
		return nil, notLeaderError()
	}
	l.leases.Release(peer, req.Boot)
	l.nodeStoppedSinceRaftIndexesSaved.Store(true)
	return emptyMessage{}, nil
}

// handleLeaseExpiry reports whether a node's lease has certainly expired. The caller then assumes
// that the node serves no requests with a stale state, so the leadership is confirmed first.
func (c *Controller) handleLeaseExpiry(ctx context.Context, _ string, req leaseExpiryRequest) (any, error) {
	l := c.currentTerm.Load()
	if l == nil {
		return nil, notLeaderError()
	}
	if _, ok := c.raft.State().View().Node(req.Node); !ok {
		return nil, bulkhead.NewError(bulkhead.CodeNodeUnknown, "The cluster has no such node.")
	}

	now := c.cfg.Clock.Now()
	expiresAt, ok := l.leases.ExpiresAt(req.Node)
	if !ok || l.hasStalled(now) {
		return nil, notLeaderError()
	}
	if err := l.confirmLeadership(ctx); err != nil {
		return nil, notLeaderError()
	}
	return leaseExpiryResponse{Expired: now >= expiresAt, Remaining: max(0, expiresAt-now)}, nil
}

// handleRegisterStart proposes the StartNode command on behalf of a starting node. It rejects a node whose
// disk has no record of the node's latest registered start: that disk was restored from an older
// copy and is missing acknowledged records.
func (c *Controller) handleRegisterStart(ctx context.Context, peer string, req registerStartRequest) (any, error) {
	forwarded := req.Start.ID != peer

	// Only the leader's state is certain to contain the latest start.
	if leader, _ := c.raft.Leader(); leader != c.cfg.Node {
		if forwarded {
			return nil, notLeaderError() // a request is forwarded to the leader at most once, to prevent loops
		}
		return emptyMessage{}, c.callLeader(ctx, callRegisterStart, req, new(emptyMessage))
	}

	if forwarded {
		cluster, _ := c.raft.State().View().Cluster()
		verified, err := req.verify(cluster)
		if err != nil {
			return nil, bulkhead.NewError(bulkhead.CodeWrongNode, "A node may register only itself.").WithCause(err)
		}
		req = verified
	}

	node, _ := c.raft.State().View().Node(req.Start.ID)
	diskHasLatestBoot := node.Boot == "" || node.Boot == req.Start.Boot || slices.Contains(req.EarlierBoots, node.Boot)
	if !diskHasLatestBoot {
		return nil, bulkhead.NewError(bulkhead.CodeDiskRolledBack, fmt.Sprintf(
			"The disk of node %q has no record of the node's latest start, so it was restored from a copy. "+
				"Remove the node and join it with an empty data directory.", req.Start.ID))
	}

	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if _, err := c.raft.Propose(ctx, &req.Start); err != nil {
		return nil, err
	}
	return emptyMessage{}, nil
}

// handleSignCertificate issues a new certificate to the calling node.
func (c *Controller) handleSignCertificate(_ context.Context, peer string, req signCertificateRequest) (any, error) {
	view := c.raft.State().View()
	if _, ok := view.Node(peer); !ok {
		return nil, notMemberError()
	}
	cluster, ok := view.Cluster()
	if !ok {
		return nil, notLeaderError()
	}
	chain, err := c.signer.sign(cluster, req.CSR, peer)
	if err != nil {
		return nil, err
	}
	return signCertificateResponse{Chain: chain}, nil
}

// WaitLeaseExpired blocks until the node's lease has certainly expired, so that it serves no
// requests, or until the node is no longer a member. The node may acquire a new lease later.
// WaitLeaseExpired can be called on any node. It returns an error if ctx is canceled first.
func (c *Controller) WaitLeaseExpired(ctx context.Context, node string) error {
	for {
		var resp leaseExpiryResponse
		callCtx, cancel := context.WithTimeout(ctx, peerCallTimeout)
		err := c.callLeader(callCtx, callLeaseExpiry, leaseExpiryRequest{Node: node}, &resp)
		cancel()
		expired := err == nil && resp.Expired
		if expired || hasCode(err, bulkhead.CodeNodeUnknown) {
			return nil
		}

		sleep(ctx, min(max(resp.Remaining, pollInterval), time.Second))
		if ctx.Err() != nil {
			return fmt.Errorf("wait for the lease of %s to expire: %w", node, errors.Join(ctx.Err(), err))
		}
	}
}
