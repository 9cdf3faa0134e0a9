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

// checkpointEvery is the number of records between two checkpoints. It bounds how many
// records a start after a crash must replay.
const checkpointEvery = 100_000 // records; a request has four

// beginTimeout bounds the wait for the first records of an epoch where copies are kept.
// A copy may have to catch up first.
const beginTimeout = time.Minute

// attemptID identifies an attempt of a request.
type attemptID struct {
	request string
	number  int
}

// openIntent is an attempt without an outcome, or the last attempt of a request that
// never ended.
type openIntent struct {
	reservation uint64
	line        receipt.Receipt // the receipt to book for it
	details     []byte          // of the receipt
}

// unfinished holds the requests without a final receipt that a replay finds.
type unfinished struct {
	intents map[attemptID]*openIntent // attempts without an outcome
	between map[string]*openIntent    // by request: its last attempt failed, and the next has not begun
}

func newUnfinished() *unfinished {
	return &unfinished{intents: map[attemptID]*openIntent{}, between: map[string]*openIntent{}}
}

// Begin recovers the state from the journal and starts the epoch e. It restores the
// counters of the limits, queues the receipts that the ledger has not booked, and books
// every intent without an outcome as unknown. It fails with ErrDamaged if the journal
// ends before e.AppliedSeq. Call it once, before the first request.
func (b *Accountant) Begin(e Epoch) error {
	if err := b.outbox.begin(e.Number, e.AppliedSeq, e.Frontier); err != nil {
		return err
	}
	if head := b.LastSeq(); head < e.AppliedSeq {
		return fmt.Errorf("%w: the ledger has booked record %d, the journal ends at %d", ErrDamaged, e.AppliedSeq, head)
	}
	found, err := b.replay(e.AppliedSeq)
	if err != nil {
		return fmt.Errorf("replay journal: %w", err)
	}
	if first := b.journal.Oldest(); first > e.AppliedSeq+1 {
		b.cfg.Log.Error("the ledger was put back behind what the journal keeps: what lies between is booked nowhere any more",
			zap.Uint64("from", e.AppliedSeq+1), zap.Uint64("to", first-1))
	}
	b.epoch = e.Number
	patience := recordTimeout
	if b.copies != nil {
		patience = beginTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	p, err := b.journal.Begin(e.Number, nil)
	if err == nil {
		err = b.wait(ctx, p)
	}
	if err != nil {
		return fmt.Errorf("begin epoch %d: %w", e.Number, err)
	}
	b.past.begin(e.Number, p.Seq)
	b.known.begin(p.Seq, e.ExclusiveSince)
	if err := b.resolve(ctx, found); err != nil {
		return fmt.Errorf("book unknown outcomes: %w", err)
	}
	b.saver.booked(e.AppliedSeq)
	b.begun = true
	b.archive.tell(b)
	b.shareCheckpoint()
	b.view.open()
	b.background.Go(b.checkpointLoop)
	return nil
}

// replay restores the counters of the limits and the outbox from the journal, and
// returns the requests that never ended. applied is the last record that the ledger has
// booked.
func (b *Accountant) replay(applied uint64) (*unfinished, error) {
	counters, oldest, err := b.restore()
	if err != nil {
		return nil, err
	}
	found := newUnfinished()
	from := min(oldest, applied+1)
	err = b.journal.Replay(from, func(r journal.Record) error {
		b.past.follow(r)
		b.idempotencyKeys.Replay(r)
		if err := b.held.follow(r); err != nil {
			return err
		}
		if r.Kind.IsReceipt() && r.Seq > applied {
			b.outbox.add(r.Seq, r.Data)
		}
		return b.recount(r, r.Seq > counters, found)
	})
	if err != nil {
		return nil, err
	}
	held, sent := map[uint64]bool{}, map[string]bool{}
	for id, o := range found.intents {
		held[o.reservation], sent[id.request] = true, true
	}
	for request, o := range found.between {
		held[o.reservation], sent[request] = true, true
	}
	b.idempotencyKeys.ReleaseUnsent(sent)
	for _, id := range b.limits.OpenIDs() {
		if !held[id] {
			b.limits.CancelID(id) // reserved, but without an intent: nothing was sent
		}
	}
	return found, nil
}

// restore loads the newest checkpoint into the limits. It returns the last record that
// the checkpoint includes, and the first record to replay. If there is no usable
// checkpoint, but the journal still holds all records, it returns 0 and 1. Otherwise it
// fails with ErrDamaged.
func (b *Accountant) restore() (at, oldest uint64, err error) {
	at, oldest, snapshot, err := b.saver.newest(b.journal)
	if err == nil && snapshot != nil {
		err = b.limits.Restore(snapshot)
	}
	if err == nil {
		b.saver.inForce(at, oldest)
		return at, max(oldest, 1), nil
	}
	if first := b.journal.Oldest(); first > 1 {
		return 0, 0, fmt.Errorf("%w: counters before record %d: %w", ErrDamaged, first, err)
	}
	b.cfg.Log.Warn("checkpoint is unusable: replaying more", zap.Error(err))
	if b.limits, err = limits.New(b.cfg.Tenant, b.cfg.TenantConfig); err != nil {
		return 0, 0, fmt.Errorf("open limits: %w", err)
	}
	return 0, 1, nil
}

// recount applies the record r to the list of unfinished requests and, if count is set,
// to the counters of the limits. count is false for records that the restored
// checkpoint includes.
func (b *Accountant) recount(r journal.Record, count bool, found *unfinished) error {
	switch r.Kind {
	case journal.KindIntent, journal.KindExtend:
		in, worst, err := parseIntent(r.Data)
		if err != nil {
			return fmt.Errorf("record %d: %w", r.Seq, err)
		}
		found.intents[attemptID{string(worst.Request), worst.Attempt}] = &openIntent{in.id, worst, bytes.Clone(r.Details)}
		delete(found.between, string(worst.Request))
		b.past.add(worst.Epoch, worst.Seq)
		if count {
			b.limits.Reapply(limits.Intent{
				ID: in.id, Scope: ScopeOf(&worst),
				Tokens: in.tokens, Cost: in.cost, At: time.UnixMilli(worst.StartedAt + worst.QueueMS), Retry: worst.Attempt > 1,
			})
		}
	case journal.KindSettle, journal.KindUnknown:
		rec, err := receipt.Parse(r.Data)
		if err != nil {
			return fmt.Errorf("record %d: %w", r.Seq, err)
		}
		b.idempotencyKeys.Finish(&rec)
		id := attemptID{string(rec.Request), rec.Attempt}
		o := found.intents[id]
		delete(found.intents, id)
		delete(found.between, id.request)
		switch {
		case o == nil:
		case !rec.Final && o.line.Final: // else the request has ended already; see bookLate
			o.line = rec
			found.between[id.request] = o
			if uncertain(&rec) { // its reservation was open up to the end of the request, so a checkpoint may have it
				b.limits.SettleUncertainID(o.reservation, rec.Usage.Total(), rec.Cost)
				o.line.Usage, o.line.Cost, o.line.Unknown, o.line.UpperBound, o.line.Estimated = bulkhead.Usage{}, 0, false, 0, false // booked already
			}
		case !count:
		case uncertain(&rec):
			b.limits.SettleUncertainID(o.reservation, rec.Usage.Total(), rec.Cost)
		default:
			b.limits.SettleID(o.reservation, rec.Usage.Total(), rec.Cost)
		}
	case journal.KindRefuse:
		return b.recountEnd(r, count, found)
	}
	return nil
}

// recountEnd applies a KindRefuse record. If the record ended a request between two
// attempts (see resolve), its reservation is released. Other refused requests have no
// reservation.
func (b *Accountant) recountEnd(r journal.Record, count bool, found *unfinished) error {
	if len(found.between) == 0 {
		return nil
	}
	rec, err := receipt.Parse(r.Data)
	if err != nil {
		return fmt.Errorf("record %d: %w", r.Seq, err)
	}
	o := found.between[string(rec.Request)]
	if o == nil || rec.Attempt == 0 {
		return nil
	}
	delete(found.between, string(rec.Request))
	b.idempotencyKeys.Finish(&rec)
	if count {
		b.limits.SettleID(o.reservation, 0, 0)
	}
	return nil
}

// resolve books a final receipt for every unfinished request. An attempt without an
// outcome is booked as unknown, and its whole reservation counts as used. A request
// between two attempts is booked as failed, and its reservation is released.
func (b *Accountant) resolve(ctx context.Context, found *unfinished) error {
	var last journal.Pending
	for _, o := range inOrder(found.intents) {
		b.limits.SettleUncertainID(o.reservation, 0, 0)
		o.line.Status = http.StatusBadGateway
		o.line.LatencyMS = max(time.Now().UnixMilli()-o.line.StartedAt, 0)
		p, err := b.append(journal.KindUnknown, journal.Replicated, &o.line, o.details)
		if err != nil {
			return err
		}
		last = p
		b.cfg.Log.Warn("outcome unknown after a crash", zap.String("request_id", string(o.line.Request)), zap.Int("attempt", o.line.Attempt))
	}
	for _, request := range slices.Sorted(maps.Keys(found.between)) {
		o := found.between[request]
		b.limits.SettleID(o.reservation, 0, 0)
		o.line.Final = true
		p, err := b.append(journal.KindRefuse, journal.Replicated, &o.line, o.details)
		if err != nil {
			return err
		}
		last = p
	}
	if last.Seq == 0 {
		return nil
	}
	return b.wait(ctx, last)
}

// inOrder returns the intents in the order of their records.
func inOrder(m map[attemptID]*openIntent) []*openIntent {
	return slices.SortedFunc(maps.Values(m), func(x, y *openIntent) int { return cmp.Compare(x.line.Seq, y.line.Seq) })
}

// checkpointLoop writes a checkpoint whenever one is due, until Close.
// Where copies are kept, it also books the tails that other nodes send (see bookTails).
// It drops what has expired, and then builds the logbook anew: Badger keeps deleted entries in its files.
func (b *Accountant) checkpointLoop() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var looked time.Time
	for {
		select {
		case <-b.closing:
			return
		case <-tick.C:
		}
		if b.copies != nil {
			b.bookTails()
		}
		if time.Since(looked) > expireEvery {
			looked = time.Now()
			if err := b.expire(looked); err != nil {
				b.cfg.Log.Warn("drop expired records", zap.Error(err))
			}
		}
		if e := b.expiry.Load(); e != nil && e.seq < b.journal.Oldest() {
			b.expiry.Store(nil)
			b.view.rebuild()
		}
		if !b.checkpointDue() {
			continue
		}
		if err := b.checkpoint(journal.Replicated); err != nil {
			b.cfg.Log.Warn("write checkpoint", zap.Error(err))
		}
	}
}

// checkpointDue reports whether checkpointEvery records have followed the last checkpoint, or whether
// recovery needs more than Config.ReplayBytes and a checkpoint would release a segment. The journal
// drops nothing that recovery needs, so without the latter a small quota would fill up for good.
func (b *Accountant) checkpointDue() bool {
	at, oldest := b.saver.last()
	first, _ := b.journal.SegmentOf(b.intents.oldest(b.LastSeq()))
	releases := first > max(oldest, 1)
	return b.LastSeq() >= at+checkpointEvery || releases && b.cfg.ReplayBytes > 0 && b.journal.BytesAfter(oldest) > b.cfg.ReplayBytes
}

// checkpoint saves the counters of the limits in a file, and appends a note about the
// file to the journal, with the given level.
//
// The order of the steps makes recovery exact. First comes the position in the journal;
// then, while nothing can be settled, the oldest open intent and the snapshot. The
// snapshot may include records beyond the position: replay skips them by reservation
// id. Intents before the oldest open one were settled before the snapshot. Every
// settlement in the snapshot has its record before the note, so a crash cannot lose the
// record and keep the snapshot.
//
// Where copies are kept, the snapshot is also written to the journal, before the note:
// a node that takes over does not have the file. The previous checkpoint is deleted
// only after the note is Replicated.
func (b *Accountant) checkpoint(level journal.Durability) error {
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	if err := b.check(b.journal.Sync(ctx)); err != nil {
		return fmt.Errorf("sync journal: %w", err)
	}
	at := b.LastSeq()
	b.settling.Lock()
	oldest, snapshot := b.intents.oldest(at+1), b.limits.Snapshot()
	b.settling.Unlock()
	note, file, err := b.saver.save(at, oldest, snapshot)
	if err != nil {
		return err
	}
	if b.copies != nil {
		if err = b.saver.share(b.journal, at, file); err == nil {
			_, err = b.journal.Append(journal.KindEpochHistory, journal.Written, func(dst []byte, _ uint64) []byte { return b.past.append(dst) })
		}
	}
	if err == nil {
		err = b.writeIdempotencyRecords(b.idempotencyKeys.Records()...)
	}
	if err == nil {
		err = b.noteHeld()
	}
	var p journal.Pending
	if err == nil {
		p, err = b.journal.Append(journal.KindCheckpoint, level, func(dst []byte, _ uint64) []byte { return append(dst, note...) })
	}
	if err == nil {
		err = p.Wait(ctx)
	}
	if err = b.check(err); err != nil {
		return fmt.Errorf("note checkpoint: %w", err)
	}
	if !p.Reached(journal.Replicated) {
		return nil
	}
	b.saver.noted(at, oldest)
	return b.retain()
}

// shareCheckpoint writes a new checkpoint if copies are kept but the newest checkpoint
// exists only as a file. Such a checkpoint is from a time without copies.
func (b *Accountant) shareCheckpoint() {
	if b.copies == nil || b.journal.LastCheckpoint() == 0 || b.saver.shared(b.journal) {
		return
	}
	if err := b.checkpoint(journal.Replicated); err != nil {
		b.cfg.Log.Warn("put the checkpoint into the journal", zap.Error(err))
	}
}
