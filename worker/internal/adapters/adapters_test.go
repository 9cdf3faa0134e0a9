package adapters

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/echo"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// TestMain lets the test binary act as its own plugin.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "play" {
		sdk.Serve(echo.New())
		return
	}
	goleak.VerifyTestMain(m)
}

// fakeBroker stands in for the supervisor and starts plugins without a sandbox.
type fakeBroker struct {
	mu               sync.Mutex
	processesByID    map[uint64]*exec.Cmd
	dirsByID         map[uint64]string
	startedProviders []string // names of the providers
	startErr         error
}

func (s *fakeBroker) StartPlugin(_ context.Context, name string, env []string) (uint64, *os.File, *os.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startedProviders = append(s.startedProviders, name)
	if s.startErr != nil {
		return 0, nil, nil, s.startErr
	}
	outR, outW, err := os.Pipe()
	if err != nil {
		return 0, nil, nil, err
	}
	errR, errW, err := os.Pipe()
	if err != nil {
		return 0, nil, nil, errors.Join(err, outR.Close(), outW.Close())
	}
	cmd := exec.Command(os.Args[0], "play")
	cmd.Env = env
	cmd.Stdout, cmd.Stderr = outW, errW
	err = cmd.Start()
	outW.Close()
	errW.Close()
	if err != nil {
		return 0, nil, nil, errors.Join(err, outR.Close(), errR.Close())
	}
	id := uint64(len(s.startedProviders))
	s.processesByID[id] = cmd
	for _, v := range env {
		if dir, ok := strings.CutPrefix(v, "PLUGIN_UNIX_SOCKET_DIR="); ok {
			s.dirsByID[id] = dir
		}
	}
	return id, outR, errR, nil
}

func (s *fakeBroker) ConnectPlugin(ctx context.Context, id uint64, name string) (net.Conn, error) {
	s.mu.Lock()
	dir := s.dirsByID[id]
	s.mu.Unlock()
	return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, name))
}

func (s *fakeBroker) KillPlugin(_ context.Context, id uint64) error {
	s.mu.Lock()
	cmd := s.processesByID[id]
	delete(s.processesByID, id)
	s.mu.Unlock()
	if cmd != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // the exit status of a killed process is irrelevant
	}
	return nil
}

func (s *fakeBroker) countPluginProcesses() (starts, running int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.startedProviders), len(s.processesByID)
}

func newRegistry(t *testing.T) (*Registry, *fakeBroker) {
	t.Helper()
	// The path of t.TempDir can be too long for a Unix socket.
	dir, err := os.MkdirTemp("", "bh")
	if err != nil {
		t.Fatal(err)
	}
	s := &fakeBroker{processesByID: map[uint64]*exec.Cmd{}, dirsByID: map[uint64]string{}}
	r := New(Config{Broker: s, TempDir: filepath.Join(dir, "tmp"), Log: zap.NewNop()})
	t.Cleanup(func() {
		r.Close()
		if _, n := s.countPluginProcesses(); n != 0 {
			t.Errorf("%d plugins outlive the registry", n)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return r, s
}

func pluginProvider(name, digest string) *control.Provider {
	return &control.Provider{Name: name, Adapter: "custom", Plugin: true, Digest: digest}
}

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func mustTranslate(t *testing.T, r *Registry, p *control.Provider) provider.Adapter {
	t.Helper()
	a, err := r.Adapter(testContext(t), p)
	if err != nil {
		t.Fatal(err)
	}
	_, err = a.Request(testContext(t), &provider.Call{Endpoint: bulkhead.ChatCompletions, Model: "m", Body: []byte(`{"messages":[{"role":"user","content":"hi"}]}`)})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestBuiltInAdaptersStartNoPluginProcess(t *testing.T) {
	r, s := newRegistry(t)
	for _, name := range []string{"openai", "echo"} {
		if a := mustTranslate(t, r, &control.Provider{Name: "p", Adapter: name}); a.Info().Name != name {
			t.Errorf("%s is %s", name, a.Info().Name)
		}
	}
	if n, _ := s.countPluginProcesses(); n != 0 {
		t.Errorf("%d processes for adapters that are linked in", n)
	}
	mustTranslate(t, r, &control.Provider{Name: "p", Adapter: "echo", Plugin: true, Digest: "d1"})
	if n, _ := s.countPluginProcesses(); n != 1 {
		t.Errorf("%d processes for one plugin", n)
	}
}

func TestConcurrentRequestsStartOnePluginPerProvider(t *testing.T) {
	r, s := newRegistry(t)
	var running sync.WaitGroup
	for range 20 {
		running.Go(func() {
			if _, err := r.Adapter(testContext(t), pluginProvider("a", "d1")); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
	if n, _ := s.countPluginProcesses(); n != 1 {
		t.Errorf("%d starts for one provider", n)
	}
	mustTranslate(t, r, pluginProvider("b", "d1"))
	if n, alive := s.countPluginProcesses(); n != 2 || alive != 2 {
		t.Errorf("%d starts, %d run, for two providers", n, alive)
	}
}

func TestPluginStopsWhenItsBinaryChangesOrProviderIsRemoved(t *testing.T) {
	r, s := newRegistry(t)
	old := mustTranslate(t, r, pluginProvider("a", "d1"))
	if mustTranslate(t, r, pluginProvider("a", "d2")) == old {
		t.Error("a new digest got the old plugin")
	}
	if n, alive := s.countPluginProcesses(); n != 2 || alive != 1 {
		t.Errorf("%d starts, %d run", n, alive)
	}
	r.Retain([]control.Provider{*pluginProvider("a", "d2")})
	mustTranslate(t, r, pluginProvider("a", "d2"))
	if n, _ := s.countPluginProcesses(); n != 2 {
		t.Error("a provider that was kept started again")
	}
	r.Retain(nil)
	r.Close()
	if _, alive := s.countPluginProcesses(); alive != 0 {
		t.Errorf("%d run after their providers went", alive)
	}
}

func TestDeadPluginIsStartedAgain(t *testing.T) {
	r, s := newRegistry(t)
	mustTranslate(t, r, pluginProvider("a", "d1"))
	if err := s.KillPlugin(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	call := &provider.Call{Endpoint: bulkhead.ChatCompletions, Model: "m", Body: []byte(`{"messages":[{"role":"user","content":"hi"}]}`)}
	for { // the first request may still reach the dead process
		a, err := r.Adapter(testContext(t), pluginProvider("a", "d1"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err = a.Request(testContext(t), call); err == nil {
			break
		}
		if bulkhead.AsError(err).Kind != bulkhead.Upstream {
			t.Fatal(err)
		}
	}
	if n, alive := s.countPluginProcesses(); n != 2 || alive != 1 {
		t.Errorf("%d starts, %d run", n, alive)
	}
}

func TestFailedPluginStartIsRetriedOnlyAfterDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeBroker{startErr: errors.New("no such file")}
		r := New(Config{Broker: s, TempDir: t.TempDir(), Log: zap.NewNop()})
		defer r.Close()
		for want := 1; want < 4; want++ {
			for range 5 {
				if _, err := r.Adapter(t.Context(), pluginProvider("a", "d1")); bulkhead.AsError(err).Kind != bulkhead.Upstream {
					t.Fatal(err)
				}
			}
			if n, _ := s.countPluginProcesses(); n != want {
				t.Errorf("%d starts, want %d", n, want)
			}
			time.Sleep(restartDelay)
		}
	})
}

func TestClosedRegistryStartsNoPlugins(t *testing.T) {
	r, s := newRegistry(t)
	mustTranslate(t, r, pluginProvider("a", "d1"))
	r.Close()
	r.Close()
	if _, err := r.Adapter(testContext(t), pluginProvider("a", "d1")); bulkhead.AsError(err).Kind != bulkhead.Upstream {
		t.Errorf("after Close: %v", err)
	}
	if n, alive := s.countPluginProcesses(); n != 1 || alive != 0 {
		t.Errorf("%d starts, %d run", n, alive)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	fresh, _ := newRegistry(t)
	if _, err := fresh.Adapter(gone, pluginProvider("a", "d1")); err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("a client that left: %v", err)
	}
}
