package limits

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Status is a limit together with its current usage.
type Status struct {
	Limit
	Used, Reserved int64         // settled and reserved usage, in the unit of Max
	Reset          time.Duration // time until the window is empty or ends; 0 if it is empty or there is no window
}

// Remaining returns the amount that is neither used nor reserved.
func (s Status) Remaining() int64 { return max(0, max(0, s.Max-s.Used)-s.Reserved) }

// Utilization returns the fraction of the limit that is used or reserved, or 0 for the zero Status.
func (s Status) Utilization() float64 {
	switch {
	case s.Kind == 0:
		return 0
	case s.Max == 0:
		return 1
	}
	return float64(s.Max-s.Remaining()) / float64(s.Max)
}

// forEachStatus calls yield for every limit that is set on b.
func (b *bucket) forEachStatus(clock int64, cal *calendar, yield func(Status)) {
	add := func(kind Kind, limit, used, reserved int64, reset time.Duration) {
		if limit == unlimited {
			return
		}
		if kind >= dailyRequests {
			reset = cal.untilReset(kind)
		}
		yield(Status{b.limit(kind, limit), used, reserved, reset})
	}
	limits, empty := &b.limits, b.minuteWindow.timeUntilEmpty(clock)
	add(requestsPerMinute, limits.requestsPerMinute, b.minuteWindow.requests, 0, empty)
	if limits.hasBurst() {
		add(burst, limits.burst+1, limits.burst+1-b.burstLimiter.remaining(clock, limits), 0,
			time.Duration(max(0, b.burstLimiter.nextArrivalNanos-clock)))
	}
	add(tokensPerMinute, limits.tokensPerMinute, b.minuteWindow.tokens.used.int64(), b.minuteWindow.tokens.reserved.int64(), empty)
	add(concurrency, limits.concurrency, 0, b.inFlight, 0)
	addWindow := func(w *calendarWindow, values windowLimits, requests, tokens, cost Kind) {
		add(requests, values.requests, w.requests, 0, 0)
		add(tokens, values.tokens, w.tokens.used.int64(), w.tokens.reserved.int64(), 0)
		add(cost, values.cost, w.cost.used.int64(), w.cost.reserved.int64(), 0)
	}
	addWindow(b.day, limits.day, dailyRequests, dailyTokens, dailyCost)
	addWindow(b.month, limits.month, monthlyRequests, monthlyTokens, monthlyCost)
}

// int64 returns c, or math.MaxInt64 if c is larger.
func (c counter128) int64() int64 {
	if c.hi > 0 {
		return math.MaxInt64
	}
	return int64(min(c.lo, math.MaxInt64))
}

// Summary holds the limits that are reported in a response's headers. A field is zero if no such limit
// applies to the request.
type Summary struct {
	Requests     Status // the request limit with the fewest requests remaining
	Tokens       Status // the token limit with the fewest tokens remaining
	MostUtilized Status // the limit of any kind with the highest utilization
}

// Summary returns the tightest limits that apply to a request with the given scope.
func (l *Limiter) Summary(scope Scope, now time.Time) Summary {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceClock(now)
	var summary Summary
	for _, b := range l.bucketsFor(scope) {
		b.forEachStatus(l.clockNanos, &l.cal, func(status Status) {
			if summary.MostUtilized.Kind == 0 || status.Utilization() > summary.MostUtilized.Utilization() {
				summary.MostUtilized = status
			}
			tightest := &summary.Tokens
			switch status.Kind {
			case burst: // report the remaining burst as the remaining requests per minute
				status.Used += b.limits.requestsPerMinute - status.Max
				status.Max = b.limits.requestsPerMinute
				fallthrough
			case requestsPerMinute, dailyRequests, monthlyRequests:
				tightest = &summary.Requests
			case concurrency, dailyCost, monthlyCost:
				return
			}
			if tightest.Kind == 0 || status.Remaining() < tightest.Remaining() {
				*tightest = status
			}
		})
	}
	return summary
}

// List returns the limits that apply to any request that matches filter, highest utilization first.
// An empty field of filter matches every value.
func (l *Limiter) List(filter Scope, now time.Time) []control.LimitStatus {
	l.mu.Lock()
	l.advanceClock(now)
	var found []Status
	for id, b := range l.buckets {
		if l.matchesFilter(id, filter) {
			b.minuteWindow.expire(l.clockNanos)
			b.startNewDayOrMonthIfDue(&l.cal)
			b.forEachStatus(l.clockNanos, &l.cal, func(status Status) { found = append(found, status) })
		}
	}
	loc := l.cal.loc
	l.mu.Unlock()

	slices.SortFunc(found, func(a, b Status) int {
		return cmp.Or(cmp.Compare(b.Utilization(), a.Utilization()), compareBucketIDs(a.Bucket, b.Bucket), cmp.Compare(a.Kind, b.Kind))
	})
	out := make([]control.LimitStatus, len(found))
	for i, status := range found {
		out[i] = control.LimitStatus{
			Limit:       limitKindInfos[status.Kind].quantity,
			Max:         status.Kind.format(status.Max),
			Used:        status.Kind.format(status.Used),
			Reserved:    status.Kind.format(status.Reserved),
			Remaining:   status.Kind.format(status.Remaining()),
			Utilization: status.Utilization(),
		}
		out[i].Level, out[i].Name = status.Bucket.displayName(l.tenant)
		if status.Reset > 0 {
			out[i].ResetsAt = now.Add(status.Reset).In(loc).Truncate(time.Second)
		}
	}
	return out
}

// matchesFilter reports whether the bucket id counts any request that matches the filter of List.
func (l *Limiter) matchesFilter(id BucketID, filter Scope) bool {
	same := func(a, b string) bool { return a == "" || b == "" || a == b }
	switch id.Level {
	case Policy:
		return (filter.Env == "" || l.coversEnv(id, filter.Env)) && !l.hasExpired(id)
	case Environment:
		return same(id.Project, filter.Project) && same(id.Name, filter.Env)
	case ServiceAccount:
		return same(id.Project, filter.Project) && same(id.Name, filter.Account)
	case Key:
		k := l.keysWithLimits[id]
		return same(k.Project, filter.Project) && same(k.Env, filter.Env) &&
			same(k.Account, filter.Account) && same(id.Name, string(filter.Key))
	}
	return same(id.Project, filter.Project)
}
