package journal

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
	"go.uber.org/zap"
)

// diskSpaceWaitTimeout is how long a record waits for a new segment before it fails with ErrLowSpace.
const diskSpaceWaitTimeout = 5 * time.Second

// preallocationRetryInterval is the minimum time between two attempts to preallocate a segment file while disk
// space is low.
const preallocationRetryInterval = time.Second

// maxUnusedSegmentTailBytes is the most space, in bytes, that stays unused at the end of a segment because the next
// small record (an upstream attempt or a receipt) did not fit. Large records can waste more, so addLocked counts
// their size twice.
const maxUnusedSegmentTailBytes = reservedBytesPerReceipt

// availableSpaceLocked returns the disk space that new records can use in the worst case, in
// bytes.
func (j *Journal) availableSpaceLocked() int64 {
	n := j.segmentFreeBytes - j.queuedBytes
	for _, s := range j.preallocatedSegments {
		n += s.size - segment.SectorSize - maxUnusedSegmentTailBytes
	}
	return n
}

// requiredSpaceLocked returns the disk space that must be available before a record of this kind is accepted, in
// bytes. The receipt of an upstream attempt may use the space that was reserved when the attempt began. All other
// kinds must leave that space free.
func (j *Journal) requiredSpaceLocked(kind Kind) int64 {
	reserved := int64(j.numAttemptsAwaitingReceipt) * reservedBytesPerReceipt
	switch {
	case kind == KindSettle || kind == KindUnknown:
		return reservedBytesPerReceipt
	case kind.isAttemptOrReceipt():
		// This record and the attempt's future receipt.
		return reserved + 2*reservedBytesPerReceipt + diskBytesReservedForInternalRecords
	case kind.allowsLargeData():
		return reserved + diskBytesReservedForInternalRecords + 2*j.longestRecordBytes
	}
	return reserved + reservedBytesPerReceipt
}

// waitForSpaceLocked waits up to diskSpaceWaitTimeout until there is space for a record of the given kind, and
// otherwise fails with ErrLowSpace. It releases j.mu while it waits.
func (j *Journal) waitForSpaceLocked(kind Kind) error {
	var deadline <-chan time.Time
	for {
		if err := j.errLocked(); err != nil {
			return err
		}
		if j.availableSpaceLocked() >= j.requiredSpaceLocked(kind) {
			return nil
		}
		if j.lowSpaceErr != nil {
			j.retryPreallocationLocked()
			return j.lowSpaceErr
		}

		j.startPreallocationLocked()
		if deadline == nil {
			timer := time.NewTimer(diskSpaceWaitTimeout)
			defer timer.Stop()
			deadline = timer.C
		}
		changed := j.spaceChanged
		j.spaceWaiters++
		j.mu.Unlock()
		timedOut := false
		select {
		case <-changed:
		case <-deadline:
			timedOut = true
		}
		j.mu.Lock()
		j.spaceWaiters--
		if timedOut {
			return fmt.Errorf("%w: the next segment is not ready", ErrLowSpace)
		}
	}
}

// sizeLocked returns the disk space of all segment files, including preallocated ones, in bytes.
func (j *Journal) sizeLocked() (n int64) {
	for _, s := range j.segments {
		n += s.Size
	}
	for _, s := range j.preallocatedSegments {
		n += s.size
	}
	for _, s := range j.leftoverPreallocatedSegments {
		n += s.size
	}
	return n
}

// needsSpareSegmentLocked reports whether another file should be preallocated for a future segment. That is the
// case if the newest segment is half full and there is no such file, if running requests have reserved most of the
// available space, or if the longest record so far would not fit.
func (j *Journal) needsSpareSegmentLocked() bool {
	half := j.segments[len(j.segments)-1].Size / 2
	fillingUp := len(j.preallocatedSegments) == 0 && j.segmentFreeBytes-j.queuedBytes < half
	return fillingUp || j.availableSpaceLocked() < max(j.requiredSpaceLocked(KindIntent)*3/2, j.requiredSpaceLocked(KindCheckpoint))
}

// startPreallocationLocked starts preallocating a segment file in the background, if one is needed and
// preallocateSegments is not running yet.
func (j *Journal) startPreallocationLocked() {
	if j.preallocating || j.lowSpaceErr != nil || j.errLocked() != nil || !j.needsSpareSegmentLocked() {
		return
	}
	j.preallocating = true
	j.tasks.Go(j.preallocateSegments)
}

// retryPreallocationLocked restarts preallocateSegments after it failed for lack of space, unless the last
// attempt was less than preallocationRetryInterval ago.
func (j *Journal) retryPreallocationLocked() {
	if j.preallocating || j.errLocked() != nil || time.Since(j.lastPreallocationAt) < preallocationRetryInterval {
		return
	}
	j.preallocating = true
	j.tasks.Go(j.preallocateSegments)
}

// preallocateSegments preallocates files for future segments until no more are needed. If that fails, it sets
// j.lowSpaceErr. Only one call runs at a time.
func (j *Journal) preallocateSegments() {
	j.mu.Lock()
	defer j.mu.Unlock()
	defer func() {
		j.preallocating = false
		j.notifySpaceLocked()
	}()

	for j.errLocked() == nil && j.needsSpareSegmentLocked() {
		j.lastPreallocationAt = time.Now()
		s, err := j.preallocateSegmentLocked()
		if err != nil {
			if j.lowSpaceErr == nil {
				j.log.Warn("no space for the next journal segment", zap.Error(err))
			}
			j.lowSpaceErr = err
			return
		}
		j.preallocatedSegments = append(j.preallocatedSegments, s)
		j.notifySpaceLocked()
	}
	j.lowSpaceErr = nil // there is enough space
}

// preallocateSegmentLocked returns a zero-filled file for a future segment, which is either one that Open found or
// a new file. It releases j.mu during I/O.
func (j *Journal) preallocateSegmentLocked() (*spareSegmentFile, error) {
	if n := len(j.leftoverPreallocatedSegments); n > 0 {
		s := j.leftoverPreallocatedSegments[n-1]
		j.leftoverPreallocatedSegments = j.leftoverPreallocatedSegments[:n-1]
		j.mu.Unlock()
		err := durable.Zero(s.f, 0, s.size, true, nil)
		j.mu.Lock()
		if err != nil {
			return nil, j.lowSpaceError(errors.Join(err, s.f.Close()))
		}
		return s, nil
	}

	size, err := j.nextPreallocationSizeLocked()
	if err != nil {
		return nil, err
	}
	j.lastPreallocatedFileNumber++
	name := preallocatedFilePrefix + strconv.Itoa(j.lastPreallocatedFileNumber)
	j.mu.Unlock()
	f, err := j.createSpareSegment(name, size)
	j.mu.Lock()
	if err != nil {
		return nil, j.lowSpaceError(err)
	}
	return &spareSegmentFile{name: name, f: f, size: size}, nil
}

func (j *Journal) createSpareSegment(name string, size int64) (File, error) {
	free, err := j.fs.Free(j.cfg.Dir)
	if err != nil {
		return nil, err
	}
	if j.cfg.MinFree > 0 && free-size < j.cfg.MinFree {
		return nil, fmt.Errorf("the disk has %d bytes free, and %d must remain free", free, j.cfg.MinFree)
	}
	return createZeroedFile(j.fs, j.cfg.Dir, name, size)
}

func (j *Journal) lowSpaceError(err error) error {
	return fmt.Errorf("%w: prepare segment in %s: %w", ErrLowSpace, filepath.Base(j.cfg.Dir), err)
}

// nextPreallocationSizeLocked returns the size in bytes of the next segment file to preallocate: segmentGrowthFactor
// times the previous size, limited by Config.SegmentBytes and the remaining quota. It fails with ErrLowSpace if the
// quota is used up.
func (j *Journal) nextPreallocationSizeLocked() (int64, error) {
	last := j.segments[len(j.segments)-1].Size
	if n := len(j.preallocatedSegments); n > 0 {
		last = j.preallocatedSegments[n-1].size
	}
	left := (j.cfg.MaxBytes - j.sizeLocked()) / segment.SectorSize * segment.SectorSize
	size := min(max(last*segmentGrowthFactor, minSegmentSize), j.cfg.SegmentBytes, left)
	if size < minSegmentSize {
		return 0, fmt.Errorf("%w: quota of %d bytes is used up", ErrLowSpace, j.cfg.MaxBytes)
	}
	return size, nil
}
