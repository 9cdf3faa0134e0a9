package tenants

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// charge sends an interval of a second; edit changes it.
func (n *node) charge(id int, edit ...func(*control.SliceUsage)) error {
	n.Helper()
	h := control.SliceUsage{ID: fmt.Sprintf("n1/scoring/%d", id), Claim: "scoring", Profile: "1g.18gb", Millis: 1000}
	for _, e := range edit {
		e(&h)
	}
	ctx, cancel := context.WithTimeout(n.Context(), hang)
	defer cancel()
	return n.Charge(ctx, "acme", h)
}

func TestCharge(t *testing.T) {
	n := newNode(t, Config{RecoverAfter: time.Millisecond})
	if err := n.charge(1); !errors.Is(err, errAsleep) {
		t.Fatalf("a worker that hibernates was woken at once: %v", err)
	}
	n.acquire().Release()
	for id := range 3 {
		if err := n.charge(id + 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.charge(4, func(h *control.SliceUsage) { h.Profile = "" }); err != nil {
		t.Fatal(err)
	}
	if s := n.until(Serving); s.Leases != 0 || s.Held["1g.18gb"] != 3*time.Second || s.Held["cpu"] != time.Second {
		t.Errorf("%d leases, held %v", s.Leases, s.Held)
	}
	if err := n.charge(5, func(h *control.SliceUsage) { h.Model = "no space" }); err == nil || !strings.Contains(err.Error(), "no space") {
		t.Errorf("the worker could not: %v", err)
	}
	lease := n.acquire()
	if err := n.charge(5, func(h *control.SliceUsage) { h.Claim = "crashes" }); err == nil {
		t.Error("a worker that died has charged")
	}
	n.ended(lease) // Charge may know of the end before the state does
	lease.Release()
	n.until(Serving)
	if err := n.charge(5); err != nil {
		t.Errorf("after the crash: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Charge(ctx, "acme", control.SliceUsage{ID: "n1/scoring/6", Claim: "mute"}); !errors.Is(err, context.Canceled) {
		t.Errorf("without an answer: %v", err)
	}
	if err := n.Charge(t.Context(), "nobody", control.SliceUsage{ID: "n1/scoring/7"}); bulkhead.AsError(err).Kind != bulkhead.NotFound {
		t.Errorf("a tenant that does not exist: %v", err)
	}
}

func TestChargeWakesAfterAnHour(t *testing.T) {
	n := newNode(t, Config{})
	r, err := n.resident("acme")
	if err != nil {
		t.Fatal(err)
	}
	r.life.mu.Lock()
	r.life.since = r.life.since.Add(-wakeToCharge)
	r.life.mu.Unlock()
	if err := n.charge(1); err != nil {
		t.Fatal(err)
	}
	if s := n.until(Serving); s.Leases != 0 {
		t.Errorf("the charge holds %d leases", s.Leases)
	}
}
