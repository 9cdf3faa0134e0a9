package relay

import (
	"context"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
)

// localAcquireContext is the context for acquiring a worker on this node. It ends with its parent, at a
// deadline, or when the tenant is assigned to another node. Most requests find their worker running
// and never wait, so the timer and the goroutine are created only when Done or Err is first called.
type localAcquireContext struct {
	context.Context           // the parent
	deadline        time.Time // zero means no deadline
	route           *keytable.TenantRoute
	node            string

	once     sync.Once
	delegate context.Context    // the context to which Done and Err delegate; set by start
	cancel   context.CancelFunc // cancels delegate; set by start
}

// start creates c.delegate, the real cancelable context to which Done and Err delegate.
func (c *localAcquireContext) start() {
	bounded, stopTimer := c.Context, func() {}
	if !c.deadline.IsZero() {
		bounded, stopTimer = context.WithDeadline(bounded, c.deadline)
	}
	active, stopWatching := contextWhileTenantIsOnNode(bounded, c.route, c.node)
	c.delegate = active
	c.cancel = func() {
		stopWatching()
		stopTimer()
	}
}

// Done implements context.Context.
func (c *localAcquireContext) Done() <-chan struct{} {
	c.once.Do(c.start)
	return c.delegate.Done()
}

// Err implements context.Context.
func (c *localAcquireContext) Err() error {
	c.once.Do(c.start)
	return c.delegate.Err()
}

// close releases the timer and the goroutine, if they were created.
func (c *localAcquireContext) close() {
	c.once.Do(func() { c.delegate, c.cancel = c.Context, func() {} })
	c.cancel()
}
