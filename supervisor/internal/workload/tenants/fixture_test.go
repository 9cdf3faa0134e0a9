package tenants

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/shares"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

// testTimeout limits operations that must not hang.
const testTimeout = 20 * time.Second

// memoryCluster implements Cluster with the real state machine, but without Raft.
type memoryCluster struct {
	mu        sync.Mutex
	raftIndex uint64
	st        *state.State
}

func (c *memoryCluster) State() *state.State { return c.st }

// Watch implements shares.Cluster. It never reports a change.
func (c *memoryCluster) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func (c *memoryCluster) Propose(_ context.Context, cmd command.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.raftIndex++
	raw, err := state.Encode(cmd, fmt.Sprintf("c%d", c.raftIndex), time.Now())
	if err != nil {
		return nil, err
	}
	env, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	return c.st.Apply(c.raftIndex, env)
}

// testBinarySpawner starts the test binary as a fakeWorker. The field mode selects how that worker behaves.
type testBinarySpawner struct {
	mu      sync.Mutex
	mode    string
	running []*testBinaryProcess
}

type testBinaryProcess struct {
	cmd  *exec.Cmd
	done chan struct{}
}

func (s *testBinarySpawner) setMode(mode string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mode = mode
}

func (s *testBinarySpawner) Worker(_ context.Context, spec WorkerSpec) (Process, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mode == "unspawnable" {
		return nil, fmt.Errorf("clone: %w", os.ErrPermission)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = []string{workerModeEnv + "=" + s.mode, "GORACE=atexit_sleep_ms=0"}
	cmd.Dir = spec.Dir
	cmd.Stderr = spec.Log
	cmd.ExtraFiles = []*os.File{spec.Control, spec.Requests, spec.Queries, spec.Broker, spec.Replica, spec.Lease}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &testBinaryProcess{cmd, make(chan struct{})}
	go func() {
		cmd.Wait()
		close(p.done)
	}()
	s.running = append(s.running, p)
	return p, nil
}

func (s *testBinarySpawner) Plugin(context.Context, PluginSpec) (Plugin, error) {
	return nil, os.ErrNotExist
}

func (s *testBinarySpawner) lastProcess() *testBinaryProcess {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running[len(s.running)-1]
}

func (p *testBinaryProcess) PID() int              { return p.cmd.Process.Pid }
func (p *testBinaryProcess) Done() <-chan struct{} { return p.done }
func (p *testBinaryProcess) Exit() string          { <-p.done; return p.cmd.ProcessState.String() }
func (p *testBinaryProcess) Kill()                 { p.cmd.Process.Kill() }
func (p *testBinaryProcess) Ready()                {}

// managerFixture is a Manager on node n1 with the tenant acme. Only Raft and the sandbox are faked.
type managerFixture struct {
	*testing.T
	*Manager
	cluster *memoryCluster
	spawner *testBinarySpawner
	box     *seal.Box
	keyRing *shares.Ring
	shares  *shares.Store
	logs    *observer.ObservedLogs
	dir     string
	ledger  *ledger.Ledger
}

func newManagerFixture(t *testing.T, cfg Config, objects ...manifest.Object) *managerFixture {
	t.Helper()
	box, err := seal.New("test", []byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	n := &managerFixture{
		T: t, cluster: &memoryCluster{st: state.New()}, spawner: &testBinarySpawner{mode: "good"}, box: box, dir: t.TempDir(),
	}
	n.ledger = ledger.NewLedger(n.cluster)
	n.openKeyRing()
	n.propose(&command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: testMember("n1")})
	n.apply(append([]manifest.Object{tenantObject("acme")}, objects...)...)
	n.assignTenantToLocalNode()
	n.openManager(cfg)
	return n
}

// openKeyRing creates the key ring that protects the tenants' data keys. It stores its files in the fixture's
// directory.
func (n *managerFixture) openKeyRing() {
	n.Helper()
	store, err := shares.Open(filepath.Join(n.dir, "shares"), nil)
	if err != nil {
		n.Fatal(err)
	}
	n.Cleanup(func() { store.Close() })
	exchange, err := shares.NewExchange(shares.Config{Node: "n1", Store: store, Cluster: n.cluster, Peers: alwaysSucceedingPeers{}})
	if err != nil {
		n.Fatal(err)
	}
	n.Cleanup(exchange.Close)
	n.shares, n.keyRing = store, shares.NewRing(n.box, exchange)
}

// alwaysSucceedingPeers simulates other nodes that accept every call.
type alwaysSucceedingPeers struct{}

func (alwaysSucceedingPeers) Call(context.Context, string, string, any, any) error { return nil }

// openManager creates a new Manager on the same directory, as a restarted supervisor does.
func (n *managerFixture) openManager(cfg Config) {
	n.Helper()
	core, logs := observer.New(zapcore.DebugLevel)
	sockets, err := os.MkdirTemp("", "bh") // t.TempDir is too long for a socket
	if err != nil {
		n.Fatal(err)
	}
	cfg.Node = "n1"
	cfg.Dir = n.dir
	cfg.SocketDir = sockets
	cfg.Log = zap.New(core)
	if cfg.Replication == nil {
		cfg.Replication = &fakeReplication{unreplicated: true}
	}
	if cfg.Page == nil {
		cfg.Page = newLeasePage(n.T)
	}
	m, err := New(cfg, n.cluster, n.keyRing, n.spawner, n.ledger)
	if err != nil {
		n.Fatal(err)
	}
	n.Manager, n.logs = m, logs
	n.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		m.Close(ctx)
		left, _ := os.ReadDir(sockets)
		if len(left) != 0 {
			n.Errorf("sockets are left: %v", left)
		}
		os.RemoveAll(sockets)
	})
}

func newLeasePage(t *testing.T) *lease.Page {
	t.Helper()
	page, err := lease.NewPage()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { page.Close() })
	return page
}

func tenantObject(name string) manifest.Object {
	return manifest.Object{Ref: ref(manifest.KindTenant, "", name), Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"}}
}

// assignTenantToLocalNode assigns the new tenant acme to this node, as the controller would.
func (n *managerFixture) assignTenantToLocalNode() {
	n.Helper()
	n.propose(&command.Assign{Moves: []command.Move{{Tenant: "acme", To: "n1", Voters: []command.Replica{{Node: "n1", DiskID: "r-n1"}}}}})
}

// changeTenantOwner changes the owner of the test tenant acme, to cause a configuration change, and returns the
// new revision.
func (n *managerFixture) changeTenantOwner() uint64 {
	n.Helper()
	object := tenantObject("acme")
	object.Spec.(*manifest.Tenant).Owner = "other@bank.example"
	n.apply(object)
	tenant, _ := n.cluster.State().View().Tenant("acme")
	return tenant.Rev
}

func ref(kind manifest.Kind, tenant bulkhead.TenantID, name string) manifest.Ref {
	return manifest.Ref{Kind: kind, Tenant: tenant, Name: name}
}

func (n *managerFixture) propose(cmd command.Command) {
	n.Helper()
	if _, err := n.cluster.Propose(n.Context(), cmd); err != nil {
		n.Fatal(err)
	}
}

func (n *managerFixture) apply(objects ...manifest.Object) {
	n.Helper()
	n.propose(&command.Apply{Upsert: objects})
}

func (n *managerFixture) acquire() *WorkerHandle {
	n.Helper()
	ctx, cancel := context.WithTimeout(n.Context(), testTimeout)
	defer cancel()
	handle, err := n.Acquire(ctx, "acme")
	if err != nil {
		n.Fatal(err)
	}
	n.Cleanup(handle.Release)
	return handle
}

// get sends a GET request to the worker of a handle and returns the response body.
func (n *managerFixture) get(l *WorkerHandle, path string) (string, error) {
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return l.Dial(ctx) },
	}
	client := &http.Client{Transport: transport, Timeout: testTimeout}
	r, err := client.Get("http://worker" + path)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if r.StatusCode != http.StatusOK {
		return "", fmt.Errorf("status %d: %s", r.StatusCode, body)
	}
	return string(body), err
}

func (n *managerFixture) mustGet(l *WorkerHandle, path string) string {
	n.Helper()
	body, err := n.get(l, path)
	if err != nil {
		n.Fatalf("%s: %v", path, err)
	}
	return body
}

// waitForState waits until acme's worker is in the given state, and returns its status.
func (n *managerFixture) waitForState(want State) Status {
	n.Helper()
	deadline := time.After(testTimeout)
	r, err := n.entry("acme")
	if err != nil {
		n.Fatal(err)
	}
	for {
		_, _, changed := r.lifecycle.current()
		s := r.lifecycle.status()
		if s.State == want {
			return s
		}
		select {
		case <-changed:
		case <-deadline:
			n.Fatalf("state %s (%s), want %s", s.State, s.LastError, want)
		}
	}
}

// waitForExit waits until the process of a handle has exited and the lifecycle has noticed.
func (n *managerFixture) waitForExit(l *WorkerHandle) {
	n.Helper()
	deadline := time.After(testTimeout)
	for {
		_, p, changed := l.lifecycle.current()
		if p != l.instance.process {
			<-l.Done()
			return
		}
		select {
		case <-changed:
		case <-deadline:
			n.Fatal("the process is still running")
		}
	}
}

func (n *managerFixture) hasUncommittedUsageMarker() bool {
	_, err := os.Stat(filepath.Join(n.dir, "tenants", "acme", uncommittedUsageMarkerFile))
	return err == nil
}
