package replica

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// BenchmarkQuorumAppend appends records sequentially. Each record is written and synced locally
// and acknowledged by one of two peers over loopback. For comparison, it also measures a plain
// fdatasync of the same size into preallocated space. All three nodes share one disk.
func BenchmarkQuorumAppend(b *testing.B) {
	for _, size := range []int{200, 4000} {
		b.Run(fmt.Sprintf("%dB", size), func(b *testing.B) {
			plain := measurePlainSyncs(b, size, b.N)
			tc := newTestCluster(b, 3)
			o, err := tc.startOwner(0, OwnerConfig{})
			must(b, err)
			must(b, o.waitForCatchUp("n1"))
			must(b, o.waitForCatchUp("n2"))
			var took []time.Duration
			b.ResetTimer()
			for range b.N {
				at := time.Now()
				must(b, o.writeAndSyncConcurrently(size))
				took = append(took, time.Since(at))
			}
			b.StopTimer()
			reportPercentiles(b, "quorum", took)
			reportPercentiles(b, "fdatasync", plain)
			b.ReportMetric(float64(percentile(took, 50))/float64(percentile(plain, 50)), "p50-ratio")
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "appends/s")
			o.close()
			for _, n := range tc.nodes {
				n.stop()
			}
		})
	}
}

// BenchmarkQuorumThroughput appends groups of 16 records without waiting for acknowledgements,
// so that the stream is pipelined and one sync on a peer covers several groups.
func BenchmarkQuorumThroughput(b *testing.B) {
	tc := newTestCluster(b, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(b, err)
	must(b, o.waitForCatchUp("n1"))
	must(b, o.waitForCatchUp("n2"))
	ids := make([]uint64, 16)
	b.ResetTimer()
	for range b.N {
		must(b, o.writer.write(ids, 16*200))
		must(b, o.writer.sync())
	}
	must(b, o.waitForAck(o.writer.journal.head.Seq))
	b.StopTimer()
	b.ReportMetric(float64(16*b.N)/b.Elapsed().Seconds(), "records/s")
}

// writeAndSyncConcurrently appends a record and syncs it locally while waiting for the quorum.
func (o *testOwner) writeAndSyncConcurrently(size int) error {
	if err := o.writer.write([]uint64{1}, size); err != nil {
		return err
	}
	var syncErr error
	var syncing sync.WaitGroup
	syncing.Go(func() { syncErr = o.writer.sync() })
	err := o.waitForAck(o.writer.journal.head.Seq)
	syncing.Wait()
	if syncErr != nil {
		return syncErr
	}
	return err
}

func measurePlainSyncs(b *testing.B, size, n int) (took []time.Duration) {
	b.Helper()
	name := filepath.Join(b.TempDir(), "plain")
	must(b, os.WriteFile(name, make([]byte, 4<<20), 0o600))
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	must(b, err)
	defer f.Close()
	must(b, f.Sync())
	block := make([]byte, (size/512+1)*512)
	for i := range n {
		at := time.Now()
		_, err := f.WriteAt(block, int64(i*len(block))%(4<<20-8192))
		must(b, err)
		must(b, durable.SegmentFile{File: f}.Datasync())
		took = append(took, time.Since(at))
	}
	return took
}

func percentile(took []time.Duration, p int) time.Duration {
	sorted := slices.Sorted(slices.Values(took))
	return sorted[(len(sorted)-1)*p/100]
}

func reportPercentiles(b *testing.B, name string, took []time.Duration) {
	for _, p := range []int{50, 99} {
		b.ReportMetric(float64(percentile(took, p).Microseconds()), fmt.Sprintf("%s-p%d-us", name, p))
	}
}
