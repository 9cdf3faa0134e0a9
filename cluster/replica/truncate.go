package replica

import (
	"errors"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// truncate removes all records after to, which must be the end of a group; otherwise it
// returns ErrPosition. It removes the newest segments and groups first and syncs each
// step. So after a power cut the copy may be too long but never looks damaged.
//
// A damaged copy is cut in one step, because its promise already says that it does not
// count.
func (j *journal) truncate(to Point) error {
	if to == j.head && j.damage == nil {
		return nil
	}
	if err := j.sync(); err != nil {
		return err
	}
	w := walker{dir: j.dir}
	defer w.Close()
	segment, cuts, err := j.cutsBehind(&w, to)
	if err != nil {
		return err
	}
	if err := j.release(); err != nil {
		return err
	}
	if len(cuts) == 0 {
		return errors.Join(j.removeFrom(segment), j.reopen(to))
	}
	if err := j.removeFrom(segment + 1); err != nil {
		return err
	}
	if err := j.cut(segment, cuts); err != nil {
		return err
	}
	return j.reopen(to)
}

// cutsBehind returns the first sequence number of the segment that contains to, and the offsets of the group ends
// from to on. cuts is empty if no group of the segment remains.
func (j *journal) cutsBehind(w *walker, to Point) (segmentFirst uint64, cuts []int64, err error) {
	found, err := w.segmentOf(to.Seq)
	if err != nil {
		return 0, nil, err
	}
	if !found {
		return 0, nil, fmt.Errorf("%w: the copy is empty", ErrPosition)
	}
	for w.at.Seq < to.Seq {
		if more, err := w.skip(to.Seq); err != nil || !more {
			break
		}
	}
	if w.at != to {
		return 0, nil, fmt.Errorf("%w: the copy does not pass through record %d", ErrPosition, to.Seq)
	}
	if w.off == segment.SectorSize {
		return w.h.First, nil, nil
	}
	cuts = append(cuts, w.off)
	if j.damage != nil {
		return w.h.First, append(cuts, w.h.Size), nil
	}
	for {
		more, err := w.skip(^uint64(0))
		if err != nil || !more {
			return w.h.First, cuts, err
		}
		cuts = append(cuts, w.off)
	}
}

// reset removes all records; the next one must follow base.
func (j *journal) reset(base Point) error {
	if err := j.release(); err != nil {
		return err
	}
	j.begin = base.Seq + 1
	return errors.Join(j.removeFrom(0), j.reopen(base))
}

// release syncs and closes the newest segment.
func (j *journal) release() error {
	if j.f == nil {
		return nil
	}
	err := errors.Join(j.sync(), j.f.Close())
	j.f = nil
	return err
}

// removeFrom removes the segments whose first record is first or later, newest first.
func (j *journal) removeFrom(first uint64) error {
	names, err := segmentNames(j.dir)
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(names) {
		if name < first {
			break
		}
		if err := j.remove([]uint64{name}); err != nil {
			return err
		}
	}
	return nil
}

// cut zeroes the segment between the first and the last offset, one group at a time
// from the end.
func (j *journal) cut(first uint64, offsets []int64) error {
	name := segment.SegmentName(first)
	f, err := j.dir.Open(name, true)
	if err != nil {
		return fmt.Errorf("%w: cut segment %s: %w", errDisk, name, err)
	}
	for i := len(offsets) - 1; i > 0; i-- {
		if _, err = f.WriteAt(make([]byte, offsets[i]-offsets[i-1]), offsets[i-1]); err == nil {
			err = f.Datasync()
		}
		if err != nil {
			return errors.Join(fmt.Errorf("%w: cut segment %s: %w", errDisk, name, err), f.Close())
		}
	}
	return f.Close()
}

// reopen reads the copy again and returns ErrDamaged if it does not end at to.
func (j *journal) reopen(to Point) error {
	is, err := openJournal(j.dir, j.spares, j.begin, false)
	if err != nil {
		return err
	}
	if len(is.segs) == 0 && is.damage == nil {
		is.base, is.head, is.synced = to, to, to.Seq
	}
	*j = *is
	if j.head != to || j.damage != nil {
		return fmt.Errorf("%w: the copy ends at record %d after it was cut to %d: %w", ErrDamaged, j.head.Seq, to.Seq, j.damage)
	}
	return nil
}
