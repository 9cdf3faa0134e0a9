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

// maxReusedBufferBytes is the capacity, in bytes, above which a batch's buffer is not kept for reuse.
const maxReusedBufferBytes = 512 << 10

// writer is the state of the writer goroutine.
type writer struct {
	f                 File
	header            segment.Header
	sealer            *sealer
	end               position // position after the last written record
	segmentBytes      int64    // size of the segment in bytes
	syncedSeq         uint64   // sequence number of the newest synced record; stored in the next write's header
	dirty             bool     // something was written since the last sync
	appendRate        rateMeter
	epoch             bulkhead.Epoch // epoch of the newest written record
	checkpointSeq     uint64         // newest checkpoint record written
	oldestRetainedSeq uint64         // sequence number of the first retained record, as of the newest written record
	buf               []byte
	scratch           []byte
}

// writeLoop is the writer goroutine. It takes all queued records, writes them with as few disk writes as possible,
// syncs once if a caller needs that, and wakes the callers. It returns when the journal is closed or a disk error has
// made it unwritable.
func (j *Journal) writeLoop() {
	for {
		b := j.nextBatch()
		if b == nil {
			if err := j.syncFile(); err != nil {
				j.failPermanently(nil, err)
			}
			return
		}
		if err := j.writeBatch(b); err != nil {
			j.failPermanently(b, err)
			return
		}
	}
}

// A sync costs more than the records in it. Under high load, the writer therefore waits for
// groupCommitDelay before each batch, to collect more records.
const (
	// The writer delays a batch to collect more records only if at least this many requests are running. With fewer,
	// the delay would mostly add latency.
	groupCommitMinRunningRequests  = 8
	groupCommitMinRecordsPerSecond = 2000 // records per second above which the load counts as high
	groupCommitDelay               = 2 * time.Millisecond
)

// rateMeter estimates the rate of incoming records from moving averages of the batch size and of the
// time between batches.
type rateMeter struct {
	lastBatchAt        time.Time
	avgBatchRecords    float64
	avgIntervalSeconds float64
}

func (m *rateMeter) observe(records int, now time.Time) {
	m.avgBatchRecords += (float64(records) - m.avgBatchRecords) / 16
	m.avgIntervalSeconds += (min(now.Sub(m.lastBatchAt).Seconds(), 1) - m.avgIntervalSeconds) / 16
	m.lastBatchAt = now
}

func (m *rateMeter) isHigh() bool {
	return m.avgBatchRecords > groupCommitMinRecordsPerSecond*m.avgIntervalSeconds
}

// nextBatch waits for queued records and returns them as a batch. It returns nil if the journal is
// closing and nothing is queued.
func (j *Journal) nextBatch() *batch {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.currentBatch.recordEnds) == 0 && !j.currentBatch.flushRequested {
		if j.closing {
			return nil
		}
		j.writerWake.Wait()
	}
	if j.numAttemptsAwaitingReceipt >= groupCommitMinRunningRequests && j.writer.appendRate.isHigh() {
		j.mu.Unlock()
		time.Sleep(groupCommitDelay)
		j.mu.Lock()
	}
	j.writer.appendRate.observe(len(j.currentBatch.recordEnds), time.Now())

	b := j.currentBatch
	var buf []byte
	if n := len(j.freeBuffers); n > 0 {
		buf, j.freeBuffers = j.freeBuffers[n-1], j.freeBuffers[:n-1]
	}
	j.currentBatch = j.newBatch(buf)
	return b
}

// writeBatch writes b, syncs it if necessary, and wakes the callers whose level has been reached.
func (j *Journal) writeBatch(b *batch) error {
	for done := 0; done < len(b.recordEnds); {
		n, err := j.writeRecordGroup(b, done)
		if err != nil {
			return err
		}
		done += n
	}
	b.lastSeq = j.writer.end.seq
	b.finish(Written, nil)
	if b.needsSync {
		if err := j.syncFile(); err != nil {
			return err
		}
	}
	j.finishWrite(b)
	if b.needsSync {
		b.finish(Synced, nil)
	}
	if b.needsReplication {
		j.awaitReplication(b)
	}
	return nil
}

// finishWrite updates the free space and the durable position after b was written, and recycles the
// buffer of b.
func (j *Journal) finishWrite(b *batch) {
	w := &j.writer
	j.mu.Lock()
	defer j.mu.Unlock()
	j.queuedBytes -= b.reservedDiskBytes
	j.segmentFreeBytes = w.segmentBytes - w.end.off
	if !w.dirty {
		j.lastSyncedPosition = w.end
	}
	if cap(b.plaintext) <= maxReusedBufferBytes && len(j.freeBuffers) < 2 {
		j.freeBuffers = append(j.freeBuffers, b.plaintext)
	}
	b.plaintext, b.recordEnds = nil, nil
	if j.spaceWaiters > 0 {
		j.notifySpaceLocked()
	}
	j.startPreallocationLocked()
}

// writeRecordGroup makes one disk write (a group) with as many records of b as fit, beginning with the index from. It
// returns how many records it wrote.
func (j *Journal) writeRecordGroup(b *batch, from int) (n int, err error) {
	w := &j.writer
	n = b.countRecordsThatFit(from, w.segmentBytes-w.end.off)
	if n == 0 {
		return j.startSegment(b, from)
	}
	w.encodeGroup(w.buf[:0], b, from, n, j.sessionNonce)
	if _, err := w.f.WriteAt(w.buf, w.end.off); err != nil {
		return 0, fmt.Errorf("write record %d: %w", b.firstSeq+uint64(from), err)
	}
	j.shipToReplicas(w.end.off, w.buf)
	w.end.off += int64(len(w.buf))
	w.dirty = true
	return n, nil
}

// countRecordsThatFit returns how many records of b, starting at index from, fit into one disk write (a group) that
// takes at most room bytes on disk. A record is never separated from the diagnostic details that were appended with
// it.
func (b *batch) countRecordsThatFit(from int, room int64) int {
	end := len(b.recordEnds)
	for _, update := range b.headerUpdates {
		if update.epoch != 0 && update.recordIndex > from { // all records of a group have the same epoch
			end = min(end, update.recordIndex)
		}
	}
	for ; end > from; end-- {
		size := b.recordEnds[end-1] - b.recordOffset(from)
		tooLong := end > from+1 && size > maxGroupPlaintext
		endsInDetails := b.plaintext[b.recordOffset(end-1)] == byte(kindDetails)
		if !tooLong && !endsInDetails && diskSpaceFor(size) <= room {
			break
		}
	}
	return end - from
}

// recordOffset returns the offset in b.plaintext of the record with index i.
func (b *batch) recordOffset(i int) int {
	if i == 0 {
		return 0
	}
	return b.recordEnds[i-1]
}

// encodeGroup encrypts n records of b, starting at index from, as one group. It appends the sectors to
// dst, stores the result in w.buf, and advances the sequence number and hash in w.end.
func (w *writer) encodeGroup(dst []byte, b *batch, from, n int, incarnation uint64) {
	for _, update := range b.headerUpdates {
		if update.recordIndex >= from && update.recordIndex < from+n {
			w.checkpointSeq = max(w.checkpointSeq, update.checkpointSeq)
			w.oldestRetainedSeq = max(w.oldestRetainedSeq, update.oldestSeq)
			w.epoch = max(w.epoch, update.epoch)
		}
	}

	first := b.firstSeq + uint64(from)
	g := segment.Group{
		First: first, Last: first + uint64(n) - 1, Floor: w.syncedSeq, Epoch: w.epoch,
		Incarnation: incarnation, Checkpoint: w.checkpointSeq, Oldest: w.oldestRetainedSeq,
	}
	w.buf, w.scratch = w.sealer.seal(dst, w.scratch, g, b.plaintext[b.recordOffset(from):b.recordEnds[from+n-1]], &w.end.hash)
	w.end.seq = g.Last
}

// startSegment switches to a new segment file and writes records of b to it, starting at the index from. It returns
// the number of records written. The old segment is synced first, and the new one is synced before it is renamed. A
// power failure can therefore interrupt only a write to the newest segment, and never its first write.
func (j *Journal) startSegment(b *batch, from int) (n int, err error) {
	if err := j.syncFile(); err != nil {
		return 0, err
	}
	s, err := j.takeSpareSegment()
	if err != nil {
		return 0, err
	}
	w := &j.writer
	first := b.firstSeq + uint64(from)
	h := newHeader(s.size, first, w.sealer.firstSeq, w.end.off, w.end.hash)
	seal, err := j.keys.newSealer(&h)
	if err != nil {
		return 0, err
	}

	n = b.countRecordsThatFit(from, s.size-segment.SectorSize)
	old := w.f
	w.f = s.f
	w.header = h
	w.sealer = seal
	w.segmentBytes = s.size
	w.encodeGroup(h.Append(w.buf[:0], j.keys.signHeader), b, from, n, j.sessionNonce)
	if err := j.activateSpareSegment(s, first); err != nil {
		return 0, errors.Join(fmt.Errorf("begin segment %s: %w", segment.SegmentName(first), err), old.Close())
	}

	j.shipToReplicas(0, w.buf)
	w.end.off = int64(len(w.buf))
	w.syncedSeq = w.end.seq
	j.mu.Lock()
	j.segments = append(j.segments, segmentFile{h})
	j.lastSyncedPosition = w.end
	j.mu.Unlock()
	if err := old.Close(); err != nil { // it is synced, so no data can be lost
		j.log.Warn("close full journal segment", zap.Error(err))
	}
	return n, nil
}

// activateSpareSegment writes the writer's buffer to the start of s, syncs it, and renames s to the segment
// that starts with record first.
func (j *Journal) activateSpareSegment(s *spareSegmentFile, first uint64) error {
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

// takeSpareSegment removes and returns the next preallocated segment file. It waits if one is being prepared.
func (j *Journal) takeSpareSegment() (*spareSegmentFile, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.preallocatedSegments) == 0 {
		if !j.preallocating { // waitForSpaceLocked prevents this
			return nil, fmt.Errorf("%w: no segment is prepared", ErrLowSpace)
		}
		changed := j.spaceChanged
		j.mu.Unlock()
		<-changed
		j.mu.Lock()
	}
	s := j.preallocatedSegments[0]
	j.preallocatedSegments = j.preallocatedSegments[1:]
	j.segmentFreeBytes = s.size - segment.SectorSize
	return s, nil
}

// syncFile makes all written records durable.
func (j *Journal) syncFile() error {
	w := &j.writer
	if !w.dirty {
		return nil
	}
	if err := w.f.Datasync(); err != nil {
		return fmt.Errorf("sync records up to %d: %w", w.end.seq, err)
	}
	w.dirty, w.syncedSeq = false, w.end.seq
	return nil
}

// failPermanently makes all waiting callers and all later appends fail with ErrPoisoned. b is the batch that was
// being written, or nil.
func (j *Journal) failPermanently(b *batch, cause error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.fatalDiskErr = fmt.Errorf("%w: %w", ErrPoisoned, cause)
	j.log.Error("journal is poisoned", zap.Error(cause))
	for _, b := range [...]*batch{b, j.currentBatch} {
		if b != nil {
			for level := range Durability(numDurabilityLevels) {
				b.finish(level, j.fatalDiskErr)
			}
		}
	}
	j.failReplicationWaitersLocked(j.fatalDiskErr)
	j.currentBatch = j.newBatch(nil)
	j.notifySpaceLocked()
}
