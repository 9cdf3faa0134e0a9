package limits

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Status is a limit in force, and what is used of it.
type Status struct {
	Limit
	Used, Reserved int64         // settled; reserved by open requests. In the unit of Max
	Reset          time.Duration // until the window is empty or over; 0 = it is empty, or there is none
}

// Remaining is what is neither used nor reserved.
func (c Status) Remaining() int64 { return max(0, max(0, c.Max-c.Used)-c.Reserved) }

// Utilization is the used and reserved part of the limit, 0 to 1; 0 if there is no limit.
func (c Status) Utilization() float64 {
	switch {
	case c.Kind == 0:
		return 0
	case c.Max == 0:
		return 1
	}
	return float64(c.Max-c.Remaining()) / float64(c.Max)
}

// ceilings calls yield for every limit in force at the level.
func (lv *level) ceilings(clock int64, cal *calendar, yield func(Status)) {
	add := func(w Kind, limit, used, held int64, reset time.Duration) {
		if limit == none {
			return
		}
		if w >= dailyRequests {
			reset = cal.lasts(w)
		}
		yield(Status{lv.limit(w, limit), used, held, reset})
	}
	c, empty := &lv.lim, lv.minute.emptyIn(clock)
	add(requestsPerMinute, c.perMinute, lv.minute.requests, 0, empty)
	if c.paced() {
		add(burst, c.burst+1, c.burst+1-lv.pace.left(clock, c), 0, time.Duration(max(0, lv.pace.due-clock)))
	}
	add(tokensPerMinute, c.tokensPerMinute, lv.minute.tokens.used.int64(), lv.minute.tokens.held.int64(), empty)
	add(concurrency, c.concurrency, 0, lv.inFlight, 0)
	for i, w := range [...]*window{lv.day, lv.month} {
		most, first := c.day, dailyRequests
		if i > 0 {
			most, first = c.month, monthlyRequests
		}
		add(first, most.requests, w.requests, 0, 0)
		add(first+1, most.tokens, w.tokens.used.int64(), w.tokens.held.int64(), 0)
		add(first+2, most.cost, w.cost.used.int64(), w.cost.held.int64(), 0)
	}
}

// int64 returns the sum, or the largest number if it is larger.
func (s sum) int64() int64 {
	if s.hi > 0 {
		return math.MaxInt64
	}
	return int64(min(s.lo, math.MaxInt64))
}

// Summary is what the headers of an answer say: of the limits that apply to a request,
// those with the fewest requests and tokens left, and the one of which the largest
// share is used. What is 0 where there is none.
type Summary struct{ Requests, Tokens, MostUtilized Status }

// Summary tells the rate of a key's scopes.
func (l *Limiter) Summary(rs Scope, now time.Time) Summary {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advance(now)
	var r Summary
	for _, lv := range l.at(rs) {
		lv.ceilings(l.clock, &l.cal, func(c Status) {
			if r.MostUtilized.Kind == 0 || c.Utilization() > r.MostUtilized.Utilization() {
				r.MostUtilized = c
			}
			least := &r.Tokens
			switch c.Kind {
			case burst: // what is left of it bounds the requests of this minute
				c.Used += lv.lim.perMinute - c.Max
				c.Max = lv.lim.perMinute
				fallthrough
			case requestsPerMinute, dailyRequests, monthlyRequests:
				least = &r.Requests
			case concurrency, dailyCost, monthlyCost:
				return
			}
			if least.Kind == 0 || c.Remaining() < least.Remaining() {
				*least = c
			}
		})
	}
	return r
}

// List lists the limits that apply to requests of a project, environment, service
// account and key, each "" = any. The one of which the largest share is used comes first.
func (l *Limiter) List(rs Scope, now time.Time) []control.LimitStatus {
	l.mu.Lock()
	l.advance(now)
	var found []Status
	for scope, lv := range l.levels {
		if l.within(scope, rs) {
			lv.minute.expire(l.clock)
			lv.roll(&l.cal)
			lv.ceilings(l.clock, &l.cal, func(c Status) { found = append(found, c) })
		}
	}
	loc := l.cal.loc
	l.mu.Unlock()
	slices.SortFunc(found, func(a, b Status) int {
		return cmp.Or(cmp.Compare(b.Utilization(), a.Utilization()), compareScopes(a.Bucket, b.Bucket), cmp.Compare(a.Kind, b.Kind))
	})
	out := make([]control.LimitStatus, len(found))
	for i, c := range found {
		out[i] = control.LimitStatus{
			Max: c.Kind.amount(c.Max), Used: c.Kind.amount(c.Used), Reserved: c.Kind.amount(c.Reserved), Remaining: c.Kind.amount(c.Remaining()), Utilization: c.Utilization(),
		}
		out[i].Limit, _ = c.Kind.words()
		out[i].Level, out[i].Name = c.Bucket.holder(l.tenant)
		if c.Reset > 0 {
			out[i].ResetsAt = now.Add(c.Reset).In(loc).Truncate(time.Second)
		}
	}
	return out
}

// within reports whether a scope counts any of the requests that Ceilings describes.
func (l *Limiter) within(s BucketID, rs Scope) bool {
	same := func(a, b string) bool { return a == "" || b == "" || a == b }
	switch s.Level {
	case Policy:
		return (rs.Env == "" || s.counts(rs.Env)) && !l.over(s)
	case Environment:
		return same(s.Project, rs.Project) && same(s.Name, rs.Env)
	case ServiceAccount:
		return same(s.Project, rs.Project) && same(s.Name, rs.Account)
	case Key:
		k := l.keys[s]
		return same(k.Project, rs.Project) && same(k.Env, rs.Env) && same(k.Account, rs.Account) && same(s.Name, string(rs.Key))
	}
	return same(s.Project, rs.Project)
}
