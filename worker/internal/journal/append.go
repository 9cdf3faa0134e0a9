package journal

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// Durability is the kind of failure that a record survives. Each level includes the lower ones.
type Durability uint8

// The levels of durability.
const (
	Written    Durability = iota // passed to the kernel; survives a crash of the process
	Synced                       // on stable storage; survives a power failure
	Replicated                   // also on a quorum of replicas; the same as Synced if there are no replicas

	numDurabilityLevels = 3
)

// batch collects records until the writer goroutine takes them. Until then Journal.mu guards it, and
// afterwards the writer owns it.
type batch struct {
	plaintext         []byte // encoded, unencrypted records
	recordEnds        []int  // end offset of each record in plaintext
	firstSeq          uint64 // sequence number of the first record
	headerUpdates     []groupHeaderUpdate
	reservedDiskBytes int64  // disk space reserved for the batch, as counted in Journal.queuedBytes
	lastSeq           uint64 // last sequence number in the journal once the batch is written
	needsSync         bool   // a caller waits for Synced or Replicated
	needsReplication  bool   // a caller waits for Replicated
	flushRequested    bool   // Flush was called, so the writer processes the batch even if it is empty

	// doneByLevel[level] is closed when the batch has reached that durability level or failed to. In the latter
	// case, errByLevel[level] is set first.
	doneByLevel [numDurabilityLevels]chan struct{}
	errByLevel  [numDurabilityLevels]error
}

// groupHeaderUpdate describes a record that changes the epoch, the newest checkpoint or the oldest retained record.
// These values are stored in the header of every group (the records of one disk write) from that record on.
type groupHeaderUpdate struct {
	recordIndex   int    // position of the record in the batch
	checkpointSeq uint64 // sequence number of a KindCheckpoint record
	// For a KindRetention record, the sequence number of the first record that is not deleted.
	oldestSeq uint64
	epoch     bulkhead.Epoch // epoch that a KindEpoch record begins
}

func (j *Journal) newBatch(buf []byte) *batch {
	b := &batch{plaintext: buf[:0]}
	for level := range b.doneByLevel {
		if level != int(Replicated) || j.cfg.Replicator != nil {
			b.doneByLevel[level] = make(chan struct{})
		}
	}
	return b
}

// finish wakes the callers that wait for b to reach level. Only the first call per level has an effect.
func (b *batch) finish(level Durability, err error) {
	if b.doneByLevel[level] == nil {
		return
	}
	select {
	case <-b.doneByLevel[level]:
	default:
		b.errByLevel[level] = err
		close(b.doneByLevel[level])
	}
}

// BuildFunc appends the data of the record with sequence number seq to dst and returns the result.
type BuildFunc func(dst []byte, seq uint64) []byte

// Pending is a handle for an appended record that may not be durable yet.
type Pending struct {
	Seq   uint64
	batch *batch
	level Durability
}

// Reached reports whether the record has reached the given level. It does not block.
func (p Pending) Reached(level Durability) bool {
	done := p.batch.doneByLevel[level]
	if done == nil { // the journal has no replicas
		level, done = Synced, p.batch.doneByLevel[Synced]
	}
	select {
	case <-done:
		return p.batch.errByLevel[level] == nil
	default:
		return false
	}
}

// Wait blocks until the record has reached the level that it was appended with, or ctx ends. After an
// error, only reopening the journal reveals whether the record is durable.
func (p Pending) Wait(ctx context.Context) error {
	select {
	case <-p.batch.doneByLevel[p.level]:
		return p.batch.errByLevel[p.level]
	default:
	}
	select {
	case <-p.batch.doneByLevel[p.level]:
		return p.batch.errByLevel[p.level]
	case <-ctx.Done():
		return fmt.Errorf("wait for record %d: %w", p.Seq, context.Cause(ctx))
	}
}

// Begin starts the epoch e by appending a KindEpoch record with data at level Replicated. All later
// records belong to e. Begin fails with ErrEpoch unless e is greater than every epoch in the journal,
// so a worker that has been replaced cannot continue its successor's journal.
func (j *Journal) Begin(e bulkhead.Epoch, data []byte) (Pending, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.errLocked(); err != nil {
		return Pending{}, err
	}
	if e <= j.epoch {
		return Pending{}, fmt.Errorf("%w: begin %d after %d", ErrEpoch, e, j.epoch)
	}
	if err := j.waitForSpaceLocked(KindEpoch); err != nil {
		return Pending{}, err
	}

	previous := j.epoch
	j.epoch = e
	p, err := j.addLocked(nil, KindEpoch, Replicated, func(dst []byte, _ uint64) []byte { return append(dst, data...) })
	if err != nil {
		j.epoch = previous
		return Pending{}, err
	}
	j.epochStarted = true
	return p, nil
}

// Append assigns the next sequence number to a record and queues it for writing. Records reach the
// disk in order. Use Pending.Wait to wait until the record has reached level.
//
// build must append the record's data to dst and return the result. It runs under the journal's lock,
// so it must be fast and must not call the journal. For kinds other than intents and receipts, it may
// be called twice.
//
// An intent reserves disk space for one settlement (KindSettle or KindUnknown), which therefore never
// fails for lack of space. Other records wait up to 5 seconds for a new segment, and then fail with
// ErrLowSpace.
func (j *Journal) Append(kind Kind, level Durability, build BuildFunc) (Pending, error) {
	return j.AppendWithDetails(nil, kind, level, build)
}

// AppendWithDetails is like Append, but also stores details, which readers get as Record.Details.
// details may be empty. If it is longer than MaxDetails, the error is ErrTooLarge.
func (j *Journal) AppendWithDetails(details []byte, kind Kind, level Durability, build BuildFunc) (Pending, error) {
	if kind.isInternal() || !kind.valid() {
		return Pending{}, fmt.Errorf("append record: kind %q is reserved or unknown", byte(kind))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.epochStarted {
		return Pending{}, fmt.Errorf("%w: Begin has not been called", ErrEpoch)
	}

	var p Pending
	err := errNoRoom
	for errors.Is(err, errNoRoom) { // runs at most twice: the second wait allows for this record's length
		if err := j.waitForSpaceLocked(kind); err != nil {
			return Pending{}, err
		}
		p, err = j.addLocked(details, kind, level, build)
	}
	if err != nil {
		return Pending{}, err
	}

	switch kind {
	case KindIntent:
		j.numAttemptsAwaitingReceipt++
	case KindSettle, KindUnknown:
		j.numAttemptsAwaitingReceipt = max(j.numAttemptsAwaitingReceipt-1, 0)
	case KindCheckpoint:
		j.checkpointSeq = p.Seq
	}
	j.startPreallocationLocked()
	return p, nil
}

// errNoRoom means that a record is longer than all earlier ones, so the disk space that waitForSpaceLocked has
// waited for is not enough. The caller must wait again.
var errNoRoom = errors.New("no space for a record of this size yet")

// addLocked encodes a record, preceded by its details if it has any, into the current batch. The
// caller must have called waitForSpaceLocked.
func (j *Journal) addLocked(details []byte, kind Kind, level Durability, build BuildFunc) (Pending, error) {
	if len(details) > MaxDetails {
		return Pending{}, fmt.Errorf("%w: %d bytes of details", ErrTooLarge, len(details))
	}
	if level == Replicated && j.cfg.Replicator == nil {
		level = Synced
	}

	// Encode beyond the end of b.plaintext, so that b is unchanged if build panics or the record is rejected.
	b := j.currentBatch
	seq := j.lastSeq + 1
	plain := b.plaintext
	if len(details) > 0 {
		plain = appendDetails(plain, details)
		seq++
	}
	detailsEnd := len(plain)
	plain = append(plain, byte(kind), 0, 0, 0, 0)
	dataStart := len(plain)
	plain = build(plain, seq)
	size := len(plain) - dataStart
	if size < 0 || size > kind.maxData() {
		return Pending{}, fmt.Errorf("%w: %d bytes of kind %c", ErrTooLarge, size, kind)
	}
	binary.BigEndian.PutUint32(plain[dataStart-4:], uint32(size))

	space := diskSpaceFor(len(plain) - len(b.plaintext))
	if kind.allowsLargeData() {
		j.longestRecordBytes = max(j.longestRecordBytes, space)
		space *= 2 // a record that does not fit into a segment file wastes the rest of that file
		if j.availableSpaceLocked() < j.requiredSpaceLocked(kind) {
			return Pending{}, errNoRoom
		}
	}

	if len(b.recordEnds) == 0 {
		b.firstSeq = j.lastSeq + 1
		j.writerWake.Signal()
	}
	if len(details) > 0 {
		b.recordEnds = append(b.recordEnds, detailsEnd)
	}
	b.plaintext = plain
	b.recordEnds = append(b.recordEnds, len(plain))
	switch kind {
	case KindCheckpoint:
		b.headerUpdates = append(b.headerUpdates, groupHeaderUpdate{recordIndex: len(b.recordEnds) - 1, checkpointSeq: seq})
	case KindRetention:
		b.headerUpdates = append(b.headerUpdates, groupHeaderUpdate{recordIndex: len(b.recordEnds) - 1, oldestSeq: j.firstRetainedSeq})
	case KindEpoch:
		b.headerUpdates = append(b.headerUpdates, groupHeaderUpdate{recordIndex: len(b.recordEnds) - 1, epoch: j.epoch})
	}
	b.reservedDiskBytes += space
	b.needsSync = b.needsSync || level >= Synced
	b.needsReplication = b.needsReplication || level == Replicated

	j.queuedBytes += space
	j.lastSeq = seq
	return Pending{Seq: seq, batch: b, level: level}, nil
}
