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
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

// oneNode is a cluster of one: the real state machine without Raft below it.
type oneNode struct {
	mu      sync.Mutex
	index   uint64
	st      *state.State
	watches []chan struct{}
}

func (c *oneNode) State() *state.State { return c.st }

func (c *oneNode) Watch() (<-chan struct{}, func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := make(chan struct{}, 1)
	c.watches = append(c.watches, w)
	return w, func() {}
}

func (c *oneNode) Propose(_ context.Context, cmd command.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	raw, err := state.Encode(cmd, fmt.Sprintf("c%d", c.index), time.Now())
	if err != nil {
		return nil, err
	}
	env, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	out, err := c.st.Apply(c.index, env)
	for _, w := range c.watches {
		wake(w)
	}
	return out, err
}

// bubbleClock is the clock of a synctest bubble.
type bubbleClock struct{ start time.Time }

func (c bubbleClock) Now() time.Duration { return time.Since(c.start) }

// site is a node whose supervisor starts, stops and dies. Its cards, its state and its disk
// stay. It lives in a synctest bubble.
type site struct {
	*testing.T
	*Manager
	cluster *oneNode
	sim     *gputest.Sim // nil = no GPU
	dir     string
	halt    func() // stops Run and waits for its end

	mu     sync.Mutex
	books  map[string]control.SliceUsage // what workers have on disk, by ID
	charge error                         // what they answer; nil = they take it
}

// inBubble runs a test on a node with these cards.
func inBubble(t *testing.T, test func(*site), cards ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t, cluster: &oneNode{st: state.New()}, dir: t.TempDir(), books: map[string]control.SliceUsage{}}
		if len(cards) > 0 {
			s.sim = gputest.New("n1", cards...)
		}
		s.apply(tenant("acme"), tenant("other"))
		s.start()
		defer func() { s.halt() }() // that of the last start
		test(s)
	})
}

func tenant(name string) manifest.Object {
	return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: name}, Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"}}
}

func claim(tenant bulkhead.TenantID, name string, c manifest.SliceClaim) manifest.Object {
	return manifest.Object{Ref: claimID{tenant, name}.ref(), Spec: &c}
}

func (s *site) boot() string {
	if s.sim == nil {
		return "boot"
	}
	inv, err := s.sim.Inventory(context.Background())
	if err != nil {
		s.Fatal(err)
	}
	return inv.Boot
}

// start starts the supervisor.
func (s *site) start() {
	s.Helper()
	cfg := Config{
		Node: "n1", Cluster: s.cluster, Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 16 << 30}, Dir: s.dir, BootID: s.boot(),
		Clock: bubbleClock{time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)}, Charge: s.book, Log: zaptest.NewLogger(s, zaptest.Level(zap.ErrorLevel)),
	}
	if s.sim != nil {
		cfg.Driver = s.sim
	}
	k, err := Open(cfg)
	if err != nil {
		s.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); k.Run(ctx) }()
	s.Manager, s.halt = k, func() { cancel(); <-done }
	s.settle()
}

// crash kills the supervisor, lets something happen, and starts it again: what it does at its
// end never reached the disk.
func (s *site) crash(meanwhile func()) {
	s.Helper()
	raw, err := os.ReadFile(s.path())
	if err != nil {
		s.Fatal(err)
	}
	s.halt()
	if err := os.WriteFile(s.path(), raw, 0o600); err != nil {
		s.Fatal(err)
	}
	meanwhile()
	s.start()
}

// settle waits until the node has nothing to do but to look and to beat.
func (s *site) settle() { synctest.Wait() }

func (s *site) book(_ context.Context, tenant bulkhead.TenantID, h control.SliceUsage) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.charge == nil {
		if old, ok := s.books[h.ID]; ok && old != h {
			s.Errorf("interval %s has changed: %+v, %+v", h.ID, old, h)
		}
		s.books[h.ID] = h
	}
	return s.charge
}

// paid returns the milliseconds on the books of a claim, by model.
func (s *site) paid(claim string) map[string]int64 {
	s.settle()
	s.mu.Lock()
	defer s.mu.Unlock()
	total := map[string]int64{}
	for _, h := range s.books {
		if h.Claim == claim {
			total[h.Model] += h.Millis
		}
	}
	return total
}

// answer sets what workers answer to held time.
func (s *site) answer(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.charge = err
}

func (s *site) apply(objects ...manifest.Object) {
	s.Helper()
	s.propose(&command.Apply{Upsert: objects})
}

func (s *site) propose(cmd command.Command) {
	s.Helper()
	if _, err := s.cluster.Propose(context.Background(), cmd); err != nil {
		s.Fatal(err)
	}
}

// acquire asks for a slice as a request does that waits for two minutes.
func (s *site) acquire(claim, model string) (*Slice, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	return s.Acquire(ctx, "acme", claim, model)
}

func (s *site) mustAcquire(claim, model string) *Slice {
	s.Helper()
	got, err := s.acquire(claim, model)
	if err != nil {
		s.Fatal(err)
	}
	return got
}

// loses checks that a server is told to end.
func (s *site) loses(got *Slice) {
	s.Helper()
	s.settle()
	if !got.isRevoked() {
		s.Fatalf("the server of %s keeps its slice", got.reservation)
	}
}

// expect checks what the state says of a claim.
func (s *site) expect(claim, state, reason string) command.BindSlice {
	s.Helper()
	s.settle()
	b := s.binding(s.cluster.st.View(), claimID{"acme", claim})
	if b.State != state || !strings.Contains(b.Reason, reason) {
		s.Fatalf("%s is %q (%s), want %q (%s)", claim, b.State, b.Reason, state, reason)
	}
	return b
}

var errRefused = errors.New("the worker restarts")
