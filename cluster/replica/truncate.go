package replica

import (
	"errors"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// truncate removes all records after to, which must be the end of a group of records; otherwise it returns
// ErrPosition. It removes the newest segments and groups first and syncs after each step, so that
// after a power failure the replica may be too long but never looks damaged.
//
// A damaged replica is truncated in one step, because it is already marked as incomplete.
func (j *journal) truncate(to Point) error {
	if to == j.head && j.damageErr == nil {
		return nil
	}
	if err := j.sync(); err != nil {
		return err
	}
	cur := cursor{dir: j.dir}
	defer cur.Close()
	first, offsets, err := j.truncationOffsets(&cur, to)
	if err != nil {
		return err
	}
	if err := j.closeSegment(); err != nil {
		return err
	}
	if len(offsets) == 0 {
		return errors.Join(j.removeSegmentsFrom(first), j.reopen(to))
	}
	if err := j.removeSegmentsFrom(first + 1); err != nil {
		return err
	}
	if err := j.zeroRecordGroups(first, offsets); err != nil {
		return err
	}
	return j.reopen(to)
}

// truncationOffsets returns the first record of the segment that contains to, and the offsets of
// the boundaries between groups of records, from to onward. offsets is empty if no group of the segment remains.
func (j *journal) truncationOffsets(cur *cursor, to Point) (segmentFirst uint64, offsets []int64, err error) {
	found, err := cur.openSegmentOf(to.Seq)
	if err != nil {
		return 0, nil, err
	}
	if !found {
		return 0, nil, fmt.Errorf("%w: replica is empty", ErrPosition)
	}
	for cur.position.Seq < to.Seq {
		if more, err := cur.skipRecordGroup(to.Seq); err != nil || !more {
			break
		}
	}
	if cur.position != to {
		return 0, nil, fmt.Errorf("%w: replica does not pass through record %d", ErrPosition, to.Seq)
	}
	if cur.nextOffset == segment.SectorSize {
		return cur.header.First, nil, nil
	}
	offsets = append(offsets, cur.nextOffset)
	if j.damageErr != nil {
		return cur.header.First, append(offsets, cur.header.Size), nil
	}
	for {
		more, err := cur.skipRecordGroup(^uint64(0))
		if err != nil || !more {
			return cur.header.First, offsets, err
		}
		offsets = append(offsets, cur.nextOffset)
	}
}

// reset removes all records. The replica then begins at the position base.
func (j *journal) reset(base Point) error {
	if err := j.closeSegment(); err != nil {
		return err
	}
	j.firstSeqAfterReset = base.Seq + 1
	return errors.Join(j.removeSegmentsFrom(0), j.reopen(base))
}

// closeSegment syncs and closes the newest segment.
func (j *journal) closeSegment() error {
	if j.f == nil {
		return nil
	}
	err := errors.Join(j.sync(), j.f.Close())
	j.f = nil
	return err
}

// removeSegmentsFrom removes the segments whose first record is first or later, newest first.
func (j *journal) removeSegmentsFrom(first uint64) error {
	names, err := listSegments(j.dir)
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(names) {
		if name < first {
			break
		}
		if err := j.removeSegments([]uint64{name}); err != nil {
			return err
		}
	}
	return nil
}

// zeroRecordGroups zeroes the segment between the first and the last offset, one group of records at a time
// from the end.
func (j *journal) zeroRecordGroups(first uint64, offsets []int64) error {
	name := segment.SegmentName(first)
	f, err := j.dir.Open(name, true)
	if err != nil {
		return fmt.Errorf("%w: truncate segment %s: %w", errDiskWrite, name, err)
	}
	for i := len(offsets) - 1; i > 0; i-- {
		_, err = f.WriteAt(make([]byte, offsets[i]-offsets[i-1]), offsets[i-1])
		if err == nil {
			err = f.Datasync()
		}
		if err != nil {
			return errors.Join(fmt.Errorf("%w: truncate segment %s: %w", errDiskWrite, name, err), f.Close())
		}
	}
	return f.Close()
}

// reopen reads the replica again and returns ErrDamaged if it does not end at to.
func (j *journal) reopen(to Point) error {
	reopened, err := openJournal(j.dir, j.prealloc, j.firstSeqAfterReset, false)
	if err != nil {
		return err
	}
	if len(reopened.segments) == 0 && reopened.damageErr == nil {
		reopened.base, reopened.head = to, to
		reopened.syncedSeq = to.Seq
	}
	*j = *reopened
	if j.head != to || j.damageErr != nil {
		return fmt.Errorf("%w: replica ends at record %d after truncation to %d: %w", ErrDamaged, j.head.Seq, to.Seq, j.damageErr)
	}
	return nil
}
