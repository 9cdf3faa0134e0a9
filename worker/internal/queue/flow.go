package queue

import (
	"container/heap"
	"slices"
	"time"
)

// flowID identifies a flow: the queued requests that have the same fairness key, such as an API key, and the same
// priority.
type flowID struct {
	key      string
	priority int
}

// flow is a linked list of the waiters with the same flowID, in order of arrival. It is deleted when
// it becomes empty.
type flow struct {
	id                flowID
	head, tail        *waiter
	numWaiters        int
	roundRobinTurn    uint64 // round-robin position, incremented on each admission; lower goes first
	priorityWithAging int    // priority raised by waiting time; recomputed on each pass over the queue
}

// waiter is a caller that is blocked in Enter.
type waiter struct {
	ticket     Ticket
	tryAdmit   func() Decision
	canceled   <-chan struct{} // closed when the caller's context ends
	enqueuedAt time.Time
	result     chan error // receives the result, exactly once, when the waiter is removed

	// Guarded by Queue.mu.
	flow       *flow // nil once the waiter has been removed
	prev, next *waiter
	arrivalSeq uint64 // position in the order of arrival at the queue
	// blocked is true if admission was tried and the request must wait. blockingResource and blocksAllRequests say
	// why.
	blocked           bool
	blockingResource  Resource
	blocksAllRequests bool
	retryAt           time.Time // when elapsed time alone may unblock the waiter; zero means never
}

// markBlocked records that w could not be admitted yet, which resource blocks it, and when to try again.
func (w *waiter) markBlocked(d Decision, now time.Time) {
	w.blocked = true
	w.blockingResource = d.Resource
	w.blocksAllRequests = d.BlocksAll
	w.retryAt = time.Time{}
	if d.After > 0 {
		w.retryAt = now.Add(d.After)
	}
}

func (t *Ticket) needs(r Resource) bool { return slices.Contains(t.Resources, r) }

// enqueue appends w to its flow, the list of waiters with the same key and priority. A new flow starts in
// the next round of the round robin, as if it had just been served. Otherwise a key that returns after each
// admission would overtake the keys that kept waiting.
func (q *Queue) enqueue(w *waiter) {
	id := flowID{w.ticket.Key, w.ticket.Priority}
	f := q.flows[id]
	if f == nil {
		f = &flow{id: id, roundRobinTurn: q.lastRoundRobinTurn + 1}
		q.flows[id] = f
	}
	q.lastArrivalSeq++
	w.arrivalSeq = q.lastArrivalSeq
	w.flow = f
	w.prev = f.tail
	if f.tail == nil {
		f.head = w
	} else {
		f.tail.next = w
	}
	f.tail = w
	f.numWaiters++
	q.numWaiters++
}

// remove takes w out of the queue and makes its Enter call return result.
func (q *Queue) remove(w *waiter, result error) {
	f := w.flow
	if w.prev == nil {
		f.head = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		f.tail = w.prev
	} else {
		w.next.prev = w.prev
	}
	f.numWaiters--
	if f.numWaiters == 0 {
		delete(q.flows, f.id)
	}
	w.flow = nil
	w.prev, w.next = nil, nil
	q.numWaiters--
	q.activeCallers.Add(-1)
	w.result <- result
}

// priorityWithAgingOf returns the priority of f, raised according to the age of its oldest waiter.
func (q *Queue) priorityWithAgingOf(f *flow, now time.Time) int {
	return f.id.priority + int(now.Sub(f.head.enqueuedAt)/q.cfg.AgeStep)
}

// mustQueue reports whether a new request has to join the queue without first trying to get admitted. That is the
// case if requests with its key and priority are already waiting, or if a waiter of at least its priority is
// blocked on one of its resources and may not be overtaken.
func (q *Queue) mustQueue(t *Ticket, now time.Time) bool {
	if q.flows[flowID{t.Key, t.Priority}] != nil {
		return true
	}
	for _, f := range q.flows {
		w := f.head
		exclusive := w.blocksAllRequests || now.Sub(w.enqueuedAt) >= q.cfg.MaxOvertake
		if w.blocked && exclusive && t.needs(w.blockingResource) && q.priorityWithAgingOf(f, now) >= t.Priority {
			return true
		}
	}
	return false
}

// evictWaiterToMakeRoom frees a place in a full queue for the request t. It evicts the newest waiter of the longest
// flow (the waiters with one key and priority) if t's own flow is shorter by at least two, so that one key cannot
// fill the queue. It never evicts a waiter of higher priority. It reports whether it evicted a waiter.
func (q *Queue) evictWaiterToMakeRoom(t *Ticket) bool {
	own := 0
	if f := q.flows[flowID{t.Key, t.Priority}]; f != nil {
		own = f.numWaiters
	}
	var longest *flow
	for _, f := range q.flows {
		if f.id.priority <= t.Priority && (longest == nil || f.shouldLoseWaiterBefore(longest)) {
			longest = f
		}
	}
	if longest == nil || longest.numWaiters <= own+1 {
		return false
	}
	q.remove(longest.tail, errFull())
	return true
}

// shouldLoseWaiterBefore reports whether a full queue should evict a waiting request from f rather than from other. It
// prefers the flow with more waiters and, in a tie, the one whose last waiter arrived later.
func (f *flow) shouldLoseWaiterBefore(other *flow) bool {
	if f.numWaiters != other.numWaiters {
		return f.numWaiters > other.numWaiters
	}
	return f.tail.arrivalSeq > other.tail.arrivalSeq
}

// dispatch tries to admit the waiting requests in order of priority and fairness, until all that remain are
// blocked. The caller must hold q.mu.
func (q *Queue) dispatch() {
	if q.numWaiters == 0 {
		return
	}
	now := time.Now()
	order := flowHeap(q.reusableFlowBuffer[:0])
	for _, f := range q.flows {
		f.priorityWithAging = q.priorityWithAgingOf(f, now)
		order = append(order, f)
	}
	q.reusableFlowBuffer = order
	heap.Init(&order)

	for len(order) > 0 {
		f := order[0]
		w := f.head
		if w.isCanceledOrExpired(now) {
			// No timer is needed, because the queue is checked again when this waiter removes itself.
			w.retryAt = time.Time{}
			heap.Pop(&order)
			continue
		}
		d := w.tryAdmit()
		if d.Outcome == Wait {
			w.markBlocked(d, now)
			heap.Pop(&order)
			if d.BlocksAll || now.Sub(w.enqueuedAt) >= q.cfg.MaxOvertake {
				order.skipFlowsNeeding(d.Resource)
			}
			continue
		}
		q.remove(w, d.Err)
		if d.Outcome == Admit {
			q.lastRoundRobinTurn = max(q.lastRoundRobinTurn, f.roundRobinTurn)
			f.roundRobinTurn++
		}
		if f.numWaiters == 0 {
			heap.Pop(&order)
			continue
		}
		f.priorityWithAging = q.priorityWithAgingOf(f, now)
		heap.Fix(&order, 0)
	}
	clear(q.reusableFlowBuffer)
	q.scheduleNextDispatch()
}

// isCanceledOrExpired reports whether the context or deadline of w has ended, so that it will remove itself.
func (w *waiter) isCanceledOrExpired(now time.Time) bool {
	select {
	case <-w.canceled:
		return true
	default:
		return !w.ticket.Deadline.IsZero() && !now.Before(w.ticket.Deadline)
	}
}

// skipFlowsNeeding removes from the heap the flows (lists of waiters) that need the given blocked resource, so
// that the current pass over the queue does not try to admit them.
func (h *flowHeap) skipFlowsNeeding(resource Resource) {
	rest := (*h)[:0]
	for _, f := range *h {
		if f.head.ticket.needs(resource) {
			// No timer is needed, because the queue is checked again when the waiter ahead of this one can
			// proceed.
			f.head.retryAt = time.Time{}
		} else {
			rest = append(rest, f)
		}
	}
	*h = rest
	heap.Init(h)
}

// scheduleNextDispatch sets the timer to the earliest time at which a waiter may become unblocked.
func (q *Queue) scheduleNextDispatch() {
	var next time.Time
	for _, f := range q.flows {
		if t := f.head.retryAt; !t.IsZero() && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	q.scheduleDispatch(next)
}

// flowHeap orders flows (lists of waiters with the same key and priority) by their priority including aging, then
// by round-robin turn, then by arrival.
type flowHeap []*flow

func (h flowHeap) Len() int      { return len(h) }
func (h flowHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h flowHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	if a.priorityWithAging != b.priorityWithAging {
		return a.priorityWithAging > b.priorityWithAging
	}
	if a.roundRobinTurn != b.roundRobinTurn {
		return a.roundRobinTurn < b.roundRobinTurn
	}
	return a.head.arrivalSeq < b.head.arrivalSeq
}

func (h *flowHeap) Push(x any) { *h = append(*h, x.(*flow)) }

func (h *flowHeap) Pop() any {
	old := *h
	f := old[len(old)-1]
	*h = old[:len(old)-1]
	return f
}
