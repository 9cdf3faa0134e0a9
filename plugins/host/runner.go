package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
)

// maxSocketPathBytes is the maximum length in bytes of a Unix socket address.
const maxSocketPathBytes = 107

// errAddressOutsideSocketDir is returned if a plugin announces an address outside its socket directory.
var errAddressOutsideSocketDir = errors.New("want a unix socket inside the plugin's own directory")

// launchRunner implements go-plugin's runner.Runner with Config.Launch.
type launchRunner struct {
	cfg *Config
	env []string
	dir string

	exited chan struct{} // closed when stdout reaches EOF, which means that the process has exited
	once   sync.Once

	mu                  sync.Mutex
	launched            *Launched
	terminated          bool   // terminate was called, possibly before Launch returned
	validatedSocketPath string // socket address that PluginToHost accepted
}

func newLaunchRunner(cfg *Config) *launchRunner {
	return &launchRunner{cfg: cfg, exited: make(chan struct{})}
}

// Start implements runner.Runner.
func (r *launchRunner) Start(ctx context.Context) error {
	l, err := r.cfg.Launch(ctx, r.env)
	if err != nil {
		return fmt.Errorf("launch: %w", err)
	}
	if l.ID == "" {
		l.ID = r.cfg.Name // go-plugin skips its cleanup for a process without an ID
	}
	if l.SocketDir == "" {
		l.SocketDir = r.dir
	}
	r.mu.Lock()
	r.launched = l
	ended := r.terminated
	r.mu.Unlock()
	if ended {
		r.terminate()
	}
	return nil
}

// terminate kills the process and interrupts the readers of its pipes. It does not wait.
func (r *launchRunner) terminate() {
	r.mu.Lock()
	r.terminated = true
	l := r.launched
	r.mu.Unlock()
	if l == nil {
		return
	}
	l.Kill()
	// A child process may have inherited the pipes, so EOF alone is not reliable.
	_ = l.Stdout.Close()
	_ = l.Stderr.Close()
}

// Kill implements runner.AttachedRunner.
func (r *launchRunner) Kill(context.Context) error {
	r.terminate()
	return nil
}

// Wait implements runner.AttachedRunner. go-plugin calls it after it has stopped reading the pipes,
// which can be before the process exits.
func (r *launchRunner) Wait(context.Context) error {
	// EOF on stdout signals the exit.
	_, _ = io.Copy(io.Discard, r.Stdout())
	return nil
}

// Stdout implements runner.Runner.
func (r *launchRunner) Stdout() io.ReadCloser {
	return &eofNotifier{ReadCloser: r.launchedProcess().Stdout, onEOF: func() { r.once.Do(func() { close(r.exited) }) }}
}

// Stderr implements runner.Runner.
func (r *launchRunner) Stderr() io.ReadCloser { return r.launchedProcess().Stderr }

// Name implements runner.Runner.
func (r *launchRunner) Name() string { return r.cfg.Name }

// ID implements runner.AttachedRunner. It returns "" if no process was launched.
func (r *launchRunner) ID() string {
	if l := r.launchedProcess(); l != nil {
		return l.ID
	}
	return ""
}

// Diagnose implements runner.Runner.
func (r *launchRunner) Diagnose(context.Context) string { return "" }

// PluginToHost implements runner.AddrTranslator. It accepts only a Unix socket directly inside the
// plugin's directory, because go-plugin would connect to any address that a plugin announces.
func (r *launchRunner) PluginToHost(network, addr string) (string, string, error) {
	l := r.launchedProcess()
	if network != "unix" || len(addr) > maxSocketPathBytes || filepath.Clean(addr) != addr ||
		filepath.Dir(addr) != filepath.Clean(l.SocketDir) {
		return "", "", errAddressOutsideSocketDir
	}
	r.mu.Lock()
	r.validatedSocketPath = addr
	r.mu.Unlock()
	return network, addr, nil
}

// HostToPlugin implements runner.AddrTranslator. It always fails, because the host does not listen.
func (r *launchRunner) HostToPlugin(string, string) (string, string, error) {
	return "", "", errAddressOutsideSocketDir
}

// socketPath returns the address that PluginToHost accepted.
func (r *launchRunner) socketPath() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.validatedSocketPath
}

// launchedProcess returns the result of Config.Launch, or nil if it has not returned yet.
func (r *launchRunner) launchedProcess() *Launched {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.launched
}

// eofNotifier is a reader that calls onEOF whenever a Read fails, which includes EOF.
type eofNotifier struct {
	io.ReadCloser
	onEOF func()
}

func (e *eofNotifier) Read(p []byte) (int, error) {
	n, err := e.ReadCloser.Read(p)
	if err != nil {
		e.onEOF()
	}
	return n, err
}
