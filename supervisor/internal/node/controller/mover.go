package controller

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"go.uber.org/zap"
)

const (
	moveCheckInterval = time.Second      // time between two checks for tenants that should move
	maxMovePlanAge    = 5 * time.Second  // a list of planned moves is recomputed after this time
	moveRetryDelay    = 10 * time.Second // delay before a failed move of a tenant is attempted again
)

// tenantMover executes planned moves of tenants, one at a time. Required moves, such as those off a
// draining node, take precedence over moves that balance the load.
type tenantMover struct {
	*leaderTerm
	balancer placement.Balancer
	retryAt  map[tenantMoveKey]time.Duration // earliest time for the next attempt of each failed move
}

// tenantMoveKey identifies a tenant's planned move away from a node.
type tenantMoveKey struct {
	tenant   bulkhead.TenantID
	fromNode string
}

func newTenantMover(l *leaderTerm) *tenantMover {
	return &tenantMover{leaderTerm: l, retryAt: map[tenantMoveKey]time.Duration{}}
}

func (m *tenantMover) run(ctx context.Context) {
	repeat(ctx, moveCheckInterval, func() bool {
		m.planAndMove(ctx)
		return true
	})
}

// planAndMove computes the moves that are due and executes them until the plan becomes stale.
func (m *tenantMover) planAndMove(ctx context.Context) {
	now := m.cfg.Clock.Now()
	m.reports.updateLoads(now)
	view := m.raft.State().View()
	input := m.placementInput(view, now)
	moves, unmovable := placement.Relocate(input)
	m.recordPlacementProblems(&m.unmovableTenantReasons, unmovable)

	if len(moves) == 0 {
		if move, ok := m.balancer.Next(input, now); ok {
			m.moveTenant(ctx, move)
		}
		return
	}
	for _, move := range moves {
		planIsStale := m.cfg.Clock.Now()-now > maxMovePlanAge || m.raft.State().View().NodesRev() != view.NodesRev()
		if planIsStale || ctx.Err() != nil {
			return
		}
		if m.retryAt[tenantMoveKey{move.Tenant, move.From}] <= m.cfg.Clock.Now() {
			m.moveTenant(ctx, move)
		}
	}
}

// moveTenant asks the tenant's node to release the tenant and then assigns it to the destination. If
// a step fails or the node dies, failover or a later call of planAndMove completes the move.
func (m *tenantMover) moveTenant(ctx context.Context, move command.Move) {
	key := tenantMoveKey{move.Tenant, move.From}
	delete(m.retryAt, key)
	if err := m.askNodeToReleaseTenant(ctx, move); err != nil {
		m.retryAt[key] = m.cfg.Clock.Now() + moveRetryDelay
		m.cfg.Log.Warn("failed to release a tenant for a planned move", zap.String("tenant", string(move.Tenant)),
			zap.String("from", move.From), zap.String("to", move.To), zap.Error(err))
		return
	}
	if err := m.assignTenants(ctx, []command.Move{move}); err != nil {
		m.cfg.Log.Warn("failed to assign a released tenant", zap.String("tenant", string(move.Tenant)), zap.Error(err))
	}
}

// askNodeToReleaseTenant asks the tenant's node to release the tenant. It gives up early if the node's lease
// expires.
func (m *tenantMover) askNodeToReleaseTenant(ctx context.Context, move command.Move) error {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.ReleaseTimeout+peerCallTimeout)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		req := releaseTenantRequest{Tenant: move.Tenant, To: move.To, Timeout: m.cfg.ReleaseTimeout}
		done <- m.cfg.Peers.Call(ctx, move.From, callReleaseTenant, req, new(emptyMessage))
	}()

	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-ticker.C:
			if m.hasLeaseExpired(move.From, m.cfg.Clock.Now()) {
				cancel()
			}
		}
	}
}
