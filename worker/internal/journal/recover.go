package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
	"go.uber.org/zap"
)

// recover opens the journal on disk, or creates its first segment. Steps 1 to 4 modify no segment, so
// a damaged journal stays as it was found.
//
//  1. List the directory.
//  2. Read the newest segment.
//  3. Check that each segment continues the previous one.
//  4. Check the anchor.
//  5. Zero a torn write, rewrite the groups that may not have been synced, and sync. The rewrite is
//     needed because the kernel may have discarded their data after an earlier disk error.
//  6. Delete the segments that a retention record has already dropped.
func (j *Journal) recover() error {
	dir := j.cfg.Dir
	if err := j.fs.MakeDir(dir); err != nil {
		return fmt.Errorf("make journal directory: %w", err)
	}
	lock, err := j.fs.Lock(dir)
	if err != nil {
		return fmt.Errorf("lock journal (is another process using it?): %w", err)
	}
	j.lock = lock

	firsts, err := j.listSegments()
	if err != nil {
		return err
	}
	if len(firsts) == 0 {
		return j.createFirstSegment()
	}

	state, err := j.readNewestSegment(firsts[len(firsts)-1])
	if err != nil {
		return err
	}
	leftovers, err := j.checkSegments(firsts, state)
	if err != nil {
		return err
	}
	if err := j.checkForRollback(state); err != nil {
		return err
	}

	if err := j.repairNewestSegment(state); err != nil {
		return err
	}
	return j.removeSegments(leftovers)
}

// listSegments returns the first record number of every segment, sorted. It also opens the files that an earlier
// process preallocated for future segments.
func (j *Journal) listSegments() (firsts []uint64, err error) {
	entries, err := j.fs.ReadDir(j.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("list journal: %w", err)
	}
	for _, e := range entries {
		if first, ok := segment.ParseSegmentName(e.Name()); ok {
			firsts = append(firsts, first)
		} else if strings.HasPrefix(e.Name(), preallocatedFilePrefix) {
			if err := j.reuseSpareSegment(e.Name()); err != nil {
				return nil, fmt.Errorf("open %s: %w", e.Name(), err)
			}
		}
	}
	slices.Sort(firsts)
	return firsts, nil
}

// reuseSpareSegment opens a preallocated segment file that an earlier process left, or deletes it if its size is
// invalid. If the disk is full, the file is needed for the receipts of the requests that the crash interrupted.
func (j *Journal) reuseSpareSegment(name string) error {
	path := filepath.Join(j.cfg.Dir, name)
	f, err := j.fs.Open(path, true)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err != nil || size < minSegmentSize || size%segment.SectorSize != 0 {
		return errors.Join(err, f.Close(), j.fs.Remove(path))
	}
	if n, err := strconv.Atoi(strings.TrimPrefix(name, preallocatedFilePrefix)); err == nil {
		j.lastPreallocatedFileNumber = max(j.lastPreallocatedFileNumber, n)
	}
	j.leftoverPreallocatedSegments = append(j.leftoverPreallocatedSegments, &spareSegmentFile{name: name, f: f, size: size})
	return nil
}

// createFirstSegment creates the segment that starts with record 1.
func (j *Journal) createFirstSegment() error {
	if j.cfg.AnchorSeq > 0 {
		return fmt.Errorf("%w: empty, but record %d is known to exist", ErrDamaged, j.cfg.AnchorSeq)
	}
	size := min(int64(firstSegmentSize), j.cfg.SegmentBytes)
	j.lastPreallocatedFileNumber++ // skip the name of a preallocated file that an earlier process left
	name := preallocatedFilePrefix + strconv.Itoa(j.lastPreallocatedFileNumber)
	f, err := j.createSpareSegment(name, size)
	if err != nil {
		return j.lowSpaceError(err)
	}

	s := &spareSegmentFile{name: name, f: f, size: size}
	h := newHeader(size, 1, 0, 0, [32]byte{})
	seal, err := j.keys.newSealer(&h)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	j.writer = writer{f: f, header: h, sealer: seal, segmentBytes: size, oldestRetainedSeq: 1, buf: h.Append(nil, j.keys.signHeader)}
	if err := j.activateSpareSegment(s, 1); err != nil {
		return fmt.Errorf("begin segment %s: %w", segment.SegmentName(1), err)
	}
	j.resumeAt(&recoveryState{seg: segmentFile{h}, end: position{off: segment.SectorSize}, oldestRetainedSeq: 1})
	j.segments = []segmentFile{{h}}
	return nil
}

// recoveryState is the result of reading the newest segment.
type recoveryState struct {
	f                      File
	seg                    segmentFile
	scanner                *recordGroupScanner
	end                    position       // position after the last valid write
	tornWriteEndOffset     int64          // file offset at which the remains of a torn write end
	unsyncedOffset         int64          // file offset of the first write that may not be synced
	epoch                  bulkhead.Epoch // epoch of the last record
	checkpointSeq          uint64         // sequence number of the newest checkpoint record
	oldestRetainedSeq      uint64         // sequence number of the first record that retention keeps
	rollbackCheckHash      [32]byte       // hash chain value after record Config.AnchorSeq; valid if foundRollbackCheckHash is set
	foundRollbackCheckHash bool
}

// readNewestSegment verifies the newest segment, which starts with record first. It fails with ErrDamaged
// if a power failure cannot explain the data after the last valid group.
func (j *Journal) readNewestSegment(first uint64) (*recoveryState, error) {
	f, seg, err := openSegment(j.fs, j.cfg.Dir, first, j.keys, true)
	if err != nil {
		return nil, err
	}
	j.writer.f = f // from here on, closeFiles closes it
	state := &recoveryState{f: f, seg: seg, oldestRetainedSeq: 1}
	if err := j.readRecordGroups(state); err != nil {
		return nil, fmt.Errorf("segment %s: %w", segment.SegmentName(first), err)
	}
	return state, nil
}

// readRecordGroups reads all groups (the records of one disk write each) of the newest segment and fills in state.
func (j *Journal) readRecordGroups(state *recoveryState) error {
	s, err := j.keys.newScanner(state.f, &state.seg.Header)
	if err != nil {
		return err
	}

	type groupPosition struct {
		last uint64
		off  int64
	}
	var unsynced []groupPosition // writes that no later write's header declares as synced
	at := s.Offset()
	for s.next() {
		g := s.Group()
		for len(unsynced) > 0 && unsynced[0].last <= g.Floor {
			unsynced = unsynced[1:]
		}
		unsynced = append(unsynced, groupPosition{g.Last, at})
		at = s.Offset()
		state.epoch = g.Epoch
		state.checkpointSeq = g.Checkpoint
		state.oldestRetainedSeq = g.Oldest
		state.captureChainHashAt(j.cfg.AnchorSeq, s)
		err := s.forEachRecord(g.First, func(Record) error { return nil })
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}

	if s.err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, s.err)
	}
	if state.tornWriteEndOffset, err = s.CheckTornWrite(); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if s.Seq() == state.seg.First && state.seg.First != 1 {
		return fmt.Errorf("%w: the first group is missing, although it is synced before a segment is named", ErrDamaged)
	}

	state.unsyncedOffset = s.Offset()
	if len(unsynced) > 0 {
		state.unsyncedOffset = unsynced[0].off
	}
	state.scanner = s
	state.end = position{seq: s.Seq() - 1, hash: s.Chain(), off: s.Offset()}
	return nil
}

// captureChainHashAt saves the hash chain's current value if the group of records that s has just read ends with
// record seq. Open compares the value with Config.AnchorHash to detect a rollback.
func (state *recoveryState) captureChainHashAt(seq uint64, s *recordGroupScanner) {
	if seq != 0 && s.Group().Last == seq {
		state.rollbackCheckHash, state.foundRollbackCheckHash = s.Chain(), true
	}
}

// checkSegments verifies the headers of all retained segments, and that each continues the previous one. firsts holds
// the first sequence number of every segment on disk. It returns the elements of firsts whose files are still on disk
// although retention has already dropped them.
func (j *Journal) checkSegments(firsts []uint64, state *recoveryState) (leftovers []uint64, err error) {
	keep := slices.Index(firsts, state.oldestRetainedSeq)
	if keep < 0 {
		return nil, fmt.Errorf("%w: segment %s is missing", ErrDamaged, segment.SegmentName(state.oldestRetainedSeq))
	}
	for _, first := range firsts[keep : len(firsts)-1] {
		f, seg, err := openSegment(j.fs, j.cfg.Dir, first, j.keys, false)
		if err != nil {
			return nil, err
		}
		if err := f.Close(); err != nil {
			return nil, fmt.Errorf("close segment %s: %w", segment.SegmentName(first), err)
		}
		j.segments = append(j.segments, seg)
	}
	j.segments = append(j.segments, state.seg)

	for i := 1; i < len(j.segments); i++ {
		if seg := j.segments[i]; seg.PrevFirst != j.segments[i-1].First {
			return nil, fmt.Errorf("%w: segment %s is missing before %s",
				ErrDamaged, segment.SegmentName(seg.PrevFirst), segment.SegmentName(seg.First))
		}
	}
	return firsts[:keep], nil
}

// checkForRollback detects a journal that was rolled back or replaced. It returns ErrDamaged if the journal ends
// before the record Config.AnchorSeq, or if its hash there differs from Config.AnchorHash.
func (j *Journal) checkForRollback(state *recoveryState) error {
	seq := j.cfg.AnchorSeq
	if seq == 0 {
		return nil
	}
	if seq > state.end.seq {
		return fmt.Errorf("%w: ends at record %d, but %d is known to exist", ErrDamaged, state.end.seq, seq)
	}
	if j.cfg.AnchorHash == [32]byte{} || seq < j.segments[0].First-1 {
		return nil
	}
	if !state.foundRollbackCheckHash {
		if err := j.findChainHashAt(state, seq); err != nil {
			return err
		}
	}
	if !state.foundRollbackCheckHash || state.rollbackCheckHash != j.cfg.AnchorHash {
		return fmt.Errorf("%w: the chain hash at record %d differs from the anchor", ErrDamaged, seq)
	}
	return nil
}

// findChainHashAt searches the segments for the chain hash after record seq and stores it in state.
func (j *Journal) findChainHashAt(state *recoveryState, seq uint64) error {
	for i, seg := range j.segments {
		if seg.First-1 == seq {
			state.rollbackCheckHash, state.foundRollbackCheckHash = seg.Chain, true
			return nil
		}
		if i+1 == len(j.segments) || j.segments[i+1].First <= seq {
			continue
		}
		c := j.Cursor(seg.First)
		defer c.Close()
		return c.advance(j.segments[i:], seq, func(s *recordGroupScanner) error {
			state.captureChainHashAt(seq, s)
			return nil
		})
	}
	return nil
}

// rewriteChunkSize is the number of bytes that repair rewrites at once.
const rewriteChunkSize = 128 << 10

// repairNewestSegment zeroes the remains of an interrupted write at the end of the newest segment, writes the records
// that may not be synced again, and syncs the file. It then positions the writer at the end.
func (j *Journal) repairNewestSegment(state *recoveryState) error {
	if state.tornWriteEndOffset > state.end.off {
		j.log.Warn("discarding a torn write at the end of the journal",
			zap.Uint64("after_record", state.end.seq), zap.Int64("bytes", state.tornWriteEndOffset-state.end.off))
		if err := durable.Zero(state.f, state.end.off, state.tornWriteEndOffset, false, nil); err != nil {
			return fmt.Errorf("zero a torn write: %w", err)
		}
	}

	for at := state.unsyncedOffset; at < state.end.off; at += rewriteChunkSize {
		b := make([]byte, min(rewriteChunkSize, state.end.off-at))
		if _, err := state.f.ReadAt(b, at); err != nil {
			return fmt.Errorf("read the journal's last groups: %w", err)
		}
		if _, err := state.f.WriteAt(b, at); err != nil {
			return fmt.Errorf("rewrite the journal's last groups: %w", err)
		}
	}
	if err := state.f.Datasync(); err != nil {
		return fmt.Errorf("sync journal: %w", err)
	}

	j.writer = writer{f: state.f, header: state.seg.Header, sealer: state.scanner.sealer, segmentBytes: state.seg.Size}
	j.resumeAt(state)
	return nil
}

// resumeAt initializes the journal and its writer to continue at the end of the newest segment.
func (j *Journal) resumeAt(state *recoveryState) {
	w := &j.writer
	w.end = state.end
	w.syncedSeq = state.end.seq
	w.epoch = state.epoch
	w.checkpointSeq = state.checkpointSeq
	w.oldestRetainedSeq = state.oldestRetainedSeq

	j.lastSeq = state.end.seq
	j.lastSyncedPosition = state.end
	j.epoch = state.epoch
	j.checkpointSeq = state.checkpointSeq
	j.firstRetainedSeq = state.oldestRetainedSeq
	j.segmentFreeBytes = state.seg.Size - state.end.off
}

// removeSegments durably deletes the segments that start with the given records.
func (j *Journal) removeSegments(firsts []uint64) error {
	for _, first := range firsts {
		if err := j.fs.Remove(filepath.Join(j.cfg.Dir, segment.SegmentName(first))); err != nil {
			return fmt.Errorf("remove segment %s: %w", segment.SegmentName(first), err)
		}
	}
	if len(firsts) == 0 {
		return nil
	}
	if err := j.fs.SyncDir(j.cfg.Dir); err != nil {
		return fmt.Errorf("remove segments: %w", err)
	}
	return nil
}
