package gateway

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// admissionQueue is a FIFO semaphore that limits how many requests of one tenant are being handed to
// its worker at a time, so that a burst from one tenant does not delay the others. A request
// frees its slot when the worker's response headers arrive, or after
// TenantLimits.AdmissionSlotTimeout, so that a slow provider does not block the queue.
type admissionQueue struct {
	slotLimit func() int // returns how many requests may currently be handed to the worker at once

	mu        sync.Mutex
	usedSlots int       // number of requests that are being handed to the worker
	waiting   list.List // queue of chan struct{}; a channel is closed when its request gets a slot
}

// acquire waits for a free slot and returns a function that releases it. The function may be
// called more than once, and the slot is released automatically after timeout. If ctx ends
// first, acquire returns ctx's error.
func (a *admissionQueue) acquire(ctx context.Context, timeout time.Duration) (release func(), err error) {
	if granted, elem := a.acquireOrEnqueue(); granted != nil {
		select {
		case <-granted:
		case <-ctx.Done():
			a.cancelWait(granted, elem)
			return nil, ctx.Err()
		}
	}
	timer := time.AfterFunc(timeout, a.release)
	return func() {
		if timer.Stop() {
			a.release()
		}
	}, nil
}

// acquireOrEnqueue takes a free slot and returns nil. If there is none, it queues the request
// and returns a channel that is closed when the request gets a slot, and its queue element.
func (a *admissionQueue) acquireOrEnqueue() (granted chan struct{}, elem *list.Element) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waiting.Len() == 0 && a.usedSlots < a.slotLimit() {
		a.usedSlots++
		return nil, nil
	}
	granted = make(chan struct{})
	return granted, a.waiting.PushBack(granted)
}

// cancelWait removes a request from the queue, or releases its slot if it has just received one.
func (a *admissionQueue) cancelWait(granted chan struct{}, elem *list.Element) {
	a.mu.Lock()
	select {
	case <-granted: // the request was admitted meanwhile
		a.mu.Unlock()
		a.release()
		return
	default:
	}
	a.waiting.Remove(elem)
	a.mu.Unlock()
}

// release frees one slot and hands all free slots to the requests at the front of the queue.
func (a *admissionQueue) release() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.usedSlots--
	for limit := a.slotLimit(); a.usedSlots < limit; a.usedSlots++ {
		first := a.waiting.Front()
		if first == nil {
			return
		}
		close(a.waiting.Remove(first).(chan struct{}))
	}
}

// tenantContentionTracker tracks whether more than one tenant is sending requests.
type tenantContentionTracker struct {
	latestTenant         atomic.Pointer[tenant] // tenant of the most recent request
	tenantChangedAtNanos atomic.Int64           // when latestTenant last changed, in Unix nanoseconds
}

// tenantContentionWindow is how long the lower of a tenant's two concurrency limits, TenantLimits.AdmissionSlots,
// applies after consecutive requests came from different tenants.
const tenantContentionWindow = time.Second

// recordRequest records that t sent a request at now.
func (c *tenantContentionTracker) recordRequest(t *tenant, now time.Time) {
	if old := c.latestTenant.Swap(t); old != t && old != nil {
		c.tenantChangedAtNanos.Store(now.UnixNano())
	}
}

// concurrencyLimitPerTenant returns how many requests of one tenant may be in the process of being handed to its worker
// at once: AdmissionSlots while several tenants are sending requests, and UncontendedAdmissionSlots otherwise.
func (c *tenantContentionTracker) concurrencyLimitPerTenant(limits *TenantLimits) int {
	if time.Now().UnixNano()-c.tenantChangedAtNanos.Load() < int64(tenantContentionWindow) {
		return limits.AdmissionSlots
	}
	return limits.UncontendedAdmissionSlots
}
