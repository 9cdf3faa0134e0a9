// Package adapters provides the adapter of each provider: either code that is linked into the
// worker, or a plugin process. The sandboxed worker cannot start processes, so it asks the
// supervisor's broker to do so.
//
// A plugin is started by the first request that needs it, once per provider, however many requests
// are waiting. It is stopped when the worker exits, its provider is deleted, or its binary changes.
// A plugin that fails to start affects only the requests to its own provider.
package adapters

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/echo"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/host"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
)

const (
	// restartDelay is the minimum time between two attempts to start a plugin that fails to start.
	// Requests in between fail immediately.
	restartDelay = 10 * time.Second
	// killTimeout limits the wait for the broker to kill a plugin.
	killTimeout = 5 * time.Second
)

// Broker starts, connects to and kills plugin processes. *control.Broker implements it.
type Broker interface {
	StartPlugin(ctx context.Context, provider string, env []string) (id uint64, stdout, stderr *os.File, err error)
	ConnectPlugin(ctx context.Context, id uint64, path string) (net.Conn, error)
	KillPlugin(ctx context.Context, id uint64) error
}

// Config holds the dependencies of a Registry. Every field is required.
type Config struct {
	Broker    Broker
	TempDir   string // directory for the temporary files of running plugins; created on demand
	SocketDir string // directory of a plugin's socket, as seen from inside its sandbox
	Log       *zap.Logger
}

// Registry holds the adapters of a tenant. It is safe for concurrent use.
type Registry struct {
	cfg             Config
	builtInAdapters map[string]provider.Adapter // by adapter name; read-only

	mu                   sync.Mutex
	closed               bool
	pluginsByProvider    map[string]*plugin // by provider name
	pluginStartStopTasks sync.WaitGroup     // goroutines that start or stop plugins
}

// plugin is the plugin of one provider. It may still be starting.
type plugin struct {
	binaryDigest string // hash of the plugin's binary
	startedAt    time.Time
	ready        chan struct{} // closed when adapter or err is set
	adapter      *host.Adapter
	err          error
}

// New returns a Registry with the adapters that are compiled into the binary. It starts no plugins.
func New(cfg Config) *Registry {
	return &Registry{
		cfg: cfg,
		builtInAdapters: map[string]provider.Adapter{
			"anthropic": anthropic.New(),
			"bedrock":   bedrock.New(),
			"echo":      echo.New(),
			"gemini":    gemini.New(),
			"openai":    openai.New(),
		},
		pluginsByProvider: map[string]*plugin{},
	}
}

// Adapter returns the adapter that translates requests for the provider p. If the adapter is a plugin, Adapter starts
// the plugin's process if necessary and waits until it is ready.
func (r *Registry) Adapter(ctx context.Context, p *control.Provider) (provider.Adapter, error) {
	if adapter := r.builtInAdapters[p.Adapter]; adapter != nil && !p.Plugin {
		return adapter, nil
	}
	pl, err := r.ensurePlugin(p)
	if err != nil {
		return nil, err
	}

	select {
	case <-pl.ready:
		if pl.err != nil {
			return nil, pl.err
		}
		return pl.adapter, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ensurePlugin returns the plugin of p. If there is none, or it is outdated or due for a restart,
// it starts a replacement in the background.
func (r *Registry) ensurePlugin(p *control.Provider) (*plugin, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.pluginsByProvider[p.Name]
	if old != nil && old.binaryDigest == p.Digest && !old.isRestartDue() {
		return old, nil
	}
	if r.closed {
		return nil, clientError(fmt.Errorf("start plugin of provider %s: the worker is shutting down", p.Name))
	}

	pl := &plugin{binaryDigest: p.Digest, startedAt: time.Now(), ready: make(chan struct{})}
	r.pluginsByProvider[p.Name] = pl
	r.pluginStartStopTasks.Go(func() {
		defer close(pl.ready)
		if old != nil {
			old.stop()
		}
		adapter, err := r.startPlugin(p)
		if err != nil {
			pl.err = clientError(err)
			return
		}
		pl.adapter = adapter
	})
	return pl, nil
}

// clientError returns the error that clients get for a failure of a plugin.
func clientError(err error) error {
	if clientErr, ok := errors.AsType[*bulkhead.Error](err); ok {
		return clientErr
	}
	return bulkhead.CodeAdapterFailed.Err().WithCause(err)
}

// startPlugin starts the plugin of p. The returned adapter relaunches the process if it dies.
func (r *Registry) startPlugin(p *control.Provider) (*host.Adapter, error) {
	if err := os.MkdirAll(r.cfg.TempDir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory for plugins: %w", err)
	}
	name := p.Name
	var processID atomic.Uint64 // the broker's ID of the latest process
	return host.Start(context.Background(), host.Config{
		Name:    p.Adapter,
		TempDir: r.cfg.TempDir,
		Log:     r.cfg.Log,
		Launch: func(ctx context.Context, env []string) (*host.Launched, error) {
			return r.launchProcess(ctx, name, env, &processID)
		},
		Connect: func(ctx context.Context, path string) (net.Conn, error) {
			return r.cfg.Broker.ConnectPlugin(ctx, processID.Load(), filepath.Base(path))
		},
	})
}

// launchProcess asks the broker to start the plugin process of the named provider, and stores the
// broker's ID for it in processID.
func (r *Registry) launchProcess(ctx context.Context, name string, env []string, processID *atomic.Uint64) (*host.Launched, error) {
	id, stdout, stderr, err := r.cfg.Broker.StartPlugin(ctx, name, env)
	if err != nil {
		return nil, err
	}
	processID.Store(id)

	kill := func() {
		ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
		defer cancel()
		if err := r.cfg.Broker.KillPlugin(ctx, id); err != nil {
			r.cfg.Log.Warn("failed to kill a plugin", zap.String("provider", name), zap.Error(err))
		}
	}
	return &host.Launched{ID: strconv.FormatUint(id, 10), Stdout: stdout, Stderr: stderr, SocketDir: r.cfg.SocketDir, Kill: kill}, nil
}

// Retain stops, in the background, the plugins of all providers except the given ones.
func (r *Registry) Retain(providers []control.Provider) {
	retained := make(map[string]bool, len(providers))
	for _, p := range providers {
		retained[p.Name] = true
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for name, pl := range r.pluginsByProvider {
		if !retained[name] {
			delete(r.pluginsByProvider, name)
			r.pluginStartStopTasks.Go(pl.stop)
		}
	}
}

// Close stops all plugins and waits until they have exited. No plugin is started afterwards.
func (r *Registry) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()

	r.Retain(nil)
	r.pluginStartStopTasks.Wait()
}

// isRestartDue reports whether the plugin failed to start at least restartDelay ago.
func (p *plugin) isRestartDue() bool {
	select {
	case <-p.ready:
		return p.err != nil && time.Since(p.startedAt) >= restartDelay
	default:
		return false
	}
}

// stop waits until the plugin has finished starting, and then terminates it.
func (p *plugin) stop() {
	<-p.ready
	if p.adapter != nil {
		p.adapter.Close()
	}
}
