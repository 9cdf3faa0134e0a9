package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
	"go.uber.org/zap"
)

// maxReusedBuffer is the capacity, in bytes, above which a batch's buffer is not kept for reuse.
const keepBuffer = 512 << 10

// writer is the state of the writer goroutine.
type writer struct {
	f          File
	header     segment.Header
	seal       *sealer
	at         position // end of the written groups
	size       int64    // size of the segment in bytes
	synced     uint64   // newest synced record, which is the floor of the next group
	dirty      bool     // something was written since the last sync
	pace       pace
	epoch      bulkhead.Epoch // epoch of the newest written record
	checkpoint uint64         // newest checkpoint record written
	oldest     uint64         // first retained record, as of the newest written record
	buf        []byte
	scratch    []byte
}

// writeLoop is the writer goroutine. It takes all queued records, writes them in as few groups as
// possible, syncs once if a caller needs that, and wakes the callers. It returns when the journal is
// closed or poisoned.
func (j *Journal) write() {
	for {
		b := j.take()
		if b == nil {
			if err := j.syncFile(); err != nil {
				j.fail(nil, err)
			}
			return
		}
		if err := j.writeBatch(b); err != nil {
			j.fail(b, err)
			return
		}
	}
}

// A sync costs more than the records in it. Under high load, the writer therefore waits for
// groupCommitDelay before each batch, to collect more records.
const (
	gatherOpen = 8    // with fewer open intents, the next record may be waiting for this batch
	gatherRate = 2000 // records per second above which the load counts as high
	gatherTime = 2 * time.Millisecond
)

// rateMeter estimates the rate of incoming records from moving averages of the batch size and of the
// time between batches.
type pace struct {
	last    time.Time
	records float64
	seconds float64
}

func (p *pace) took(records int, now time.Time) {
	p.records += (float64(records) - p.records) / 16
	p.seconds += (min(now.Sub(p.last).Seconds(), 1) - p.seconds) / 16
	p.last = now
}

func (p *pace) fast() bool { return p.records > gatherRate*p.seconds }

// nextBatch waits for queued records and returns them as a batch. It returns nil if the journal is
// closing and nothing is queued.
func (j *Journal) take() *batch {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.fill.ends) == 0 && !j.fill.asked {
		if j.closing {
			return nil
		}
		j.wake.Wait()
	}
	if j.open >= gatherOpen && j.writer.pace.fast() {
		j.mu.Unlock()
		time.Sleep(gatherTime)
		j.mu.Lock()
	}
	j.writer.pace.took(len(j.fill.ends), time.Now())

	b := j.fill
	var buf []byte
	if n := len(j.free); n > 0 {
		buf, j.free = j.free[n-1], j.free[:n-1]
	}
	j.fill = j.newBatch(buf)
	return b
}

// writeBatch writes b, syncs it if necessary, and wakes the callers whose level has been reached.
func (j *Journal) writeBatch(b *batch) error {
	for done := 0; done < len(b.ends); {
		n, err := j.writeGroup(b, done)
		if err != nil {
			return err
		}
		done += n
	}
	b.last = j.writer.at.seq
	b.finish(Written, nil)
	if b.sync {
		if err := j.syncFile(); err != nil {
			return err
		}
	}
	j.settle(b)
	if b.sync {
		b.finish(Synced, nil)
	}
	if b.copied {
		j.confirm(b)
	}
	return nil
}

// finishWrite updates the free space and the durable position after b was written, and recycles the
// buffer of b.
func (j *Journal) settle(b *batch) {
	w := &j.writer
	j.mu.Lock()
	defer j.mu.Unlock()
	j.queued -= b.room
	j.room = w.size - w.at.off
	if !w.dirty {
		j.durable = w.at
	}
	if cap(b.plain) <= keepBuffer && len(j.free) < 2 {
		j.free = append(j.free, b.plain)
	}
	b.plain, b.ends = nil, nil
	if j.waiting > 0 {
		j.changedLocked()
	}
	j.prepareLocked()
}

// writeGroup writes one group with as many records of b as fit, beginning with index
// from. It returns how many it wrote.
func (j *Journal) writeGroup(b *batch, from int) (n int, err error) {
	w := &j.writer
	n = b.fit(from, w.size-w.at.off)
	if n == 0 {
		return j.writeSegment(b, from)
	}
	w.frame(w.buf[:0], b, from, n, j.incarnation)
	if _, err := w.f.WriteAt(w.buf, w.at.off); err != nil {
		return 0, fmt.Errorf("write record %d: %w", b.first+uint64(from), err)
	}
	j.ship(w.at.off, w.buf)
	w.at.off += int64(len(w.buf))
	w.dirty = true
	return n, nil
}

// countFitting returns how many records of b, starting at index from, fit into one group that takes at
// most room bytes on disk. A record is never separated from its details.
func (b *batch) fit(from int, room int64) int {
	end := len(b.ends)
	for _, m := range b.marks {
		if m.epoch != 0 && m.index > from { // all records of a group have the same epoch
			end = min(end, m.index)
		}
	}
	for ; end > from; end-- {
		size := b.ends[end-1] - b.offsetOf(from)
		tooLong := end > from+1 && size > maxGroup
		endsInDetails := b.plain[b.offsetOf(end-1)] == byte(kindDetails)
		if !tooLong && !endsInDetails && bytesFor(size) <= room {
			break
		}
	}
	return end - from
}

// offsetOf returns the offset in b.plain of the record with index i.
func (b *batch) offsetOf(i int) int {
	if i == 0 {
		return 0
	}
	return b.ends[i-1]
}

// encodeGroup encrypts n records of b, starting at index from, as one group. It appends the sectors to
// dst, stores the result in w.buf, and advances the sequence number and hash in w.end.
func (w *writer) frame(dst []byte, b *batch, from, n int, incarnation uint64) {
	for _, m := range b.marks {
		if m.index >= from && m.index < from+n {
			w.checkpoint = max(w.checkpoint, m.checkpoint)
			w.oldest = max(w.oldest, m.oldest)
			w.epoch = max(w.epoch, m.epoch)
		}
	}

	first := b.first + uint64(from)
	g := segment.Group{
		First: first, Last: first + uint64(n) - 1, Floor: w.synced, Epoch: w.epoch,
		Incarnation: incarnation, Checkpoint: w.checkpoint, Oldest: w.oldest,
	}
	w.buf, w.scratch = w.seal.seal(dst, w.scratch, g, b.plain[b.offsetOf(from):b.ends[from+n-1]], &w.at.hash)
	w.at.seq = g.Last
}

// startSegment starts the next segment with a group of b's records, starting at index from, and returns
// the number of records written. The old segment is synced first, and the new one is synced before it
// is renamed. So only the newest segment can have a torn group, and never as its first.
func (j *Journal) writeSegment(b *batch, from int) (n int, err error) {
	if err := j.syncFile(); err != nil {
		return 0, err
	}
	s, err := j.takeSpare()
	if err != nil {
		return 0, err
	}
	w := &j.writer
	first := b.first + uint64(from)
	h := newHeader(s.size, first, w.seal.first, w.at.off, w.at.hash)
	seal, err := j.keys.sealer(&h)
	if err != nil {
		return 0, err
	}

	n = b.fit(from, s.size-segment.SectorSize)
	old := w.f
	w.f = s.f
	w.header = h
	w.seal = seal
	w.size = s.size
	w.frame(h.Append(w.buf[:0], j.keys.sign), b, from, n, j.incarnation)
	if err := j.install(s, first); err != nil {
		return 0, errors.Join(fmt.Errorf("begin segment %s: %w", segment.SegmentName(first), err), old.Close())
	}

	j.ship(0, w.buf)
	w.at.off = int64(len(w.buf))
	w.synced = w.at.seq
	j.mu.Lock()
	j.segments = append(j.segments, segmentFile{h})
	j.durable = w.at
	j.mu.Unlock()
	if err := old.Close(); err != nil { // it is synced, so no data can be lost
		j.log.Warn("close full journal segment", zap.Error(err))
	}
	return n, nil
}

// installSpare writes the writer's buffer to the start of s, syncs it, and renames s to the segment
// that starts with record first.
func (j *Journal) install(s *spare, first uint64) error {
	if _, err := s.f.WriteAt(j.writer.buf, 0); err != nil {
		return err
	}
	if err := s.f.Datasync(); err != nil {
		return err
	}
	dir := j.cfg.Dir
	if err := j.fs.Rename(filepath.Join(dir, s.name), filepath.Join(dir, segment.SegmentName(first))); err != nil {
		return err
	}
	return j.fs.SyncDir(dir)
}

// takeSpare removes and returns the next spare. It waits if one is being prepared.
func (j *Journal) takeSpare() (*spare, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.spares) == 0 {
		if !j.preparing { // waitForSpaceLocked prevents this
			return nil, fmt.Errorf("%w: no segment is prepared", ErrLowSpace)
		}
		changed := j.changed
		j.mu.Unlock()
		<-changed
		j.mu.Lock()
	}
	s := j.spares[0]
	j.spares = j.spares[1:]
	j.room = s.size - segment.SectorSize
	return s, nil
}

// syncFile makes all written groups durable.
func (j *Journal) syncFile() error {
	w := &j.writer
	if !w.dirty {
		return nil
	}
	if err := w.f.Datasync(); err != nil {
		return fmt.Errorf("sync records up to %d: %w", w.at.seq, err)
	}
	w.dirty, w.synced = false, w.at.seq
	return nil
}

// poison makes all waiting callers and all later appends fail with ErrPoisoned. b is the batch that was
// being written, or nil.
func (j *Journal) fail(b *batch, cause error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.poison = fmt.Errorf("%w: %w", ErrPoisoned, cause)
	j.log.Error("journal is poisoned", zap.Error(cause))
	for _, b := range [...]*batch{b, j.fill} {
		if b != nil {
			for level := range Durability(levels) {
				b.finish(level, j.poison)
			}
		}
	}
	j.giveUpLocked(j.poison)
	j.fill = j.newBatch(nil)
	j.changedLocked()
}
