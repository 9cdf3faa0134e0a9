package tenants

import (
	"context"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// Fence kills the tenant's process on this node if its epoch is older than epoch, and waits until it
// has exited. It is called when another node has begun epoch, after which nothing that the old process
// does may count.
func (m *Manager) Fence(ctx context.Context, id bulkhead.TenantID, epoch bulkhead.Epoch) error {
	entry := m.existingEntry(id)
	if entry == nil {
		return nil
	}
	if err := entry.lifecycle.killIfEpochOlderThan(ctx, epoch); err != nil {
		return fmt.Errorf("fence %s before epoch %d: %w", id, epoch, err)
	}
	return nil
}

// Release stops the tenant's process so that another node can take over without a failed request. It
// keeps serving until no request is running or ctx ends. Then it refuses new requests (tenant_moving),
// gives running ones SuspendGrace to finish, and returns when the process has exited. Requests are
// refused until the tenant is assigned to another node, for at most 10 seconds.
func (m *Manager) Release(ctx context.Context, id bulkhead.TenantID) error {
	entry, err := m.entry(id)
	if err != nil {
		return err
	}
	entry.lifecycle.stopForMigration(ctx)
	return nil
}

// KillAll kills all workers, because the node has lost its lease, and returns when they have exited.
// New requests are refused (no_lease) until Resume is called.
func (m *Manager) KillAll() {
	m.setLeaseLost(true)
	for _, entry := range m.allEntries() {
		_ = entry.lifecycle.waitForExit(context.Background()) // fails only if the context ends
	}
}

// Resume allows workers to start, because the node has acquired a lease. It also calls Recover.
func (m *Manager) Resume() error {
	m.setLeaseLost(false)
	return m.Recover()
}

func (m *Manager) setLeaseLost(lost bool) {
	m.mu.Lock()
	m.leaseLost = lost
	m.mu.Unlock()
	for _, entry := range m.allEntries() {
		entry.lifecycle.setLeaseLost(lost)
	}
}

// PrepareDir prepares the tenant's directory on this node. It must be called before a replica of the
// tenant's journal is stored there. If the directory holds the journal of an earlier tenant with the same name, that
// journal is deleted and deleted is true. The error wraps ErrNoTenant if there is no such tenant.
func (m *Manager) PrepareDir(id bulkhead.TenantID) (deleted bool, err error) {
	tenant, ok := m.view().Tenant(id)
	if !ok {
		return false, fmt.Errorf("prepare the directory of %s: %w", id, ErrNoTenant)
	}
	oldLogID := m.env.dirs.storedJournalID(id)
	_, err = m.env.dirs.prepare(id, tenant.LogID())
	return oldLogID != "" && oldLogID != m.env.dirs.storedJournalID(id), err
}
