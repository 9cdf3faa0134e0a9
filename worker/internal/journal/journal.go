package journal

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
	"go.uber.org/zap"
)

// Errors that callers can test for with errors.Is.
var (
	// ErrDamaged means that acknowledged records are missing or corrupt. Open and the read methods
	// return it without modifying any segment.
	ErrDamaged = errors.New("journal is damaged")
	// ErrPoisoned means that a write or sync failed. Previously acknowledged records are safe, but
	// the journal accepts no more until the process restarts.
	ErrPoisoned = errors.New("journal is poisoned by a disk error")
	// ErrLowSpace means that there is no space for new records: the disk or the quota is full, or the next segment is
	// not ready in time. The receipts of running upstream attempts can still be written, because space is reserved
	// for them.
	ErrLowSpace = errors.New("journal is low on disk space")
	// ErrEpoch means that Append was called before Begin, or Begin with an epoch (the number that identifies a
	// writing process) that is not newer than the journal's.
	ErrEpoch = errors.New("invalid journal epoch")
	// ErrTooLarge means that a record exceeds MaxRequestData, MaxData or MaxDetails.
	ErrTooLarge = errors.New("journal record is too large")
	// ErrClosed means that Close was called.
	ErrClosed = errors.New("journal is closed")
)

// Config configures a journal.
type Config struct {
	Dir     string            // required; created with mode 0700
	Tenant  bulkhead.TenantID // required; an input of every key derivation
	DataKey []byte            // required, 32 bytes; copied

	SegmentBytes int64 // maximum segment size; default 4 MiB; the first segments are smaller
	MaxBytes     int64 // quota for all files; default 1 GiB
	MinFree      int64 // free disk space that a new segment must leave; default 256 MiB, negative for none

	// AnchorSeq and AnchorHash are an earlier result of Head that was stored elsewhere. Open fails
	// with ErrDamaged if the journal ends before AnchorSeq or has a different hash there. A zero
	// value disables the respective check.
	AnchorSeq  uint64
	AnchorHash [32]byte

	Replicator Replicator // sends every write to the replicas; nil if there are none

	FS  FS          // default Disk()
	Log *zap.Logger // nil disables logging
}

// Replicator sends the journal's writes to the replicas on other nodes. It must pass their
// acknowledgments to Journal.Ack.
type Replicator interface {
	// Ship sends chunk without blocking. It is called in write order, and chunk.Data is valid only
	// until it returns.
	Ship(chunk control.JournalChunk)
}

const (
	defaultSegmentSize  = 4 << 20
	defaultQuota        = 1 << 30
	defaultMinFree      = 256 << 20
	firstSegmentSize    = 256 << 10 // small, so that a new tenant does not wait while a large file is zeroed
	segmentGrowthFactor = 4         // each new segment is this many times larger than the last, up to SegmentBytes
	minSegmentSize      = 256 << 10 // large enough for the longest record
)

func (c *Config) setDefaults() {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = defaultSegmentSize
	}
	c.SegmentBytes = min(max(c.SegmentBytes, minSegmentSize), segment.MaxSegment) / segment.SectorSize * segment.SectorSize
	if c.MaxBytes == 0 {
		c.MaxBytes = defaultQuota
	}
	if c.MinFree == 0 {
		c.MinFree = defaultMinFree
	}
	if c.FS == nil {
		c.FS = osFS{}
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
}

// Journal is an open journal. Its methods are safe for concurrent use.
type Journal struct {
	cfg          Config
	fs           FS
	log          *zap.Logger
	keys         *keyring
	sessionNonce uint64 // random number chosen by Open; part of every nonce
	lock         io.Closer

	// filesMu is read-locked while a cursor reads and write-locked while segments are deleted. It must
	// be acquired before mu.
	filesMu sync.RWMutex

	mu sync.Mutex // guards all following fields before the field writer

	// Appending.
	writerWake   sync.Cond // wakes the writer when currentBatch has records or closing is set
	currentBatch *batch    // collects new records until the writer swaps it out
	freeBuffers  [][]byte  // reusable buffers for batch.plaintext
	lastSeq      uint64    // sequence number of the newest record, written or queued
	epoch        bulkhead.Epoch
	epochStarted bool  // this process has called Begin, so it may append records
	fatalDiskErr error // non-nil after a failed write or sync
	closing      bool

	// Disk space, in bytes.
	spaceChanged               chan struct{} // closed and replaced when the available space may have changed
	spaceWaiters               int           // number of goroutines that wait for spaceChanged
	numAttemptsAwaitingReceipt int           // number of upstream attempts whose receipt has yet to be appended
	queuedBytes                int64         // upper bound of the space that the unwritten records need
	// Disk space, in bytes, of the longest record so far, not counting the small records that announce an upstream
	// attempt or hold a receipt.
	longestRecordBytes           int64
	segmentFreeBytes             int64               // free space in the newest segment, before subtracting queuedBytes
	preallocatedSegments         []*spareSegmentFile // zeroed files that are ready to become segments
	leftoverPreallocatedSegments []*spareSegmentFile // preallocated segment files left by an earlier process, which may not be zeroed
	preallocating                bool                // preallocateSegments is preallocating a file for the next segment
	lastPreallocatedFileNumber   int                 // number in the name of the newest preallocated segment file
	lastPreallocationAt          time.Time           // start of the last attempt to preallocate a segment file
	lowSpaceErr                  error               // error of the last attempt to preallocate a segment file, if it failed

	// Durability and retention.
	segments           []segmentFile // oldest first; the last one is being written
	lastSyncedPosition position      // position after the last synced record
	replicaAckedSeq    uint64        // newest record that a quorum of replicas has acknowledged since Open
	unackedBatches     []*batch      // synced batches whose callers wait for Replicated, in order
	checkpointSeq      uint64        // sequence number of the newest checkpoint record, written or queued
	expiredUpToSeq     uint64        // Retain deletes records up to this one even if there is enough space; see Expire
	firstRetainedSeq   uint64        // sequence number of the first record that retention keeps

	writer writer // owned by the writer goroutine
	tasks  sync.WaitGroup
}

// position is a point in the journal between two groups (the records of one disk write). It consists of the last
// record's sequence number, the hash chain's value at that point, and the file offset of the next group.
type position struct {
	seq  uint64
	hash [32]byte
	off  int64
}

// Open opens or creates the journal in cfg.Dir. It verifies the newest segment and the headers of the
// others, removes a write that a power failure interrupted, and syncs the rest. It fails with
// ErrDamaged if verification fails, and with ErrLowSpace if there is no space for a new journal.
func Open(cfg Config) (*Journal, error) {
	cfg.setDefaults()
	k, err := newKeyring(cfg.DataKey, cfg.Tenant)
	if err != nil {
		return nil, err
	}
	cfg.DataKey = nil

	var random [8]byte
	rand.Read(random[:])
	j := &Journal{
		cfg: cfg, fs: cfg.FS, log: cfg.Log, keys: k,
		sessionNonce: binary.BigEndian.Uint64(random[:]),
		spaceChanged: make(chan struct{}),
	}
	j.currentBatch = j.newBatch(nil)
	j.writerWake.L = &j.mu

	if err := j.recover(); err != nil {
		return nil, errors.Join(err, j.closeFiles())
	}
	j.tasks.Go(j.writeLoop)
	return j, nil
}

// Head returns the newest durable record and the chain hash after it, which can serve
// as Config.AnchorSeq and AnchorHash. Both are zero before the first record.
func (j *Journal) Head() (seq uint64, hash [32]byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.lastSyncedPosition.seq, j.lastSyncedPosition.hash
}

// LastCheckpoint returns the number of the newest checkpoint record, 0 if there is
// none. The record may not be durable yet.
func (j *Journal) LastCheckpoint() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.checkpointSeq
}

// Oldest returns the number of the first record that the journal still holds.
func (j *Journal) Oldest() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.segments[0].First
}

// Epoch returns the epoch of the newest record, 0 if there is none.
func (j *Journal) Epoch() bulkhead.Epoch {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.epoch
}

// Size returns the disk space of all segment files, including preallocated ones, in bytes.
func (j *Journal) Size() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.sizeLocked()
}

// Quota returns the maximum disk space that the journal may use, in bytes.
func (j *Journal) Quota() int64 { return j.cfg.MaxBytes }

// Health returns nil if the journal accepts new records, and otherwise an error that wraps ErrPoisoned,
// ErrLowSpace or ErrClosed. While space is low, it also retries the preallocation of a segment, at most
// once a second.
func (j *Journal) Health() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.errLocked(); err != nil {
		return err
	}
	if j.lowSpaceErr != nil {
		j.retryPreallocationLocked()
	}
	return j.lowSpaceErr
}

// errLocked returns an error if the journal is closed, or if a disk error has made it unwritable.
func (j *Journal) errLocked() error {
	if j.fatalDiskErr != nil {
		return j.fatalDiskErr
	}
	if j.closing {
		return ErrClosed
	}
	return nil
}

// notifySpaceLocked wakes the goroutines that wait for disk space.
func (j *Journal) notifySpaceLocked() {
	close(j.spaceChanged)
	j.spaceChanged = make(chan struct{})
}

// Sync waits until every record appended so far is durable on this machine.
func (j *Journal) Sync(ctx context.Context) error { return j.Flush(ctx, Synced) }

// Flush waits until every record appended so far has reached the level, or ctx ends.
func (j *Journal) Flush(ctx context.Context, level Durability) error {
	if level == Replicated && j.cfg.Replicator == nil {
		level = Synced
	}
	j.mu.Lock()
	if err := j.errLocked(); err != nil {
		j.mu.Unlock()
		return err
	}
	b := j.currentBatch
	b.needsSync, b.flushRequested = true, true
	b.needsReplication = b.needsReplication || level == Replicated
	seq := j.lastSeq
	j.writerWake.Signal()
	j.mu.Unlock()
	return Pending{Seq: seq, batch: b, level: level}.Wait(ctx)
}

// Close writes and syncs all appended records, stops the journal's goroutines and closes its files. Callers that
// still wait for Replicated get ErrClosed. Close returns the error that made the journal unwritable, if any.
func (j *Journal) Close() error {
	j.mu.Lock()
	if j.closing {
		j.mu.Unlock()
		j.tasks.Wait()
		return nil
	}
	j.closing = true
	j.notifySpaceLocked()
	j.writerWake.Signal()
	j.mu.Unlock()
	j.tasks.Wait()
	j.mu.Lock()
	j.failReplicationWaitersLocked(ErrClosed)
	j.mu.Unlock()
	return errors.Join(j.fatalDiskErr, j.closeFiles())
}

func (j *Journal) closeFiles() error {
	var errs []error
	if j.writer.f != nil {
		errs = append(errs, j.writer.f.Close())
	}
	for _, s := range append(j.preallocatedSegments, j.leftoverPreallocatedSegments...) {
		errs = append(errs, s.f.Close())
	}
	if j.lock != nil {
		errs = append(errs, j.lock.Close())
	}
	return errors.Join(errs...)
}
