package accounting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// Settle ends the request: it writes the receipt and returns the unused part of the
// reservation to the limits. When Settle returns without an error, the receipt is
// durable, and Replicated where copies are kept. Unrecorded turns an error into the
// answer to the client. A second call changes nothing and returns ErrSettled.
func (e *Admission) Settle(ctx context.Context, res Result) (*Settlement, error) {
	if e.settled.Swap(true) {
		return nil, ErrSettled
	}
	r := e.receipt(res)
	r.Final = true
	e.line.Details.Reason = res.Reason
	e.line.Details.Changed = cmp.Or(res.Changed, e.line.Details.Changed)
	r.Masked = cmp.Or(res.Masked, r.Masked)
	if res.Content != nil {
		e.line.Details.ContentSeq = e.b.log(e.line.Receipt.Request, res.Content)
		e.line.Details.ContentDropped = e.line.Details.ContentSeq == 0
	}
	if res.Response != nil {
		e.b.storeResponse(e.line.Idempotency, res.Response)
	}
	p, err := e.close(r)
	e.b.queue.Notify()
	if err != nil {
		return nil, fmt.Errorf("append receipt: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := e.b.wait(ctx, p); err != nil {
		return nil, err
	}
	return &Settlement{Cost: r.Cost, Unpriced: r.Unpriced, Overrun: e.line.Details.Overrun}, nil
}

// close settles the reservation and appends the receipt r. If the record cannot be
// written, the intent stays open, and the next Begin books it as unknown.
func (e *Admission) close(r *receipt.Receipt) (journal.Pending, error) {
	e.b.settling.RLock()
	defer e.b.settling.RUnlock()
	kind := journal.KindSettle
	if r.Unknown {
		kind = journal.KindUnknown
	}
	reserved, reservedCost := e.b.limits.Reserved(e.held)
	tokens, cost := r.Usage.Total(), r.Cost
	if uncertain(r) {
		tokens, cost = max(tokens, reserved), max(cost, reservedCost)
	}
	if e.b.limits.Settle(e.held, tokens, cost) && e.held.Bounded {
		e.line.Details.Overrun = true
		e.b.cfg.Log.Warn("the provider charged more than was reserved", zap.String("request_id", string(r.Request)),
			zap.String("provider", r.Provider), zap.String("model", r.UpstreamModel), zap.Int64("tokens", tokens), zap.Int64("reserved", reserved),
			zap.Stringer("cost", cost), zap.Stringer("reserved_cost", reservedCost))
	}
	e.b.places.note(r.Day, r.Key, e.line.Details.Client)
	p, err := e.b.append(kind, journal.Replicated, r, e.line.Details.Encode())
	if err == nil {
		e.b.intents.remove(e.held.ID)
	}
	for _, settle := range e.lost {
		settle()
	}
	return p, err
}

// uncertain reports whether the provider may have charged more than r says. That is so
// if the outcome is unknown, or if the answer broke off before the provider reported
// its usage. The bill then has the estimate. The limits count at least the whole
// reservation, because a ceiling must hold whatever the provider charged.
func uncertain(r *receipt.Receipt) bool {
	return r.Unknown || r.Estimated && r.Outcome != bulkhead.Served
}

// ErrSettled means that Settle was called before.
var ErrSettled = errors.New("entry is settled already")

// receipt returns the receipt of the present attempt, which ended with res.
func (e *Admission) receipt(res Result) *receipt.Receipt {
	r := e.line.Receipt
	r.Outcome, r.Code, r.Status = res.Outcome, string(res.Code), res.Status
	r.Estimated, r.Suspect, r.Unknown = res.Estimated, res.Suspect, res.Unknown
	r.LatencyMS, r.FirstMS = time.Since(e.line.Started).Milliseconds(), res.FirstByte.Milliseconds()
	r.Clamped, r.ResponseHash = res.Clamped, res.ResponseHash
	r.Currency, r.PriceBook = e.line.Currency, e.line.PriceBook
	if res.Unknown {
		_, r.UpperBound = e.b.limits.Reserved(e.held)
		r.Unpriced = len(e.line.Prices) == 0
		return &r
	}
	if res.Usage != nil {
		var sound bool
		r.Usage, sound = res.Usage.Sanitized() // the ledger takes no other
		r.Suspect = r.Suspect || !sound
		price := e.line.Prices.Lookup(res.Tier, r.Usage.InputTokens())
		r.Unpriced = price == nil && r.Usage != (bulkhead.Usage{})
		if price != nil {
			r.Cost, r.PriceBook = price.Cost(r.Usage), cmp.Or(price.PriceBook, r.PriceBook)
		}
	}
	return &r
}
