package tenants

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
)

// fakeLifecycleHost is a lifecycleHost whose processes the test controls. It runs in a synctest bubble.
type fakeLifecycleHost struct {
	cfg              Config
	idleTimeoutNanos atomic.Int64 // the time.Duration that idleTimeout returns

	starts           chan *pendingWorkerStart // receives every start, which the test then completes
	runningProcesses sync.WaitGroup
}

// pendingWorkerStart is a worker start in progress. The test completes it by sending to result.
type pendingWorkerStart struct {
	ctx     context.Context
	result  chan error
	process *fakeProcess
}

// fakeProcess implements process. It records drain requests and exits only when told to.
type fakeProcess struct {
	ended         chan struct{}
	exitErr       error
	drainTimeouts chan time.Duration
	finished      sync.Once
}

func (p *fakeProcess) done() <-chan struct{}                 { return p.ended }
func (p *fakeProcess) err() error                            { return p.exitErr }
func (p *fakeProcess) drain(timeout time.Duration)           { p.drainTimeouts <- timeout }
func (p *fakeProcess) kill()                                 { p.exit(errKilled) }
func (p *fakeProcess) notifyChanged()                        {}
func (p *fakeProcess) appliedRev() (uint64, <-chan struct{}) { return 0, nil }
func (p *fakeProcess) info() processInfo                     { return processInfo{} }

func (p *fakeProcess) charge(context.Context, control.SliceUsage) error { return nil }

// exit ends the process; only the first call counts.
func (p *fakeProcess) exit(err error) {
	p.finished.Do(func() { p.exitErr = err; close(p.ended) })
}

var errKilled = errors.New("killed")

func newFakeLifecycleHost() *fakeLifecycleHost {
	n := &fakeLifecycleHost{cfg: Config{MaxWaiting: 3}.withDefaults(), starts: make(chan *pendingWorkerStart, 10)}
	n.idleTimeoutNanos.Store(int64(time.Minute))
	return n
}

func (n *fakeLifecycleHost) start(ctx context.Context, _ bulkhead.TenantID) (process, error) {
	s := &pendingWorkerStart{ctx, make(chan error, 1), &fakeProcess{ended: make(chan struct{}), drainTimeouts: make(chan time.Duration, 10)}}
	n.starts <- s
	select {
	case err := <-s.result:
		if err != nil {
			return nil, err
		}
		return s.process, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *fakeLifecycleHost) startTrackedGoroutine(f func()) { n.runningProcesses.Go(f) }
func (n *fakeLifecycleHost) idleTimeout(bulkhead.TenantID) time.Duration {
	return time.Duration(n.idleTimeoutNanos.Load())
}
func (n *fakeLifecycleHost) config() *Config { return &n.cfg }

// lifecycleFixture is the lifecycle of one tenant on a fakeLifecycleHost.
type lifecycleFixture struct {
	*testing.T
	host *fakeLifecycleHost
	*lifecycle
}

// withLifecycle runs f in a synctest bubble and then stops any remaining process.
func withLifecycle(t *testing.T, f func(l lifecycleFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLifecycleHost()
		l := lifecycleFixture{t, n, newLifecycle("acme", n, zap.NewNop())}
		f(l)
		synctest.Wait()
		_, p, _ := l.current()
		l.shutdown(0)
		if p != nil {
			p.(*fakeProcess).exit(nil)
		}
		n.runningProcesses.Wait()
	})
}

// requireState waits until all goroutines are blocked and then checks the state.
func (l lifecycleFixture) requireState(s State) {
	l.Helper()
	synctest.Wait()
	if got, _, _ := l.current(); got != s {
		l.Fatalf("state %s, want %s", got, s)
	}
}

// requireStart returns the start that is in progress, and fails the test if there is none.
func (l lifecycleFixture) requireStart() *pendingWorkerStart {
	l.Helper()
	synctest.Wait()
	select {
	case s := <-l.host.starts:
		return s
	default:
		l.Fatal("no start")
		return nil
	}
}

func (l lifecycleFixture) requireNoStart() {
	l.Helper()
	synctest.Wait()
	if len(l.host.starts) > 0 {
		l.Fatal("unexpected start")
	}
}

// startServing acquires a handle and lets the resulting start succeed.
func (l lifecycleFixture) startServing() (*WorkerHandle, *fakeProcess) {
	l.Helper()
	got := l.acquireAsync(context.Background())
	s := l.requireStart()
	l.Helper()
	s.result <- nil
	a := <-got
	if a.err != nil {
		l.Fatal(a.err)
	}
	return a.handle, s.process
}

type acquireResult struct {
	handle *WorkerHandle
	err    error
}

// acquireAsync calls acquire in a goroutine and returns a channel for the result.
func (l lifecycleFixture) acquireAsync(ctx context.Context) <-chan acquireResult {
	out := make(chan acquireResult, 1)
	go func() {
		handle, err := l.acquire(ctx)
		out <- acquireResult{handle, err}
	}()
	return out
}

// requireRefusalCode fails the test unless a request is refused with code, and returns the error.
func (l lifecycleFixture) requireRefusalCode(code string) *bulkhead.Error {
	l.Helper()
	_, err := l.acquire(context.Background())
	var e *bulkhead.Error
	if !errors.As(err, &e) || string(e.Code) != code {
		l.Fatalf("got %v, want %s", err, code)
	}
	return e
}

func TestFirstRequestStartsTheWorker(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		l.requireState(Hibernating)
		first, second := l.acquireAsync(context.Background()), l.acquireAsync(context.Background())
		s := l.requireStart()
		l.requireState(Starting)
		l.requireNoStart()
		s.result <- nil
		a, b := <-first, <-second
		l.requireState(Serving)
		if a.err != nil || b.err != nil || a.handle.Done() != b.handle.Done() {
			l.Fatalf("%v, %v: want handles on one process", a.err, b.err)
		}
		if st := l.status(); st.InFlight != 2 || st.Counts.Starts != 1 || st.Waiting != 0 {
			l.Fatalf("%+v", st)
		}
	})
}

func TestNumberOfWaitingRequestsIsLimited(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		ctx, cancel := context.WithCancel(context.Background())
		var waiting []<-chan acquireResult
		for range 3 {
			waiting = append(waiting, l.acquireAsync(ctx))
		}
		s := l.requireStart()
		if e := l.requireRefusalCode("worker_starting"); e.RetryAfter <= 0 || e.Status() != 503 {
			l.Fatalf("%+v", e)
		}
		cancel()
		for _, w := range waiting {
			if a := <-w; !errors.Is(a.err, context.Canceled) {
				l.Fatal(a.err)
			}
		}
		s.result <- nil // the worker's start was not canceled, so the next request can use that worker
		l.requireState(Serving)
		if a := <-l.acquireAsync(context.Background()); a.err != nil {
			l.Fatal(a.err)
		}
	})
}

func TestWorkerIsStoppedAfterIdleTimeout(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		handle, p := l.startServing()
		time.Sleep(10 * time.Minute)
		l.requireState(Serving) // the handle prevents hibernation
		handle.Release()
		handle.Release() // the second call has no effect
		time.Sleep(59 * time.Second)
		again := <-l.acquireAsync(context.Background())
		again.handle.Release()
		time.Sleep(59 * time.Second)
		l.requireState(Serving)
		time.Sleep(2 * time.Second)
		l.requireState(Draining)
		if d := <-p.drainTimeouts; d != l.host.cfg.DrainTimeout {
			l.Fatalf("drain timeout %s", d)
		}
		late := l.acquireAsync(context.Background())
		l.requireState(Draining) // the request waits for the exit
		p.exit(nil)
		s := l.requireStart()
		s.result <- nil
		if a := <-late; a.err != nil {
			l.Fatal(a.err)
		}
		if st := l.status(); st.Counts.Crashes != 0 {
			l.Fatalf("%+v", st.Counts)
		}
	})
}

func TestZeroIdleTimeoutKeepsIdleWorkerRunning(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		l.host.idleTimeoutNanos.Store(0)
		handle, _ := l.startServing()
		handle.Release()
		time.Sleep(24 * time.Hour)
		l.requireState(Serving)
		l.host.idleTimeoutNanos.Store(int64(time.Hour)) // enable hibernation while the worker is running
		time.Sleep(2 * time.Hour)
		l.requireState(Draining)
	})
}

func TestWorkerRestartsAtOnceAfterFirstCrash(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		_, p := l.startServing()
		time.Sleep(time.Second)
		p.exit(errors.New("signal 9"))
		l.requireState(Crashed)
		got := l.acquireAsync(context.Background())
		l.requireStart().result <- nil
		if a := <-got; a.err != nil {
			l.Fatal(a.err)
		}
		if st := l.status(); st.Counts.Crashes != 1 || st.LastError != "signal 9" {
			l.Fatalf("%+v", st)
		}
	})
}

func TestCrashedWorkerRestartsWithoutARequest(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		_, p := l.startServing()
		p.exit(errors.New("signal 9"))
		l.requireState(Crashed)
		l.requireNoStart()
		time.Sleep(l.host.cfg.RecoverAfter)
		l.requireStart().result <- nil // the worker is restarted because its journal may hold uncommitted receipts
		l.requireState(Serving)
	})
}

func TestCrashLoopBacksOff(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		_, p := l.startServing()
		pauses := []time.Duration{}
		for len(pauses) < 12 {
			p.exit(errors.New("signal 11"))
			synctest.Wait()
			st := l.status()
			pause := time.Until(st.RetryAt)
			if st.State == BackingOff {
				pauses = append(pauses, pause)
			}
			if st.State == BackingOff && pause > maxWaitForRestart {
				e := l.requireRefusalCode("worker_restarting")
				if e.Kind != bulkhead.Unavailable || e.RetryAfter <= 0 {
					l.Fatalf("%+v", e)
				}
				time.Sleep(pause)
				l.requireState(Crashed)
			}
			got := l.acquireAsync(context.Background())
			// The delay is short, so the request waits instead of failing.
			if st.State == BackingOff && pause <= maxWaitForRestart {
				l.requireNoStart()
				time.Sleep(pause)
			}
			s := l.requireStart()
			s.result <- nil
			if a := <-got; a.err != nil {
				l.Fatal(a.err)
			}
			p = s.process
		}
		if pauses[0] != minBackoff || pauses[11] != maxBackoff {
			l.Fatalf("pauses %v", pauses)
		}
		for i := 1; i < len(pauses); i++ {
			if pauses[i] < pauses[i-1] {
				l.Fatalf("pauses %v", pauses)
			}
		}
		time.Sleep(uptimeToResetBackoff)
		p.exit(errors.New("signal 11"))
		l.requireState(Crashed) // a healthy run has reset the backoff
	})
}

func TestAutomaticRestartsStopAfterRepeatedFailures(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		got := l.acquireAsync(context.Background())
		for i := range l.host.cfg.RecoverAttempts {
			l.requireStart().result <- errors.New("log_damaged")
			if i == 0 {
				<-got
			}
			time.Sleep(time.Minute)
		}
		l.requireStart().result <- errors.New("log_damaged")
		time.Sleep(24 * time.Hour)
		l.requireState(Crashed)
		l.requireNoStart()
		l.acquireAsync(context.Background())
		l.requireStart() // a request still triggers a start
	})
}

func TestStartFailureIsNotCountedAsCrash(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		got := l.acquireAsync(context.Background())
		l.requireStart().result <- errors.New(`worker cannot serve: "low_disk"`)
		a := <-got
		var e *bulkhead.Error
		if !errors.As(a.err, &e) || e.Code != "worker_restarting" || e.Err == nil || e.Err.Error() != `worker cannot serve: "low_disk"` {
			l.Fatalf("%v", a.err)
		}
		st := l.status()
		if st.State != BackingOff || st.Counts.StartFailures != 1 || st.Counts.Crashes != 0 || st.LastError == "" {
			l.Fatalf("%+v", st)
		}
		time.Sleep(minBackoff)
		l.requireState(Crashed)
	})
}
