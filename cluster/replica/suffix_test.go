package replica

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// The node that runs the tenant is partitioned and keeps writing while another node takes over. When the old
// node returns, its unreplicated records are saved to a file in the new node's journal directory and then cut
// from its replica.
func TestUnreplicatedRecordsOfOldOwnerAreSavedOnNewOwnerBeforeTruncation(t *testing.T) {
	r := newTestCluster(t, 3)
	o, err := r.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.write(2, 100))
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	voters := r.voters()
	r.nodes[1].stop()
	r.nodes[2].stop()
	want := map[record]bool{}
	for range 200 { // several segments
		r.lastRecordID++
		must(t, o.writer.write([]uint64{r.lastRecordID}, 1500))
		want[record{o.writer.epoch, r.lastRecordID}] = true
	}
	must(t, o.writer.sync())
	o.close()
	r.nodes[0].stop()
	r.nodes[1].start()
	r.nodes[2].start()
	next, err := r.startOwner(1, OwnerConfig{Voters: voters})
	must(t, err)
	r.nodes[0].start()

	here, err := Disk().OpenDir(r.nodes[1].journalDir(), false)
	must(t, err)
	defer here.Close()
	var name string
	testbed.Eventually(t, "the truncated suffix to arrive", func() bool {
		names, _ := listTruncatedRecordFiles(here)
		if len(names) != 1 {
			return false
		}
		name = names[0]
		return true
	})
	got := readTruncatedRecords(here, name)
	for r := range want {
		if !got[r] {
			t.Errorf("record %v is missing from the suffix", r)
		}
	}
	must(t, here.Remove(name))
	must(t, next.write(1, 0))
	must(t, next.waitForCatchUp("n0"))
	r.requireSameSegments(0, 1, 2)
}

// A replica whose first segment header is unreadable is replaced entirely.
func TestFailoverReplacesReplicaWithDamagedHeader(t *testing.T) {
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	for range 5 {
		must(t, o.write(1, 700))
	}
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	o.close()
	voters := tc.voters()
	n := tc.nodes[1]
	n.stop()
	editFile(t, n.segments(t)[0], func(b []byte) { b[30] ^= 4 })
	n.start()
	o, err = tc.startOwner(1, OwnerConfig{Voters: voters})
	must(t, err)
	o.close()
}
