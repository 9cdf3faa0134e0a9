package tenants

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

func TestSuspensionStopsWorkerInEveryState(t *testing.T) {
	serving := func(l lifecycleFixture) *fakeProcess { _, p := l.startServing(); return p }
	for name, c := range map[string]struct {
		before func(l lifecycleFixture) *fakeProcess // brings the lifecycle into the state under test
		then   State                                 // expected state right after the suspension
	}{
		"hibernating": {func(lifecycleFixture) *fakeProcess { return nil }, Suspended},
		"starting": {func(l lifecycleFixture) *fakeProcess {
			l.acquireAsync(context.Background())
			l.requireStart()
			return nil
		}, Suspended},
		"serving": {serving, Draining},
		"draining": {func(l lifecycleFixture) *fakeProcess {
			_, p := l.startServing()
			l.mu.Lock()
			l.drainLocked(time.Hour)
			l.mu.Unlock()
			<-p.drainTimeouts
			return p
		}, Draining},
		"crashed": {func(l lifecycleFixture) *fakeProcess {
			serving(l).exit(errors.New("signal 9"))
			synctest.Wait()
			return nil
		}, Suspended},
		"backing off": {func(l lifecycleFixture) *fakeProcess {
			l.acquireAsync(context.Background())
			l.requireStart().result <- errors.New("no")
			synctest.Wait()
			return nil
		}, Suspended},
	} {
		t.Run(name, func(t *testing.T) {
			withLifecycle(t, func(l lifecycleFixture) {
				p := c.before(l)
				l.setSuspended(true)
				l.setSuspended(true)
				l.requireState(c.then)
				if e := l.requireRefusalCode("tenant_suspended"); e.Kind != bulkhead.PermissionDenied {
					l.Fatalf("%+v", e)
				}
				if p != nil {
					if d := <-p.drainTimeouts; d != l.host.cfg.SuspendGrace {
						l.Fatalf("grace %s", d)
					}
					p.exit(nil)
				}
				time.Sleep(time.Hour) // no timer may start the suspended worker
				l.requireState(Suspended)
				l.requireNoStart()
				l.setSuspended(false)
				l.requireState(Hibernating)
				l.startServing()
			})
		})
	}
}

func TestRequestAfterTenantIsUnsuspendedWaitsForOldWorkerToExit(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		_, p := l.startServing()
		l.setSuspended(true)
		l.setSuspended(false)
		got := l.acquireAsync(context.Background())
		l.requireState(Draining)
		p.exit(nil)
		l.requireStart().result <- nil
		if a := <-got; a.err != nil {
			l.Fatal(a.err)
		}
	})
}

func TestShutdownDrainsWorkerAndRefusesRequests(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		_, p := l.startServing()
		l.shutdown(5 * time.Second)
		if d := <-p.drainTimeouts; d != 5*time.Second {
			l.Fatalf("timeout %s", d)
		}
		l.requireRefusalCode("shutting_down")
		p.exit(errors.New("did not drain"))
		l.requireState(Hibernating)
	})
	withLifecycle(t, func(l lifecycleFixture) {
		got := l.acquireAsync(context.Background())
		l.requireStart()
		l.shutdown(0)
		l.requireState(Hibernating)
		if a := <-got; a.err == nil {
			l.Fatal("got a handle during shutdown")
		}
	})
}

func TestReleasingHandleOfExitedWorkerDoesNotAffectItsReplacement(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		old, p := l.startServing()
		p.exit(errors.New("signal 9"))
		l.requireState(Crashed)
		_, _ = l.startServing()
		old.Release()
		if st := l.status(); st.InFlight != 1 {
			l.Fatalf("in flight %d, want the one of the new process", st.InFlight)
		}
	})
}

func TestRestartDelayDoublesUpToMaximum(t *testing.T) {
	var r restartBackoff
	for i, c := range []struct {
		ran, want time.Duration
	}{
		{0, 0}, {0, minBackoff}, {0, 2 * minBackoff}, {0, 4 * minBackoff},
		// The worker ran longer than the previous restart delay, so the delay does not grow.
		{time.Second, 4 * minBackoff},
		{uptimeToResetBackoff, 0},
	} {
		if got := r.recordCrash(c.ran); got != c.want {
			t.Errorf("crash %d: %s, want %s", i, got, c.want)
		}
	}
	for range 100 {
		r.recordStartFailure()
	}
	if got := r.recordStartFailure(); got != maxBackoff {
		t.Errorf("after many failures: %s", got)
	}
	r.reset()
	if got := r.recordStartFailure(); got != minBackoff {
		t.Errorf("first failure: %s", got)
	}
}

func TestInvalidStateTransitionPanics(t *testing.T) {
	for from, tos := range allowedTransitions {
		for _, to := range tos {
			if _, ok := allowedTransitions[to]; !ok || from == to {
				t.Errorf("%s -> %s leads nowhere", from, to)
			}
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("hibernating -> serving did not panic")
		}
	}()
	l := newLifecycle("acme", newFakeLifecycleHost(), zap.NewNop())
	l.transitionLocked(Serving)
}
