package replica

import (
	"errors"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// journal is the set of segment files of one replica, opened for writing. It is not safe for
// concurrent use.
//
// Records are written in batches called groups. Each group names an earlier record, its Floor, and is
// written only after every record up to that one has been synced. That makes it possible to tell a torn
// write after a power failure from damage; see worker/segment.
type journal struct {
	dir           Dir
	prealloc      *preallocator
	segments      []segment.Header // headers of the segments, oldest first; the last segment is being written
	f             File             // file of the last segment
	writeOffset   int64            // offset in f at which the next records are written
	head          Point            // position after the last record
	epoch         bulkhead.Epoch   // epoch in which the last record was written
	oldestKeptSeq uint64           // sequence number of the first record that retention keeps
	// lastRetentionUpdateSeq is the sequence number of the record that last moved the retention boundary
	// (oldestKeptSeq), or of a later record. Segments before oldestKeptSeq are removed only once committedSeq,
	// the last record known to be on a quorum, reaches lastRetentionUpdateSeq. Until then a truncation could still
	// undo the change.
	lastRetentionUpdateSeq, committedSeq uint64
	syncedSeq                            uint64 // sequence number of the last durable record
	dirty                                bool   // there are writes that have not been synced
	base                                 Point  // start of the replica while it has no segments
	// first sequence number after the replica was last emptied; see epochPromise.firstSeqAfterReset
	firstSeqAfterReset uint64
	damageErr          error // why the records after head are unreadable; nil if the replica is intact
}

// openJournal opens the replica in dir. It reads the newest segment and the headers of the others,
// or every segment if deep is set. It removes a torn write left by a power failure and makes the
// rest durable. firstSeqAfterReset is the first record after the replica was last reset, or 0; segments
// before it may be missing. Damage is not an error: journal.damageErr is then set, the replica ends
// at the last good record, and the files are left unchanged.
func openJournal(dir Dir, s *preallocator, resetAt uint64, verifyAllSegments bool) (*journal, error) {
	j := &journal{dir: dir, prealloc: s, firstSeqAfterReset: resetAt}
	firsts, err := listSegments(dir)
	if err != nil {
		return nil, err
	}
	if len(firsts) == 0 {
		return j, nil
	}
	unsynced, tornEnd, err := j.readNewestSegment(firsts[len(firsts)-1])
	var leftovers []uint64
	if err == nil {
		leftovers, err = j.readHeaders(firsts)
	}
	if err == nil && verifyAllSegments {
		err = j.readAll()
	}
	if err != nil {
		return j, j.findLastIntactRecord(firsts, err)
	}
	if err := j.repairTail(unsynced, tornEnd); err != nil {
		return nil, errors.Join(err, j.f.Close())
	}
	if err := j.removeSegments(leftovers); err != nil {
		return nil, errors.Join(err, j.f.Close())
	}
	return j, nil
}

// readNewestSegment reads the newest segment up to its last group (batch of records written together). It
// returns the offset of the first group that may not have been synced, and the end offset of a torn write
// after the last group.
func (j *journal) readNewestSegment(first uint64) (unsynced, tornEnd int64, err error) {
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
	// Each group of records names, in Floor, the last record that had been synced when the group was written.
	type groupOffset struct {
		last uint64
		off  int64
	}
	var pending []groupOffset
	r := segment.NewReader(f, h)
	at := r.Offset()
	for r.Next() {
		g := r.Group()
		for len(pending) > 0 && pending[0].last <= g.Floor {
			pending = pending[1:]
		}
		pending = append(pending, groupOffset{g.Last, at})
		at = r.Offset()
		j.epoch, j.oldestKeptSeq = g.Epoch, g.Oldest
	}
	j.head, j.writeOffset = Point{r.Seq() - 1, r.Chain()}, r.Offset()
	if err := r.Err(); err != nil {
		return 0, 0, fmt.Errorf("%w: segment %s: %w", ErrDamaged, name, err)
	}
	if tornEnd, err = r.CheckTornWrite(); err != nil {
		return 0, 0, fmt.Errorf("%w: segment %s: %w", ErrDamaged, name, err)
	}
	if at == segment.SectorSize && first != 1 {
		return 0, 0, fmt.Errorf("%w: segment %s has lost its first group", ErrDamaged, name)
	}
	unsynced, j.lastRetentionUpdateSeq = j.writeOffset, j.head.Seq
	if len(pending) > 0 {
		unsynced = pending[0].off
	}
	j.segments = []segment.Header{h}
	return unsynced, tornEnd, nil
}

// readHeaders reads the headers of the contiguous segments before the newest one. It returns the
// segments before a gap, which have expired, or ErrDamaged if an unexpired segment is missing.
func (j *journal) readHeaders(firsts []uint64) (leftovers []uint64, err error) {
	newest := len(firsts) - 1
	i := newest
	for ; i > 0 && j.segments[0].PrevFirst == firsts[i-1]; i-- {
		cur := cursor{dir: j.dir}
		if err = cur.openSegment(firsts[i-1]); err != nil {
			break
		}
		j.segments = slices.Insert(j.segments, 0, cur.header)
		cur.Close()
	}
	oldestIndex := slices.Index(firsts, j.oldestKeptSeq)
	gapAfterOldest := oldestIndex >= 0 && i > oldestIndex
	oldestMissing := oldestIndex < 0 && j.oldestKeptSeq > 0
	if (gapAfterOldest || oldestMissing) && firsts[i] != j.firstSeqAfterReset {
		return nil, errors.Join(fmt.Errorf("%w: segment before record %d is missing", ErrDamaged, firsts[i]), err)
	}
	return firsts[:i], nil
}

// readAll reads every group of records in the segments that have not expired, and returns ErrDamaged if one is
// unreadable.
func (j *journal) readAll() error {
	cur := cursor{dir: j.dir}
	defer cur.Close()
	if err := cur.openSegment(j.segments[0].First); err != nil {
		return err
	}
	end, err := cur.skipToEnd()
	if err == nil && end != j.head {
		err = fmt.Errorf("%w: the groups after record %d cannot be read", ErrDamaged, end.Seq)
	}
	return err
}

// findLastIntactRecord scans a damaged replica to find its last good record. If cause is not ErrDamaged, it
// only closes the open segment and returns cause.
func (j *journal) findLastIntactRecord(firsts []uint64, cause error) error {
	if j.f != nil {
		j.f.Close()
		j.f = nil
	}
	if !errors.Is(cause, ErrDamaged) {
		return cause
	}
	from := firsts[0]
	if i := slices.Index(firsts, j.oldestKeptSeq); i >= 0 {
		from = firsts[i]
	}
	j.damageErr = cause
	j.segments = nil
	j.epoch = 0
	j.head, j.base = Point{}, Point{}

	cur := cursor{dir: j.dir}
	defer cur.Close()
	if err := cur.openSegment(from); err != nil {
		return nil
	}
	j.base = cur.position
	j.head, _ = cur.skipToEnd()
	j.epoch = cur.lastRecordGroup.Epoch
	return nil
}

// repairTail zeroes a torn write after the last group of records, up to the offset tornEnd. It also rewrites
// the groups from the offset unsynced, because after an earlier disk error the kernel may hold them only in
// memory.
func (j *journal) repairTail(unsynced, tornEnd int64) error {
	if tornEnd > j.writeOffset {
		if _, err := j.f.WriteAt(make([]byte, tornEnd-j.writeOffset), j.writeOffset); err != nil {
			return fmt.Errorf("%w: erase torn write: %w", errDiskWrite, err)
		}
	}
	b := make([]byte, j.writeOffset-unsynced)
	if _, err := j.f.ReadAt(b, unsynced); err != nil && len(b) > 0 {
		return fmt.Errorf("read the replica's last groups: %w", err)
	}
	if _, err := j.f.WriteAt(b, unsynced); err != nil {
		return fmt.Errorf("%w: rewrite the replica's last groups: %w", errDiskWrite, err)
	}
	if err := j.f.Datasync(); err != nil {
		return fmt.Errorf("%w: sync replica: %w", errDiskWrite, err)
	}
	j.syncedSeq = j.head.Seq
	return nil
}

// position syncs the replica and returns its position.
func (j *journal) position() (Position, error) {
	if err := j.sync(); err != nil {
		return Position{}, err
	}
	return Position{Epoch: j.epoch, Point: j.head, Base: j.startPoint(), Damaged: j.damageErr != nil}, nil
}

// startPoint returns the point at which the replica begins.
func (j *journal) startPoint() Point {
	if len(j.segments) == 0 {
		return j.base
	}
	return Point{j.segments[0].First - 1, j.segments[0].Chain}
}

// lastBatchBoundaryAtOrBefore returns the last boundary between groups of records at or before record seq, or the
// start of the replica if that is later.
func (j *journal) lastBatchBoundaryAtOrBefore(seq uint64) (Point, error) {
	seq = min(seq, j.head.Seq)
	if base := j.startPoint(); seq <= base.Seq {
		return base, nil
	}
	cur := cursor{dir: j.dir}
	defer cur.Close()
	return cur.lastBatchBoundaryAtOrBefore(seq)
}

// append writes a chunk whose groups of records have epochs up to maxEpoch. The groups are durable after sync.
// ErrPosition leaves the replica unchanged; after ErrProtocol it may contain the first groups of the chunk.
func (j *journal) append(c chunk, maxEpoch bulkhead.Epoch) error {
	if j.damageErr != nil {
		return fmt.Errorf("%w: %w", ErrPosition, j.damageErr)
	}
	if c.prev != j.head {
		return fmt.Errorf("%w: chunk follows record %d, but the replica ends at %d", ErrPosition, c.prev.Seq, j.head.Seq)
	}
	j.committedSeq = max(j.committedSeq, c.committedSeq)
	if c.offset == 0 {
		return j.appendSegment(c, maxEpoch)
	}
	if len(j.segments) == 0 || c.segmentFirstSeq != j.segments[len(j.segments)-1].First || c.offset != j.writeOffset {
		return fmt.Errorf("%w: chunk is at offset %d of segment %d, but the replica is at %d", ErrPosition, c.offset,
			c.segmentFirstSeq, j.writeOffset)
	}
	h := &j.segments[len(j.segments)-1]
	groups, err := parseRecordGroups(h, c.prev, c.data, j.epoch, maxEpoch)
	if err != nil {
		return err
	}
	if c.offset+int64(len(c.data)) > h.Size {
		return fmt.Errorf("%w: chunk extends beyond its segment", ErrProtocol)
	}

	data := c.data
	for len(groups) > 0 {
		n, size := groupsWritableWithoutSync(groups, j.syncedSeq)
		if n == 0 {
			if err := j.sync(); err != nil {
				return err
			}
			n, size = groupsWritableWithoutSync(groups, j.syncedSeq)
			if n == 0 {
				return fmt.Errorf("%w: floor %d before record %d", ErrProtocol, groups[0].Floor, groups[0].First)
			}
		}
		if _, err := j.f.WriteAt(data[:size], j.writeOffset); err != nil {
			return fmt.Errorf("%w: write record %d: %w", errDiskWrite, groups[0].First, err)
		}
		j.dirty = true
		j.writeOffset += size
		j.advance(groups[n-1])
		groups, data = groups[n:], data[size:]
	}
	if j.writeOffset > h.Size/2 {
		j.prealloc.prepare(nextSegmentSize(j.segments))
	}
	return nil
}

// groupsWritableWithoutSync returns how many of the groups of records may be written without another sync, and their
// size in bytes. A group may be written once the record that it names as its Floor is durable; synced is the
// last durable record.
func groupsWritableWithoutSync(groups []segment.Group, synced uint64) (n int, size int64) {
	for n < len(groups) && groups[n].Floor <= synced {
		size += groups[n].Bytes
		n++
	}
	return n, size
}

// advance moves the end of the replica past the group of records g, which has just been written.
func (j *journal) advance(g segment.Group) {
	if g.Oldest != j.oldestKeptSeq {
		j.lastRetentionUpdateSeq = g.Last
	}
	j.head = Point{g.Last, g.Chain}
	j.epoch, j.oldestKeptSeq = g.Epoch, g.Oldest
}

// nextSegmentSize guesses the size of the next segment: the worker's segments grow up to a
// maximum. After a wrong guess, append must wait until a file of the right size has been preallocated.
func nextSegmentSize(segs []segment.Header) int64 {
	const growth, full = 4, 4 << 20
	size := segs[len(segs)-1].Size
	stoppedGrowing := len(segs) > 1 && segs[len(segs)-2].Size == size
	if stoppedGrowing || size >= full {
		return size
	}
	return min(size*growth, full)
}

// sync makes all appended records durable and then removes expired segments.
func (j *journal) sync() error {
	if !j.dirty {
		return nil
	}
	if err := j.f.Datasync(); err != nil {
		return fmt.Errorf("%w: sync records up to %d: %w", errDiskWrite, j.head.Seq, err)
	}
	j.dirty, j.syncedSeq = false, j.head.Seq
	return j.removeExpired()
}

// removeExpired removes the segments that contain only records before j.oldestKeptSeq, once the record that
// moved this retention boundary is stored by a quorum and so cannot be undone.
func (j *journal) removeExpired() error {
	if j.lastRetentionUpdateSeq > j.committedSeq {
		return nil
	}
	n := 0
	for n+1 < len(j.segments) && j.segments[n+1].First <= j.oldestKeptSeq {
		n++
	}
	var firsts []uint64
	for _, h := range j.segments[:n] {
		firsts = append(firsts, h.First)
	}
	j.segments = j.segments[n:]
	return j.removeSegments(firsts)
}

// removeSegments durably deletes the segments whose first records are firsts.
func (j *journal) removeSegments(firsts []uint64) error {
	for _, first := range firsts {
		if err := j.dir.Remove(segment.SegmentName(first)); err != nil {
			return fmt.Errorf("%w: remove segment: %w", errDiskWrite, err)
		}
	}
	if len(firsts) == 0 {
		return nil
	}
	if err := j.dir.Sync(); err != nil {
		return fmt.Errorf("%w: remove segments: %w", errDiskWrite, err)
	}
	return nil
}

// Close closes the files but not the directory.
func (j *journal) Close() error {
	err := j.prealloc.Close()
	if j.f != nil {
		err = errors.Join(err, j.f.Close())
		j.f = nil
	}
	return err
}
