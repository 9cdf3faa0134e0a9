package accounting

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
)

// BenchmarkRequest measures the admission and settlement of a request without replicas, including both
// syncs. It also reports the CPU time of the whole process.
func BenchmarkRequest(b *testing.B) {
	for name, workers := range map[string]int{"sequential": 1, "64 concurrent": 64} {
		b.Run(name, func(b *testing.B) {
			cfg := accountantConfigForDir(b.TempDir())
			cfg.SegmentBytes, cfg.MaxBytes = 4<<20, 1<<40
			f := openFixtureWithConfig(b, cfg, accountingtest.NewLedger(b))
			var left atomic.Int64
			left.Store(int64(b.N))
			start := cpuTime(b)
			b.ResetTimer()
			var all sync.WaitGroup
			for range workers {
				all.Go(func() {
					for left.Add(-1) >= 0 {
						f.settle(f.admit(newRequestID()), servedResult(7, 8))
					}
				})
			}
			all.Wait()
			b.StopTimer()
			b.ReportMetric(float64((cpuTime(b)-start).Microseconds())/float64(b.N), "cpu-µs/request")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
