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

// spaceTimeout is how long a record waits for a new segment before it fails with ErrLowSpace.
const spaceTimeout = 5 * time.Second

// prepareRetryInterval is the minimum time between two attempts to preallocate a segment file while disk space is
// low.
const prepareRetryInterval = time.Second

// maxUnusedAtEnd is the most space, in bytes, that stays unused at the end of a segment because the next intent or
// receipt did not fit. Large records can waste more, so addLocked counts their size twice.
const maxUnusedAtEnd = settlementSpace

// availableSpaceLocked returns the disk space that new records can use in the worst case, in
// bytes.
func (j *Journal) availableSpaceLocked() int64 {
	n := j.segmentFreeBytes - j.queuedBytes
	for _, s := range j.spares {
		n += s.size - segment.SectorSize - maxUnusedAtEnd
	}
	return n
}

// requiredSpaceLocked returns the disk space that must be available before a record of this kind is accepted, in
// bytes. The receipt of an upstream attempt may use the space that was reserved when the attempt began. All other
// kinds must leave that space free.
func (j *Journal) requiredSpaceLocked(kind Kind) int64 {
	reserved := int64(j.openIntents) * settlementSpace
	switch {
	case kind == KindSettle || kind == KindUnknown:
		return settlementSpace
	case kind.isSmall():
		return reserved + 2*settlementSpace + housekeepingSpace // the record and its settlement
	case kind.isLarge():
		return reserved + housekeepingSpace + 2*j.longestRecordBytes
	}
	return reserved + settlementSpace
}

// waitForSpaceLocked waits up to spaceTimeout until there is space for a record of the given kind, and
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
			j.retryPreparingLocked()
			return j.lowSpaceErr
		}

		j.startPreparingLocked()
		if deadline == nil {
			timer := time.NewTimer(spaceTimeout)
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
	for _, s := range j.spares {
		n += s.size
	}
	for _, s := range j.uncheckedSpares {
		n += s.size
	}
	return n
}

// needsSpareLocked reports whether another file should be preallocated for a future segment. That is the case if
// the newest segment is half full and there is no such file, if running requests have reserved most of the
// available space, or if the longest record so far would not fit.
func (j *Journal) needsSpareLocked() bool {
	half := j.segments[len(j.segments)-1].Size / 2
	fillingUp := len(j.spares) == 0 && j.segmentFreeBytes-j.queuedBytes < half
	return fillingUp || j.availableSpaceLocked() < max(j.requiredSpaceLocked(KindIntent)*3/2, j.requiredSpaceLocked(KindCheckpoint))
}

// startPreparingLocked starts preallocating a segment file in the background, if one is needed and prepareSpares
// is not running yet.
func (j *Journal) startPreparingLocked() {
	if j.preparingSpares || j.lowSpaceErr != nil || j.errLocked() != nil || !j.needsSpareLocked() {
		return
	}
	j.preparingSpares = true
	j.tasks.Go(j.prepareSpares)
}

// retryPreparingLocked restarts prepareSpares after it failed for lack of space, unless the last
// attempt was less than prepareRetryInterval ago.
func (j *Journal) retryPreparingLocked() {
	if j.preparingSpares || j.errLocked() != nil || time.Since(j.lastPrepareAt) < prepareRetryInterval {
		return
	}
	j.preparingSpares = true
	j.tasks.Go(j.prepareSpares)
}

// prepareSpares preallocates files for future segments until no more are needed. If that fails, it sets
// j.lowSpaceErr. Only one call runs at a time.
func (j *Journal) prepareSpares() {
	j.mu.Lock()
	defer j.mu.Unlock()
	defer func() {
		j.preparingSpares = false
		j.notifySpaceLocked()
	}()

	for j.errLocked() == nil && j.needsSpareLocked() {
		j.lastPrepareAt = time.Now()
		s, err := j.prepareSpareLocked()
		if err != nil {
			if j.lowSpaceErr == nil {
				j.log.Warn("no space for the next journal segment", zap.Error(err))
			}
			j.lowSpaceErr = err
			return
		}
		j.spares = append(j.spares, s)
		j.notifySpaceLocked()
	}
	j.lowSpaceErr = nil // there is enough space
}

// prepareSpareLocked returns a zero-filled file for a future segment, which is either one that Open found or a new
// file. It releases j.mu during I/O.
func (j *Journal) prepareSpareLocked() (*spareFile, error) {
	if n := len(j.uncheckedSpares); n > 0 {
		s := j.uncheckedSpares[n-1]
		j.uncheckedSpares = j.uncheckedSpares[:n-1]
		j.mu.Unlock()
		err := durable.Zero(s.f, 0, s.size, true, nil)
		j.mu.Lock()
		if err != nil {
			return nil, j.lowSpaceError(errors.Join(err, s.f.Close()))
		}
		return s, nil
	}

	size, err := j.nextSpareSizeLocked()
	if err != nil {
		return nil, err
	}
	j.lastSpareNumber++
	name := sparePrefix + strconv.Itoa(j.lastSpareNumber)
	j.mu.Unlock()
	f, err := j.createSpare(name, size)
	j.mu.Lock()
	if err != nil {
		return nil, j.lowSpaceError(err)
	}
	return &spareFile{name: name, f: f, size: size}, nil
}

func (j *Journal) createSpare(name string, size int64) (File, error) {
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

// nextSpareSizeLocked returns the size of the next spare: segmentGrowthFactor times the previous size, limited
// by Config.SegmentBytes and the remaining quota. It fails with ErrLowSpace if the quota is used up.
func (j *Journal) nextSpareSizeLocked() (int64, error) {
	last := j.segments[len(j.segments)-1].Size
	if n := len(j.spares); n > 0 {
		last = j.spares[n-1].size
	}
	left := (j.cfg.MaxBytes - j.sizeLocked()) / segment.SectorSize * segment.SectorSize
	size := min(max(last*segmentGrowthFactor, minSegmentSize), j.cfg.SegmentBytes, left)
	if size < minSegmentSize {
		return 0, fmt.Errorf("%w: quota of %d bytes is used up", ErrLowSpace, j.cfg.MaxBytes)
	}
	return size, nil
}
