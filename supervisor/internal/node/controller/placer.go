package controller

import (
	"context"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

const (
	// newLeaderGracePeriod limits how long a new leader waits for a renewal from every node before
	// it places tenants.
	newLeaderGracePeriod     = 2 * time.Second
	placementRetryDelay      = time.Second // delay before tenants that fit on no node are tried again
	maxTenantMovesPerCommand = 500
)

// tenantPlacer assigns a node to new tenants and to tenants whose node has lost its lease. It runs in its
// own goroutine so that no other task delays a failover.
type tenantPlacer struct {
	*leaderTerm

	// The following four fields record the result of the previous check.
	expiredNodes         []string // nodes whose lease had expired
	nodesMissingRenewals []string // nodes without a recent renewal
	nodesRev             uint64   // revision of the cluster's node list at the previous check
	stateIndex           uint64   // Raft index of the cluster state at the previous check

	placementDue bool          // true if some tenant may have to be assigned to a node
	retryAt      time.Duration // when to retry the tenants that could not be placed; 0 if there are none
}

func newTenantPlacer(l *leaderTerm) *tenantPlacer {
	return &tenantPlacer{leaderTerm: l, placementDue: true}
}

func (p *tenantPlacer) run(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		p.placeIfDue(ctx)
		select {
		case <-ticker.C:
		case <-p.wakeTenantPlacer:
		case <-ctx.Done():
		}
	}
}

func (p *tenantPlacer) placeIfDue(ctx context.Context) {
	now := p.cfg.Clock.Now()
	if p.hasStalled(now) {
		return
	}
	view := p.raft.State().View()
	p.detectChanges(view, now)

	retryDue := p.retryAt != 0 && now >= p.retryAt
	if (p.placementDue || retryDue) && p.isReady(now) {
		p.placeTenants(ctx, view, now)
	}
}

// isReady reports whether placement may begin. A new leader waits until every node has renewed its
// lease or lost it, or until newLeaderGracePeriod has passed. Otherwise it would assign all tenants
// to the first nodes that renew.
func (p *tenantPlacer) isReady(now time.Duration) bool {
	waitingForNode := slices.ContainsFunc(p.nodesMissingRenewals, func(node string) bool { return !slices.Contains(p.expiredNodes, node) })
	return !waitingForNode || now-p.startedAt >= newLeaderGracePeriod
}

// detectChanges sets placementDue if the nodes or tenants have changed such that a tenant may need
// a node. It is cheap enough to run on every tick.
func (p *tenantPlacer) detectChanges(view *state.View, now time.Duration) {
	nodes := nodeIDs(view.Nodes())
	expired := p.leases.Expired(now, nodes)
	silent := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !p.hasMissedLeaseRenewals(node, now) })
	if !slices.Equal(expired, p.expiredNodes) || !slices.Equal(silent, p.nodesMissingRenewals) || view.NodesRev() != p.nodesRev {
		p.recordLostLeases(expired, now)
		p.expiredNodes = expired
		p.nodesMissingRenewals = silent
		p.nodesRev = view.NodesRev()
		p.placementDue = true
	}

	historyIsComplete := view.Changes(p.stateIndex, func(_ []bulkhead.KeyID, changed []bulkhead.TenantID, _ bool) {
		for _, id := range changed {
			tenant, ok := view.Tenant(id)
			if ok && (tenant.Assigned == "" || slices.Contains(expired, tenant.Assigned)) {
				p.placementDue = true
			}
		}
	})
	if !historyIsComplete {
		p.placementDue = true
	}
	p.stateIndex = view.Index()
}

// recordLostLeases records and logs the nodes whose lease has expired since the previous check.
func (p *tenantPlacer) recordLostLeases(expired []string, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, node := range expired {
		if !slices.Contains(p.expiredNodes, node) {
			p.leaseLostAt[node] = now
			p.cfg.Log.Warn("a node's lease has expired; moving its tenants to other nodes", zap.String("node", node))
		}
	}
}

// placeTenants plans the assignments and commits them after a majority has confirmed that this node
// is still the leader.
func (p *tenantPlacer) placeTenants(ctx context.Context, view *state.View, now time.Duration) {
	moves, unplaced := placement.Plan(p.placementInput(view, now))
	p.recordPlacementProblems(&p.unplacedTenantReasons, unplaced)
	p.placementDue = false
	p.retryAt = 0
	if len(unplaced) > 0 {
		p.retryAt = now + placementRetryDelay
	}
	if len(moves) == 0 {
		return
	}

	if err := p.confirmLeadership(ctx); err != nil {
		p.placementDue = true
		return
	}
	for chunk := range slices.Chunk(moves, maxTenantMovesPerCommand) {
		if err := p.assignTenants(ctx, chunk); err != nil {
			p.placementDue = true
			p.cfg.Log.Warn("failed to assign tenants", zap.Int("tenants", len(chunk)), zap.Error(err))
			return
		}
	}
}

// assignTenants commits the moves in one command. It fails if this node is no longer the leader.
func (l *leaderTerm) assignTenants(ctx context.Context, moves []command.Move) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if _, err := l.raft.ProposeAsLeader(ctx, &command.Assign{Moves: moves}); err != nil {
		return err
	}
	for _, move := range moves {
		l.cfg.Log.Info("tenant assigned", zap.String("tenant", string(move.Tenant)), zap.String("from", move.From),
			zap.String("to", move.To))
	}
	return nil
}

// recordPlacementProblems replaces *reasons, which Status reports, with the reasons why tenants cannot be
// placed. It logs each reason that is new.
func (l *leaderTerm) recordPlacementProblems(reasons *map[bulkhead.TenantID]string, problems []placement.Unplaced) {
	updated := make(map[bulkhead.TenantID]string, len(problems))
	for _, problem := range problems {
		updated[problem.Tenant] = problem.Reason
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for id, reason := range updated {
		if (*reasons)[id] != reason {
			l.cfg.Log.Warn("a tenant cannot be placed on any node", zap.String("tenant", string(id)), zap.String("reason", reason))
		}
	}
	*reasons = updated
}
