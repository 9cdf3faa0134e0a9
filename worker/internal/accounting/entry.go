package accounting

import (
	"cmp"
	"context"
	"errors"
	"math"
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

// Attempt describes an attempt before it is made.
type Attempt struct {
	receipt.Receipt
	Details     receipt.Details       // for the final receipt
	Prices      control.PriceSchedule // for the time at which the request began; empty = unpriced
	Currency    string
	PriceBook   string
	Started     time.Time           // with its monotonic reading
	Idempotency *idempotency.Record // of the request's idempotency key; nil = it has none
}

// Plan is the first attempt of a request, and what to reserve for it.
type Plan struct {
	Attempt Attempt
	Limits  limits.Request
}

// Admission is an admitted request. It is used by one goroutine and must be closed with
// Settle.
type Admission struct {
	b       *Accountant
	line    Attempt
	held    *limits.Reservation
	lost    []func()        // settle the reservations of earlier attempts for which the provider may have charged
	pending journal.Pending // of the newest intent
	settled atomic.Bool
}

// Result says how an attempt ended.
type Result struct {
	Outcome      bulkhead.Outcome
	Code         bulkhead.Code         // error code when not served
	Status       int                   // HTTP status the client got
	Reason       string                // for receipt.Details
	Usage        *bulkhead.Usage       // booked in full, also if it exceeds the reservation
	Tier         string                // service tier in which the provider served; "" = the usual one
	Estimated    bool                  // a part of Usage is the gateway's estimate, not the provider's report
	Suspect      bool                  // a part of the provider's report was not believable
	Unknown      bool                  // it is unknown what the provider charged: the whole reservation counts as used
	FirstByte    time.Duration         // from the start of the request to the first byte of the answer
	Clamped      int64                 // ceiling of output tokens that the gateway set; 0 = none
	Changed      string                // for receipt.Details; "" = as the Plan had it
	Masked       string                // as Changed
	ResponseHash string                // receipt.Receipt.AnswerHash
	Content      *Content              // for the log; nil = none
	Response     *idempotency.Response // to keep for the client's retry; nil = none, or the request has no idempotency key
}

// Settlement is what a request cost.
type Settlement struct {
	Cost     bulkhead.Money
	Unpriced bool // no price is known, so Cost is 0
	Overrun  bool // the provider charged more than was reserved for a limit
}

// Admit waits in the fair queue until the limits allow the request. Then it reserves
// what the request may use and writes a durable intent. Admit calls plan for every try,
// perhaps in another goroutine, and plan must be quick.
//
// The error is a *bulkhead.Error or that of ctx. After an error nothing may be sent.
// IsSettled then tells whether the request already has its receipt.
func (b *Accountant) Admit(ctx context.Context, ticket queue.Ticket, plan func() Plan) (*Admission, error) {
	if err := b.journal.Health(); err != nil {
		return nil, ErrJournalUnavailable.WithCause(b.check(err))
	}
	e := &Admission{b: b}
	var wait limits.Wait // the last one
	err := b.queue.Enter(ctx, ticket, func() queue.Decision {
		p := plan()
		v := b.limits.Reserve(p.Limits)
		switch {
		case v.Refusal != nil:
			return queue.Decision{Outcome: queue.Refuse, Err: v.Refusal}
		case v.Reservation == nil:
			wait = v.Wait
			return queue.Decision{Outcome: queue.Wait, Resource: queueScope(v.Wait.Bucket), BlocksAll: v.Wait.BlocksAll, After: v.Wait.After}
		}
		if err := e.open(p.Attempt, v.Reservation); err != nil {
			return queue.Decision{Outcome: queue.Refuse, Err: ErrJournalUnavailable.WithCause(err)}
		}
		return queue.Decision{Outcome: queue.Admit}
	})
	if err != nil {
		return nil, b.waitedFor(wait, err)
	}
	return e, e.durable(ctx)
}

// waitedFor adds to an error of the queue which limit the request waited for, if any.
func (b *Accountant) waitedFor(w limits.Wait, err error) error {
	var e *bulkhead.Error
	if w.Kind == 0 || !errors.As(err, &e) || e.Code != bulkhead.CodeQueueTimeout && e.Code != bulkhead.CodeQueueFull {
		return err
	}
	full := *e
	full.Limit = w.Describe(b.cfg.Tenant)
	full.Message += " Others hold what is left of the limit of " + full.Limit + "."
	return &full
}

// open writes the intent of the first attempt. If that fails, it cancels the
// reservation.
func (e *Admission) open(line Attempt, held *limits.Reservation) error {
	e.line, e.held = line, held
	e.line.Attempt = 1
	e.line.QueueMS = time.Since(line.Started).Milliseconds()
	err := error(nil)
	if line.Idempotency != nil {
		err = e.b.writeIdempotencyRecords(line.Idempotency)
	}
	if err == nil {
		err = e.intend(journal.KindIntent)
	}
	if err != nil {
		e.b.intents.remove(held.ID)
		e.b.limits.Cancel(held)
		return err
	}
	return nil
}

// intend appends a KindIntent or KindExtend record for the present attempt. The record
// holds the reservation, and the receipt to book if the outcome of the attempt stays
// unknown.
func (e *Admission) intend(kind journal.Kind) error {
	tokens, cost := e.b.limits.Reserved(e.held)
	worst := e.line.Receipt
	worst.Final, worst.Outcome, worst.Unknown, worst.Code = true, bulkhead.Failed, true, "outcome_unknown"
	worst.Status, worst.Epoch, worst.Salt = 502, e.b.epoch, cmp.Or(worst.Salt, zeroSalt)
	worst.SettledAt = worst.StartedAt
	worst.UpperBound, worst.Unpriced = cost, len(e.line.Prices) == 0
	worst.Currency, worst.PriceBook = e.line.Currency, e.line.PriceBook
	worst.Sanitize()
	level := journal.Synced
	switch {
	case kind == journal.KindExtend:
		level = journal.Written // the stream does not wait: the provider has generated the tokens already
	case e.held.Counted || e.line.Idempotency != nil || e.b.dedicated.Load():
		// A limit is exact only if a worker that was replaced cannot start attempts. It
		// cannot, because the copies confirm none of its records. And after a take-over
		// an idempotency key must be known.
		level, worst.Status = journal.Replicated, statusUnconfirmed
	}
	p, err := e.b.journal.AppendWithDetails(e.line.Details.Encode(), kind, level, func(dst []byte, seq uint64) []byte {
		worst.Seq = seq
		e.b.intents.add(e.held.ID, seq)
		return appendIntent(dst, intent{id: e.held.ID, tokens: tokens, cost: cost}, &worst)
	})
	e.pending = p
	return e.b.check(err)
}

// durable waits until the newest intent is durable. If that fails or ctx has ended, it
// settles the entry and returns a settledError. Nothing may be sent then.
func (e *Admission) durable(ctx context.Context) error {
	wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	err := e.b.wait(wait, e.pending)
	if err == nil && ctx.Err() == nil {
		return nil
	}
	res := cutShort(ctx)
	if err != nil {
		told := ClientError(err)
		res = Result{Outcome: bulkhead.Failed, Code: told.Code, Status: told.Status()}
	}
	if _, serr := e.Settle(wait, res); serr != nil && err == nil {
		err = serr
	}
	if err != nil {
		return &settledError{ClientError(err)}
	}
	return &settledError{context.Cause(ctx)}
}

// cutShort returns the result of a request that ended before anything was sent. The
// cause of ctx tells whether its key or token became invalid or the client left.
func cutShort(ctx context.Context) Result {
	var e *bulkhead.Error
	if errors.As(context.Cause(ctx), &e) && e.Kind == bulkhead.Unauthenticated {
		return Result{Outcome: bulkhead.RefusedAuth, Code: e.Code, Status: e.Status()}
	}
	return Result{Outcome: bulkhead.Canceled, Code: bulkhead.CodeClientDisconnected, Status: 499}
}

// settledError is an error of Admit after which the request already has its receipt.
type settledError struct{ error }

func (e *settledError) Unwrap() error { return e.error }

// IsSettled reports whether the request that Admit refused with err already has its
// receipt. If not, the caller books one with Refuse.
func IsSettled(err error) bool {
	var s *settledError
	return errors.As(err, &s)
}

// Bounded reports whether a limit of tokens or money applies. If so, the provider must
// not generate more output tokens than the limits leave.
func (e *Admission) Bounded() bool { return e.held.Bounded }

// ReservedOutput returns the number of output tokens that the reservation covers, over all
// answers of the request.
func (e *Admission) ReservedOutput() int64 { return e.held.Output }

// MaxOutput returns the number of output tokens that Covers could reach when the request was
// admitted, over all answers of the request.
func (e *Admission) MaxOutput() int64 { return e.held.MaxOutput }

// EnsureOutput reports whether the reservation covers output, the number of output tokens
// generated so far. If not, it extends the reservation. If only the reservations of
// others are in the way, it waits until they give something back, before everybody who
// is not admitted yet, for up to extendTimeout. If Covers returns false, the stream must
// be cut.
func (e *Admission) EnsureOutput(ctx context.Context, output int64) bool {
	if e.TryExtend(output) {
		return true
	}
	more := output - e.held.Output
	ticket := queue.Ticket{
		Key: string(e.line.Request), Priority: math.MaxInt32, Deadline: time.Now().Add(extendTimeout),
		Resources: e.b.QueueResources(ScopeOf(&e.line.Receipt)),
	}
	return e.b.queue.Enter(ctx, ticket, func() queue.Decision {
		if e.TryExtend(output) {
			return queue.Decision{Outcome: queue.Admit}
		}
		if in, blocked := e.b.limits.BlockedByOthers(e.held, more); blocked {
			return queue.Decision{Outcome: queue.Wait, Resource: queueScope(in), BlocksAll: true, After: time.Second}
		}
		return queue.Decision{Outcome: queue.Refuse, Err: ErrLimitExceeded}
	}) == nil
}

// TryExtend extends the reservation to output tokens, if it covers less and the limits leave
// enough now. It reports whether the reservation covers them.
func (e *Admission) TryExtend(output int64) bool {
	need := output - e.held.Output
	switch {
	case need <= 0:
		return true
	case !e.held.Bounded:
		e.held.Output = output
		return true
	}
	e.b.settling.RLock()
	defer e.b.settling.RUnlock()
	more := max(need, extendBy)
	if now := time.Now(); !e.b.limits.Extend(e.held, more, now) {
		if more = need; !e.b.limits.Extend(e.held, more, now) {
			return false
		}
	}
	// A crash would forget an extension that has no record. So a stream is cut if its
	// extension cannot be recorded.
	if err := e.intend(journal.KindExtend); err != nil {
		return false
	}
	e.held.Output += more
	return true
}

const (
	// extendBy is the number of tokens by which Extend extends a reservation if they are
	// left. Each extension is a record in the journal.
	extendBy = 512
	// extendTimeout is how long a stream pauses before it is cut.
	extendTimeout = 5 * time.Second
)

// ErrLimitExceeded means that the limits do not leave enough for another attempt.
var ErrLimitExceeded = errors.New("the limits leave too little")

// NextAttempt books the present attempt as res says, and starts the one of p. That one takes over
// the reservation, unless the provider may have charged for the present attempt: then it
// gets one of its own for p.Ask, beside the first.
//
// After ErrLimitExceeded nothing has changed. Other errors are ErrJournalUnavailable,
// ErrReplicationTimeout or that of ctx. After any error nothing may be sent, and the entry must
// still be settled.
func (e *Admission) NextAttempt(ctx context.Context, p Plan, res Result) error {
	if err := e.b.journal.Health(); err != nil { // the present attempt can be settled all the same
		return ErrJournalUnavailable.WithCause(e.b.check(err))
	}
	failed, kind := e.receipt(res), journal.KindSettle
	failed.Final = false
	if uncertain(failed) {
		p.Limits.Retry = true
		id, held := e.held.ID, e.b.limits.Reserve(p.Limits).Reservation
		if held == nil {
			return ErrLimitExceeded
		}
		e.held, e.lost = held, append(e.lost, func() { // not yet: it has the request's place among the concurrent ones
			e.b.limits.SettleUncertainID(id, failed.Usage.Total(), failed.Cost)
			e.b.intents.remove(id)
		})
	}
	if failed.Unknown {
		kind = journal.KindUnknown
	}
	if _, err := e.b.append(kind, journal.Written, failed, nil); err != nil {
		return ErrJournalUnavailable.WithCause(err)
	}
	before := e.line
	before.Details.AddFailedAttempt(failed)
	e.line = p.Attempt
	e.line.Attempt, e.line.QueueMS, e.line.Details.FailedAttempts = before.Attempt+1, before.QueueMS, before.Details.FailedAttempts
	if err := e.intend(journal.KindIntent); err != nil {
		return ErrJournalUnavailable.WithCause(err)
	}
	wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	if err := e.b.wait(wait, e.pending); err != nil {
		return ClientError(err)
	}
	return ctx.Err()
}

// QueueResources returns the scopes whose limits can block a request of the project,
// environment, service account and key, for queue.Ticket.
func (b *Accountant) QueueResources(rs limits.Scope) []queue.Resource {
	scopes := b.limits.Buckets(rs)
	out := make([]queue.Resource, len(scopes))
	for i, s := range scopes {
		out[i] = queueScope(s)
	}
	return out
}

// ScopeOf returns the scope of the request that r belongs to.
func ScopeOf(r *receipt.Receipt) limits.Scope {
	return limits.Scope{Project: r.Project, Env: r.Env, Account: r.Account, Key: r.Key}
}

func queueScope(s limits.BucketID) queue.Resource {
	return queue.Resource{Level: uint8(s.Level), Project: s.Project, Name: s.Name}
}

const zeroSalt = "00000000000000000000000000000000"
