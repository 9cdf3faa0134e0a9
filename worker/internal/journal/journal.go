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

// The errors that callers distinguish with errors.Is.
var (
	// ErrDamaged means that acknowledged records are missing or changed. Open and the
	// methods that read return it; they change no segment then.
	ErrDamaged = errors.New("journal is damaged")
	// ErrPoisoned means that a write or sync failed. Records acknowledged before are
	// safe. The journal accepts no more until the process is restarted.
	ErrPoisoned = errors.New("journal is poisoned by a disk error")
	// ErrLowSpace means that there is no space for new records: the disk or the quota
	// is full, or the next segment is not ready in time. Open intents can still be
	// settled.
	ErrLowSpace = errors.New("journal is low on disk space")
	// ErrEpoch means that Append was called before Begin, or Begin with an epoch that
	// is not newer than the journal's.
	ErrEpoch = errors.New("journal epoch is not in force")
	// ErrTooLarge means that a record's data is longer than its kind allows: see
	// MaxData.
	ErrTooLarge = errors.New("journal record is too large")
	// ErrClosed means that Close was called.
	ErrClosed = errors.New("journal is closed")
)

// Config configures a journal.
type Config struct {
	Dir     string            // required; created with mode 0700
	Tenant  bulkhead.TenantID // required; part of every key derivation
	DataKey []byte            // required, 32 bytes; copied

	SegmentBytes int64 // largest size of a segment; 0 = 4 MiB. A tenant's first segments are smaller
	MaxBytes     int64 // quota for all files; 0 = 1 GiB
	MinFree      int64 // free disk space that a new segment must leave; 0 = 256 MiB, < 0 = none

	// AnchorSeq and AnchorHash are a result of Head that was saved elsewhere, e.g. in
	// the ledger. Open fails with ErrDamaged if the journal ends before AnchorSeq or
	// has another hash there. AnchorSeq 0 = unknown; a zero hash is not compared.
	AnchorSeq  uint64
	AnchorHash [32]byte

	Replicator Replicator // sends every write to the copies; nil = no copies are kept

	FS  FS          // nil = the real disk
	Log *zap.Logger // nil = silent
}

// Replicator sends what the journal writes to the copies on other nodes. Their
// acknowledgements go to Journal.Ack.
type Replicator interface {
	// Ship sends p. Calls come in the order of writing. p.Data is valid until Ship
	// returns. Ship must not block.
	Ship(p control.JournalChunk)
}

const (
	defaultSegment = 4 << 20
	defaultQuota   = 1 << 30
	defaultMinFree = 256 << 20
	firstSegment   = 256 << 10 // small, so that a new tenant does not wait for megabytes of zeros
	growth         = 4         // each new segment is this many times as large as the one before, up to SegmentBytes
	minSegment     = 256 << 10 // the longest record fits
)

func (c *Config) setDefaults() {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = defaultSegment
	}
	c.SegmentBytes = min(max(c.SegmentBytes, minSegment), segment.MaxSegment) / segment.SectorSize * segment.SectorSize
	if c.MaxBytes == 0 {
		c.MaxBytes = defaultQuota
	}
	if c.MinFree == 0 {
		c.MinFree = defaultMinFree
	}
	if c.FS == nil {
		c.FS = disk{}
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
}

// Journal is an open journal. Its methods are safe for concurrent use.
type Journal struct {
	cfg         Config
	fs          FS
	log         *zap.Logger
	keys        *keys
	incarnation uint64 // random number of this Open, part of every nonce
	lock        io.Closer

	// files is read-locked while a cursor reads, and locked while segments are deleted.
	// mu may be taken while files is held.
	files sync.RWMutex

	mu         sync.Mutex
	wake       sync.Cond     // wakes the writer when fill has records or closing is set
	changed    chan struct{} // closed and replaced when room, spares or lowSpace changed
	waiting    int           // goroutines of admitLocked that wait for changed
	fill       *batch        // takes new records; the writer replaces it
	free       [][]byte      // buffers for the plain text of later batches
	seq        uint64        // number of the newest record, written or queued
	epoch      bulkhead.Epoch
	began      bool  // this process has written its epoch record
	open       int   // intents without settlement
	queued     int64 // upper bound of the disk space of all records not yet written, in bytes
	longest    int64 // disk space of the longest checkpoint or snapshot record so far, in bytes
	room       int64 // free bytes in the current segment, those for queued records included
	spares     []*spare
	unchecked  []*spare // found by Open, may contain other bytes than zeros
	preparing  bool
	spareCount int       // number in the name of the newest spare
	tried      time.Time // start of the last preparation of a spare
	lowSpace   error     // why the last preparation failed
	poison     error
	closing    bool
	segments   []segmentFile // oldest first; the last one is being written
	durable    position      // end of the synced groups
	acked      uint64        // newest record that a quorum of copies has acknowledged since Open
	unacked    []*batch      // synced batches with a caller that waits for Replicated, in order
	checkpoint uint64        // newest checkpoint record, written or queued
	expired    uint64        // last record that Retain deletes whatever the size; see Expire
	retained   uint64        // first record that retention keeps

	writer writer // owned by the writer goroutine
	tasks  sync.WaitGroup
}

// position is the end of a group: its last record, the chain hash after it and the file
// offset of the next group.
type position struct {
	seq  uint64
	hash [32]byte
	off  int64
}

// Open opens the journal in cfg.Dir, or creates it. It verifies the newest segment and
// the headers of the others. It removes what a power cut left unfinished, and syncs the
// rest before it returns. It fails with ErrDamaged without changing a segment, and with
// ErrLowSpace if there is no space for a new journal.
func Open(cfg Config) (*Journal, error) {
	cfg.setDefaults()
	k, err := newKeys(cfg.DataKey, cfg.Tenant)
	if err != nil {
		return nil, err
	}
	cfg.DataKey = nil
	var random [8]byte
	rand.Read(random[:])
	j := &Journal{cfg: cfg, fs: cfg.FS, log: cfg.Log, keys: k, changed: make(chan struct{}),
		incarnation: binary.BigEndian.Uint64(random[:])}
	j.fill, j.wake.L = j.newBatch(nil), &j.mu
	if err := j.recover(); err != nil {
		return nil, errors.Join(err, j.closeFiles())
	}
	j.tasks.Go(j.write)
	return j, nil
}

// Head returns the newest durable record and the chain hash after it, which can serve
// as Config.AnchorSeq and AnchorHash. Both are zero before the first record.
func (j *Journal) Head() (seq uint64, hash [32]byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.durable.seq, j.durable.hash
}

// LastCheckpoint returns the number of the newest checkpoint record, 0 if there is
// none. The record may not be durable yet.
func (j *Journal) LastCheckpoint() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.checkpoint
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

// Size returns the disk space of all segments and spares, in bytes.
func (j *Journal) Size() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.sizeLocked()
}

// Quota returns the most disk space that the journal may take, in bytes.
func (j *Journal) Quota() int64 { return j.cfg.MaxBytes }

// Health returns nil while the journal accepts new records, else an error that wraps
// ErrPoisoned, ErrLowSpace or ErrClosed. If space is low, the call also starts a new
// search for space, at most once a second.
func (j *Journal) Health() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.stateLocked(); err != nil {
		return err
	}
	if j.lowSpace != nil {
		j.retryLocked()
	}
	return j.lowSpace
}

func (j *Journal) stateLocked() error {
	if j.poison != nil {
		return j.poison
	}
	if j.closing {
		return ErrClosed
	}
	return nil
}

// changedLocked wakes the goroutines that wait for disk space.
func (j *Journal) changedLocked() {
	close(j.changed)
	j.changed = make(chan struct{})
}

// Sync waits until every record appended so far is durable on this machine.
func (j *Journal) Sync(ctx context.Context) error { return j.Flush(ctx, Synced) }

// Flush waits until every record appended so far has reached the level, or ctx ends.
func (j *Journal) Flush(ctx context.Context, level Durability) error {
	if level == Replicated && j.cfg.Replicator == nil {
		level = Synced
	}
	j.mu.Lock()
	if err := j.stateLocked(); err != nil {
		j.mu.Unlock()
		return err
	}
	b := j.fill
	b.sync, b.asked = true, true
	b.copied = b.copied || level == Replicated
	seq := j.seq
	j.wake.Signal()
	j.mu.Unlock()
	return Pending{Seq: seq, b: b, level: level}.Wait(ctx)
}

// Close writes and syncs all appended records, stops the journal's goroutines and
// closes its files. Callers that still wait for Replicated get ErrClosed. Close returns
// the error that poisoned the journal, if any.
func (j *Journal) Close() error {
	j.mu.Lock()
	if j.closing {
		j.mu.Unlock()
		j.tasks.Wait()
		return nil
	}
	j.closing = true
	j.changedLocked()
	j.wake.Signal()
	j.mu.Unlock()
	j.tasks.Wait()
	j.mu.Lock()
	j.giveUpLocked(ErrClosed)
	j.mu.Unlock()
	return errors.Join(j.poison, j.closeFiles())
}

func (j *Journal) closeFiles() error {
	var errs []error
	if j.writer.f != nil {
		errs = append(errs, j.writer.f.Close())
	}
	for _, s := range append(j.spares, j.unchecked...) {
		errs = append(errs, s.f.Close())
	}
	if j.lock != nil {
		errs = append(errs, j.lock.Close())
	}
	return errors.Join(errs...)
}
