package auditlog

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
)

func TestAuthFailuresAreCountedPerSourceAndMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures, recorder := NewAuthFailures(nil), new(fakeRecorder)
		stop := runInBackground(t, func(ctx context.Context) { failures.Run(ctx, recorder) })
		defer stop()
		checkEventCount := func(when string, want int) {
			t.Helper()
			if got := len(recorder.recorded()); got != want {
				t.Errorf("%s: got %d events, want %d", when, got, want)
			}
		}

		addr := netip.MustParseAddr("192.0.2.1")
		for range 1000 {
			failures.Add("data", addr)
		}
		failures.Add("data", netip.MustParseAddr("::ffff:192.0.2.1"))
		failures.Add("admin", addr)
		failures.Add("data", netip.MustParseAddr("2001:db8::1"))
		time.Sleep(59 * time.Second)
		checkEventCount("before the end of the minute", 0)

		time.Sleep(2 * time.Second)
		got := map[string]int64{}
		for _, e := range recorder.recorded() {
			if e.Action != ActionRefused || e.Phase != audit.Single || e.Result != audit.Denied || e.Actor.Method != "none" || e.Op == "" {
				t.Errorf("event = %+v", e)
			}
			got[e.Object+" "+e.Actor.Address] = e.Count
		}
		want := map[string]int64{"port data 192.0.2.1": 1001, "port admin 192.0.2.1": 1, "port data 2001:db8::1": 1}
		if !maps.Equal(got, want) {
			t.Errorf("counts = %v, want %v", got, want)
		}

		time.Sleep(5 * time.Minute)
		checkEventCount("without new failures", 3)
		failures.Add("data", addr)
		stop()
		checkEventCount("after the shutdown", 4)
	})
}

func TestNumberOfAuditEventsForAuthFailuresIsBounded(t *testing.T) {
	const total = 5001
	failures := NewAuthFailures(nil)
	for i := range total - 1 {
		failures.Add("data", netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}))
	}
	failures.Add("data", netip.Addr{})

	// If writing to the audit log fails, no counts may be lost, and the number of tracked sources must stay within
	// its limit.
	recorder := &fakeRecorder{err: errors.New("no quorum")}
	for flushes := range 4 {
		if sources, n := failures.Pending(); sources != maxAuthFailureSources || n != total {
			t.Fatalf("after %d failed flushes, %d failures from %d sources are pending", flushes, n, sources)
		}
		failures.flush(t.Context(), recorder)
	}

	recorder.err = nil
	failures.flush(t.Context(), recorder)
	var recorded int64
	for _, event := range recorder.recorded() {
		recorded += event.Count
	}
	if events := len(recorder.recorded()); events != maxAuthFailureSources+1 || recorded != total {
		t.Errorf("got %d failures in %d events, want %d in %d", recorded, events, total, maxAuthFailureSources+1)
	}
}
