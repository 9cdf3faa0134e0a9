package tenants

import (
	"testing"

	"go.uber.org/zap"
)

// BenchmarkAcquire measures the cost per request of acquiring and releasing a serving worker.
func BenchmarkAcquire(b *testing.B) {
	t := newLifecycle("acme", newFakeLifecycleHost(), zap.NewNop())
	t.state = Serving
	t.instance = &workerInstance{process: &fakeProcess{}}
	b.ReportAllocs()
	for b.Loop() {
		handle, err := t.acquire(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		handle.Release()
	}
}
