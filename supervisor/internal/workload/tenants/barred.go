package tenants

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// Errors of a node that may not run the tenant's worker now. The client may succeed at
// another node, or here a little later.
var (
	errMoved = &bulkhead.Error{
		Kind: bulkhead.Unavailable, Code: bulkhead.CodeTenantMoved,
		Message: "The tenant is served by another node. Try again.", RetryAfter: time.Second,
	}
	errMoving = &bulkhead.Error{
		Kind: bulkhead.Unavailable, Code: bulkhead.CodeTenantMoving,
		Message: "The tenant is moving to another node. Try again.", RetryAfter: time.Second,
	}
	errNoLease = &bulkhead.Error{
		Kind: bulkhead.Unavailable, Code: bulkhead.CodeNoLease,
		Message: "This node is cut off from its cluster. Try again.", RetryAfter: time.Second,
	}
)

var errErased = bulkhead.NewError(bulkhead.CodeTenantErased, "The tenant's data is being destroyed.")

// moveTime is how long requests are refused after Release. If the tenant is still
// assigned to this node then, the move has failed and the tenant is served here again.
const moveTime = 10 * time.Second

// barred returns the reason why no process of the tenant may serve here, or nil. t.mu
// is held.
func (t *tenant) barred() error {
	switch {
	case t.closing:
		return errClosing
	case t.erased:
		return errErased
	case t.suspended:
		return errSuspended
	case t.away:
		return errMoved
	case t.frozen:
		return errNoLease
	case time.Now().Before(t.moving):
		return errMoving
	}
	return nil
}

// setAway records whether the tenant is assigned to another node. If so, it kills the
// process here, because nobody confirms its records any more.
func (t *tenant) setAway(away bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.away == away {
		return
	}
	t.away, t.moving = away, time.Time{}
	if away {
		t.killLocked()
	}
}

// setFrozen records whether the node has lost its lease. If so, it kills the process.
func (t *tenant) setFrozen(frozen bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.frozen == frozen {
		return
	}
	if t.frozen = frozen; frozen {
		t.killLocked()
	}
}

// setErased records whether the tenant's data is being destroyed. If so, it kills the
// process, so that nothing more is written.
func (t *tenant) setErased(erased bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.erased == erased {
		return
	}
	if t.erased = erased; erased {
		t.killLocked()
	}
}

// rewind replaces the tenant's process after an older state was restored. The receipts
// of the old process would not be booked any more.
func (t *tenant) rewind() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.alive() {
		t.again = true
		t.killLocked()
	}
}

// restartReplicated replaces a process that does not replicate its journal, because it was started
// while the cluster had a single member. Running requests may finish first.
func (t *tenant) restartReplicated() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Serving && !t.run.process.info().replicated {
		t.again = true
		t.drain(t.owner.config().DrainTimeout)
	}
}

// fence kills the tenant's process if its epoch is older than epoch.
func (t *tenant) fence(epoch bulkhead.Epoch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.epoch != 0 && t.epoch < epoch {
		t.killLocked()
	}
}

// old reports whether a process with an older epoch than epoch is left. The channel is
// closed at the next transition.
func (t *tenant) old(epoch bulkhead.Epoch) (<-chan struct{}, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed, t.alive() && t.epoch != 0 && t.epoch < epoch
}

// left reports whether any process is left. The channel is closed at the next
// transition.
func (t *tenant) left() (<-chan struct{}, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed, t.alive()
}

// alive reports whether a process is starting, serving or draining. t.mu is held.
func (t *tenant) alive() bool {
	return t.state == Starting || t.state == Serving || t.state == Draining
}

// killLocked kills the process. The caller holds t.mu.
func (t *tenant) killLocked() {
	switch t.state {
	case Serving:
		t.stopTimer()
		t.transition(Draining, zap.Bool("killed", true), zap.Int("leases", t.run.leases))
		t.run.process.kill()
	case Draining:
		t.run.process.kill()
	case Starting:
		t.callOff()
	}
}

// began records the epoch of the process that is starting.
func (t *tenant) began(epoch bulkhead.Epoch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.epoch = epoch
}

// vacate ends the tenant's process so that the tenant can move to another node. It
// waits until no request is running, at most until ctx ends. Only then are new requests
// refused, and running ones get the grace period of a suspension. It returns when the
// process is gone.
func (t *tenant) vacate(ctx context.Context) {
	for {
		idle, settled := t.tryVacate(ctx.Err() != nil)
		if settled {
			break
		}
		select {
		case <-idle:
		case <-ctx.Done():
		}
	}
	for {
		changed, alive := t.left()
		if !alive {
			return
		}
		<-changed // ends at the latest with the drain's deadline
	}
}

// tryVacate begins to end the process if no request is running, or if now is true.
// Otherwise settled is false, and wait is closed when the caller should try again.
func (t *tenant) tryVacate(now bool) (wait <-chan struct{}, settled bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	busy := t.state == Starting || t.state == Serving && t.run.leases > 0
	if busy && !now {
		if t.state == Starting {
			return t.changed, false
		}
		if t.idle == nil {
			t.idle = make(chan struct{})
		}
		return t.idle, false
	}
	t.moving = time.Now().Add(moveTime)
	switch t.state {
	case Serving:
		t.drain(t.owner.config().SuspendGrace)
	case Draining:
		t.run.process.drain(t.owner.config().SuspendGrace)
	case Starting:
		t.callOff()
	}
	return nil, true
}
