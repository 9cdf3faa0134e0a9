package tenants

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxPlugins is the maximum number of plugin processes of one worker.
const maxPlugins = 16

// pluginHost starts the plugin processes of one worker, and kills them when the worker exits. It
// implements egress.Plugins.
type pluginHost struct {
	spawner      Spawner
	worker       Process
	egressTarget func(provider string) (egress.Target, bool) // returns a provider's egress target in the current configuration

	mu            sync.Mutex
	lastID        uint64 // ID of the most recently started plugin
	runningByID   map[uint64]Plugin
	pendingStarts int // starts in progress, which count toward maxPlugins
	closed        bool
}

func newPluginHost(spawner Spawner, worker Process, target func(string) (egress.Target, bool)) *pluginHost {
	return &pluginHost{spawner: spawner, worker: worker, egressTarget: target, runningByID: map[uint64]Plugin{}}
}

// StartPlugin implements egress.Plugins. The tenant's configuration determines which binary runs;
// the worker cannot choose it.
func (h *pluginHost) StartPlugin(ctx context.Context, provider string, env []string) (uint64, *os.File, *os.File, error) {
	target, ok := h.egressTarget(provider)
	if !ok || !target.Plugin {
		return 0, nil, nil, notFound(control.OpPluginStart)
	}
	if !h.reservePluginCapacity() {
		return 0, nil, nil, &control.BrokerError{Op: control.OpPluginStart, Code: control.CodeBusy, Detail: "too many plugins"}
	}
	plugin, err := h.spawner.Plugin(ctx, PluginSpec{Worker: h.worker, Adapter: target.Adapter, Digest: target.Digest, Env: env})
	if err != nil {
		h.mu.Lock()
		h.pendingStarts--
		h.mu.Unlock()
		return 0, nil, nil, fmt.Errorf("start plugin %s: %w", target.Adapter, err)
	}
	id, err := h.add(plugin)
	stdout, stderr := plugin.Pipes()
	if err != nil {
		plugin.Kill()
		stdout.Close()
		stderr.Close()
		<-plugin.Done()
		return 0, nil, nil, err
	}
	return id, stdout, stderr, nil
}

// reservePluginCapacity counts one more start toward maxPlugins, after forgetting the plugins that have exited. It
// returns false if the limit is reached or the host is closed.
func (h *pluginHost) reservePluginCapacity() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, plugin := range h.runningByID {
		select {
		case <-plugin.Done():
			delete(h.runningByID, id)
		default:
		}
	}
	if h.closed || len(h.runningByID)+h.pendingStarts >= maxPlugins {
		return false
	}
	h.pendingStarts++
	return true
}

// add turns a reservation into a running plugin and returns its ID. It fails if the host is closed.
func (h *pluginHost) add(plugin Plugin) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pendingStarts--
	if h.closed {
		return 0, notFound(control.OpPluginStart)
	}
	h.lastID++
	h.runningByID[h.lastID] = plugin
	return h.lastID, nil
}

// ConnectPlugin implements egress.Plugins.
func (h *pluginHost) ConnectPlugin(ctx context.Context, id uint64, name string) (*os.File, error) {
	plugin := h.find(id)
	if plugin == nil {
		return nil, notFound(control.OpPluginConnect)
	}
	return plugin.Connect(ctx, name)
}

// KillPlugin implements egress.Plugins.
func (h *pluginHost) KillPlugin(id uint64) error {
	if plugin := h.find(id); plugin != nil {
		plugin.Kill()
	}
	return nil
}

// find returns the running plugin with the given ID, or nil.
func (h *pluginHost) find(id uint64) Plugin {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.runningByID[id]
}

// close kills all plugins and returns when they have ended.
func (h *pluginHost) close() {
	h.mu.Lock()
	h.closed = true
	running := h.runningByID
	h.runningByID = nil
	h.mu.Unlock()
	for _, plugin := range running {
		plugin.Kill()
	}
	for _, plugin := range running {
		<-plugin.Done()
	}
}

// notFound returns the broker's error for an operation on a plugin that does not exist.
func notFound(op string) error {
	return &control.BrokerError{Op: op, Code: control.CodeNotFound, Detail: "no such plugin"}
}
