package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/controller"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"

	"go.uber.org/zap"
)

// expulsionCheckInterval is how often a node without a lease checks whether it is still a member.
const expulsionCheckInterval = 5 * time.Second

var errExpelled = errors.New("the other nodes refuse this node: it was removed from the cluster, or its certificate expired " +
	"while it was offline; see docs/operate/disaster-recovery.md")

// openController creates the controller, which acts while this node is the leader, and the agent,
// which holds this node's lease.
func (n *Node) openController() error {
	var err error
	n.controller, err = controller.New(controller.Config{
		Node:       n.cfg.NodeID,
		Raft:       n.cluster,
		Peers:      n.transport,
		Log:        n.log.Named("controller"),
		CA:         func(c state.Cluster) (*ca.CA, error) { return member.OpenCA(n.secretBox, c) },
		ClusterKey: n.keySource.Load,
		AdminToken: n.AdminToken,
		WorkerReserve: command.Capacity{
			MemoryBytes: int64(n.cfg.Worker.MemoryMax),
			CPUMilli:    int64(n.cfg.Worker.CPUQuota) * 10, // the quota is a percentage of a core
		},
	})
	if err != nil {
		return fmt.Errorf("set up the controller: %w", err)
	}

	identity := n.peers.identity
	boot, earlierBoots, err := identity.NextBoot()
	if err != nil {
		return err
	}
	n.disk = &diskMonitor{
		freeBytes:    func() (int64, error) { return freeBytes(n.cfg.DataDir) },
		minFreeBytes: n.minFreeBytes(),
		log:          n.log.Named("disk"),
	}
	n.agent, err = n.controller.NewAgent(controller.AgentConfig{
		Start: command.StartNode{
			ID:        n.cfg.NodeID,
			Addr:      n.cfg.Cluster.Advertise,
			Version:   n.version,
			Level:     state.Level(),
			DiskID:    n.replicas.DiskID(),
			Boot:      boot,
			RaftIndex: n.cluster.OpenedAt(),
			Capacity:  member.Capacity(n.cfg),
			Labels:    n.cfg.Node.Labels,
		},
		EarlierBoots:    earlierBoots,
		Page:            n.leaseSharedMemory,
		KillWorkers:     n.onLeaseLost,
		OnLeaseAcquired: n.onLeaseAcquired,
		IsSoleMember:    n.isSoleMember,
		Reports:         n.reportToLeader,
		Release:         n.releaseTenant,
		DiskFull:        n.disk.isFull,
		Certificate:     identity.Certificate,
		SetIdentity:     identity.Renew,
	})
	if err != nil {
		return fmt.Errorf("set up the node's lease: %w", err)
	}
	n.transport.HandleJoin(n.controller.HandleJoin)
	return nil
}

// runAgent registers this start of the node with the leader and then holds the lease until ctx
// ends. The node fails if the cluster refuses it.
func (n *Node) runAgent(ctx context.Context) {
	if err := n.agent.Register(ctx); err != nil {
		if ctx.Err() == nil {
			n.fail(&exitError{fmt.Errorf("the cluster refuses this node: %w", err), exitExpelled})
		}
		return
	}
	n.agent.Run(ctx)
}

// onLeaseLost kills all workers. Model servers keep running, but are unreachable without workers.
func (n *Node) onLeaseLost() {
	n.peers.hasCurrentMemberList.Store(false)
	n.gpuSliceManager.SetServing(false)
	n.tenants.KillAll()
}

// onLeaseAcquired allows workers to start. The lease holder never calls it concurrently.
func (n *Node) onLeaseAcquired() {
	// Before the node had a lease, its state may have been older than the last key rotation.
	if err := n.checkClusterKey(); err != nil {
		n.fail(err)
		return
	}
	n.peers.hasCurrentMemberList.Store(true)
	n.gpuSliceManager.SetServing(true)
	if err := n.tenants.Resume(); err != nil {
		n.log.Warn("looking for uncommitted receipts failed", zap.Error(err))
	}

	select {
	case <-n.firstLeaseAcquired:
	default:
		close(n.firstLeaseAcquired)
	}
	select {
	case n.leaseAcquired <- struct{}{}:
	default:
	}
}

// recoverUnbilledUsageOfMovedTenants runs until ctx ends. Whenever the node acquires a lease, it starts the workers
// of tenants that ran here and have since moved to other nodes. The replicas of their journals on
// this node may contain requests that are not billed yet.
func (n *Node) recoverUnbilledUsageOfMovedTenants(ctx context.Context) {
	for {
		select {
		case <-n.leaseAcquired:
		case <-ctx.Done():
			return
		}

		ids, err := n.tenants.Uncommitted()
		for _, id := range ids {
			if t, ok := n.view().Tenant(id); !ok || t.Assigned == n.cfg.NodeID {
				continue // Manager.Resume has already started the tenants that are assigned to this node
			}
			_, release, queryErr := n.router.Query(ctx, id)
			if queryErr == nil {
				release()
			}
			err = errors.Join(err, queryErr)
		}
		if err != nil && ctx.Err() == nil {
			n.log.Warn("starting the workers of tenants that ran on this node failed", zap.Error(err))
		}
	}
}

// stopIfRemovedFromCluster stops the node if it was removed from the cluster. The node gets no message
// about that: the other nodes only refuse its connections.
func (n *Node) stopIfRemovedFromCluster(ctx context.Context) {
	ticker := time.NewTicker(expulsionCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if !n.agent.Lease().Held() && n.agent.Expelled(ctx) {
			n.fail(&exitError{errExpelled, exitExpelled})
			return
		}
	}
}

// releaseTenant drains the tenant's worker within timeout, so that the tenant can move.
func (n *Node) releaseTenant(ctx context.Context, tenant bulkhead.TenantID, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return n.tenants.Release(ctx, tenant)
}

// reportToLeader returns the status of the workers and journals on this node, and the names of the
// replicated items that the node is missing; see wire.NodeStatus.
func (n *Node) reportToLeader() (reports []controller.TenantReport, missing []string) {
	byTenant := map[bulkhead.TenantID]*controller.TenantReport{}
	reportOf := func(id bulkhead.TenantID) *controller.TenantReport {
		if byTenant[id] == nil {
			byTenant[id] = &controller.TenantReport{Tenant: id}
		}
		return byTenant[id]
	}

	for _, status := range n.tenants.Statuses() {
		if status.PID != 0 {
			report := reportOf(status.Tenant)
			report.Running = true
			report.InFlight = status.InFlight
			report.CoolingDown = status.TargetsInCooldown()
		} else if reason := status.FailureReason(); reason != "" {
			reportOf(status.Tenant).StartError = reason
		}
	}
	for _, replica := range n.replicas.LocalStatuses() {
		if replica.Incomplete {
			reportOf(replica.Tenant).Repairing = true
		} else if replica.Loaded {
			reportOf(replica.Tenant).Position = &placement.Position{Epoch: replica.Epoch, Seq: replica.Seq}
		}
	}
	for id, damage := range n.damagedJournals() {
		reportOf(id).Damage = damage.Error()
	}
	for _, report := range byTenant {
		reports = append(reports, *report)
	}

	missing = n.blobs.missingFiles()
	for _, id := range n.keyShares.exchange.Missing() {
		missing = append(missing, wire.ShareItem(id))
	}
	slices.Sort(missing)
	return reports, missing
}
