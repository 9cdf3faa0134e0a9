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

// Level is one of the levels at which limits hold.
type Level uint8

// The levels, from the widest.
const (
	Tenant Level = iota
	Project
	Environment
	ServiceAccount
	Policy // stands beside the others: any number of them apply to a request
	Key    // counted only if the key has limits of its own
)

// BucketID names one holder of limits. It is comparable.
type BucketID struct {
	Level   Level
	Project string // "" at the tenant; of a policy the environments that it counts, "" = all
	Name    string // the environment, service account, policy or key, else ""
}

func keyScope(project string, id bulkhead.KeyID) BucketID {
	return BucketID{Level: Key, Project: project, Name: string(id)}
}

// BaseBuckets are the four scopes that every request counts in; policies come on top.
func BaseBuckets(rs Scope) [4]BucketID {
	return [4]BucketID{
		{Level: Tenant},
		{Level: Project, Project: rs.Project},
		{Level: Environment, Project: rs.Project, Name: rs.Env},
		{Level: ServiceAccount, Project: rs.Project, Name: rs.Account},
	}
}

// none is the ceiling that is not there.
const none = math.MaxInt64

// ceilings are a manifest.Limits with every ceiling set; none where there is no
// limit.
type ceilings struct {
	perMinute, tokensPerMinute, burst, concurrency int64
	day, month                                     windowCeilings
}

type windowCeilings struct{ requests, tokens, cost int64 }

func compile(l *manifest.Limits) ceilings {
	if l == nil {
		l = &manifest.Limits{}
	}
	return ceilings{
		perMinute:       ceiling(l.RequestsPerMinute),
		tokensPerMinute: ceiling(l.TokensPerMinute),
		burst:           ceiling(l.Burst),
		concurrency:     ceiling(l.Concurrency),
		day:             compileWindow(l.Daily),
		month:           compileWindow(l.Monthly),
	}
}

func compileWindow(w *manifest.Window) windowCeilings {
	if w == nil {
		return windowCeilings{none, none, none}
	}
	c := windowCeilings{ceiling(w.Requests), ceiling(w.Tokens), none}
	if w.Cost != nil {
		c.cost = max(0, int64(*w.Cost))
	}
	return c
}

func ceiling(v *int64) int64 {
	if v == nil {
		return none
	}
	return max(0, *v)
}

// paced reports whether a burst shapes the requests per minute.
func (c *ceilings) paced() bool { return c.burst != none && c.perMinute != none && c.perMinute > 0 }

// priced reports whether a limit of money is in force.
func (c *ceilings) priced() bool { return c.day.cost != none || c.month.cost != none }

// bounds reports whether a limit of tokens or money is in force.
func (c *ceilings) bounds() bool {
	return c.priced() || c.tokensPerMinute != none || c.day.tokens != none || c.month.tokens != none
}

// counts reports whether a limit of anything but concurrency is in force.
func (c *ceilings) counts() bool {
	return c.bounds() || c.perMinute != none || c.day.requests != none || c.month.requests != none
}

// level counts one scope. Everything is counted whether or not a ceiling is in
// force, so that a new one holds for what was used before it.
type level struct {
	scope    BucketID
	lim      ceilings
	inFlight int64
	minute   minute
	pace     pace
	day      *window
	month    *window
}

// roll opens new windows when the calendar has moved on. Reservations made in
// the old ones keep them.
func (lv *level) roll(c *calendar) {
	if lv.day == nil || lv.day.key < c.day {
		lv.day = &window{key: c.day}
	}
	if lv.month == nil || lv.month.key < c.month {
		lv.month = &window{key: c.month}
	}
}

// weigh finds out what this level says about an ask.
func (lv *level) weigh(f *fit, clock int64) {
	if !f.ask.Retry {
		lv.weighRequest(f, clock)
	}
	lv.weighTokens(f, clock)
	lv.weighCost(f)
}

// weighRequest looks at the ceilings of requests. A request counts at once, so
// there is nothing to wait for but the end of another one.
func (lv *level) weighRequest(f *fit, clock int64) {
	c := &lv.lim
	if lv.minute.requests >= c.perMinute {
		f.refuse(refusal{Limit: lv.limit(requestsPerMinute, c.perMinute), lasts: lv.minute.requestsFreeIn(clock, lv.minute.requests-c.perMinute+1)})
	}
	if d := lv.pace.freeIn(clock, c); d > 0 {
		f.refuse(refusal{Limit: lv.limit(burst, c.burst+1), lasts: d})
	}
	if lv.day.requests >= c.day.requests {
		f.refuse(refusal{Limit: lv.limit(dailyRequests, c.day.requests)})
	}
	if lv.month.requests >= c.month.requests {
		f.refuse(refusal{Limit: lv.limit(monthlyRequests, c.month.requests)})
	}
	if c.concurrency == 0 {
		f.refuse(refusal{Limit: lv.limit(concurrency, 0)})
	} else if lv.inFlight >= c.concurrency {
		f.wait(Wait{Limit: lv.limit(concurrency, c.concurrency), BlocksAll: true})
	}
}

func (lv *level) limit(w Kind, most int64) Limit { return Limit{lv.scope, w, most} }

func (lv *level) weighTokens(f *fit, clock int64) {
	c := &lv.lim
	if c.tokensPerMinute != none {
		var retry time.Duration
		if left := c.tokensPerMinute - f.ask.InputTokens - f.ask.MinOutput; left >= 0 {
			retry = lv.minute.tokensFreeIn(clock, left)
		}
		f.bound(lv, tokensPerMinute, lv.minute.tokens, c.tokensPerMinute, retry, lv.minute.nextExpiry(clock))
	}
	if c.day.tokens != none {
		f.bound(lv, dailyTokens, lv.day.tokens, c.day.tokens, 0, f.cal.nextDayIn())
	}
	if c.month.tokens != none {
		f.bound(lv, monthlyTokens, lv.month.tokens, c.month.tokens, 0, f.cal.nextDayIn())
	}
}

func (lv *level) weighCost(f *fit) {
	c := &lv.lim
	if c.day.cost != none {
		f.bound(lv, dailyCost, lv.day.cost, c.day.cost, 0, f.cal.nextDayIn())
	}
	if c.month.cost != none {
		f.bound(lv, monthlyCost, lv.month.cost, c.month.cost, 0, f.cal.nextDayIn())
	}
}

// commit takes a reservation's share of this level.
func (lv *level) commit(r *Reservation, s *share, clock int64) {
	requests := r.requests()
	s.level, s.day, s.month = lv, lv.day, lv.month
	s.slot = lv.minute.reserve(clock, requests, r.tokens)
	if requests > 0 {
		s.paceBase = lv.pace.take(clock, &lv.lim)
	}
	lv.inFlight += requests
	lv.day.reserve(requests, r.tokens, int64(r.cost))
	lv.month.reserve(requests, r.tokens, int64(r.cost))
}

// release books use in place of a reservation.
func (lv *level) release(r *Reservation, s *share, tokens int64, cost bulkhead.Money) {
	// An extension lies in a later slot than the rest; use fills the rest first.
	first := r.tokens - s.extra
	inFirst := min(tokens, first)
	if s.extra == 0 {
		inFirst = tokens
	}
	lv.minute.settle(s.slot, first, inFirst)
	if s.extra > 0 {
		lv.minute.settle(s.extraSlot, s.extra, tokens-inFirst)
	}
	lv.inFlight -= r.requests()
	for _, w := range [...]*window{s.day, s.month} {
		w.tokens.settle(r.tokens, tokens)
		w.cost.settle(int64(r.cost), int64(cost))
	}
}

// forget takes the request itself back, after release.
func (lv *level) forget(r *Reservation, s *share) {
	requests := r.requests()
	if requests == 0 {
		return
	}
	lv.minute.forget(s.slot, requests)
	lv.pace.refund(s.paceBase, &lv.lim)
	s.day.requests -= requests
	s.month.requests -= requests
}
