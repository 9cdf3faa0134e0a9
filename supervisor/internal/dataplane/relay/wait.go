package relay

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
)

// Bounds of the backoff between two attempts to reach a worker. The wait ends early if the tenant's node or
// worker changes.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
)

// wait blocks until the next attempt is due: the tenant's node or worker has changed or the backoff has
// passed. It returns an error if the deadline has passed, ctx has ended, or too many of the
// tenant's requests are already waiting.
func (l *workerLookup) wait(ctx context.Context, placement *keytable.Placement, retryErr *retryableError) error {
	r := l.router
	if l.waitCounts == nil {
		counts, ok := r.waitLimiter.acquire(l.req.Tenant, l.req.Bytes)
		if !ok {
			r.metrics.unavailableErrors.Inc()
			return errTenantUnavailable.WithCause(fmt.Errorf("too many requests are waiting: %w", retryErr))
		}
		l.waitCounts = counts
		r.metrics.waitingRequests.Add(1)
		r.metrics.requestsDelayedByTenantMove.Inc()
	}
	l.backoff = min(max(2*l.backoff, minBackoff), maxBackoff)
	left := time.Until(l.deadline)
	if left <= 0 || retryErr.retryAfter > left {
		r.metrics.unavailableErrors.Inc()
		return errTenantUnavailable.WithCause(retryErr)
	}
	timer := time.NewTimer(min(max(l.backoff, retryErr.retryAfter), left))
	defer timer.Stop()
	select {
	case <-placement.Changed:
	case <-timer.C:
	case <-ctx.Done():
		return fmt.Errorf("wait for the owner of %s: %w", l.req.Tenant, ctx.Err())
	}
	r.metrics.retries.Inc()
	return nil
}

func (l *workerLookup) stopWaiting() {
	if l.waitCounts != nil {
		l.router.waitLimiter.release(l.waitCounts, l.req.Bytes)
		l.router.metrics.waitingRequests.Add(-1)
	}
}

// waitLimiter limits the number and the total size of waiting requests per tenant.
type waitLimiter struct {
	maxRequests int
	maxBytes    int64

	mu      sync.Mutex
	tenants map[bulkhead.TenantID]*waitCounts
}

// waitCounts holds the number and the total size of one tenant's waiting requests.
type waitCounts struct {
	tenant   bulkhead.TenantID
	requests int
	bytes    int64
}

// acquire counts a waiting request of the given size, unless that would exceed a limit.
func (w *waitLimiter) acquire(id bulkhead.TenantID, bytes int64) (*waitCounts, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	counts := w.tenants[id]
	if counts == nil {
		counts = &waitCounts{tenant: id}
	}
	if counts.requests+1 > w.maxRequests || counts.bytes+bytes > w.maxBytes {
		return nil, false
	}
	if w.tenants == nil {
		w.tenants = map[bulkhead.TenantID]*waitCounts{}
	}
	counts.requests++
	counts.bytes += bytes
	w.tenants[id] = counts
	return counts, true
}

func (w *waitLimiter) release(counts *waitCounts, bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	counts.requests--
	counts.bytes -= bytes
	if counts.requests == 0 {
		delete(w.tenants, counts.tenant)
	}
}
