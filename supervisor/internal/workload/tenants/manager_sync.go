package tenants

import (
	"context"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"

	"go.uber.org/zap"
)

// allTenantsScanInterval is the minimum time between two checks of all tenants for pending work. They catch
// tenants that could not be started when their change arrived.
const allTenantsScanInterval = time.Second

// Sync applies changes of the replicated state: it suspends, resumes and stops workers, and sends them
// new configurations. Call it after commands were applied. It does not wait for the workers.
func (m *Manager) Sync() {
	m.syncMu.Lock()
	defer m.syncMu.Unlock()
	view := m.view()
	if m.snapshotRestoreCount != view.RestoreCount() {
		m.snapshotRestoreCount, m.syncedRaftIndex = view.RestoreCount(), view.Index()
		m.restartWorkersAfterSnapshotRestore(view)
		return
	}

	var changed []bulkhead.TenantID
	platformChanged := false
	haveHistory := view.Changes(m.syncedRaftIndex, func(_ []bulkhead.KeyID, tenants []bulkhead.TenantID, platform bool) {
		platformChanged = platformChanged || platform
		changed = append(changed, tenants...)
	})
	m.syncedRaftIndex = view.Index()

	allChanged := platformChanged || !haveHistory
	if allChanged {
		for _, entry := range m.allEntries() {
			m.syncEntry(entry, view)
		}
	} else {
		for _, id := range changed {
			if entry := m.existingEntry(id); entry != nil {
				m.syncEntry(entry, view)
			}
		}
	}

	if allChanged || time.Since(m.lastAllTenantsScan) >= allTenantsScanInterval {
		m.lastAllTenantsScan = time.Now()
		changed = view.AssignedTo(m.cfg.Node)
	}
	m.startWorkersWithPendingJournalWork(view, changed)
}

// syncEntry brings one tenant's lifecycle in line with view. A deleted tenant counts as suspended.
func (m *Manager) syncEntry(entry *tenantEntry, view *state.View) {
	l := entry.lifecycle
	tenant, exists := view.Tenant(l.id)

	// During an erasure the gateway refuses requests, but the worker must still be able to send its
	// receipts and export the request log.
	suspended := tenant.Suspended && !tenant.Erasing
	l.setSuspended(!exists || suspended)
	l.setAssignedElsewhere(exists && tenant.Assigned != m.cfg.Node)
	l.setErased(exists && Erasing(view, tenant))
	if _, proc, _ := l.current(); proc != nil {
		proc.notifyChanged()
	}
}

// startWorkersWithPendingJournalWork starts the workers that have work to do without a request, among the given
// tenants of this node. A tenant that last ran on another node may have unfinished attempts and
// uncommitted receipts in its journal. A tenant with learners (new, nonvoting replicas) has to copy its
// journal to them.
func (m *Manager) startWorkersWithPendingJournalWork(view *state.View, ids []bulkhead.TenantID) {
	for _, id := range ids {
		tenant, ok := view.Tenant(id)
		if !ok || tenant.Assigned != m.cfg.Node {
			continue
		}
		ranElsewhere := tenant.Epoch != 0 && tenant.Node != m.cfg.Node
		hasLearners := len(tenant.Learners) > 0
		if !ranElsewhere && !hasLearners {
			continue
		}

		entry, err := m.entry(id)
		if err != nil {
			continue
		}
		entry.lifecycle.wake()
		if hasLearners {
			entry.lifecycle.restartWithReplication()
		}
	}
}

// startWorkersOfTenants starts the workers of the given tenants. It skips tenants that no longer exist.
func (m *Manager) startWorkersOfTenants(ids []bulkhead.TenantID) {
	for _, id := range ids {
		if entry, err := m.entry(id); err == nil {
			entry.lifecycle.wake()
		}
	}
}

// Recover starts the workers whose journals may contain uncommitted receipts, because an earlier
// supervisor, worker or node died. It skips tenants of other nodes, and does not wait for the workers.
func (m *Manager) Recover() error {
	ids, err := m.Uncommitted()
	if err != nil {
		return err
	}
	m.startWorkersOfTenants(ids)
	view := m.view()
	m.startWorkersWithPendingJournalWork(view, view.AssignedTo(m.cfg.Node))
	return nil
}

// Uncommitted returns the tenants whose journals on this node may contain uncommitted receipts.
func (m *Manager) Uncommitted() ([]bulkhead.TenantID, error) {
	return m.env.dirs.tenantsWithUncommittedUsage()
}

// restartWorkersAfterSnapshotRestore replaces every worker after an older state was restored, because their epochs and
// configurations are no longer valid. It also starts the workers of all tenants that ran on this node:
// their journals contain receipts that the restored ledger lacks.
func (m *Manager) restartWorkersAfterSnapshotRestore(view *state.View) {
	m.cfg.Log.Warn("an older state was restored; restarting all workers", zap.Uint64("index", view.Index()))

	// First write the files that mark uncommitted usage, so that the workers are still started if the supervisor
	// restarts now.
	assigned := view.AssignedTo(m.cfg.Node)
	var ranHere []bulkhead.TenantID
	for _, id := range assigned {
		if tenant, ok := view.Tenant(id); !ok || !m.env.dirs.holdsJournal(id, tenant.LogID()) {
			continue
		}
		ranHere = append(ranHere, id)
		if err := m.env.dirs.markUncommittedUsage(id); err != nil {
			m.cfg.Log.Error("the tenant's ledger may be incomplete until its next request", zap.Error(err))
		}
	}

	for _, entry := range m.allEntries() {
		entry.lifecycle.restartAfterSnapshotRestore()
		m.syncEntry(entry, view)
	}
	m.startWorkersOfTenants(ranHere)
	m.startWorkersWithPendingJournalWork(view, assigned)
}

// WaitConfig returns when no process of the tenant enforces a configuration older than rev, the index
// of the command that changed it. A worker that does not apply the configuration is killed, so
// WaitConfig takes at most a little longer than Config.ConfigTimeout. It fails only if ctx ends first.
func (m *Manager) WaitConfig(ctx context.Context, id bulkhead.TenantID, rev uint64) error {
	entry := m.existingEntry(id)
	if entry == nil {
		return nil
	}
	m.Sync()
	for {
		stateChanged, revChanged := m.watchPendingConfig(entry.lifecycle, rev)
		if stateChanged == nil {
			return nil
		}
		select {
		case <-stateChanged:
		case <-revChanged:
		case <-ctx.Done():
			return fmt.Errorf("wait for configuration %d of %s: %w", rev, id, ctx.Err())
		}
	}
}

// watchPendingConfig returns nil channels if no process of the tenant enforces a configuration older than
// rev. Otherwise the caller should check again when one of the channels is closed.
func (m *Manager) watchPendingConfig(l *lifecycle, rev uint64) (stateChanged, revChanged <-chan struct{}) {
	tenant, exists := m.view().Tenant(l.id)
	if exists {
		rev = min(rev, tenant.Rev) // the command may not have concerned this tenant
	}

	current, proc, stateChanged := l.current()
	if current == Starting {
		return stateChanged, nil // the process may have received its configuration before the change
	}
	if proc == nil {
		return nil, nil
	}
	applied, revChanged := proc.appliedRev()
	mustExit := !exists || (current == Draining && l.isSuspended())
	if applied >= rev && !mustExit {
		return nil, nil
	}
	return stateChanged, revChanged
}
