package gateway

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// tenant holds the gateway's state for one tenant: the counters for its limits and the idle
// connections to its worker. Tenants share no counters and no connections.
type tenant struct {
	id          bulkhead.TenantID
	limits      *TenantLimits
	metrics     *tenantMetrics
	workerConns workerConnPool

	admission         admissionQueue
	connections       atomic.Int64
	inFlight          atomic.Int64
	bufferedBytes     atomic.Int64
	delayedRejections atomic.Int64
	waitingRequests   atomic.Int64 // number of requests that are waiting for a worker
	// When the worker last seemed unavailable because many requests were waiting for it, in Unix nanoseconds.
	workerUnavailableAtNanos atomic.Int64
}

// outageWaitingRequestThreshold is the number of waiting requests above which a tenant's worker is assumed
// to be unavailable. Acquiring a running worker takes microseconds, so fewer requests wait then.
const outageWaitingRequestThreshold = 8

// postOutageBacklogWindow is how long after a worker outage the requests that queued up during it may
// still be the reason that the tenant is at its limits.
const postOutageBacklogWindow = 3 * time.Second

// limitError returns the error for a request that exceeds one of the tenant's limits. That is normally the
// parameter limit. If requests have piled up because the worker is starting or moving to another node, it is
// errWorkerStarting (503), because the tenant is not at fault.
func (t *tenant) limitError(limit *bulkhead.Error, now time.Time) *bulkhead.Error {
	if t.waitingRequests.Load() >= outageWaitingRequestThreshold {
		t.workerUnavailableAtNanos.Store(now.UnixNano())
		return errWorkerStarting
	}
	if now.UnixNano()-t.workerUnavailableAtNanos.Load() < int64(postOutageBacklogWindow) {
		return errWorkerStarting
	}
	return limit
}

// tryAdd adds n to count and returns true, unless count would exceed limit.
func tryAdd(count *atomic.Int64, n, limit int64) bool {
	if count.Add(n) > limit {
		count.Add(-n)
		return false
	}
	return true
}

// delayRejection waits for TenantLimits.RejectionDelay, to slow down clients that retry
// immediately. If MaxDelayedRejections rejections are already waiting, it returns false without
// waiting, and the caller must close the connection.
func (t *tenant) delayRejection(ctx context.Context) bool {
	if !tryAdd(&t.delayedRejections, 1, int64(t.limits.MaxDelayedRejections)) {
		return false
	}
	defer t.delayedRejections.Add(-1)
	timer := time.NewTimer(t.limits.RejectionDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return true
}

// AdmitRemote counts a request that was relayed from another node against this node's
// TenantLimits.InFlight, so that the limit holds however many nodes the clients use. The caller
// must call release once, when the request has ended. The error is a *bulkhead.Error of kind
// RateLimited or Unavailable. AdmitRemote is safe for concurrent use.
func (g *Gateway) AdmitRemote(id bulkhead.TenantID) (release func(), err error) {
	t := g.tenantOf(id)
	if !tryAdd(&t.inFlight, 1, int64(t.limits.InFlight)) {
		return nil, t.limitError(t.errTooManyInFlight(), time.Now())
	}
	return func() { t.inFlight.Add(-1) }, nil
}

// tenantOf returns the state of a tenant and creates it if necessary. Tenants come from
// valid credentials only, so clients cannot grow the table.
func (g *Gateway) tenantOf(id bulkhead.TenantID) *tenant {
	if t, ok := g.tenants.Load(id); ok {
		return t.(*tenant)
	}
	t := &tenant{id: id, limits: &g.cfg.TenantLimits, metrics: g.metrics.forTenant(id)}
	t.admission.slotLimit = func() int { return g.tenantContention.concurrencyLimitPerTenant(&g.cfg.TenantLimits) }
	t.workerConns.openConns = g.metrics.workerConns
	got, loaded := g.tenants.LoadOrStore(id, t)
	if !loaded {
		g.metrics.registerGauges(t)
	}
	return got.(*tenant)
}
