package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/replica"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"go.uber.org/zap"
)

// copies implements tenants.Replication with the keeper. The state says which nodes
// keep a tenant's copies.
type copies struct {
	keeper *replica.Store
	node   *cluster.Node
}

func (c *copies) Replicated(tenant bulkhead.TenantID) bool {
	t, ok := c.node.State().View().Tenant(tenant)
	return ok && len(t.Voters) > 0
}

func (c *copies) Failover(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) error {
	t, err := c.present(tenant, epoch)
	if err != nil {
		return err
	}
	_, err = c.keeper.Failover(ctx, replica.FailoverRequest{Tenant: tenant, Epoch: epoch, Voters: t.Voters, MinSeq: t.AppliedSeq})
	if promised := replica.PromisedEpoch(err); promised > 0 {
		return &tenants.EpochSupersededError{Promised: promised, Err: err}
	}
	return err
}

func (c *copies) Replicate(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch, pieces net.Conn) error {
	t, err := c.present(tenant, epoch)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	updates, ended := make(chan replica.Replicas), make(chan struct{})
	go func() {
		defer close(ended)
		c.follow(ctx, tenant, setOf(t), updates)
	}()
	defer func() { stop(); <-ended }()
	return c.keeper.Replicate(ctx, replica.OwnerConfig{
		Tenant: tenant, Epoch: epoch, Voters: t.Voters, Learners: t.Learners, WorkerConn: pieces, Updates: updates,
		IsRemoved: func(v command.Replica) bool {
			_, member := c.node.State().View().Node(v.Node)
			return !member
		},
		Promote: func(ctx context.Context, was []command.Replica, want replica.Replicas) (replica.Replicas, error) {
			return c.promote(ctx, tenant, epoch, was, want)
		},
	})
}

// Forget implements tenants.Replication.
func (c *copies) Forget(tenant bulkhead.TenantID, epoch bulkhead.Epoch) error {
	return c.keeper.DeleteTenant(tenant, epoch)
}

// present returns the tenant's state. It fails unless epoch is the tenant's current
// one.
func (c *copies) present(tenant bulkhead.TenantID, epoch bulkhead.Epoch) (state.Tenant, error) {
	t, ok := c.node.State().View().Tenant(tenant)
	if !ok || t.Epoch != epoch {
		return t, fmt.Errorf("epoch %d of %s is over", epoch, tenant)
	}
	return t, nil
}

func setOf(t state.Tenant) replica.Replicas {
	return replica.Replicas{Voters: t.Voters, Learners: t.Learners}
}

// follow sends the tenant's set of replicas to the channel whenever it changes, until
// ctx ends.
func (c *copies) follow(ctx context.Context, tenant bulkhead.TenantID, last replica.Replicas, to chan<- replica.Replicas) {
	changed, stop := c.node.Watch()
	defer stop()
	for {
		if t, ok := c.node.State().View().Tenant(tenant); ok && !setOf(t).Equal(last) {
			last = setOf(t)
			select {
			case to <- last:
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

// promote proposes the set want as the tenant's replicas, and returns the set that is
// then in force. That may be another one, if the set was changed concurrently.
func (c *copies) promote(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch, was []command.Replica, want replica.Replicas) (replica.Replicas, error) {
	_, err := c.node.Propose(ctx, &command.SetReplicas{Tenant: tenant, Epoch: epoch, OldVoters: was, Voters: want.Voters, Learners: want.Learners})
	var refused *bulkhead.Error
	if err != nil && !(errors.As(err, &refused) && refused.Kind == bulkhead.Conflict) {
		return replica.Replicas{}, fmt.Errorf("change the copies of %s: %w", tenant, err)
	}
	t, ok := c.node.State().View().Tenant(tenant)
	if !ok {
		return replica.Replicas{}, fmt.Errorf("change the copies of %s: the tenant is gone", tenant)
	}
	return setOf(t), nil
}

// lacks returns the names of data that every member keeps and this node lacks or has
// damaged; see wire.NodeStatus. Copies of journals are not included.
func (n *Node) lacks() (names []string) {
	for _, id := range n.shares.exchange.Missing() {
		names = append(names, wire.ShareItem(id))
	}
	names = append(names, n.stocks.plugins.Missing()...)
	names = append(names, n.stocks.weights.Missing()...)
	names = append(names, n.stocks.usage.Missing()...)
	names = append(names, n.stocks.audit.Missing()...)
	slices.Sort(names)
	return names
}

// patrolEvery is how often the node verifies all its copies of journals.
const patrolEvery = time.Hour

// patrolAlone verifies the journals of a node without a cluster, until ctx ends. Damage in an
// old part would be noticed only when that is read.
func (n *Node) patrolAlone(ctx context.Context) {
	for ctx.Err() == nil {
		view := n.view()
		for _, id := range view.Tenants() {
			t, _ := view.Tenant(id)
			if err := replica.ScrubDir(ctx, member.ReplicaStoreConfig(n.cfg).Dir(id)); errors.Is(err, replica.ErrDamaged) {
				n.log.Error("a tenant's journal is damaged: export what can be read, then bulkhead tenant renew", zap.String("tenant", string(id)), zap.Error(err))
				n.damaged.Store(t.LogID(), err)
			}
		}
		select {
		case <-time.After(patrolEvery):
		case <-ctx.Done():
		}
	}
}

// keptHere returns the tenants whose journals have a copy on this node.
func (n *Node) keptHere() []bulkhead.TenantID {
	view := n.cluster.State().View()
	var here []bulkhead.TenantID
	for _, id := range view.Tenants() {
		t, _ := view.Tenant(id)
		if slices.ContainsFunc(slices.Concat(t.Voters, t.Learners), func(r command.Replica) bool { return r.Node == n.cfg.NodeID }) {
			here = append(here, id)
		}
	}
	return here
}
