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

// roomTimeout bounds how long a record waits for a segment being prepared. After that
// it is refused.
const roomTimeout = 5 * time.Second

// retryAfter is the least time between two attempts to prepare a segment while space is
// low.
const retryAfter = time.Second

// lostAtEnd is the most that stays unused at the end of a segment because the next
// record did not fit, in bytes. Checkpoints and snapshots may leave more unused, so
// addLocked counts them twice.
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

// admitLocked waits until there is space for a record of this kind, at most
// roomTimeout. Then it fails with ErrLowSpace. It releases mu while it waits.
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

// wantLocked reports whether another spare should be prepared now. That is so if the
// current segment is half full and there is no spare, if open intents reserve most of
// the available space, or if the longest record so far would not fit.
func (j *Journal) wantLocked() bool {
	half := j.segments[len(j.segments)-1].Size / 2
	return len(j.spares) == 0 && j.room-j.queued < half ||
		j.availableLocked() < max(j.neededLocked(KindIntent)*3/2, j.neededLocked(KindCheckpoint))
}

// prepareLocked starts preparing a spare in the background, if one is wanted and none
// is being prepared.
func (j *Journal) prepareLocked() {
	if j.preparing || j.lowSpace != nil || j.stateLocked() != nil || !j.wantLocked() {
		return
	}
	j.preparing = true
	j.tasks.Go(j.prepare)
}

// retryLocked starts another attempt to prepare a spare after space was low, unless the
// last attempt was less than retryAfter ago.
func (j *Journal) retryLocked() {
	if j.preparing || j.stateLocked() != nil || time.Since(j.tried) < retryAfter {
		return
	}
	j.preparing = true
	j.tasks.Go(j.prepare)
}

// prepare creates spares until no more are wanted. If that fails, it sets j.lowSpace.
// One call runs at a time.
func (j *Journal) prepare() {
	j.mu.Lock()
	defer j.mu.Unlock()
	defer func() { j.preparing = false; j.changedLocked() }()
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

// prepareOneLocked returns a zeroed spare, either one found by Open or a new one. It
// releases mu while it writes.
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
		return nil, fmt.Errorf("%d bytes free on the disk, want %d left", free, j.cfg.MinFree)
	}
	return create(j.fs, j.cfg.Dir, name, size)
}

func (j *Journal) notReady(err error) error {
	return fmt.Errorf("%w: prepare segment in %s: %w", ErrLowSpace, filepath.Base(j.cfg.Dir), err)
}

// nextSizeLocked returns the size of the next spare in bytes: growth times the one
// before, up to Config.SegmentBytes and to what the quota leaves. It fails with
// ErrLowSpace if the quota is used up.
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
