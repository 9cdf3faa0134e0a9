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

// recoverTruncated counts the usage in journal records that were lost in a failover. A node that had such records
// removes them from its replica and later delivers them as a file, called a truncated suffix (see
// segment.TruncatedExt). Each upstream attempt (intent) in the file gets the outcome found there, or an unknown
// outcome. These attempts count in the current limit windows and cannot be refused.
//
// An intent is appended to the journal again before its receipt, so a crash in between leaves an ordinary
// open intent. It keeps its original epoch and sequence number, so it counts once even if several
// replicas deliver it.
func (a *Accountant) recoverTruncated() {
	names, err := a.journal.TruncatedFiles()
	// Start with the file that ends latest, because it has the most outcomes.
	for _, name := range slices.Backward(names) {
		err = errors.Join(err, a.recoverTruncatedFile(name))
	}
	if err != nil {
		a.cfg.Log.Warn("recover records truncated by a failover", zap.Error(err))
	}
}

// recoverTruncatedFile counts the usage in one file of journal records that were lost in a failover, and then
// deletes the file.
func (a *Accountant) recoverTruncatedFile(name string) error {
	found := a.unfinishedBySuffix[name]
	if found == nil {
		found = newUnfinishedRequests()
	}
	err := a.journal.ReadTruncated(name, func(r journal.Record) error { return a.recoverRecord(r, found) })
	if errors.Is(err, journal.ErrDamaged) { // retrying would not help
		a.cfg.Log.Error("part of a truncated journal suffix is unreadable", zap.String("file", name), zap.Error(err))
		err = nil
	}
	if err != nil { // for example a full disk; the remaining outcomes are read on the next try
		a.unfinishedBySuffix[name] = found
		return err
	}
	delete(a.unfinishedBySuffix, name)

	ctx, cancel := context.WithTimeout(context.Background(), durabilityTimeout)
	defer cancel()
	err = a.finishRequests(ctx, found)
	a.queue.Notify()
	if err == nil {
		err = a.checkPoisoned(a.journal.Flush(ctx, journal.Replicated))
	}
	if err != nil {
		return err
	}
	return a.journal.RemoveTruncated(name)
}

// recoverRecord appends the record r, which was lost in a failover, to the journal again, unless it has already
// been counted. It ignores refusals, which cost nothing.
func (a *Accountant) recoverRecord(r journal.Record, found *unfinishedRequests) error {
	switch r.Kind {
	case journal.KindIntent, journal.KindExtend:
		return a.recoverIntent(r, found)
	case journal.KindSettle, journal.KindUnknown:
		return a.recoverSettlement(r, found)
	}
	return nil
}

// recoverIntent handles a KindIntent or KindExtend record that was lost in a failover. It skips attempts that had
// to wait for the record to be replicated: that never happened, so nothing was sent to the provider.
func (a *Accountant) recoverIntent(r journal.Record, found *unfinishedRequests) error {
	in, fallback, err := parseIntent(r.Data)
	if err != nil {
		return fmt.Errorf("truncated record %d: %w", r.Seq, err)
	}

	open := found.intents[attemptIDOf(&fallback)]
	previous := found.betweenAttempts[string(fallback.Request)]
	switch {
	case open != nil:
		in.id, fallback.Final = open.reservationID, open.receipt.Final
	case r.Kind == journal.KindExtend || fallback.Status == statusAwaitsReplicas || a.epochs.isAccounted(fallback.Epoch, fallback.Seq):
		return nil
	case previous != nil: // the next attempt continues the same reservation
		in.id = previous.reservationID
	default:
		in.id = a.limiter.NewID()
		// If the record of the previous attempt survived the failover, recovery has already given the request its
		// final receipt.
		fallback.Final = fallback.Attempt <= 1
	}

	r.Data = appendIntent(nil, in, &fallback)
	build := func(dst []byte, _ uint64) []byte { return append(dst, r.Data...) }
	if _, err := a.journal.AppendWithDetails(r.Details, r.Kind, journal.Written, build); err != nil {
		return a.checkPoisoned(err)
	}
	return a.replayIntent(r, true, found)
}

// recoverSettlement handles a receipt (a KindSettle or KindUnknown record) that was lost in a failover.
func (a *Accountant) recoverSettlement(r journal.Record, found *unfinishedRequests) error {
	rec, err := receipt.Parse(r.Data)
	if err != nil {
		return fmt.Errorf("truncated record %d: %w", r.Seq, err)
	}
	open := found.intents[attemptIDOf(&rec)]
	if open == nil {
		return nil // recoverIntent has skipped its intent
	}

	rec.Final = rec.Final && open.receipt.Final
	if _, err := a.appendReceipt(r.Kind, journal.Written, &rec, r.Details); err != nil {
		return err
	}
	return a.replaySettlement(r, true, found)
}
