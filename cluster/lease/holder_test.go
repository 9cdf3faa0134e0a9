package lease

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeNode is a Clock and a Deadline that records the Holder's calls. It uses synctest's virtual time.
type fakeNode struct {
	start         time.Time
	mu            sync.Mutex
	recordedCalls []string
	clockSkew     time.Duration // added to the clock to simulate a suspend
	renewErr      error         // result of renewals
	renewLatency  time.Duration // latency of renewals
}

func (s *fakeNode) Now() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Hour + time.Since(s.start) + s.clockSkew
}

func (s *fakeNode) record(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recordedCalls = append(s.recordedCalls, line)
}

func (s *fakeNode) SetDeadline(ns int64) {
	if ns == 0 {
		s.record("page 0")
	} else {
		s.record("page")
	}
}

func (s *fakeNode) setRenewBehavior(fail error, delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewErr, s.renewLatency = fail, delay
}

func (s *fakeNode) renew(ctx context.Context) error {
	s.mu.Lock()
	fail, delay := s.renewErr, s.renewLatency
	s.recordedCalls = append(s.recordedCalls, "renew")
	s.mu.Unlock()
	select {
	case <-time.After(delay):
		return fail
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leaseLossesAndAcquisitions returns the recorded losses and acquisitions, without the routine renewals.
func (s *fakeNode) leaseLossesAndAcquisitions() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Compact(slices.DeleteFunc(slices.Clone(s.recordedCalls), func(l string) bool { return l == "renew" || l == "page" }))
}

func startHolder(t *testing.T) (*fakeNode, *Holder, func()) {
	s := &fakeNode{start: time.Now()}
	h, err := NewHolder(HolderConfig{
		Clock: s, Page: s, Renew: s.renew,
		OnLost: func() { s.record("lost") }, OnAcquired: func() { s.record("gained") },
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.Run(ctx)
	}()
	stop := func() {
		cancel()
		<-done
	}
	t.Cleanup(stop)
	return s, h, stop
}

func TestLeaseExpiresWhileRenewalsFailAndIsReacquiredAfterward(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, h, stop := startHolder(t)
		time.Sleep(time.Minute + 100*time.Millisecond) // between two renewals
		if !h.Held() || h.Remaining() > TTL || h.Remaining() < TTL-RenewInterval {
			t.Errorf("after a quiet minute: held %v, left %v", h.Held(), h.Remaining())
		}
		s.setRenewBehavior(errors.New("no leader"), 0)
		time.Sleep(TTL - RenewInterval - time.Millisecond)
		if !h.Held() {
			t.Error("lost before the time was over")
		}
		time.Sleep(RenewInterval)
		if h.Held() || h.Err() == nil {
			t.Errorf("after %v without a leader: held %v, err %v", TTL, h.Held(), h.Err())
		}
		time.Sleep(time.Minute)
		s.setRenewBehavior(nil, 0)
		time.Sleep(time.Second)
		if !h.Held() || h.Err() != nil {
			t.Errorf("a second after the leader is back: held %v, err %v", h.Held(), h.Err())
		}
		stop()
		if h.Held() {
			t.Error("held after Run")
		}
		want := []string{"gained", "page 0", "lost", "gained", "page 0", "lost"}
		if got := s.leaseLossesAndAcquisitions(); !slices.Equal(got, want) {
			t.Errorf("transitions %q, want %q", got, want)
		}
	})
}

// After a suspend that outlasted the lease, the workers must be killed before the next renewal and
// before any new deadline is published.
func TestSuspendedNodeKillsWorkersBeforeRenewing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, h, _ := startHolder(t)
		time.Sleep(time.Minute)
		s.mu.Lock()
		s.clockSkew += 20 * time.Second // suspended: timers did not move, the clock did
		mark := len(s.recordedCalls)
		s.mu.Unlock()
		if h.Held() {
			t.Error("held after 20 s of suspend")
		}
		h.RenewNow()
		time.Sleep(time.Second)
		s.mu.Lock()
		defer s.mu.Unlock()
		if got, want := s.recordedCalls[mark:mark+5], []string{"page 0", "lost", "renew", "page", "gained"}; !slices.Equal(got, want) {
			t.Errorf("after the suspend: %q, want %q", got, want)
		}
	})
}

// A lease is measured from the time of the request, and a response after the timeout grants nothing.
func TestLeaseDurationCountsFromWhenRenewalWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, h, _ := startHolder(t)
		s.setRenewBehavior(nil, 400*time.Millisecond)
		time.Sleep(time.Minute)
		if !h.Held() || h.Remaining() > TTL-400*time.Millisecond+RenewInterval {
			t.Errorf("with slow responses: held %v, left %v", h.Held(), h.Remaining())
		}
		if got := h.Deadline() - s.Now(); got > TTL-400*time.Millisecond {
			t.Errorf("the deadline is %v away, more than was asked for", got)
		}
		s.setRenewBehavior(nil, time.Second) // the renewal takes longer than the holder's timeout
		time.Sleep(TTL + time.Second)
		if h.Held() {
			t.Error("held though no response came in time")
		}
	})
}

// No deadline may be published while OnLost runs, however long it takes.
func TestNewLeaseIsNotPublishedUntilOldWorkersAreKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeNode{start: time.Now()}
		killing := false
		h, err := NewHolder(HolderConfig{
			Clock: s, Renew: s.renew,
			Page: deadlineFunc(func(ns int64) {
				if ns != 0 && killing {
					t.Error("a deadline was shown while workers of the lost lease lived")
				}
			}),
			OnLost: func() { killing = true; time.Sleep(5 * time.Second); killing = false },
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() {
			time.Sleep(2 * time.Second)
			s.setRenewBehavior(errors.New("cut off"), 0)
			time.Sleep(TTL + 500*time.Millisecond)
			s.setRenewBehavior(nil, 0)
			time.Sleep(10 * time.Second)
			if !h.Held() {
				t.Error("not held again")
			}
		}()
		h.Run(ctx)
	})
}

type deadlineFunc func(ns int64)

func (f deadlineFunc) SetDeadline(ns int64) { f(ns) }

func TestLeaseHolderRequiresLeaseLostCallback(t *testing.T) {
	if _, err := NewHolder(HolderConfig{Renew: func(context.Context) error { return nil }, Page: deadlineFunc(nil)}); err == nil {
		t.Error("a holder that cannot kill was made")
	}
}

func TestClockSinceBootNeverGoesBackward(t *testing.T) {
	a := BootTime{}.Now()
	if b := (BootTime{}).Now(); a <= 0 || b < a {
		t.Errorf("boot time %v, then %v", a, b)
	}
}
