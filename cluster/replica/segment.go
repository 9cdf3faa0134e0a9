package replica

import (
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// appendSegment starts the next segment with a chunk. It writes and syncs the file under another
// name first, so that after a crash the segment is either complete or missing.
func (j *journal) appendSegment(c chunk, maxEpoch bulkhead.Epoch) error {
	h, err := j.checkSegment(c)
	if err != nil {
		return err
	}
	groups, err := parseRecordGroups(&h, c.prev, c.data[segment.SectorSize:], j.epoch, maxEpoch)
	if err != nil {
		return err
	}
	if len(groups) == 0 {
		return nil // a header without records is ignored; it is sent again with the first records
	}
	if err := j.sync(); err != nil {
		return err
	}
	if err := j.removeExpired(); err != nil { // Expired segments must not count against the size limit.
		return err
	}
	total := h.Size
	for _, s := range j.segments {
		total += s.Size
	}
	if maxBytes := j.prealloc.maxBytes; maxBytes > 0 && total > maxBytes {
		return fmt.Errorf("%w: %w: the journal would have %d bytes, at most %d are allowed", errSegmentNotPreallocated,
			ErrLowSpace, total, maxBytes)
	}
	s, err := j.prealloc.take(h.Size)
	if err != nil {
		return err
	}
	if err := j.installSegment(s, h.First, c.data); err != nil {
		return errors.Join(fmt.Errorf("%w: begin segment %s: %w", errDiskWrite, segment.SegmentName(h.First), err), s.f.Close())
	}
	if j.f != nil {
		j.f.Close() // The file is synced, so an error cannot lose data.
	}
	if len(j.segments) == 1 && j.segments[0].First == h.First {
		j.segments = nil // The new segment replaces the header-only segment of an empty journal.
	}
	j.segments = append(j.segments, h)
	j.f, j.writeOffset = s.f, int64(len(c.data))
	j.advance(groups[len(groups)-1])
	j.syncedSeq = j.head.Seq
	if j.writeOffset > h.Size/2 {
		j.prealloc.prepare(nextSegmentSize(j.segments))
	}
	return j.removeExpired()
}

// checkSegment parses the segment header at the start of c and checks that it continues the replica.
func (j *journal) checkSegment(c chunk) (segment.Header, error) {
	h, err := segment.ParseHeader(c.data)
	if err != nil {
		return h, fmt.Errorf("%w: %w", ErrProtocol, err)
	}
	if h.First != c.segmentFirstSeq || h.First != c.prev.Seq+1 || h.Chain != c.prev.Hash || int64(len(c.data)) > h.Size {
		return h, fmt.Errorf("%w: segment header for record %d follows record %d", ErrProtocol, h.First, c.prev.Seq)
	}
	if len(j.segments) == 0 || h.First == 1 {
		return h, nil
	}
	if last := j.segments[len(j.segments)-1]; h.PrevFirst != last.First || h.PrevEnd != j.writeOffset {
		return h, fmt.Errorf("%w: segment %d follows offset %d of %d, not %d of %d",
			ErrPosition, h.First, h.PrevEnd, h.PrevFirst, j.writeOffset, last.First)
	}
	return h, nil
}

// installSegment writes data to the preallocated file s and durably renames it to the segment that starts at first.
func (j *journal) installSegment(s *preallocatedFile, first uint64, data []byte) error {
	if _, err := s.f.WriteAt(data, 0); err != nil {
		return err
	}
	if err := s.f.Datasync(); err != nil {
		return err
	}
	if err := j.dir.Rename(s.name, segment.SegmentName(first)); err != nil {
		return err
	}
	return j.dir.Sync()
}

// parseRecordGroups splits data into groups, the batches in which records are written. It returns ErrProtocol
// unless they are complete, continue from prev, and have nondecreasing epochs between minEpoch and maxEpoch.
func parseRecordGroups(h *segment.Header, prev Point, data []byte, minEpoch, maxEpoch bulkhead.Epoch) (groups []segment.Group, err error) {
	for len(data) > 0 {
		g, err := segment.ParseGroup(h, prev.Hash, prev.Seq+1, data)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrProtocol, err)
		}
		if g.Epoch < minEpoch || g.Epoch > maxEpoch {
			return nil, fmt.Errorf("%w: record %d of epoch %d, not of %d to %d", ErrProtocol, g.First, g.Epoch, minEpoch, maxEpoch)
		}
		groups = append(groups, g)
		minEpoch = g.Epoch
		prev = Point{g.Last, g.Chain}
		data = data[g.Bytes:]
	}
	return groups, nil
}
