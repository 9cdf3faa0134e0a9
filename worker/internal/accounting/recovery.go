package accounting

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// startupReplicationTimeout limits the wait for the replicas to acknowledge the first records that a newly started
// worker writes to the journal. It is long because a replica may have to catch up first.
const startupReplicationTimeout = time.Minute

// attemptID identifies an attempt of a request.
type attemptID struct {
	request string
	number  int
}

// unfinishedAttempt describes a request that crash recovery has found in the journal without a final receipt so far.
type unfinishedAttempt struct {
	reservationID uint64          // ID of its limits.Reservation
	receipt       receipt.Receipt // the receipt to record if no later record finishes the request
	details       []byte          // encoded details of that receipt
}

// unfinishedRequests holds the requests that have no final receipt in the records replayed so far.
type unfinishedRequests struct {
	attemptsWithoutReceipt   map[attemptID]*unfinishedAttempt // attempts without a receipt
	awaitingRetryByRequestID map[string]*unfinishedAttempt    // by request ID: the last attempt failed and the next has not started
}

func newUnfinishedRequests() *unfinishedRequests {
	return &unfinishedRequests{
		attemptsWithoutReceipt:   map[attemptID]*unfinishedAttempt{},
		awaitingRetryByRequestID: map[string]*unfinishedAttempt{},
	}
}

// Begin recovers from the journal and starts the epoch e, in which this process is the journal's only writer. It
// restores the limit counters, queues the receipts that the ledger has not committed, and records an unknown
// outcome for every upstream attempt that has no receipt. It fails with ErrDamaged if the journal ends before
// e.AppliedSeq. Call it once, before the first request.
func (a *Accountant) Begin(e Epoch) error {
	if err := a.receiptOutbox.begin(e.Number, e.AppliedSeq, e.Frontier); err != nil {
		return err
	}
	if head := a.LastSeq(); head < e.AppliedSeq {
		return fmt.Errorf("%w: the ledger has committed record %d, but the journal ends at %d", ErrDamaged, e.AppliedSeq, head)
	}
	found, err := a.restoreFromJournal(e.AppliedSeq)
	if err != nil {
		return fmt.Errorf("replay journal: %w", err)
	}
	if first := a.journal.Oldest(); first > e.AppliedSeq+1 {
		a.cfg.Log.Error("the ledger was restored to a position that the journal no longer holds; the receipts in this range are lost",
			zap.Uint64("from", e.AppliedSeq+1), zap.Uint64("to", first-1))
	}

	a.epoch = e.Number
	timeout := durabilityTimeout
	if a.replicationShipper != nil {
		timeout = startupReplicationTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	p, err := a.journal.Begin(e.Number, nil)
	if err == nil {
		err = a.waitDurable(ctx, p)
	}
	if err != nil {
		return fmt.Errorf("begin epoch %d: %w", e.Number, err)
	}
	a.epochs.begin(e.Number, p.Seq)
	a.recentRequests.begin(p.Seq, e.ExclusiveSince)

	if err := a.finishInterruptedRequests(ctx, found); err != nil {
		return fmt.Errorf("record unknown outcomes: %w", err)
	}

	a.checkpointer.setLedgerCommittedSeq(e.AppliedSeq)
	a.recoveryCompleted = true
	a.signalArchiveDue()
	a.ensureCheckpointReplicated()
	if !a.cfg.LazyRequestLog {
		a.requestLogIndexer.start()
	}
	a.background.Go(a.maintenanceLoop)
	return nil
}

// restoreFromJournal restores the in-memory state from the newest checkpoint and the journal, and returns the
// unfinished requests. applied is the last record that the ledger has committed.
func (a *Accountant) restoreFromJournal(applied uint64) (*unfinishedRequests, error) {
	checkpointSeq, oldest, err := a.restoreCheckpoint()
	if err != nil {
		return nil, err
	}

	found := newUnfinishedRequests()
	from := min(oldest, applied+1)
	err = a.journal.Replay(from, func(r journal.Record) error {
		a.epochs.replay(r)
		a.idempotencyKeys.Replay(r)
		if err := a.sliceBillingProgress.replay(r); err != nil {
			return err
		}
		if r.Kind.IsReceipt() && r.Seq > applied {
			a.receiptOutbox.add(r.Seq, r.Data)
		}
		return a.replayRecord(r, r.Seq > checkpointSeq, found)
	})
	if err != nil {
		return nil, err
	}

	openIDs, sent := map[uint64]bool{}, map[string]bool{}
	for id, open := range found.attemptsWithoutReceipt {
		openIDs[open.reservationID], sent[id.request] = true, true
	}
	for request, open := range found.awaitingRetryByRequestID {
		openIDs[open.reservationID], sent[request] = true, true
	}
	a.idempotencyKeys.ReleaseUnsent(sent)
	for _, id := range a.limiter.OpenIDs() {
		if !openIDs[id] {
			a.limiter.CancelID(id) // the journal announces no attempt for this reservation, so nothing was sent
		}
	}
	return found, nil
}

// restoreCheckpoint loads the newest checkpoint into the limiter. It returns the last record that the
// checkpoint includes and the first record to replay. If there is no usable checkpoint but the journal
// is complete, it returns 0 and 1. If records are missing too, it fails with ErrDamaged.
func (a *Accountant) restoreCheckpoint() (at, oldest uint64, err error) {
	at, oldest, snapshot, err := a.checkpointer.loadNewest(a.journal)
	if err == nil && snapshot != nil {
		err = a.limiter.Restore(snapshot)
	}
	if err == nil {
		a.checkpointer.setCurrent(at, oldest)
		return at, max(oldest, 1), nil
	}

	if first := a.journal.Oldest(); first > 1 {
		return 0, 0, fmt.Errorf("%w: counters before record %d: %w", ErrDamaged, first, err)
	}
	a.cfg.Log.Warn("the checkpoint is unusable; replaying the whole journal", zap.Error(err))
	if a.limiter, err = limits.New(a.cfg.Tenant, a.cfg.TenantConfig); err != nil {
		return 0, 0, fmt.Errorf("open limits: %w", err)
	}
	return 0, 1, nil
}

// replayRecord applies the record r to found and, if updateLimits is set, to the limit counters.
// updateLimits is false for records that the restored checkpoint already includes.
func (a *Accountant) replayRecord(r journal.Record, updateLimits bool, found *unfinishedRequests) error {
	switch r.Kind {
	case journal.KindIntent, journal.KindExtend:
		return a.replayIntent(r, updateLimits, found)
	case journal.KindSettle, journal.KindUnknown:
		return a.replaySettlement(r, updateLimits, found)
	case journal.KindRefuse:
		return a.replayRefusal(r, updateLimits, found)
	}
	return nil
}

// replayIntent applies a journal record that announces an upstream attempt (KindIntent) or raises its reserved tokens
// (KindExtend) during crash recovery.
func (a *Accountant) replayIntent(r journal.Record, updateLimits bool, found *unfinishedRequests) error {
	in, fallback, err := parseIntent(r.Data)
	if err != nil {
		return fmt.Errorf("record %d: %w", r.Seq, err)
	}

	found.attemptsWithoutReceipt[attemptIDOf(&fallback)] = &unfinishedAttempt{
		reservationID: in.reservationID,
		receipt:       fallback,
		details:       bytes.Clone(r.Details),
	}
	delete(found.awaitingRetryByRequestID, string(fallback.Request))
	a.epochs.markAccounted(fallback.Epoch, fallback.Seq)
	if updateLimits {
		a.limiter.Reapply(limits.Intent{
			ID: in.reservationID, Scope: ScopeOf(&fallback), Tokens: in.tokens, Cost: in.cost,
			At: time.UnixMilli(fallback.StartedAt + fallback.QueueMS), Retry: fallback.Attempt > 1,
		})
	}
	return nil
}

// replaySettlement applies a journal record with the receipt of an upstream attempt (KindSettle or KindUnknown)
// during crash recovery.
func (a *Accountant) replaySettlement(r journal.Record, updateLimits bool, found *unfinishedRequests) error {
	rec, err := receipt.Parse(r.Data)
	if err != nil {
		return fmt.Errorf("record %d: %w", r.Seq, err)
	}

	a.idempotencyKeys.Finish(&rec)
	id := attemptIDOf(&rec)
	open := found.attemptsWithoutReceipt[id]
	delete(found.attemptsWithoutReceipt, id)
	delete(found.awaitingRetryByRequestID, id.request)
	if open == nil {
		return nil
	}

	// open.receipt is the receipt that was prepared in case the attempt's outcome stays unknown. If it is not Final,
	// the request already has its final receipt; see recoverLostIntent.
	requestContinues := !rec.Final && open.receipt.Final
	switch {
	case requestContinues:
		open.receipt = rec
		found.awaitingRetryByRequestID[id.request] = open
		if isChargeUncertain(&rec) {
			// The tokens reserved for this failed attempt stayed reserved until the whole request ended, so the
			// restored checkpoint may still contain the reservation.
			a.limiter.SettleUncertainID(open.reservationID, rec.Usage.Total(), rec.Cost)
			clearCharge(&open.receipt) // the receipt rec already charges this attempt's usage
		}
	case !updateLimits:
	case isChargeUncertain(&rec):
		a.limiter.SettleUncertainID(open.reservationID, rec.Usage.Total(), rec.Cost)
	default:
		a.limiter.SettleID(open.reservationID, rec.Usage.Total(), rec.Cost)
	}
	return nil
}

// attemptIDOf returns the ID of the attempt that r belongs to.
func attemptIDOf(r *receipt.Receipt) attemptID { return attemptID{string(r.Request), r.Attempt} }

// clearCharge removes all usage and cost from r.
func clearCharge(r *receipt.Receipt) {
	r.Usage = bulkhead.Usage{}
	r.Cost, r.UpperBound = 0, 0
	r.Unknown, r.Estimated = false, false
}

// replayRefusal applies a KindRefuse record. If the record ended a request between two attempts (see
// finishInterruptedRequests), it releases that request's reservation. Other refused requests have none.
func (a *Accountant) replayRefusal(r journal.Record, updateLimits bool, found *unfinishedRequests) error {
	if len(found.awaitingRetryByRequestID) == 0 {
		return nil
	}
	rec, err := receipt.Parse(r.Data)
	if err != nil {
		return fmt.Errorf("record %d: %w", r.Seq, err)
	}
	open := found.awaitingRetryByRequestID[string(rec.Request)]
	if open == nil || rec.Attempt == 0 {
		return nil
	}
	delete(found.awaitingRetryByRequestID, string(rec.Request))
	a.idempotencyKeys.Finish(&rec)
	if updateLimits {
		a.limiter.SettleID(open.reservationID, 0, 0)
	}
	return nil
}

// finishInterruptedRequests records a final receipt for every unfinished request. An open attempt gets an unknown
// outcome, and its whole reservation counts as used. A request between two attempts is recorded as
// failed, and its reservation is released.
func (a *Accountant) finishInterruptedRequests(ctx context.Context, found *unfinishedRequests) error {
	var last journal.Pending
	for _, open := range sortedBySeq(found.attemptsWithoutReceipt) {
		a.limiter.SettleUncertainID(open.reservationID, 0, 0)
		open.receipt.Status = http.StatusBadGateway
		open.receipt.LatencyMS = max(time.Now().UnixMilli()-open.receipt.StartedAt, 0)
		p, err := a.appendReceipt(journal.KindUnknown, journal.Replicated, &open.receipt, open.details)
		if err != nil {
			return err
		}
		last = p
		a.cfg.Log.Warn("outcome unknown after a crash",
			zap.String("request_id", string(open.receipt.Request)), zap.Int("attempt", open.receipt.Attempt))
	}

	for _, request := range slices.Sorted(maps.Keys(found.awaitingRetryByRequestID)) {
		open := found.awaitingRetryByRequestID[request]
		a.limiter.SettleID(open.reservationID, 0, 0)
		open.receipt.Final = true
		p, err := a.appendReceipt(journal.KindRefuse, journal.Replicated, &open.receipt, open.details)
		if err != nil {
			return err
		}
		last = p
	}

	if last.Seq == 0 {
		return nil
	}
	return a.waitDurable(ctx, last)
}

// sortedBySeq returns the unfinished upstream attempts in m in the order of their journal records.
func sortedBySeq(m map[attemptID]*unfinishedAttempt) []*unfinishedAttempt {
	return slices.SortedFunc(maps.Values(m), func(x, y *unfinishedAttempt) int { return cmp.Compare(x.receipt.Seq, y.receipt.Seq) })
}

// maintenanceLoop runs the periodic background work until Close: it imports records that were lost in a failover
// and that other nodes have delivered since, deletes expired records, and writes checkpoints.
func (a *Accountant) maintenanceLoop() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var lastExpiryCheck time.Time
	for {
		select {
		case <-a.closing:
			return
		case <-tick.C:
		}

		if a.replicationShipper != nil {
			a.recoverRecordsLostInFailover()
		}
		if time.Since(lastExpiryCheck) > expiryCheckInterval {
			lastExpiryCheck = time.Now()
			if err := a.expireSegments(lastExpiryCheck); err != nil {
				a.cfg.Log.Warn("drop expired records", zap.Error(err))
			}
		}
		if e := a.expiredSegments.Load(); e != nil && e.lastSeq < a.journal.Oldest() {
			a.expiredSegments.Store(nil)
			a.requestLogIndexer.rebuild() // Badger would keep the deleted entries in its files
		}
		if !a.checkpointDue() {
			continue
		}
		if err := a.writeCheckpoint(journal.Replicated); err != nil {
			a.cfg.Log.Warn("write checkpoint", zap.Error(err))
		}
	}
}
