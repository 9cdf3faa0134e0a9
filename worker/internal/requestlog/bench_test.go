package requestlog

import (
	"syscall"
	"testing"
)

// BenchmarkCatchUp reports the process's CPU time per indexed receipt, including compaction.
func BenchmarkCatchUp(b *testing.B) {
	j := testJournal(b)
	l := mustOpen(b, testConfig(b, j))
	const group = 1000
	for n := 0; n < b.N; n += group {
		appendReceipts(b, j, group)
	}
	start := cpuTime(b)
	b.ResetTimer()
	if err := l.CatchUp(testContext(b)); err != nil {
		b.Fatal(err)
	}
	if err := l.Close(); err != nil {
		b.Fatal(err)
	}
	n := (b.N + group - 1) / group * group
	b.ReportMetric(float64(cpuTime(b)-start)/float64(n)/1000, "cpu-µs/receipt")
}

// cpuTime returns the process's CPU time in nanoseconds.
func cpuTime(t testing.TB) int64 {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return u.Utime.Nano() + u.Stime.Nano()
}
