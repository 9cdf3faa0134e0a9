package models_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/models"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap/zaptest"
	"golang.org/x/sys/unix"
)

// testTimeout limits operations that could hang.
const testTimeout = 30 * time.Second

// testBinariesDir is the directory of the worker binary, which is also the sandbox init process, and of
// the fake model server.
var testBinariesDir string

func TestMain(m *testing.M) {
	if os.Args[0] == "bulkhead-spawner" {
		os.Exit(spawn.Main())
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "bulkhead-models-")
	if err == nil {
		defer os.RemoveAll(dir)
		testBinariesDir = dir
		err = errors.Join(os.Chmod(dir, 0o755),
			testbed.Build("", filepath.Join(dir, "worker"), "github.com/bulkhead-ai/bulkhead/worker/bulkhead-worker"),
			testbed.Build("", filepath.Join(dir, "server"), "github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/models/testdata/server"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// node has the real components that a model server needs, except that it applies commands without Raft.
type node struct {
	testing.TB
	*models.Manager
	state   *state.State
	changed chan struct{}
	dir     string
	mu      sync.Mutex

	slices  *gpuslice.Manager
	weights *weights.Store
	spawner *spawn.Spawner
}

func newNode(t testing.TB, cfg models.Config) *node {
	t.Helper()
	dir := t.TempDir()
	for at := dir; at != "/" && at != os.TempDir(); at = filepath.Dir(at) { // Servers run under their own UID.
		if err := os.Chmod(at, 0o711); err != nil {
			t.Fatal(err)
		}
	}
	n := &node{TB: t, state: state.New(), changed: make(chan struct{}, 1), dir: dir}
	spawner, err := spawn.Start(spawn.Config{WorkerBinary: filepath.Join(testBinariesDir, "worker")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { spawner.Close() })
	for _, l := range spawner.Layers() {
		if l.Name == "userns" && !l.On {
			t.Skip("model servers need namespaces: ", l.Detail)
		}
	}
	sliceManager, err := gpuslice.Open(gpuslice.Config{
		Node: "n1", Cluster: n, Host: gpu.Resources{CPUMilli: 4000, MemoryBytes: 4 << 30}, BootID: "b", Dir: filepath.Join(dir, "slices"),
		Charge: func(context.Context, bulkhead.TenantID, control.SliceUsage) error { return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	store, err := weights.Open(weights.Config{Dir: dir, View: n.state.View, CheckSpace: func(int64) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { sliceManager.Run(ctx) })
	t.Cleanup(func() { stop(); running.Wait() })
	cfg.Node, cfg.State = "n1", n.state.View
	cfg.Slices, cfg.Weights = sliceManager, store
	cfg.Spawner = spawner
	cfg.Engines, cfg.Log = []string{testBinariesDir}, zaptest.NewLogger(t)
	n.Manager = models.New(cfg)
	n.slices, n.weights = sliceManager, store
	n.spawner = spawner
	t.Cleanup(n.Close)
	for _, tenant := range []bulkhead.TenantID{"acme", "globex"} {
		n.apply(object(manifest.KindTenant, "", string(tenant), &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"}))
		n.setWeights(tenant, "weights of "+string(tenant))
	}
	return n
}

// Propose implements gpuslice.Cluster.
func (n *node) Propose(_ context.Context, cmd command.Command) (any, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	index := n.state.Index() + 1
	raw, err := state.Encode(cmd, fmt.Sprintf("c%d", index), time.Now())
	if err != nil {
		return nil, err
	}
	env, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	out, err := n.state.Apply(index, env)
	select {
	case n.changed <- struct{}{}:
	default:
	}
	return out, err
}

// State and Watch implement gpuslice.Cluster.
func (n *node) State() *state.State              { return n.state }
func (n *node) Watch() (<-chan struct{}, func()) { return n.changed, func() {} }

func object(kind manifest.Kind, tenant bulkhead.TenantID, name string, spec manifest.Spec) manifest.Object {
	return manifest.Object{Ref: manifest.Ref{Kind: kind, Tenant: tenant, Name: name}, Spec: spec}
}

func (n *node) apply(objects ...manifest.Object) {
	n.Helper()
	mustPropose := func(cmd command.Command) {
		if _, err := n.Propose(n.Context(), cmd); err != nil {
			n.Fatal(err)
		}
	}
	mustPropose(&command.Apply{Upsert: objects})
	statetest.AssignTenants(n.state, mustPropose)
	if n.Manager != nil {
		n.Sync()
	}
}

// setWeights gives a tenant the Weights "sample", which consist of one file that contains text.
func (n *node) setWeights(tenant bulkhead.TenantID, text string) {
	n.Helper()
	sum := sha256.Sum256([]byte(text))
	digest := hex.EncodeToString(sum[:])
	dir := filepath.Join(n.dir, "weights", weights.OwnerDir(tenant))
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, digest), []byte(text), 0o400)); err != nil {
		n.Fatal(err)
	}
	n.apply(object(manifest.KindWeights, tenant, "sample", &manifest.Weights{
		Files: []manifest.WeightFile{{Name: "model.gguf", SHA256: digest, Size: int64(len(text))}}}))
}

// applyModel gives a tenant the Model "tiny" on the claim "small". args are flags for the fake
// server. change, if not nil, modifies the Model first.
func (n *node) applyModel(tenant bulkhead.TenantID, change func(*manifest.Model), args ...string) {
	n.Helper()
	argv := append(append([]string{filepath.Join(testBinariesDir, "server")}, args...), "{socket}", "{weights}")
	m := &manifest.Model{Claim: "small", Engine: "command", Command: argv, Weights: "sample", ColdStartWait: "30s"}
	if change != nil {
		change(m)
	}
	n.apply(
		object(manifest.KindSliceClaim, tenant, "small", &manifest.SliceClaim{CPU: 1, Memory: "256MiB"}),
		object(manifest.KindModel, tenant, "tiny", m),
	)
}

// requestCompletion sends a prompt to a tenant's model, over a connection of its own.
func (n *node) requestCompletion(tenant bulkhead.TenantID, prompt string) (string, error) {
	n.Helper()
	ctx, cancel := context.WithTimeout(n.Context(), testTimeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		f, err := n.Connect(ctx, tenant, "tiny")
		if err != nil {
			return nil, err
		}
		defer f.Close()
		conn, err := net.FileConn(f)
		return &shutdownOnCloseConn{conn}, err
	}}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://m/v1/completions", strings.NewReader(prompt))
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

// shutdownOnCloseConn shuts the socket down before closing it, as workers do, because the Manager holds a
// duplicate of it.
type shutdownOnCloseConn struct{ net.Conn }

func (c *shutdownOnCloseConn) Close() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	}
	return c.Conn.Close()
}

func (n *node) mustComplete(tenant bulkhead.TenantID, prompt string) string {
	n.Helper()
	text, err := n.requestCompletion(tenant, prompt)
	if err != nil {
		n.Fatalf("%s: %v\n%+v\n%s", prompt, err, n.Status(tenant), n.Manager.Output(tenant, "tiny"))
	}
	return text
}

// waitForState waits until a tenant's model is in the state want, and returns its status.
func (n *node) waitForState(tenant bulkhead.TenantID, want models.State) models.Status {
	n.Helper()
	var s []models.Status
	err := testbed.WaitFor(testTimeout, "state "+string(want), func() bool {
		s = n.Status(tenant)
		return len(s) == 1 && s[0].State == want
	})
	if err != nil {
		n.Fatalf("%v: %+v\n%s", err, s, n.Manager.Output(tenant, "tiny"))
	}
	return s[0]
}

// Each server responds from its own tenant's weights, over a unix socket or a port, and is
// unaffected by the other's crash.
func TestEachTenantHasItsOwnModelServer(t *testing.T) {
	n := newNode(t, models.Config{})
	n.applyModel("acme", nil, "-load", "100ms")
	n.applyModel("globex", func(m *manifest.Model) {
		m.Port, m.Command = 8000, []string{filepath.Join(testBinariesDir, "server"), "8000", "{weights}"}
	})
	if s := n.Status("acme"); len(s) != 1 || s[0].State != models.Asleep {
		t.Errorf("before the first request: %+v", s)
	}
	for range 2 {
		for _, tenant := range []bulkhead.TenantID{"acme", "globex"} {
			if text := n.mustComplete(tenant, "x"); !strings.Contains(text, "weights of "+string(tenant)) {
				t.Errorf("%s got %s", tenant, text)
			}
		}
	}
	if out := n.Manager.Output("acme", "tiny"); strings.Count(out, "listening") != 1 || strings.Contains(out, "globex") {
		t.Errorf("output of acme's server:\n%s", out)
	}
	if _, err := n.requestCompletion("acme", "crash"); err == nil {
		t.Error("the request that crashed the server succeeded")
	}
	n.mustComplete("globex", "x")
	n.mustComplete("acme", "x") // The server restarts.
}

// The cluster state changes while an earlier Sync is still reading it. The newer state must win.
func TestConcurrentSyncDoesNotApplyOlderState(t *testing.T) {
	n := newNode(t, models.Config{})
	old := n.state.View()
	n.applyModel("acme", nil)
	views := make(chan *state.View, 2)
	views <- old
	views <- n.state.View()
	var m *models.Manager
	var later sync.WaitGroup
	m = models.New(models.Config{Node: "n1", State: func() *state.View {
		v := <-views
		if v == old {
			later.Go(m.Sync)
			time.Sleep(50 * time.Millisecond)
		}
		return v
	}})
	defer m.Close()
	m.Sync()
	later.Wait()
	if s := m.Status("acme"); len(s) != 1 {
		t.Errorf("the model is gone again: %+v", s)
	}
}

func TestClosingModelManagerClosesSocketsOfRunningRequests(t *testing.T) {
	n := newNode(t, models.Config{DrainTimeout: time.Millisecond})
	n.applyModel("acme", func(m *manifest.Model) {
		m.Port, m.Command = 8000, []string{filepath.Join(testBinariesDir, "server"), "8000"}
	})
	conn, err := n.Connect(t.Context(), "acme", "tiny")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	n.Close()
	mine, err := conn.Stat()
	if err != nil {
		t.Fatal(err)
	}
	open := 0
	paths, _ := filepath.Glob("/proc/self/fd/*")
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && os.SameFile(mine, info) {
			open++
		}
	}
	if open != 1 {
		t.Errorf("the connection is open %d times", open)
	}
}

func TestIdleServerSleepsAndWakesOnRequest(t *testing.T) {
	n := newNode(t, models.Config{})
	n.applyModel("acme", func(m *manifest.Model) { m.Idle = &manifest.Idle{SleepAfter: "1s", ReleaseAfter: "1s"} })
	n.mustComplete("acme", "x")
	n.waitForState("acme", models.Asleep)
	n.mustComplete("acme", "x")
	if out := n.Manager.Output("acme", "tiny"); strings.Count(out, "listening") != 2 || !strings.Contains(out, "asked to end") {
		t.Errorf("output:\n%s", out)
	}
}

// A GPU slice must be freed if its model was never started, and if the model has switched to another SliceClaim.
func TestComputeResourcesThatNoModelUsesAreReleased(t *testing.T) {
	n := newNode(t, models.Config{})
	n.applyModel("acme", func(m *manifest.Model) { m.Idle = &manifest.Idle{ReleaseAfter: "1s"} })
	testbed.Eventually(t, "the slice to be relinquished", func() bool {
		b := n.state.View().Bindings("acme")
		return len(b) == 1 && strings.Contains(b[0].Reason, "has released the slice")
	})
	n.mustComplete("acme", "x")
	n.apply(object(manifest.KindSliceClaim, "acme", "other", &manifest.SliceClaim{CPU: 1, Memory: "256MiB"}))
	n.applyModel("acme", func(m *manifest.Model) { m.Claim = "other" })
	n.mustComplete("acme", "x")
	if s, err := n.slices.Acquire(t.Context(), "acme", "small", "next"); err != nil {
		t.Errorf("the claim that the model had before: %v", bulkhead.AsError(err).Err)
	} else {
		s.Release(false)
	}
}

func TestModelServerStopsWhenItsComputeResourcesAreRevoked(t *testing.T) {
	n := newNode(t, models.Config{})
	n.applyModel("acme", nil)
	n.mustComplete("acme", "x")
	n.apply(object(manifest.KindSliceClaim, "acme", "small", &manifest.SliceClaim{CPU: 2, Memory: "256MiB"}))
	if s := n.waitForState("acme", models.Asleep); !strings.Contains(s.Reason, "lost its slice") {
		t.Errorf("%+v", s)
	}
	n.mustComplete("acme", "x")
}

// The running request completes on the old server, and the next request reaches the new one.
func TestModelChangeDrainsRunningRequests(t *testing.T) {
	n := newNode(t, models.Config{})
	n.applyModel("acme", nil)
	n.mustComplete("acme", "x")
	done := make(chan error, 1)
	go func() {
		_, err := n.requestCompletion("acme", "slow")
		done <- err
	}()
	testbed.Eventually(t, "the request to start", func() bool { return n.waitForState("acme", models.Ready).Requests > 0 })
	n.setWeights("acme", "new weights")
	if text := n.mustComplete("acme", "x"); !strings.Contains(text, "new weights") {
		t.Errorf("after the change: %s", text)
	}
	if err := <-done; err != nil {
		t.Errorf("the request that ran: %v", err)
	}
}

// A model server that hangs on inference requests must be restarted, although its health endpoint still responds.
func TestHungModelServerIsRestarted(t *testing.T) {
	n := newNode(t, models.Config{ProbeInterval: 10 * time.Millisecond, ProbeTimeout: 500 * time.Millisecond})
	n.applyModel("acme", func(m *manifest.Model) { m.MinReady = 1 })
	n.waitForState("acme", models.Ready)
	conn, err := n.Connect(t.Context(), "acme", "tiny")
	if err != nil {
		t.Fatal(err)
	}
	io.WriteString(conn, "POST /v1/completions HTTP/1.1\r\nHost: m\r\nContent-Length: 4\r\n\r\nhang")
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	// Simulate a client that gives up waiting, by shutting down its socket.
	if err := raw.Control(func(fd uintptr) { unix.Shutdown(int(fd), unix.SHUT_RDWR) }); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	n.waitForState("acme", models.Failed)
	n.waitForState("acme", models.Ready)
	n.mustComplete("acme", "x")
}

func TestCrashLoopStopsRestartsUntilModelChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("the pauses between five failures take 15 seconds")
	}
	t.Parallel()
	n := newNode(t, models.Config{})
	n.applyModel("acme", func(m *manifest.Model) { m.MinReady = 1 }, "-die")
	testbed.Eventually(t, "five failed starts", func() bool {
		return strings.Count(n.Manager.Output("acme", "tiny"), "no such weights") >= 5
	})
	s := n.waitForState("acme", models.Failed)
	if !strings.Contains(s.Reason, "not restarted until") || !strings.Contains(s.Reason, "exit 3; --log tiny") {
		t.Errorf("a server that ends: %+v", s)
	}
	if _, err := n.requestCompletion("acme", "x"); bulkhead.AsError(err).Code != bulkhead.CodeModelFailed {
		t.Errorf("a request then: %v", err)
	}
	n.applyModel("acme", nil)
	n.mustComplete("acme", "x")
}

// Clients get an error code, and the model's status has the reason.
func TestModelServerStartFailureGivesClientErrorCodeAndStatusReason(t *testing.T) {
	n := newNode(t, models.Config{StartTimeout: time.Second})
	refused := func(want bulkhead.Code) {
		t.Helper()
		_, err := n.requestCompletion("acme", "x")
		var e *bulkhead.Error
		if !errors.As(err, &e) || e.Code != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	n.applyModel("acme", nil, "-lie")
	refused(bulkhead.CodeModelFailed)
	if s := n.waitForState("acme", models.Failed); !strings.Contains(s.Reason, "did not generate a token") {
		t.Errorf("a server that lies about its health: %+v", s)
	}
	n.applyModel("acme", func(m *manifest.Model) { m.ColdStartWait = "1ms" }, "-load", "500ms")
	refused(bulkhead.CodeModelStarting)
	n.applyModel("acme", func(m *manifest.Model) { m.Command[0] = "/etc/passwd" })
	refused(bulkhead.CodeModelFailed)
	n.applyModel("acme", nil)
	n.mustComplete("acme", "x")
	n.apply(object(manifest.KindSliceClaim, "globex", "huge", &manifest.SliceClaim{CPU: 1000}))
	n.applyModel("globex", func(m *manifest.Model) { m.Claim = "huge" })
	_, err := n.requestCompletion("globex", "x")
	if e := bulkhead.AsError(err); e.Code != bulkhead.CodeSliceUnavailable {
		t.Errorf("without a slice: %v", err)
	}
}
