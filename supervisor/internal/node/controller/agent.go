package controller

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/zap"
)

// AgentConfig configures an Agent. EarlierBoots, OnLeaseAcquired, IsSoleMember and DiskFull are
// optional.
type AgentConfig struct {
	// Start is the command that registers this run of the node. Its boot ID is random.
	Start command.StartNode
	// EarlierBoots lists the random IDs of this node's earlier starts, as recorded on its disk. The leader
	// uses them to detect a disk that was restored from a backup.
	EarlierBoots []string

	// Page publishes the lease deadline to the workers through shared memory.
	Page lease.Deadline
	// KillWorkers is called when the lease is lost. It must return only after all workers have exited.
	KillWorkers func()
	// OnLeaseAcquired is called when the node obtains a lease and may serve requests again.
	OnLeaseAcquired func()
	// IsSoleMember reports whether this node is the only member of the cluster; see lease.HolderConfig.
	IsSoleMember func() bool

	// Reports returns a report for every tenant that has a worker or a journal replica on this
	// node, and the names of the replicated files and secrets that are missing on the node (see
	// wire.NodeStatus). It is called every two seconds.
	Reports func() (tenants []TenantReport, missing []string)
	// Release drains the tenant's worker within timeout. It then prevents the worker from starting
	// on this node until the tenant is assigned to another node or 10 seconds have passed.
	Release func(ctx context.Context, tenant bulkhead.TenantID, timeout time.Duration) error
	// DiskFull reports whether the disk is so full that tenants should move to other nodes. It must
	// not block, even if the disk hangs.
	DiskFull func() bool

	// Certificate returns the node's current certificate and private key.
	Certificate func() *tls.Certificate
	// SetIdentity stores a renewed certificate and starts using it.
	SetIdentity func(chainPEM []byte, key *ecdsa.PrivateKey) error
}

// Agent keeps renewing this node's lease, the time-limited permission to serve requests, and reports the
// node's status to the cluster leader. It is safe for concurrent use.
type Agent struct {
	*Controller
	agentCfg      AgentConfig
	leaseHolder   *lease.Holder
	tenantReports reportTracker
	shutdown      <-chan struct{} // closed when the context of Run is canceled

	// minRaftIndexForLease is the Raft index that the node must apply before it reacquires a lost lease.
	minRaftIndexForLease atomic.Uint64
}

// NewAgent returns this node's agent and registers its call handlers. Call Run to start it.
func (c *Controller) NewAgent(cfg AgentConfig) (*Agent, error) {
	switch {
	case cfg.Page == nil, cfg.KillWorkers == nil, cfg.Reports == nil, cfg.Release == nil, cfg.Certificate == nil, cfg.SetIdentity == nil:
		return nil, errors.New("agent: a required configuration field is missing")
	case cfg.Start.ID != c.cfg.Node, cfg.Start.Boot == "":
		return nil, errors.New("agent: Start must have this node's ID and a boot ID")
	}

	a := &Agent{Controller: c, agentCfg: cfg, tenantReports: reportTracker{collect: cfg.Reports}}
	var err error
	a.leaseHolder, err = lease.NewHolder(lease.HolderConfig{
		Clock:        c.cfg.Clock,
		Page:         cfg.Page,
		Renew:        a.renewLease,
		IsSoleMember: cfg.IsSoleMember,
		Ready:        a.isCaughtUpWithRaftLog,
		OnLost:       a.onLeaseLost,
		OnAcquired:   cfg.OnLeaseAcquired,
	})
	if err != nil {
		return nil, fmt.Errorf("agent: %w", err)
	}
	c.cfg.Peers.HandleCall(callReleaseTenant, jsonHandler(a.handleReleaseTenant))
	return a, nil
}

// Lease returns the object that tracks this node's lease, its time-limited permission to serve requests.
func (a *Agent) Lease() *lease.Holder { return a.leaseHolder }

// Register registers this run of the node with the leader, which is a precondition for a lease.
// The leader may be unreachable because the node's address has changed, so Register also tries the
// other members, which forward the request. It retries until ctx is canceled.
//
// If the leader rejects the node, for example because its disk was rolled back or it was removed,
// Register returns a *bulkhead.Error of kind Conflict, InvalidRequest, PermissionDenied or NotFound.
func (a *Agent) Register(ctx context.Context) error {
	for {
		leader, _ := a.raft.Leader()
		unsigned := registerStartRequest{Start: a.agentCfg.Start, EarlierBoots: a.agentCfg.EarlierBoots}
		req, err := unsigned.sign(a.agentCfg.Certificate())
		if err != nil {
			return fmt.Errorf("sign the start of %s: %w", a.cfg.Node, err)
		}

		for _, member := range append([]string{leader}, a.otherMembers()...) {
			err = a.registerStartViaMember(ctx, member, req)
			if err == nil {
				return nil
			}
			if isPermanentRejection(err) {
				return fmt.Errorf("register the start of %s: %w", a.cfg.Node, err)
			}
		}

		sleep(ctx, pollInterval)
		if ctx.Err() != nil {
			return fmt.Errorf("register the start of %s: %w", a.cfg.Node, errors.Join(ctx.Err(), err))
		}
	}
}

// registerStartViaMember sends the registration to one member. member is empty if the request is meant for
// the leader and no leader is known.
func (a *Agent) registerStartViaMember(ctx context.Context, member string, req registerStartRequest) error {
	if member == "" {
		return noLeaderError()
	}
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	return a.cfg.Peers.Call(ctx, member, callRegisterStart, req, new(emptyMessage))
}

// otherMembers returns the IDs of all cluster members except this node.
func (a *Agent) otherMembers() []string {
	var ids []string
	for _, node := range a.raft.State().View().Nodes() {
		if node.ID != a.cfg.Node {
			ids = append(ids, node.ID)
		}
	}
	return ids
}

// Expelled reports whether a majority of the other members refuse this node's connections, which
// means that it was removed from the cluster or that its certificate has expired.
func (a *Agent) Expelled(ctx context.Context) bool {
	others := a.otherMembers()
	refusals := 0
	for _, id := range others {
		callCtx, cancel := context.WithTimeout(ctx, peerCallTimeout)
		err := a.cfg.Peers.Call(callCtx, id, callStatus, emptyMessage{}, nil)
		cancel()
		if errors.Is(err, transport.ErrRefused) {
			refusals++
		}
	}
	return 2*refusals > len(others)
}

// isPermanentRejection reports whether err is a rejection that a retry cannot fix.
func isPermanentRejection(err error) bool {
	var apiErr *bulkhead.Error
	if !errors.As(err, &apiErr) {
		return false
	}
	switch apiErr.Kind {
	case bulkhead.Conflict, bulkhead.InvalidRequest, bulkhead.PermissionDenied, bulkhead.NotFound:
		return true
	}
	return false
}

// Run holds the lease and renews the certificate until ctx is canceled. It then kills the workers
// and returns the lease to the leader, so that failover does not have to wait for the lease to
// expire. It must be called at most once.
func (a *Agent) Run(ctx context.Context) {
	a.shutdown = ctx.Done()
	var loops sync.WaitGroup
	loops.Go(func() { a.renewOnLeaderChange(ctx) })
	loops.Go(func() { a.runCertificateRenewal(ctx) })
	a.leaseHolder.Run(ctx)
	loops.Wait()

	if len(a.otherMembers()) == 0 {
		return // no other node could take over the tenants, so the lease need not be returned
	}
	releaseCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	err := a.callLeader(releaseCtx, callReleaseLease, releaseLeaseRequest{Boot: a.agentCfg.Start.Boot}, new(emptyMessage))
	if err != nil {
		a.cfg.Log.Info("failed to return the lease; the leader will wait for it to expire", zap.Error(err))
	}
}

// renewOnLeaderChange renews the lease as soon as a new leader is elected, because much of the
// lease may have elapsed during the election.
func (a *Agent) renewOnLeaderChange(ctx context.Context) {
	changed, stop := a.raft.LeaderChanged()
	defer stop()
	for {
		select {
		case <-changed:
			a.leaseHolder.RenewNow()
		case <-ctx.Done():
			return
		}
	}
}

func (a *Agent) onLeaseLost() {
	a.agentCfg.KillWorkers()
	select {
	case <-a.shutdown: // giving up the lease is part of a normal shutdown
	default:
		a.cfg.Log.Error("this node lost its lease; its workers were killed", zap.NamedError("last_renewal", a.leaseHolder.Err()))
	}
}

// renewLease sends one renewal, with the node's status, to the leader.
func (a *Agent) renewLease(ctx context.Context) error {
	raft := a.raft.Status()
	req := renewLeaseRequest{
		Boot:         a.agentCfg.Start.Boot,
		DiskID:       a.agentCfg.Start.DiskID,
		HoldsLease:   a.leaseHolder.Held(),
		AppliedIndex: raft.AppliedIndex,
		LastIndex:    raft.LastIndex,
		FsyncP99:     raft.FsyncP99,
	}
	if a.agentCfg.DiskFull != nil {
		req.DiskFull = a.agentCfg.DiskFull()
	}
	if checksums := a.raft.StateChecksums(); len(checksums) > 0 {
		req.Checksums = checksums[len(checksums)-1:]
	}
	a.tenantReports.addChangedReports(&req)

	var resp renewLeaseResponse
	if err := a.callLeader(ctx, callRenewLease, req, &resp); err != nil {
		return err
	}
	a.tenantReports.acknowledge(resp.TermID, req)
	a.minRaftIndexForLease.Store(resp.Index)
	return nil
}

// isCaughtUpWithRaftLog reports whether the local state is recent enough to reacquire the lease. The leader
// checks this too, but it may have granted the renewal before the node lost the lease.
func (a *Agent) isCaughtUpWithRaftLog() bool {
	return a.raft.Status().AppliedIndex >= a.minRaftIndexForLease.Load()
}

// handleReleaseTenant stops a tenant's worker for a planned move. Only the leader may call it.
func (a *Agent) handleReleaseTenant(ctx context.Context, peer string, req releaseTenantRequest) (any, error) {
	if leader, _ := a.raft.Leader(); leader != peer {
		return nil, bulkhead.NewError(bulkhead.CodeNotLeader, "Only the leader can move tenants.")
	}
	if tenant, ok := a.raft.State().View().Tenant(req.Tenant); ok && tenant.Assigned != a.cfg.Node {
		return emptyMessage{}, nil
	}
	if err := a.agentCfg.Release(ctx, req.Tenant, req.Timeout); err != nil {
		return nil, fmt.Errorf("release tenant %s: %w", req.Tenant, err)
	}
	return emptyMessage{}, nil
}

// runCertificateRenewal renews the node's certificate whenever a third of its lifetime is left.
func (a *Agent) runCertificateRenewal(ctx context.Context) {
	const (
		maxSleep   = time.Hour // the wall clock may be adjusted during the sleep
		retryDelay = time.Minute
	)
	for ctx.Err() == nil {
		untilRenewal := time.Until(ca.RenewAt(a.agentCfg.Certificate().Leaf))
		if untilRenewal > 0 {
			sleep(ctx, min(untilRenewal, maxSleep))
			continue
		}
		if err := a.renewCertificate(ctx); err != nil {
			a.cfg.Log.Warn("failed to renew the node's certificate", zap.Error(err))
			sleep(ctx, retryDelay)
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

	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	var resp signCertificateResponse
	if err := a.callLeader(ctx, callSignCertificate, signCertificateRequest{CSR: csr}, &resp); err != nil {
		return err
	}
	if err := a.agentCfg.SetIdentity(resp.Chain, key); err != nil {
		return fmt.Errorf("install the new certificate: %w", err)
	}
	return nil
}
