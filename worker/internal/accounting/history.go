package accounting

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
)

// RecordSimulated admits and settles a simulated request that arrived at p.Limits.Now and ended with res after
// latency. It writes the same records as Admit and Settle, but does not wait for them; see Sync. If a limit
// refuses the request, it returns that *bulkhead.Error, and the caller must record the refusal.
//
// It ignores a request that is not later than every time that the limits have seen. A history can therefore only be
// continued: sending it twice charges it once, and it never counts against the budget of a later day.
func (a *Accountant) RecordSimulated(p Plan, res Result, latency time.Duration) error {
	if !p.Limits.Now.After(a.limiter.LatestTime()) {
		return nil
	}
	decision := a.limiter.Reserve(p.Limits)
	if decision.Refusal != nil {
		return decision.Refusal
	}
	if decision.Reservation == nil {
		return nil // Only a rate limit or a real request could be in the way, and a past request cannot wait.
	}

	adm := &Admission{accountant: a, currentAttempt: p.Attempt, reservation: decision.Reservation}
	adm.currentAttempt.Attempt = 1
	if err := adm.writeAttemptRecord(journal.KindIntent); err != nil {
		adm.cancelReservation()
		return err
	}

	r := adm.buildReceipt(res)
	r.Final = true
	r.LatencyMS = latency.Milliseconds()
	_, err := adm.settleReservation(r)
	return err
}

// Sync waits until all records in the journal are durable and, if the journal has replicas, replicated.
func (a *Accountant) Sync(ctx context.Context) error {
	return a.signalIfJournalFailed(a.journal.Flush(ctx, journal.Replicated))
}
