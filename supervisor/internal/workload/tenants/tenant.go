package tenants

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
)

// process is a worker that is ready to serve.
type process interface {
	// done returns a channel that is closed when the process has ended completely.
	done() <-chan struct{}
	// err returns why the process ended. It is valid after done is closed, and nil if
	// the process ended as requested with all work done.
	err() error
	// drain tells the process to end within timeout, and soon after that makes it end.
	// A later call can only shorten the timeout.
	drain(timeout time.Duration)
	// kill ends the process at once.
	kill()
	// sync makes the process check the tenant's policy in the cluster's state.
	sync()
	// applied returns the revision of the policy that the process enforces, and a
	// channel that is closed when the revision grows.
	applied() (rev uint64, grown <-chan struct{})
	// charge puts held time on the tenant's books and returns when that is durable. An
	// error says that it may not be.
	charge(ctx context.Context, h control.SliceUsage) error
	// info returns the facts that Status shows.
	info() processInfo
}

// errWaiting is returned if too many requests wait for a tenant that is starting.
var errWaiting = &bulkhead.Error{
	Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerStarting,
	Message: "The tenant is starting and too many requests wait for it. Try again.", RetryAfter: time.Second,
}

var errSuspended = bulkhead.NewError(bulkhead.CodeTenantSuspended, "The tenant is suspended.")

var errClosing = &bulkhead.Error{
	Kind: bulkhead.Unavailable, Code: bulkhead.CodeShuttingDown, Message: "The gateway is shutting down. Try again.", RetryAfter: time.Second,
}

// tenant is the life cycle of one tenant's worker on this node. It has a method for
// each event, which locks mu first. Timers and the process only call these methods.
type tenant struct {
	id    bulkhead.TenantID
	owner environment
	log   *zap.Logger

	mu      sync.Mutex
	state   State
	since   time.Time
	changed chan struct{} // closed and replaced by every transition

	run       *run   // Serving, Draining
	callOff   func() // Starting: ends the attempt
	startedAt time.Time
	timer     *time.Timer // idle (Serving), pause (BackingOff), recovery (Crashed)

	waiting   int
	suspended bool // by an operator; state becomes Suspended when the process is gone
	closing   bool
	away      bool           // assigned to another node
	frozen    bool           // this node has no lease
	erased    bool           // its data is being destroyed
	moving    time.Time      // requests are refused until this time, because the tenant is about to move
	again     bool           // start a new process when this one is gone, because an older state was restored
	idle      chan struct{}  // closed when the last lease ends; nil while nobody waits for that
	epoch     bulkhead.Epoch // of the process that runs or starts; 0 = it has begun none
	restarts  restarts
	retryAt   time.Time     // BackingOff
	brief     bool          // BackingOff: requests wait for the end of the pause
	lastErr   string        // of the last failure
	lost      bulkhead.Code // if it was one that a person must mend; see lostLog
	counts    Counts
	held      map[string]time.Duration // see Status
}

// run is one process and the leases on it.
type run struct {
	process   process
	leases    int       // guarded by tenant.mu
	idleSince time.Time // when leases fell to 0
	flushedAt time.Time // when the last flush began that the process answered
	flushed   uint64    // its answer
	hungAt    time.Time // when a flush last timed out
}

// environment is the part of the Manager that a tenant's life cycle needs.
type environment interface {
	// start starts a process and returns it when it serves.
	start(ctx context.Context, id bulkhead.TenantID) (process, error)
	// spawn runs f in a goroutine that Close waits for.
	spawn(f func())
	// idleTimeout returns how long a tenant's worker may be without a lease; 0 = for
	// ever.
	idleTimeout(id bulkhead.TenantID) time.Duration
	config() *Config
}

func newTenant(id bulkhead.TenantID, owner environment, log *zap.Logger) *tenant {
	return &tenant{
		id: id, owner: owner, log: log.With(zap.String("tenant", string(id))),
		state: Hibernating, since: time.Now(), changed: make(chan struct{}), held: map[string]time.Duration{},
	}
}

// want returns a lease if the process serves, or an error if the request is refused.
// Otherwise it starts a process if necessary, and returns a channel. The caller should
// call want again when the channel is closed.
func (t *tenant) want() (*WorkerHandle, <-chan struct{}, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.barred(); err != nil {
		return nil, nil, err
	}
	switch t.state {
	case Serving:
		t.run.leases++
		return &WorkerHandle{tenant: t, run: t.run}, nil, nil
	case Hibernating, Crashed:
		t.begin()
	case BackingOff:
		if !t.brief {
			return nil, nil, t.unavailable()
		}
	case Starting, Draining:
	}
	return nil, t.changed, nil
}

// unavailable returns the error for a request during the pause after a failure. It
// tells the client when to try again, and the operator what failed.
func (t *tenant) unavailable() error {
	if t.lost != "" {
		return &bulkhead.Error{
			Kind: bulkhead.Unavailable, Code: t.lost, Message: "The tenant's log cannot be used. Its operator has to act.",
			RetryAfter: time.Minute, Err: errors.New(t.lastErr),
		}
	}
	return &bulkhead.Error{
		Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerRestarting,
		Message:    "The tenant's worker failed and restarts after a pause. Try again.",
		RetryAfter: max(time.Until(t.retryAt), minBackoff), Err: errors.New(t.lastErr),
	}
}

// begin starts a process. t.mu is held.
func (t *tenant) begin() {
	t.stopTimer()
	t.transition(Starting)
	ctx, cancel := context.WithCancel(context.Background())
	t.callOff = cancel
	t.startedAt, t.epoch, t.again = time.Now(), 0, false
	t.counts.Starts++
	t.owner.spawn(func() {
		defer cancel()
		t.live(ctx)
	})
}

// live starts one process and returns when that has ended.
func (t *tenant) live(ctx context.Context) {
	p, err := t.owner.start(ctx, t.id)
	if err != nil {
		t.startFailed(err)
		return
	}
	t.ready(p)
	<-p.done()
	t.exited(p.err())
}

// ready records that the process serves. It ends the process at once if that may no
// longer run here.
func (t *tenant) ready(p process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.run = &run{process: p, idleSince: time.Now()}
	t.transition(Serving, zap.Duration("took", time.Since(t.startedAt)))
	t.startedAt = time.Now()
	switch {
	case t.away || t.frozen || t.erased:
		t.killLocked()
		return
	case t.barred() != nil:
		t.drain(t.owner.config().SuspendGrace)
		return
	}
	t.armIdle(t.owner.idleTimeout(t.id))
}

// wake starts the worker without a request, because the worker has work of its own,
// such as receipts that are not booked.
func (t *tenant) wake() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if (t.state == Hibernating || t.state == Crashed) && t.barred() == nil {
		t.begin()
	}
}

// release ends one lease on r.
func (t *tenant) release(r *run) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.leases--; r.leases == 0 {
		r.idleSince = time.Now()
		if t.idle != nil && t.run == r {
			close(t.idle)
			t.idle = nil
		}
	}
}

// idleElapsed drains the worker if it had no lease for the idle timeout. Otherwise it
// sets the idle timer again for the remaining time. Leases do not touch the timer,
// which keeps them cheap.
func (t *tenant) idleElapsed(r *run) {
	timeout := t.owner.idleTimeout(t.id)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state != Serving || t.run != r {
		return
	}
	if timeout > 0 && r.leases == 0 && t.waiting == 0 {
		left := timeout - time.Since(r.idleSince)
		if left <= 0 {
			t.drain(t.owner.config().DrainTimeout)
			return
		}
		timeout = left
	}
	t.armIdle(timeout)
}

// armIdle sets the idle timer. A d of 0 means that the tenant never hibernates; the
// timer then checks again after a minute, because that setting may change. t.mu is
// held.
func (t *tenant) armIdle(d time.Duration) {
	if d <= 0 {
		d = time.Minute
	}
	r := t.run
	t.timer = time.AfterFunc(d, func() { t.idleElapsed(r) })
}

// drain tells a serving process to end. t.mu is held.
func (t *tenant) drain(timeout time.Duration) {
	t.stopTimer()
	t.transition(Draining, zap.Duration("timeout", timeout), zap.Int("leases", t.run.leases))
	t.run.process.drain(timeout)
}

// setSuspended records whether an operator has suspended the tenant. If so, it ends the
// process.
func (t *tenant) setSuspended(suspended bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.suspended == suspended {
		return
	}
	t.suspended = suspended
	if !suspended {
		if t.state == Suspended {
			t.transition(Hibernating)
		}
		return
	}
	switch t.state {
	case Serving:
		t.drain(t.owner.config().SuspendGrace)
	case Draining:
		t.run.process.drain(t.owner.config().SuspendGrace)
	case Starting:
		t.callOff()
	default:
		t.stopTimer()
		t.transition(Suspended)
	}
}

// shutdown drains the process within timeout and lets no new one start, because the
// supervisor ends.
func (t *tenant) shutdown(timeout time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closing = true
	switch t.state {
	case Serving:
		t.drain(timeout)
	case Draining:
		t.run.process.drain(timeout)
	case Starting:
		t.callOff()
	default:
		t.stopTimer()
	}
}

func (t *tenant) stopTimer() {
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

// current returns the state, the process that serves or drains, or nil, and a channel
// that is closed at the next transition.
func (t *tenant) current() (State, process, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.run == nil {
		return t.state, nil, t.changed
	}
	return t.state, t.run.process, t.changed
}

func (t *tenant) isSuspended() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.suspended
}

// acquire waits until the worker serves and returns a lease on it. It returns an error
// if the request is refused or if ctx ends.
func (t *tenant) acquire(ctx context.Context) (*WorkerHandle, error) {
	lease, wait, err := t.want()
	if lease != nil || err != nil {
		return lease, err
	}
	if !t.queue(1) {
		return nil, errWaiting
	}
	defer t.queue(-1)
	for {
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the worker of %s: %w", t.id, ctx.Err())
		}
		if lease, wait, err = t.want(); lease != nil || err != nil {
			return lease, err
		}
	}
}

// queue adds n to the number of waiting requests. It returns false if there would be
// more than MaxWaiting.
func (t *tenant) queue(n int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting+n > t.owner.config().MaxWaiting {
		return false
	}
	t.waiting += n
	return true
}
