package tenants

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// Erasing reports whether the tenant's data is being destroyed. In earlier steps of an
// erasure it is false, because the worker may still start for the export.
func Erasing(view *state.View, t state.Tenant) bool {
	if !t.Erasing {
		return false
	}
	e, ok := view.Erasure(t.ID)
	if !ok {
		return false
	}
	switch e.Step {
	case command.StepDrain, command.StepExport, command.StepRetain:
		return false
	}
	return true
}

// ErrInUse means that the tenant exists and its data is not being destroyed.
var ErrInUse = errors.New("the tenant's data is not being destroyed")

// EraseFiles deletes all files of a tenant on this node, for the step shred of its
// erasure: the journal, copies of it, counters, the logbook and what plugins have left.
// It kills the worker first, and no new one starts. The files are encrypted and useless
// without their key, so they are not overwritten. When EraseFiles returns nil, the
// deletion is durable. It may be repeated at any time, and continues after a crash. The
// error wraps ErrInUse if the tenant exists and its data is not being destroyed.
func (m *Manager) EraseFiles(ctx context.Context, id bulkhead.TenantID) error {
	if !bulkhead.ValidName(string(id)) {
		return fmt.Errorf("erase files of tenant %q: not a name", id)
	}
	t, err := m.condemned(id)
	if err != nil {
		return fmt.Errorf("erase files of %s: %w", id, err)
	}
	if err := m.endForGood(ctx, id); err != nil {
		return fmt.Errorf("erase files of %s: %w", id, err)
	}
	if copies := m.cfg.Replication; copies != nil {
		last, _ := m.env.dirs.lastEpoch(id)
		if err := copies.Forget(id, max(t.Epoch, last)); err != nil {
			return fmt.Errorf("erase files of %s: %w", id, err)
		}
	}
	if _, err := m.condemned(id); err != nil { // a new tenant has the name
		return fmt.Errorf("erase files of %s: %w", id, err)
	}
	if err := m.env.dirs.remove(id); err != nil {
		return fmt.Errorf("erase files of %s: %w", id, err)
	}
	return nil
}

// condemned returns the tenant, or a zero Tenant if the state has none. It returns
// ErrInUse if the tenant's files must not be deleted.
func (m *Manager) condemned(id bulkhead.TenantID) (state.Tenant, error) {
	view := m.env.cluster.State().View()
	t, exists := view.Tenant(id)
	if exists && !Erasing(view, t) {
		return t, ErrInUse
	}
	return t, nil
}

// endForGood kills the tenant's process, lets no new one start, and returns when the
// process is gone.
func (m *Manager) endForGood(ctx context.Context, id bulkhead.TenantID) error {
	m.mu.RLock()
	r := m.residents[id]
	m.mu.RUnlock()
	if r == nil { // a resident that is created from now on reads the state first
		return nil
	}
	r.life.setErased(true)
	for {
		changed, alive := r.life.left()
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

// erasedPrefix starts the name of a folder that is being deleted. No tenant's name
// starts with it.
const erasedPrefix = ".erased-"

// remove deletes a tenant's folder, durably. It renames the folder first, so that a
// later tenant of the same name can have its own.
func (d *directories) remove(id bulkhead.TenantID) error {
	dir, gone := filepath.Join(d.base, string(id)), filepath.Join(d.base, erasedPrefix+string(id))
	if err := os.RemoveAll(gone); err != nil { // left by an earlier attempt
		return fmt.Errorf("remove the folder: %w", err)
	}
	if err := os.Rename(dir, gone); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the folder: %w", err)
	}
	if err := os.RemoveAll(gone); err != nil {
		return fmt.Errorf("remove the folder: %w", err)
	}
	if err := durable.SyncDir(d.base); err != nil {
		return fmt.Errorf("remove the folder: %w", err)
	}
	return nil
}
