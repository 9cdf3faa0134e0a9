package gpuslice

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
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

	"pgregory.net/rapid"
)

// act is one step of a campaign.
type act struct {
	Do    string
	Claim string
	Spec  manifest.SliceClaim
	Pause time.Duration // an even number of milliseconds
	// The supervisor is killed at this of its next calls to the world, or after Pause. 0 = it lives.
	Kill   int
	After  bool // the call has its effect, and the supervisor does not learn of it
	Reboot bool // the machine goes down with it
}

func drawAct(rt *rapid.T) act {
	a := act{
		Do:    rapid.SampledFrom([]string{"claim", "claim", "delete", "serve", "foreign", "wipe", "refuse", "nothing"}).Draw(rt, "do"),
		Claim: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "claim"),
		Spec:  manifest.SliceClaim{Profile: rapid.SampledFrom([]string{small, half, "4g.71gb", "7g.141gb", ""}).Draw(rt, "profile")},
		Pause: time.Duration(rapid.OneOf(rapid.IntRange(0, 10_000), rapid.IntRange(30_000, 60_000)).Draw(rt, "pause")) * 2 * time.Millisecond,
	}
	if rapid.Bool().Draw(rt, "crash") {
		a.Kill = rapid.IntRange(1, 8).Draw(rt, "kill")
		a.After, a.Reboot = rapid.Bool().Draw(rt, "after"), rapid.IntRange(0, 3).Draw(rt, "reboot") == 0
	}
	return a
}

// TestCrashes kills the supervisor, and the machine, at any of its steps. In the end there is
// what is wanted, and the books are right.
func TestCrashes(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		acts := rapid.SliceOfN(rapid.Custom(drawAct), 1, 12).Draw(rt, "acts")
		var wrong error
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(filepath.Join(memory(t), "d"))
			for _, a := range acts {
				w.perform(a)
			}
			w.calm()
			w.compare()
			w.audit()
			w.bury(w.life)
			wrong = w.wrong
		})
		if wrong != nil {
			rt.Fatal(wrong)
		}
	})
}

// memory returns a folder on a disk that syncs at once: a campaign does little else.
func memory(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "slices")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// world is what stays when a supervisor dies: the cards, the state, the workers' books.
type world struct {
	*life
	cluster *oneNode
	sim     *gputest.Sim
	foreign map[string]gpu.SlicePlacement // instances of others, by UUID

	mu     sync.Mutex
	wrong  error
	refuse bool                // workers take no held time
	books  map[string][]booked // by sequence
	places map[string][]placed // by claim, as it was bound
	deaths []time.Time         // of supervisors
}

type booked struct {
	control.SliceUsage
	n uint64
}

type placed struct {
	at time.Time
	gpu.SlicePlacement
}

func (w *world) fault(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wrong = errors.Join(w.wrong, fmt.Errorf("%s: "+format, append([]any{time.Now().Format("15:04:05.000")}, args...)...))
}

func newWorld(dir string) *world {
	w := &world{
		cluster: &oneNode{st: state.New()}, sim: gputest.New("n1", "H200"),
		foreign: map[string]gpu.SlicePlacement{}, books: map[string][]booked{}, places: map[string][]placed{},
	}
	w.propose(&command.Apply{Upsert: []manifest.Object{tenant("acme")}})
	w.begin(dir)
	return w
}

func (w *world) propose(cmd command.Command) {
	if _, err := w.cluster.Propose(context.Background(), cmd); err != nil {
		w.fault("propose %+v: %v", cmd, err)
	}
}

// begin starts a supervisor with this disk.
func (w *world) begin(dir string) {
	inv, err := w.sim.Inventory(context.Background())
	if err != nil {
		w.fault("%v", err)
	}
	l := &life{world: w, dir: dir, ended: make(chan struct{}), dead: make(chan struct{})}
	l.Manager, err = Open(Config{
		Node: "n1", Cluster: mortalCluster{w.cluster, l}, Driver: mortalDriver{w.sim, l}, Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 16 << 30},
		BootID: inv.Boot, Dir: dir, Charge: l.charge, Clock: bubbleClock{time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)},
	})
	if err != nil {
		w.fault("start: %v", err)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	l.stop = cancel
	go func() { defer close(l.ended); l.Run(ctx) }()
	w.life = l
}

// perform takes one step of a campaign.
func (w *world) perform(a act) {
	l := w.life
	l.arm(a.Kill, a.After)
	switch a.Do {
	case "claim":
		w.propose(&command.Apply{Upsert: []manifest.Object{claim("acme", a.Claim, a.Spec)}})
	case "delete":
		w.cluster.Propose(context.Background(), &command.Apply{Delete: []manifest.Ref{claimID{"acme", a.Claim}.ref()}}) // there may be none
	case "serve":
		l.servers.Go(func() { l.serve(a.Claim, a.Pause/2, a.Kill%2 == 0) })
	case "foreign":
		p := gputest.Devices("n1", "H200")[0].Profiles[2]
		at := gpu.SlicePlacement{GPU: w.uuid(), ID: p.ID, Size: p.Size, Start: p.Starts[a.Kill%2]}
		if in, err := w.sim.CreateForeign(at); err == nil { // else there is no room
			w.foreign[in.UUID] = at
		}
	case "wipe":
		w.sim.RemoveUnused(w.uuid())
	case "refuse":
		w.mu.Lock()
		w.refuse = !w.refuse
		w.mu.Unlock()
	}
	time.Sleep(a.Pause)
	if a.Kill > 0 {
		l.kill()
		w.bury(l)
		if a.Reboot {
			w.sim.Reboot()
		}
		w.begin(l.rest)
		time.Sleep(a.Pause / 2)
		w.sim.SetMIG(true) // refused while it is on and in use
	}
}

func (w *world) uuid() string { return gputest.Devices("n1", "H200")[0].UUID }

// bury waits for the end of a dead supervisor's goroutines, and of its servers.
func (w *world) bury(l *life) {
	l.stop()
	<-l.ended
	l.servers.Wait()
}

// life is one run of a supervisor. Once it is over, nothing that it does reaches the world.
type life struct {
	*Manager
	world   *world
	dir     string
	stop    func()
	ended   chan struct{} // Run has returned
	dead    chan struct{}
	servers sync.WaitGroup

	mu    sync.Mutex
	left  int // calls to the world until it is killed; 0 = it is not
	after bool
	over  bool
	at    time.Time // of the last call
	calls int       // at that moment
	rest  string    // a copy of the disk at its death
}

var errDead = errors.New("the supervisor is dead")

func (l *life) arm(calls int, after bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.left, l.after = calls, after
}

// reach makes a call to the world, unless the supervisor is dead or dies right before.
func (l *life) reach(call func() error) error {
	l.mu.Lock()
	if now := time.Now(); now != l.at {
		l.at, l.calls = now, 0
	}
	if l.calls++; l.calls == 1000 {
		l.world.fault("the supervisor never rests")
		l.die()
	}
	last := l.left == 1
	l.left = max(l.left-1, 0)
	if last && !l.after {
		l.die()
	}
	over := l.over
	l.mu.Unlock()
	if over {
		return errDead
	}
	if err := call(); !last {
		return err
	}
	l.kill()
	return errDead
}

func (l *life) kill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.die()
}

func (l *life) die() {
	if l.over {
		return
	}
	l.over, l.rest = true, l.dir+"+"
	close(l.dead)
	raw, err := os.ReadFile(filepath.Join(l.dir, "record.json"))
	if err == nil {
		err = errors.Join(os.MkdirAll(l.rest, 0o700), os.WriteFile(filepath.Join(l.rest, "record.json"), raw, 0o600))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		l.world.fault("copy the disk: %v", err)
	}
	l.world.mu.Lock()
	defer l.world.mu.Unlock()
	l.world.deaths = append(l.world.deaths, time.Now())
}

// serve runs a model server for a while. It dies with its supervisor.
func (l *life) serve(claim string, work time.Duration, giveBack bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	s, err := l.Acquire(ctx, "acme", claim, "tiny")
	if err != nil {
		return
	}
	defer s.Release(giveBack)
	if s.UUID != "" {
		defer func() { _ = recover() }() // the Sim's, if the instance was destroyed just now
		defer l.world.sim.Use(s.UUID, 1)()
	}
	select {
	case <-s.Revoked():
		time.Sleep(time.Second)
	case <-time.After(work):
	case <-l.dead:
	}
}

// charge is the worker: each sequence has numbers that grow, and each counts once.
func (l *life) charge(_ context.Context, _ bulkhead.TenantID, h control.SliceUsage) error {
	return l.reach(func() error {
		sequence, n, err := h.ParseID()
		w := l.world
		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil || w.refuse {
			return errors.Join(err, errors.New("the worker restarts"))
		}
		book := w.books[sequence]
		if len(book) == 0 || n > book[len(book)-1].n {
			w.books[sequence] = append(book, booked{h, n})
		} else if last := book[len(book)-1]; last.n != n || last.SliceUsage != h {
			w.wrong = errors.Join(w.wrong, fmt.Errorf("%+v is never charged, for after %+v it counts as old", h, last))
		}
		return nil
	})
}

// mortalCluster is the way of a supervisor to the state.
type mortalCluster struct {
	*oneNode
	*life
}

func (c mortalCluster) Propose(ctx context.Context, cmd command.Command) (out any, err error) {
	failure := c.reach(func() error {
		out, err = c.oneNode.Propose(ctx, cmd)
		if b, ok := cmd.(*command.BindSlice); ok && err == nil && b.Placement != nil {
			w := c.world
			w.mu.Lock()
			defer w.mu.Unlock()
			w.places[b.Claim] = append(w.places[b.Claim], placed{time.Now(), *b.Placement})
		}
		return err
	})
	return out, failure
}

// mortalDriver is its way to the cards.
type mortalDriver struct {
	*gputest.Sim
	*life
}

func (d mortalDriver) Inventory(ctx context.Context) (inv gpu.Inventory, err error) {
	return inv, d.reach(func() error { inv, err = d.Sim.Inventory(ctx); return err })
}

func (d mortalDriver) Ensure(ctx context.Context, p gpu.SlicePlacement, fence uint64) (in gpu.Instance, err error) {
	return in, d.reach(func() error { in, err = d.Sim.Ensure(ctx, p, fence); return err })
}

func (d mortalDriver) Remove(ctx context.Context, p gpu.SlicePlacement, uuid string, fence uint64) error {
	return d.reach(func() error { return d.Sim.Remove(ctx, p, uuid, fence) })
}
