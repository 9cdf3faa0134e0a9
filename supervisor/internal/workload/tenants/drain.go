package tenants

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// ErrUncommitted means that the journal on this node may contain receipts that are not
// booked.
var ErrUncommitted = errors.New("receipts are not booked yet")

// Drain ends the tenant's worker on this node and books its receipts, for the step
// drain of an erasure. If an earlier process left receipts, Drain starts a worker once
// to book them. After Drain returns nil, no process is left and all receipts that were
// signed here are booked. After ErrUncommitted or any other error, call it again. A worker
// that a query starts later does no harm.
func (m *Manager) Drain(ctx context.Context, id bulkhead.TenantID) error {
	r, err := m.resident(id)
	if err != nil {
		if bulkhead.AsError(err).Kind == bulkhead.NotFound {
			return nil
		}
		return fmt.Errorf("drain %s: %w", id, err)
	}
	if err := r.life.hibernate(ctx); err != nil {
		return fmt.Errorf("drain %s: %w", id, err)
	}
	if booked, err := m.env.dirs.booked(id); booked || err != nil {
		return err
	}
	lease, err := r.life.acquire(ctx)
	if err != nil {
		return fmt.Errorf("start the worker of %s to book its receipts: %w", id, err)
	}
	lease.Release()
	if err := r.life.hibernate(ctx); err != nil {
		return fmt.Errorf("drain %s: %w", id, err)
	}
	booked, err := m.env.dirs.booked(id)
	if err == nil && !booked {
		err = fmt.Errorf("drain %s: %w", id, ErrUncommitted)
	}
	return err
}

// hibernate drains the tenant's process, with the usual time for running requests, and
// returns when no process is left.
func (t *tenant) hibernate(ctx context.Context) error {
	for {
		changed, alive := t.beginRest()
		if !alive {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for the end of the worker: %w", ctx.Err())
		}
	}
}

// beginRest drains the process if it serves, and reports whether a process is left. A
// starting process is not drained yet: call beginRest again when changed is closed.
func (t *tenant) beginRest() (changed <-chan struct{}, alive bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Serving {
		t.drain(t.owner.config().DrainTimeout)
	}
	return t.changed, t.alive()
}

// booked reports whether the tenant does not have the mark of markUnbooked.
func (d *directories) booked(id bulkhead.TenantID) (bool, error) {
	_, err := os.Stat(filepath.Join(d.base, string(id), unbookedName))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return true, nil
	case err != nil:
		return false, fmt.Errorf("look for unbooked receipts of %s: %w", id, err)
	}
	return false, nil
}

// suspended reports whether the tenant's worker must not run because an operator
// suspended the tenant. It is false during an erasure: requests are refused elsewhere,
// but the worker must still book receipts and export the log.
func suspended(t state.Tenant) bool { return t.Suspended && !t.Erasing }
