package journal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// Replay calls fn for every durable record from sequence number from on, in order, skipping records
// that retention has dropped (see Oldest). It verifies everything that it reads, and returns ErrDamaged
// or the unchanged error of fn. It may run concurrently with Append and with other replays. Records
// that become durable during the call are not included.
func (j *Journal) Replay(from uint64, fn func(Record) error) error {
	c := j.Cursor(from)
	defer c.Close()
	return c.Read(fn)
}

// Cursor reads a growing journal: each Read continues where the last one stopped. It is
// not safe for concurrent use.
type Cursor struct {
	j              *Journal
	replicatedOnly bool                // read only records that are Replicated
	nextSeq        uint64              // next record to pass to the callback
	f              File                // segment file that scanner reads; nil if no segment is open
	scanner        *recordGroupScanner // positioned at or before nextSeq
	err            error               // error of the last Read
}

// Cursor returns a cursor that starts at record from, or at the oldest record if retention has dropped
// that one.
func (j *Journal) Cursor(from uint64) *Cursor { return &Cursor{j: j, nextSeq: from} }

// Close closes the segment file that the cursor has open.
func (c *Cursor) Close() error {
	if c.f == nil {
		return nil
	}
	f := c.f
	c.f, c.scanner = nil, nil
	return f.Close()
}

// Read calls fn for every durable record that the cursor has not read yet, in order. It
// fails with ErrDamaged, or returns fn's error unchanged. After an error every later
// call returns the same error.
func (c *Cursor) Read(fn func(Record) error) error {
	if c.err != nil {
		return c.err
	}
	j := c.j
	j.filesMu.RLock()
	defer j.filesMu.RUnlock()
	j.mu.Lock()
	segments, upTo := slices.Clone(j.segments), j.lastSyncedPosition.seq
	if c.replicatedOnly {
		upTo = j.lastReplicatedLocked()
	}
	j.mu.Unlock()

	c.err = c.advance(segments, upTo, func(s *recordGroupScanner) error {
		if s.Group().Last < c.nextSeq {
			return nil
		}
		return s.forEachRecord(c.nextSeq, func(r Record) error {
			if err := fn(r); err != nil {
				return callbackError{err}
			}
			c.nextSeq = r.Seq + 1
			return nil
		})
	})
	var callerErr callbackError
	if errors.As(c.err, &callerErr) {
		c.err = callerErr.error
	}
	return c.err
}

// callbackError wraps the error of a callback, so that Read can recognize it and return it unchanged.
type callbackError struct{ error }

// advance calls fn for each group (the records of one disk write) up to the sequence number upTo. It starts with the
// segment that contains c.nextSeq or, if a segment is open already, where the last call stopped.
func (c *Cursor) advance(segments []segmentFile, upTo uint64, fn func(*recordGroupScanner) error) error {
	c.nextSeq = max(c.nextSeq, segments[0].First)
	next := c.nextSeq
	if c.scanner != nil {
		next = c.scanner.Seq()
		c.scanner.DiscardBuffer()
	}
	for next <= upTo {
		i := len(segments) - 1
		for i > 0 && segments[i].First > next {
			i--
		}
		if err := c.readSegment(segments[i:], upTo, fn); err != nil {
			var callerErr callbackError
			if errors.As(err, &callerErr) {
				return err
			}
			return fmt.Errorf("read segment %s: %w", segment.SegmentName(segments[i].First), err)
		}
		next = c.scanner.Seq()
	}
	return nil
}

// readSegment calls fn for each group (the records of one disk write) in segments[0], up to its end or to record
// upTo. It fails with ErrDamaged if segments[1] does not continue segments[0].
func (c *Cursor) readSegment(segments []segmentFile, upTo uint64, fn func(*recordGroupScanner) error) error {
	if err := c.openSegment(segments[0].First); err != nil {
		return err
	}
	s := c.scanner
	last := len(segments) == 1
	s.Limit(segments[0].Size)
	if !last {
		s.Limit(segments[1].PrevEnd)
	}
	for s.Seq() <= upTo && s.next() {
		if err := fn(s); err != nil {
			return wrapMalformedAsDamaged(err)
		}
	}
	switch {
	case s.err != nil:
		return fmt.Errorf("%w: %w", ErrDamaged, s.err)
	case s.Seq() > upTo && (last || s.Seq() < segments[1].First):
		return nil
	case last:
		return fmt.Errorf("%w: ends before record %d, want %d", ErrDamaged, s.Seq(), upTo)
	case s.Offset() != segments[1].PrevEnd || s.Seq() != segments[1].First || s.Chain() != segments[1].Chain:
		return fmt.Errorf("%w: ends before record %d, which does not match the header of segment %s",
			ErrDamaged, s.Seq(), segment.SegmentName(segments[1].First))
	}
	return nil
}

// wrapMalformedAsDamaged wraps err in ErrDamaged if it reports a malformed record.
func wrapMalformedAsDamaged(err error) error {
	if errors.Is(err, errMalformedRecord) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// openSegment opens the segment that starts with record first, unless it is already open.
func (c *Cursor) openSegment(first uint64) error {
	if c.scanner != nil && c.scanner.sealer.firstSeq == first {
		return nil
	}
	if err := c.Close(); err != nil {
		return err
	}
	f, seg, err := openSegment(c.j.fs, c.j.cfg.Dir, first, c.j.keys, false)
	if err != nil {
		return err
	}
	if c.scanner, err = c.j.keys.newScanner(f, &seg.Header); err != nil {
		return errors.Join(err, f.Close())
	}
	c.f = f
	return nil
}
