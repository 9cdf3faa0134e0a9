package tenants

import (
	"context"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Erasing reports whether the tenant's data is being destroyed. It is false during the earlier steps of
// an erasure, because the worker may still have to start for the export.
func Erasing(view *state.View, tenant state.Tenant) bool {
	if !tenant.Erasing {
		return false
	}
	erasure, ok := view.Erasure(tenant.ID)
	if !ok {
		return false
	}
	switch erasure.Step {
	case command.StepDrain, command.StepExport, command.StepRetain:
		return false
	}
	return true
}

// Drain performs the drain step of an erasure: it stops the tenant's worker on this node and commits
// its receipts. If an earlier process left receipts, Drain starts a worker once to send them. After it
// returns nil, no process is left and all receipts signed on this node are in the ledger. After an
// error, such as ErrUncommitted, call it again. A worker that a later query starts does no harm.
func (m *Manager) Drain(ctx context.Context, id bulkhead.TenantID) error {
	entry, err := m.entry(id)
	if isNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("drain %s: %w", id, err)
	}
	err = m.stopWorkerAndCommitUsage(ctx, entry.lifecycle)
	if !errors.Is(err, ErrUncommitted) {
		return err
	}

	handle, err := entry.lifecycle.acquire(ctx)
	if err != nil {
		return fmt.Errorf("start the worker of %s to commit its receipts: %w", id, err)
	}
	handle.Release()
	return m.stopWorkerAndCommitUsage(ctx, entry.lifecycle)
}

// stopWorkerAndCommitUsage stops the tenant's worker. The error wraps ErrUncommitted if receipts may remain.
func (m *Manager) stopWorkerAndCommitUsage(ctx context.Context, l *lifecycle) error {
	if err := l.hibernate(ctx); err != nil {
		return fmt.Errorf("drain %s: %w", l.id, err)
	}
	uncommitted, err := m.env.dirs.hasUncommittedUsage(l.id)
	if uncommitted {
		return fmt.Errorf("drain %s: %w", l.id, ErrUncommitted)
	}
	return err
}

// EraseFiles performs the shred step of an erasure: it kills the tenant's worker, prevents further
// starts and durably deletes the tenant's directory on this node, with the journal, the request log and
// the files of plugins. The files are not overwritten, because they are useless without their key.
// EraseFiles may be repeated at any time, also after a crash. The error wraps ErrInUse if the tenant
// exists and its data is not being destroyed.
func (m *Manager) EraseFiles(ctx context.Context, id bulkhead.TenantID) error {
	if !bulkhead.ValidName(string(id)) {
		return fmt.Errorf("erase the files of tenant %q: invalid name", id)
	}
	if err := m.eraseFiles(ctx, id); err != nil {
		return fmt.Errorf("erase the files of %s: %w", id, err)
	}
	return nil
}

func (m *Manager) eraseFiles(ctx context.Context, id bulkhead.TenantID) error {
	tenant, err := m.erasableTenant(id)
	if err != nil {
		return err
	}
	// Only an existing tenantEntry has to be marked as erased: one that is created later finds the erasure in the
	// replicated state.
	if entry := m.existingEntry(id); entry != nil {
		entry.lifecycle.setErased(true)
		if err := entry.lifecycle.waitForExit(ctx); err != nil {
			return err
		}
	}

	localEpoch, _ := m.env.dirs.readEpoch(id)
	if err := m.cfg.Replication.Forget(id, max(tenant.Epoch, localEpoch)); err != nil {
		return err
	}
	// A new tenant with the same name may have been created meanwhile.
	if _, err := m.erasableTenant(id); err != nil {
		return err
	}
	if err := m.env.dirs.remove(id); err != nil {
		return fmt.Errorf("remove the directory: %w", err)
	}
	return nil
}

// erasableTenant returns the tenant, or a zero Tenant if it does not exist. It returns ErrInUse if the
// tenant's files must not be deleted.
func (m *Manager) erasableTenant(id bulkhead.TenantID) (state.Tenant, error) {
	view := m.view()
	tenant, exists := view.Tenant(id)
	if exists && !Erasing(view, tenant) {
		return tenant, ErrInUse
	}
	return tenant, nil
}
