package keytable

import (
	"context"
	"fmt"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
)

// broadcaster wakes all goroutines that wait for the table to change.
type broadcaster struct {
	mu         sync.Mutex
	nextChange chan struct{} // closed at the next change; nil while there are no waiters
}

func (n *broadcaster) wait() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nextChange == nil {
		n.nextChange = make(chan struct{})
	}
	return n.nextChange
}

func (n *broadcaster) notifyAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nextChange != nil {
		close(n.nextChange)
		n.nextChange = nil
	}
}

// Index returns the Raft index of the last command that the table reflects.
func (t *Table) Index() uint64 { return t.raftIndex.Load() }

// Changed returns a channel that is closed at the next change of the table. To wait for a
// condition without missing a change, call Changed before checking the condition.
func (t *Table) Changed() <-chan struct{} { return t.changeBroadcaster.wait() }

// Wait blocks until the table reflects the Raft log up to index. If ctx ends first, the error
// wraps ctx's error.
func (t *Table) Wait(ctx context.Context, index uint64) error {
	for t.Index() < index {
		changed := t.Changed()
		if t.Index() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for index %d, this node is at %d: %w", index, t.Index(), ctx.Err())
		}
	}
	return nil
}

// Tenants returns the IDs of all tenants, including deleted ones, in no particular order.
func (t *Table) Tenants() []bulkhead.TenantID {
	routes := *t.tenants.Load()
	out := make([]bulkhead.TenantID, 0, len(routes))
	for id := range routes {
		out = append(out, id)
	}
	return out
}
