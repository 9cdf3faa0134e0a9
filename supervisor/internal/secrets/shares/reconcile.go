package shares

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

// maxRetryDelay is the maximum pause before missing key shares are requested again.
const maxRetryDelay = time.Minute

// Run reconciles this node's key shares with the replicated state until ctx is canceled. It fetches the missing
// shares of existing tenants from other cluster members, and destroys shares of erased tenants, which can reappear
// when a disk image is restored. It verifies all files at the start and at every Config.Sweep; a damaged share
// counts as missing.
func (x *Exchange) Run(ctx context.Context) {
	changed, stop := x.cfg.Cluster.Watch()
	defer stop()
	r := &reconciler{exchange: x, backoff: x.cfg.Retry}
	sweep := time.NewTicker(x.cfg.Sweep)
	defer sweep.Stop()
	for verifyAll := true; ctx.Err() == nil; {
		r.scan(verifyAll)
		retry := r.destroyAndFetchQueuedShares(ctx)
		verifyAll = false
		select {
		case <-changed:
		case <-retry:
		case <-sweep.C:
			verifyAll = true
		case <-ctx.Done():
		}
	}
}

// Missing returns, in no particular order, the tenants, except those being destroyed, whose share was missing or
// damaged on this node at Run's last check. Before the first check it returns all tenants that have a key share.
func (x *Exchange) Missing() []bulkhead.TenantID {
	x.mu.Lock()
	missing := x.tenantsMissingKeyShare
	x.mu.Unlock()
	if missing != nil {
		return slices.Collect(maps.Keys(missing))
	}
	view := x.cfg.Cluster.State().View()
	return slices.DeleteFunc(view.Tenants(), func(id bulkhead.TenantID) bool {
		t, _ := view.Tenant(id)
		return !hasShareNotMarkedForDestruction(view, &t)
	})
}

// hasShareNotMarkedForDestruction reports whether a tenant has a key share that is not marked for destruction.
func hasShareNotMarkedForDestruction(view *state.View, t *state.Tenant) bool {
	return len(t.ShareID) > 0 && !isMarkedForDestruction(view, t.ID, t.ShareID)
}

// reconciler is the state of Exchange.Run.
type reconciler struct {
	exchange                   *Exchange
	scannedRaftIndex           uint64 // Raft index of the replicated state at the last scan
	raftRestoreCountAtLastScan uint64 // how many Raft snapshots had been restored at the time of the last scan
	tenantsMissingKeyShare     map[bulkhead.TenantID]struct{}
	// IDs of the key shares whose files were verified since the last periodic check of all files.
	verifiedShareIDs   map[bulkhead.TenantID]string
	keySharesToDestroy map[tenantShareID]struct{} // shares of erased tenants that are still on this node
	backoff            time.Duration
	nextAttempt        time.Time // earliest time of the next attempt to fetch or destroy shares
}

// scan finds missing key shares and shares that must be destroyed. It examines only the tenants that have changed,
// unless verifyAll is set or the history of changes is incomplete.
func (r *reconciler) scan(verifyAll bool) {
	view := r.exchange.cfg.Cluster.State().View()
	var touched []bulkhead.TenantID
	historyIsComplete := view.Changes(r.scannedRaftIndex, func(_ []bulkhead.KeyID, tenants []bulkhead.TenantID, _ bool) {
		touched = append(touched, tenants...)
	})
	if verifyAll || !historyIsComplete || r.raftRestoreCountAtLastScan != view.RestoreCount() {
		touched = view.Tenants()
		r.tenantsMissingKeyShare, r.keySharesToDestroy = map[bulkhead.TenantID]struct{}{}, map[tenantShareID]struct{}{}
		for _, h := range r.exchange.cfg.Store.List() {
			r.scheduleDestruction(view, h.Tenant, h.ID)
		}
	}
	if verifyAll || r.verifiedShareIDs == nil {
		r.verifiedShareIDs = map[bulkhead.TenantID]string{}
	}
	r.scannedRaftIndex, r.raftRestoreCountAtLastScan = view.Index(), view.RestoreCount()
	for _, id := range touched {
		r.scanTenant(view, id)
	}
}

// scanTenant checks whether the tenant's key share is intact on this node or must be destroyed.
func (r *reconciler) scanTenant(view *state.View, id bulkhead.TenantID) {
	if e, ok := view.Erasure(id); ok && r.exchange.cfg.Store.Has(id, e.ShareID) {
		r.scheduleDestruction(view, id, e.ShareID)
	}
	t, _ := view.Tenant(id)
	if !hasShareNotMarkedForDestruction(view, &t) {
		delete(r.tenantsMissingKeyShare, id)
		return
	}
	if r.hasIntactShareFile(id, t.ShareID) {
		r.verifiedShareIDs[id] = string(t.ShareID)
		delete(r.tenantsMissingKeyShare, id)
		return
	}
	if _, ok := r.tenantsMissingKeyShare[id]; !ok {
		r.tenantsMissingKeyShare[id] = struct{}{}
		// A newly missing key share is fetched at once, even if fetching other shares has been failing.
		r.resetBackoff()
	}
}

// hasIntactShareFile reports whether this node has a valid file for the key share. It reads each file once per
// Config.Sweep interval.
func (r *reconciler) hasIntactShareFile(tenant bulkhead.TenantID, shareID []byte) bool {
	if !r.exchange.cfg.Store.Has(tenant, shareID) {
		return false
	}
	return r.verifiedShareIDs[tenant] == string(shareID) || r.exchange.cfg.Store.Check(tenant, shareID) == nil
}

func (r *reconciler) resetBackoff() {
	r.backoff = r.exchange.cfg.Retry
	r.nextAttempt = time.Time{}
}

// scheduleDestruction queues a key share for destruction if its tenant's erasure is past the step that destroys
// shares (StepShred), so that the share should no longer exist. During that step, erasure.Agent destroys the share
// and writes the audit records.
func (r *reconciler) scheduleDestruction(view *state.View, tenant bulkhead.TenantID, id []byte) {
	if e, _ := view.Erasure(tenant); e.Step == command.StepShred || !isMarkedForDestruction(view, tenant, id) {
		return
	}
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return
	}
	if _, ok := r.keySharesToDestroy[k]; !ok {
		r.keySharesToDestroy[k] = struct{}{}
		r.resetBackoff()
	}
}

// destroyAndFetchQueuedShares destroys and fetches the queued key shares if an attempt is due. It returns a channel
// that fires at the time of the next attempt, or nil if no work is left.
func (r *reconciler) destroyAndFetchQueuedShares(ctx context.Context) <-chan time.Time {
	if !time.Now().Before(r.nextAttempt) {
		r.destroyQueuedShares()
		r.fetchMissingShares(ctx)
	}
	r.exchange.mu.Lock()
	r.exchange.tenantsMissingKeyShare = maps.Clone(r.tenantsMissingKeyShare)
	r.exchange.mu.Unlock()
	if len(r.tenantsMissingKeyShare)+len(r.keySharesToDestroy) == 0 {
		r.resetBackoff()
		return nil
	}
	if wait := time.Until(r.nextAttempt); wait > 0 {
		return time.After(wait)
	}
	r.nextAttempt = time.Now().Add(r.backoff)
	r.backoff = min(2*r.backoff, maxRetryDelay)
	return time.After(time.Until(r.nextAttempt))
}

// destroyQueuedShares destroys the key shares of erased tenants that have reappeared on this node, for example
// because a disk image was restored.
func (r *reconciler) destroyQueuedShares() {
	for k := range r.keySharesToDestroy {
		if err := r.exchange.cfg.Store.Destroy(k.tenant, k.id[:]); err != nil {
			r.exchange.cfg.Log.Error("failed to destroy the key share of an erased tenant", zap.Error(err))
			continue
		}
		delete(r.keySharesToDestroy, k)
	}
}

// fetchMissingShares requests each missing key share once. It stops after maxRetryDelay. The order is random, so that
// unavailable shares do not always delay the same tenants.
func (r *reconciler) fetchMissingShares(ctx context.Context) {
	until := time.Now().Add(maxRetryDelay)
	for id := range r.tenantsMissingKeyShare {
		if ctx.Err() != nil || time.Now().After(until) {
			return
		}
		t, ok := r.exchange.cfg.Cluster.State().View().Tenant(id)
		if !ok || len(t.ShareID) == 0 {
			delete(r.tenantsMissingKeyShare, id)
			continue
		}
		share, err := r.exchange.Get(ctx, id, t.ShareID)
		clear(share)
		switch {
		case err == nil && r.exchange.cfg.Store.Check(id, t.ShareID) == nil, isDestroyedError(err):
			delete(r.tenantsMissingKeyShare, id)
		case err != nil && ctx.Err() == nil:
			r.exchange.cfg.Log.Warn("failed to fetch a missing key share", zap.String("tenant", string(id)), zap.Error(errors.Unwrap(err)))
		}
	}
}
