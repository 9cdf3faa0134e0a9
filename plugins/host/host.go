// Package host runs a provider adapter as a go-plugin process and presents it as a provider.Adapter.
//
// A worker may neither start processes nor open sockets, so the host does both through the functions
// in Config, whose implementation also provides the sandbox. The host connects only to a Unix socket
// in the plugin's own directory, with mutual TLS, and passes on none of its own environment.
//
// Plugins are untrusted. Every call has a deadline, and every returned field is validated. A crash, a
// hang or an invalid reply fails only the calls in flight; the next call restarts the process, up to
// a limit on restarts.
package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

const (
	defaultStartTimeout       = 30 * time.Second // generous, so that a busy machine does not look like a broken plugin
	defaultCallTimeout        = 10 * time.Second
	restartLimitWindow        = time.Minute
	maxProcessStartsPerWindow = 5 // process starts allowed within restartLimitWindow
)

// ErrClosed is the cause of the error that calls return after Close.
var ErrClosed = errors.New("plugin closed")

// Config says how to run a plugin. Launch, Connect and TempDir are required.
type Config struct {
	Name string // for logs and errors

	// Launch starts the process with exactly the environment env. It may replace the directory in
	// PLUGIN_UNIX_SOCKET_DIR by its path inside the sandbox, and reports that in Launched.SocketDir.
	// ctx limits only the start.
	Launch func(ctx context.Context, env []string) (*Launched, error)

	// Connect connects to a Unix socket of the process. path comes from the plugin and is directly
	// inside its socket directory. It may be a symbolic link, which Connect must not follow out of
	// that directory.
	Connect func(ctx context.Context, path string) (net.Conn, error)

	TempDir      string        // existing directory in which socket directories are created
	Log          *zap.Logger   // nil disables logging
	StartTimeout time.Duration // time allowed for the start and the Describe call; default 30 s
	CallTimeout  time.Duration // time allowed for one translation call to the plugin; default 10 s
}

// Launched is a running plugin process.
type Launched struct {
	Stdout, Stderr io.ReadCloser // reach EOF when the process exits; Close must interrupt a Read
	Kill           func()        // kills the process and its children; may be called repeatedly
	ID             string        // identifies the process in logs
	SocketDir      string        // socket directory as the process sees it; empty if Launch did not change it
}

// Adapter is an adapter that runs as a plugin process. It implements provider.Adapter, and
// provider.Responder for plugins that set Info.Local.
// It is safe for concurrent use.
type Adapter struct {
	cfg  Config
	dir  string
	info provider.Info

	// lock holds one token and guards the next three fields. It is a channel so that waiting for
	// it can be canceled.
	lock       chan struct{}
	proc       *process
	startTimes []time.Time // times of the starts within restartLimitWindow
	closed     bool

	wg sync.WaitGroup // counts the goroutines that run superviseProcess
}

// Start starts the plugin and fetches its Info. ctx limits only the start; the process runs until Close.
func Start(ctx context.Context, cfg Config) (*Adapter, error) {
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	if cfg.StartTimeout <= 0 {
		cfg.StartTimeout = defaultStartTimeout
	}
	if cfg.CallTimeout <= 0 {
		cfg.CallTimeout = defaultCallTimeout
	}
	dir, err := os.MkdirTemp(cfg.TempDir, "plugin-")
	if err != nil {
		return nil, fmt.Errorf("make directory for plugin %s: %w", cfg.Name, err)
	}
	a := &Adapter{cfg: cfg, dir: dir, lock: make(chan struct{}, 1)}
	a.lock <- struct{}{}
	if _, err := a.ensureProcess(ctx); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// Info implements provider.Adapter.
func (a *Adapter) Info() provider.Info { return a.info }

// Close kills the process, waits for it to exit and removes its directory. Calls in flight fail.
func (a *Adapter) Close() error {
	<-a.lock
	a.closed = true
	if a.proc != nil {
		a.proc.stop()
		a.proc = nil
	}
	a.lock <- struct{}{}
	a.wg.Wait()
	if err := os.RemoveAll(a.dir); err != nil {
		return fmt.Errorf("remove directory of plugin %s: %w", a.cfg.Name, err)
	}
	return nil
}

// ensureProcess returns the running process, and starts a new one if the last has exited.
func (a *Adapter) ensureProcess(ctx context.Context) (*process, error) {
	select {
	case <-a.lock:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { a.lock <- struct{}{} }()
	if a.closed {
		return nil, a.pluginError(bulkhead.CodeAdapterFailed, ErrClosed)
	}
	if a.proc != nil && !a.proc.isStopped() {
		return a.proc, nil
	}
	if !a.allowProcessStart(time.Now()) {
		return nil, a.pluginError(bulkhead.CodeAdapterFailed,
			fmt.Errorf("%d starts within %v", maxProcessStartsPerWindow, restartLimitWindow))
	}
	p, info, err := a.startProcess()
	if err != nil {
		a.cfg.Log.Warn("plugin start", zap.String("plugin", a.cfg.Name), zap.String("error", escapeForLog(err.Error())))
		return nil, a.pluginError(bulkhead.CodePluginError, err)
	}
	if a.info.Name != "" && !reflect.DeepEqual(info, a.info) {
		p.stop()
		return nil, a.pluginError(bulkhead.CodePluginError, errors.New("the plugin describes itself differently after a restart"))
	}
	if a.info.Name == "" { // written only once, because Info reads it without the lock
		a.info = info
	}
	a.proc = p
	return p, nil
}

// allowProcessStart records a start and returns true, unless there were maxProcessStartsPerWindow within
// restartLimitWindow.
func (a *Adapter) allowProcessStart(now time.Time) bool {
	for len(a.startTimes) > 0 && now.Sub(a.startTimes[0]) >= restartLimitWindow {
		a.startTimes = a.startTimes[1:]
	}
	if len(a.startTimes) >= maxProcessStartsPerWindow {
		return false
	}
	a.startTimes = append(a.startTimes, now)
	return true
}

// pluginError returns a 502 error for the client, with err as the cause for the log.
func (a *Adapter) pluginError(code bulkhead.Code, err error) *bulkhead.Error {
	return code.Errorf("The provider's plugin %q failed.", a.cfg.Name).WithCause(fmt.Errorf("plugin %s: %w", a.cfg.Name, err))
}
