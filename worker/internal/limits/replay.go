package limits

import (
	"maps"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Intent is a reservation of tokens and cost, as written to the journal before the request is sent to a provider.
type Intent struct {
	ID uint64 // Reservation.ID
	Scope
	Tokens int64 // reserved input and output tokens
	Cost   bulkhead.Money
	Retry  bool
	At     time.Time
}

// NewID returns an unused reservation ID, for use with Reapply.
func (l *Limiter) NewID() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nextReservationID++
	return l.nextReservationID - 1
}

// Reapply recreates a reservation from the journal during recovery, without checking any limit. It uses the
// windows at in.At, or the current windows if they are later. A reservation that the restored snapshot
// already counts is not counted again. If that reservation is unsettled and smaller than the journal's, it
// is extended to match.
func (l *Limiter) Reapply(in Intent) {
	in.Tokens, in.Cost = min(max(0, in.Tokens), 2*maxRequestTokens), max(0, in.Cost)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceClock(in.At)
	if r := l.openReservations[in.ID]; r != nil {
		l.extendTo(r, in.Tokens, in.Cost)
		return
	}
	if in.ID < l.firstReservationIDAfterSnapshot {
		return
	}
	l.nextReservationID = max(l.nextReservationID, in.ID+1)
	r := &Reservation{
		ID: in.ID, Cost: in.Cost, tokens: in.Tokens, cost: in.Cost,
		request: Request{Scope: in.Scope, Retry: in.Retry},
	}
	l.addReservation(r, l.bucketsFor(in.Scope))
}

// extendTo extends the open reservation r to at least tokens and cost, without checking any limit.
func (l *Limiter) extendTo(r *Reservation, tokens int64, cost bulkhead.Money) {
	moreTokens, moreCost := max(0, tokens-r.tokens), max(0, cost-r.cost)
	if moreTokens == 0 && moreCost == 0 {
		return
	}
	for i := range r.bucketReservations {
		s := &r.bucketReservations[i]
		s.bucket.minuteWindow.expire(l.clockNanos)
		s.extend(l.clockNanos, moreTokens, int64(moreCost))
	}
	r.tokens += moreTokens
	r.cost = r.cost.Plus(moreCost)
}

// SettleID is like Settle for the reservation with the given ID. It reports whether that was open.
func (l *Limiter) SettleID(id uint64, tokens int64, cost bulkhead.Money) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.openReservations[id]
	if r != nil {
		l.settle(r, tokens, cost)
	}
	return r != nil
}

// SettleUncertainID ends the reservation with the given ID for a provider call whose real usage is not known. It
// counts the whole reservation as used, or tokens and cost if they are higher. It reports whether the reservation
// was still open.
func (l *Limiter) SettleUncertainID(id uint64, tokens int64, cost bulkhead.Money) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.openReservations[id]
	if r != nil {
		l.settle(r, max(tokens, r.tokens), max(cost, r.cost))
	}
	return r != nil
}

// CancelID is like Cancel for the reservation with the given ID. It reports whether that was open.
func (l *Limiter) CancelID(id uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.openReservations[id]
	if r != nil {
		l.cancel(r)
	}
	return r != nil
}

// OpenIDs returns the IDs of all unsettled reservations in ascending order. After crash recovery, the caller must
// cancel those that were never written to the journal, because their requests were never sent.
func (l *Limiter) OpenIDs() []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.openReservations))
}
