package policy

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Store holds the view in force and lets requests wait for a newer one. It is safe for
// concurrent use.
type Store struct {
	mu      sync.Mutex
	view    *View
	changed chan struct{} // closed and replaced when view changes
}

// NewStore returns a Current with p in force.
func NewStore(p *control.TenantConfig) *Store {
	return &Store{view: NewView(p), changed: make(chan struct{})}
}

// Set puts p in force, unless a newer revision already is.
func (c *Store) Set(p *control.TenantConfig) {
	v := NewView(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if v.Config.Rev < c.view.Config.Rev {
		return
	}
	c.view = v
	close(c.changed)
	c.changed = make(chan struct{})
}

// View returns the view in force.
func (c *Store) View() *View {
	v, _ := c.get()
	return v
}

func (c *Store) get() (*View, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.view, c.changed
}

// wait is how long a request waits for the policy that the gateway already knew
// when it forwarded the request.
const wait = 5 * time.Second

// WaitForRevision waits until the view in force has revision rev or newer, and returns that
// view. So a new key works, and a revoked key stops working, as soon as the admin call
// has returned. It fails when ctx ends, or after wait.
func (c *Store) WaitForRevision(ctx context.Context, rev uint64) (*View, error) {
	v, changed := c.get()
	if v.Config.Rev >= rev {
		return v, nil
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for v.Config.Rev < rev {
		select {
		case <-changed:
			v, changed = c.get()
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for revision %d of the policy: %w", rev, ctx.Err())
		case <-timer.C:
			return nil, bulkhead.NewError(bulkhead.CodePolicyPending, "The tenant's configuration is being updated; try again.")
		}
	}
	return v, nil
}
