package tenants

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// requireRefusal fails the test unless a request is refused with the given error.
func (l lifecycleFixture) requireRefusal(want *bulkhead.Error) {
	l.Helper()
	handle, err := l.acquire(l.Context())
	if !errors.Is(err, want) {
		l.Fatalf("%v, %v, want %s", handle, err, want.Code)
	}
}

// When the node may no longer serve a tenant, for example without a lease, the worker is killed whatever its state
// is, and requests are refused until the node may serve again.
func TestWorkerIsKilledWhileNodeMayNotServeTenant(t *testing.T) {
	for name, c := range map[string]struct {
		set  func(*lifecycle, bool)
		code *bulkhead.Error
	}{
		"assigned elsewhere": {(*lifecycle).setAssignedElsewhere, errTenantMoved},
		"no lease":           {(*lifecycle).setLeaseLost, errNoLease},
	} {
		t.Run(name, func(t *testing.T) {
			withLifecycle(t, func(l lifecycleFixture) {
				c.set(l.lifecycle, true) // first case: the worker is hibernating
				l.wake()
				l.requireRefusal(c.code)
				l.requireState(Hibernating)
				c.set(l.lifecycle, false)

				l.wake() // next case: the worker is starting
				s := l.requireStart()
				c.set(l.lifecycle, true)
				l.requireState(Hibernating)
				if s.ctx.Err() == nil {
					t.Error("the start was not canceled")
				}
				if l.backoff.failures != 0 {
					t.Error("a start that was canceled counts as a failure")
				}
				c.set(l.lifecycle, false)

				l.wake() // next case: the worker is serving
				s = l.requireStart()
				s.result <- nil
				l.requireState(Serving)
				c.set(l.lifecycle, true)
				l.requireState(Hibernating)
				if !errors.Is(s.process.exitErr, errKilled) || len(s.process.drainTimeouts) != 0 {
					t.Errorf("ended with %v, asked to drain %d times", s.process.exitErr, len(s.process.drainTimeouts))
				}
				l.requireRefusal(c.code)
				c.set(l.lifecycle, false)

				l.wake() // next case: the worker is draining
				s = l.requireStart()
				s.result <- nil
				l.requireState(Serving)
				time.Sleep(2 * time.Minute) // exceed the idle timeout, so that the worker drains
				l.requireState(Draining)
				c.set(l.lifecycle, true)
				l.requireState(Hibernating)
				c.set(l.lifecycle, false)

				l.wake() // next case: the worker has crashed and its automatic restart is due
				s = l.requireStart()
				s.result <- nil
				l.requireState(Serving)
				s.process.exit(errors.New("crash"))
				l.requireState(Crashed)
				c.set(l.lifecycle, true)
				time.Sleep(time.Minute)
				l.requireState(Crashed)
				l.requireNoStart()
				l.requireRefusal(c.code)
				c.set(l.lifecycle, false)
				l.wake()
				s = l.requireStart()
				s.result <- nil
				l.requireState(Serving)
			})
		})
	}
}

func TestProcessThatBecomesReadyAfterLeaseLossIsKilled(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		l.wake()
		s := l.requireStart()
		l.mu.Lock()
		l.leaseLost = true // set directly, as if canceling the start came too late
		l.mu.Unlock()
		s.result <- nil
		l.requireState(Hibernating)
		if !errors.Is(s.process.exitErr, errKilled) {
			t.Errorf("ended with %v", s.process.exitErr)
		}
	})
}

func TestFencingKillsOnlyWorkersOfOlderEpochs(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		fence := func(epoch bulkhead.Epoch, want State) {
			l.Helper()
			if err := l.killIfEpochOlderThan(l.Context(), epoch); err != nil {
				l.Fatal(err)
			}
			l.requireState(want)
		}

		l.wake()
		start := l.requireStart()
		fence(9, Starting) // the starting process is not killed, because it has no epoch yet
		l.setEpoch(5)
		fence(5, Starting)
		start.result <- nil
		l.requireState(Serving)
		fence(5, Serving)
		fence(6, Hibernating)
		if !errors.Is(start.process.exitErr, errKilled) {
			t.Errorf("exited with %v", start.process.exitErr)
		}

		l.wake()
		start = l.requireStart()
		l.setEpoch(5)
		fence(6, BackingOff)
		if start.ctx.Err() == nil {
			t.Error("the start was not canceled")
		}
	})
}

func TestWorkerIsRestartedGracefullyToEnableJournalReplication(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		_, proc := l.startServing()
		l.restartWithReplication()
		l.requireState(Draining)
		proc.exit(nil)
		l.requireStart().result <- nil
		l.requireState(Serving)
	})
}

func TestMovingTenantToAnotherNodeWaitsUntilNoRequestIsRunning(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		l.wake()
		s := l.requireStart()
		s.result <- nil
		l.requireState(Serving)
		first, err := l.acquire(l.Context())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(l.Context(), time.Minute)
		defer cancel()
		done := make(chan struct{})
		go func() {
			l.stopForMigration(ctx)
			close(done)
		}()
		l.requireState(Serving)
		second, err := l.acquire(l.Context()) // new requests are still served
		if err != nil {
			t.Fatal(err)
		}
		first.Release()
		l.requireState(Serving)
		second.Release()
		l.requireState(Draining)
		l.requireRefusal(errTenantMoving)
		if d := <-s.process.drainTimeouts; d != l.host.cfg.SuspendGrace {
			t.Errorf("grace %v", d)
		}
		s.process.exit(nil)
		<-done
		l.requireState(Hibernating)
		l.requireRefusal(errTenantMoving)
		l.setAssignedElsewhere(true)
		l.requireRefusal(errTenantMoved)
		l.setAssignedElsewhere(false) // the tenant moves back
		l.wake()
		s = l.requireStart()
		s.result <- nil
		l.requireState(Serving)
	})
}

func TestTenantMigrationStopsWorkerAtDeadlineAndServesAgainIfNotCompleted(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		l.wake()
		s := l.requireStart()
		s.result <- nil
		l.requireState(Serving)
		handle, err := l.acquire(l.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer handle.Release()
		ctx, cancel := context.WithTimeout(l.Context(), time.Minute)
		defer cancel()
		start, done := time.Now(), make(chan struct{})
		go func() {
			l.stopForMigration(ctx)
			close(done)
		}()
		<-s.process.drainTimeouts
		if took := time.Since(start); took != time.Minute {
			t.Errorf("drained after %v", took)
		}
		s.process.exit(nil)
		<-done
		l.requireRefusal(errTenantMoving)
		time.Sleep(tenantMigrationTimeout)
		l.wake()
		l.requireStart().result <- nil
		l.requireState(Serving)
	})
}

func TestStoppingWorkerForMigrationDoesNotHangIfItCrashes(t *testing.T) {
	withLifecycle(t, func(l lifecycleFixture) {
		l.wake()
		s := l.requireStart()
		s.result <- nil
		l.requireState(Serving)
		handle, err := l.acquire(l.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer handle.Release()
		start, done := time.Now(), make(chan struct{})
		ctx, cancel := context.WithTimeout(l.Context(), time.Hour)
		defer cancel()
		go func() {
			l.stopForMigration(ctx)
			close(done)
		}()
		l.requireState(Serving)
		s.process.exit(errors.New("crash"))
		<-done
		if took := time.Since(start); took != 0 {
			t.Errorf("took %v", took)
		}
		l.requireRefusal(errTenantMoving)
	})
}
