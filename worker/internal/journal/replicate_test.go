package journal

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// fakeReplicator records the chunks that a journal ships and assembles them into files.
type fakeReplicator struct {
	mu              sync.Mutex
	filesByFirstSeq map[uint64][]byte
	chunks          []control.JournalChunk
}

func (s *fakeReplicator) Ship(p control.JournalChunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filesByFirstSeq == nil {
		s.filesByFirstSeq = map[uint64][]byte{}
	}
	p.Data = slices.Clone(p.Data)
	s.chunks = append(s.chunks, p)
	f := s.filesByFirstSeq[p.Segment]
	if f == nil {
		f = make([]byte, p.Offset) // this part was written before the replicator was attached
	}
	if int64(len(f)) != p.Offset {
		panic("a chunk does not continue its file")
	}
	s.filesByFirstSeq[p.Segment] = append(f, p.Data...)
}

func (s *fakeReplicator) get(first uint64) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.filesByFirstSeq[first])
}

// canceledContext returns a context with which Pending.Wait returns immediately.
func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestDataSentToReplicasMatchesSegmentFiles(t *testing.T) {
	cfg := testConfig(t)
	cfg.SegmentBytes = minSegmentSize
	s := &fakeReplicator{}
	cfg.Replicator = s
	for range 3 {
		j := mustOpen(t, cfg)
		p, err := j.Begin(j.Epoch()+1, nil)
		if err == nil {
			err = p.Wait(canceledContext())
		}
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("waiting for an unacknowledged epoch record: %v", err)
		}
		for range 400 {
			mustAppend(t, j, KindSettle, Written)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	}
	names, err := filepath.Glob(filepath.Join(cfg.Dir, "*.seg"))
	if err != nil || len(names) < 3 || len(names) != len(s.filesByFirstSeq) {
		t.Fatalf("%d segments, %d shipped, %v", len(names), len(s.filesByFirstSeq), err)
	}
	for _, name := range names {
		on, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		first, _ := segment.ParseSegmentName(filepath.Base(name))
		was := s.get(first)
		if len(was) == 0 || !bytes.HasPrefix(on, was) || !segment.AllZero(on[len(was):]) {
			t.Errorf("%s differs from the shipped bytes", filepath.Base(name))
		}
	}
	for _, p := range s.chunks {
		if len(p.Data) > control.MaxChunkSize {
			t.Errorf("a chunk has %d bytes", len(p.Data))
		}
	}
}

func TestRecordCountsAsReplicatedOnlyAfterLocalSyncAndReplicaAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		gate := make(chan struct{}, 100)
		slow := &faultyFS{noSync: true}
		cfg.FS, cfg.Replicator = slow, &fakeReplicator{}
		j := mustOpen(t, cfg)
		defer j.Close()
		e, err := j.Begin(7, nil)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if !e.Reached(Synced) || e.Reached(Replicated) {
			t.Fatal("the record is replicated without an acknowledgment")
		}
		if seq, _ := j.ReplicatedView().Head(); seq != 0 {
			t.Errorf("record %d is confirmed", seq)
		}
		j.Ack(e.Seq)
		if err := e.Wait(canceledContext()); err != nil || !e.Reached(Replicated) {
			t.Fatal(err)
		}
		if seq, hash := j.ReplicatedView().Head(); seq != e.Seq || hash == [32]byte{} {
			t.Errorf("record %d is confirmed", seq)
		}

		// The replicas acknowledge a record before the local sync has finished.
		slow.mu.Lock()
		slow.onSync = func(string) error { <-gate; return nil }
		slow.mu.Unlock()
		p, err := j.Append(KindSettle, Replicated, func(dst []byte, _ uint64) []byte { return append(dst, 1) })
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		j.Ack(p.Seq)
		synctest.Wait()
		if p.Reached(Replicated) || p.Reached(Synced) || !p.Reached(Written) {
			t.Error("the record is replicated before it is synced locally")
		}
		if seq, _ := j.ReplicatedView().Head(); seq != e.Seq {
			t.Errorf("record %d is in the replicated view before it is synced locally", seq)
		}
		gate <- struct{}{}
		if err := p.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}

		// Waiting for Synced does not wait for the replicas, and an acknowledgment does not cover
		// records that are appended later.
		j.Ack(1 << 40)
		gate <- struct{}{}
		q, err := j.Append(KindSettle, Synced, func(dst []byte, _ uint64) []byte { return append(dst, 1) })
		if err == nil {
			err = q.Wait(t.Context())
		}
		if err != nil || q.Reached(Replicated) {
			t.Errorf("%v, replicated %v", err, q.Reached(Replicated))
		}
		if seq, _ := j.ReplicatedView().Head(); seq != p.Seq {
			t.Errorf("record %d is confirmed, want %d", seq, p.Seq)
		}
		close(gate)
		flushed := make(chan error, 1)
		go func() { flushed <- j.Flush(t.Context(), Replicated) }()
		synctest.Wait()
		select {
		case err := <-flushed:
			t.Fatalf("Flush returned without an acknowledgment: %v", err)
		default:
		}
		j.Ack(q.Seq)
		if err := <-flushed; err != nil {
			t.Error(err)
		}
	})
}

// After Open, existing records enter the replicated view only when the replicas acknowledge them again.
func TestReopenedJournalTreatsRecordsAsUnreplicatedUntilAcknowledgedAgain(t *testing.T) {
	cfg := testConfig(t)
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	last := mustAppend(t, j, KindSettle, Replicated) // without replicas, this is the same as Synced
	j.Close()
	cfg.Replicator = &fakeReplicator{}
	j = mustOpen(t, cfg)
	if seq, _ := j.ReplicatedView().Head(); seq != 0 {
		t.Errorf("record %d is replicated without an acknowledgment", seq)
	}
	e, err := j.Begin(j.Epoch()+1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}
	c := j.ReplicatedView().Cursor(1)
	defer c.Close()
	count := func() (n int) {
		t.Helper()
		if err := c.Read(func(Record) error { n++; return nil }); err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := count(); n != 0 {
		t.Errorf("%d records are safe to read", n)
	}
	j.Ack(last)
	if n := count(); n != int(last) {
		t.Errorf("%d records, want %d", n, last)
	}
	j.Ack(e.Seq)
	if n := count(); n != 1 {
		t.Errorf("%d more records, want the epoch's", n)
	}
}

func TestCloseAndDiskErrorUnblockCallersWaitingForReplication(t *testing.T) {
	cfg := testConfig(t)
	cfg.Replicator = &fakeReplicator{}
	j := mustOpen(t, cfg)
	e, err := j.Begin(1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}
	j.Close()
	if err := e.Wait(testContext(t)); !errors.Is(err, ErrClosed) {
		t.Errorf("closed: %v", err)
	}

	disk := &faultyFS{}
	cfg = testConfig(t)
	cfg.FS, cfg.Replicator = disk, &fakeReplicator{}
	j = mustOpen(t, cfg)
	if e, err = j.Begin(1, nil); err != nil {
		t.Fatal(err)
	}
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}
	disk.mu.Lock()
	disk.onSync = func(string) error { return errors.New("io error") }
	disk.mu.Unlock()
	if err := tryAppend(t, j, KindSettle); !errors.Is(err, ErrPoisoned) {
		t.Fatalf("%v", err)
	}
	if err := e.Wait(testContext(t)); !errors.Is(err, ErrPoisoned) {
		t.Errorf("poisoned: %v", err)
	}
}

// Records of different epochs (periods of one writing process) must go into separate disk writes, even if they were
// queued together, because the header of a write names one epoch.
func TestRecordsOfDifferentWriterEpochsGoIntoSeparateDiskWrites(t *testing.T) {
	cfg := testConfig(t)
	j := mustOpen(t, cfg)
	j.mu.Lock() // so that the writer takes them together
	for e := bulkhead.Epoch(4); e < 7; e++ {
		j.epoch, j.epochStarted = e, true
		for _, kind := range []Kind{KindEpoch, KindSettle, KindSettle} {
			if _, err := j.addLocked(nil, kind, Synced, func(dst []byte, _ uint64) []byte { return append(dst, 1) }); err != nil {
				t.Fatal(err)
			}
		}
	}
	j.mu.Unlock()
	if err := j.Sync(testContext(t)); err != nil {
		t.Fatal(err)
	}
	want := bulkhead.Epoch(4)
	if err := j.Replay(1, func(r Record) error {
		if r.Kind == KindEpoch && r.Seq > 1 {
			want++
		}
		if r.Epoch != want {
			t.Errorf("record %d is of epoch %d, want %d", r.Seq, r.Epoch, want)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	j.Close()
	f, err := os.Open(filepath.Join(cfg.Dir, segment.SegmentName(1)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	head := make([]byte, segment.SectorSize)
	if _, err := f.ReadAt(head, 0); err != nil {
		t.Fatal(err)
	}
	h, err := segment.ParseHeader(head)
	if err != nil {
		t.Fatal(err)
	}
	r, epochs := segment.NewReader(f, h), []bulkhead.Epoch{}
	for r.Next() {
		epochs = append(epochs, r.Group().Epoch)
	}
	if !slices.Equal(epochs, []bulkhead.Epoch{4, 5, 6}) || r.Err() != nil {
		t.Errorf("groups of epochs %v, %v", epochs, r.Err())
	}
}

// Retention must not delete segments that a node may still need after a failover.
func TestOldSegmentsAreDeletedOnlyAfterReplicasAcknowledge(t *testing.T) {
	cfg := testConfig(t)
	cfg.SegmentBytes, cfg.MaxBytes = minSegmentSize, 4*minSegmentSize
	cfg.Replicator = &fakeReplicator{}
	j := mustOpen(t, cfg)
	if _, err := j.Begin(1, nil); err != nil {
		t.Fatal(err)
	}
	for j.Size() < 3*minSegmentSize+minSegmentSize/2 {
		mustAppend(t, j, KindSettle, Synced)
	}
	note := mustAppend(t, j, KindCheckpoint, Synced)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := j.Retain(ctx, note-1); err != nil || j.Oldest() != 1 {
		t.Fatalf("before the checkpoint is confirmed: from record %d, %v", j.Oldest(), err)
	}
	j.Ack(note)
	if err := j.Retain(ctx, note-1); !errors.Is(err, context.DeadlineExceeded) || j.Oldest() != 1 {
		t.Fatalf("before the retention record is confirmed: from record %d, %v", j.Oldest(), err)
	}
	done := make(chan error, 1)
	go func() { done <- j.Retain(testContext(t), note-1) }()
	for {
		select {
		case err := <-done:
			if err != nil || j.Oldest() == 1 {
				t.Errorf("from record %d, %v", j.Oldest(), err)
			}
			return
		default:
			seq, _ := j.Head()
			j.Ack(seq)
		}
	}
}
