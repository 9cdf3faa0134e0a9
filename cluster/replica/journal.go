package replica

import (
	"errors"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// journal is a node's copy of one tenant's journal, opened for writing. It is not safe
// for concurrent use.
//
// It writes a group only when every record up to the group's floor is synced. So after
// a power cut the end of a segment can be told from damage (see worker/segment).
type journal struct {
	dir    Dir
	spares *spares
	segs   []segment.Header // headers of the segments, oldest first; the last segment is being written
	f      File             // file of the last segment
	off    int64            // offset in f of the next group
	head   Point
	epoch  bulkhead.Epoch // epoch of the last group
	oldest uint64         // first record that retention keeps
	// retireAt is the record that set oldest, or a later one. Segments before oldest
	// are removed when retireAt is committed; until then a cut may still undo it.
	retireAt, committed uint64
	synced              uint64 // last durable record
	dirty               bool
	base                Point  // where an empty copy begins
	begin               uint64 // argument of openJournal
	damage              error  // why the records after head are unreadable; nil = there are none
}

// openJournal opens the copy in dir. It reads the newest segment and the headers of the
// others, removes the partial end that a power cut left, and makes the rest durable.
// Damage is not an error: journal.damage is then set, the copy ends at the last good
// record, and the disk is unchanged. begin is the record with which the copy was begun
// anew, 0 = never; older segments may be missing then. With deep it reads every
// segment.
func openJournal(dir Dir, s *spares, begin uint64, deep bool) (*journal, error) {
	j := &journal{dir: dir, spares: s, begin: begin}
	firsts, err := segmentNames(dir)
	if err != nil {
		return nil, err
	}
	if len(firsts) == 0 {
		return j, nil
	}
	unsynced, garbage, err := j.readNewest(firsts[len(firsts)-1])
	var leftovers []uint64
	if err == nil {
		leftovers, err = j.readHeaders(firsts)
	}
	if err == nil && deep {
		err = j.readAll()
	}
	if err != nil {
		return j, j.salvage(firsts, err)
	}
	if err := j.repair(unsynced, garbage); err != nil {
		return nil, errors.Join(err, j.f.Close())
	}
	if err := j.remove(leftovers); err != nil {
		return nil, errors.Join(err, j.f.Close())
	}
	return j, nil
}

// readNewest reads the newest segment up to its last group. It returns the offset of
// the first group that may not be synced, and the end of the partial data that a power
// cut left after the last group.
func (j *journal) readNewest(first uint64) (unsynced, garbage int64, err error) {
	name := segment.SegmentName(first)
	f, err := j.dir.Open(name, true)
	if err != nil {
		return 0, 0, fmt.Errorf("open segment %s: %w", name, err)
	}
	j.f = f
	h, _, err := readHeader(f, first)
	if err != nil {
		return 0, 0, fmt.Errorf("segment %s: %w", name, err)
	}
	if size, err := f.Size(); err != nil || size != h.Size {
		return 0, 0, errors.Join(fmt.Errorf("%w: segment %s has %d bytes, not %d", ErrDamaged, name, size, h.Size), err)
	}
	type place struct {
		last uint64
		off  int64
	}
	var open []place
	r := segment.NewReader(f, h)
	at := r.Offset()
	for r.Next() {
		g := r.Group()
		for len(open) > 0 && open[0].last <= g.Floor {
			open = open[1:]
		}
		open = append(open, place{g.Last, at})
		at = r.Offset()
		j.epoch, j.oldest = g.Epoch, g.Oldest
	}
	j.head, j.off = Point{r.Seq() - 1, r.Chain()}, r.Offset()
	if err := r.Err(); err != nil {
		return 0, 0, fmt.Errorf("%w: segment %s: %w", ErrDamaged, name, err)
	}
	if garbage, err = r.CheckTornWrite(); err != nil {
		return 0, 0, fmt.Errorf("%w: segment %s: %w", ErrDamaged, name, err)
	}
	if at == segment.SectorSize && first != 1 {
		return 0, 0, fmt.Errorf("%w: segment %s has lost its first group", ErrDamaged, name)
	}
	unsynced, j.retireAt = j.off, j.head.Seq
	if len(open) > 0 {
		unsynced = open[0].off
	}
	j.segs = []segment.Header{h}
	return unsynced, garbage, nil
}

// readHeaders reads the headers of the segments that precede the newest one without a
// gap. It returns the segments before a gap, which retention has given up, and
// ErrDamaged if a segment is missing that retention keeps.
func (j *journal) readHeaders(firsts []uint64) (leftovers []uint64, err error) {
	newest := len(firsts) - 1
	i := newest
	for ; i > 0 && j.segs[0].PrevFirst == firsts[i-1]; i-- {
		w := walker{dir: j.dir}
		if err = w.open(firsts[i-1]); err != nil {
			break
		}
		j.segs = slices.Insert(j.segs, 0, w.h)
		w.Close()
	}
	keep := slices.Index(firsts, j.oldest)
	if missing := i > keep && keep >= 0 || keep < 0 && j.oldest > 0; missing && firsts[i] != j.begin {
		return nil, errors.Join(fmt.Errorf("%w: segment before record %d is missing", ErrDamaged, firsts[i]), err)
	}
	return firsts[:i], nil
}

// readAll reads every group in the segments that are kept, and returns ErrDamaged if
// one is unreadable.
func (j *journal) readAll() error {
	w := walker{dir: j.dir}
	defer w.Close()
	if err := w.open(j.segs[0].First); err != nil {
		return err
	}
	end, err := w.drain()
	if err == nil && end != j.head {
		err = fmt.Errorf("%w: the groups behind record %d cannot be read", ErrDamaged, end.Seq)
	}
	return err
}

// salvage reads all of a damaged copy to find its last good record. It returns cause if
// that is not ErrDamaged.
func (j *journal) salvage(firsts []uint64, cause error) error {
	if j.f != nil {
		j.f.Close()
		j.f = nil
	}
	if !errors.Is(cause, ErrDamaged) {
		return cause
	}
	from := firsts[0]
	if i := slices.Index(firsts, j.oldest); i >= 0 {
		from = firsts[i]
	}
	j.damage, j.segs, j.epoch, j.head, j.base = cause, nil, 0, Point{}, Point{}
	w := walker{dir: j.dir}
	defer w.Close()
	if err := w.open(from); err != nil {
		return nil
	}
	j.base = w.at
	j.head, _ = w.drain()
	j.epoch = w.last.Epoch
	return nil
}

// repair zeroes the partial data that a power cut left after the last group. It also
// writes the last groups again, because after an earlier disk error the kernel may hold
// them in memory only.
func (j *journal) repair(unsynced, garbage int64) error {
	if garbage > j.off {
		if _, err := j.f.WriteAt(make([]byte, garbage-j.off), j.off); err != nil {
			return fmt.Errorf("%w: cut the copy's tail: %w", errDisk, err)
		}
	}
	b := make([]byte, j.off-unsynced)
	if _, err := j.f.ReadAt(b, unsynced); err != nil && len(b) > 0 {
		return fmt.Errorf("read the copy's last groups: %w", err)
	}
	if _, err := j.f.WriteAt(b, unsynced); err != nil {
		return fmt.Errorf("%w: write the copy's last groups again: %w", errDisk, err)
	}
	if err := j.f.Datasync(); err != nil {
		return fmt.Errorf("%w: sync copy: %w", errDisk, err)
	}
	j.synced = j.head.Seq
	return nil
}

// position syncs the copy and returns where it ends.
func (j *journal) position() (Position, error) {
	if err := j.sync(); err != nil {
		return Position{}, err
	}
	return Position{Epoch: j.epoch, Point: j.head, Base: j.begins(), Damaged: j.damage != nil}, nil
}

// begins returns the point at which the copy begins.
func (j *journal) begins() Point {
	if len(j.segs) == 0 {
		return j.base
	}
	return Point{j.segs[0].First - 1, j.segs[0].Chain}
}

// pointAt returns the last group end at or before record seq, or the beginning of the
// copy if that is later.
func (j *journal) pointAt(seq uint64) (Point, error) {
	seq = min(seq, j.head.Seq)
	if base := j.begins(); seq <= base.Seq {
		return base, nil
	}
	w := walker{dir: j.dir}
	defer w.Close()
	return w.lastPoint(seq)
}

// append writes a run whose groups have epochs up to most. They are durable after sync.
// ErrPosition leaves the copy unchanged; after ErrProtocol it may hold the first groups
// of the run.
func (j *journal) append(r run, most bulkhead.Epoch) error {
	if j.damage != nil {
		return fmt.Errorf("%w: %w", ErrPosition, j.damage)
	}
	if r.prev != j.head {
		return fmt.Errorf("%w: a run behind record %d, the copy ends at %d", ErrPosition, r.prev.Seq, j.head.Seq)
	}
	j.committed = max(j.committed, r.committed)
	if r.offset == 0 {
		return j.appendSegment(r, most)
	}
	if len(j.segs) == 0 || r.segment != j.segs[len(j.segs)-1].First || r.offset != j.off {
		return fmt.Errorf("%w: offset %d of segment %d, the copy is at %d", ErrPosition, r.offset, r.segment, j.off)
	}
	h := &j.segs[len(j.segs)-1]
	groups, err := parseGroups(h, r.prev, r.data, j.epoch, most)
	if err != nil {
		return err
	}
	if r.offset+int64(len(r.data)) > h.Size {
		return fmt.Errorf("%w: longer than its segment", ErrProtocol)
	}
	data := r.data
	for len(groups) > 0 {
		n, size := writable(groups, j.synced)
		if n == 0 {
			if err := j.sync(); err != nil {
				return err
			}
			if n, size = writable(groups, j.synced); n == 0 {
				return fmt.Errorf("%w: floor %d before record %d", ErrProtocol, groups[0].Floor, groups[0].First)
			}
		}
		if _, err := j.f.WriteAt(data[:size], j.off); err != nil {
			return fmt.Errorf("%w: write record %d: %w", errDisk, groups[0].First, err)
		}
		j.dirty = true
		j.off += size
		j.pass(groups[n-1])
		groups, data = groups[n:], data[size:]
	}
	if j.off > h.Size/2 {
		j.spares.prepare(nextSize(j.segs))
	}
	return nil
}

// writable returns how many of the groups may be written when records up to synced are
// durable, and their size in bytes.
func writable(groups []segment.Group, synced uint64) (n int, size int64) {
	for n < len(groups) && groups[n].Floor <= synced {
		size += groups[n].Bytes
		n++
	}
	return n, size
}

func (j *journal) pass(g segment.Group) {
	if g.Oldest != j.oldest {
		j.retireAt = g.Last
	}
	j.head, j.epoch, j.oldest = Point{g.Last, g.Chain}, g.Epoch, g.Oldest
}

// nextSize guesses the size of the next segment: the worker's segments grow up to a
// maximum. After a wrong guess, append must wait for a spare of the right size.
func nextSize(segs []segment.Header) int64 {
	const growth, full = 4, 4 << 20
	size := segs[len(segs)-1].Size
	if n := len(segs); n > 1 && segs[n-2].Size == size || size >= full {
		return size
	}
	return min(size*growth, full)
}

// sync makes all appended groups durable and then removes segments that retention has
// given up.
func (j *journal) sync() error {
	if !j.dirty {
		return nil
	}
	if err := j.f.Datasync(); err != nil {
		return fmt.Errorf("%w: sync records up to %d: %w", errDisk, j.head.Seq, err)
	}
	j.dirty, j.synced = false, j.head.Seq
	return j.retain()
}

// retain removes the segments that hold only records before j.oldest, once a quorum
// holds the record that set it.
func (j *journal) retain() error {
	if j.retireAt > j.committed {
		return nil
	}
	n := 0
	for n+1 < len(j.segs) && j.segs[n+1].First <= j.oldest {
		n++
	}
	var firsts []uint64
	for _, h := range j.segs[:n] {
		firsts = append(firsts, h.First)
	}
	j.segs = j.segs[n:]
	return j.remove(firsts)
}

func (j *journal) remove(firsts []uint64) error {
	for _, first := range firsts {
		if err := j.dir.Remove(segment.SegmentName(first)); err != nil {
			return fmt.Errorf("%w: remove segment: %w", errDisk, err)
		}
	}
	if len(firsts) == 0 {
		return nil
	}
	if err := j.dir.Sync(); err != nil {
		return fmt.Errorf("%w: remove segments: %w", errDisk, err)
	}
	return nil
}

// Close closes the files but not the folder.
func (j *journal) Close() error {
	err := j.spares.Close()
	if j.f != nil {
		err = errors.Join(err, j.f.Close())
		j.f = nil
	}
	return err
}
