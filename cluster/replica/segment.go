package replica

import (
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// appendSegment starts the next segment with a run. It writes and syncs the file under
// another name first, so that after a crash the segment is complete or missing.
func (j *journal) appendSegment(r run, most bulkhead.Epoch) error {
	h, err := j.checkSegment(r)
	if err != nil {
		return err
	}
	groups, err := parseGroups(&h, r.prev, r.data[segment.SectorSize:], j.epoch, most)
	if err != nil {
		return err
	}
	if len(groups) == 0 {
		return nil // the header is sent again with its first group
	}
	if err := j.sync(); err != nil {
		return err
	}
	if err := j.retain(); err != nil { // what the worker has given up does not count
		return err
	}
	total := h.Size
	for _, s := range j.segs {
		total += s.Size
	}
	if most := j.spares.most; most > 0 && total > most {
		return fmt.Errorf("%w: %w: the journal would have %d bytes, at most %d are allowed", errNotReady, ErrLowSpace, total, most)
	}
	s, err := j.spares.take(h.Size)
	if err != nil {
		return err
	}
	if err := j.install(s, h.First, r.data); err != nil {
		return errors.Join(fmt.Errorf("%w: begin segment %s: %w", errDisk, segment.SegmentName(h.First), err), s.f.Close())
	}
	if j.f != nil {
		j.f.Close() // synced: nothing can be lost
	}
	if len(j.segs) == 1 && j.segs[0].First == h.First {
		j.segs = nil // it was the header of an empty journal
	}
	j.segs = append(j.segs, h)
	j.f, j.off = s.f, int64(len(r.data))
	j.pass(groups[len(groups)-1])
	j.synced = j.head.Seq
	if j.off > h.Size/2 {
		j.spares.prepare(nextSize(j.segs))
	}
	return j.retain()
}

func (j *journal) checkSegment(r run) (segment.Header, error) {
	h, err := segment.ParseHeader(r.data)
	if err != nil {
		return h, fmt.Errorf("%w: %w", ErrProtocol, err)
	}
	if h.First != r.segment || h.First != r.prev.Seq+1 || h.Chain != r.prev.Hash || int64(len(r.data)) > h.Size {
		return h, fmt.Errorf("%w: header of record %d behind %d", ErrProtocol, h.First, r.prev.Seq)
	}
	if len(j.segs) == 0 || h.First == 1 {
		return h, nil
	}
	if last := j.segs[len(j.segs)-1]; h.PrevFirst != last.First || h.PrevEnd != j.off {
		return h, fmt.Errorf("%w: segment %d follows offset %d of %d, not %d of %d", ErrPosition, h.First, h.PrevEnd, h.PrevFirst, j.off, last.First)
	}
	return h, nil
}

func (j *journal) install(s *spare, first uint64, data []byte) error {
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

// parseGroups splits data into groups. It returns ErrProtocol unless they are complete,
// continue prev and have epochs from least to most.
func parseGroups(h *segment.Header, prev Point, data []byte, least, most bulkhead.Epoch) (groups []segment.Group, err error) {
	for len(data) > 0 {
		g, err := segment.ParseGroup(h, prev.Hash, prev.Seq+1, data)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrProtocol, err)
		}
		if g.Epoch < least || g.Epoch > most {
			return nil, fmt.Errorf("%w: record %d of epoch %d, not of %d to %d", ErrProtocol, g.First, g.Epoch, least, most)
		}
		groups = append(groups, g)
		least, prev, data = g.Epoch, Point{g.Last, g.Chain}, data[g.Bytes:]
	}
	return groups, nil
}
