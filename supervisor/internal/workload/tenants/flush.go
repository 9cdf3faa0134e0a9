package tenants

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// usageFlushCooldownAfterTimeout is how long Flush skips a worker that did not respond in time.
const usageFlushCooldownAfterTimeout = 10 * time.Second

// Flush makes the running workers of the given tenants (nil means all) send their receipts now. It
// returns the sequence number of each worker's last receipt, which the ledger commits soon after. It
// starts no worker, and skips workers without a request since their last flush. The number is 0 for a
// worker that does not respond before ctx ends.
func (m *Manager) Flush(ctx context.Context, tenants []bulkhead.TenantID) map[bulkhead.TenantID]uint64 {
	var mu sync.Mutex
	var flushes sync.WaitGroup
	lastSeqs := map[bulkhead.TenantID]uint64{}
	for id, entry := range m.allEntries() {
		_, proc, _ := entry.lifecycle.current()
		selected := tenants == nil || slices.Contains(tenants, id)
		if proc == nil || !selected {
			continue
		}
		flushes.Go(func() {
			seq := entry.lifecycle.flushUsage(ctx)
			mu.Lock()
			defer mu.Unlock()
			lastSeqs[id] = seq
		})
	}
	flushes.Wait()
	return lastSeqs
}

// flushUsage makes the tenant's running worker send its pending usage receipts, and returns the sequence number of
// the last one; see Manager.Flush.
func (l *lifecycle) flushUsage(ctx context.Context) (lastSeq uint64) {
	began := time.Now()
	inst, cachedSeq := l.processWithUnflushedUsage()
	if inst == nil {
		return cachedSeq
	}

	lastSeq, err := requestUsageFlush(ctx, inst.process)

	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		inst.usageFlushedAt, inst.lastFlushedReceiptSeq = began, lastSeq
	} else if ctx.Err() != nil {
		inst.flushTimedOutAt = time.Now()
	}
	return lastSeq
}

// processWithUnflushedUsage returns the current worker process if it should be asked for pending usage receipts.
// Otherwise it returns nil and the sequence number that flushUsage should report without asking.
func (l *lifecycle) processWithUnflushedUsage() (inst *workerInstance, cachedSeq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	inst = l.instance
	if inst == nil || time.Since(inst.flushTimedOutAt) < usageFlushCooldownAfterTimeout {
		return nil, 0
	}
	if inst.openHandles == 0 && inst.idleSince.Before(inst.usageFlushedAt) {
		return nil, inst.lastFlushedReceiptSeq
	}
	return inst, 0
}

// requestUsageFlush asks the process to send its receipts, and returns the sequence number of the last one.
func requestUsageFlush(ctx context.Context, proc process) (lastSeq uint64, err error) {
	const maxResponseBytes = 32 // the response is only a decimal sequence number
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://worker/flush", nil)
	if err != nil {
		return 0, err
	}
	resp, err := queryClient(proc).Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	_, err = fmt.Fscan(io.LimitReader(resp.Body, maxResponseBytes), &lastSeq)
	return lastSeq, err
}
