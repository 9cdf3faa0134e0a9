package call

import (
	"context"

	"github.com/bulkhead-ai/bulkhead"
)

// InflightKeys returns the API key IDs of the running requests.
func (c *Caller) InflightKeys() (keys []bulkhead.KeyID) {
	c.inflight.mu.Lock()
	defer c.inflight.mu.Unlock()
	for _, entry := range c.inflight.byID {
		keys = append(keys, entry.key)
	}
	return keys
}

// TakeMemoryExemption simulates the single request that is allowed to exceed the memory limit, so that any other
// request that would exceed the limit has to wait.
func (c *Caller) TakeMemoryExemption() {
	share := requestMemory{pool: &c.memory}
	_ = share.acquire(context.Background(), c.memory.limitBytes+1) // does not wait, because the pool is empty
}
