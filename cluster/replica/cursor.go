package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// listSegments returns the sequence number of the first record of each segment file in dir, oldest first.
func listSegments(dir Dir) ([]uint64, error) {
	names, err := dir.List()
	if err != nil {
		return nil, fmt.Errorf("list journal: %w", err)
	}
	var firsts []uint64
	for _, name := range names {
		if first, ok := segment.ParseSegmentName(name); ok {
			firsts = append(firsts, first)
		}
	}
	slices.Sort(firsts)
	return firsts, nil
}

// readHeader reads the header of a segment file.
func readHeader(f File, first uint64) (segment.Header, []byte, error) {
	b := make([]byte, segment.SectorSize)
	if n, err := f.ReadAt(b, 0); n < len(b) {
		return segment.Header{}, nil, fmt.Errorf("%w: read header: %w", ErrDamaged, err)
	}
	h, err := segment.ParseHeader(b)
	if err == nil && h.First != first {
		err = fmt.Errorf("header is of record %d", h.First)
	}
	if err != nil {
		return segment.Header{}, nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return h, b, nil
}

// cursor reads a journal's groups (batches of records that were written together) in order from its files,
// even while they are being written. It is not safe for concurrent use.
type cursor struct {
	dir             Dir
	f               File
	header          segment.Header
	headerSector    []byte        // sector that contains the segment's header
	position        Point         // end of the group of records that was read last
	lastRecordGroup segment.Group // the group of records that was read last
	nextOffset      int64         // file offset of the next group of records
	buf             []byte
}

func (cur *cursor) Close() {
	if cur.f != nil {
		cur.f.Close()
		cur.f = nil
	}
}

// openSegment moves to the beginning of the segment whose first record is first.
func (cur *cursor) openSegment(first uint64) error {
	name := segment.SegmentName(first)
	f, err := cur.dir.Open(name, false)
	if err != nil {
		return fmt.Errorf("open segment %s: %w", name, err)
	}
	h, head, err := readHeader(f, first)
	if err != nil {
		f.Close()
		return fmt.Errorf("segment %s: %w", name, err)
	}
	cur.Close()
	cur.f = f
	cur.header, cur.headerSector = h, head
	cur.nextOffset = segment.SectorSize
	cur.position = Point{first - 1, h.Chain}
	return nil
}

// openSegmentOf opens the newest segment that begins at or before record seq, or else the
// oldest segment. found is false if there is no segment.
func (cur *cursor) openSegmentOf(seq uint64) (found bool, err error) {
	firsts, err := listSegments(cur.dir)
	if err != nil || len(firsts) == 0 {
		return false, err
	}
	i, exact := slices.BinarySearch(firsts, seq)
	if !exact {
		i = max(i-1, 0)
	}
	return true, cur.openSegment(firsts[i])
}

// seek moves to the group of records that follows p. It returns ErrPosition if no group of this journal ends
// at p, and ErrExpired if the journal begins after p.
func (cur *cursor) seek(p Point) error {
	found, err := cur.openSegmentOf(p.Seq + 1)
	if err != nil {
		return err
	}
	if !found {
		if p != (Point{}) {
			return fmt.Errorf("%w: no record %d in an empty journal", ErrPosition, p.Seq)
		}
		cur.Close()
		cur.position = p
		return nil
	}
	if cur.position.Seq > p.Seq {
		return fmt.Errorf("%w: begins with record %d", ErrExpired, cur.position.Seq+1)
	}
	for cur.position.Seq < p.Seq {
		if more, err := cur.skipRecordGroup(p.Seq); err != nil || !more {
			return errors.Join(fmt.Errorf("%w: no group ends with record %d", ErrPosition, p.Seq), err)
		}
	}
	if cur.position != p {
		return fmt.Errorf("%w: hash chain differs at record %d", ErrPosition, p.Seq)
	}
	return nil
}

// lastBatchBoundaryAtOrBefore returns the last boundary between groups of records at or before record seq, or the
// beginning of the journal if that is later.
func (cur *cursor) lastBatchBoundaryAtOrBefore(seq uint64) (Point, error) {
	found, err := cur.openSegmentOf(seq)
	if err != nil || !found {
		return Point{}, err
	}
	for {
		if more, err := cur.skipRecordGroup(seq); err != nil || !more {
			return cur.position, err
		}
	}
}

// skipRecordGroup moves past one group of records in the current segment. It returns false if there is none
// that ends at or before limit.
func (cur *cursor) skipRecordGroup(limit uint64) (bool, error) {
	groups, err := cur.advance(limit, segment.MaxGroup, 1)
	return groups > 0, err
}

// readAfter returns the next chunk of records that follow p, up to the sequence number limit; see next.
func (cur *cursor) readAfter(p Point, limit uint64) (chunk, error) {
	if cur.f == nil || cur.position != p {
		if err := cur.seek(p); err != nil {
			return chunk{}, err
		}
	}
	return cur.next(limit, maxChunkBytes-maxChunkBytes/4)
}

// next returns the following groups of records from one segment: at most maxBytes bytes, and only records up
// to limit. If there are none yet, the chunk is empty. Its data is valid until the next call.
func (cur *cursor) next(limit uint64, maxBytes int) (chunk, error) {
	for {
		result := chunk{prev: cur.position, segmentFirstSeq: cur.header.First, offset: cur.nextOffset}
		if cur.f != nil {
			n, err := cur.read(limit, maxBytes)
			if err != nil {
				return chunk{}, err
			}
			if n > 0 {
				result.data = cur.buf[segment.SectorSize:][:n]
				if result.offset == segment.SectorSize {
					result.offset, result.data = 0, cur.buf[:segment.SectorSize+n]
				}
				return result, nil
			}
		}
		if cur.f != nil && cur.position.Seq+1 == cur.header.First {
			return chunk{prev: cur.position}, nil // Only the newest segment can be empty.
		}
		err := cur.openSegment(cur.position.Seq + 1)
		if errors.Is(err, fs.ErrNotExist) {
			return chunk{prev: cur.position}, nil
		}
		if err == nil && cur.position != result.prev {
			err = fmt.Errorf("%w: segment %d does not continue the hash chain", ErrDamaged, cur.header.First)
		}
		if err != nil {
			return chunk{}, err
		}
	}
}

// skipToEnd moves past all readable groups of records and returns the end of the last one.
func (cur *cursor) skipToEnd() (Point, error) {
	for {
		batch, err := cur.next(^uint64(0), maxChunkBytes)
		if err != nil || len(batch.data) == 0 {
			return cur.position, err
		}
	}
}

// read moves past the next groups of records in this segment. It leaves them in buf, after the
// sector with the header, and returns their size in bytes.
func (cur *cursor) read(limit uint64, maxBytes int) (int, error) {
	from := cur.nextOffset
	if _, err := cur.advance(limit, maxBytes, 0); err != nil {
		return 0, err
	}
	copy(cur.buf, cur.headerSector)
	return int(cur.nextOffset - from), nil
}

// advance moves past the next groups (batches of records written together) of the current segment and returns
// their number. It passes at most maxGroups groups (0 is unlimited) and maxBytes bytes, and only groups that
// end at or before record limit.
func (cur *cursor) advance(limit uint64, maxBytes, maxGroups int) (n int, err error) {
	size := min(int64(maxBytes)/segment.SectorSize*segment.SectorSize, cur.header.Size-cur.nextOffset)
	if size <= 0 || cur.position.Seq >= limit {
		return 0, nil
	}
	if maxGroups == 1 {
		size = min(size, singleRecordGroupReadBytes)
	}
	have, err := cur.fillBuffer(size)
	if err != nil {
		return 0, err
	}
	for maxGroups == 0 || n < maxGroups {
		g, err := segment.ParseGroup(&cur.header, cur.position.Hash, cur.position.Seq+1, have)
		if errors.Is(err, segment.ErrForged) {
			return n, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if err != nil && maxGroups == 1 && size == singleRecordGroupReadBytes {
			// The next group of records may be longer than the bytes that were read.
			if have, err = cur.fillBuffer(min(int64(maxBytes), cur.header.Size-cur.nextOffset)); err != nil {
				return n, err
			}
			size = 0
			continue
		}
		if err != nil || g.Last > limit {
			return n, nil
		}
		n++
		have = have[g.Bytes:]
		cur.nextOffset += g.Bytes
		cur.position, cur.lastRecordGroup = Point{g.Last, g.Chain}, g
	}
	return n, nil
}

// singleRecordGroupReadBytes is how many bytes are read at once when the cursor skips only a single group of records.
const singleRecordGroupReadBytes = 8 << 10

// fillBuffer reads up to size bytes at cur.nextOffset into buf, after the space for a header.
func (cur *cursor) fillBuffer(size int64) ([]byte, error) {
	need := segment.SectorSize + int(size)
	if cap(cur.buf) < need {
		cur.buf = make([]byte, need)
	}
	cur.buf = cur.buf[:need]
	have := cur.buf[segment.SectorSize:]
	n, err := cur.f.ReadAt(have, cur.nextOffset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w: read segment of record %d: %w", ErrDamaged, cur.header.First, err)
	}
	return have[:n], nil
}
