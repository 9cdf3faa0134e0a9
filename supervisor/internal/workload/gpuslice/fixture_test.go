package gpuslice

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

// fakeCluster applies commands to the real state machine, without Raft.
type fakeCluster struct {
	mu        sync.Mutex
	raftIndex uint64
	st        *state.State
	watches   []chan struct{}
}

func (c *fakeCluster) State() *state.State { return c.st }

func (c *fakeCluster) Watch() (<-chan struct{}, func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := make(chan struct{}, 1)
	c.watches = append(c.watches, w)
	return w, func() {}
}

func (c *fakeCluster) Propose(_ context.Context, cmd command.Command) (any, error) {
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
	out, err := c.st.Apply(c.raftIndex, env)
	for _, w := range c.watches {
		wake(w)
	}
	return out, err
}

// synctestClock is the clock of a synctest bubble.
type synctestClock struct{ start time.Time }

func (c synctestClock) Now() time.Duration { return time.Since(c.start) }

// fixture is a node in a synctest bubble whose Manager can be stopped, crashed and restarted. Its
// GPUs, cluster state and disk persist.
type fixture struct {
	*testing.T
	*Manager
	cluster      *fakeCluster
	gpuSimulator *gputest.Sim // simulated GPU driver; nil if the node has no GPU
	dir          string
	stop         func() // stops Run and waits for its end

	mu        sync.Mutex
	charges   map[string]control.SliceUsage // charges that workers have recorded, by ID
	chargeErr error                         // error with which workers reject charges; nil accepts them
}

// withFixture runs test on a node with GPUs of the given models.
func withFixture(t *testing.T, test func(*fixture), gpuModels ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &fixture{T: t, cluster: &fakeCluster{st: state.New()}, dir: t.TempDir(), charges: map[string]control.SliceUsage{}}
		if len(gpuModels) > 0 {
			s.gpuSimulator = gputest.New("n1", gpuModels...)
		}
		s.apply(tenant("acme"), tenant("other"))
		s.start()
		defer func() { s.stop() }() // s.stop changes with every restart.
		test(s)
	})
}

func tenant(name string) manifest.Object {
	spec := &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"}
	return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: name}, Spec: spec}
}

func claim(tenant bulkhead.TenantID, name string, c manifest.SliceClaim) manifest.Object {
	return manifest.Object{Ref: claimID{tenant, name}.ref(), Spec: &c}
}

func (s *fixture) bootID() string {
	if s.gpuSimulator == nil {
		return "boot"
	}
	inv, err := s.gpuSimulator.Inventory(context.Background())
	if err != nil {
		s.Fatal(err)
	}
	return inv.Boot
}

// start starts the supervisor.
func (s *fixture) start() {
	s.Helper()
	cfg := Config{
		Node: "n1", Cluster: s.cluster, Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 16 << 30}, Dir: s.dir, BootID: s.bootID(),
		Clock: synctestClock{time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)}, Charge: s.recordCharge,
		Log: zaptest.NewLogger(s, zaptest.Level(zap.ErrorLevel)),
	}
	if s.gpuSimulator != nil {
		cfg.Driver = s.gpuSimulator
	}
	k, err := Open(cfg)
	if err != nil {
		s.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); k.Run(ctx) }()
	s.Manager, s.stop = k, func() { cancel(); <-done }
	s.waitIdle()
}

// crash simulates a crash by discarding the state that the Manager saves on shutdown. It then calls
// meanwhile and starts a new Manager.
func (s *fixture) crash(meanwhile func()) {
	s.Helper()
	raw, err := os.ReadFile(s.statePath())
	if err != nil {
		s.Fatal(err)
	}
	s.stop()
	if err := os.WriteFile(s.statePath(), raw, 0o600); err != nil {
		s.Fatal(err)
	}
	meanwhile()
	s.start()
}

// waitIdle waits until all of the Manager's goroutines are blocked.
func (s *fixture) waitIdle() { synctest.Wait() }

func (s *fixture) recordCharge(_ context.Context, tenant bulkhead.TenantID, h control.SliceUsage) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.chargeErr == nil {
		if old, ok := s.charges[h.ID]; ok && old != h {
			s.Errorf("interval %s has changed: %+v, %+v", h.ID, old, h)
		}
		s.charges[h.ID] = h
	}
	return s.chargeErr
}

// chargedMillis returns the milliseconds that were charged for a claim, by model.
func (s *fixture) chargedMillis(claim string) map[string]int64 {
	s.waitIdle()
	s.mu.Lock()
	defer s.mu.Unlock()
	total := map[string]int64{}
	for _, h := range s.charges {
		if h.Claim == claim {
			total[h.Model] += h.Millis
		}
	}
	return total
}

// setChargeError sets the error with which workers reject charges.
func (s *fixture) setChargeError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.chargeErr = err
}

func (s *fixture) apply(objects ...manifest.Object) {
	s.Helper()
	s.propose(&command.Apply{Upsert: objects})
	statetest.AssignTenants(s.cluster.st, s.propose)
}

func (s *fixture) propose(cmd command.Command) {
	s.Helper()
	if _, err := s.cluster.Propose(context.Background(), cmd); err != nil {
		s.Fatal(err)
	}
}

// acquire acquires a claim's slice with a timeout of two minutes.
func (s *fixture) acquire(claim, model string) (*Slice, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	return s.Acquire(ctx, "acme", claim, model)
}

func (s *fixture) mustAcquire(claim, model string) *Slice {
	s.Helper()
	got, err := s.acquire(claim, model)
	if err != nil {
		s.Fatal(err)
	}
	return got
}

// expectRevoked fails the test unless the slice has been revoked.
func (s *fixture) expectRevoked(got *Slice) {
	s.Helper()
	s.waitIdle()
	if !got.isRevoked() {
		s.Fatalf("the server of %s keeps its slice", got.reservation)
	}
}

// expectBinding returns the cluster's record of the GPU slice allocated to a claim. It fails the test unless the
// record has the given state and its explanation contains reason.
func (s *fixture) expectBinding(claim, state, reason string) command.BindSlice {
	s.Helper()
	s.waitIdle()
	b := s.storedSliceBinding(s.cluster.st.View(), claimID{"acme", claim})
	if b.State != state || !strings.Contains(b.Reason, reason) {
		s.Fatalf("%s is %q (%s), want %q (%s)", claim, b.State, b.Reason, state, reason)
	}
	return b
}

var errChargeRefused = errors.New("the worker restarts")
