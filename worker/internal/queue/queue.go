package queue

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// retryAfter is the Retry-After value of the queue's errors.
const retryAfter = time.Second

// Config configures a Queue.
type Config struct {
	Len         int           // maximum number of waiters; default 1024
	AgeStep     time.Duration // waiting time that raises the priority by one; default 1 s
	MaxOvertake time.Duration // how long other requests may overtake a blocked waiter; default 1 s
}

// Resource identifies something that a request needs and can be blocked on, such as a bucket of limits.
// The zero value is a valid resource.
type Resource struct {
	Level   uint8
	Project string
	Name    string
}

// Ticket describes a request to the queue. Tickets with the same Key must have the same Resources.
type Ticket struct {
	Key       string     // unit of fairness, such as an API key
	Priority  int        // higher goes first
	Deadline  time.Time  // latest time to stop waiting; zero means only the context limits the wait
	Resources []Resource // resources that the request can be blocked on

	// Waited is the time since the request first entered the queue, if it enters it again. It counts
	// toward aging, so that the request does not start over behind those that arrived after it.
	Waited time.Duration
}

// Outcome tells whether an attempt admitted the request, refused it or has to be repeated later.
type Outcome uint8

// The outcomes of an attempt to admit a request.
const (
	Wait Outcome = iota
	Admit
	Refuse
)

// Decision is the result of an attempt to admit a request.
type Decision struct {
	Outcome   Outcome
	Err       error         // if the outcome is Refuse: the error that Enter returns
	Resource  Resource      // if the outcome is Wait: the resource that blocks the request
	BlocksAll bool          // if the outcome is Wait: no other request that needs Resource can be admitted
	After     time.Duration // if the outcome is Wait: when to retry even without Notify; 0 for never
}

// Queue is the fair queue of one tenant. It is safe for concurrent use.
type Queue struct {
	cfg Config

	// activeCallers counts the waiters and the callers that are making their first attempt. Enter
	// increments it before that attempt, so Notify can safely return at once if it reads zero.
	activeCallers atomic.Int64

	mu                 sync.Mutex // also held while the callers' try functions run
	closed             bool
	numWaiters         int
	flows              map[flowID]*flow
	lastRoundRobinTurn uint64  // round-robin turn of the most recently served flow
	lastArrivalSeq     uint64  // arrival sequence number of the most recent waiter
	reusableFlowBuffer []*flow // buffer that the dispatch method reuses to avoid allocations
	timer              *time.Timer
	timerDeadline      time.Time // when timer fires; zero if it is not set
}

// New returns an empty queue.
func New(c Config) *Queue {
	if c.Len <= 0 {
		c.Len = 1024
	}
	if c.AgeStep <= 0 {
		c.AgeStep = time.Second
	}
	if c.MaxOvertake <= 0 {
		c.MaxOvertake = time.Second
	}
	return &Queue{cfg: c, flows: make(map[flowID]*flow)}
}

// Enter calls try until it admits or refuses the request, and waits in between. It returns nil if the
// request was admitted, and otherwise one of these errors: the refusal from try, the error of ctx, or a
// *bulkhead.Error with the code queue_full, queue_timeout or (after Close) draining.
//
// try runs under the queue's lock, possibly in another caller's goroutine. It must be fast and must
// not call the queue.
func (q *Queue) Enter(ctx context.Context, t Ticket, try func() Decision) error {
	t.Priority += int((t.Waited + q.cfg.AgeStep - 1) / q.cfg.AgeStep)

	q.activeCallers.Add(1)
	w, err := q.tryOrEnqueue(ctx, &t, try)
	if w == nil {
		q.activeCallers.Add(-1)
		return err
	}
	var deadline <-chan time.Time
	if !t.Deadline.IsZero() {
		timer := time.NewTimer(time.Until(t.Deadline))
		defer timer.Stop()
		deadline = timer.C
	}
	select {
	case err = <-w.result:
		return err
	case <-ctx.Done():
		return q.leave(w, ctx.Err())
	case <-deadline:
		return q.leave(w, errTimeout())
	}
}

// tryOrEnqueue returns a new waiter if the request has to wait, and otherwise the result of Enter.
func (q *Queue) tryOrEnqueue(ctx context.Context, t *Ticket, try func() Decision) (*waiter, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil, errClosed()
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	var d Decision
	tried := q.numWaiters == 0 || !q.mustQueue(t, time.Now())
	if tried {
		if d = try(); d.Outcome != Wait {
			return nil, d.Err
		}
	}

	now := time.Now()
	if !t.Deadline.IsZero() && !now.Before(t.Deadline) {
		return nil, errTimeout()
	}
	if q.numWaiters >= q.cfg.Len && !q.evictWaiterToMakeRoom(t) {
		return nil, errFull()
	}
	w := &waiter{ticket: *t, tryAdmit: try, canceled: ctx.Done(), enqueuedAt: now, result: make(chan error, 1)}
	if tried {
		w.markBlocked(d, now)
	}
	q.enqueue(w)
	q.scheduleDispatch(w.retryAt)
	return w, nil
}

// leave removes a waiter that stops waiting and returns cause. If the waiter was admitted or refused in
// the meantime, it returns that result instead.
func (q *Queue) leave(w *waiter, cause error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.flow == nil {
		return <-w.result
	}
	blocksOtherFlows := time.Since(w.enqueuedAt) >= q.cfg.MaxOvertake
	blocksOwnFlow := w.prev == nil && w.next != nil
	q.remove(w, cause)
	if blocksOtherFlows || blocksOwnFlow {
		q.dispatch()
	}
	return <-w.result
}

// Notify tries again to admit the waiting requests. Call it whenever capacity may have become available: after a
// request has ended or was canceled, or the limits have changed. Without waiters it costs one atomic load.
func (q *Queue) Notify() {
	if q.activeCallers.Load() == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dispatch()
}

// Len returns the number of waiters.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.numWaiters
}

// Close refuses all current waiters and all later requests.
func (q *Queue) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for _, f := range q.flows {
		for f.head != nil {
			q.remove(f.head, errClosed())
		}
	}
	if q.timer != nil {
		q.timer.Stop()
	}
}

// scheduleDispatch ensures that the queue tries to admit its waiters again no later than t, unless t is zero. The
// caller must hold q.mu.
func (q *Queue) scheduleDispatch(t time.Time) {
	alreadyScheduled := !q.timerDeadline.IsZero() && !t.Before(q.timerDeadline)
	if t.IsZero() || q.closed || alreadyScheduled {
		return
	}
	q.timerDeadline = t
	d := max(time.Millisecond, time.Until(t))
	if q.timer == nil {
		q.timer = time.AfterFunc(d, q.onTimer)
		return
	}
	q.timer.Reset(d)
}

func (q *Queue) onTimer() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.timerDeadline = time.Time{}
	q.dispatch()
}

func errFull() *bulkhead.Error { return bulkhead.CodeQueueFull.Err().WithRetryAfter(retryAfter) }

func errTimeout() *bulkhead.Error { return bulkhead.CodeQueueTimeout.Err().WithRetryAfter(retryAfter) }

func errClosed() *bulkhead.Error { return bulkhead.CodeDraining.Err().WithRetryAfter(retryAfter) }
