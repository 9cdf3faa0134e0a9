package gpuslice

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestLend(t *testing.T) {
	inBubble(t, func(s *site) {
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		s.expect("a", "ready", "")
		got := s.mustAcquire("a", "tiny")
		if got.Placement.CPUMilli != 2000 || got.Placement.MemoryBytes != 4<<30 {
			t.Errorf("lent %+v", got.Placement)
		}
		if _, err := s.acquire("a", "other"); !refused(err, "model tiny runs on it") {
			t.Errorf("lent twice: %v", err)
		}
		got.Release(true)
		s.expect("a", "pending", reasonRelinquished)
		got = s.mustAcquire("a", "other")
		s.expect("a", "ready", "")
		s.propose(&command.SetSuspended{Tenant: "acme", Suspended: true})
		s.loses(got)
		if _, err := s.acquire("a", "other"); !refused(err, reasonSuspended) {
			t.Errorf("lent to a suspended tenant: %v", err)
		}
		got.Release(false)
		s.expect("a", "pending", reasonSuspended)
		s.propose(&command.SetSuspended{Tenant: "acme", Suspended: false})
		got = s.mustAcquire("a", "other")
		s.propose(&command.Apply{Delete: []manifest.Ref{claimID{"acme", "a"}.ref()}})
		s.loses(got)
		if _, err := s.acquire("a", "other"); !refused(err, "no such SliceClaim") {
			t.Errorf("lent without a claim: %v", err)
		}
	})
}

func refused(err error, why string) bool {
	var e *bulkhead.Error
	return errors.As(err, &e) && e.Code == bulkhead.CodeSliceUnavailable && strings.Contains(e.Err.Error(), why)
}

// A slice whose server is still running is in the way of others.
func TestRoom(t *testing.T) {
	inBubble(t, func(s *site) {
		s.apply(claim("acme", "a", manifest.SliceClaim{CPU: 6}))
		got := s.mustAcquire("a", "tiny")
		s.apply(claim("acme", "b", manifest.SliceClaim{CPU: 4}))
		s.expect("b", "pending", "")
		s.apply(claim("acme", "a", manifest.SliceClaim{CPU: 1}))
		s.loses(got)
		s.expect("a", "ready", "")
		s.expect("b", "pending", "")
		got.Release(false)
		s.expect("a", "ready", "")
		s.expect("b", "ready", "")
	})
}

func TestHeldTime(t *testing.T) {
	inBubble(t, func(s *site) {
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		s.settle()
		time.Sleep(3 * time.Second)
		got := s.mustAcquire("a", "tiny")
		time.Sleep(200*time.Second + 123*time.Millisecond)
		got.Release(true)
		time.Sleep(time.Hour)
		total, sequences := map[string]int64{}, map[string]bool{}
		for _, h := range s.books {
			total[h.Model] += h.Millis
			sequence, _, _ := h.ParseID()
			sequences[sequence] = true
		}
		if len(sequences) != 1 {
			t.Errorf("the worker remembers each of %v for ever; want one", sequences)
		}
		if total[""]+total["tiny"] != 203_123 || total["tiny"] < 200_123 {
			t.Errorf("charged %v ms; want 203123, at least 200123 of them to tiny", total)
		}
	})
}

// Without a lease another node may have the tenants: nothing is bound or paid for, and
// servers go on.
func TestLease(t *testing.T) {
	inBubble(t, func(s *site) {
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		got := s.mustAcquire("a", "tiny")
		time.Sleep(25 * time.Second)
		s.SetServing(false)
		s.apply(claim("acme", "b", manifest.SliceClaim{}))
		time.Sleep(8 * time.Second)
		s.expect("b", "", "")
		if got.isRevoked() {
			t.Error("the server has lost its slice")
		}
		s.SetServing(true)
		s.expect("b", "ready", "")
		time.Sleep(25 * time.Second)
		got.Release(true)
		time.Sleep(time.Minute)
		total := s.paid("a")["tiny"]
		if total < 35_000 || total > 50_000 { // beats are 10 s apart
			t.Errorf("charged %d ms; want the 50 s with a lease, but for what no beat saw", total)
		}
	})
}

// A worker that does not take held time gets it later, each interval once.
func TestChargedLater(t *testing.T) {
	inBubble(t, func(s *site) {
		s.answer(errRefused)
		s.apply(claim("acme", "a", manifest.SliceClaim{}))
		time.Sleep(3 * time.Minute)
		s.halt()
		if paid := s.paid("a"); len(paid) > 0 {
			t.Fatalf("charged %v", paid)
		}
		s.answer(nil)
		s.start()
		if total := s.paid("a")[""]; total != 180_000 {
			t.Errorf("charged %d ms; want 180000", total)
		}
	})
}
