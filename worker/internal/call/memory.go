package call

import (
	"context"
	"slices"
	"sync"
)

// unthrottledBytesPerRequest is the amount of memory that a request may always hold without waiting.
const unthrottledBytesPerRequest = 64 << 10

// memoryPool limits the total size of the bodies and responses that requests buffer. It is safe for
// concurrent use.
//
// One request at a time is exempt from the limit. This prevents a deadlock, because requests acquire
// more memory while they hold some, and a response that has been paid for must not be rejected.
type memoryPool struct {
	limitBytes int64 // maximum of usedBytes

	mu              sync.Mutex
	usedBytes       int64            // bytes held by all requests except the exempt one
	exemptFromLimit *requestMemory   // the one request that may exceed limitBytes, or nil
	waiting         []*requestMemory // requests that wait for memory, in order of arrival
}

// requestMemory is the memory that one request holds. Only that request's goroutine calls its methods.
type requestMemory struct {
	pool *memoryPool

	// These fields are guarded by pool.mu.
	heldBytes      int64
	requestedBytes int64         // the bytes that acquire is waiting for
	granted        chan struct{} // closed when the requested bytes have been added to heldBytes
}

// acquire adds n bytes to the share. If the pool is full, it waits until other requests release
// memory or ctx ends.
func (s *requestMemory) acquire(ctx context.Context, n int64) error {
	pool := s.pool
	pool.mu.Lock()
	if pool.tryGrantLocked(s, n) {
		pool.mu.Unlock()
		return nil
	}
	s.requestedBytes, s.granted = n, make(chan struct{})
	pool.waiting = append(pool.waiting, s)
	pool.mu.Unlock()

	select {
	case <-s.granted:
		return nil
	case <-ctx.Done():
	}

	pool.mu.Lock()
	defer pool.mu.Unlock()
	i := slices.Index(pool.waiting, s)
	if i < 0 {
		return nil // the memory was granted just as ctx ended
	}
	pool.waiting = slices.Delete(pool.waiting, i, i+1)
	return ctx.Err()
}

// tryGrantLocked adds n bytes to s and returns true, unless s has to wait.
func (p *memoryPool) tryGrantLocked(s *requestMemory, n int64) bool {
	switch {
	case s == p.exemptFromLimit:
	case s.heldBytes+n <= unthrottledBytesPerRequest || p.usedBytes+n <= p.limitBytes:
		p.usedBytes += n
	case p.exemptFromLimit == nil:
		p.exemptFromLimit = s
		p.usedBytes -= s.heldBytes
	default:
		return false
	}
	s.heldBytes += n
	return true
}

// shrinkTo releases all but n bytes of the share, and grants the freed memory to waiting requests.
func (s *requestMemory) shrinkTo(n int64) {
	pool := s.pool
	pool.mu.Lock()
	defer pool.mu.Unlock()
	if s.heldBytes <= n {
		return
	}

	if pool.exemptFromLimit != s {
		pool.usedBytes -= s.heldBytes - n
	} else if n <= unthrottledBytesPerRequest || pool.usedBytes+n <= pool.limitBytes {
		pool.exemptFromLimit = nil
		pool.usedBytes += n
	}
	s.heldBytes = n

	pool.waiting = slices.DeleteFunc(pool.waiting, func(waiter *requestMemory) bool {
		granted := pool.tryGrantLocked(waiter, waiter.requestedBytes)
		if granted {
			close(waiter.granted)
		}
		return granted
	})
}

// grow acquires the memory to enlarge buf and returns a copy of buf with a capacity of size bytes.
func (s *requestMemory) grow(ctx context.Context, buf []byte, size int) ([]byte, error) {
	if err := s.acquire(ctx, int64(size-cap(buf))); err != nil {
		return nil, err
	}
	return append(make([]byte, 0, size), buf...), nil
}
