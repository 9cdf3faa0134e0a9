// Package accounting keeps one tenant's limits, journal and bill consistent. Every request passes
// through an [Accountant], which reserves its usage, journals an intent before the upstream call, and
// settles the reservation with a receipt afterwards. The Accountant also sends the receipts to the
// ledger and feeds the request log.
//
// # Guarantees
//
//   - When Admit succeeds, the request has a reservation and a durable intent. Nothing may be sent to a
//     provider without them.
//   - An Admission is settled exactly once. No limit can refuse the settlement, and the receipt is
//     durable when Settle returns.
//   - After a crash, Begin restores the counters from the journal. It records every open intent as an
//     unknown outcome, with an upper bound of its cost.
//   - Records that a failover truncated from the journal are recovered when the node that has them
//     returns. Each intent counts once.
//   - Receipts reach the ledger in order and at least once. The ledger counts each of them once.
//   - If the journal has replicas, a quorum has the final receipt before Settle returns. A quorum has
//     the intent before Admit returns if ReplicatesIntents is true or the request has an idempotency key.
//   - The ledger and the request log see only replicated records, so a failover cannot take back anything
//     that they have seen. If the replicas do not acknowledge a record in time, it still counts, and the
//     client gets ErrReplicationTimeout.
//   - While the journal cannot accept records, new requests fail with ErrJournalUnavailable.
package accounting

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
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

// ErrJournalUnavailable is the error for clients while the journal cannot accept records.
var ErrJournalUnavailable = bulkhead.CodeLogUnavailable.Err().WithRetryAfter(5 * time.Second)

// ErrReplicationTimeout is the error for clients if a quorum of replicas has not acknowledged a record
// in time. The record stays in the journal, and its usage counts.
var ErrReplicationTimeout = bulkhead.CodeCommitUnavailable.Err().WithRetryAfter(5 * time.Second)

// ClientError converts an error of Settle to the error for the client: ErrReplicationTimeout if the replicas did
// not acknowledge the receipt in time, and otherwise ErrJournalUnavailable. It wraps err.
func ClientError(err error) *bulkhead.Error {
	if errors.Is(err, errNotReplicated) {
		return ErrReplicationTimeout.WithCause(err)
	}
	return ErrJournalUnavailable.WithCause(err)
}

// errNotReplicated means that a record is durable on this node, but lacks a quorum of replicas.
var errNotReplicated = errors.New("not enough replicas have acknowledged the record")

// IsReplicationTimeout reports whether Accountant.Begin failed because the journal's replicas on other nodes did
// not acknowledge the worker's first records in time.
func IsReplicationTimeout(err error) bool { return errors.Is(err, errNotReplicated) }

// Errors of package journal that Open and Begin can return.
var (
	ErrDamaged  = journal.ErrDamaged
	ErrLowSpace = journal.ErrLowSpace
	ErrPoisoned = journal.ErrPoisoned
)

// Config configures an Accountant. Tenant, Dir, RequestLogDir, DataKey, TenantConfig and Log are required.
type Config struct {
	Tenant        bulkhead.TenantID
	Dir           string // directory of the journal
	RequestLogDir string
	DataKey       []byte // 32 bytes; copied

	SegmentBytes, MaxBytes, MinFree int64 // see journal.Config
	// A checkpoint is forced once recovery would replay more journal bytes than this; 0 for no limit.
	ReplayBytes int64
	QueueLen    int // maximum number of waiting requests; default 1024

	TenantConfig *control.TenantConfig
	ReplicaConn  io.ReadWriteCloser // replication socket, which Close closes; nil if there are no replicas
	FS           journal.FS         // file system of the journal; default journal.Disk()
	Log          *zap.Logger

	// LazyRequestLog defers opening the request log until the first Query. It is meant for tests that
	// create many accountants, because opening the log is most of their cost.
	LazyRequestLog bool
}

// Epoch is the argument of Accountant.Begin. It identifies the new epoch (one worker process's period of owning
// the tenant's journal), and says up to which journal record the cluster's usage ledger already has the receipts.
type Epoch struct {
	Number         bulkhead.Epoch
	AppliedSeq     uint64 // sequence number of the last journal record that is in the usage ledger
	Frontier       []byte // right edge of the receipts' Merkle tree at AppliedSeq, an encoded receipt.Frontier
	ExclusiveSince int64  // since when no other node has served the tenant, in Unix milliseconds; 0 if none ever has
}

// Accountant admits and settles the requests of one tenant. It is safe for concurrent use once Begin
// has returned.
type Accountant struct {
	cfg                  Config
	journal              *journal.Journal
	limiter              *limits.Limiter
	queue                *queue.Queue
	receiptOutbox        *outbox
	requestLogIndexer    *indexer
	checkpointer         *checkpointer
	replicationShipper   *replication.Shipper // nil if the journal has no replicas
	archive              archiveState
	unfinishedAttempts   unfinishedAttemptTracker
	idempotencyKeys      *idempotency.Index
	sliceBillingProgress sliceBillingProgress
	epochs               epochHistory // used by Begin, and afterwards only by maintenanceLoop
	// unfinishedRequestsByImportFile holds, by file name, the requests that were still unfinished when the import of
	// a file of records lost in a failover was interrupted (see recoverRecordsLostInFailover). Only
	// maintenanceLoop uses it.
	unfinishedRequestsByImportFile map[string]*unfinishedRequests
	// Lets CheckResend tell whether a request that the gateway sent again has already run.
	recentRequests    recentRequests
	clientNetworks    clientNetworks
	epoch             bulkhead.Epoch // set by Begin
	recoveryCompleted bool           // Begin has succeeded

	// The tenant's service tier is "dedicated", so the journal's replicas must have a record of every request before
	// it is sent to a provider.
	isDedicatedTier    atomic.Bool
	timeZone           atomic.Pointer[time.Location]
	retention          atomic.Pointer[retentionTable]
	expiredSegments    atomic.Pointer[expiredSegmentRange] // nil unless expired segments await deletion
	loggedContentBytes atomic.Int64                        // size of the prompts and responses that this process has logged

	feedbackScoreMu sync.Mutex // held while RecordScore counts a request's scores and adds one

	// settleMu is read-locked while a request's reservation in the limit counters and its journal record change
	// together, and write-locked while a checkpoint reads both.
	settleMu sync.RWMutex

	journalFailed     chan struct{} // closed when a disk error has made the journal unwritable
	journalFailedOnce sync.Once
	background        sync.WaitGroup
	closing           chan struct{}
	closeOnce         sync.Once
	closeErr          error
}

// Open opens the journal and sets up the limits of cfg.TenantConfig. The limits' usage counters are empty until Begin
// restores them.
func Open(cfg Config) (*Accountant, error) {
	limiter, err := limits.New(cfg.Tenant, cfg.TenantConfig)
	if err != nil {
		return nil, fmt.Errorf("open limits: %w", err)
	}
	checkpoints, err := newCheckpointer(cfg.Dir+"-checkpoint", cfg.DataKey)
	if err != nil {
		return nil, err
	}
	bundleCipher, err := deriveCipher("receipts", cfg.DataKey)
	if err != nil {
		return nil, err
	}

	journalConfig := journal.Config{
		Dir: cfg.Dir, Tenant: cfg.Tenant, DataKey: cfg.DataKey,
		SegmentBytes: cfg.SegmentBytes, MaxBytes: cfg.MaxBytes, MinFree: cfg.MinFree, FS: cfg.FS, Log: cfg.Log,
	}
	var shipper *replication.Shipper
	if cfg.ReplicaConn != nil {
		shipper = replication.New(cfg.ReplicaConn, cfg.Log)
		journalConfig.Replicator = shipper
	}
	j, err := journal.Open(journalConfig)
	if err != nil {
		if shipper != nil {
			shipper.Close()
		}
		return nil, fmt.Errorf("open journal: %w", err)
	}
	if shipper != nil {
		shipper.Start(j.Ack)
	}

	a := &Accountant{
		cfg:           cfg,
		journal:       j,
		limiter:       limiter,
		queue:         queue.New(queue.Config{Len: cfg.QueueLen}),
		receiptOutbox: newOutbox(cfg.Tenant),
		requestLogIndexer: newIndexer(requestlog.Config{
			Dir: cfg.RequestLogDir, Tenant: cfg.Tenant, DataKey: slices.Clone(cfg.DataKey),
			Source: j.ReplicatedView(), MinFree: cfg.MinFree, Log: cfg.Log,
		}),
		checkpointer:                   checkpoints,
		replicationShipper:             shipper,
		archive:                        archiveState{aead: bundleCipher, due: make(chan struct{}, 1)},
		unfinishedAttempts:             unfinishedAttemptTracker{seqByReservationID: map[uint64]uint64{}},
		idempotencyKeys:                idempotency.NewIndex(),
		sliceBillingProgress:           sliceBillingProgress{lastChargedIntervalBySeries: map[string]chargedInterval{}},
		unfinishedRequestsByImportFile: map[string]*unfinishedRequests{},
		journalFailed:                  make(chan struct{}),
		closing:                        make(chan struct{}),
	}
	a.cfg.DataKey = nil
	a.applyConfig(cfg.TenantConfig)
	return a, nil
}

// LastSeq returns the number of the newest durable record in the journal.
func (a *Accountant) LastSeq() uint64 {
	seq, _ := a.journal.Head()
	return seq
}

// SetTenantConfig applies the limits and settings in cfg, and checks whether the new limits admit any of the queued
// requests.
func (a *Accountant) SetTenantConfig(cfg *control.TenantConfig) {
	if err := a.limiter.SetTenantConfig(cfg); err != nil {
		a.cfg.Log.Error("apply the tenant's limits", zap.Uint64("rev", cfg.Rev), zap.Error(err))
	}
	a.applyConfig(cfg)
	a.queue.Notify()
}

// applyConfig caches the tenant's tier, retention and time zone.
func (a *Accountant) applyConfig(cfg *control.TenantConfig) {
	a.isDedicatedTier.Store(cfg.Tenant.Tier == "dedicated")
	if old, next := a.retention.Load(), newRetentionTable(cfg); old == nil || !maps.Equal(*old, *next) {
		a.retention.Store(next)
	}
	if zone, err := time.LoadLocation(cfg.Tenant.TimeZone); err == nil {
		a.timeZone.Store(zone)
	}
}

// LimitSummary returns the tightest limits that apply to a request with the given scope.
func (a *Accountant) LimitSummary(scope limits.Scope) limits.Summary {
	return a.limiter.Summary(scope, time.Now())
}

// ListLimits returns the limits that match scope, with their usage; see limits.Limiter.List.
func (a *Accountant) ListLimits(scope limits.Scope) []control.LimitStatus {
	return a.limiter.List(scope, time.Now())
}

// Query calls fn for every record in the request log that matches f, newest first; see
// requestlog.Log.Query. It omits records and texts whose retention period has ended.
func (a *Accountant) Query(ctx context.Context, f requestlog.Filter, fn func(line []byte) error) error {
	return a.queryAt(ctx, time.Now(), f, fn)
}

// queryAt is like Query, but evaluates retention periods at the time now.
func (a *Accountant) queryAt(ctx context.Context, now time.Time, f requestlog.Filter, fn func(line []byte) error) error {
	f.Refine = (&logQueryPostProcessor{accountant: a, now: now, searchPhrase: f.Grep, includeContent: f.Content}).filterAndAttachContent
	if err := a.journal.Sync(ctx); err != nil {
		return fmt.Errorf("sync journal: %w", err)
	}
	a.syncReplicas(ctx)
	if a.cfg.LazyRequestLog {
		a.requestLogIndexer.start()
	}
	return a.requestLogIndexer.query(ctx, f, fn)
}

// RecordRefusal writes rec, with the given details and outcome, as the only receipt of a request that
// was never admitted. When it returns, the receipt survives a crash of the process, but not yet a power
// failure.
func (a *Accountant) RecordRefusal(rec receipt.Receipt, details receipt.Details, outcome bulkhead.Outcome) error {
	rec.Final = true
	rec.Outcome = outcome
	rec.Attempt = 0
	p, err := a.appendReceipt(journal.KindRefuse, journal.Written, &rec, details.Encode())
	if err != nil {
		a.idempotencyKeys.Release(rec.Request) // the request never reached a provider, so its key may be used again
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), durabilityTimeout)
	defer cancel()
	return a.signalIfJournalFailed(p.Wait(ctx))
}

// durabilityTimeout limits every wait for a record to become durable, so that requests fail instead of
// hanging if the disk hangs.
const durabilityTimeout = 5 * time.Second

// appendReceipt appends rec to the journal and queues it for the cluster's usage ledger and the request log. It sets
// rec.Seq, Epoch and SettledAt, and Salt if that is missing. details is an encoded receipt.Details, which the ledger
// does not get.
func (a *Accountant) appendReceipt(
	kind journal.Kind, level journal.Durability, rec *receipt.Receipt, details []byte,
) (journal.Pending, error) {
	rec.Epoch, rec.SettledAt = a.epoch, time.Now().UnixMilli()
	if rec.Salt == "" || rec.Salt == placeholderSalt {
		rec.Salt = receipt.NewSalt()
	}
	rec.Sanitize()

	// The callback runs under the journal's lock, so all in-memory state changes in journal order.
	p, err := a.journal.AppendWithDetails(details, kind, level, func(dst []byte, seq uint64) []byte {
		rec.Seq = seq
		out := rec.AppendJSON(dst)
		a.receiptOutbox.add(seq, out[len(dst):])
		a.idempotencyKeys.Finish(rec)
		a.sliceBillingProgress.add(rec)
		return out
	})
	a.requestLogIndexer.notify()
	return p, a.signalIfJournalFailed(err)
}

const _ = uint(journal.MaxDetails - receipt.MaxDetails) // compile-time check that the longest details fit

// waitDurable waits until the record p has reached its durability level. It returns errNotReplicated if
// the record is durable on this node but lacks a quorum of replicas.
func (a *Accountant) waitDurable(ctx context.Context, p journal.Pending) error {
	err := a.signalIfJournalFailed(p.Wait(ctx))
	if err != nil && a.replicationShipper != nil && p.Reached(journal.Synced) {
		return fmt.Errorf("%w: %w", errNotReplicated, err)
	}
	return err
}

// signalIfJournalFailed returns err unchanged. If err shows that a disk error has made the journal permanently
// unwritable (journal.ErrPoisoned), it also closes the channel returned by Poisoned.
func (a *Accountant) signalIfJournalFailed(err error) error {
	if errors.Is(err, journal.ErrPoisoned) {
		a.journalFailedOnce.Do(func() { close(a.journalFailed) })
	}
	return err
}

// Poisoned returns a channel that is closed once a write or sync of the journal has failed, after which this
// process cannot write any more records.
func (a *Accountant) Poisoned() <-chan struct{} { return a.journalFailed }

// NextBatch returns the next batch of receipts for the ledger, signed with key, or nil if no receipts
// are ready. Unless pipelined is set, it also returns nil until Ack has confirmed the previous batch.
func (a *Accountant) NextBatch(key ed25519.PrivateKey, pipelined bool) ([]byte, error) {
	newest, ok := a.receiptOutbox.newestQueuedSeq()
	if !ok {
		return nil, nil
	}

	replicated, _ := a.journal.ReplicatedView().Head()
	if replicated < newest {
		ctx, cancel := context.WithTimeout(context.Background(), durabilityTimeout)
		defer cancel()
		if err := a.signalIfJournalFailed(a.journal.Sync(ctx)); err != nil {
			return nil, fmt.Errorf("sync journal: %w", err)
		}
		a.syncReplicas(ctx)
		replicated, _ = a.journal.ReplicatedView().Head()
	}

	return a.receiptOutbox.nextBatch(func(batch *receipt.Batch) ([]byte, error) {
		batch.Zone = a.timeZone.Load()
		return receipt.SignBatch(batch, key)
	}, replicated, pipelined)
}

// replicaSyncTimeout limits the wait in syncReplicas.
const replicaSyncTimeout = time.Second

// syncReplicas waits up to replicaSyncTimeout for the replicas to acknowledge all records. Records that
// remain unacknowledged reach the ledger and the request log later.
func (a *Accountant) syncReplicas(ctx context.Context) {
	if a.replicationShipper == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, replicaSyncTimeout)
	defer cancel()
	_ = a.signalIfJournalFailed(a.journal.Flush(ctx, journal.Replicated))
}

// BatchDue returns a channel that receives a value when a batch of receipts should be sent to the usage ledger
// without waiting for the next interval.
func (a *Accountant) BatchDue() <-chan struct{} { return a.receiptOutbox.batchDue }

// FlushReceipts asks for all queued receipts to be sent to the ledger without delay, by making BatchDue fire until
// they are sent. It returns the sequence number of the last one, and does not block.
func (a *Accountant) FlushReceipts() uint64 { return a.receiptOutbox.flush() }

// Ack records that the cluster's usage ledger has committed the receipts of all journal records up to seq, and
// deletes journal segment files that are no longer needed. It fails if the receipts up to seq have not been sent yet.
func (a *Accountant) Ack(seq uint64) error {
	if err := a.receiptOutbox.acknowledge(seq); err != nil {
		return err
	}
	a.checkpointer.setLedgerCommittedSeq(seq)
	return a.dropOldSegments()
}

// dropOldSegments deletes journal segment files that are no longer needed. If the replicas are too slow to
// acknowledge the record that announces the deletion, it only logs a warning, and the next call tries again.
func (a *Accountant) dropOldSegments() error {
	ctx, cancel := context.WithTimeout(context.Background(), durabilityTimeout)
	defer cancel()
	a.journal.Expire(a.lastExpiredSeq())
	err := a.signalIfJournalFailed(a.journal.Retain(ctx, a.lastDeletableRecordSeq()))
	a.signalArchiveDue()
	if a.replicationShipper != nil && errors.Is(err, context.DeadlineExceeded) {
		a.cfg.Log.Warn("keeping old journal segments because the replicas are behind", zap.Error(err))
		return nil
	}
	if err != nil {
		return fmt.Errorf("drop old segments: %w", err)
	}
	return nil
}

// Close writes a final checkpoint, so that the next start has little to replay. It then closes the
// journal, the request log and Config.ReplicaConn. It is idempotent.
func (a *Accountant) Close() error {
	a.closeOnce.Do(func() {
		close(a.closing)
		a.background.Wait()
		a.recentRequests.close()
		var checkpointErr error
		if a.recoveryCompleted { // otherwise the limit counters may be only partly restored and must not be saved
			checkpointErr = a.writeCheckpoint(journal.Synced)
		}
		a.closeErr = errors.Join(checkpointErr, a.requestLogIndexer.close(), a.journal.Close())
		if a.replicationShipper != nil {
			a.closeErr = errors.Join(a.closeErr, a.replicationShipper.Close())
		}
	})
	return a.closeErr
}
