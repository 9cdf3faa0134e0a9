package controller

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// Now implements lease.Clock.
func (n *fakeNode) Now() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.startedAt) + n.clockSkew
}

func (n *fakeNode) SetDeadline(ns int64) { n.withLock(func() { n.leaseDeadlineNanos = ns }) }

func (n *fakeNode) killWorkers() { n.withLock(func() { n.workerKillCount++ }) }

func (n *fakeNode) cert() *tls.Certificate {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.certificate
}

func (n *fakeNode) setIdentity(chain []byte, key *ecdsa.PrivateKey) error {
	identity, err := ca.Identity(chain, key)
	if err != nil {
		return err
	}
	n.withLock(func() { n.certificate = identity })
	return nil
}

func (n *fakeNode) reports() (list []TenantReport, missing []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range n.state.View().AssignedTo(n.id) {
		t, _ := n.state.View().Tenant(id)
		list = append(list, TenantReport{Tenant: id, Running: true, InFlight: n.inFlightRequests[id], Position: &placement.Position{Epoch: t.Epoch, Seq: 7}})
	}
	return list, slices.Clone(n.missingReplicatedItems)
}

func (n *fakeNode) diskFull() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.diskIsFull
}

func (n *fakeNode) releaseWorker(ctx context.Context, tenant bulkhead.TenantID, _ time.Duration) error {
	n.withLock(func() {
		n.tenantReleasesInProgress++
		if n.tenantReleasesInProgress > 1 {
			n.t.Error("two tenants are moved at once")
		}
	})
	defer n.withLock(func() { n.tenantReleasesInProgress-- })
	select {
	case <-time.After(n.tenantReleaseDelay):
		n.withLock(func() { n.releasedTenants[tenant] = true })
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// canReach reports whether one node can currently call another. The caller must hold f.mu.
func (f *fakeCluster) canReach(from, to string) bool {
	caller, callee := f.nodes[from], f.nodes[to]
	if caller == nil || callee == nil || caller.down || callee.down {
		return false
	}
	connected := !caller.partitioned && !callee.partitioned
	return from == to || connected
}

func (n *fakeNode) Call(ctx context.Context, node, method string, in, out any) error {
	raw, err := json.Marshal(in)
	if err != nil {
		return err
	}
	n.mu.Lock()
	reachable := n.canReach(n.id, node)
	var h callHandler
	if reachable {
		h = n.nodes[node].handlers[method]
	}
	n.mu.Unlock()
	if h == nil {
		<-ctx.Done() // the request is lost, so the call times out
		return bulkhead.NewError(bulkhead.CodeNoResponse, "A node did not answer.").WithCause(ctx.Err())
	}
	answer := make(chan error, 1)
	go func() {
		a, err := h(ctx, n.id, raw)
		if err == nil {
			raw, err = json.Marshal(a)
		}
		answer <- err
	}()
	select {
	case err = <-answer:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("call %s: %w", method, err)
	}
	n.mu.Lock()
	reachable = n.canReach(n.id, node)
	n.mu.Unlock()
	if !reachable {
		<-ctx.Done()
		return ctx.Err()
	}
	return json.Unmarshal(raw, out)
}

func (n *fakeNode) HandleCall(method string, h callHandler) {
	n.withLock(func() { n.handlers[method] = h })
}
func (n *fakeNode) Disconnect(node string) {
	n.withLock(func() { n.disconnectedPeers = append(n.disconnectedPeers, node) })
}

func (n *fakeNode) Leader() (string, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leader == n.id {
		return n.id, true
	}
	if n.leader == "" || !n.canReach(n.id, n.leader) {
		return "", false
	}
	return n.leader, false
}

func (n *fakeNode) LeaderChanged() (<-chan struct{}, func()) {
	w := make(chan struct{}, 1)
	n.withLock(func() { n.leaderWatchers = append(n.leaderWatchers, w) })
	return w, func() {}
}

func (n *fakeNode) checkLeadership() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leader != n.id || n.down || n.partitioned {
		return errors.New("no majority confirms this node as the leader")
	}
	return nil
}

func (n *fakeNode) VerifyLeader(context.Context) error { return n.checkLeadership() }
func (n *fakeNode) Barrier(context.Context) error      { return n.checkLeadership() }

func (n *fakeNode) TransferLeadership(context.Context) error {
	for _, id := range n.nodeIDs() {
		if id != n.id {
			n.elect(id)
			return nil
		}
	}
	return errors.New("no other node")
}

func (n *fakeNode) Propose(ctx context.Context, cmd command.Command) (any, error) {
	n.mu.Lock()
	blocked := n.raftLogBlocked
	n.mu.Unlock()
	if blocked {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.apply(cmd)
}

func (n *fakeNode) ProposeAsLeader(ctx context.Context, cmd command.Command) (any, error) {
	if err := n.checkLeadership(); err != nil {
		return nil, err
	}
	return n.Propose(ctx, cmd)
}

func (n *fakeNode) WaitApplied(context.Context, uint64) error { return nil }
func (n *fakeNode) State() *state.State                       { return n.state }

func (n *fakeNode) StateChecksums() []state.Checksums {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.checksums
}

func (n *fakeNode) Status() cluster.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cluster.Status{
		NodeID: n.id, Leader: n.leader, Term: n.term, LastIndex: n.raftIndex, CommitIndex: n.raftIndex, AppliedIndex: n.raftIndex - min(n.raftIndex, n.unappliedEntries),
		FsyncP99: 3 * time.Millisecond, Members: n.members, Voters: len(n.members), FailureTolerance: 1,
	}
}

func (n *fakeNode) Members() ([]cluster.Member, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.members), nil
}

func (n *fakeNode) AddNonvoter(_ context.Context, id string) error {
	n.withLock(func() {
		n.membershipChanges = append(n.membershipChanges, "add "+id)
		n.members = append(n.members, cluster.Member{ID: id})
	})
	return nil
}

func (n *fakeNode) Promote(_ context.Context, id string) error {
	n.withLock(func() {
		n.membershipChanges = append(n.membershipChanges, "promote "+id)
		for i := range n.members {
			n.members[i].Voter = n.members[i].Voter || n.members[i].ID == id
		}
	})
	return nil
}

func (n *fakeNode) RemoveMember(_ context.Context, id string) error {
	n.withLock(func() {
		n.membershipChanges = append(n.membershipChanges, "remove "+id)
		n.members = slices.DeleteFunc(n.members, func(m cluster.Member) bool { return m.ID == id })
	})
	return nil
}
