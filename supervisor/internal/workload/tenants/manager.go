package tenants

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
)

// Manager runs the workers of a node. Its methods may be called concurrently.
type Manager struct {
	cfg    Config
	env    *launchEnv
	starts chan struct{} // semaphore: one element per worker that is starting
	live   sync.WaitGroup

	mu        sync.RWMutex
	residents map[bulkhead.TenantID]*resident
	closed    bool
	frozen    bool        // the node has no lease
	own       *lease.Page // lease page of a node without a cluster

	syncMu  sync.Mutex
	synced  uint64 // index of the last state that Sync has seen
	rewound uint64 // number of restores of an older state that Sync has seen
}

// resident is a tenant that was used on this node: its life cycle, and its egress,
// which outlives its processes.
type resident struct {
	life   *tenant
	egress *egress.Tenant
}

// New prepares the directories and returns a Manager. It starts no worker.
func New(cfg Config, cluster Cluster, keys KeyRing, spawner Spawner, books Ledger) (*Manager, error) {
	m := &Manager{cfg: cfg.withDefaults(), residents: make(map[bulkhead.TenantID]*resident)}
	dirs, err := openDirectories(m.cfg.Dir)
	if err != nil {
		return nil, err
	}
	sockets, err := newSocketNames(m.cfg.SocketDir)
	if err != nil {
		return nil, err
	}
	page, err := m.openPage()
	if err != nil {
		return nil, err
	}
	m.starts, m.rewound = make(chan struct{}, m.cfg.ColdStarts), cluster.State().View().RestoreCount()
	m.env = &launchEnv{
		cfg: &m.cfg, cluster: cluster, keys: keys, spawner: spawner, books: books, dirs: dirs, sockets: sockets, page: page,
	}
	return m, nil
}

// Acquire returns a lease on the tenant's worker, and starts the worker if necessary.
// It waits at most until ctx ends. It fails at once if the tenant is suspended or
// backing off, or if too many requests wait for it already. Errors that a client may
// see are *bulkhead.Error of kind Unavailable or PermissionDenied.
func (m *Manager) Acquire(ctx context.Context, id bulkhead.TenantID) (*WorkerHandle, error) {
	r, err := m.resident(id)
	if err != nil {
		if bulkhead.AsError(err).Kind == bulkhead.NotFound { // deleted under a request that had passed the key check
			err = &bulkhead.Error{Kind: bulkhead.PermissionDenied, Code: bulkhead.CodeTenantNotFound, Message: "The tenant does not exist."}
		}
		return nil, err
	}
	return r.life.acquire(ctx)
}

// Query returns an HTTP client for the worker's query socket, and a function that
// releases the worker. The client reaches the worker under any host name. Query starts
// the worker if necessary.
func (m *Manager) Query(ctx context.Context, id bulkhead.TenantID) (*http.Client, func(), error) {
	lease, err := m.Acquire(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return lease.DialQuery(ctx) },
		DisableKeepAlives: true,
	}
	return &http.Client{Transport: transport}, lease.Release, nil
}

// resident returns the resident of a tenant, and creates it if the cluster's state has
// the tenant.
func (m *Manager) resident(id bulkhead.TenantID) (*resident, error) {
	m.mu.RLock()
	r := m.residents[id]
	m.mu.RUnlock()
	if r != nil {
		return r, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.residents[id]; r != nil {
		return r, nil
	}
	if m.closed {
		return nil, errClosing
	}
	t, ok := m.env.cluster.State().View().Tenant(id)
	if !ok {
		return nil, bulkhead.NewError(bulkhead.CodeTenantNotFound, "The tenant does not exist.")
	}
	out := m.cfg.Egress
	if m.cfg.Hosted != nil {
		out.Hosted = func(ctx context.Context, model string) (*os.File, error) { return m.cfg.Hosted(ctx, id, model) }
	}
	r = &resident{life: newTenant(id, m, m.cfg.Log), egress: egress.NewTenant(out)}
	r.life.setSuspended(suspended(t))
	r.life.setAway(m.elsewhere(m.env.cluster.State().View(), t))
	r.life.setFrozen(m.frozen)
	r.life.setErased(Erasing(m.env.cluster.State().View(), t))
	m.residents[id] = r
	return r, nil
}

// Recover starts the workers whose journals may contain receipts that are not booked,
// because an earlier supervisor, worker or node died. It does not wait for them. It
// skips tenants that are assigned to other nodes.
func (m *Manager) Recover() error {
	ids, err := m.env.dirs.unbooked()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if r, err := m.resident(id); err == nil { // a deleted tenant has nothing to book
			r.life.wake()
		}
	}
	m.wakeArrived(m.env.cluster.State().View(), nil)
	return nil
}

// Uncommitted returns the tenants whose journals on this node may contain receipts that
// are not booked.
func (m *Manager) Uncommitted() ([]bulkhead.TenantID, error) { return m.env.dirs.unbooked() }

// Sync applies changes of the cluster's state: it suspends and resumes tenants and
// sends new policies to their workers. Call it after commands were applied. It does not
// wait for the workers.
func (m *Manager) Sync() {
	m.syncMu.Lock()
	defer m.syncMu.Unlock()
	view := m.env.cluster.State().View()
	if seen := m.rewound; seen != view.RestoreCount() {
		m.rewound, m.synced = view.RestoreCount(), view.Index()
		m.rewind(view)
		return
	}
	var touched []bulkhead.TenantID
	all := false
	known := view.Changes(m.synced, func(_ []bulkhead.KeyID, tenants []bulkhead.TenantID, platform bool) {
		all = all || platform
		touched = append(touched, tenants...)
	})
	m.synced = view.Index()
	if all || !known {
		for _, r := range m.snapshot() {
			m.syncOne(r, view)
		}
		m.wakeArrived(view, nil)
		return
	}
	for _, id := range touched {
		m.mu.RLock()
		r := m.residents[id]
		m.mu.RUnlock()
		if r != nil {
			m.syncOne(r, view)
		}
	}
	m.wakeArrived(view, touched)
}

func (m *Manager) syncOne(r *resident, view *state.View) {
	t, ok := view.Tenant(r.life.id)
	r.life.setSuspended(!ok || suspended(t))
	r.life.setAway(ok && m.elsewhere(view, t))
	r.life.setErased(ok && Erasing(view, t))
	if _, p, _ := r.life.current(); p != nil {
		p.sync()
	}
}

// WaitConfig returns when no process of the tenant enforces a policy older than rev,
// the index of the command that changed it. A worker that does not apply the policy is
// killed, so WaitConfig returns soon after ConfigTimeout at the latest. It returns an
// error only if ctx ends first.
func (m *Manager) WaitConfig(ctx context.Context, id bulkhead.TenantID, rev uint64) error {
	m.mu.RLock()
	r := m.residents[id]
	m.mu.RUnlock()
	if r == nil {
		return nil
	}
	m.Sync()
	for {
		wait, grown := r.behind(m.env, rev)
		if wait == nil {
			return nil
		}
		select {
		case <-wait:
		case <-grown:
		case <-ctx.Done():
			return fmt.Errorf("wait for policy %d of %s: %w", rev, id, ctx.Err())
		}
	}
}

// behind returns two channels if the tenant's process may enforce a policy older than
// rev. The caller should check again when one of them is closed. Otherwise changed is
// nil.
func (r *resident) behind(env *launchEnv, rev uint64) (changed, grown <-chan struct{}) {
	now, ok := env.rev(r.life.id)
	if ok {
		rev = min(rev, now) // a command that did not concern this tenant
	}
	st, p, changed := r.life.current()
	if p == nil {
		if st == Starting { // it may have got its policy before the change
			return changed, nil
		}
		return nil, nil
	}
	applied, grown := p.applied()
	if ok && applied >= rev && !(st == Draining && r.life.isSuspended()) {
		return nil, nil
	}
	return changed, grown
}

// Status returns the status of one tenant's worker. A tenant that had no request yet is
// hibernating.
func (m *Manager) Status(id bulkhead.TenantID) (Status, error) {
	r, err := m.resident(id)
	if err != nil {
		return Status{}, err
	}
	s := r.life.status()
	s.Egress = r.egress.Stats()
	return s, nil
}

// Statuses returns the status of every tenant that was used since the supervisor
// started, sorted by name.
func (m *Manager) Statuses() []Status {
	var out []Status
	for _, r := range m.snapshot() {
		s := r.life.status()
		s.Egress = r.egress.Stats()
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b Status) int { return strings.Compare(string(a.Tenant), string(b.Tenant)) })
	return out
}

func (m *Manager) snapshot() map[bulkhead.TenantID]*resident {
	m.mu.RLock()
	defer m.mu.RUnlock()
	out := make(map[bulkhead.TenantID]*resident, len(m.residents))
	for id, r := range m.residents {
		out[id] = r
	}
	return out
}

// Close drains every worker until ctx ends, then kills the remaining ones, and returns
// when all are gone. Calling it again only waits.
func (m *Manager) Close(ctx context.Context) {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	timeout := m.cfg.DrainTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, max(time.Until(deadline), 0))
	}
	for _, r := range m.snapshot() {
		r.life.shutdown(timeout)
	}
	drained := make(chan struct{})
	go func() {
		m.live.Wait()
		close(drained)
	}()
	defer m.closePage()
	select {
	case <-drained:
		return
	case <-ctx.Done():
	}
	for _, r := range m.snapshot() {
		r.life.shutdown(0)
	}
	<-drained
}

func (m *Manager) start(ctx context.Context, id bulkhead.TenantID) (process, error) {
	select {
	case m.starts <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("start was called off: %w", ctx.Err())
	}
	defer func() { <-m.starts }()
	ctx, cancel := context.WithTimeout(ctx, m.cfg.StartTimeout)
	defer cancel()
	r, err := m.resident(id)
	if err != nil {
		return nil, err
	}
	w, err := m.env.launch(ctx, id, r.egress, r.life.began)
	if err != nil {
		return nil, err // not w: a nil *worker is not a nil process
	}
	return w, nil
}

func (m *Manager) spawn(f func()) { m.live.Go(f) }

func (m *Manager) config() *Config { return &m.cfg }

func (m *Manager) idleTimeout(id bulkhead.TenantID) time.Duration {
	t, ok := m.env.cluster.State().View().Tenant(id)
	if !ok || t.Spec.IdleTimeout == nil {
		return m.cfg.IdleTimeout
	}
	d, err := time.ParseDuration(*t.Spec.IdleTimeout)
	if err != nil {
		return m.cfg.IdleTimeout // does not happen: manifest.Check refuses it
	}
	return d
}
