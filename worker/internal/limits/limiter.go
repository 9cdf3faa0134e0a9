package limits

import (
	"fmt"
	"slices"
	"sync"
	"time"

	_ "time/tzdata" // the sandbox has no time zone files

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Limiter enforces the limits of one tenant. It is safe for concurrent use, and its methods never wait
// for capacity.
type Limiter struct {
	mu               sync.Mutex
	tenant           bulkhead.TenantID            // used in error messages
	currency         string                       // used in error messages
	keysWithLimits   map[BucketID]control.Key     // API keys that have limits of their own
	expiringPolicies map[BucketID]*control.Policy // policies whose limits have an expiry time

	environmentClasses manifest.EnvironmentClasses // policies select environments by class or by name

	clockNanos      int64     // monotonic clock for the per-minute limits, in nanoseconds
	clockAdvancedAt time.Time // time at which clockNanos was last advanced
	cal             calendar

	buckets        map[BucketID]*bucket
	policyLimits   map[BucketID]*manifest.Limits // limits of the current policies
	policyBuckets  []*bucket                     // buckets of the current policies, sorted by ID
	scratchBuckets []*bucket                     // reusable result buffer of bucketsFor

	openReservations  map[uint64]*Reservation // reservations of requests that are still running, by ID
	nextReservationID uint64
	// firstReservationIDAfterSnapshot is the lowest reservation ID that the restored snapshot does not include; journal
	// replay must not count lower IDs again.
	firstReservationIDAfterSnapshot uint64
}

// New returns a limiter with the limits in cfg and no usage. It fails if the time zone is unknown.
func New(tenant bulkhead.TenantID, cfg *control.TenantConfig) (*Limiter, error) {
	l := &Limiter{
		tenant:            tenant,
		buckets:           make(map[BucketID]*bucket),
		openReservations:  make(map[uint64]*Reservation),
		nextReservationID: 1,
		cal:               calendar{loc: time.UTC},
	}
	if err := l.SetTenantConfig(cfg); err != nil {
		return nil, err
	}
	return l, nil
}

// SetTenantConfig applies the limits in cfg immediately. Existing buckets keep their counters, and
// the bucket of a deleted object is dropped once it has no running requests. The bucket of a new or
// changed policy starts with the current usage of its environments. On error, the old limits remain.
func (l *Limiter) SetTenantConfig(cfg *control.TenantConfig) error {
	loc, err := time.LoadLocation(cfg.Tenant.TimeZone)
	if err != nil {
		return fmt.Errorf("time zone of tenant: %w", err)
	}
	configured := tenantHierarchyLimits(cfg)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.currency = cfg.Prices.Currency
	l.environmentClasses = cfg.EnvironmentClasses
	l.keysWithLimits = map[BucketID]control.Key{}
	for _, k := range cfg.Keys {
		if k.Limits != nil && !k.Revoked {
			l.keysWithLimits[keyBucketID(k.Project, k.ID)] = k
			configured[keyBucketID(k.Project, k.ID)] = k.Limits
		}
	}
	l.cal.setLocation(loc)

	for id, b := range l.buckets {
		if _, ok := configured[id]; !ok && id.Level != Policy {
			b.limits = newLimitValues(nil)
			if b.inFlight == 0 {
				delete(l.buckets, id)
			}
		}
	}
	for id, m := range configured {
		l.bucket(id).limits = newLimitValues(m)
	}
	l.expiringPolicies = expiringPolicies(cfg)
	l.setPolicyLimits(policyLimits(cfg))
	return nil
}

// tenantHierarchyLimits returns the limits of the tenant and of every project, environment and service account in cfg.
// The value is nil if no limits are set.
func tenantHierarchyLimits(cfg *control.TenantConfig) map[BucketID]*manifest.Limits {
	m := map[BucketID]*manifest.Limits{{Level: Tenant}: cfg.Tenant.Limits}
	for project, spec := range cfg.Projects {
		m[BucketID{Level: Project, Project: project}] = spec.Limits
		for env, e := range spec.Environments {
			m[BucketID{Level: Environment, Project: project, Name: env}] = e.Limits
		}
	}
	for _, a := range cfg.Accounts {
		m[BucketID{Level: ServiceAccount, Project: a.Project, Name: a.Name}] = a.Spec.Limits
	}
	return m
}

// bucket returns the bucket with the given ID, creating it if necessary. The caller must hold l.mu.
func (l *Limiter) bucket(id BucketID) *bucket {
	b := l.buckets[id]
	if b == nil {
		b = &bucket{id: id, limits: newLimitValues(nil)}
		l.buckets[id] = b
	}
	return b
}

// bucketsFor returns the limit counters that a request with the given scope counts in, advanced to the current day
// and month: those of its tenant, project, environment and service account, then those of policies, then that of
// its API key if it has limits. The caller must hold l.mu. The result is valid until the next call.
func (l *Limiter) bucketsFor(scope Scope) []*bucket {
	out := l.scratchBuckets[:0]
	for _, id := range BaseBuckets(scope) {
		out = append(out, l.bucket(id))
	}
	for _, b := range l.policyBuckets {
		if l.coversEnv(b.id, scope.Env) && !l.hasExpired(b.id) {
			out = append(out, b)
		}
	}
	if b := l.buckets[keyBucketID(scope.Project, scope.Key)]; b != nil {
		out = append(out, b)
	}
	for _, b := range out {
		b.minuteWindow.expire(l.clockNanos)
		b.startNewDayOrMonthIfDue(&l.cal)
	}
	l.scratchBuckets = out
	return out
}

// HasUsageLimit reports whether a request, token or cost limit applies to requests with the given scope.
func (l *Limiter) HasUsageLimit(scope Scope) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.bucketsFor(scope), func(b *bucket) bool { return b.limits.hasUsageLimit() })
}

// advanceClock moves the monotonic clock and the calendar forward to now. Concurrent callers may arrive out of
// order, so an earlier time is ignored. The exception is the first call after the journal was replayed at startup:
// its time replaces the journal's last timestamp, which may be ahead of the wall clock.
func (l *Limiter) advanceClock(now time.Time) {
	d := now.Sub(l.clockAdvancedAt)
	switch {
	case l.clockAdvancedAt.IsZero():
		l.clockAdvancedAt = now
	case d > 0:
		l.clockNanos += int64(d)
		l.clockAdvancedAt = now
	case !hasMonotonicReading(l.clockAdvancedAt) && hasMonotonicReading(now):
		l.clockAdvancedAt = now
	}
	l.cal.advance(now.UnixNano())
}

// LatestTime returns the latest wall clock time that the limiter has seen, including before a restart.
func (l *Limiter) LatestTime() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Unix(0, l.cal.latestUnixNanos)
}

// hasMonotonicReading reports whether t carries a monotonic clock reading.
func hasMonotonicReading(t time.Time) bool { return t != t.Round(0) }

// Reserve checks req against all applicable limits and, if it fits, reserves its usage.
//
// The request is refused if it exceeds a limit together with the settled usage. It must wait if only
// open reservations or a concurrency limit are in the way. If the settled usage leaves less than
// req.OutputTokens, the request is granted the remainder, provided that is at least req.MinOutput.
func (l *Limiter) Reserve(req Request) Decision {
	req.normalize()
	l.mu.Lock()
	defer l.mu.Unlock()

	l.advanceClock(req.Now)
	buckets := l.bucketsFor(req.Scope)
	eval := l.evaluate(req, buckets)
	if req.LikelyInput > 0 && eval.outputTokensIgnoringReservations < req.OutputTokens {
		req.InputTokens = min(req.InputTokens, req.LikelyInput)
		eval = l.evaluate(req, buckets)
	}

	switch {
	case eval.budgetLacksPrice:
		return Decision{Refusal: ErrUnpriced}
	case eval.refused:
		return Decision{Refusal: eval.refusal.clientError(&l.cal, l.tenant, l.currency)}
	case eval.mustWait:
		return Decision{Wait: eval.wait}
	}

	output := eval.outputTokensToGrant()
	if eval.availableOutputTokens < output {
		return Decision{Wait: eval.tightestLimit}
	}
	r := l.admit(&eval.request, output, buckets)
	r.MaxOutput = eval.outputTokensIgnoringReservations
	return Decision{Reservation: r}
}

// evaluate checks the request against the limits of every bucket.
func (l *Limiter) evaluate(req Request, buckets []*bucket) limitEvaluation {
	eval := limitEvaluation{
		request:                          req,
		cal:                              &l.cal,
		expiringPolicies:                 l.expiringPolicies,
		outputTokensIgnoringReservations: unlimited,
		availableOutputTokens:            unlimited,
	}
	for _, b := range buckets {
		if !req.Priced && b.limits.hasBudget() {
			eval.budgetLacksPrice = true
		}
		b.evaluate(&eval, l.clockNanos)
	}
	return eval
}

// admit creates the reservation for req with the granted number of output tokens.
func (l *Limiter) admit(req *Request, output int64, buckets []*bucket) *Reservation {
	cost := req.PriceIn.Times(req.InputTokens).Plus(req.PriceOut.Times(output)).Plus(req.FixedCost)
	r := &Reservation{
		ID: l.nextReservationID, Input: req.InputTokens, Output: output, Cost: cost,
		request: *req, tokens: req.InputTokens + output, cost: cost,
	}
	for _, b := range buckets {
		r.Bounded = r.Bounded || b.limits.hasTokenOrCostLimit()
		r.Counted = r.Counted || b.limits.hasUsageLimit()
	}
	l.nextReservationID++
	l.addReservation(r, buckets)
	return r
}

// addReservation counts r in the given buckets and registers it as open.
func (l *Limiter) addReservation(r *Reservation, buckets []*bucket) {
	r.bucketReservations = r.inlineBucketReservations[:]
	if len(buckets) != len(r.inlineBucketReservations) {
		r.bucketReservations = make([]bucketReservation, len(buckets))
	}
	for i, b := range buckets {
		b.reserve(r, &r.bucketReservations[i], l.clockNanos)
	}
	l.openReservations[r.ID] = r
}

// Extend adds moreOutput output tokens to the open reservation of a running stream. If they do not fit
// now, it changes nothing and returns false.
func (l *Limiter) Extend(r *Reservation, moreOutput int64, now time.Time) bool {
	if moreOutput <= 0 {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.settled || moreOutput > maxRequestTokens-min(r.tokens, maxRequestTokens) {
		return false
	}
	l.advanceClock(now)
	moreCost := r.request.PriceOut.Times(moreOutput)
	if moreCost > unlimited-r.cost {
		return false
	}
	for i := range r.bucketReservations {
		if !r.bucketReservations[i].fits(l.clockNanos, moreOutput, int64(moreCost), true) {
			return false
		}
	}
	for i := range r.bucketReservations {
		r.bucketReservations[i].extend(l.clockNanos, moreOutput, int64(moreCost))
	}
	r.tokens += moreOutput
	r.cost = r.cost.Plus(moreCost)
	return true
}

// BlockedByOthers reports whether r could be extended by moreOutput tokens if there were no other open
// reservations. If so, it also returns the bucket in which those reservations are in the way.
func (l *Limiter) BlockedByOthers(r *Reservation, moreOutput int64) (blocker BucketID, blocked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	moreCost := r.request.PriceOut.Times(moreOutput)
	for i := range r.bucketReservations {
		s := &r.bucketReservations[i]
		if !s.fits(l.clockNanos, r.tokens+moreOutput, int64(r.cost.Plus(moreCost)), false) {
			return BucketID{}, false
		}
		if !s.fits(l.clockNanos, moreOutput, int64(moreCost), true) {
			blocker = s.bucket.id
		}
	}
	return blocker, true
}

// fits reports whether the bucket of s has room for the given tokens and cost. It checks the current
// minute and the calendar windows in which the reservation was made. If countReserved is set, open
// reservations count as used.
func (s *bucketReservation) fits(clock, tokens, cost int64, countReserved bool) bool {
	b := s.bucket
	b.minuteWindow.expire(clock)
	hasRoom := func(u windowUsage, limit, n int64) bool {
		if countReserved {
			u.used = u.used.plus(u.reserved)
		}
		return limit == unlimited || u.used.remaining(limit) >= n
	}
	limits := &b.limits
	return hasRoom(b.minuteWindow.tokens, limits.tokensPerMinute, tokens) &&
		hasRoom(s.day.tokens, limits.day.tokens, tokens) && hasRoom(s.month.tokens, limits.month.tokens, tokens) &&
		hasRoom(s.day.cost, limits.day.cost, cost) && hasRoom(s.month.cost, limits.month.cost, cost)
}

// extend adds tokens and cost to what a running request has reserved in one bucket. The per-minute window counts
// usage in 100 ms slots. Tokens from earlier calls of extend that are still in that window move to the current
// slot, so that s has to remember only one slot for all of them.
func (s *bucketReservation) extend(clock, tokens, cost int64) {
	m := &s.bucket.minuteWindow
	if s.tokensAddedDuringStream > 0 && m.find(s.extensionMinuteSlotIndex) != nil {
		m.settle(s.extensionMinuteSlotIndex, s.tokensAddedDuringStream, 0)
	} else {
		s.tokensAddedDuringStream = 0
	}
	s.tokensAddedDuringStream += tokens
	s.extensionMinuteSlotIndex = m.reserve(clock, 0, s.tokensAddedDuringStream)
	for _, w := range [...]*calendarWindow{s.day, s.month} {
		w.reserve(0, tokens, cost)
	}
}

// Settle replaces the reservation r by the tokens and cost that were used, in the windows in which r
// was made. Usage above the reservation is counted in full and reported as overrun. Calls after the
// first have no effect.
func (l *Limiter) Settle(r *Reservation, tokens int64, cost bulkhead.Money) (overrun bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.settle(r, tokens, cost)
}

func (l *Limiter) settle(r *Reservation, tokens int64, cost bulkhead.Money) (overrun bool) {
	if r.settled {
		return false
	}
	tokens, cost = max(0, tokens), max(0, cost)
	overrun = tokens > r.tokens || cost > r.cost
	for i := range r.bucketReservations {
		s := &r.bucketReservations[i]
		s.bucket.settle(r, s, tokens, cost)
	}
	r.settled = true
	delete(l.openReservations, r.ID)
	return overrun
}

// Cancel releases the reservation of a request that was never sent, and removes the request from the
// request counters too. It has no effect after Settle.
func (l *Limiter) Cancel(r *Reservation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancel(r)
}

func (l *Limiter) cancel(r *Reservation) {
	if r.settled {
		return
	}
	l.settle(r, 0, 0)
	for i := range r.bucketReservations {
		s := &r.bucketReservations[i]
		s.bucket.uncountRequest(r, s)
	}
}

// Reserved returns the tokens and cost that r currently holds, including extensions.
func (l *Limiter) Reserved(r *Reservation) (tokens int64, cost bulkhead.Money) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return r.tokens, r.cost
}
