package gateway

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func newTestAdmission(limit *int) *admissionQueue {
	return &admissionQueue{slotLimit: func() int { return *limit }}
}

// Requests that wait at a tenant's concurrency limit proceed in arrival order, and a canceled request does not
// count against the limit.
func TestRequestsBeyondConcurrencyLimitWaitAndProceedInArrivalOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 2
		e := newTestAdmission(&limit)
		first, _ := e.acquire(t.Context(), time.Hour)
		second, _ := e.acquire(t.Context(), time.Hour)
		gone, cancel := context.WithCancel(t.Context())
		order := make(chan int, 3)
		for i, ctx := range []context.Context{gone, t.Context(), t.Context()} {
			go func() {
				done, err := e.acquire(ctx, time.Hour)
				if err != nil {
					if !errors.Is(err, context.Canceled) {
						t.Errorf("waiter %d: %v", i, err)
					}
					return
				}
				order <- i
				defer done()
				time.Sleep(time.Second)
			}()
			synctest.Wait()
		}
		select {
		case i := <-order:
			t.Fatalf("waiter %d entered over the limit", i)
		default:
		}
		cancel()
		synctest.Wait()
		first()
		first() // A second release does nothing.
		synctest.Wait()
		if i := <-order; i != 1 {
			t.Fatalf("waiter %d entered, want 1", i)
		}
		select {
		case i := <-order:
			t.Fatalf("waiter %d was admitted although no slot is free", i)
		default:
		}
		second()
		if i := <-order; i != 2 {
			t.Fatalf("waiter %d entered, want 2", i)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if e.usedSlots != 0 || e.waiting.Len() != 0 {
			t.Errorf("%d slots in use and %d waiting at the end", e.usedSlots, e.waiting.Len())
		}
	})
}

// A request that waits for a slow provider must not block other requests.
func TestSlowRequestStopsCountingAgainstConcurrencyLimitAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 1
		e := newTestAdmission(&limit)
		slow, _ := e.acquire(t.Context(), 20*time.Millisecond)
		start := time.Now()
		next, err := e.acquire(t.Context(), 20*time.Millisecond)
		if err != nil || time.Since(start) != 20*time.Millisecond {
			t.Fatalf("entered after %v, %v; want 20ms", time.Since(start), err)
		}
		slow() // The slot has already been released by the timeout.
		synctest.Wait()
		if e.usedSlots != 1 {
			t.Errorf("%d slots in use, want 1", e.usedSlots)
		}
		next()
	})
}

// A tenant's concurrency limit drops to AdmissionSlots when a second tenant sends a request, and rises again
// after tenantContentionWindow.
func TestTenantConcurrencyLimitDropsWhileOtherTenantsAreActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := TenantLimits{}.withDefaults()
		var c tenantContentionTracker
		a, b := &tenant{}, &tenant{}
		for range 3 {
			c.recordRequest(a, time.Now())
		}
		if got := c.concurrencyLimitPerTenant(&limits); got != limits.UncontendedAdmissionSlots {
			t.Errorf("alone: %d, want %d", got, limits.UncontendedAdmissionSlots)
		}
		c.recordRequest(b, time.Now())
		if got := c.concurrencyLimitPerTenant(&limits); got != limits.AdmissionSlots {
			t.Errorf("two tenants: %d, want %d", got, limits.AdmissionSlots)
		}
		c.recordRequest(a, time.Now())
		time.Sleep(tenantContentionWindow)
		c.recordRequest(a, time.Now())
		if got := c.concurrencyLimitPerTenant(&limits); got != limits.UncontendedAdmissionSlots {
			t.Errorf("alone again: %d, want %d", got, limits.UncontendedAdmissionSlots)
		}
	})
}
