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

// Config configures a Manager. The fields before Driver are required. A zero duration takes its
// default.
type Config struct {
	Node    string
	State   func() *state.View
	Slices  *gpuslice.Manager
	Spawner *spawn.Spawner
	Weights *weights.Store

	Driver  gpu.Driver // reports the GPU memory that a slice uses; nil if the node has no GPU
	Engines []string   // directories of engines that are not on the PATH; servers may read them

	// StartTimeout limits the time until a server generates its first token. One second is added
	// per 100 MiB of weights. The default is 10 minutes.
	StartTimeout  time.Duration
	ProbeTimeout  time.Duration // time limit for one probe; default 1 min
	ProbeInterval time.Duration // time between probes of a ready server; default 30 s
	DrainTimeout  time.Duration // time for running requests to finish when a server stops; default 30 s
	Log           *zap.Logger   // nil disables logging
}

func (c Config) withDefaults() Config {
	c.StartTimeout = cmp.Or(c.StartTimeout, 10*time.Minute)
	c.ProbeTimeout = cmp.Or(c.ProbeTimeout, time.Minute)
	c.ProbeInterval = cmp.Or(c.ProbeInterval, 30*time.Second)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 30*time.Second)
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	return c
}

// Manager runs the model servers of a node. Its methods may be called concurrently.
type Manager struct {
	cfg        Config
	goroutines sync.WaitGroup // goroutines of all servers

	mu              sync.Mutex
	servers         map[modelID]*server
	syncedRaftIndex uint64 // index of the cluster state that servers reflects
	closed          bool
}

// modelID names a hosted model.
type modelID struct {
	Tenant bulkhead.TenantID
	Model  string
}

// New returns a Manager without servers. Sync creates them.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg.withDefaults(), servers: map[modelID]*server{}}
}

// Sync brings the servers in line with the cluster's state. Call it after the state has
// changed. It does not wait for the servers.
func (m *Manager) Sync() {
	m.mu.Lock()
	defer m.mu.Unlock()
	view := m.cfg.State() // Read it under the lock, so that an older view cannot be applied later.
	if m.closed || m.syncedRaftIndex == view.Index() {
		return
	}
	m.syncedRaftIndex = view.Index()

	plans := map[modelID]desiredServerConfig{}
	for _, o := range view.Objects(manifest.KindModel) {
		if p, ok := m.desiredServerFor(view, o); ok {
			plans[modelID{o.Tenant, o.Name}] = p
		}
	}
	for id, s := range m.servers {
		if _, ok := plans[id]; !ok {
			s.close(errModelRemoved)
			delete(m.servers, id)
		}
	}
	for id, p := range plans {
		if s := m.servers[id]; s != nil {
			s.update(p)
		} else {
			m.servers[id] = m.newServer(id, p)
		}
	}
}

// desiredServerConfig is the configuration of one server according to the cluster state.
type desiredServerConfig struct {
	spec            *manifest.Model
	weights         *manifest.Weights // empty if the model has none
	tenantUIDOffset uint32            // per-tenant number from which the server's Unix UID is derived
	generation      [2]uint64         // generations of the Model and the Weights; a change restarts the server
}

// desiredServerFor returns the configuration for the Model o, or false if it should not run on this node.
func (m *Manager) desiredServerFor(view *state.View, o manifest.Object) (desiredServerConfig, bool) {
	t, ok := view.Tenant(o.Tenant)
	onOtherNode := t.Assigned != m.cfg.Node
	if !ok || t.Suspended || t.Erasing || onOtherNode {
		return desiredServerConfig{}, false
	}
	p := desiredServerConfig{spec: o.Spec.(*manifest.Model), weights: &manifest.Weights{}, tenantUIDOffset: t.Slot}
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
	m.Sync() // The tenant's worker may already know of a new model that this Manager has not seen yet.
	s := m.server(tenant, model)
	if s == nil {
		return nil, bulkhead.CodeModelFailed.Errorf("The hosted model is not on this node.")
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

// Output returns the last 64 KiB that a model's servers have printed since the node started.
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

// Close stops all servers and waits for them to exit. Running requests get DrainTimeout to finish.
func (m *Manager) Close() {
	m.mu.Lock()
	m.closed = true
	for _, s := range m.servers {
		s.close(errShuttingDown)
	}
	m.mu.Unlock()
	m.goroutines.Wait()
}
