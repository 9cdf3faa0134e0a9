package limits

import (
	"math"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Scope identifies the origin of a request within a tenant. It determines which limits apply to the
// request and to which account it is charged.
type Scope struct {
	Project string
	Env     string
	Account string // service account
	Key     bulkhead.KeyID
}

// Level is the kind of object on which a limit is set.
type Level uint8

// The levels at which limits can be set. Every request counts against exactly one tenant, project,
// environment and service account.
const (
	Tenant Level = iota
	Project
	Environment
	ServiceAccount
	Policy // any number of policies may apply to a request
	Key    // an API key has counters only if it has limits of its own
)

// BucketID identifies an object that can have limits, and thus its bucket of counters.
type BucketID struct {
	Level Level
	// Project is empty for the tenant. For a policy, it instead holds the comma-separated classes and names
	// of the environments that the policy applies to, and is empty if it applies to all.
	Project string
	Name    string // name of the environment, service account, policy or key; otherwise empty
}

func keyBucketID(project string, id bulkhead.KeyID) BucketID {
	return BucketID{Level: Key, Project: project, Name: string(id)}
}

// BaseBuckets returns the IDs of the four sets of limit counters that every request counts in: those of the
// tenant, project, environment and service account of scope.
func BaseBuckets(scope Scope) [4]BucketID {
	return [4]BucketID{
		{Level: Tenant},
		{Level: Project, Project: scope.Project},
		{Level: Environment, Project: scope.Project, Name: scope.Env},
		{Level: ServiceAccount, Project: scope.Project, Name: scope.Account},
	}
}

// unlimited is the value of a limit that is not set.
const unlimited = math.MaxInt64

// limitValues is a manifest.Limits without pointers. Limits that are not set are unlimited.
type limitValues struct {
	requestsPerMinute, tokensPerMinute, burst, concurrency int64
	day, month                                             windowLimits
}

// windowLimits holds the limits of a day or a month.
type windowLimits struct{ requests, tokens, cost int64 }

// newLimitValues converts l, which may be nil.
func newLimitValues(l *manifest.Limits) limitValues {
	if l == nil {
		l = &manifest.Limits{}
	}
	return limitValues{
		requestsPerMinute: valueOrUnlimited(l.RequestsPerMinute),
		tokensPerMinute:   valueOrUnlimited(l.TokensPerMinute),
		burst:             valueOrUnlimited(l.Burst),
		concurrency:       valueOrUnlimited(l.Concurrency),
		day:               newWindowLimits(l.Daily),
		month:             newWindowLimits(l.Monthly),
	}
}

func newWindowLimits(w *manifest.Window) windowLimits {
	if w == nil {
		return windowLimits{unlimited, unlimited, unlimited}
	}
	limits := windowLimits{valueOrUnlimited(w.Requests), valueOrUnlimited(w.Tokens), unlimited}
	if w.Cost != nil {
		limits.cost = max(0, int64(*w.Cost))
	}
	return limits
}

func valueOrUnlimited(v *int64) int64 {
	if v == nil {
		return unlimited
	}
	return max(0, *v)
}

// hasBurst reports whether a burst limit smooths the requests per minute.
func (v *limitValues) hasBurst() bool {
	return v.burst != unlimited && v.requestsPerMinute != unlimited && v.requestsPerMinute > 0
}

// hasBudget reports whether a daily or monthly cost limit is set.
func (v *limitValues) hasBudget() bool { return v.day.cost != unlimited || v.month.cost != unlimited }

// hasTokenOrCostLimit reports whether a token limit or a budget is set.
func (v *limitValues) hasTokenOrCostLimit() bool {
	return v.hasBudget() || v.tokensPerMinute != unlimited || v.day.tokens != unlimited || v.month.tokens != unlimited
}

// hasUsageLimit reports whether any limit other than the concurrency limit is set.
func (v *limitValues) hasUsageLimit() bool {
	return v.hasTokenOrCostLimit() || v.requestsPerMinute != unlimited || v.day.requests != unlimited || v.month.requests != unlimited
}

// bucket holds the limits and counters of one BucketID. It counts usage even if no limit is set, so
// that a limit that is added later takes earlier usage into account.
type bucket struct {
	id           BucketID
	limits       limitValues
	inFlight     int64
	minuteWindow slidingMinute
	burstLimiter gcra
	day          *calendarWindow
	month        *calendarWindow
}

// startNewDayOrMonthIfDue starts new daily or monthly counters if the day or month has changed. Requests that are still
// running keep counting toward the day and month in which they started.
func (b *bucket) startNewDayOrMonthIfDue(cal *calendar) {
	if b.day == nil || b.day.dayOrMonthNumber < cal.dayYYYYMMDD {
		b.day = &calendarWindow{dayOrMonthNumber: cal.dayYYYYMMDD}
	}
	if b.month == nil || b.month.dayOrMonthNumber < cal.monthYYYYMM {
		b.month = &calendarWindow{dayOrMonthNumber: cal.monthYYYYMM}
	}
}

// evaluate checks the request of eval against the limits of b and records the result in eval.
func (b *bucket) evaluate(eval *limitEvaluation, clock int64) {
	if !eval.request.Retry {
		b.checkRequestAndConcurrencyLimits(eval, clock)
	}
	b.evaluateTokens(eval, clock)
	b.evaluateCost(eval)
}

// checkRequestAndConcurrencyLimits checks the limits on the number of requests and on concurrency. A request stays
// counted after it ends, so waiting for running requests helps only with the concurrency limit; the other limits
// refuse.
func (b *bucket) checkRequestAndConcurrencyLimits(eval *limitEvaluation, clock int64) {
	limits := &b.limits
	if b.minuteWindow.requests >= limits.requestsPerMinute {
		retryAfter := b.minuteWindow.timeUntilRequestsExpire(clock, b.minuteWindow.requests-limits.requestsPerMinute+1)
		eval.refuse(refusal{Limit: b.limit(requestsPerMinute, limits.requestsPerMinute), retryAfter: retryAfter})
	}
	if d := b.burstLimiter.timeUntilAllowed(clock, limits); d > 0 {
		eval.refuse(refusal{Limit: b.limit(burst, limits.burst+1), retryAfter: d})
	}
	if b.day.requests >= limits.day.requests {
		eval.refuse(refusal{Limit: b.limit(dailyRequests, limits.day.requests)})
	}
	if b.month.requests >= limits.month.requests {
		eval.refuse(refusal{Limit: b.limit(monthlyRequests, limits.month.requests)})
	}
	if limits.concurrency == 0 {
		eval.refuse(refusal{Limit: b.limit(concurrency, 0)})
	} else if b.inFlight >= limits.concurrency {
		eval.waitFor(Wait{Limit: b.limit(concurrency, limits.concurrency), BlocksAll: true})
	}
}

func (b *bucket) limit(kind Kind, value int64) Limit {
	return Limit{Bucket: b.id, Kind: kind, Max: value}
}

func (b *bucket) evaluateTokens(eval *limitEvaluation, clock int64) {
	limits := &b.limits
	if limits.tokensPerMinute != unlimited {
		var retryAfter time.Duration
		if target := limits.tokensPerMinute - eval.request.InputTokens - eval.request.MinOutput; target >= 0 {
			retryAfter = b.minuteWindow.timeUntilTokensDropTo(clock, target)
		}
		eval.capOutputTokens(b, tokensPerMinute, b.minuteWindow.tokens, limits.tokensPerMinute, retryAfter,
			b.minuteWindow.timeUntilNextExpiry(clock))
	}
	if limits.day.tokens != unlimited {
		eval.capOutputTokens(b, dailyTokens, b.day.tokens, limits.day.tokens, 0, eval.cal.untilNextDay())
	}
	if limits.month.tokens != unlimited {
		eval.capOutputTokens(b, monthlyTokens, b.month.tokens, limits.month.tokens, 0, eval.cal.untilNextDay())
	}
}

func (b *bucket) evaluateCost(eval *limitEvaluation) {
	limits := &b.limits
	if limits.day.cost != unlimited {
		eval.capOutputTokens(b, dailyCost, b.day.cost, limits.day.cost, 0, eval.cal.untilNextDay())
	}
	if limits.month.cost != unlimited {
		eval.capOutputTokens(b, monthlyCost, b.month.cost, limits.month.cost, 0, eval.cal.untilNextDay())
	}
}

// reserve adds the reservation r to the counters of b. It records in s the day, the month and the 100 ms interval
// of the per-minute window in which r was counted.
func (b *bucket) reserve(r *Reservation, s *bucketReservation, clock int64) {
	requests := r.requestCount()
	s.bucket = b
	s.day, s.month = b.day, b.month
	s.initialMinuteSlotIndex = b.minuteWindow.reserve(clock, requests, r.tokens)
	if requests > 0 {
		s.burstPeriodStartNanos = b.burstLimiter.take(clock, &b.limits)
	}
	b.inFlight += requests
	b.day.reserve(requests, r.tokens, int64(r.cost))
	b.month.reserve(requests, r.tokens, int64(r.cost))
}

// settle replaces the reserved amounts of r in b by the tokens and cost that were used.
func (b *bucket) settle(r *Reservation, s *bucketReservation, tokens int64, cost bulkhead.Money) {
	// The per-minute window counts usage in 100 ms slots, and the tokens that a stream reserved after its start
	// are in a later slot than its initial reservation. The used tokens are assigned to the initial slot first.
	initial := r.tokens - s.tokensAddedDuringStream
	usedOfInitial := min(tokens, initial)
	if s.tokensAddedDuringStream == 0 {
		usedOfInitial = tokens
	}
	b.minuteWindow.settle(s.initialMinuteSlotIndex, initial, usedOfInitial)
	if s.tokensAddedDuringStream > 0 {
		b.minuteWindow.settle(s.extensionMinuteSlotIndex, s.tokensAddedDuringStream, tokens-usedOfInitial)
	}
	b.inFlight -= r.requestCount()
	for _, w := range [...]*calendarWindow{s.day, s.month} {
		w.tokens.settle(r.tokens, tokens)
		w.cost.settle(int64(r.cost), int64(cost))
	}
}

// uncountRequest removes a canceled request from the request counters of b. It is called after settle has released
// the tokens and cost of its reservation r.
func (b *bucket) uncountRequest(r *Reservation, s *bucketReservation) {
	requests := r.requestCount()
	if requests == 0 {
		return
	}
	b.minuteWindow.uncountRequests(s.initialMinuteSlotIndex, requests)
	b.burstLimiter.refund(s.burstPeriodStartNanos, &b.limits)
	s.day.requests -= requests
	s.month.requests -= requests
}
