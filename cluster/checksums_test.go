package cluster

import (
	"reflect"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// A node computes its state's checksums at a fixed index and gets the same ones when it replays the log.
func TestReplayingRaftLogYieldsSameStateChecksums(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir(), SnapshotThreshold: 1 << 30})
	propose(t, n, createAcmeTenant())
	var all sync.WaitGroup
	for range 64 {
		all.Go(func() {
			for n.State().Index() < logEntriesBetweenChecksums+64 {
				if _, err := n.Propose(testContext(t), &command.SetSuspended{Tenant: "acme", Suspended: true}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	n.crash(t) // crashing the node waits for the background computation of the checksums
	sums := n.StateChecksums()
	if len(sums) != 1 || sums[0].Index != logEntriesBetweenChecksums || len(sums[0].Sections) < 10 {
		t.Fatalf("%+v", sums)
	}
	again := openNode(t, n.cfg)
	again.crash(t)
	if got := again.StateChecksums(); !reflect.DeepEqual(got, sums) {
		t.Errorf("%+v after a restart, it was %+v", got, sums)
	}
}
