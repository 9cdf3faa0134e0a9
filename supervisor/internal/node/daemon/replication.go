package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/replica"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"

	"go.uber.org/zap"
)

// journalScrubInterval is the pause between two verifications of all journals on this node.
const journalScrubInterval = time.Hour

// openReplicaStore opens this node's replicas of journals, and the shared memory from which its workers read
// when the node's lease expires.
func (n *Node) openReplicaStore() error {
	cfg := member.ReplicaStoreConfig(n.cfg)
	cfg.Log = n.log.Named("replica")
	cfg.Fence = n.fenceWorker
	cfg.Open = func(ctx context.Context, node string) (net.Conn, error) {
		return n.streams.Open(ctx, node, replicationStreamName)
	}

	var err error
	n.replicas, err = replica.OpenStore(cfg)
	if errors.Is(err, replica.ErrBusy) {
		return fmt.Errorf("another node is already running with the data directory %s; stop it or use another directory", n.cfg.DataDir)
	}
	if err != nil {
		return err
	}
	n.onClose(func() {
		if err := n.replicas.Close(); err != nil {
			n.log.Error("closing the replica store failed", zap.Error(err))
		}
	})

	n.leaseSharedMemory, err = lease.NewPage()
	if err != nil {
		return err
	}
	n.onClose(func() { n.leaseSharedMemory.Close() })
	return nil
}

// fenceWorker stops the tenant's worker on this node if its epoch is older than epoch, which began
// on another node. It first waits until this node's state has reached that epoch. If the tenant has
// started a new journal by then, the files of the old journal are deleted, and deleted is true.
func (n *Node) fenceWorker(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) (deleted bool, err error) {
	changed, stop := n.cluster.Watch()
	defer stop()
	for {
		if t, ok := n.view().Tenant(tenant); ok && t.Epoch >= epoch {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false, fmt.Errorf("wait for epoch %d of %s: %w", epoch, tenant, ctx.Err())
		}
	}

	if err := n.tenants.Fence(ctx, tenant, epoch); err != nil {
		return false, err
	}
	return n.tenants.PrepareDir(tenant)
}

// isJournalReplicated reports whether the tenant's journal goes through the replica store. It does not
// while the cluster's only member has the only replica: the worker's own fsync is a quorum then, and
// passing each record to the supervisor would only cost time.
func isJournalReplicated(view *state.View, id bulkhead.TenantID) bool {
	t, ok := view.Tenant(id)
	if !ok || len(t.Voters) == 0 {
		return false
	}
	return len(view.Nodes()) > 1 || len(t.Voters)+len(t.Learners) > 1
}

// journalReplication implements tenants.Replication with the replica store. The replicated state
// determines which nodes hold a tenant's replicas.
type journalReplication struct {
	store   *replica.Store
	cluster *cluster.Node
}

// Replicated implements tenants.Replication.
func (r *journalReplication) Replicated(tenant bulkhead.TenantID) bool {
	return isJournalReplicated(r.cluster.State().View(), tenant)
}

// Failover implements tenants.Replication.
func (r *journalReplication) Failover(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) error {
	t, err := r.tenantIfEpochIsCurrent(tenant, epoch)
	if err != nil {
		return err
	}
	_, err = r.store.Failover(ctx, replica.FailoverRequest{Tenant: tenant, Epoch: epoch, Voters: t.Voters, MinSeq: t.AppliedSeq})
	if promised := replica.PromisedEpoch(err); promised > 0 {
		return &tenants.EpochSupersededError{Promised: promised, Err: err}
	}
	return err
}

// Replicate implements tenants.Replication.
func (r *journalReplication) Replicate(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch, workerConn net.Conn) error {
	t, err := r.tenantIfEpochIsCurrent(tenant, epoch)
	if err != nil {
		return err
	}

	updates := make(chan replica.Replicas)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() { r.watchReplicaSet(ctx, tenant, replicaSet(t), updates) })

	return r.store.Replicate(ctx, replica.OwnerConfig{
		Tenant:     tenant,
		Epoch:      epoch,
		Voters:     t.Voters,
		Learners:   t.Learners,
		WorkerConn: workerConn,
		Updates:    updates,
		IsRemoved: func(voter command.Replica) bool {
			_, isMember := r.cluster.State().View().Node(voter.Node)
			return !isMember
		},
		Promote: func(ctx context.Context, oldVoters []command.Replica, next replica.Replicas) (replica.Replicas, error) {
			return r.proposeReplicaSet(ctx, &command.SetReplicas{
				Tenant: tenant, Epoch: epoch, OldVoters: oldVoters, Voters: next.Voters, Learners: next.Learners,
			})
		},
	})
}

// Forget implements tenants.Replication.
func (r *journalReplication) Forget(tenant bulkhead.TenantID, epoch bulkhead.Epoch) error {
	return r.store.DeleteTenant(tenant, epoch)
}

// tenantIfEpochIsCurrent returns the tenant's state, or an error if epoch is not its current epoch.
func (r *journalReplication) tenantIfEpochIsCurrent(tenant bulkhead.TenantID, epoch bulkhead.Epoch) (state.Tenant, error) {
	t, ok := r.cluster.State().View().Tenant(tenant)
	if !ok || t.Epoch != epoch {
		return t, fmt.Errorf("epoch %d of %s has ended", epoch, tenant)
	}
	return t, nil
}

// replicaSet returns the voting and the nonvoting (learner) replicas of the tenant's journal.
func replicaSet(t state.Tenant) replica.Replicas {
	return replica.Replicas{Voters: t.Voters, Learners: t.Learners}
}

// watchReplicaSet sends the tenant's replica set to updates whenever it differs from the last one,
// until ctx ends.
func (r *journalReplication) watchReplicaSet(
	ctx context.Context, tenant bulkhead.TenantID, last replica.Replicas, updates chan<- replica.Replicas,
) {
	changed, stop := r.cluster.Watch()
	defer stop()
	for {
		if t, ok := r.cluster.State().View().Tenant(tenant); ok && !replicaSet(t).Equal(last) {
			last = replicaSet(t)
			select {
			case updates <- last:
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// proposeReplicaSet proposes cmd and returns the replica set that is in effect afterwards. That is
// not the proposed set if another change came first.
func (r *journalReplication) proposeReplicaSet(ctx context.Context, cmd *command.SetReplicas) (replica.Replicas, error) {
	_, err := r.cluster.Propose(ctx, cmd)
	if err != nil && !isConflict(err) {
		return replica.Replicas{}, fmt.Errorf("change the replicas of %s: %w", cmd.Tenant, err)
	}
	t, ok := r.cluster.State().View().Tenant(cmd.Tenant)
	if !ok {
		return replica.Replicas{}, fmt.Errorf("change the replicas of %s: the tenant was deleted", cmd.Tenant)
	}
	return replicaSet(t), nil
}

// isConflict reports whether err is a *bulkhead.Error of kind Conflict.
func isConflict(err error) bool {
	refusal, ok := errors.AsType[*bulkhead.Error](err)
	return ok && refusal.Kind == bulkhead.Conflict
}

// tenantsWithLocalJournal returns the tenants that have a replica on this node and whose journal is, or
// is not, replicated.
func (n *Node) tenantsWithLocalJournal(replicated bool) []bulkhead.TenantID {
	isLocal := func(r command.Replica) bool { return r.Node == n.cfg.NodeID }
	view := n.view()
	var ids []bulkhead.TenantID
	for _, id := range view.Tenants() {
		t, _ := view.Tenant(id)
		if slices.ContainsFunc(slices.Concat(t.Voters, t.Learners), isLocal) && isJournalReplicated(view, id) == replicated {
			ids = append(ids, id)
		}
	}
	return ids
}

// scrubReplicas verifies the replicated journals on this node until ctx ends. The replica store
// repairs damage from other replicas.
func (n *Node) scrubReplicas(ctx context.Context) {
	n.replicas.RunScrubber(ctx, journalScrubInterval, func() []bulkhead.TenantID { return n.tenantsWithLocalJournal(true) })
}

// scrubUnreplicatedJournals verifies the journals that have no other replica, until ctx ends. Their
// damage cannot be repaired, so it is only logged and reported in the cluster status.
func (n *Node) scrubUnreplicatedJournals(ctx context.Context) {
	journalDir := member.ReplicaStoreConfig(n.cfg).Dir
	for ctx.Err() == nil {
		for _, id := range n.tenantsWithLocalJournal(false) {
			t, _ := n.view().Tenant(id)
			if err := replica.ScrubDir(ctx, journalDir(id)); errors.Is(err, replica.ErrDamaged) {
				n.log.Error("a tenant's journal is damaged: export the readable records, then run bulkhead tenant renew",
					zap.String("tenant", string(id)), zap.Error(err))
				n.corruptionByJournal.Store(t.LogID(), err)
			}
		}
		select {
		case <-time.After(journalScrubInterval):
		case <-ctx.Done():
		}
	}
}

// damagedJournals returns the damage that scrubUnreplicatedJournals found in the tenants' current
// journals.
func (n *Node) damagedJournals() map[bulkhead.TenantID]error {
	damaged := map[bulkhead.TenantID]error{}
	view := n.view()
	for _, id := range view.Tenants() {
		t, _ := view.Tenant(id)
		if damage, ok := n.corruptionByJournal.Load(t.LogID()); ok {
			damaged[id] = damage.(error)
		}
	}
	return damaged
}
