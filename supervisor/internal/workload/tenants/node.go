package tenants

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// elsewhere reports whether there is a cluster and the tenant is not assigned to this
// node.
func (m *Manager) elsewhere(view *state.View, t state.Tenant) bool {
	_, clustered := view.Cluster()
	return clustered && t.Assigned != m.cfg.Node
}

// wakeArrived starts the workers of tenants that another node ran before, because their
// journals may contain unfinished attempts and receipts that are not booked. It also
// starts the workers whose journals have new copies to fill. If ids is nil, it checks
// all tenants that are assigned to this node.
func (m *Manager) wakeArrived(view *state.View, ids []bulkhead.TenantID) {
	if _, clustered := view.Cluster(); !clustered {
		return
	}
	if ids == nil {
		ids = view.AssignedTo(m.cfg.Node)
	}
	for _, id := range ids {
		t, ok := view.Tenant(id)
		if !ok || t.Assigned != m.cfg.Node {
			continue
		}
		if arrived := t.Epoch != 0 && t.Node != m.cfg.Node; !arrived && len(t.Learners) == 0 {
			continue
		}
		if r, err := m.resident(id); err == nil {
			r.life.wake()
			if len(t.Learners) > 0 {
				r.life.restartReplicated()
			}
		}
	}
}

// Fence kills the tenant's process on this node if its epoch is older than epoch, and
// returns when it is gone. It is called when another node has begun epoch: nothing that
// the old process does from then on may count.
func (m *Manager) Fence(ctx context.Context, id bulkhead.TenantID, epoch bulkhead.Epoch) error {
	m.mu.RLock()
	r := m.residents[id]
	m.mu.RUnlock()
	if r == nil {
		return nil
	}
	for {
		r.life.fence(epoch) // again: a start may have become a process since
		changed, old := r.life.old(epoch)
		if !old {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("fence %s before epoch %d: %w", id, epoch, ctx.Err())
		}
	}
}

// Release ends the tenant's process so that another node can take over without a failed
// request. It keeps serving until no request is running, at most until ctx ends. Then
// it refuses new requests (tenant_moving), gives running ones SuspendGrace to finish,
// and returns when the process is gone. Requests are refused until the tenant is
// assigned to another node, at most for 10 seconds.
func (m *Manager) Release(ctx context.Context, id bulkhead.TenantID) error {
	r, err := m.resident(id)
	if err != nil {
		return err
	}
	r.life.vacate(ctx)
	return nil
}

// KillAll kills all workers, because the node has lost its lease. New requests are
// refused (no_lease) until Resume. KillAll returns when no process is left.
func (m *Manager) KillAll() {
	m.freeze(true)
	for _, r := range m.snapshot() {
		for {
			changed, alive := r.life.left()
			if !alive {
				break
			}
			<-changed
		}
	}
}

// Resume lets workers start again, because the node has a lease again. It also calls
// Recover.
func (m *Manager) Resume() error {
	m.freeze(false)
	return m.Recover()
}

func (m *Manager) freeze(frozen bool) {
	m.mu.Lock()
	m.frozen = frozen
	m.mu.Unlock()
	for _, r := range m.snapshot() {
		r.life.setFrozen(frozen)
	}
}

// openPage opens the configured lease page, or creates one whose lease never ends.
func (m *Manager) openPage() (*os.File, error) {
	page := m.cfg.Page
	if page == nil {
		own, err := lease.NewPage()
		if err != nil {
			return nil, err
		}
		own.SetDeadline(math.MaxInt64)
		m.own, page = own, own
	}
	f, err := page.File()
	if err != nil && m.own != nil {
		err = errors.Join(err, m.own.Close())
	}
	return f, err
}

// closePage closes the lease page. Call it when no worker is left.
func (m *Manager) closePage() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.env.page.Close()
	if m.own != nil {
		m.own.Close()
	}
}
