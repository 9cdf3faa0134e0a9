package lease

import (
	"errors"
	"math"
	"os"
	"testing"
	"time"

	cluster "github.com/bulkhead-ai/bulkhead/cluster/lease"
	"golang.org/x/sys/unix"
)

func bootTime(t testing.TB) time.Duration {
	t.Helper()
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		t.Fatal(err)
	}
	return time.Duration(ts.Nano())
}

// newSharedMemoryLease returns the supervisor's lease page and a worker's mapping of it.
func newSharedMemoryLease(t testing.TB) (*cluster.Page, *Page) {
	t.Helper()
	supervisor, err := cluster.NewPage()
	if err != nil {
		t.Fatal(err)
	}
	f, err := supervisor.File()
	if err != nil {
		t.Fatal(err)
	}
	worker, err := Map(f)
	f.Close()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { worker.Close(); supervisor.Close() })
	return supervisor, worker
}

func TestLeaseCheckFailsShortlyBeforeExpiry(t *testing.T) {
	supervisor, worker := newSharedMemoryLease(t)
	for _, c := range []struct {
		until int64
		held  bool
	}{
		{0, false}, {math.MinInt64, false}, {math.MaxInt64, true}, {int64(bootTime(t) + minRemainingLeaseTime), false},
		{int64(bootTime(t) + time.Hour), true}, {int64(bootTime(t) - 1), false},
	} {
		supervisor.SetDeadline(c.until)
		if err := worker.Check(); (err == nil) != c.held || (err != nil && !errors.Is(err, ErrLost)) {
			t.Errorf("until %d: %v", c.until, err)
		}
	}
	supervisor.Close() // the supervisor exits
	if err := worker.Check(); !errors.Is(err, ErrLost) {
		t.Errorf("without a supervisor: %v", err)
	}
	var nilPage *Page
	if nilPage.Check() != nil || nilPage.Close() != nil {
		t.Error("a nil Page must never expire")
	}
}

func TestMappingSharedLeaseMemoryFailsIfFileIsAPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if _, err := Map(r); err == nil {
		t.Error("mapped a pipe")
	}
}

func BenchmarkCheck(b *testing.B) {
	supervisor, worker := newSharedMemoryLease(b)
	for name, until := range map[string]int64{"unlimited": math.MaxInt64, "limited": int64(bootTime(b) + time.Hour)} {
		b.Run(name, func(b *testing.B) {
			supervisor.SetDeadline(until)
			for b.Loop() {
				if worker.Check() != nil {
					b.Fatal("lost")
				}
			}
		})
	}
}
