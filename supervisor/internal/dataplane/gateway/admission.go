package gateway

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// admission limits how many requests of a tenant enter its worker at a time; further
// requests wait in a queue. So a tenant with many requests does not delay the other
// tenants' requests. A request stops counting when the worker's response headers
// arrive, or after Caps.AdmissionSlotTimeout, so that a slow provider does not block the queue.
type admission struct {
	limit func() int

	mu      sync.Mutex
	inside  int
	waiting list.List // of chan struct{}, closed when its request may enter
}

// enter waits until the request may enter the worker. It returns a function that ends
// the entering and may be called more than once; after longest, the entering ends by
// itself. If ctx ends while the request waits, enter returns ctx's error.
func (e *admission) enter(ctx context.Context, longest time.Duration) (entered func(), err error) {
	if turn, place := e.join(); turn != nil {
		select {
		case <-turn:
		case <-ctx.Done():
			e.giveUp(turn, place)
			return nil, ctx.Err()
		}
	}
	timer := time.AfterFunc(longest, e.leave)
	return func() {
		if timer.Stop() {
			e.leave()
		}
	}, nil
}

// join counts the request as entering and returns nil, or appends it to the queue and
// returns its turn and place.
func (e *admission) join() (turn chan struct{}, place *list.Element) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.waiting.Len() == 0 && e.inside < e.limit() {
		e.inside++
		return nil, nil
	}
	turn = make(chan struct{})
	return turn, e.waiting.PushBack(turn)
}

func (e *admission) giveUp(turn chan struct{}, place *list.Element) {
	e.mu.Lock()
	select {
	case <-turn: // the request was admitted meanwhile
		e.mu.Unlock()
		e.leave()
		return
	default:
	}
	e.waiting.Remove(place)
	e.mu.Unlock()
}

func (e *admission) leave() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.inside--
	for limit := e.limit(); e.inside < limit; e.inside++ {
		first := e.waiting.Front()
		if first == nil {
			return
		}
		close(e.waiting.Remove(first).(chan struct{}))
	}
}

// contention tracks whether more than one tenant is sending requests.
type contention struct {
	latest atomic.Pointer[tenant]
	shared atomic.Int64 // Unix nanoseconds of the last change of latest
}

// crowded is how long the lower limit Caps.AdmissionSlots applies after a request of one
// tenant was followed by a request of another tenant.
const crowded = time.Second

// seen records that t sent a request at now.
func (c *contention) seen(t *tenant, now time.Time) {
	if old := c.latest.Swap(t); old != t && old != nil {
		c.shared.Store(now.UnixNano())
	}
}

// limit returns how many requests of each tenant may enter its worker at a time:
// caps.Entering while several tenants send requests, else caps.EnteringAlone.
func (c *contention) limit(caps *TenantLimits) int {
	if time.Now().UnixNano()-c.shared.Load() < int64(crowded) {
		return caps.AdmissionSlots
	}
	return caps.UncontendedAdmissionSlots
}
