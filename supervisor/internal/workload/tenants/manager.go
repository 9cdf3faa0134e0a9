package tenants

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
)

// Manager runs the workers of a node. It is safe for concurrent use.
type Manager struct {
	cfg                  Config
	env                  *launchEnv
	workerStartSemaphore chan struct{}  // semaphore that limits the number of concurrent starts
	processes            sync.WaitGroup // one goroutine for each process that is starting or running

	mu        sync.RWMutex
	entries   map[bulkhead.TenantID]*tenantEntry
	closed    bool
	leaseLost bool // true while the node has no lease and may not run workers: from KillAll until Resume

	syncMu               sync.Mutex // serializes Sync and guards the fields below
	syncedRaftIndex      uint64     // index of the state at the last Sync
	snapshotRestoreCount uint64     // number of snapshot restores as of the last Sync, to detect a new one
	lastAllTenantsScan   time.Time  // when Sync last checked all tenants for pending work
}

// tenantEntry holds the state of a tenant that was used on this node. It outlives the tenant's processes.
type tenantEntry struct {
	lifecycle *lifecycle
	egress    *egress.Tenant
}

// New prepares the directories and returns a Manager. It starts no worker.
func New(cfg Config, cluster Cluster, keys KeyRing, spawner Spawner, ledger Ledger) (*Manager, error) {
	cfg = cfg.withDefaults()
	dirs, err := openDirectories(cfg.Dir)
	if err != nil {
		return nil, err
	}
	sockets, err := newSocketPathGenerator(cfg.SocketDir)
	if err != nil {
		return nil, err
	}
	leasePage, err := cfg.Page.File()
	if err != nil {
		return nil, err
	}

	m := &Manager{
		cfg:                  cfg,
		workerStartSemaphore: make(chan struct{}, cfg.ColdStarts),
		entries:              map[bulkhead.TenantID]*tenantEntry{},
		snapshotRestoreCount: cluster.State().View().RestoreCount(),
	}
	m.env = &launchEnv{
		cfg:               &m.cfg,
		cluster:           cluster,
		keys:              keys,
		spawner:           spawner,
		ledger:            ledger,
		dirs:              dirs,
		sockets:           sockets,
		leaseSharedMemory: leasePage,
	}
	return m, nil
}

// Acquire returns a handle on the tenant's worker, and starts the worker if necessary. It waits at
// most until ctx ends. It fails at once if the tenant is suspended or backing off, or if too many
// requests are already waiting. Errors for clients are *bulkhead.Error of kind Unavailable or
// PermissionDenied.
func (m *Manager) Acquire(ctx context.Context, id bulkhead.TenantID) (*WorkerHandle, error) {
	entry, err := m.entry(id)
	if isNotFound(err) {
		// The tenant was deleted after the request's key was checked.
		return nil, &bulkhead.Error{
			Kind:    bulkhead.PermissionDenied,
			Code:    bulkhead.CodeTenantNotFound,
			Message: bulkhead.CodeTenantNotFound.Message(),
		}
	}
	if err != nil {
		return nil, err
	}
	return entry.lifecycle.acquire(ctx)
}

// isNotFound reports whether err is a *bulkhead.Error of kind NotFound.
func isNotFound(err error) bool {
	return err != nil && bulkhead.AsError(err).Kind == bulkhead.NotFound
}

// Query returns an HTTP client for the worker's query socket, and a function that releases the worker.
// The client ignores the host in URLs. Query starts the worker if necessary.
func (m *Manager) Query(ctx context.Context, id bulkhead.TenantID) (*http.Client, func(), error) {
	handle, err := m.Acquire(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return handle.DialQuery(ctx) },
		DisableKeepAlives: true,
	}
	return &http.Client{Transport: transport}, handle.Release, nil
}

// Close drains every worker until ctx ends, then kills the remaining ones, and returns when all have
// exited. Calling it again only waits.
func (m *Manager) Close(ctx context.Context) {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	defer m.env.leaseSharedMemory.Close()

	shutdownAll := func(timeout time.Duration) {
		for _, entry := range m.allEntries() {
			entry.lifecycle.shutdown(timeout)
		}
	}
	timeout := m.cfg.DrainTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, max(time.Until(deadline), 0))
	}
	shutdownAll(timeout)

	exited := make(chan struct{})
	go func() {
		m.processes.Wait()
		close(exited)
	}()
	select {
	case <-exited:
	case <-ctx.Done():
		shutdownAll(0)
		<-exited
	}
}

// view returns the current replicated state.
func (m *Manager) view() *state.View { return m.env.cluster.State().View() }

// existingEntry returns the tenant's entry, or nil if the tenant has not been used on this node.
func (m *Manager) existingEntry(id bulkhead.TenantID) *tenantEntry {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.entries[id]
}

// allEntries returns a copy of the map of entries.
func (m *Manager) allEntries() map[bulkhead.TenantID]*tenantEntry {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.entries)
}

// entry returns the tenant's entry, and creates it if necessary. The error is of kind NotFound if the
// state has no such tenant.
func (m *Manager) entry(id bulkhead.TenantID) (*tenantEntry, error) {
	if entry := m.existingEntry(id); entry != nil {
		return entry, nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if entry := m.entries[id]; entry != nil {
		return entry, nil
	}
	if m.closed {
		return nil, errShuttingDown
	}
	view := m.view()
	if _, ok := view.Tenant(id); !ok {
		return nil, bulkhead.NewError(bulkhead.CodeTenantNotFound, "The tenant does not exist.")
	}

	egressConfig := m.cfg.Egress
	if m.cfg.Hosted != nil {
		egressConfig.Hosted = func(ctx context.Context, model string) (*os.File, error) { return m.cfg.Hosted(ctx, id, model) }
	}
	entry := &tenantEntry{lifecycle: newLifecycle(id, m, m.cfg.Log), egress: egress.NewTenant(egressConfig)}
	entry.lifecycle.setLeaseLost(m.leaseLost)
	m.syncEntry(entry, view)
	m.entries[id] = entry
	return entry, nil
}

// start implements lifecycleHost.
func (m *Manager) start(ctx context.Context, id bulkhead.TenantID) (process, error) {
	select {
	case m.workerStartSemaphore <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("the start was canceled: %w", ctx.Err())
	}
	defer func() { <-m.workerStartSemaphore }()

	ctx, cancel := context.WithTimeout(ctx, m.cfg.StartTimeout)
	defer cancel()
	entry, err := m.entry(id)
	if err != nil {
		return nil, err
	}
	w, err := m.env.launch(ctx, id, entry.egress, entry.lifecycle.setEpoch)
	if err != nil {
		return nil, err
	}
	return w, nil
}

// startTrackedGoroutine implements lifecycleHost.
func (m *Manager) startTrackedGoroutine(f func()) { m.processes.Go(f) }

// config implements lifecycleHost.
func (m *Manager) config() *Config { return &m.cfg }

// idleTimeout implements lifecycleHost. The tenant's own setting overrides the node's.
func (m *Manager) idleTimeout(id bulkhead.TenantID) time.Duration {
	tenant, ok := m.view().Tenant(id)
	if !ok || tenant.Spec.IdleTimeout == nil {
		return m.cfg.IdleTimeout
	}
	timeout, err := time.ParseDuration(*tenant.Spec.IdleTimeout)
	if err != nil {
		return m.cfg.IdleTimeout // unreachable, because manifests are validated
	}
	return timeout
}
