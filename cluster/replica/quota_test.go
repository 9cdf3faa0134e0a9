package replica

import (
	"os"
	"testing"
)

// Peers store at most MaxBytes of a journal, regardless of how much the worker writes. A worker
// that deletes old segments can write indefinitely.
func TestPeersEnforceReplicaSizeLimit(t *testing.T) {
	t.Parallel()
	const segment, maxBytes = 64 << 10, 6 * 64 << 10
	tc := newTestCluster(t, 3)
	for _, n := range tc.nodes[1:] {
		n.stop()
		n.maxBytes = maxBytes
		n.start()
	}
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	for range 30 {
		p := o.writer
		p.quorumSeq, p.oldestKeptSeq = o.ackedSeq, p.journal.segments[max(0, len(p.journal.segments)-4)].First
		must(t, o.write(1, 20<<10))
	}
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	for range 30 { // the worker stops deleting segments and does not wait for acknowledgements
		tc.lastRecordID++
		must(t, o.writer.write([]uint64{tc.lastRecordID}, 20<<10))
	}
	for _, n := range tc.nodes[1:] {
		n.waitForError(ErrLowSpace)
		files, err := os.ReadDir(n.journalDir())
		must(t, err)
		var total int64
		for _, f := range files {
			info, err := f.Info()
			must(t, err)
			total += info.Size()
		}
		if total > maxBytes+segment { // allow for one preallocated segment file
			t.Errorf("%s has %d bytes", n.id, total)
		}
	}
}
