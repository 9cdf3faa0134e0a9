package replica

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// segments lists a node's segment files, oldest first.
func (n *testNode) segments(t testing.TB) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(n.journalDir(), "*.seg"))
	if err != nil || len(names) == 0 {
		t.Fatalf("segments of %s: %v, %v", n.id, names, err)
	}
	slices.Sort(names)
	return names
}

// editFile applies edit to the contents of a file.
func editFile(t testing.TB, name string, edit func(b []byte)) {
	t.Helper()
	b, err := os.ReadFile(name)
	must(t, err)
	edit(b)
	must(t, os.WriteFile(name, b, 0o600))
}

// lengthWithoutTrailingZeros returns the length of a segment without its trailing zeros.
func lengthWithoutTrailingZeros(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }

// The node that runs the tenant repairs each kind of damage on a peer's disk, after which the replica counts
// toward the quorum again.
func TestDamagedReplicaIsRepaired(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	o.writeSeveralSegments(t)
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	rng := rand.New(rand.NewPCG(7, 7))
	for _, at := range []string{"newest", "oldest", "header", "torn", "gone"} {
		t.Run(at, func(t *testing.T) {
			n := tc.nodes[2]
			n.stop()
			names := n.segments(t)
			newest := names[len(names)-1]
			flip := func(from int) func([]byte) {
				return func(b []byte) { b[from+rng.IntN(lengthWithoutTrailingZeros(b)-from)] ^= 1 << rng.IntN(8) }
			}
			switch at {
			case "newest":
				editFile(t, newest, flip(segment.SectorSize))
			case "oldest":
				editFile(t, names[0], flip(segment.SectorSize))
			case "header":
				editFile(t, newest, func(b []byte) { b[rng.IntN(segment.SectorSize)] ^= 4 })
			case "torn":
				editFile(t, newest, func(b []byte) { clear(b[(lengthWithoutTrailingZeros(b)-1)/segment.SectorSize*segment.SectorSize:]) })
			case "gone":
				must(t, os.Remove(names[len(names)/2]))
			}
			n.start()
			if at == "oldest" || at == "gone" { // opening a replica does not detect this damage
				if err := n.store.Scrub(t.Context(), tenant); !errors.Is(err, ErrDamaged) {
					t.Fatalf("scrub of a damaged replica: %v", err)
				}
				n.stop() // closes the existing streams
				n.start()
			}
			must(t, o.write(1, 100))
			must(t, o.waitForCatchUp("n2"))
			tc.requireSameSegments(0, 2)
			if err := n.store.Scrub(t.Context(), tenant); err != nil {
				t.Errorf("scrub of a repaired replica: %v", err)
			}
			for _, c := range n.store.LocalStatuses() {
				if c.Incomplete {
					t.Error("a repaired replica is still marked incomplete")
				}
			}
		})
	}
}

// A damaged local replica does not count toward the quorum, so the failover needs both peers.
func TestNodeTakingOverTenantRepairsItsCorruptReplicaFromPeers(t *testing.T) {
	t.Parallel() // waits for the quorum timeout
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	for range 50 {
		must(t, o.write(1, 700))
	}
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	o.close()
	voters := tc.voters()
	n := tc.nodes[1]
	n.stop()
	names := n.segments(t)
	editFile(t, names[len(names)-1], func(b []byte) { b[segment.SectorSize+30] ^= 1 })
	n.start()
	tc.nodes[0].stop()
	if _, err := tc.startOwner(1, OwnerConfig{Voters: voters}); !errors.Is(err, ErrDamaged) {
		t.Errorf("failover with a damaged replica and one peer: %v", err)
	}
	tc.nodes[0].start()
	o, err = tc.startOwner(1, OwnerConfig{Voters: voters})
	must(t, err)
	must(t, o.waitForCatchUp("n0"))
	tc.requireSameSegments(0, 1)
}

func TestReplicaStillRejectsOlderEpochsAfterRestart(t *testing.T) {
	tc := newTestCluster(t, 3)
	tc.epoch = 6
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.write(1, 0))
	o.close()
	for _, n := range tc.nodes {
		diskID := n.store.DiskID()
		n.stop()
		n.start()
		if n.store.DiskID() != diskID {
			t.Errorf("the disk ID of %s changed", n.id)
		}
	}
	_, err = tc.nodes[1].store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 6, Voters: tc.voters()})
	var e *bulkhead.Error
	if !errors.Is(err, ErrFenced) || !errors.As(err, &e) || e.Code != "fenced" || e.Kind != bulkhead.Unavailable {
		t.Errorf("an epoch below the promised one: %v", err)
	}
	_, err = tc.nodes[1].store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 8, Voters: tc.voters(), MinSeq: 3})
	if !errors.Is(err, ErrBehindLedger) {
		t.Errorf("failover with MinSeq beyond the journal: %v", err)
	}
	pos, err := tc.nodes[1].store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 8, Voters: tc.voters(), MinSeq: 2})
	if err != nil || pos.Seq != 2 {
		t.Errorf("failover with MinSeq at the end of the journal: %+v, %v", pos, err)
	}
}

// A wiped disk gets a new ID, so it does not count as the old voter. It is promoted once it has
// caught up, and the promotion is retried if its outcome is unknown.
func TestWipedDiskRejoinsAsNewVoter(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, 3)
	updates := make(chan Replicas, 1)
	asked := make(chan Replicas, 4)
	o, err := tc.startOwner(0, OwnerConfig{Updates: updates, Promote: func(_ context.Context, _ []command.Replica, want Replicas) (Replicas, error) {
		asked <- want
		if len(asked) == 1 {
			return Replicas{}, errors.New("outcome unknown")
		}
		return want, nil
	}})
	must(t, err)
	o.writeSeveralSegments(t)
	n, voters := tc.nodes[2], tc.voters()
	n.stop()
	must(t, os.RemoveAll(n.dir))
	must(t, os.MkdirAll(n.dir, 0o700))
	n.start()
	if n.store.DiskID() == voters[2].DiskID {
		t.Fatal("a wiped disk keeps its identity")
	}
	fresh := command.Replica{Node: "n2", DiskID: n.store.DiskID()}
	must(t, o.write(1, 0)) // n0 and n1 form the quorum
	updates <- Replicas{Voters: voters, Learners: []command.Replica{fresh}}
	for try := range 2 {
		select {
		case want := <-asked:
			if !sameSet(want.Voters, []command.Replica{voters[0], voters[1], fresh}) || len(want.Learners) > 0 {
				t.Errorf("asked for %+v", want)
			}
			if try == 0 {
				asked <- want // the second call sees that there was a first
			}
		case <-time.After(time.Minute):
			t.Fatal("Promote was not called")
		}
	}
	must(t, o.waitForCatchUp("n2"))
	tc.nodes[1].stop()
	must(t, o.write(1, 0)) // the quorum now depends on the new disk
	tc.requireSameSegments(0, 2)
}

func TestFailedSyncDisablesReplicaUntilRestart(t *testing.T) {
	t.Parallel() // waits for the quorum timeout
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	n := tc.nodes[2]
	n.faults.setErrors(syscall.EIO, nil)
	must(t, o.write(1, 0)) // n0 and n1 form the quorum
	n.waitForError(ErrPoisoned)
	n.faults.setErrors(nil, nil)
	syncs := n.faults.datasyncCount()
	for range 5 {
		must(t, o.write(1, 0))
	}
	tc.nodes[1].stop()
	if _, err := tc.startOwner(0, OwnerConfig{}); !errors.Is(err, ErrNoQuorum) {
		t.Errorf("failover that needs the poisoned replica for its quorum: %v", err)
	}
	if again := n.faults.datasyncCount(); again != syncs {
		t.Errorf("a poisoned replica was synced %d more times", again-syncs)
	}
	n.stop()
	n.start() // a restart rereads the files from disk
	o, err = tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.waitForCatchUp("n2"))
	tc.requireSameSegments(0, 2)
}

func (d *faultDisk) datasyncCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.datasyncCalls
}

func TestReplicaRecoversFromFullDisk(t *testing.T) {
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.waitForCatchUp("n2"))
	n := tc.nodes[2]
	n.faults.setErrors(nil, syscall.ENOSPC)
	o.writeSeveralSegments(t)
	n.waitForError(ErrLowSpace)
	n.faults.setErrors(nil, nil)
	must(t, o.waitForCatchUp("n2"))
	if n.reportsError(ErrLowSpace) {
		t.Error("the disk is still reported as full")
	}
	tc.requireSameSegments(0, 2)
}

// If a power failure loses any sectors of the last batch of records, opening the journal drops that batch and
// keeps all earlier ones.
func TestOpenDropsPartiallyWrittenLastBatchOfRecords(t *testing.T) {
	d := newMemDisk()
	dir, err := d.newProcessView().OpenDir("journal", true)
	must(t, err)
	p, err := openJournalWriter(dir, 1, 64<<10, func(control.JournalChunk) {})
	must(t, err)
	for i := range 5 {
		must(t, p.write([]uint64{uint64(i + 1)}, 300))
		must(t, p.sync())
	}
	before := p.journal.head
	from := p.journal.writeOffset
	must(t, p.write([]uint64{6}, 5000))
	after := p.journal.head
	to := p.journal.writeOffset
	p.Close()
	f := d.dirs["journal"].currentFiles[segment.SegmentName(1)]
	whole := slices.Clone(f.data)
	rng := rand.New(rand.NewPCG(3, 3))
	for mask := range 200 {
		f.data = slices.Clone(whole)
		torn := false
		for at := from; at < to; at += segment.SectorSize {
			if rng.IntN(4) == 0 {
				clear(f.data[at : at+segment.SectorSize])
				torn = true
			}
		}
		dir, err := d.newProcessView().OpenDir("journal", false)
		must(t, err)
		j, err := openJournal(dir, &preallocator{dir: dir}, 0, false)
		must(t, err)
		want := after
		if torn {
			want = before
		}
		if j.damageErr != nil || j.head != want {
			t.Errorf("mask %d: ends at %d, want %d; %v", mask, j.head.Seq, want.Seq, j.damageErr)
		}
		if torn && !segment.AllZero(f.data[from:to]) {
			t.Errorf("mask %d: the torn group is still there", mask)
		}
		must(t, j.Close())
	}
}

func TestJournalDirectoryRefusesToOpenLinksAndSpecialFiles(t *testing.T) {
	base := t.TempDir()
	outside := filepath.Join(t.TempDir(), "outside")
	must(t, os.WriteFile(outside, []byte("secret"), 0o600))
	path := filepath.Join(base, "data", "journal")
	dir, err := Disk().OpenDir(path, true)
	must(t, err)
	defer dir.Close()
	must(t, os.Symlink(outside, filepath.Join(path, "link")))
	must(t, os.Link(outside, filepath.Join(path, "hard")))
	must(t, syscall.Mkfifo(filepath.Join(path, "fifo"), 0o600))
	for _, name := range []string{"link", "hard", "fifo", "../journal/x", "."} {
		if f, err := dir.Create(name); err == nil {
			f.Close()
			t.Errorf("created %s", name)
		}
		if f, err := dir.Open(name, true); err == nil {
			f.Close()
			t.Errorf("opened %s", name)
		}
	}
	if b, _ := os.ReadFile(outside); string(b) != "secret" {
		t.Error("a file outside was changed")
	}
	must(t, os.Rename(path, path+".away"))
	must(t, os.Symlink(base, path))
	if d, err := Disk().OpenDir(path, true); err == nil {
		d.Close()
		t.Error("opened a directory through a link")
	}
	info, err := os.Stat(path + ".away")
	must(t, err)
	if info.Mode().Perm() != 0o700 {
		t.Errorf("mode %v", info.Mode())
	}
}

func TestDirLockIsExclusive(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data", "journal")
	var dirs []Dir
	for range 2 {
		d, err := Disk().OpenDir(path, true)
		must(t, err)
		defer d.Close()
		dirs = append(dirs, d)
	}
	must(t, dirs[0].Lock())
	if err := dirs[1].Lock(); !errors.Is(err, ErrBusy) {
		t.Errorf("locked twice: %v", err)
	}
	must(t, dirs[0].Close())
	must(t, dirs[1].Lock())
}

// If a replica cannot store the new epoch of a failover because its disk is full, it rejects the request but
// is not disabled. It counts toward the quorum again as soon as there is space.
func TestReplicaRecoversFromFullDiskDuringFailover(t *testing.T) {
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	n := tc.nodes[2]
	n.faults.failMetadataWrites(syscall.ENOSPC)
	_, err = tc.startOwner(0, OwnerConfig{})
	must(t, err)
	n.waitForError(ErrLowSpace)
	n.faults.failMetadataWrites(nil)
	tc.nodes[1].stop()
	o, err = tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.waitForCatchUp("n2"))
	tc.requireSameSegments(0, 2)
}
