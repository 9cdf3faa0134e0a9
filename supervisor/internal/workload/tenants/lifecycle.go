package tenants

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
)

// State is the state of a tenant's worker. The log and the admin API use the same names.
//
//	            request                ready              idle, suspend, shutdown
//	hibernating -------> starting ---------------> serving -----------------------> draining
//	     ^                |    ^                      |                                |
//	     |         failure|    |request, recovery     |crash                           |
//	     |                v    |                      |                                |
//	     |      backing_off -> crashed <--------------+ (via backing_off if repeated)  |
//	     |                                                                             |
//	     +------------------------------------ exit -----------------------------------+
//
// Suspending the tenant leads from every state to suspended once no process is left, and resuming it
// leads to hibernating. A canceled start also leads to hibernating.
type State string

// The states of a worker.
const (
	Hibernating State = "hibernating" // there is no process; the next request starts one
	Starting    State = "starting"    // the process is not ready yet; requests wait
	Serving     State = "serving"     // the process accepts requests
	Draining    State = "draining"    // the process was told to exit; new requests wait for its successor
	Crashed     State = "crashed"     // the process exited unexpectedly; the next request starts one at once
	BackingOff  State = "backing_off" // restarts are delayed; requests wait, or are refused if the delay is long
	Suspended   State = "suspended"   // an operator has suspended the tenant; requests are refused
)

// allowedTransitions lists the states that may follow each state.
var allowedTransitions = map[State][]State{
	Hibernating: {Starting, Suspended},
	Starting:    {Serving, BackingOff, Hibernating, Suspended},
	Serving:     {Draining, Crashed, BackingOff},
	Draining:    {Hibernating, Suspended},
	Crashed:     {Starting, Suspended},
	BackingOff:  {Crashed, Suspended},
	Suspended:   {Hibernating},
}

// process is a worker process that has become ready, as the lifecycle sees it.
type process interface {
	// done returns a channel that is closed when the process has exited and is cleaned up.
	done() <-chan struct{}
	// err returns why the process exited, or nil if it drained as requested. Call it after done is closed.
	err() error
	// drain tells the process to exit within timeout, and kills it soon after that. A later call can
	// only shorten the timeout.
	drain(timeout time.Duration)
	// kill ends the process at once.
	kill()
	// notifyChanged makes the process check the replicated state for a new tenant configuration.
	notifyChanged()
	// appliedRev returns the revision of the configuration that the process enforces, and a channel
	// that is closed when the process applies the next one.
	appliedRev() (rev uint64, changed <-chan struct{})
	// charge records slice usage in the tenant's journal and returns when it is durable. After an
	// error, the usage may or may not be recorded.
	charge(ctx context.Context, usage control.SliceUsage) error
	// info returns a description of the process.
	info() processInfo
}

// lifecycleHost is the part of the Manager that the state machine of a tenant's worker (type lifecycle) needs.
type lifecycleHost interface {
	// start starts a process and returns it when it is ready.
	start(ctx context.Context, id bulkhead.TenantID) (process, error)
	// startTrackedGoroutine runs f in a goroutine that Manager.Close waits for.
	startTrackedGoroutine(f func())
	// idleTimeout returns how long the tenant's worker may be idle before it hibernates; 0 means forever.
	idleTimeout(id bulkhead.TenantID) time.Duration
	// config returns the Manager's configuration.
	config() *Config
}

// lifecycle is the state machine of one tenant's worker on this node. Each event is a method that
// locks mu. Methods whose name ends in Locked require the caller to hold mu.
type lifecycle struct {
	id   bulkhead.TenantID
	host lifecycleHost
	log  *zap.Logger

	mu         sync.Mutex
	state      State
	stateSince time.Time     // time of the last transition
	changed    chan struct{} // closed and replaced at every transition

	instance    *workerInstance // the current process while Serving or Draining, otherwise nil
	cancelStart func()          // cancels the start while Starting
	// In the state Starting, the time at which the start began; afterwards, the time at which the process became
	// ready.
	startedAt        time.Time
	epoch            bulkhead.Epoch // epoch of the current or starting process; 0 until it has begun one
	timer            *time.Timer    // idle timer while Serving, backoff while BackingOff, recovery while Crashed
	waitingRequests  int            // number of requests that wait for the process
	becameIdle       chan struct{}  // closed when the last handle is released; nil unless stopForMigration waits for that
	restartAfterExit bool           // start a new process as soon as the draining one has exited

	// Reasons why the tenant may not be served here; see refusalReasonLocked.
	suspended               bool      // an operator has suspended the tenant
	shuttingDown            bool      // the supervisor is stopping
	assignedElsewhere       bool      // the tenant is not assigned to this node
	leaseLost               bool      // this node has no lease
	tenantBeingErased       bool      // the tenant's data is being destroyed
	refuseForMigrationUntil time.Time // requests are refused until this time, because the tenant is about to move

	// The following fields track crashes and failed starts of the worker.
	backoff                    restartBackoff
	retryAt                    time.Time     // end of the delay while BackingOff
	queueRequestsDuringBackoff bool          // while BackingOff: the delay is short, so requests wait instead of failing
	lastErr                    string        // text of the last failure
	permanentErrCode           bulkhead.Code // code of the last failure if only an operator can fix it, otherwise empty

	counts Counts
	// Total GPU slice time billed since the supervisor started; see Status.SliceTime.
	billedGPUSliceTime map[string]time.Duration
}

// workerInstance is one worker process of a tenant, with its count of open handles and the result of its last usage
// flush. The fields are guarded by lifecycle.mu.
type workerInstance struct {
	process     process
	openHandles int       // number of WorkerHandles that are not released
	idleSince   time.Time // when openHandles last dropped to 0

	usageFlushedAt        time.Time // when the last successful flush began
	lastFlushedReceiptSeq uint64    // sequence number of the last usage receipt as of the last successful flush
	flushTimedOutAt       time.Time // when a flush last timed out
}

func newLifecycle(id bulkhead.TenantID, host lifecycleHost, log *zap.Logger) *lifecycle {
	return &lifecycle{
		id:                 id,
		host:               host,
		log:                log.With(zap.String("tenant", string(id))),
		state:              Hibernating,
		stateSince:         time.Now(),
		changed:            make(chan struct{}),
		billedGPUSliceTime: map[string]time.Duration{},
	}
}

// transitionLocked is the only function that changes the state. It panics if allowedTransitions does not
// allow the change.
func (l *lifecycle) transitionLocked(to State, fields ...zap.Field) {
	if !slices.Contains(allowedTransitions[l.state], to) {
		panic("internal error: tenant " + string(l.id) + ": " + string(l.state) + " -> " + string(to))
	}
	fields = append(fields, zap.String("from", string(l.state)), zap.String("state", string(to)))
	if to == Crashed || to == BackingOff {
		l.log.Warn("worker state", fields...)
	} else {
		l.log.Info("worker state", fields...)
	}

	l.state, l.stateSince = to, time.Now()
	close(l.changed)
	l.changed = make(chan struct{})
}

// current returns the state, the process if it is serving or draining, and a channel that is closed
// at the next transition.
func (l *lifecycle) current() (State, process, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.instance == nil {
		return l.state, nil, l.changed
	}
	return l.state, l.instance.process, l.changed
}

// hasProcessLocked reports whether a process is starting, serving or draining.
func (l *lifecycle) hasProcessLocked() bool {
	return l.state == Starting || l.state == Serving || l.state == Draining
}

// wake starts the worker without a request, because it has work to do, such as sending receipts.
func (l *lifecycle) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	stopped := l.state == Hibernating || l.state == Crashed
	if stopped && l.refusalReasonLocked() == nil {
		l.startLocked()
	}
}

// startLocked starts a process in the background.
func (l *lifecycle) startLocked() {
	l.stopTimerLocked()
	l.transitionLocked(Starting)
	ctx, cancel := context.WithCancel(context.Background())
	l.cancelStart = cancel
	l.startedAt = time.Now()
	l.epoch = 0
	l.restartAfterExit = false
	l.counts.Starts++
	l.host.startTrackedGoroutine(func() {
		defer cancel()
		l.runProcess(ctx)
	})
}

// runProcess starts one process and returns when it has exited.
func (l *lifecycle) runProcess(ctx context.Context) {
	proc, err := l.host.start(ctx, l.id)
	if err != nil {
		l.onStartFailed(err)
		return
	}
	l.onReady(proc)
	<-proc.done()
	l.onExit(proc.err())
}

// setEpoch records the epoch of the starting process, the fencing number that distinguishes it from the
// tenant's earlier processes.
func (l *lifecycle) setEpoch(epoch bulkhead.Epoch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epoch = epoch
}

// onReady records that the process is ready. It stops the process at once if the tenant may no
// longer be served here.
func (l *lifecycle) onReady(proc process) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.instance = &workerInstance{process: proc, idleSince: time.Now()}
	l.transitionLocked(Serving, zap.Duration("took", time.Since(l.startedAt)))
	l.startedAt = time.Now()

	switch {
	case l.assignedElsewhere || l.leaseLost || l.tenantBeingErased:
		l.killLocked()
	case l.refusalReasonLocked() != nil:
		l.drainLocked(l.host.config().SuspendGrace)
	default:
		l.setIdleTimerLocked(l.host.idleTimeout(l.id))
	}
}

// onExit records that the process has exited. err is nil if it drained as requested.
func (l *lifecycle) onExit(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopTimerLocked()
	l.instance = nil
	l.notifyIdleLocked()

	switch l.state {
	case Serving:
		l.onCrashLocked(err)
	case Draining:
		if err != nil {
			l.log.Warn("worker did not drain", zap.Error(err))
		}
		l.onDrainedLocked()
	default:
		panic("internal error: exit in state " + string(l.state))
	}
}

// onDrainedLocked sets the state after a process that was told to exit has done so.
func (l *lifecycle) onDrainedLocked() {
	l.backoff.reset()
	if l.suspended {
		l.transitionLocked(Suspended)
		return
	}
	l.transitionLocked(Hibernating)
	if l.restartAfterExit && l.refusalReasonLocked() == nil {
		l.startLocked()
	}
}

// setIdleTimerLocked schedules onIdleTimer. A zero delay means that the tenant never hibernates; the
// timer then fires after a minute, because that setting may change.
func (l *lifecycle) setIdleTimerLocked(delay time.Duration) {
	if delay <= 0 {
		delay = time.Minute
	}
	inst := l.instance
	l.timer = time.AfterFunc(delay, func() { l.onIdleTimer(inst) })
}

// onIdleTimer drains the worker if it has been idle for the idle timeout, and otherwise sets the timer
// again. Requests do not reset the timer, which keeps them cheap.
func (l *lifecycle) onIdleTimer(inst *workerInstance) {
	timeout := l.host.idleTimeout(l.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != Serving || l.instance != inst {
		return
	}

	isIdle := inst.openHandles == 0 && l.waitingRequests == 0
	if timeout <= 0 || !isIdle {
		l.setIdleTimerLocked(timeout)
		return
	}
	if remaining := timeout - time.Since(inst.idleSince); remaining > 0 {
		l.setIdleTimerLocked(remaining)
		return
	}
	l.drainLocked(l.host.config().DrainTimeout)
}

func (l *lifecycle) stopTimerLocked() {
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
}
