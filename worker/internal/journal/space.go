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
const roomTimeout = 5 * time.Second

// prepareRetryInterval is the minimum time between two attempts to prepare a spare while space is low.
const retryAfter = time.Second

// maxUnusedAtEnd is the most space that stays unused at the end of a segment because the next intent or
// receipt did not fit. Large records can waste more, so addLocked counts their size twice.
const lostAtEnd = settleRoom

// availableLocked returns the disk space that new records can use in the worst case, in
// bytes.
func (j *Journal) availableLocked() int64 {
	n := j.room - j.queued
	for _, s := range j.spares {
		n += s.size - segment.SectorSize - lostAtEnd
	}
	return n
}

// neededLocked returns the space that must be available before a record of this kind is
// accepted, in bytes. Settlements use the space that their intent reserved. All other
// kinds must leave that space free.
func (j *Journal) neededLocked(kind Kind) int64 {
	reserved := int64(j.open) * settleRoom
	switch {
	case kind == KindSettle || kind == KindUnknown:
		return settleRoom
	case kind.isSmall():
		return reserved + 2*settleRoom + stewardRoom // the record and its settlement
	case kind.isLarge():
		return reserved + stewardRoom + 2*j.longest
	}
	return reserved + settleRoom
}

// waitForSpaceLocked waits up to spaceTimeout until there is space for a record of the given kind, and
// otherwise fails with ErrLowSpace. It releases j.mu while it waits.
func (j *Journal) admitLocked(kind Kind) error {
	var deadline <-chan time.Time
	for {
		if err := j.stateLocked(); err != nil {
			return err
		}
		if j.availableLocked() >= j.neededLocked(kind) {
			return nil
		}
		if j.lowSpace != nil {
			j.retryLocked()
			return j.lowSpace
		}

		j.prepareLocked()
		if deadline == nil {
			timer := time.NewTimer(roomTimeout)
			defer timer.Stop()
			deadline = timer.C
		}
		changed := j.changed
		j.waiting++
		j.mu.Unlock()
		late := false
		select {
		case <-changed:
		case <-deadline:
			late = true
		}
		j.mu.Lock()
		j.waiting--
		if late {
			return fmt.Errorf("%w: the next segment is not ready", ErrLowSpace)
		}
	}
}

// sizeLocked returns the disk space of all segments and spares, in bytes.
func (j *Journal) sizeLocked() (n int64) {
	for _, s := range j.segments {
		n += s.Size
	}
	for _, s := range j.spares {
		n += s.size
	}
	for _, s := range j.unchecked {
		n += s.size
	}
	return n
}

// needsSpareLocked reports whether another spare should be prepared. That is the case if the newest
// segment is half full and there is no spare, if open intents have reserved most of the available
// space, or if the longest record so far would not fit.
func (j *Journal) wantLocked() bool {
	half := j.segments[len(j.segments)-1].Size / 2
	fillingUp := len(j.spares) == 0 && j.room-j.queued < half
	return fillingUp || j.availableLocked() < max(j.neededLocked(KindIntent)*3/2, j.neededLocked(KindCheckpoint))
}

// startPreparingLocked starts prepareSpares in the background if a spare is needed and it is not
// running yet.
func (j *Journal) prepareLocked() {
	if j.preparing || j.lowSpace != nil || j.stateLocked() != nil || !j.wantLocked() {
		return
	}
	j.preparing = true
	j.tasks.Go(j.prepare)
}

// retryPreparingLocked restarts prepareSpares after it failed for lack of space, unless the last
// attempt was less than prepareRetryInterval ago.
func (j *Journal) retryLocked() {
	if j.preparing || j.stateLocked() != nil || time.Since(j.tried) < retryAfter {
		return
	}
	j.preparing = true
	j.tasks.Go(j.prepare)
}

// prepareSpares creates spares until no more are needed. If that fails, it sets j.lowSpace. Only one
// call runs at a time.
func (j *Journal) prepare() {
	j.mu.Lock()
	defer j.mu.Unlock()
	defer func() {
		j.preparing = false
		j.changedLocked()
	}()

	for j.stateLocked() == nil && j.wantLocked() {
		j.tried = time.Now()
		s, err := j.prepareOneLocked()
		if err != nil {
			if j.lowSpace == nil {
				j.log.Warn("no space for the next journal segment", zap.Error(err))
			}
			j.lowSpace = err
			return
		}
		j.spares = append(j.spares, s)
		j.changedLocked()
	}
	j.lowSpace = nil // there is enough space
}

// prepareSpareLocked returns a zeroed spare, which is either one that Open found or a new file. It
// releases j.mu during I/O.
func (j *Journal) prepareOneLocked() (*spare, error) {
	if n := len(j.unchecked); n > 0 {
		s := j.unchecked[n-1]
		j.unchecked = j.unchecked[:n-1]
		j.mu.Unlock()
		err := durable.Zero(s.f, 0, s.size, true, nil)
		j.mu.Lock()
		if err != nil {
			return nil, j.notReady(errors.Join(err, s.f.Close()))
		}
		return s, nil
	}

	size, err := j.nextSizeLocked()
	if err != nil {
		return nil, err
	}
	j.spareCount++
	name := sparePrefix + strconv.Itoa(j.spareCount)
	j.mu.Unlock()
	f, err := j.createSpare(name, size)
	j.mu.Lock()
	if err != nil {
		return nil, j.notReady(err)
	}
	return &spare{name: name, f: f, size: size}, nil
}

func (j *Journal) createSpare(name string, size int64) (File, error) {
	free, err := j.fs.Free(j.cfg.Dir)
	if err != nil {
		return nil, err
	}
	if j.cfg.MinFree > 0 && free-size < j.cfg.MinFree {
		return nil, fmt.Errorf("the disk has %d bytes free, and %d must remain free", free, j.cfg.MinFree)
	}
	return create(j.fs, j.cfg.Dir, name, size)
}

func (j *Journal) notReady(err error) error {
	return fmt.Errorf("%w: prepare segment in %s: %w", ErrLowSpace, filepath.Base(j.cfg.Dir), err)
}

// nextSpareSizeLocked returns the size of the next spare: segmentGrowth times the previous size, limited
// by Config.SegmentBytes and the remaining quota. It fails with ErrLowSpace if the quota is used up.
func (j *Journal) nextSizeLocked() (int64, error) {
	last := j.segments[len(j.segments)-1].Size
	if n := len(j.spares); n > 0 {
		last = j.spares[n-1].size
	}
	left := (j.cfg.MaxBytes - j.sizeLocked()) / segment.SectorSize * segment.SectorSize
	size := min(max(last*growth, minSegment), j.cfg.SegmentBytes, left)
	if size < minSegment {
		return 0, fmt.Errorf("%w: quota of %d bytes is used up", ErrLowSpace, j.cfg.MaxBytes)
	}
	return size, nil
}
