package journal

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// Durability says how safe a record is. Higher levels include the lower ones.
type Durability uint8

// The levels of durability.
const (
	Written    Durability = iota // given to the kernel: survives a crash of the process
	Synced                       // on stable storage: survives a restart of the machine
	Replicated                   // also in a quorum of copies: survives the loss of the machine. Same as Synced where no copies are kept

	levels = 3
)

// batch collects records until the writer takes them. It is guarded by Journal.mu until
// then, and owned by the writer afterwards. failed[level] is set at most once, before
// done[level] is closed.
type batch struct {
	plain  []byte
	ends   []int  // end of each record in plain
	first  uint64 // number of the first record
	marks  []mark
	room   int64  // disk space that its records count in Journal.queued
	last   uint64 // newest record in the journal after the batch was written, set by the writer
	sync   bool   // a caller waits for Synced or Replicated
	copied bool   // a caller waits for Replicated
	asked  bool   // Flush was called: the writer handles the batch even if it is empty
	done   [levels]chan struct{}
	failed [levels]error
}

// mark describes a record that changes the headers of its group and of all later
// groups.
type mark struct {
	index      int            // of the record in the batch
	checkpoint uint64         // number of a KindCheckpoint record
	oldest     uint64         // first record that a KindRetention record keeps
	epoch      bulkhead.Epoch // epoch that a KindEpoch record begins
}

func (j *Journal) newBatch(buf []byte) *batch {
	b := &batch{plain: buf[:0]}
	for level := range b.done {
		if level != int(Replicated) || j.cfg.Replicator != nil {
			b.done[level] = make(chan struct{})
		}
	}
	return b
}

func (b *batch) finish(level Durability, err error) {
	if b.done[level] == nil {
		return
	}
	select {
	case <-b.done[level]:
	default:
		b.failed[level] = err
		close(b.done[level])
	}
}

// Pending is an appended record that may not have reached its level yet.
type Pending struct {
	Seq   uint64
	b     *batch
	level Durability
}

// Reached reports whether the record is known to have reached the level by now. It does
// not block.
func (p Pending) Reached(level Durability) bool {
	done := p.b.done[level]
	if done == nil { // no copies are kept
		level, done = Synced, p.b.done[Synced]
	}
	select {
	case <-done:
		return p.b.failed[level] == nil
	default:
		return false
	}
}

// Wait blocks until the record has reached the level that it was appended with. After
// an error, ctx's included, the record may or may not be durable; only opening the
// journal again tells.
func (p Pending) Wait(ctx context.Context) error {
	select {
	case <-p.b.done[p.level]:
		return p.b.failed[p.level]
	default:
	}
	select {
	case <-p.b.done[p.level]:
		return p.b.failed[p.level]
	case <-ctx.Done():
		return fmt.Errorf("wait for record %d: %w", p.Seq, context.Cause(ctx))
	}
}

// Begin starts the epoch e. It appends an epoch record that contains data, at level
// Replicated, and every later record carries e. It fails with ErrEpoch unless e is
// greater than every epoch in the journal. So a worker that was replaced cannot
// continue the journal of its successor.
func (j *Journal) Begin(e bulkhead.Epoch, data []byte) (Pending, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.stateLocked(); err != nil {
		return Pending{}, err
	}
	if e <= j.epoch {
		return Pending{}, fmt.Errorf("%w: begin %d after %d", ErrEpoch, e, j.epoch)
	}
	if err := j.admitLocked(KindEpoch); err != nil {
		return Pending{}, err
	}
	was := j.epoch
	j.epoch = e
	p, err := j.addLocked(nil, KindEpoch, Replicated, func(dst []byte, _ uint64) []byte { return append(dst, data...) })
	if err != nil {
		j.epoch = was
		return Pending{}, err
	}
	j.began = true
	return p, nil
}

// Append gives a record the next sequence number and queues it for writing. Records
// reach the disk in the order of their numbers. Pending.Wait waits for the level.
//
// build appends the record's data to dst and returns the result. It runs under the
// journal's lock, so it must be quick and must not call the journal. For KindCheckpoint
// and KindSnapshot it may run twice.
//
// An intent reserves disk space for one settlement (KindSettle or KindUnknown), which
// is then never refused for lack of space. Other records may wait up to 5 seconds while
// a segment is prepared. After that, Append fails with ErrLowSpace.
func (j *Journal) Append(kind Kind, level Durability, build func(dst []byte, seq uint64) []byte) (Pending, error) {
	return j.AppendWithDetails(nil, kind, level, build)
}

// AppendWithDetails appends a record as Append does, together with details of it, which
// callbacks get as Record.Details. Empty details are none; longer ones than MaxDetails
// are ErrTooLarge.
func (j *Journal) AppendWithDetails(details []byte, kind Kind, level Durability, build func(dst []byte, seq uint64) []byte) (Pending, error) {
	if kind.isInternal() || !kind.valid() {
		return Pending{}, fmt.Errorf("append record: kind %q is not for callers", byte(kind))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.began {
		return Pending{}, fmt.Errorf("%w: no epoch was begun", ErrEpoch)
	}
	var p Pending
	err := errNoRoom
	for err == errNoRoom { // at most twice: then j.longest covers this record
		if err := j.admitLocked(kind); err != nil {
			return Pending{}, err
		}
		p, err = j.addLocked(details, kind, level, build)
	}
	if err != nil {
		return Pending{}, err
	}
	switch kind {
	case KindIntent:
		j.open++
	case KindSettle, KindUnknown:
		j.open = max(j.open-1, 0)
	case KindCheckpoint:
		j.checkpoint = p.Seq
	}
	j.prepareLocked()
	return p, nil
}

// errNoRoom means that a checkpoint is longer than all before it and needs more space
// than admitLocked has checked.
var errNoRoom = errors.New("no room for this checkpoint yet")

// addLocked encodes a record into the current batch, after its details, if any. The
// caller has checked with admitLocked that there is space.
func (j *Journal) addLocked(details []byte, kind Kind, level Durability, build func(dst []byte, seq uint64) []byte) (Pending, error) {
	b := j.fill
	if level == Replicated && j.cfg.Replicator == nil {
		level = Synced
	}
	first, start, seq := len(b.ends) == 0, len(b.plain), j.seq+1
	before := b.plain
	if len(details) > MaxDetails {
		return Pending{}, fmt.Errorf("%w: %d bytes of details", ErrTooLarge, len(details))
	} else if len(details) > 0 {
		before = appendDetails(before, details)
		seq++
	}
	head := append(before, byte(kind), 0, 0, 0, 0)
	plain := build(head, seq) // if it panics, b is unchanged
	size := len(plain) - len(head)
	if size < 0 || size > kind.maxData() {
		return Pending{}, fmt.Errorf("%w: %d bytes of kind %c", ErrTooLarge, size, kind)
	}
	cost := bytesFor(len(plain) - start)
	if kind.isLarge() {
		cost *= 2 // it may not fit into the rest of a segment
		j.longest = max(j.longest, cost/2)
		if j.availableLocked() < j.neededLocked(kind) {
			return Pending{}, errNoRoom
		}
	}
	binary.BigEndian.PutUint32(plain[len(head)-4:], uint32(size))
	if first {
		b.first = j.seq + 1
	}
	if len(details) > 0 {
		b.ends = append(b.ends, len(before))
	}
	b.plain, b.ends = plain, append(b.ends, len(plain))
	switch kind {
	case KindCheckpoint:
		b.marks = append(b.marks, mark{index: len(b.ends) - 1, checkpoint: seq})
	case KindRetention:
		b.marks = append(b.marks, mark{index: len(b.ends) - 1, oldest: j.retained})
	case KindEpoch:
		b.marks = append(b.marks, mark{index: len(b.ends) - 1, epoch: j.epoch})
	}
	b.room += cost
	j.queued += cost
	b.sync = b.sync || level >= Synced
	b.copied = b.copied || level == Replicated
	j.seq = seq
	if first {
		j.wake.Signal()
	}
	return Pending{Seq: seq, b: b, level: level}, nil
}
