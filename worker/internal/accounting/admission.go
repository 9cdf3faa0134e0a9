package accounting

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Attempt describes one try at sending a request to a provider, before it is made. The embedded Receipt holds the
// fields of the attempt's usage receipt that are known in advance.
type Attempt struct {
	receipt.Receipt
	Details     receipt.Details       // stored with the final receipt
	Prices      control.PriceSchedule // prices at the start of the request; empty if it is unpriced
	Currency    string
	PriceBook   string
	Started     time.Time           // arrival of the request, with a monotonic clock reading
	Idempotency *idempotency.Record // nil if the request has no idempotency key
}

// Plan describes an upstream attempt and the tokens and cost to reserve for it against the limits.
type Plan struct {
	Attempt Attempt
	Limits  limits.Request
}

// Admission is a request that the rate limits and budgets have allowed to run. It is not safe for concurrent use, and
// must be ended with Settle.
type Admission struct {
	accountant     *Accountant
	currentAttempt Attempt
	reservation    *limits.Reservation
	// Functions that Settle calls to close the limit reservations of this request's failed attempts for which the
	// provider may have charged.
	deferredReservationReleases []func()
	pendingAttemptRecord        journal.Pending // handle of the newest journal record that announces an upstream attempt
	settled                     atomic.Bool
}

// Result describes how an attempt ended.
type Result struct {
	Outcome   bulkhead.Outcome
	Code      bulkhead.Code   // error code if the attempt was not served
	Status    int             // HTTP status sent to the client
	Reason    string          // see receipt.Details.Reason
	Usage     *bulkhead.Usage // charged in full, even if it exceeds the reservation
	Tier      string          // service tier that the provider used; empty for the standard tier
	Estimated bool            // part of Usage is an estimate that the provider did not report
	Suspect   bool            // part of the provider's usage report was implausible
	Unknown   bool            // the provider's charge is unknown, so the whole reservation counts as used
	FirstByte time.Duration   // time from arrival to the first byte of the response
	Clamped   int64           // max output tokens imposed by the gateway; 0 if none
	// Request fields changed for the provider; if not empty, replaces the Plan's receipt.Details.Changed.
	Changed string
	// Counts of masked sensitive values; if not empty, replaces the Plan's receipt.Receipt.Masked.
	Masked        string
	ProviderError string                // see receipt.Details.ProviderError
	ResponseHash  string                // see receipt.Receipt.ResponseHash
	Content       *Content              // texts for the request log; nil if content is not logged
	Response      *idempotency.Response // response to store for idempotent replay, or nil
}

// Settlement is the final charge for a request.
type Settlement struct {
	Cost     bulkhead.Money
	Unpriced bool // no price is known, so Cost is 0
	Overrun  bool // the usage exceeded the amount reserved against a limit
}

// Admit waits in the fair queue until the limits allow the request. It then reserves the request's usage and
// durably writes an intent, which is the journal record that announces an upstream attempt. It calls plan on every
// try, possibly from another goroutine, so plan must be fast.
//
// The error is a *bulkhead.Error or that of ctx. After an error, nothing may be sent upstream, and
// IsSettled reports whether the request already has its receipt.
func (a *Accountant) Admit(ctx context.Context, ticket queue.Ticket, plan func() Plan) (*Admission, error) {
	if err := a.journal.Health(); err != nil {
		return nil, ErrJournalUnavailable.WithCause(a.signalIfJournalFailed(err))
	}

	adm := &Admission{accountant: a}
	var wait limits.Wait // the most recent reason for waiting
	var currency string
	err := a.queue.Enter(ctx, ticket, func() queue.Decision {
		p := plan()
		verdict := a.limiter.Reserve(p.Limits)
		switch {
		case verdict.Refusal != nil:
			return queue.Decision{Outcome: queue.Refuse, Err: verdict.Refusal}
		case verdict.Reservation == nil:
			wait, currency = verdict.Wait, p.Attempt.Currency
			return queue.Decision{
				Outcome: queue.Wait, Resource: queueResource(wait.Bucket), BlocksAll: wait.BlocksAll, After: wait.After,
			}
		}
		if err := adm.start(p.Attempt, verdict.Reservation); err != nil {
			return queue.Decision{Outcome: queue.Refuse, Err: ErrJournalUnavailable.WithCause(err)}
		}
		return queue.Decision{Outcome: queue.Admit}
	})
	if err != nil {
		return nil, a.annotateQueueError(wait, currency, err)
	}
	return adm, adm.waitUntilAttemptRecordDurable(ctx)
}

// annotateQueueError adds the limit that the request was waiting for to a queue_timeout or queue_full
// error. It returns other errors unchanged.
func (a *Accountant) annotateQueueError(w limits.Wait, currency string, err error) error {
	var queueErr *bulkhead.Error
	if w.Kind == 0 || !errors.As(err, &queueErr) {
		return err
	}
	if queueErr.Code != bulkhead.CodeQueueTimeout && queueErr.Code != bulkhead.CodeQueueFull {
		return err
	}
	annotated := *queueErr
	annotated.Limit = w.HeaderValue(a.cfg.Tenant, 0, 0)
	annotated.Message += " Running requests have reserved the " + w.Describe(a.cfg.Tenant, currency) + "."
	return &annotated
}

// start writes the journal record that announces the request's first upstream attempt. If that fails, it cancels
// the reservation.
func (adm *Admission) start(attempt Attempt, reservation *limits.Reservation) error {
	adm.currentAttempt, adm.reservation = attempt, reservation
	adm.currentAttempt.Attempt = 1
	adm.currentAttempt.QueueMS = time.Since(attempt.Started).Milliseconds()

	var err error
	if attempt.Idempotency != nil {
		err = adm.accountant.writeIdempotencyRecords(attempt.Idempotency)
	}
	if err == nil {
		err = adm.writeAttemptRecord(journal.KindIntent)
	}
	if err != nil {
		adm.cancelReservation()
		return err
	}
	return nil
}

// cancelReservation releases the reservation of a request whose intent could not be written.
func (adm *Admission) cancelReservation() {
	adm.accountant.unfinishedAttempts.remove(adm.reservation.ID)
	adm.accountant.limiter.Cancel(adm.reservation)
}

// writeAttemptRecord appends the journal record that announces the current upstream attempt (KindIntent) or raises its
// reserved tokens (KindExtend). The record holds the reserved amounts, and the receipt to use if a crash leaves the
// attempt's outcome unknown.
func (adm *Admission) writeAttemptRecord(kind journal.Kind) error {
	tokens, cost := adm.accountant.limiter.Reserved(adm.reservation)
	fallback := adm.unknownOutcomeReceipt(cost)

	level := journal.Synced
	switch {
	case kind == journal.KindExtend:
		level = journal.Written // do not stall the stream: the provider has already generated the tokens
	case adm.reservation.Counted || adm.currentAttempt.Idempotency != nil || adm.accountant.isDedicatedTier.Load():
		// Limits are exact only if a worker that was replaced in a failover cannot start upstream attempts. Waiting
		// for the replicas ensures that, because they reject such a worker's records. It also lets idempotency keys
		// survive a failover.
		level = journal.Replicated
		fallback.Status = statusAttemptAwaitsReplication
	}

	p, err := adm.accountant.journal.AppendWithDetails(adm.currentAttempt.Details.Encode(), kind, level,
		func(dst []byte, seq uint64) []byte {
			fallback.Seq = seq
			adm.accountant.unfinishedAttempts.add(adm.reservation.ID, seq)
			return appendIntent(dst, intent{reservationID: adm.reservation.ID, tokens: tokens, cost: cost}, &fallback)
		})
	adm.pendingAttemptRecord = p
	return adm.accountant.signalIfJournalFailed(err)
}

// unknownOutcomeReceipt returns the receipt to record if the process crashes before the current upstream attempt has
// ended. reservedCost becomes the upper bound of its cost.
func (adm *Admission) unknownOutcomeReceipt(reservedCost bulkhead.Money) receipt.Receipt {
	r := adm.currentAttempt.Receipt
	r.Epoch = adm.accountant.epoch
	r.Final = true
	r.Outcome = bulkhead.Failed
	r.Unknown = true
	r.Code = "outcome_unknown"
	r.Status = http.StatusBadGateway
	r.SettledAt = r.StartedAt
	r.UpperBound = reservedCost
	r.Unpriced = len(adm.currentAttempt.Prices) == 0
	r.Currency = adm.currentAttempt.Currency
	r.PriceBook = adm.currentAttempt.PriceBook
	r.Salt = cmp.Or(r.Salt, placeholderSalt)
	r.Sanitize()
	return r
}

// waitUntilAttemptRecordDurable waits until the journal record that announces the current upstream attempt is durable.
// If that fails or ctx has ended, it ends the request with a final receipt and returns an alreadySettledError.
func (adm *Admission) waitUntilAttemptRecordDurable(ctx context.Context) error {
	waitCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), durabilityTimeout)
	defer cancel()
	err := adm.accountant.waitDurable(waitCtx, adm.pendingAttemptRecord)
	if err == nil && ctx.Err() == nil {
		return nil
	}

	res := canceledResult(ctx)
	if err != nil {
		clientErr := ClientError(err)
		res = Result{Outcome: bulkhead.Failed, Code: clientErr.Code, Status: clientErr.Status()}
	}
	_, settleErr := adm.Settle(waitCtx, res)
	if err == nil {
		err = settleErr
	}
	if err != nil {
		return &alreadySettledError{ClientError(err)}
	}
	return &alreadySettledError{context.Cause(ctx)}
}

// canceledResult returns the result of a request whose context ended before anything was sent. The
// context's cause tells whether the credential became invalid or the client disconnected.
func canceledResult(ctx context.Context) Result {
	var e *bulkhead.Error
	if errors.As(context.Cause(ctx), &e) && e.Kind == bulkhead.Unauthenticated {
		return Result{Outcome: bulkhead.RefusedAuth, Code: e.Code, Status: e.Status()}
	}
	return Result{Outcome: bulkhead.Canceled, Code: bulkhead.CodeClientDisconnected, Status: 499}
}

// alreadySettledError wraps an error after which the request already has its final receipt.
type alreadySettledError struct{ error }

func (e *alreadySettledError) Unwrap() error { return e.error }

// IsSettled reports whether the request that failed with err already has its final receipt. If not, the
// caller must write one with RecordRefusal.
func IsSettled(err error) bool {
	var s *alreadySettledError
	return errors.As(err, &s)
}

// Bounded reports whether a token limit or budget applies. If so, the provider must not be allowed to
// generate more than MaxOutput tokens.
func (adm *Admission) Bounded() bool { return adm.reservation.Bounded }

// ReservedOutput returns the number of reserved output tokens, summed over all choices.
func (adm *Admission) ReservedOutput() int64 { return adm.reservation.Output }

// MaxOutput returns the most output tokens that the limits had room for at admission, summed over all choices (the n
// alternative completions of a request).
func (adm *Admission) MaxOutput() int64 { return adm.reservation.MaxOutput }

// EnsureOutput makes sure that the tokens reserved against the limits cover the output tokens that the stream has
// generated so far, and reserves more if necessary. If only the reservations of other requests are in the way, it
// waits up to reservationIncreaseTimeout for them, ahead of all requests that are not admitted yet. If it returns
// false, the caller must end the stream.
func (adm *Admission) EnsureOutput(ctx context.Context, output int64) bool {
	if adm.TryExtend(output) {
		return true
	}

	more := output - adm.reservation.Output
	ticket := queue.Ticket{
		Key: string(adm.currentAttempt.Request), Priority: math.MaxInt32, Deadline: time.Now().Add(reservationIncreaseTimeout),
		Resources: adm.accountant.QueueResources(ScopeOf(&adm.currentAttempt.Receipt)),
	}
	return adm.accountant.queue.Enter(ctx, ticket, func() queue.Decision {
		if adm.TryExtend(output) {
			return queue.Decision{Outcome: queue.Admit}
		}
		if in, blocked := adm.accountant.limiter.BlockedByOthers(adm.reservation, more); blocked {
			return queue.Decision{Outcome: queue.Wait, Resource: queueResource(in), BlocksAll: true, After: time.Second}
		}
		return queue.Decision{Outcome: queue.Refuse, Err: ErrLimitExceeded}
	}) == nil
}

// TryExtend is like EnsureOutput, but does not wait.
func (adm *Admission) TryExtend(output int64) bool {
	need := output - adm.reservation.Output
	switch {
	case need <= 0:
		return true
	case !adm.reservation.Bounded:
		adm.reservation.Output = output
		return true
	}

	adm.accountant.settleMu.RLock()
	defer adm.accountant.settleMu.RUnlock()
	more := max(need, reservationIncrementTokens)
	now := time.Now()
	if !adm.accountant.limiter.Extend(adm.reservation, more, now) {
		more = need
		if !adm.accountant.limiter.Extend(adm.reservation, more, now) {
			return false
		}
	}

	// After a crash, the additional tokens would not be counted unless the journal has them, so the stream ends if
	// the record cannot be written.
	if err := adm.writeAttemptRecord(journal.KindExtend); err != nil {
		return false
	}
	adm.reservation.Output += more
	return true
}

const (
	// reservationIncrementTokens is the preferred number of tokens by which the reservation of a running stream is raised.
	// Each extension writes a journal record.
	reservationIncrementTokens = 512
	// reservationIncreaseTimeout is how long a stream may pause to wait for the limits to allow more output tokens,
	// before it is ended.
	reservationIncreaseTimeout = 5 * time.Second
)

// ErrLimitExceeded means that the limits have no room for another attempt.
var ErrLimitExceeded = errors.New("the limits have no room for another attempt")

// NextAttempt records res as the result of the current attempt and starts the attempt in p. The new
// attempt takes over the reservation. If the provider may have charged for the current attempt, the new
// one gets an additional reservation for p.Limits instead.
//
// After ErrLimitExceeded nothing has changed. The other errors are ErrJournalUnavailable,
// ErrReplicationTimeout and that of ctx. After any error, nothing may be sent upstream, and the
// admission must still be settled.
func (adm *Admission) NextAttempt(ctx context.Context, p Plan, res Result) error {
	// No new attempt may start, but the current one can still get its receipt.
	if err := adm.accountant.journal.Health(); err != nil {
		return ErrJournalUnavailable.WithCause(adm.accountant.signalIfJournalFailed(err))
	}

	failed := adm.buildReceipt(res)
	failed.Final = false
	if isChargeUncertain(failed) {
		p.Limits.Retry = true
		next := adm.accountant.limiter.Reserve(p.Limits).Reservation
		if next == nil {
			return ErrLimitExceeded
		}
		// Keep the old reservation open until the end, because it holds the request's concurrency slot.
		id := adm.reservation.ID
		adm.deferredReservationReleases = append(adm.deferredReservationReleases, func() {
			adm.accountant.limiter.SettleUncertainID(id, failed.Usage.Total(), failed.Cost)
			adm.accountant.unfinishedAttempts.remove(id)
		})
		adm.reservation = next
	}
	if _, err := adm.accountant.appendReceipt(settlementKind(failed), journal.Written, failed, nil); err != nil {
		return ErrJournalUnavailable.WithCause(err)
	}

	previous := adm.currentAttempt
	previous.Details.AddFailedAttempt(failed, res.ProviderError)
	adm.currentAttempt = p.Attempt
	adm.currentAttempt.Attempt = previous.Attempt + 1
	adm.currentAttempt.QueueMS = previous.QueueMS
	adm.currentAttempt.Details.FailedAttempts = previous.Details.FailedAttempts
	if err := adm.writeAttemptRecord(journal.KindIntent); err != nil {
		return ErrJournalUnavailable.WithCause(err)
	}

	wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), durabilityTimeout)
	defer cancel()
	if err := adm.accountant.waitDurable(wait, adm.pendingAttemptRecord); err != nil {
		return ClientError(err)
	}
	return ctx.Err()
}

// QueueResources returns the value of queue.Ticket.Resources for a request with the given scope (project,
// environment, account and key). It has one entry for each set of limit counters that can make the request wait.
func (a *Accountant) QueueResources(scope limits.Scope) []queue.Resource {
	buckets := a.limiter.Buckets(scope)
	out := make([]queue.Resource, len(buckets))
	for i, id := range buckets {
		out[i] = queueResource(id)
	}
	return out
}

// ScopeOf returns the project, environment, service account and API key of the request with the receipt r, which
// determine the limits that apply to the request.
func ScopeOf(r *receipt.Receipt) limits.Scope {
	return limits.Scope{Project: r.Project, Env: r.Env, Account: r.Account, Key: r.Key}
}

func queueResource(s limits.BucketID) queue.Resource {
	return queue.Resource{Level: uint8(s.Level), Project: s.Project, Name: s.Name}
}

// placeholderSalt makes a receipt valid before it has its own salt. appendReceipt replaces it.
const placeholderSalt = "00000000000000000000000000000000"
