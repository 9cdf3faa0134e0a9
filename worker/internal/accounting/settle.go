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

// Settle ends the request: it writes the final receipt and releases the unused part of the reservation. On
// success, the receipt is synced and, if the journal has replicas, replicated. ClientError converts an
// error for the client. A second call has no effect and returns ErrSettled.
func (adm *Admission) Settle(ctx context.Context, res Result) (*Settlement, error) {
	if adm.settled.Swap(true) {
		return nil, ErrSettled
	}

	r := adm.buildReceipt(res)
	r.Final = true
	adm.currentAttempt.Details.Reason = res.Reason
	adm.currentAttempt.Details.ProviderError = res.ProviderError
	adm.currentAttempt.Details.Changed = cmp.Or(res.Changed, adm.currentAttempt.Details.Changed)
	r.Masked = cmp.Or(res.Masked, r.Masked)
	if res.Content != nil {
		adm.currentAttempt.Details.ContentSeq = adm.accountant.logPromptAndResponse(adm.currentAttempt.Request, res.Content)
		adm.currentAttempt.Details.ContentDropped = adm.currentAttempt.Details.ContentSeq == 0
	}
	if res.Response != nil {
		adm.accountant.storeResponse(adm.currentAttempt.Idempotency, res.Response)
	}

	p, err := adm.settleReservation(r)
	adm.accountant.queue.Notify()
	if err != nil {
		return nil, fmt.Errorf("append receipt: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, durabilityTimeout)
	defer cancel()
	if err := adm.accountant.waitDurable(ctx, p); err != nil {
		return nil, err
	}
	return &Settlement{Cost: r.Cost, Unpriced: r.Unpriced, Overrun: adm.currentAttempt.Details.Overrun}, nil
}

// settleReservation replaces the reserved amounts in the limit counters by the actual usage, and appends the
// receipt r to the journal. If the receipt cannot be written, the next worker process records an unknown outcome
// for the attempt.
func (adm *Admission) settleReservation(r *receipt.Receipt) (journal.Pending, error) {
	adm.accountant.settleMu.RLock()
	defer adm.accountant.settleMu.RUnlock()

	reserved, reservedCost := adm.accountant.limiter.Reserved(adm.reservation)
	tokens, cost := r.Usage.Total(), r.Cost
	if isChargeUncertain(r) {
		tokens, cost = max(tokens, reserved), max(cost, reservedCost)
	}
	overrun := adm.accountant.limiter.Settle(adm.reservation, tokens, cost)
	if overrun && adm.reservation.Bounded {
		adm.currentAttempt.Details.Overrun = true
		adm.accountant.cfg.Log.Warn("the provider charged more than was reserved",
			zap.String("request_id", string(r.Request)), zap.String("provider", r.Provider), zap.String("model", r.UpstreamModel),
			zap.Int64("tokens", tokens), zap.Int64("reserved", reserved),
			zap.Stringer("cost", cost), zap.Stringer("reserved_cost", reservedCost))
	}
	adm.accountant.clientNetworks.record(r.Day, r.Key, adm.currentAttempt.Details.Client)

	p, err := adm.accountant.appendReceipt(settlementKind(r), journal.Replicated, r, adm.currentAttempt.Details.Encode())
	if err == nil {
		adm.accountant.unfinishedAttempts.remove(adm.reservation.ID)
	}
	for _, settle := range adm.deferredReservationReleases {
		settle()
	}
	return p, err
}

// settlementKind returns the kind of the journal record for the receipt of an attempt.
func settlementKind(r *receipt.Receipt) journal.Kind {
	if r.Unknown {
		return journal.KindUnknown
	}
	return journal.KindSettle
}

// isChargeUncertain reports whether the provider may have charged more than r shows. That is the case if the
// outcome is unknown, or if the response was interrupted before the provider reported its usage. The bill
// then uses the estimate, but the limits count at least the whole reservation, so that they hold
// regardless of the real charge.
func isChargeUncertain(r *receipt.Receipt) bool {
	interrupted := r.Estimated && r.Outcome != bulkhead.Served
	return r.Unknown || interrupted
}

// ErrSettled means that Settle has already been called.
var ErrSettled = errors.New("the request is already settled")

// buildReceipt returns the receipt of the current attempt, which ended with res.
func (adm *Admission) buildReceipt(res Result) *receipt.Receipt {
	r := adm.currentAttempt.Receipt
	r.Outcome = res.Outcome
	r.Code = string(res.Code)
	r.Status = res.Status
	r.Estimated = res.Estimated
	r.Suspect = res.Suspect
	r.Unknown = res.Unknown
	r.LatencyMS = time.Since(adm.currentAttempt.Started).Milliseconds()
	r.FirstMS = res.FirstByte.Milliseconds()
	r.Clamped = res.Clamped
	r.ResponseHash = res.ResponseHash
	r.Currency = adm.currentAttempt.Currency
	r.PriceBook = adm.currentAttempt.PriceBook

	switch {
	case res.Unknown:
		_, r.UpperBound = adm.accountant.limiter.Reserved(adm.reservation)
		r.Unpriced = len(adm.currentAttempt.Prices) == 0
	case res.Usage != nil:
		usage, plausible := res.Usage.Sanitized() // a receipt with implausible usage would be invalid
		r.Usage = usage
		r.Suspect = r.Suspect || !plausible
		price := adm.currentAttempt.Prices.Lookup(res.Tier, usage.InputTokens())
		r.Unpriced = price == nil && usage != (bulkhead.Usage{})
		if price != nil {
			r.Cost = price.Cost(usage)
			r.PriceBook = cmp.Or(price.PriceBook, r.PriceBook)
		}
	}
	return &r
}
