package call

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
)

// Requests that acquire memory in several steps must all finish. Together they may hold the pool's limit, plus any
// amount for the one request that may exceed it, plus unthrottledBytesPerRequest each.
func TestMemoryPoolIsBoundedAndNeverDeadlocks(t *testing.T) {
	t.Parallel()
	const (
		workers    = 40
		limit      = 1 << 20
		maxRequest = 3 << 20
	)
	pool := &memoryPool{limitBytes: limit}
	var peak int64 // guarded by pool.mu
	recordPeak := func() {
		pool.mu.Lock()
		defer pool.mu.Unlock()
		total := pool.usedBytes
		if pool.exemptFromLimit != nil {
			total += pool.exemptFromLimit.heldBytes
		}
		peak = max(peak, total)
	}

	var wg sync.WaitGroup
	for i := range workers {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(i)))
			for range 50 {
				share := requestMemory{pool: pool}
				ctx, cancel := context.WithCancel(t.Context())
				if random.IntN(4) == 0 {
					go cancel()
				}
				for size := random.Int64N(maxRequest); share.heldBytes < size; {
					if share.acquire(ctx, min(size-share.heldBytes, 1+random.Int64N(maxRequest/4))) != nil {
						break
					}
					recordPeak()
				}
				share.shrinkTo(share.heldBytes / 2)
				share.shrinkTo(0)
				cancel()
			}
		})
	}
	wg.Wait()

	if pool.usedBytes != 0 || pool.exemptFromLimit != nil || len(pool.waiting) != 0 {
		t.Errorf("left behind: %d bytes, %d waiting, exempt %v", pool.usedBytes, len(pool.waiting), pool.exemptFromLimit)
	}
	if peak <= limit || peak > limit+maxRequest+workers*unthrottledBytesPerRequest {
		t.Errorf("peak of %d bytes", peak)
	}
}

func TestOnlySmallResponsesAreKeptForReplayOnceMemoryBudgetIsUsedUp(t *testing.T) {
	budget := &recorderMemoryBudget{limitBytes: 4 * unthrottledBytesPerRequest}
	record := func(size int) *responseRecorder {
		r := &responseRecorder{budget: budget}
		for range size / 1024 {
			r.append(make([]byte, 1024))
		}
		return r
	}

	first := record(3 * unthrottledBytesPerRequest)
	second := record(3 * unthrottledBytesPerRequest)
	small := record(unthrottledBytesPerRequest)
	if first.stopped || !second.stopped || second.body != nil || small.stopped {
		t.Errorf("recorded %d, %d and %d bytes", len(first.body), len(second.body), len(small.body))
	}

	first.discard()
	if later := record(3 * unthrottledBytesPerRequest); later.stopped || budget.usedBytes.Load() != 4*unthrottledBytesPerRequest {
		t.Errorf("after a discard: recorded %d bytes, %d in total", len(later.body), budget.usedBytes.Load())
	}
}
