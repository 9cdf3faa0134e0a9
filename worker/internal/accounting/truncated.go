package accounting

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// recoverRecordsLostInFailover counts the usage in journal records that were lost in a failover. A node that had
// such records removes them from its replica and later delivers them as a file, called a truncated suffix (see
// segment.TruncatedExt). Each upstream attempt (intent) in the file gets the outcome found there, or an unknown
// outcome. These attempts count in the current limit windows and cannot be refused.
//
// An intent is appended to the journal again before its receipt, so a crash in between leaves an ordinary
// open intent. It keeps its original epoch and sequence number, so it counts once even if several
// replicas deliver it.
func (a *Accountant) recoverRecordsLostInFailover() {
	names, err := a.journal.TruncatedFiles()
	// Start with the file whose last record is the newest, because it tells for the most attempts how they ended.
	for _, name := range slices.Backward(names) {
		err = errors.Join(err, a.recoverLostRecordsFile(name))
	}
	if err != nil {
		a.cfg.Log.Warn("recover records truncated by a failover", zap.Error(err))
	}
}

// recoverLostRecordsFile counts the usage in one file of journal records that were lost in a failover, and then
// deletes the file.
func (a *Accountant) recoverLostRecordsFile(name string) error {
	found := a.unfinishedRequestsByImportFile[name]
	if found == nil {
		found = newUnfinishedRequests()
	}
	err := a.journal.ReadTruncated(name, func(r journal.Record) error { return a.recoverLostRecord(r, found) })
	if errors.Is(err, journal.ErrDamaged) { // retrying would not help
		a.cfg.Log.Error("part of a truncated journal suffix is unreadable", zap.String("file", name), zap.Error(err))
		err = nil
	}
	if err != nil { // for example a full disk; the remaining outcomes are read on the next try
		a.unfinishedRequestsByImportFile[name] = found
		return err
	}
	delete(a.unfinishedRequestsByImportFile, name)

	ctx, cancel := context.WithTimeout(context.Background(), durabilityTimeout)
	defer cancel()
	err = a.finishInterruptedRequests(ctx, found)
	a.queue.Notify()
	if err == nil {
		err = a.signalIfJournalFailed(a.journal.Flush(ctx, journal.Replicated))
	}
	if err != nil {
		return err
	}
	return a.journal.RemoveTruncated(name)
}

// recoverLostRecord appends the record r, which was lost in a failover, to the journal again, unless it has already
// been counted. It ignores refusals, which cost nothing.
func (a *Accountant) recoverLostRecord(r journal.Record, found *unfinishedRequests) error {
	switch r.Kind {
	case journal.KindIntent, journal.KindExtend:
		return a.recoverLostIntent(r, found)
	case journal.KindSettle, journal.KindUnknown:
		return a.recoverLostSettlement(r, found)
	}
	return nil
}

// recoverLostIntent handles a KindIntent or KindExtend record that was lost in a failover. It skips attempts that had
// to wait for the record to be replicated: that never happened, so nothing was sent to the provider.
func (a *Accountant) recoverLostIntent(r journal.Record, found *unfinishedRequests) error {
	in, fallback, err := parseIntent(r.Data)
	if err != nil {
		return fmt.Errorf("truncated record %d: %w", r.Seq, err)
	}

	open := found.attemptsWithoutReceipt[attemptIDOf(&fallback)]
	previous := found.awaitingRetryByRequestID[string(fallback.Request)]
	switch {
	case open != nil:
		in.reservationID, fallback.Final = open.reservationID, open.receipt.Final
	case r.Kind == journal.KindExtend || fallback.Status == statusAttemptAwaitsReplication ||
		a.epochs.isAccounted(fallback.Epoch, fallback.Seq):
		return nil
	case previous != nil: // the request's next attempt takes over the tokens reserved for the previous one
		in.reservationID = previous.reservationID
	default:
		in.reservationID = a.limiter.NewID()
		// If the record of the previous attempt survived the failover, recovery has already given the request its
		// final receipt.
		fallback.Final = fallback.Attempt <= 1
	}

	r.Data = appendIntent(nil, in, &fallback)
	build := func(dst []byte, _ uint64) []byte { return append(dst, r.Data...) }
	if _, err := a.journal.AppendWithDetails(r.Details, r.Kind, journal.Written, build); err != nil {
		return a.signalIfJournalFailed(err)
	}
	return a.replayIntent(r, true, found)
}

// recoverLostSettlement handles a receipt (a KindSettle or KindUnknown record) that was lost in a failover.
func (a *Accountant) recoverLostSettlement(r journal.Record, found *unfinishedRequests) error {
	rec, err := receipt.Parse(r.Data)
	if err != nil {
		return fmt.Errorf("truncated record %d: %w", r.Seq, err)
	}
	open := found.attemptsWithoutReceipt[attemptIDOf(&rec)]
	if open == nil {
		return nil // recoverLostIntent has skipped the record that announced this attempt
	}

	rec.Final = rec.Final && open.receipt.Final
	if _, err := a.appendReceipt(r.Kind, journal.Written, &rec, r.Details); err != nil {
		return err
	}
	return a.replaySettlement(r, true, found)
}
