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

// charge charges acme for one second of a slice. The functions in edit can modify the usage.
func (n *managerFixture) charge(id int, edit ...func(*control.SliceUsage)) error {
	n.Helper()
	h := control.SliceUsage{ID: fmt.Sprintf("n1/scoring/%d", id), Claim: "scoring", Profile: "1g.18gb", Millis: 1000}
	for _, e := range edit {
		e(&h)
	}
	ctx, cancel := context.WithTimeout(n.Context(), testTimeout)
	defer cancel()
	return n.Charge(ctx, "acme", h)
}

func TestGPUTimeCountsAsBilledOnlyAfterWorkerAcknowledgesIt(t *testing.T) {
	n := newManagerFixture(t, Config{RecoverAfter: time.Millisecond})
	if err := n.charge(1); !errors.Is(err, errHibernating) {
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
	if s := n.waitForState(Serving); s.InFlight != 0 || s.SliceTime["1g.18gb"] != 3*time.Second || s.SliceTime["cpu"] != time.Second {
		t.Errorf("%d handles, held %v", s.InFlight, s.SliceTime)
	}
	if err := n.charge(5, func(h *control.SliceUsage) { h.Model = "no space" }); err == nil || !strings.Contains(err.Error(), "no space") {
		t.Errorf("the worker's error was not returned: %v", err)
	}
	handle := n.acquire()
	if err := n.charge(5, func(h *control.SliceUsage) { h.Claim = "crashes" }); err == nil {
		t.Error("a worker that died has charged")
	}
	n.waitForExit(handle) // Charge may notice the exit before the lifecycle does
	handle.Release()
	n.waitForState(Serving)
	if err := n.charge(5); err != nil {
		t.Errorf("after the crash: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Charge(ctx, "acme", control.SliceUsage{ID: "n1/scoring/6", Claim: "no-response"}); !errors.Is(err, context.Canceled) {
		t.Errorf("without a response: %v", err)
	}
	if err := n.Charge(t.Context(), "nobody", control.SliceUsage{ID: "n1/scoring/7"}); bulkhead.AsError(err).Kind != bulkhead.NotFound {
		t.Errorf("a tenant that does not exist: %v", err)
	}
}

func TestBillingGPUTimeStartsWorkerThatHasBeenStoppedForAnHour(t *testing.T) {
	n := newManagerFixture(t, Config{})
	r, err := n.entry("acme")
	if err != nil {
		t.Fatal(err)
	}
	r.lifecycle.mu.Lock()
	r.lifecycle.stateSince = r.lifecycle.stateSince.Add(-minIdleTimeBeforeStartingWorkerToBill)
	r.lifecycle.mu.Unlock()
	if err := n.charge(1); err != nil {
		t.Fatal(err)
	}
	if s := n.waitForState(Serving); s.InFlight != 0 {
		t.Errorf("the charge holds %d handles", s.InFlight)
	}
}
