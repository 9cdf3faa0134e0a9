package daemon

import (
	"net/http"
	"sync"
	"time"
)

// requestCounter counts running HTTP handlers. http.Server.Close does not wait for handlers, but the worker
// must, because they still have to write their receipts.
type requestCounter struct {
	mu         sync.Mutex
	numRunning int
	idle       chan struct{} // closed when numRunning drops to 0; nil unless wait is in progress
}

// wrap returns a handler that counts its calls of next while they run.
func (c *requestCounter) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		c.add(1)
		defer c.add(-1)
		next.ServeHTTP(w, req)
	})
}

func (c *requestCounter) add(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.numRunning += n
	if c.numRunning == 0 && c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
}

// wait blocks until no handler is running or the timeout expires. It must not be called concurrently.
func (c *requestCounter) wait(timeout time.Duration) {
	c.mu.Lock()
	if c.numRunning == 0 {
		c.mu.Unlock()
		return
	}
	idle := make(chan struct{})
	c.idle = idle
	c.mu.Unlock()

	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-idle:
	case <-timer.C:
	}
}
