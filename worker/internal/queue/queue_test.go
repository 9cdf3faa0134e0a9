package queue_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var tenantResource = queue.Resource{}

func accountResource(name string) queue.Resource { return queue.Resource{Level: 3, Name: name} }

// semaphore is a resource of n units that logs the order of admissions.
type semaphore struct {
	mu             sync.Mutex
	capacity       int
	maxUsed        int
	used           int
	admissionOrder []string
}

func (s *semaphore) acquire(name string, resource queue.Resource) func() queue.Decision {
	return s.acquireN(name, resource, 1, true)
}

func (s *semaphore) acquireN(name string, resource queue.Resource, n int, blocksAll bool) func() queue.Decision {
	return func() queue.Decision {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.used+n > s.capacity {
			return queue.Decision{Resource: resource, BlocksAll: blocksAll}
		}
		s.used += n
		s.maxUsed = max(s.maxUsed, s.used)
		s.admissionOrder = append(s.admissionOrder, name)
		return queue.Decision{Outcome: queue.Admit}
	}
}

func (s *semaphore) release(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= n
}

func ticket(key string) queue.Ticket {
	return queue.Ticket{Key: key, Resources: []queue.Resource{tenantResource, accountResource(key)}}
}

func errorCode(err error) string {
	var e *bulkhead.Error
	if errors.As(err, &e) {
		return string(e.Code)
	}
	return fmt.Sprint(err)
}

// waiterGroup starts concurrent callers of Enter in a deterministic order.
type waiterGroup struct {
	t  *testing.T
	q  *queue.Queue
	wg sync.WaitGroup
}

func (w *waiterGroup) enter(t queue.Ticket, try func() queue.Decision) {
	w.wg.Go(func() {
		if err := w.q.Enter(w.t.Context(), t, try); err != nil {
			w.t.Errorf("%s: %v", t.Key, err)
		}
	})
	synctest.Wait()
}

// drain releases the semaphore s one unit at a time, until no request waits in the queue.
func (w *waiterGroup) drain(s *semaphore) {
	for w.q.Len() > 0 {
		s.release(1)
		w.q.Notify()
		synctest.Wait()
	}
	w.wg.Wait()
}

func TestQueuedRequestsOfDifferentAPIKeysAreAdmittedRoundRobin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := waiterGroup{t: t, q: queue.New(queue.Config{})}
		s := &semaphore{capacity: 1}
		w.enter(ticket("first"), s.acquire("first", tenantResource))
		for range 4 {
			w.enter(ticket("a"), s.acquire("a", tenantResource))
		}
		for range 2 {
			w.enter(ticket("b"), s.acquire("b", tenantResource))
		}
		w.enter(ticket("c"), s.acquire("c", tenantResource))
		w.drain(s)
		if want := []string{"first", "a", "b", "c", "a", "b", "a", "a"}; !slices.Equal(s.admissionOrder, want) {
			t.Errorf("order: got %v, want %v", s.admissionOrder, want)
		}
	})
}

// A key that returns after each admission must not overtake a key that keeps waiting.
func TestKeyThatRequeuesAfterEachAdmissionDoesNotStarveOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := waiterGroup{t: t, q: queue.New(queue.Config{})}
		s := &semaphore{capacity: 1}
		w.enter(ticket("first"), s.acquire("first", tenantResource))
		for range 4 {
			w.enter(ticket("many"), s.acquire("many", tenantResource))
		}
		w.enter(ticket("one"), s.acquire("one", tenantResource))
		for range 8 { // the key "one" returns as soon as it has been served
			s.release(1)
			w.q.Notify()
			synctest.Wait()
			if s.admissionOrder[len(s.admissionOrder)-1] == "one" {
				w.enter(ticket("one"), s.acquire("one", tenantResource))
			}
		}
		w.drain(s)
		w.wg.Wait()
		count := map[string]int{}
		for i, name := range s.admissionOrder[1:9] {
			count[name]++
			if d := count["many"] - count["one"]; d < -1 || d > 1 {
				t.Fatalf("unfair after %d: %v", i+1, s.admissionOrder)
			}
		}
	})
}

func TestQueuedRequestGainsPriorityTheLongerItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := waiterGroup{t: t, q: queue.New(queue.Config{AgeStep: time.Second})}
		s := &semaphore{capacity: 1}
		w.enter(ticket("first"), s.acquire("first", tenantResource))
		at := func(key string, priority int) {
			tk := ticket(key)
			tk.Priority = priority
			w.enter(tk, s.acquire(key, tenantResource))
		}
		at("low", -5)
		at("high", 5)
		at("mid", 0)
		s.release(1)
		w.q.Notify()
		synctest.Wait()
		time.Sleep(20 * time.Second) // aging raises the priority of "low" to 15
		at("late", 10)
		w.drain(s)
		if want := []string{"first", "high", "mid", "low", "late"}; !slices.Equal(s.admissionOrder, want) {
			t.Errorf("order: got %v, want %v", s.admissionOrder, want)
		}
	})
}

func TestLowPriorityWaiterDoesNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := waiterGroup{t: t, q: queue.New(queue.Config{})}
		s := &semaphore{capacity: 1}
		w.enter(ticket("first"), s.acquire("first", tenantResource))
		low := ticket("low")
		low.Priority = -10
		w.enter(low, s.acquire("low", tenantResource))
		for i := range 60 { // there is always a high-priority waiter
			high := ticket(fmt.Sprint("high", i))
			high.Priority = 10
			w.enter(high, s.acquire("high", tenantResource))
			time.Sleep(time.Second)
			s.release(1)
			w.q.Notify()
			synctest.Wait()
		}
		w.drain(s)
		if at := slices.Index(s.admissionOrder, "low"); at < 0 || at > 25 {
			t.Errorf("low priority was served as number %d, want before 25", at)
		}
	})
}

func TestBlockedRequestDoesNotDelayRequestsThatNeedOtherResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := waiterGroup{t: t, q: queue.New(queue.Config{})}
		mine, all := &semaphore{capacity: 1}, &semaphore{capacity: 100}
		w.enter(ticket("a"), mine.acquire("a", accountResource("a")))
		w.enter(ticket("a"), mine.acquire("a", accountResource("a")))
		time.Sleep(time.Minute) // much longer than MaxOvertake
		w.enter(ticket("b"), all.acquire("b", tenantResource))
		if w.q.Len() != 1 || !slices.Equal(all.admissionOrder, []string{"b"}) {
			t.Errorf("b waits behind a's own limit: %d wait, %v", w.q.Len(), all.admissionOrder)
		}
		w.drain(mine)
	})
}

func TestSmallRequestsOvertakeBlockedRequestOnlyForLimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := waiterGroup{t: t, q: queue.New(queue.Config{MaxOvertake: time.Second, AgeStep: time.Hour})}
		s := &semaphore{capacity: 10}
		w.enter(ticket("first"), s.acquireN("first", tenantResource, 5, false))
		w.enter(ticket("big"), s.acquireN("big", tenantResource, 10, false))
		w.enter(ticket("small"), s.acquireN("small", tenantResource, 1, false))
		if w.q.Len() != 1 {
			t.Fatal("a small request could not overtake a large one that has just arrived")
		}
		time.Sleep(time.Second)
		w.enter(ticket("late"), s.acquireN("late", tenantResource, 1, false))
		if w.q.Len() != 2 {
			t.Fatalf("late overtook a big one that has waited long enough")
		}
		s.release(1)
		w.q.Notify()
		synctest.Wait()
		if w.q.Len() != 2 {
			t.Fatal("a small request overtook the large one during a dispatch")
		}
		s.release(5)
		w.q.Notify()
		synctest.Wait()
		s.release(10)
		w.q.Notify()
		w.wg.Wait()
		if want := []string{"first", "small", "big", "late"}; !slices.Equal(s.admissionOrder, want) {
			t.Errorf("order: got %v, want %v", s.admissionOrder, want)
		}
	})
}

func TestCanceledWaiterUnblocksOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := waiterGroup{t: t, q: queue.New(queue.Config{})}
		s := &semaphore{capacity: 10}
		w.enter(ticket("first"), s.acquireN("first", tenantResource, 5, false))
		ctx, cancel := context.WithCancel(t.Context())
		var err error
		w.wg.Go(func() { err = w.q.Enter(ctx, ticket("big"), s.acquireN("big", tenantResource, 10, false)) })
		synctest.Wait()
		w.enter(ticket("big"), s.acquireN("behind", tenantResource, 1, false))
		time.Sleep(time.Minute)
		w.enter(ticket("late"), s.acquireN("late", tenantResource, 1, false))
		if w.q.Len() != 3 {
			t.Fatalf("%d wait, want 3", w.q.Len())
		}
		cancel()
		w.wg.Wait()
		if !errors.Is(err, context.Canceled) || w.q.Len() != 0 {
			t.Errorf("got %v and %d waiters, want context.Canceled and none", err, w.q.Len())
		}
	})
}

func TestEnterFailsOnDeadlineCancelFullQueueAndClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := queue.New(queue.Config{Len: 2})
		s := &semaphore{capacity: 0}
		enter := func(ctx context.Context, key string, d time.Duration) <-chan error {
			tk := ticket(key)
			if d != 0 {
				tk.Deadline = time.Now().Add(d)
			}
			out := make(chan error, 1)
			go func() { out <- q.Enter(ctx, tk, s.acquire(key, tenantResource)) }()
			synctest.Wait()
			return out
		}
		if err := <-enter(t.Context(), "a", -1); errorCode(err) != "queue_timeout" {
			t.Errorf("deadline in the past: got %v", err)
		}
		start := time.Now()
		if err := <-enter(t.Context(), "a", 3*time.Second); errorCode(err) != "queue_timeout" || time.Since(start) != 3*time.Second {
			t.Errorf("deadline: got %v after %v", err, time.Since(start))
		}
		dead, cancel := context.WithCancel(t.Context())
		cancel()
		if err := <-enter(dead, "a", 0); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled: got %v", err)
		}
		a1, a2 := enter(t.Context(), "a", 0), enter(t.Context(), "a", 0)
		if err := <-enter(t.Context(), "a", 0); errorCode(err) != "queue_full" {
			t.Errorf("full: got %v", err)
		}
		b := enter(t.Context(), "b", 0) // evicts the newest waiter of key a
		if err := <-a2; errorCode(err) != "queue_full" {
			t.Errorf("the key with the most waiters did not lose one: got %v", err)
		}
		if err := <-enter(t.Context(), "c", 0); errorCode(err) != "queue_full" {
			t.Errorf("full of keys with one waiter each: got %v", err)
		}
		q.Close()
		q.Close()
		for _, out := range []<-chan error{a1, b, enter(t.Context(), "d", 0)} {
			if err := <-out; errorCode(err) != "draining" {
				t.Errorf("closed: got %v", err)
			}
		}
		if q.Len() != 0 {
			t.Errorf("%d waiters after Close", q.Len())
		}
	})
}

func TestQueuedRequestGetsErrorIfLaterAdmissionAttemptRefusesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := queue.New(queue.Config{})
		refuse := errors.New("no")
		var d queue.Decision
		out := make(chan error, 1)
		go func() { out <- q.Enter(t.Context(), ticket("a"), func() queue.Decision { return d }) }()
		synctest.Wait()
		d = queue.Decision{Outcome: queue.Refuse, Err: refuse}
		q.Notify()
		if err := <-out; !errors.Is(err, refuse) {
			t.Errorf("got %v, want the refusal", err)
		}
	})
}

func TestQueuedRequestIsRetriedAfterItsDelayEvenIfNoCapacityIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := queue.New(queue.Config{})
		start := time.Now()
		tries := 0
		err := q.Enter(t.Context(), ticket("a"), func() queue.Decision {
			tries++
			if left := 5*time.Second - time.Since(start); left > 0 {
				return queue.Decision{Resource: tenantResource, After: min(left, 2*time.Second)}
			}
			return queue.Decision{Outcome: queue.Admit}
		})
		if err != nil || time.Since(start) != 5*time.Second || tries != 4 {
			t.Errorf("got %v after %v and %d tries, want nil after 5s and 4", err, time.Since(start), tries)
		}
		q.Close()
	})
}

func TestThousandConcurrentWaitersRespectCapacity(t *testing.T) {
	before := runtime.NumGoroutine()
	q := queue.New(queue.Config{})
	s := &semaphore{capacity: 7}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var served, canceled int
	for i := range 1000 {
		wg.Go(func() {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			key := fmt.Sprint(i % 13)
			if i%5 == 0 {
				go cancel()
			}
			err := q.Enter(ctx, ticket(key), s.acquire(key, tenantResource))
			mu.Lock()
			if err == nil {
				served++
			} else {
				canceled++
			}
			mu.Unlock()
			if err != nil {
				return
			}
			runtime.Gosched()
			s.release(1)
			q.Notify()
		})
	}
	wg.Wait()
	if served < 800 || served+canceled != 1000 || s.used != 0 || s.maxUsed > 7 || len(s.admissionOrder) != served {
		t.Errorf("served %d, canceled %d, in use %d, most %d, admitted %d", served, canceled, s.used, s.maxUsed, len(s.admissionOrder))
	}
	if q.Len() != 0 {
		t.Errorf("%d waiters are left", q.Len())
	}
	if n := runtime.NumGoroutine(); n > before+210 { // the goroutines that call cancel may still be running
		t.Errorf("%d goroutines, %d before", n, before)
	}
}

func BenchmarkEnterEmpty(b *testing.B) {
	q := queue.New(queue.Config{})
	tk := ticket("a")
	admit := func() queue.Decision { return queue.Decision{Outcome: queue.Admit} }
	b.ReportAllocs()
	for b.Loop() {
		if err := q.Enter(b.Context(), tk, admit); err != nil {
			b.Fatal(err)
		}
		q.Notify()
	}
}

func BenchmarkPass1000Keys(b *testing.B) {
	q := queue.New(queue.Config{})
	s := &semaphore{}
	ctx, cancel := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	for i := range 1000 {
		wg.Go(func() { _ = q.Enter(ctx, ticket(fmt.Sprint(i)), s.acquire("", tenantResource)) })
	}
	for q.Len() < 1000 {
		runtime.Gosched()
	}
	b.ReportAllocs()
	for b.Loop() {
		q.Notify()
	}
	cancel()
	wg.Wait()
}
