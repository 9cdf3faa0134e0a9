package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// segmentNames returns the first record of each segment in the folder, oldest first.
func segmentNames(dir Dir) ([]uint64, error) {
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

// walker reads the groups of a journal in order from its files, even while they are
// being written. It is not safe for concurrent use.
type walker struct {
	dir  Dir
	f    File
	h    segment.Header
	head []byte // sector with the segment's header
	at   Point  // end of the previous group
	last segment.Group
	off  int64 // offset of the next group
	buf  []byte
}

func (w *walker) Close() {
	if w.f != nil {
		w.f.Close()
		w.f = nil
	}
}

// open moves to the beginning of the segment whose first record is first.
func (w *walker) open(first uint64) error {
	name := segment.SegmentName(first)
	f, err := w.dir.Open(name, false)
	if err != nil {
		return fmt.Errorf("open segment %s: %w", name, err)
	}
	h, head, err := readHeader(f, first)
	if err != nil {
		f.Close()
		return fmt.Errorf("segment %s: %w", name, err)
	}
	w.Close()
	w.f, w.h, w.head, w.off = f, h, head, segment.SectorSize
	w.at = Point{first - 1, h.Chain}
	return nil
}

// segmentOf opens the newest segment that begins at or before record seq, or else the
// oldest segment. found is false if there is no segment.
func (w *walker) segmentOf(seq uint64) (found bool, err error) {
	firsts, err := segmentNames(w.dir)
	if err != nil || len(firsts) == 0 {
		return false, err
	}
	i, exact := slices.BinarySearch(firsts, seq)
	if !exact {
		i = max(i-1, 0)
	}
	return true, w.open(firsts[i])
}

// seek moves to the group after p. It returns ErrPosition if p is not a point of the
// journal, and ErrExpired if the journal begins after p.
func (w *walker) seek(p Point) error {
	found, err := w.segmentOf(p.Seq + 1)
	if err != nil {
		return err
	}
	if !found {
		if p != (Point{}) {
			return fmt.Errorf("%w: no record %d in an empty journal", ErrPosition, p.Seq)
		}
		w.Close()
		w.at = p
		return nil
	}
	if w.at.Seq > p.Seq {
		return fmt.Errorf("%w: begins with record %d", ErrExpired, w.at.Seq+1)
	}
	for w.at.Seq < p.Seq {
		if more, err := w.skip(p.Seq); err != nil || !more {
			return errors.Join(fmt.Errorf("%w: no group ends with record %d", ErrPosition, p.Seq), err)
		}
	}
	if w.at != p {
		return fmt.Errorf("%w: another history at record %d", ErrPosition, p.Seq)
	}
	return nil
}

// lastPoint returns the last group end at or before record seq, or the beginning of the
// journal if that is later.
func (w *walker) lastPoint(seq uint64) (Point, error) {
	found, err := w.segmentOf(seq)
	if err != nil || !found {
		return Point{}, err
	}
	for {
		if more, err := w.skip(seq); err != nil || !more {
			return w.at, err
		}
	}
}

// skip moves past one group of the current segment. It returns false if there is none
// that ends at or before limit.
func (w *walker) skip(limit uint64) (bool, error) {
	groups, err := w.groups(limit, segment.MaxGroup, 1)
	return groups > 0, err
}

// behind returns the groups after p up to record limit; see next.
func (w *walker) behind(p Point, limit uint64) (run, error) {
	if w.f == nil || w.at != p {
		if err := w.seek(p); err != nil {
			return run{}, err
		}
	}
	return w.next(limit, maxRun-maxRun/4)
}

// next returns the following groups of records from one segment: at most maxBytes bytes,
// and only records with sequence numbers up to limit. If there are none yet, the run is
// empty. Its data is valid until the next call.
func (w *walker) next(limit uint64, maxBytes int) (run, error) {
	for {
		r := run{prev: w.at, segment: w.h.First, offset: w.off}
		if w.f != nil {
			n, err := w.read(limit, maxBytes)
			if err != nil {
				return run{}, err
			}
			if n > 0 {
				r.data = w.buf[segment.SectorSize:][:n]
				if r.offset == segment.SectorSize {
					r.offset, r.data = 0, w.buf[:segment.SectorSize+n]
				}
				return r, nil
			}
		}
		if w.f != nil && w.at.Seq+1 == w.h.First {
			return run{prev: w.at}, nil // a segment without groups is the newest
		}
		err := w.open(w.at.Seq + 1)
		if errors.Is(err, fs.ErrNotExist) {
			return run{prev: w.at}, nil
		}
		if err == nil && w.at != r.prev {
			err = fmt.Errorf("%w: segment of record %d continues another history", ErrDamaged, w.h.First)
		}
		if err != nil {
			return run{}, err
		}
	}
}

// drain moves past all readable groups and returns the end of the last one.
func (w *walker) drain() (Point, error) {
	for {
		r, err := w.next(^uint64(0), maxRun)
		if err != nil || len(r.data) == 0 {
			return w.at, err
		}
	}
}

// read moves past the next groups of this segment. It leaves them in buf, after the
// sector with the header, and returns their size in bytes.
func (w *walker) read(limit uint64, maxBytes int) (int, error) {
	from := w.off
	if _, err := w.groups(limit, maxBytes, 0); err != nil {
		return 0, err
	}
	copy(w.buf, w.head)
	return int(w.off - from), nil
}

// groups moves past the next groups of this segment and returns their number. most
// limits the number (0 = no limit). It passes only groups that end at or before record
// limit, and at most maxBytes in all.
func (w *walker) groups(limit uint64, maxBytes, most int) (n int, err error) {
	size := min(int64(maxBytes)/segment.SectorSize*segment.SectorSize, w.h.Size-w.off)
	if size <= 0 || w.at.Seq >= limit {
		return 0, nil
	}
	if most == 1 {
		size = min(size, skipWindow)
	}
	have, err := w.fill(size)
	if err != nil {
		return 0, err
	}
	for most == 0 || n < most {
		g, err := segment.ParseGroup(&w.h, w.at.Hash, w.at.Seq+1, have)
		if errors.Is(err, segment.ErrForged) {
			return n, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if err != nil && most == 1 && size == skipWindow { // longer than the window
			if have, err = w.fill(min(int64(maxBytes), w.h.Size-w.off)); err != nil {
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
		w.off += g.Bytes
		w.at, w.last = Point{g.Last, g.Chain}, g
	}
	return n, nil
}

// skipWindow is how many bytes are read at once when only a single group is skipped.
const skipWindow = 8 << 10

// fill reads up to size bytes at w.off into buf, after the space for a header.
func (w *walker) fill(size int64) ([]byte, error) {
	need := segment.SectorSize + int(size)
	if cap(w.buf) < need {
		w.buf = make([]byte, need)
	}
	w.buf = w.buf[:need]
	have := w.buf[segment.SectorSize:]
	n, err := w.f.ReadAt(have, w.off)
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("%w: read segment of record %d: %w", ErrDamaged, w.h.First, err)
	}
	return have[:n], nil
}
