package controller

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/zap"
)

// AgentConfig configures an Agent. All fields but Gained and DiskFull are required.
type AgentConfig struct {
	Start        command.StartNode // how this start of the node registers itself; Boot is random
	EarlierBoots []string          // Boot of the earlier starts that the node's disk knows of

	Page            lease.Deadline // what the workers read
	KillWorkers     func()         // ends all workers at once; when it returns, none is alive
	OnLeaseAcquired func()         // the node may serve again

	// IsSoleMember reports whether the node is the only member; see lease.HolderConfig.
	IsSoleMember func() bool

	// Reports returns a report for every tenant whose worker or copy this node has, and
	// the names of data that the node lacks; see wire.NodeStatus. It is called every two
	// seconds.
	Reports func() (tenants []TenantReport, lacks []string)
	// Release drains the tenant's worker within timeout. Then it keeps the worker from
	// starting on this node until the state assigns the tenant to another one, or 10 s
	// have passed.
	Release func(ctx context.Context, tenant bulkhead.TenantID, timeout time.Duration) error
	// DiskFull reports whether the disk is so full that tenants should move to other
	// nodes. It must return at once, even if the disk hangs. nil = it is never full.
	DiskFull func() bool

	// Certificate returns the node's current certificate, with its key. SetIdentity stores
	// a new one and starts using it.
	Certificate func() *tls.Certificate
	SetIdentity func(chainPEM []byte, key *ecdsa.PrivateKey) error
}

// Agent holds this node's lease and reports to the leader. Its methods may be called
// concurrently.
type Agent struct {
	*Controller
	agent  AgentConfig
	holder *lease.Holder
	deltas deltas

	mu     sync.Mutex
	behind uint64 // index that must be applied before the lease is taken up again
}

// NewAgent returns this node's agent and registers its calls. The agent becomes active
// with Run.
func (s *Controller) NewAgent(cfg AgentConfig) (*Agent, error) {
	if cfg.Page == nil || cfg.KillWorkers == nil || cfg.Reports == nil || cfg.Release == nil || cfg.Certificate == nil || cfg.SetIdentity == nil {
		return nil, errors.New("agent: a part is missing")
	}
	if cfg.Start.ID != s.cfg.Node || cfg.Start.Boot == "" {
		return nil, errors.New("agent: the start is not this node's")
	}
	a := &Agent{Controller: s, agent: cfg, deltas: deltas{read: cfg.Reports}}
	var err error
	a.holder, err = lease.NewHolder(lease.HolderConfig{
		Clock: s.cfg.Clock, Page: cfg.Page, Renew: a.renew, IsSoleMember: cfg.IsSoleMember, Ready: a.caughtUp, OnLost: a.lost, OnAcquired: cfg.OnLeaseAcquired,
	})
	if err != nil {
		return nil, fmt.Errorf("agent: %w", err)
	}
	s.cfg.Peers.HandleCall(callReleaseTenant, handles(a.releaseTenant))
	return a, nil
}

// Lease returns the holder of the node's lease.
func (a *Agent) Lease() *lease.Holder { return a.holder }

// Register registers this start of the node with the leader, without which the node
// gets no lease. If the leader does not answer, since it does not know the node's new address yet,
// Register asks the other members, which pass the registration on to it. It retries until ctx ends.
// If the leader refuses the node, Register returns a *bulkhead.Error of kind Conflict, InvalidRequest, PermissionDenied or
// NotFound: the disk was rolled back (disk_rolled_back), or the node was removed.
func (a *Agent) Register(ctx context.Context) error {
	for {
		leader, _ := a.raft.Leader()
		request, err := startRequest{Start: a.agent.Start, Earlier: a.agent.EarlierBoots}.sign(a.agent.Certificate())
		if err != nil {
			return fmt.Errorf("sign the start of %s: %w", a.cfg.Node, err)
		}
		for _, member := range append([]string{leader}, a.others()...) {
			call, cancel := context.WithTimeout(ctx, callTimeout)
			err = noLeader()
			if member != "" {
				err = a.cfg.Peers.Call(call, member, callStart, request, new(nothing))
			}
			cancel()
			if err == nil {
				return nil
			}
			if final(err) {
				return fmt.Errorf("register the start of %s: %w", a.cfg.Node, err)
			}
		}
		wait(ctx, lookEvery)
		if ctx.Err() != nil {
			return fmt.Errorf("register the start of %s: %w", a.cfg.Node, errors.Join(ctx.Err(), err))
		}
	}
}

// others returns the other members that the state knows.
func (a *Agent) others() (ids []string) {
	for _, n := range a.raft.State().View().Nodes() {
		if n.ID != a.cfg.Node {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Expelled reports whether most other members refuse this node's connections: it was removed
// from the cluster, or its certificate has expired.
func (a *Agent) Expelled(ctx context.Context) bool {
	others, refused := a.others(), 0
	for _, id := range others {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		if errors.Is(a.cfg.Peers.Call(call, id, callStatus, nothing{}, nil), transport.ErrRefused) {
			refused++
		}
		cancel()
	}
	return 2*refused > len(others)
}

func final(err error) bool {
	var e *bulkhead.Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.Kind {
	case bulkhead.Conflict, bulkhead.InvalidRequest, bulkhead.PermissionDenied, bulkhead.NotFound:
		return true
	}
	return false
}

// Run holds the lease and renews the certificate until ctx ends. Then it kills the
// workers, releases the lease and tells the leader, so that others need not wait until
// the lease expires. It may be called once.
func (a *Agent) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { a.followLeader(ctx) })
	loops.Go(func() { a.keepCertificate(ctx) })
	a.holder.Run(ctx)
	loops.Wait()
	goodbye, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := a.callLeader(goodbye, callRelease, release{Boot: a.agent.Start.Boot}, new(nothing)); err != nil {
		a.cfg.Log.Info("goodbye to the leader was not heard; it waits for the lease to run out", zap.Error(err))
	}
}

// followLeader renews the lease as soon as there is a new leader: much of it may have
// passed without one.
func (a *Agent) followLeader(ctx context.Context) {
	changed, stop := a.raft.LeaderChanged()
	defer stop()
	for {
		select {
		case <-changed:
			a.holder.RenewNow()
		case <-ctx.Done():
			return
		}
	}
}

func (a *Agent) lost() {
	a.agent.KillWorkers()
	a.cfg.Log.Error("this node has no lease any more; its workers were ended", zap.NamedError("last_renewal", a.holder.Err()))
}

func (a *Agent) renew(ctx context.Context) error {
	raft := a.raft.Status()
	in := renewal{
		Held: a.holder.Held(), Boot: a.agent.Start.Boot, Receiver: a.agent.Start.DiskID,
		Applied: raft.AppliedIndex, Last: raft.LastIndex, FsyncP99: raft.FsyncP99,
	}
	if a.agent.DiskFull != nil {
		in.DiskFull = a.agent.DiskFull()
	}
	if sums := a.raft.StateChecksums(); len(sums) > 0 {
		in.Sums = sums[len(sums)-1:]
	}
	a.deltas.next(&in)
	var g grant
	if err := a.callLeader(ctx, callRenew, in, &g); err != nil {
		return err
	}
	a.deltas.took(g.Leadership, in)
	a.mu.Lock()
	a.behind = g.Index
	a.mu.Unlock()
	return nil
}

// caughtUp reports whether the state is recent enough to take up the lease. The leader
// checks that too, but it may have granted the lease before the node lost it.
func (a *Agent) caughtUp() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.raft.Status().AppliedIndex >= a.behind
}

// releaseTenant handles the leader's request to release a tenant. It refuses other
// callers.
func (a *Agent) releaseTenant(ctx context.Context, peer string, in releaseTenant) (any, error) {
	if leader, _ := a.raft.Leader(); leader != peer {
		return nil, bulkhead.NewError(bulkhead.CodeNotLeader, "Only the leader moves tenants.")
	}
	if t, ok := a.raft.State().View().Tenant(in.Tenant); ok && t.Assigned != a.cfg.Node {
		return nothing{}, nil
	}
	if err := a.agent.Release(ctx, in.Tenant, in.Timeout); err != nil {
		return nil, fmt.Errorf("let tenant %s go: %w", in.Tenant, err)
	}
	return nothing{}, nil
}

// keepCertificate renews the certificate when a third of its lifetime is left.
func (a *Agent) keepCertificate(ctx context.Context) {
	const look, retry = time.Hour, time.Minute
	for ctx.Err() == nil {
		left := time.Until(ca.RenewAt(a.agent.Certificate().Leaf))
		if left > 0 {
			wait(ctx, min(left, look)) // the wall clock may be set meanwhile
			continue
		}
		if err := a.renewCertificate(ctx); err != nil {
			a.cfg.Log.Warn("renew the node's certificate", zap.Error(err))
			wait(ctx, retry)
		}
	}
}

func (a *Agent) renewCertificate(ctx context.Context) error {
	key, err := ca.NewKey()
	if err != nil {
		return err
	}
	csr, err := ca.NewCSR(key)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var out signed
	if err := a.callLeader(ctx, callSign, signRequest{CSR: csr}, &out); err != nil {
		return err
	}
	if err := a.agent.SetIdentity(out.Chain, key); err != nil {
		return fmt.Errorf("take up the new certificate: %w", err)
	}
	return nil
}
