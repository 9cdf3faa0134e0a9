package models

import (
	"cmp"
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"

	"go.uber.org/zap"
)

// Config is the configuration of a Manager. The fields before Driver are required.
// Durations of 0 mean the default.
type Config struct {
	Node    string
	State   func() *state.View
	Slices  *gpuslice.Manager
	Spawner *spawn.Spawner
	Weights *weights.Store

	Driver  gpu.Driver // tells how much memory a slice uses; nil = the node has no GPU
	Engines []string   // folders of engines that are not on the PATH; servers may read them

	StartTimeout time.Duration // for a server to complete its first token, and a second more for each 100 MB of weights; default 10 min
	ProbeTimeout time.Duration // for a server to complete a token later; default 1 min
	ProbePause   time.Duration // between two probes; default 30 s
	DrainTimeout time.Duration // for running requests when a server ends; default 30 s
	Log          *zap.Logger   // nil = none
}

func (c Config) withDefaults() Config {
	c.StartTimeout, c.ProbeTimeout = cmp.Or(c.StartTimeout, 10*time.Minute), cmp.Or(c.ProbeTimeout, time.Minute)
	c.ProbePause, c.DrainTimeout = cmp.Or(c.ProbePause, 30*time.Second), cmp.Or(c.DrainTimeout, 30*time.Second)
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	return c
}

// Manager runs the model servers of a node. Its methods may be called concurrently.
type Manager struct {
	cfg  Config
	live sync.WaitGroup // of all servers

	mu      sync.Mutex
	servers map[modelID]*server
	synced  uint64 // index of the state that they follow
	closed  bool
}

// modelID names a hosted model.
type modelID struct {
	Tenant bulkhead.TenantID
	Model  string
}

// New returns a Manager without servers; Sync makes them.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg.withDefaults(), servers: map[modelID]*server{}}
}

// Sync brings the servers in line with the cluster's state. Call it after the state has
// changed. It does not wait for the servers.
func (m *Manager) Sync() {
	m.mu.Lock()
	defer m.mu.Unlock()
	view, plans := m.cfg.State(), map[modelID]plan{} // under the lock: an older view must not come later
	if m.closed || m.synced == view.Index() {
		return
	}
	m.synced = view.Index()
	for _, o := range view.Objects(manifest.KindModel) {
		if p, ok := m.plan(view, o); ok {
			plans[modelID{o.Tenant, o.Name}] = p
		}
	}
	for id, s := range m.servers {
		if _, ok := plans[id]; !ok {
			s.close(errGone)
			delete(m.servers, id)
		}
	}
	for id, p := range plans {
		if s := m.servers[id]; s != nil {
			s.change(p)
		} else {
			m.servers[id] = m.newServer(id, p)
		}
	}
}

// plan is what the state says about one server.
type plan struct {
	spec       *manifest.Model
	weights    *manifest.Weights // empty if the model has none
	slot       uint32            // of the tenant
	generation [2]uint64         // of model and weights: the server is another one if they differ
}

// plan reports false if the model's server does not belong on this node now.
func (m *Manager) plan(view *state.View, o manifest.Object) (plan, bool) {
	t, ok := view.Tenant(o.Tenant)
	if _, clustered := view.Cluster(); !ok || t.Suspended || t.Erasing || clustered && t.Assigned != m.cfg.Node {
		return plan{}, false
	}
	p := plan{spec: o.Spec.(*manifest.Model), weights: &manifest.Weights{}, slot: t.Slot}
	_, meta, _ := view.Object(o.Ref)
	p.generation[0] = meta.Generation
	for _, owner := range []bulkhead.TenantID{o.Tenant, ""} {
		if w, meta, ok := view.Object(manifest.Ref{Kind: manifest.KindWeights, Tenant: owner, Name: p.spec.Weights}); ok {
			p.weights, p.generation[1] = w.Spec.(*manifest.Weights), meta.Generation
			break
		}
	}
	return p, true
}

// Connect returns a connection to the server of a tenant's model, and starts the server if
// needed. It waits at most for the model's cold_start_wait. The error is a *bulkhead.Error
// whose message clients may read.
func (m *Manager) Connect(ctx context.Context, tenant bulkhead.TenantID, model string) (*os.File, error) {
	m.Sync() // the worker may have heard of a change first
	s := m.server(tenant, model)
	if s == nil {
		return nil, bulkhead.NewError(bulkhead.CodeModelFailed, "The hosted model is not on this node.")
	}
	return s.connect(ctx)
}

// Status returns the states of a tenant's models on this node, sorted by name.
func (m *Manager) Status(tenant bulkhead.TenantID) []Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := []Status{}
	for id, s := range m.servers {
		if id.Tenant == tenant {
			out = append(out, s.status())
		}
	}
	slices.SortFunc(out, func(x, y Status) int { return cmp.Compare(x.Model, y.Model) })
	return out
}

// Output returns the end of what the servers of a model have printed since the node
// started, at most 64 KiB.
func (m *Manager) Output(tenant bulkhead.TenantID, model string) string {
	if s := m.server(tenant, model); s != nil {
		return s.output.tail()
	}
	return ""
}

func (m *Manager) server(tenant bulkhead.TenantID, model string) *server {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.servers[modelID{tenant, model}]
}

// Close ends all servers, after their running requests or DrainTimeout, and returns when
// they are gone.
func (m *Manager) Close() {
	m.mu.Lock()
	m.closed = true
	for _, s := range m.servers {
		s.close(errStopping)
	}
	m.mu.Unlock()
	m.live.Wait()
}
