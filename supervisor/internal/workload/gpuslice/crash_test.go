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
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/gpu/gputest"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"pgregory.net/rapid"
)

// crashTestAction is one step of a randomized crash test.
type crashTestAction struct {
	Do    string
	Claim string
	Spec  manifest.SliceClaim
	Pause time.Duration // simulated time to wait, always an even number of milliseconds
	// Kill, if positive, kills the supervisor at its Kill-th next external call, or after Pause
	// at the latest.
	Kill   int
	After  bool // the fatal call takes effect, but the supervisor never sees its result
	Reboot bool // the machine reboots too
}

func drawRandomCrashTestAction(rt *rapid.T) crashTestAction {
	a := crashTestAction{
		Do:    rapid.SampledFrom([]string{"claim", "claim", "delete", "serve", "foreign", "wipe", "refuse", "nothing"}).Draw(rt, "do"),
		Claim: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "claim"),
		Spec:  manifest.SliceClaim{Profile: rapid.SampledFrom([]string{smallMIGProfile, halfGPUMIGProfile, "4g.71gb", "7g.141gb", ""}).Draw(rt, "profile")},
		Pause: time.Duration(rapid.OneOf(rapid.IntRange(0, 10_000), rapid.IntRange(30_000, 60_000)).Draw(rt, "pause")) * 2 * time.Millisecond,
	}
	if rapid.Bool().Draw(rt, "crash") {
		a.Kill = rapid.IntRange(1, 8).Draw(rt, "kill")
		a.After, a.Reboot = rapid.Bool().Draw(rt, "after"), rapid.IntRange(0, 3).Draw(rt, "reboot") == 0
	}
	return a
}

// The supervisor, and sometimes the machine, is killed at random points. Afterwards the slices
// must converge to the claims and the charges must be consistent.
func TestGPUAllocationsAndBillingStayConsistentAcrossRandomCrashes(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		acts := rapid.SliceOfN(rapid.Custom(drawRandomCrashTestAction), 1, 12).Draw(rt, "acts")
		var violations error
		synctest.Test(t, func(t *testing.T) {
			w := newCrashTestEnv(filepath.Join(memoryTempDir(t), "d"))
			for _, a := range acts {
				w.perform(a)
			}
			w.stopFaults()
			w.checkConverged()
			w.checkCharges()
			w.waitStopped(w.supervisorRun)
			violations = w.invariantViolations
		})
		if violations != nil {
			rt.Fatal(violations)
		}
	})
}

// memoryTempDir returns a temporary directory in memory if possible, because syncs would otherwise
// dominate the test's time.
func memoryTempDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "slices")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// crashTestEnv holds everything that survives a supervisor crash: the GPUs, the cluster state and the
// charges that workers have recorded.
type crashTestEnv struct {
	*supervisorRun
	cluster                   *fakeCluster
	gpuSimulator              *gputest.Sim
	otherProgramsMIGInstances map[string]gpu.SlicePlacement // MIG instances of other programs, by UUID

	mu                  sync.Mutex
	invariantViolations error                       // all invariant violations so far
	rejectCharges       bool                        // if true, the simulated workers refuse to record billed GPU time
	charges             map[string][]recordedCharge // charges that workers have recorded, by usageMeter.Sequence
	// For each claim, the history of its placements.
	placements map[string][]placementEvent
	crashTimes []time.Time // times at which supervisors were killed
}

type recordedCharge struct {
	control.SliceUsage
	intervalNum uint64
}

type placementEvent struct {
	at time.Time
	gpu.SlicePlacement
}

func (w *crashTestEnv) reportViolation(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.invariantViolations = errors.Join(w.invariantViolations, fmt.Errorf("%s: "+format, append([]any{time.Now().Format("15:04:05.000")}, args...)...))
}

func newCrashTestEnv(dir string) *crashTestEnv {
	w := &crashTestEnv{
		cluster: &fakeCluster{st: state.New()}, gpuSimulator: gputest.New("n1", "H200"),
		otherProgramsMIGInstances: map[string]gpu.SlicePlacement{}, charges: map[string][]recordedCharge{}, placements: map[string][]placementEvent{},
	}
	w.propose(&command.Apply{Upsert: []manifest.Object{tenant("acme")}})
	statetest.AssignTenants(w.cluster.st, w.propose)
	w.startSupervisor(dir)
	return w
}

func (w *crashTestEnv) propose(cmd command.Command) {
	if _, err := w.cluster.Propose(context.Background(), cmd); err != nil {
		w.reportViolation("propose %+v: %v", cmd, err)
	}
}

// startSupervisor starts a supervisor with its state in dir.
func (w *crashTestEnv) startSupervisor(dir string) {
	inv, err := w.gpuSimulator.Inventory(context.Background())
	if err != nil {
		w.reportViolation("%v", err)
	}
	l := &supervisorRun{env: w, dir: dir, ended: make(chan struct{}), dead: make(chan struct{})}
	l.Manager, err = Open(Config{
		Node: "n1", Cluster: killableCluster{w.cluster, l}, Driver: killableDriver{w.gpuSimulator, l},
		Host:   gpu.Resources{CPUMilli: 8000, MemoryBytes: 16 << 30},
		BootID: inv.Boot, Dir: dir, Charge: l.charge, Clock: synctestClock{time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)},
	})
	if err != nil {
		w.reportViolation("start: %v", err)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	l.stop = cancel
	go func() { defer close(l.ended); l.Run(ctx) }()
	w.supervisorRun = l
}

// perform executes one randomly generated step of the crash test.
func (w *crashTestEnv) perform(a crashTestAction) {
	l := w.supervisorRun
	l.scheduleKill(a.Kill, a.After)
	switch a.Do {
	case "claim":
		w.propose(&command.Apply{Upsert: []manifest.Object{claim("acme", a.Claim, a.Spec)}})
	case "delete":
		// The error is ignored, because the randomly chosen claim may not exist.
		w.cluster.Propose(context.Background(), &command.Apply{Delete: []manifest.Ref{claimID{"acme", a.Claim}.ref()}})
	case "serve":
		l.servers.Go(func() { l.simulateModelServer(a.Claim, a.Pause/2, a.Kill%2 == 0) })
	case "foreign":
		p := gputest.Devices("n1", "H200")[0].Profiles[2]
		at := gpu.SlicePlacement{GPU: w.gpuUUID(), ID: p.ID, Size: p.Size, Start: p.Starts[a.Kill%2]}
		// Creating the instance fails harmlessly if that part of the GPU is occupied.
		if in, err := w.gpuSimulator.CreateForeign(at); err == nil {
			w.otherProgramsMIGInstances[in.UUID] = at
		}
	case "wipe":
		w.gpuSimulator.RemoveUnused(w.gpuUUID())
	case "refuse":
		w.mu.Lock()
		w.rejectCharges = !w.rejectCharges
		w.mu.Unlock()
	}
	time.Sleep(a.Pause)
	if a.Kill > 0 {
		l.kill()
		w.waitStopped(l)
		if a.Reboot {
			w.gpuSimulator.Reboot()
		}
		w.startSupervisor(l.stateDirAtKill)
		time.Sleep(a.Pause / 2)
		w.gpuSimulator.SetMIG(true) // This fails harmlessly if MIG mode is on and in use.
	}
}

func (w *crashTestEnv) gpuUUID() string { return gputest.Devices("n1", "H200")[0].UUID }

// waitStopped waits for a killed supervisor's goroutines and model servers to return.
func (w *crashTestEnv) waitStopped(l *supervisorRun) {
	l.stop()
	<-l.ended
	l.servers.Wait()
}

// supervisorRun is one run of a supervisor. After it is killed, its external calls have no effect.
type supervisorRun struct {
	*Manager
	env     *crashTestEnv
	dir     string
	stop    func()
	ended   chan struct{} // closed when Run has returned
	dead    chan struct{}
	servers sync.WaitGroup

	mu                      sync.Mutex
	callsUntilKill          int // external calls until the supervisor is killed; 0 if no kill is scheduled
	killAfterCall           bool
	killed                  bool
	lastCallAt              time.Time // virtual time of the last external call
	callsSinceClockAdvanced int       // number of external calls made at lastCallAt, to detect a busy loop
	stateDirAtKill          string    // directory with a copy of the saved state as of the kill
}

var errSupervisorKilled = errors.New("the supervisor is dead")

func (l *supervisorRun) scheduleKill(calls int, after bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.callsUntilKill, l.killAfterCall = calls, after
}

// externalCall runs call, unless the supervisor is dead or is scheduled to die before it.
func (l *supervisorRun) externalCall(call func() error) error {
	l.mu.Lock()
	if now := time.Now(); now != l.lastCallAt {
		l.lastCallAt, l.callsSinceClockAdvanced = now, 0
	}
	l.callsSinceClockAdvanced++
	if l.callsSinceClockAdvanced == 1000 {
		l.env.reportViolation("the supervisor is in a busy loop")
		l.killLocked()
	}
	last := l.callsUntilKill == 1
	l.callsUntilKill = max(l.callsUntilKill-1, 0)
	if last && !l.killAfterCall {
		l.killLocked()
	}
	over := l.killed
	l.mu.Unlock()
	if over {
		return errSupervisorKilled
	}
	if err := call(); !last {
		return err
	}
	l.kill()
	return errSupervisorKilled
}

func (l *supervisorRun) kill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.killLocked()
}

func (l *supervisorRun) killLocked() {
	if l.killed {
		return
	}
	l.killed, l.stateDirAtKill = true, l.dir+"+"
	close(l.dead)
	raw, err := os.ReadFile(filepath.Join(l.dir, "record.json"))
	if err == nil {
		err = errors.Join(os.MkdirAll(l.stateDirAtKill, 0o700), os.WriteFile(filepath.Join(l.stateDirAtKill, "record.json"), raw, 0o600))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		l.env.reportViolation("copy the disk: %v", err)
	}
	l.env.mu.Lock()
	defer l.env.mu.Unlock()
	l.env.crashTimes = append(l.env.crashTimes, time.Now())
}

// simulateModelServer simulates a model server that uses a slice for a while. It dies with its supervisor.
func (l *supervisorRun) simulateModelServer(claim string, work time.Duration, relinquish bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	s, err := l.Acquire(ctx, "acme", claim, "tiny")
	if err != nil {
		return
	}
	defer s.Release(relinquish)
	if s.UUID != "" {
		defer func() { _ = recover() }() // Sim.Use panics if the instance has just been destroyed.
		defer l.env.gpuSimulator.Use(s.UUID, 1)()
	}
	select {
	case <-s.Revoked():
		time.Sleep(time.Second)
	case <-time.After(work):
	case <-l.dead:
	}
}

// charge simulates the worker, which records an interval only if its number is higher than the
// previous one of its sequence.
func (l *supervisorRun) charge(_ context.Context, _ bulkhead.TenantID, h control.SliceUsage) error {
	return l.externalCall(func() error {
		sequence, n, err := h.ParseID()
		w := l.env
		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil || w.rejectCharges {
			return errors.Join(err, errors.New("the worker restarts"))
		}
		sequenceCharges := w.charges[sequence]
		if len(sequenceCharges) == 0 || n > sequenceCharges[len(sequenceCharges)-1].intervalNum {
			w.charges[sequence] = append(sequenceCharges, recordedCharge{h, n})
		} else if last := sequenceCharges[len(sequenceCharges)-1]; last.intervalNum != n || last.SliceUsage != h {
			w.invariantViolations = errors.Join(w.invariantViolations, fmt.Errorf("%+v is never charged, because it looks like a duplicate after %+v", h, last))
		}
		return nil
	})
}

// killableCluster is a Cluster whose proposals can kill the supervisor.
type killableCluster struct {
	*fakeCluster
	*supervisorRun
}

func (c killableCluster) Propose(ctx context.Context, cmd command.Command) (out any, err error) {
	failure := c.externalCall(func() error {
		out, err = c.fakeCluster.Propose(ctx, cmd)
		if b, ok := cmd.(*command.BindSlice); ok && err == nil && b.Placement != nil {
			w := c.env
			w.mu.Lock()
			defer w.mu.Unlock()
			w.placements[b.Claim] = append(w.placements[b.Claim], placementEvent{time.Now(), *b.Placement})
		}
		return err
	})
	return out, failure
}

// killableDriver is a gpu.Driver whose calls can kill the supervisor.
type killableDriver struct {
	*gputest.Sim
	*supervisorRun
}

func (d killableDriver) Inventory(ctx context.Context) (inv gpu.Inventory, err error) {
	return inv, d.externalCall(func() error { inv, err = d.Sim.Inventory(ctx); return err })
}

func (d killableDriver) Ensure(ctx context.Context, p gpu.SlicePlacement, fence uint64) (in gpu.Instance, err error) {
	return in, d.externalCall(func() error { in, err = d.Sim.Ensure(ctx, p, fence); return err })
}

func (d killableDriver) Remove(ctx context.Context, p gpu.SlicePlacement, uuid string, fence uint64) error {
	return d.externalCall(func() error { return d.Sim.Remove(ctx, p, uuid, fence) })
}
