// Package accounting accounts for the requests of one tenant. Every limit, intent and
// receipt goes through it, so that reservations, the journal and the bill always agree.
//
// It guarantees:
//
//   - Before Admit returns, the request has a reservation for what it may use, and a
//     durable intent. Nothing may be sent to a provider without them.
//   - An entry is settled exactly once. No limit can refuse the settlement, and the
//     receipt is durable when Settle returns.
//   - After a crash, Begin restores the counters from the journal. It books every
//     intent without an outcome as unknown, with an upper bound of its cost.
//   - Records that a take-over cut off the journal are booked when the node that has
//     them returns, each intent once.
//   - Receipts reach the ledger in order and at least once. The ledger counts each
//     of them once.
//   - Where copies are kept, a quorum of them has the final receipt before Settle
//     returns. It has the intent before Admit returns if the tier is dedicated or a
//     limit of requests, tokens or money applies.
//   - The ledger and the logbook see only records that a quorum has, so a take-over
//     cannot cut off anything that they know. A record that the copies do not confirm
//     in time stays booked, and the client gets ErrReplicationTimeout.
//
// While the journal cannot take records, new requests are refused (ErrJournalUnavailable).
package accounting

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/internal/replication"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// ErrJournalUnavailable is the answer to clients while the journal cannot take records.
var ErrJournalUnavailable = &bulkhead.Error{
	Kind: bulkhead.Unavailable, Code: bulkhead.CodeLogUnavailable,
	Message: "The tenant's journal cannot accept records now, so no request is served. Try again later.", RetryAfter: 5 * time.Second,
}

// ErrReplicationTimeout is the answer to clients when a quorum of copies has not confirmed a
// record in time. The record stays in the journal, and its usage counts.
var ErrReplicationTimeout = &bulkhead.Error{
	Kind: bulkhead.Unavailable, Code: bulkhead.CodeCommitUnavailable,
	Message: "The record of this request could not be confirmed in time. Its usage has been recorded.", RetryAfter: 5 * time.Second,
}

// ClientError returns the answer to the client for an error of Settle: ErrReplicationTimeout if
// the copies did not confirm the receipt in time, else ErrJournalUnavailable. The result
// wraps err.
func ClientError(err error) *bulkhead.Error {
	if errors.Is(err, errUncommitted) {
		return ErrReplicationTimeout.WithCause(err)
	}
	return ErrJournalUnavailable.WithCause(err)
}

// errUncommitted means that a record is durable on this node, but not confirmed by a
// quorum of copies.
var errUncommitted = errors.New("not enough copies have confirmed the record")

// IsReplicationTimeout reports whether Begin failed because the copies did not confirm
// the first records of the epoch in time.
func IsReplicationTimeout(err error) bool { return errors.Is(err, errUncommitted) }

// The errors of package journal that Open and Begin return.
var (
	ErrDamaged  = journal.ErrDamaged
	ErrLowSpace = journal.ErrLowSpace
	ErrPoisoned = journal.ErrPoisoned
)

// Config configures a tenant's books. Tenant, Dir, RequestLogDir, DataKey, Policy and Log
// are required.
type Config struct {
	Tenant        bulkhead.TenantID
	Dir           string // of the journal
	RequestLogDir string
	DataKey       []byte // 32 bytes; copied

	SegmentBytes, MaxBytes, MinFree int64 // see journal.Config
	ReplayBytes                     int64 // a checkpoint is written when recovery would need more of the journal; 0 = no bound
	QueueLen                        int   // most waiting requests; 0 = 1024

	TenantConfig *control.TenantConfig
	ReplicaConn  io.ReadWriteCloser // replication socket, owned by the books; nil = no copies are kept
	FS           journal.FS         // of the journal; nil = the real disk
	Log          *zap.Logger
}

// Epoch is the epoch that Begin starts, and the state of the ledger at that time.
type Epoch struct {
	Number         bulkhead.Epoch
	AppliedSeq     uint64 // last journal record that the ledger has booked
	Frontier       []byte // of the receipt tree after AppliedSeq, see receipt.Frontier
	ExclusiveSince int64  // Unix ms; no other node has served the tenant since then; 0 = none ever has
}

// Accountant accounts for the requests of one tenant. Its methods may be called concurrently
// once Begin has returned.
type Accountant struct {
	cfg             Config
	journal         *journal.Journal
	limits          *limits.Limiter
	queue           *queue.Queue
	outbox          *outbox
	view            *view
	saver           *saver
	copies          *replication.Shipper // nil = no copies are kept
	archive         archive
	intents         openIntents
	idempotencyKeys *idempotency.Index
	held            held
	past            past                   // used by Begin, then only by checkpointLoop
	late            map[string]*unfinished // by tail: the unfinished requests of a tail that is booked in part; used only by checkpointLoop
	known           known                  // for Retry
	places          places
	epoch           bulkhead.Epoch // set by Begin
	begun           bool           // Begin succeeded

	dedicated atomic.Bool // the tenant's tier is dedicated: every intent is Replicated
	zone      atomic.Pointer[time.Location]
	retention atomic.Pointer[retention]
	expiry    atomic.Pointer[expiry] // nil = no segment waits to be dropped for its age
	logged    atomic.Int64           // bytes of texts that this process has written

	scoring sync.Mutex // held while Score counts a request's scores and adds one

	// settling is read-locked while a reservation and its record change, and locked
	// while a checkpoint reads both.
	settling sync.RWMutex

	broken     chan struct{} // closed when the journal is poisoned
	breakOnce  sync.Once
	background sync.WaitGroup
	closing    chan struct{}
	closeOnce  sync.Once
	closeErr   error
}

// Open opens the journal and sets up the limits of cfg.Policy. Their counters are empty
// until Begin.
func Open(cfg Config) (*Accountant, error) {
	lim, err := limits.New(cfg.Tenant, cfg.TenantConfig)
	if err != nil {
		return nil, fmt.Errorf("open limits: %w", err)
	}
	saver, err := newSaver(cfg.Dir+"-checkpoint", cfg.DataKey)
	if err != nil {
		return nil, err
	}
	jc := journal.Config{
		Dir: cfg.Dir, Tenant: cfg.Tenant, DataKey: cfg.DataKey,
		SegmentBytes: cfg.SegmentBytes, MaxBytes: cfg.MaxBytes, MinFree: cfg.MinFree, FS: cfg.FS, Log: cfg.Log,
	}
	sealer, err := cipherFor("receipts", cfg.DataKey)
	if err != nil {
		return nil, err
	}
	var shipper *replication.Shipper
	if cfg.ReplicaConn != nil {
		shipper = replication.New(cfg.ReplicaConn, cfg.Log)
		jc.Replicator = shipper
	}
	j, err := journal.Open(jc)
	if err != nil {
		if shipper != nil {
			shipper.Close()
		}
		return nil, fmt.Errorf("open journal: %w", err)
	}
	if shipper != nil {
		shipper.Start(j.Ack)
	}
	b := &Accountant{
		late: map[string]*unfinished{},
		cfg:  cfg, journal: j, limits: lim, saver: saver, copies: shipper, outbox: newOutbox(cfg.Tenant),
		queue:   queue.New(queue.Config{Len: cfg.QueueLen}),
		view:    newView(requestlog.Config{Dir: cfg.RequestLogDir, Tenant: cfg.Tenant, DataKey: append([]byte(nil), cfg.DataKey...), Source: j.ReplicatedView(), MinFree: cfg.MinFree, Log: cfg.Log}),
		archive: archive{aead: sealer, due: make(chan struct{}, 1)},
		intents: openIntents{seq: map[uint64]uint64{}}, idempotencyKeys: idempotency.NewIndex(), held: held{last: map[string]interval{}},
		broken: make(chan struct{}), closing: make(chan struct{}),
	}
	b.cfg.DataKey = nil
	b.note(cfg.TenantConfig)
	return b, nil
}

// LastSeq returns the number of the newest durable record in the journal.
func (b *Accountant) LastSeq() uint64 {
	seq, _ := b.journal.Head()
	return seq
}

// SetTenantConfig replaces the limits by those of p and lets waiting requests try again.
func (b *Accountant) SetTenantConfig(p *control.TenantConfig) {
	if err := b.limits.SetTenantConfig(p); err != nil {
		b.cfg.Log.Error("limits of policy", zap.Uint64("rev", p.Rev), zap.Error(err))
	}
	b.note(p)
	b.queue.Notify()
}

// note remembers what p says about receipts.
func (b *Accountant) note(p *control.TenantConfig) {
	b.dedicated.Store(p.Tenant.Tier == "dedicated")
	if old, next := b.retention.Load(), retentionOf(p); old == nil || !maps.Equal(*old, *next) {
		b.retention.Store(next)
	}
	if zone, err := time.LoadLocation(p.Tenant.TimeZone); err == nil {
		b.zone.Store(zone)
	}
}

// LimitSummary returns the nearest limits that apply to a request of the project, environment,
// service account and key.
func (b *Accountant) LimitSummary(rs limits.Scope) limits.Summary {
	return b.limits.Summary(rs, time.Now())
}

// ListLimits lists the limits in force: see limits.Ceilings.
func (b *Accountant) ListLimits(rs limits.Scope) []control.LimitStatus {
	return b.limits.List(rs, time.Now())
}

// Query calls fn for every record in the logbook that matches f, newest first: see
// logbook.Query. It leaves out the records and texts whose retention has ended.
func (b *Accountant) Query(ctx context.Context, f requestlog.Filter, fn func(line []byte) error) error {
	return b.query(ctx, time.Now(), f, fn)
}

func (b *Accountant) query(ctx context.Context, now time.Time, f requestlog.Filter, fn func(line []byte) error) error {
	f.Refine = (&reader{Accountant: b, now: now, grep: f.Grep, content: f.Content}).refine
	if err := b.journal.Sync(ctx); err != nil {
		return fmt.Errorf("sync journal: %w", err)
	}
	b.catchUp(ctx)
	return b.view.query(ctx, f, fn)
}

// RecordRefusal books a request that was never admitted: it writes line as its only receipt,
// with details d and the given outcome. When Refuse returns, the receipt survives a crash of the
// process, but not yet a power cut.
func (b *Accountant) RecordRefusal(line receipt.Receipt, d receipt.Details, outcome bulkhead.Outcome) error {
	line.Final, line.Outcome, line.Attempt = true, outcome, 0
	p, err := b.append(journal.KindRefuse, journal.Written, &line, d.Encode())
	if err != nil {
		b.idempotencyKeys.Release(line.Request) // nothing was sent
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	return b.check(p.Wait(ctx))
}

// recordTimeout bounds every wait for a record to become durable. A disk that hangs
// makes requests fail, not hang.
const recordTimeout = 5 * time.Second

// append writes the receipt line to the journal, and passes it on to the ledger and the
// logbook in the order of the journal. It sets Seq, Epoch and SettledAt, and Salt if there is
// none. Only the logbook gets details, the encoded receipt.Details.
func (b *Accountant) append(kind journal.Kind, level journal.Durability, line *receipt.Receipt, details []byte) (journal.Pending, error) {
	line.Epoch, line.SettledAt = b.epoch, time.Now().UnixMilli()
	if line.Salt == "" || line.Salt == zeroSalt {
		line.Salt = receipt.NewSalt()
	}
	line.Sanitize()
	p, err := b.journal.AppendWithDetails(details, kind, level, func(dst []byte, seq uint64) []byte {
		line.Seq = seq
		out := line.AppendJSON(dst)
		b.outbox.add(seq, out[len(dst):])
		b.idempotencyKeys.Finish(line)
		b.held.add(line)
		return out
	})
	b.view.notify()
	return p, b.check(err)
}

const _ = uint(journal.MaxDetails - receipt.MaxDetails) // the longest details fit

// wait waits until the record p has reached its level. It returns errUncommitted if the
// record is durable on this node, but not confirmed by a quorum of copies.
func (b *Accountant) wait(ctx context.Context, p journal.Pending) error {
	err := b.check(p.Wait(ctx))
	if err != nil && b.copies != nil && p.Reached(journal.Synced) {
		return fmt.Errorf("%w: %w", errUncommitted, err)
	}
	return err
}

// check returns err. If err says that the journal is poisoned, check also closes the
// channel of Broken.
func (b *Accountant) check(err error) error {
	if errors.Is(err, journal.ErrPoisoned) {
		b.breakOnce.Do(func() { close(b.broken) })
	}
	return err
}

// Poisoned returns a channel that is closed when the journal is poisoned: this process
// can write no more records.
func (b *Accountant) Poisoned() <-chan struct{} { return b.broken }

// NextBatch returns the next batch of receipts for the ledger, signed with key, or nil
// if there is none. Unless pipelined is set, it also returns nil until Booked has
// confirmed the batch before.
func (b *Accountant) NextBatch(key ed25519.PrivateKey, pipelined bool) ([]byte, error) {
	newest, ok := b.outbox.waiting()
	if !ok {
		return nil, nil
	}
	safe, _ := b.journal.ReplicatedView().Head()
	if safe < newest {
		ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
		defer cancel()
		if err := b.check(b.journal.Sync(ctx)); err != nil {
			return nil, fmt.Errorf("sync journal: %w", err)
		}
		b.catchUp(ctx)
		safe, _ = b.journal.ReplicatedView().Head()
	}
	return b.outbox.next(func(batch *receipt.Batch) ([]byte, error) {
		batch.Zone = b.zone.Load()
		return receipt.SignBatch(batch, key)
	}, safe, pipelined)
}

// copyPatience bounds the wait of catchUp.
const copyPatience = time.Second

// catchUp gives the copies up to copyPatience to confirm all records. Records that they
// do not confirm by then stay in the journal; the ledger and the logbook get them
// later.
func (b *Accountant) catchUp(ctx context.Context) {
	if b.copies == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, copyPatience)
	defer cancel()
	_ = b.check(b.journal.Flush(ctx, journal.Replicated))
}

// BatchDue returns a channel that receives a value when enough receipts are waiting to
// send a batch at once.
func (b *Accountant) BatchDue() <-chan struct{} { return b.outbox.due }

// FlushReceipts makes BatchDue fire until all receipts so far are sent, and returns the journal record
// of the last one. It does not block.
func (b *Accountant) FlushReceipts() uint64 { return b.outbox.flush() }

// Ack notes that the ledger has booked every record up to seq, and deletes journal
// segments that are not needed any more. It fails if no batch up to seq was sent.
func (b *Accountant) Ack(seq uint64) error {
	if err := b.outbox.acknowledge(seq); err != nil {
		return err
	}
	b.saver.booked(seq)
	return b.retain()
}

// retain deletes journal segments that recovery does not need any more. If the copies
// are too slow to confirm that, it only logs a warning, and the next call tries again.
func (b *Accountant) retain() error {
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	b.journal.Expire(b.expired())
	err := b.check(b.journal.Retain(ctx, b.archive.covered(b)))
	b.archive.tell(b)
	if b.copies != nil && errors.Is(err, context.DeadlineExceeded) {
		b.cfg.Log.Warn("old segments stay: the copies are behind", zap.Error(err))
		return nil
	}
	if err != nil {
		return fmt.Errorf("drop old segments: %w", err)
	}
	return nil
}

// Close writes a last checkpoint, so that the next start has little to replay. Then it
// closes the journal, the logbook and Config.ReplicaConn. It is idempotent.
func (b *Accountant) Close() error {
	b.closeOnce.Do(func() {
		close(b.closing)
		b.background.Wait()
		b.known.close()
		var saved error
		if b.begun { // else the counters may be half of a replay
			saved = b.checkpoint(journal.Synced)
		}
		b.closeErr = errors.Join(saved, b.view.close(), b.journal.Close())
		if b.copies != nil {
			b.closeErr = errors.Join(b.closeErr, b.copies.Close())
		}
	})
	return b.closeErr
}
