package policy

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// configRevisionWaitTimeout is how long a request waits for the worker to receive the revision of the tenant's
// configuration that the gateway already had when it forwarded the request.
const configRevisionWaitTimeout = 5 * time.Second

// Store holds the latest View and lets requests wait for a newer revision. It is safe for
// concurrent use.
type Store struct {
	mu      sync.Mutex
	view    *View
	changed chan struct{} // closed and replaced when view changes
}

// NewStore returns a Store that holds the view of config.
func NewStore(config *control.TenantConfig) *Store {
	return &Store{view: NewView(config), changed: make(chan struct{})}
}

// Set replaces the view with that of config, unless the store already has a newer revision.
func (s *Store) Set(config *control.TenantConfig) {
	view := NewView(config)
	s.mu.Lock()
	defer s.mu.Unlock()
	if config.Rev < s.view.Config.Rev {
		return
	}
	s.view = view
	close(s.changed)
	s.changed = make(chan struct{})
}

// View returns the latest view.
func (s *Store) View() *View {
	view, _ := s.watch()
	return view
}

// watch returns the latest view and a channel that is closed when it is replaced.
func (s *Store) watch() (*View, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view, s.changed
}

// WaitForRevision returns the latest view as soon as its revision is at least rev. As a result, a
// new key works, and a revoked key stops working, as soon as the admin call has returned. It fails
// when ctx ends or after five seconds.
func (s *Store) WaitForRevision(ctx context.Context, rev uint64) (*View, error) {
	view, changed := s.watch()
	if view.Config.Rev >= rev {
		return view, nil
	}

	timer := time.NewTimer(configRevisionWaitTimeout)
	defer timer.Stop()
	for view.Config.Rev < rev {
		select {
		case <-changed:
			view, changed = s.watch()
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for revision %d of the tenant's configuration: %w", rev, ctx.Err())
		case <-timer.C:
			return nil, bulkhead.CodePolicyPending.Err()
		}
	}
	return view, nil
}
