package gateway

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// tenant holds the gateway's state for one tenant: the counts for its caps and the idle
// connections to its worker. Tenants share no counts and no connections.
type tenant struct {
	id   bulkhead.TenantID
	caps *TenantLimits
	m    *tenantMetrics
	pool linkPool

	admission   admission
	connections atomic.Int64
	inFlight    atomic.Int64
	buffered    atomic.Int64
	parked      atomic.Int64
	waiting     atomic.Int64 // requests that wait for a worker
	lacked      atomic.Int64 // when full last found at least workerless requests waiting, Unix nanoseconds
}

// workerless is the number of waiting requests that shows that a tenant's worker is
// missing. Finding a serving worker takes microseconds, so that fewer requests wait
// then.
const workerless = 8

// backlog is how long the requests that waited for a missing worker may still fill the
// tenant's caps afterwards.
const backlog = 3 * time.Second

// full returns the error for a request that finds a cap reached. That is limit, unless
// the cap was reached because the tenant's worker is moving or starting. Then it is
// errStarting, since the tenant did not send too much.
func (t *tenant) full(limit *bulkhead.Error, now time.Time) *bulkhead.Error {
	if t.waiting.Load() >= workerless {
		t.lacked.Store(now.UnixNano())
		return errStarting
	}
	if now.UnixNano()-t.lacked.Load() < int64(backlog) {
		return errStarting
	}
	return limit
}

// take adds n to count and returns true, unless count would exceed limit.
func take(count *atomic.Int64, n, limit int64) bool {
	if count.Add(n) > limit {
		count.Add(-n)
		return false
	}
	return true
}

// park delays a refusal by Caps.RejectionDelay, to slow down clients that retry at once. If
// Caps.MaxDelayedRejections refusals are delayed already, it returns false at once, and the
// caller must close the connection.
func (t *tenant) park(ctx context.Context) bool {
	if !take(&t.parked, 1, int64(t.caps.MaxDelayedRejections)) {
		return false
	}
	defer t.parked.Add(-1)
	timer := time.NewTimer(t.caps.RejectionDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return true
}

// AdmitRemote counts a request that a client sent to another node against this node's
// Caps.InFlight. The caller must call leave once, when the request has ended. So the
// tenant's worker has at most Caps.InFlight requests at a time, however many nodes the
// clients use. The error is a *bulkhead.Error of kind RateLimited or Unavailable. Visit
// is safe for concurrent use.
func (g *Gateway) AdmitRemote(id bulkhead.TenantID) (leave func(), err error) {
	t := g.tenantOf(id)
	if !take(&t.inFlight, 1, int64(t.caps.InFlight)) {
		return nil, t.full(errInFlight, time.Now())
	}
	return func() { t.inFlight.Add(-1) }, nil
}

// tenantOf returns the state of a tenant and creates it if necessary. Tenants come from
// valid credentials only, so clients cannot grow the table.
func (g *Gateway) tenantOf(id bulkhead.TenantID) *tenant {
	if t, ok := g.tenants.Load(id); ok {
		return t.(*tenant)
	}
	t := &tenant{id: id, caps: &g.cfg.TenantLimits, m: g.metrics.of(id)}
	t.admission.limit = func() int { return g.contention.limit(&g.cfg.TenantLimits) }
	t.pool.links = g.metrics.links
	got, loaded := g.tenants.LoadOrStore(id, t)
	if !loaded {
		g.metrics.watch(t)
	}
	return got.(*tenant)
}
