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

// longestRetry is the maximum pause before missing shares are requested again.
const longestRetry = time.Minute

// Run keeps this node's shares in line with the state until ctx ends. It fetches
// missing shares of live tenants from other members. It destroys shares that the state
// says were destroyed, which an old disk image may bring back. At the start and after
// every Config.Sweep it verifies all files; damaged shares count as missing.
func (x *Exchange) Run(ctx context.Context) {
	changed, stop := x.cfg.Cluster.Watch()
	defer stop()
	f := &follower{x: x, pause: x.cfg.Retry}
	sweep := time.NewTicker(x.cfg.Sweep)
	defer sweep.Stop()
	for all := true; ctx.Err() == nil; {
		f.look(all)
		retry := f.work(ctx)
		all = false
		select {
		case <-changed:
		case <-retry:
		case <-sweep.C:
			all = true
		case <-ctx.Done():
		}
	}
}

// Missing returns the live tenants whose share was missing or damaged on this node at
// Run's last check, in no order. Before the first check it returns all tenants with a
// share.
func (x *Exchange) Missing() []bulkhead.TenantID {
	x.mu.Lock()
	lacking := x.lacking
	x.mu.Unlock()
	if lacking != nil {
		return slices.Collect(maps.Keys(lacking))
	}
	view := x.cfg.Cluster.State().View()
	return slices.DeleteFunc(view.Tenants(), func(id bulkhead.TenantID) bool {
		t, _ := view.Tenant(id)
		return !shared(view, &t)
	})
}

// shared reports whether a tenant has a share that every member keeps.
func shared(view *state.View, t *state.Tenant) bool {
	return len(t.ShareID) > 0 && !condemned(view, t.ID, t.ShareID)
}

// follower is the state of Run.
type follower struct {
	x       *Exchange
	seen    uint64 // index of the state
	rewound uint64
	lacking map[bulkhead.TenantID]struct{}
	good    map[bulkhead.TenantID]string // ids of the shares whose files were read since all were looked at
	doomed  map[key]struct{}             // to be destroyed here
	pause   time.Duration
	next    time.Time // not asked again before
}

// look finds missing shares and shares to be destroyed: among changed tenants, or among
// all tenants if all is set.
func (f *follower) look(all bool) {
	view := f.x.cfg.Cluster.State().View()
	var touched []bulkhead.TenantID
	known := view.Changes(f.seen, func(_ []bulkhead.KeyID, tenants []bulkhead.TenantID, _ bool) {
		touched = append(touched, tenants...)
	})
	if all || !known || f.rewound != view.RestoreCount() {
		touched = view.Tenants()
		f.lacking, f.doomed = map[bulkhead.TenantID]struct{}{}, map[key]struct{}{}
		for _, h := range f.x.cfg.Store.List() {
			f.judge(view, h.Tenant, h.ID)
		}
	}
	if all || f.good == nil {
		f.good = map[bulkhead.TenantID]string{}
	}
	f.seen, f.rewound = view.Index(), view.RestoreCount()
	for _, id := range touched {
		f.lookAt(view, id)
	}
}

// lookAt checks whether this node has the tenant's share undamaged.
func (f *follower) lookAt(view *state.View, id bulkhead.TenantID) {
	if e, ok := view.Erasure(id); ok && f.x.cfg.Store.Has(id, e.ShareID) {
		f.judge(view, id, e.ShareID)
	}
	t, _ := view.Tenant(id)
	if !shared(view, &t) {
		delete(f.lacking, id)
		return
	}
	if f.x.cfg.Store.Has(id, t.ShareID) && (f.good[id] == string(t.ShareID) || f.x.cfg.Store.Check(id, t.ShareID) == nil) {
		f.good[id] = string(t.ShareID)
		delete(f.lacking, id)
		return
	}
	if _, waits := f.lacking[id]; !waits { // news do not wait for the old
		f.lacking[id] = struct{}{}
		f.pause, f.next = f.x.cfg.Retry, time.Time{}
	}
}

// judge marks a share for destruction if the state says that it was destroyed. At
// StepShred it leaves that to erasure.Agent, which also records it.
func (f *follower) judge(view *state.View, tenant bulkhead.TenantID, id []byte) {
	if e, _ := view.Erasure(tenant); e.Step == command.StepShred || !condemned(view, tenant, id) {
		return
	}
	k, err := newKey(tenant, id)
	if err != nil {
		return
	}
	if _, waits := f.doomed[k]; !waits {
		f.doomed[k] = struct{}{}
		f.pause, f.next = f.x.cfg.Retry, time.Time{}
	}
}

// work destroys and fetches what is due. It returns a channel that signals the next
// attempt, nil if nothing is left to do.
func (f *follower) work(ctx context.Context) <-chan time.Time {
	if !time.Now().Before(f.next) {
		f.destroy()
		f.fetch(ctx)
	}
	f.x.mu.Lock()
	f.x.lacking = maps.Clone(f.lacking)
	f.x.mu.Unlock()
	if len(f.lacking)+len(f.doomed) == 0 {
		f.pause, f.next = f.x.cfg.Retry, time.Time{}
		return nil
	}
	if wait := time.Until(f.next); wait > 0 {
		return time.After(wait)
	}
	f.next = time.Now().Add(f.pause)
	f.pause = min(2*f.pause, longestRetry)
	return time.After(time.Until(f.next))
}

// destroy destroys the shares that came back after their erasure.
func (f *follower) destroy() {
	for k := range f.doomed {
		if err := f.x.cfg.Store.Destroy(k.tenant, k.id[:]); err != nil {
			f.x.cfg.Log.Error("the key share of an erased tenant is still here", zap.Error(err))
			continue
		}
		delete(f.doomed, k)
	}
}

// fetch requests each missing share once. It stops after longestRetry. The order is
// random, so that unavailable shares do not always delay the same tenants.
func (f *follower) fetch(ctx context.Context) {
	until := time.Now().Add(longestRetry)
	for id := range f.lacking {
		if ctx.Err() != nil || time.Now().After(until) {
			return
		}
		t, ok := f.x.cfg.Cluster.State().View().Tenant(id)
		if !ok || len(t.ShareID) == 0 {
			delete(f.lacking, id)
			continue
		}
		share, err := f.x.Get(ctx, id, t.ShareID)
		clear(share)
		switch {
		case err == nil && f.x.cfg.Store.Check(id, t.ShareID) == nil, isErased(err):
			delete(f.lacking, id)
		case err != nil && ctx.Err() == nil:
			f.x.cfg.Log.Warn("this node lacks a tenant's key share", zap.String("tenant", string(id)), zap.Error(errors.Unwrap(err)))
		}
	}
}
