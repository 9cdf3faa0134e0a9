package tenants

import (
	"context"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"

	"go.uber.org/zap"
)

// tenantMigrationTimeout is how long requests are refused after Manager.Release. If the tenant is still assigned
// to this node then, the move has failed and the tenant is served here again.
const tenantMigrationTimeout = 10 * time.Second

// drainLocked tells the process, if there is one, to exit within timeout. It cancels a start.
func (l *lifecycle) drainLocked(timeout time.Duration) {
	switch l.state {
	case Serving:
		l.stopTimerLocked()
		l.transitionLocked(Draining, zap.Duration("timeout", timeout), zap.Int("in_flight", l.instance.openHandles))
		l.instance.process.drain(timeout)
	case Draining:
		l.instance.process.drain(timeout)
	case Starting:
		l.cancelStart()
	}
}

// killLocked kills the process, if there is one. It cancels a start.
func (l *lifecycle) killLocked() {
	switch l.state {
	case Serving:
		l.stopTimerLocked()
		l.transitionLocked(Draining, zap.Bool("killed", true), zap.Int("in_flight", l.instance.openHandles))
		l.instance.process.kill()
	case Draining:
		l.instance.process.kill()
	case Starting:
		l.cancelStart()
	}
}

// waitForExit returns when the tenant has no process, or with an error when ctx ends.
func (l *lifecycle) waitForExit(ctx context.Context) error {
	return l.waitWhile(ctx, l.hasProcessLocked)
}

// waitWhile calls condition with l.mu held, at once and after every transition, until it returns
// false. It returns an error if ctx ends first.
func (l *lifecycle) waitWhile(ctx context.Context, condition func() bool) error {
	for {
		l.mu.Lock()
		keepWaiting := condition()
		changed := l.changed
		l.mu.Unlock()
		if !keepWaiting {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for the worker to exit: %w", ctx.Err())
		}
	}
}

// hibernate drains the process with the usual timeout and waits until no process is left. A process
// that is starting is drained once it is ready.
func (l *lifecycle) hibernate(ctx context.Context) error {
	return l.waitWhile(ctx, func() bool {
		if l.state == Serving {
			l.drainLocked(l.host.config().DrainTimeout)
		}
		return l.hasProcessLocked()
	})
}

// shutdown drains the process within timeout and prevents further starts.
func (l *lifecycle) shutdown(timeout time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shuttingDown = true
	l.stopTimerLocked()
	l.drainLocked(timeout)
}

// setSuspended records whether an operator has suspended the tenant. A suspension drains the process.
func (l *lifecycle) setSuspended(suspended bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.suspended == suspended {
		return
	}
	l.suspended = suspended

	switch {
	case suspended && l.hasProcessLocked():
		l.drainLocked(l.host.config().SuspendGrace)
	case suspended:
		l.stopTimerLocked()
		l.transitionLocked(Suspended)
	case l.state == Suspended:
		l.transitionLocked(Hibernating)
	}
}

func (l *lifecycle) isSuspended() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.suspended
}

// setAssignedElsewhere records whether the tenant is no longer assigned to this node. If so, it kills
// the worker process, because the replicas would no longer acknowledge its journal writes.
func (l *lifecycle) setAssignedElsewhere(elsewhere bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.assignedElsewhere == elsewhere {
		return
	}
	l.assignedElsewhere = elsewhere
	l.refuseForMigrationUntil = time.Time{}
	if elsewhere {
		l.killLocked()
	}
}

// setLeaseLost records whether the node has lost its lease. If so, it kills the process.
func (l *lifecycle) setLeaseLost(lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lost && !l.leaseLost {
		l.killLocked()
	}
	l.leaseLost = lost
}

// setErased records whether the tenant's data is being destroyed. If so, it kills the process, so that
// nothing more is written.
func (l *lifecycle) setErased(erased bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if erased && !l.tenantBeingErased {
		l.killLocked()
	}
	l.tenantBeingErased = erased
}

// restartAfterSnapshotRestore replaces the process after an older state was restored, because the ledger would
// reject the receipts of its epoch.
func (l *lifecycle) restartAfterSnapshotRestore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hasProcessLocked() {
		l.restartAfterExit = true
		l.killLocked()
	}
}

// restartWithReplication replaces a process that does not replicate its journal, because it was started
// while the cluster had a single member. Running requests may finish first.
func (l *lifecycle) restartWithReplication() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == Serving && !l.instance.process.info().replicated {
		l.restartAfterExit = true
		l.drainLocked(l.host.config().DrainTimeout)
	}
}

// killIfEpochOlderThan kills the process if its epoch is older than epoch, and waits until it has exited. A process
// that has not begun an epoch is spared: its epoch will be newer, or will be refused.
func (l *lifecycle) killIfEpochOlderThan(ctx context.Context, epoch bulkhead.Epoch) error {
	return l.waitWhile(ctx, func() bool {
		isOlder := l.hasProcessLocked() && l.epoch != 0 && l.epoch < epoch
		if isOlder {
			l.killLocked() // repeated after each transition, because a canceled start may still succeed
		}
		return isOlder
	})
}

// stopForMigration stops the process so that the tenant can move to another node. It keeps serving until no
// request is running or ctx ends. From then on new requests are refused, and running ones get the
// grace period of a suspension. stopForMigration returns when the process has exited.
func (l *lifecycle) stopForMigration(ctx context.Context) {
	for {
		retry := l.tryStopForMigration(ctx.Err() != nil)
		if retry == nil {
			break
		}
		select {
		case <-retry:
		case <-ctx.Done():
		}
	}
	_ = l.waitForExit(context.Background()) // needs no timeout, because the worker is killed after its grace period
}

// tryStopForMigration begins to stop the process and returns nil, if no request is running or force is set.
// Otherwise it returns a channel that is closed when the caller should try again.
func (l *lifecycle) tryStopForMigration(force bool) (retry <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !force && l.state == Starting {
		return l.changed
	}
	if !force && l.state == Serving && l.instance.openHandles > 0 {
		if l.becameIdle == nil {
			l.becameIdle = make(chan struct{})
		}
		return l.becameIdle
	}

	l.refuseForMigrationUntil = time.Now().Add(tenantMigrationTimeout)
	l.drainLocked(l.host.config().SuspendGrace)
	return nil
}
