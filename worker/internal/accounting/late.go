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

// bookTails books the records that a take-over cut off a copy of the journal, once
// another node has sent them as a tail (sealed.TailSuffix). Each intent gets the
// outcome that the tail contains, or is booked as unknown. Limits cannot refuse these
// intents, which count in the present windows.
//
// An intent is appended to this journal again before its receipt, and keeps its first
// epoch and record number. So a crash in between leaves an ordinary open intent. Each
// intent is booked once, even if several copies or parts of a tail arrive.
func (b *Accountant) bookTails() {
	names, err := b.journal.TruncatedFiles()
	for _, name := range slices.Backward(names) { // the longest knows most outcomes
		err = errors.Join(err, b.bookTail(name))
	}
	if err != nil {
		b.cfg.Log.Warn("book what was cut off the journal", zap.Error(err))
	}
}

func (b *Accountant) bookTail(name string) error {
	found := b.late[name]
	if found == nil {
		found = newUnfinished()
	}
	err := b.journal.ReadTruncated(name, func(r journal.Record) error { return b.bookLate(r, found) })
	if errors.Is(err, journal.ErrDamaged) { // another try would not help
		b.cfg.Log.Error("a part of what was cut off the journal cannot be read", zap.String("tail", name), zap.Error(err))
		err = nil
	}
	if err != nil { // e.g. no disk space: the outcomes are not read yet
		b.late[name] = found
		return err
	}
	delete(b.late, name)
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	err = b.resolve(ctx, found)
	b.queue.Notify()
	if err == nil {
		err = b.check(b.journal.Flush(ctx, journal.Replicated))
	}
	if err != nil {
		return err
	}
	return b.journal.RemoveTruncated(name)
}

// bookLate appends the record r of a tail to the journal again, unless it is booked
// already. It leaves out refusals, which cost nothing. It also leaves out intents that
// had to wait for the copies: the copies never confirmed them, so nothing was sent.
func (b *Accountant) bookLate(r journal.Record, found *unfinished) error {
	switch r.Kind {
	case journal.KindIntent, journal.KindExtend:
		in, worst, err := parseIntent(r.Data)
		if err != nil {
			return fmt.Errorf("record %d of a tail: %w", r.Seq, err)
		}
		open := found.intents[attemptID{string(worst.Request), worst.Attempt}]
		switch {
		case open != nil:
			in.id, worst.Final = open.reservation, open.line.Final
		case r.Kind == journal.KindExtend || worst.Status == statusUnconfirmed || b.past.has(worst.Epoch, worst.Seq):
			return nil
		case found.between[string(worst.Request)] != nil: // the next attempt, under the same reservation
			in.id = found.between[string(worst.Request)].reservation
		default:
			in.id = b.limits.NewID()
			worst.Final = worst.Attempt <= 1 // else the request has ended with the attempt before, which was not cut off
		}
		r.Data = appendIntent(nil, in, &worst)
		if _, err := b.journal.AppendWithDetails(r.Details, r.Kind, journal.Written, func(dst []byte, _ uint64) []byte { return append(dst, r.Data...) }); err != nil {
			return b.check(err)
		}
	case journal.KindSettle, journal.KindUnknown:
		line, err := receipt.Parse(r.Data)
		if err != nil {
			return fmt.Errorf("record %d of a tail: %w", r.Seq, err)
		}
		open := found.intents[attemptID{string(line.Request), line.Attempt}]
		if open == nil {
			return nil // the intent was left out: see above
		}
		line.Final = line.Final && open.line.Final
		if _, err := b.append(r.Kind, journal.Written, &line, r.Details); err != nil {
			return err
		}
	default:
		return nil
	}
	return b.recount(r, true, found)
}
