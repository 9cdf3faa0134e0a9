package journal

import (
	"context"
	"encoding/binary"

	"go.uber.org/zap"
)

// Retain deletes the oldest segments until the journal uses at most three quarters of Config.MaxBytes,
// and also the segments selected by Expire. covered is the newest record that the caller no longer
// needs. A segment is deleted only if all its records are at or below covered and precede the newest
// checkpoint, and that checkpoint is Replicated.
//
// Before it deletes a file, Retain replicates a KindRetention record with the number of the first kept
// record and the chain hash before it. While a cursor is reading, Retain does nothing, and a later call
// deletes the segments.
func (j *Journal) Retain(ctx context.Context, covered uint64) error {
	if !j.filesMu.TryLock() {
		return nil
	}
	defer j.filesMu.Unlock()

	p, dropped, err := j.appendRetentionRecord(covered)
	if err != nil || len(dropped) == 0 {
		return err
	}
	if err := p.Wait(ctx); err != nil {
		return err
	}
	if err := j.removeSegments(dropped); err != nil {
		return err
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	j.segments = j.segments[len(dropped):]
	j.lowSpaceErr = nil // the next preallocation shows whether enough space was freed
	j.notifySpaceLocked()
	j.log.Info("dropped old journal segments", zap.Int("segments", len(dropped)), zap.Uint64("oldest", j.segments[0].First))
	return nil
}

// Expire makes Retain delete the segments that end at or before record seq, even if the quota is not
// exhausted. It overrides earlier calls.
func (j *Journal) Expire(seq uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.expiredUpToSeq = seq
}

// SegmentOf returns the first record of the segment that holds record seq, and that segment's free
// space in bytes, which is 0 unless it is the newest. Both results are 0 if the record was dropped.
func (j *Journal) SegmentOf(seq uint64) (first uint64, room int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, s := range j.segments {
		if s.First > seq {
			return first, 0
		}
		first = s.First
	}
	return first, j.segmentFreeBytes
}

// BytesAfter returns the total size of the segments that hold records after seq.
func (j *Journal) BytesAfter(seq uint64) (n int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i, s := range j.segments {
		if i+1 == len(j.segments) || j.segments[i+1].First > seq+1 {
			n += s.Size
		}
	}
	return n
}

// appendRetentionRecord selects the old segments to delete and returns their first record numbers. If there are
// any, it appends a KindRetention record that announces the deletion. covered is the newest record that the caller
// no longer needs.
func (j *Journal) appendRetentionRecord(covered uint64) (Pending, []uint64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.errLocked(); err != nil {
		return Pending{}, nil, err
	}
	excess := j.sizeLocked() - j.cfg.MaxBytes/4*3
	if !j.epochStarted || j.checkpointSeq == 0 || j.checkpointSeq > j.lastReplicatedLocked() {
		return Pending{}, nil, nil
	}

	var dropped []uint64
	for i := 0; i+1 < len(j.segments) && (excess > 0 || j.segments[i+1].First-1 <= j.expiredUpToSeq); i++ {
		if last := j.segments[i+1].First - 1; last > covered || last >= j.checkpointSeq {
			break
		}
		dropped = append(dropped, j.segments[i].First)
		excess -= j.segments[i].Size
	}
	if len(dropped) == 0 || j.availableSpaceLocked() < j.requiredSpaceLocked(KindRetention) {
		return Pending{}, nil, nil
	}

	kept := j.segments[len(dropped)]
	j.firstRetainedSeq = kept.First
	p, err := j.addLocked(nil, KindRetention, Replicated, func(dst []byte, _ uint64) []byte {
		return append(binary.BigEndian.AppendUint64(dst, kept.First), kept.Chain[:]...)
	})
	return p, dropped, err
}
