package limits_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

// referenceRequest is the reference model's record of a request that the limiter admitted. The reference model keeps
// every record for the whole test.
type referenceRequest struct {
	reservation *limits.Reservation // nil after the limiter was restored from a snapshot
	id          uint64
	buckets     []limits.BucketID // tenant, project, environment and service account
	env         string
	isRetry     bool
	at          time.Time
	day         string
	tokens      []timedAmount // the initial reservation and its extensions, in time order
	cost        int64
	outputPrice int64 // price per output token
	unsettled   bool
	canceled    bool
}

type timedAmount struct {
	at     time.Time
	tokens int64
}

func (c *referenceRequest) totalTokens() (n int64) {
	for _, p := range c.tokens {
		n += p.tokens
	}
	return n
}

// settle records the tokens and cost that the request really used. It spreads the tokens over the initial
// reservation and its later extensions, in that order. Any excess goes to the last of them.
func (c *referenceRequest) settle(used, cost int64) {
	for i := range c.tokens {
		p := &c.tokens[i]
		if i == len(c.tokens)-1 {
			p.tokens = used
		} else {
			p.tokens = min(p.tokens, used)
		}
		used -= p.tokens
	}
	c.cost, c.unsettled = cost, false
}

// usageRange holds the lowest and highest usage that the limiter may correctly report for one limit. The low
// values assume that usage leaves the per-minute window as early as allowed, and the high values as late as
// allowed, which is 100 ms later and counted from the reservation's latest extension.
type usageRange struct{ lo, hi, settledLo, settledHi int64 }

func (u *usageRange) add(open bool, lo, hi int64) {
	u.lo += lo
	u.hi += hi
	if !open {
		u.settledLo += lo
		u.settledHi += hi
	}
}

type referenceModel struct {
	t                *rapid.T
	limiter          *limits.Limiter
	config           *control.TenantConfig
	now              time.Time
	loc              *time.Location
	admittedRequests []*referenceRequest
}

func limitsFor(p *control.TenantConfig, s limits.BucketID) *manifest.Limits {
	switch s.Level {
	case limits.Tenant:
		return p.Tenant.Limits
	case limits.Project:
		return p.Projects[s.Project].Limits
	case limits.Environment:
		return p.Projects[s.Project].Environments[s.Name].Limits
	}
	if s.Level == limits.Policy {
		return p.Policies[policyIndex(p, s)].Spec.Limits
	}
	for _, a := range p.Accounts {
		if a.Project == s.Project && a.Name == s.Name {
			return a.Spec.Limits
		}
	}
	return nil
}

// usage sums the values of all requests that count in the given bucket and window.
func (m *referenceModel) usage(s limits.BucketID, window string, value func(*referenceRequest) []timedAmount) usageRange {
	var u usageRange
	for _, c := range m.admittedRequests {
		if c.canceled || !c.countsInBucket(m.config, s) {
			continue
		}
		parts := value(c)
		for i, p := range parts {
			switch window {
			case "minute":
				lo, hi := p.tokens, p.tokens
				if m.now.Sub(p.at) >= time.Minute {
					lo = 0
				}
				late := p.at
				if i > 0 {
					late = parts[len(parts)-1].at
				}
				if m.now.Sub(late) >= time.Minute+100*time.Millisecond {
					hi = 0
				}
				u.add(c.unsettled, lo, hi)
			case "day":
				if c.day == m.now.In(m.loc).Format(time.DateOnly) {
					u.add(c.unsettled, p.tokens, p.tokens)
				}
			case "month":
				if c.day[:7] == m.now.In(m.loc).Format("2006-01") {
					u.add(c.unsettled, p.tokens, p.tokens)
				}
			}
		}
	}
	return u
}

func tokensOf(c *referenceRequest) []timedAmount { return c.tokens }
func costOf(c *referenceRequest) []timedAmount   { return []timedAmount{{c.at, c.cost}} }
func requestsOf(c *referenceRequest) []timedAmount {
	if c.isRetry {
		return nil
	}
	return []timedAmount{{c.at, 1}}
}

// limitCheck compares a limit with the current usage plus the amount that a request adds.
type limitCheck struct {
	usage          usageRange
	limit          int64
	addedAmount    int64
	countsRequests bool // the limit counts requests, so running requests count as already used
}

// limitChecks returns a limitCheck for every limit that applies to a request.
func (m *referenceModel) limitChecks(scopes []limits.BucketID, tokens, cost int64, again bool) (out []limitCheck) {
	add := func(limit *int64, s limits.BucketID, window string, value func(*referenceRequest) []timedAmount, n int64, counts bool) {
		if limit != nil {
			out = append(out, limitCheck{m.usage(s, window, value), *limit, n, counts})
		}
	}
	for _, s := range scopes {
		l := limitsFor(m.config, s)
		if l == nil {
			continue
		}
		if !again {
			add(l.RequestsPerMinute, s, "minute", requestsOf, 1, true)
		}
		add(l.TokensPerMinute, s, "minute", tokensOf, tokens, false)
		for window, w := range map[string]*manifest.Window{"day": l.Daily, "month": l.Monthly} {
			if w == nil {
				continue
			}
			if !again {
				add(w.Requests, s, window, requestsOf, 1, true)
			}
			add(w.Tokens, s, window, tokensOf, tokens, false)
			add((*int64)(w.Cost), s, window, costOf, cost, false)
		}
	}
	return out
}

func (m *referenceModel) concurrencyFull(scopes []limits.BucketID) bool {
	for _, s := range scopes {
		l := limitsFor(m.config, s)
		if l == nil || l.Concurrency == nil {
			continue
		}
		var n int64
		for _, c := range m.admittedRequests {
			if c.unsettled && !c.isRetry && c.countsInBucket(m.config, s) {
				n++
			}
		}
		if n >= *l.Concurrency {
			return true
		}
	}
	return false
}

// drawRequest draws a random request at the current time.
func (m *referenceModel) drawRequest() limits.Request {
	t := m.t
	return limits.Request{
		Scope: limits.Scope{
			Project: rapid.SampledFrom([]string{"p", "q"}).Draw(t, "project"),
			Env:     rapid.SampledFrom([]string{"prod", "test"}).Draw(t, "env"),
			Account: rapid.SampledFrom([]string{"x", "y"}).Draw(t, "account"),
		},
		InputTokens:  rapid.Int64Range(0, 30).Draw(t, "in"),
		OutputTokens: rapid.Int64Range(0, 40).Draw(t, "out"),
		MinOutput:    rapid.Int64Range(0, 40).Draw(t, "min output"),
		Choices:      1,
		PriceIn:      1,
		PriceOut:     bulkhead.Money(rapid.Int64Range(0, 3).Draw(t, "price")),
		Priced:       true,
		Retry:        rapid.IntRange(0, 9).Draw(t, "retry") == 0,
		Now:          m.now,
	}
}

// requestCost returns the cost of req if it generates the given number of output tokens.
func requestCost(req limits.Request, output int64) int64 {
	return req.InputTokens + output*int64(req.PriceOut)
}

// limitChecksForRequest returns the limit checks for req if it generates the given number of output tokens.
func (m *referenceModel) limitChecksForRequest(req limits.Request, buckets []limits.BucketID, output int64) []limitCheck {
	return m.limitChecks(buckets, req.InputTokens+output, requestCost(req, output), req.Retry)
}

// allowedDecisions states which decisions the model permits for a request. More than one can be correct, because
// the moment at which usage leaves the minute window is not exact.
type allowedDecisions struct{ mustRefuse, mayRefuse, mustPass, mayPass bool }

func (m *referenceModel) allowedDecisionsFor(req limits.Request, buckets []limits.BucketID) allowedDecisions {
	p := allowedDecisions{mustPass: true, mayPass: true}
	for _, c := range m.limitChecksForRequest(req, buckets, min(req.MinOutput, req.OutputTokens)) {
		lo, hi := c.usage.settledLo, c.usage.settledHi
		if c.countsRequests {
			lo, hi = c.usage.lo, c.usage.hi
		}
		p.mustRefuse = p.mustRefuse || lo+c.addedAmount > c.limit
		p.mayRefuse = p.mayRefuse || hi+c.addedAmount > c.limit
		p.mayPass = p.mayPass && c.usage.lo+c.addedAmount <= c.limit
	}
	for _, c := range m.limitChecksForRequest(req, buckets, req.OutputTokens) {
		p.mustPass = p.mustPass && c.usage.hi+c.addedAmount <= c.limit
	}
	if !req.Retry && m.concurrencyFull(buckets) {
		p.mayPass, p.mustPass = false, false
	}
	return p
}

// reserve makes a random reservation and compares the limiter's decision with the model.
func (m *referenceModel) reserve() {
	t := m.t
	req := m.drawRequest()
	buckets := m.limiter.Buckets(req.Scope)
	m.checkBuckets(req.Env, buckets)
	v := m.limiter.Reserve(req)

	want := m.allowedDecisionsFor(req, buckets)
	switch {
	case v.Refusal != nil && v.Reservation != nil:
		t.Fatalf("both refused and reserved")
	case v.Refusal != nil && !want.mayRefuse:
		t.Fatalf("refused (%v) a request that fits into the settled usage: %+v", v.Refusal, req)
	case v.Refusal == nil && want.mustRefuse:
		t.Fatalf("did not refuse a request that exceeds a limit with the settled usage: %+v", req)
	case v.Reservation != nil && !want.mayPass:
		t.Fatalf("admitted a request that does not fit: %+v", req)
	case v.Reservation == nil && want.mustPass:
		t.Fatalf("did not admit a request that fits (refusal %v, wait %+v): %+v", v.Refusal, v.Wait, req)
	}

	r := v.Reservation
	if r == nil {
		return
	}
	if r.Output > req.OutputTokens || r.Output < min(req.MinOutput, req.OutputTokens) || r.MaxOutput < r.Output {
		t.Fatalf("granted %+v for %+v", r, req)
	}
	for _, c := range m.limitChecksForRequest(req, buckets, r.Output) {
		if c.usage.lo+c.addedAmount > c.limit {
			t.Fatalf("exceeded a limit of %d: %d used and reserved, %d more", c.limit, c.usage.lo, c.addedAmount)
		}
	}
	m.admittedRequests = append(m.admittedRequests, &referenceRequest{
		reservation: r, id: r.ID, buckets: buckets[:4], env: req.Env, isRetry: req.Retry, at: m.now, day: m.now.In(m.loc).Format(time.DateOnly),
		tokens: []timedAmount{{m.now, req.InputTokens + r.Output}}, cost: requestCost(req, r.Output),
		outputPrice: int64(req.PriceOut), unsettled: true,
	})
}

// pickOpenRequest returns a random request that is still running, or nil if there is none.
func (m *referenceModel) pickOpenRequest() *referenceRequest {
	var open []*referenceRequest
	for _, c := range m.admittedRequests {
		if c.unsettled {
			open = append(open, c)
		}
	}
	if len(open) == 0 {
		return nil
	}
	return rapid.SampledFrom(open).Draw(m.t, "open")
}

func (m *referenceModel) settle() {
	c := m.pickOpenRequest()
	if c == nil {
		return
	}
	tokens := rapid.Int64Range(0, c.totalTokens()).Draw(m.t, "used")
	cost := rapid.Int64Range(0, c.cost).Draw(m.t, "cost")
	if rapid.IntRange(0, 9).Draw(m.t, "beyond") == 0 {
		tokens += 5
	}
	want := tokens > c.totalTokens()
	switch {
	case c.reservation == nil || rapid.Bool().Draw(m.t, "by id"):
		if !m.limiter.SettleID(c.id, tokens, bulkhead.Money(cost)) {
			m.t.Fatalf("reservation %d is not open", c.id)
		}
	default:
		if over := m.limiter.Settle(c.reservation, tokens, bulkhead.Money(cost)); over != want {
			m.t.Fatalf("settle of %d for %d reserved: over is %v", tokens, c.totalTokens(), over)
		}
		m.limiter.Settle(c.reservation, 1000, 1000) // settling a reservation a second time must have no effect
		m.limiter.Cancel(c.reservation)
	}
	c.settle(tokens, cost)
}

func (m *referenceModel) cancelOrSettleWithUnknownUsage() {
	c := m.pickOpenRequest()
	if c == nil {
		return
	}
	if rapid.Bool().Draw(m.t, "keep") {
		if !m.limiter.SettleUncertainID(c.id, 0, 0) {
			m.t.Fatalf("reservation %d is not open", c.id)
		}
		c.unsettled = false
		return
	}
	if !m.limiter.CancelID(c.id) {
		m.t.Fatalf("reservation %d is not open", c.id)
	}
	c.unsettled, c.canceled = false, true
}

func (m *referenceModel) extend() {
	c := m.pickOpenRequest()
	if c == nil || c.reservation == nil {
		return
	}
	more := rapid.Int64Range(1, 20).Draw(m.t, "more")
	ok := m.limiter.Extend(c.reservation, more, m.now)
	// The model tracks only the current calendar windows, so it checks only today's reservations.
	today := c.day == m.now.In(m.loc).Format(time.DateOnly)
	mayPass, mustPass := true, true
	scope := limits.Scope{Project: c.buckets[1].Project, Env: c.env, Account: c.buckets[3].Name}
	for _, k := range m.limitChecks(m.limiter.Buckets(scope), more, more*c.outputPrice, true) {
		mayPass = mayPass && k.usage.lo+k.addedAmount <= k.limit
		mustPass = mustPass && k.usage.hi+k.addedAmount <= k.limit
	}
	correct := !mustPass
	if ok {
		correct = mayPass
	}
	if today && !correct {
		m.t.Fatalf("extend by %d: got %v", more, ok)
	}
	if ok {
		c.tokens = append(c.tokens, timedAmount{m.now, more})
		c.cost += more * c.outputPrice
	}
}

// restore replaces the limiter by one restored from its snapshot, as a restart does.
func (m *referenceModel) restore() {
	l, err := limits.New("acme", m.config)
	if err != nil {
		m.t.Fatal(err)
	}
	b := m.limiter.Snapshot()
	if err := l.Restore(b); err != nil {
		m.t.Fatal(err)
	}
	if again := l.Snapshot(); string(again) != string(b) {
		m.t.Fatalf("a restored snapshot differs from itself")
	}
	m.limiter = l
	for _, c := range m.admittedRequests {
		c.reservation = nil
	}
}

func (m *referenceModel) advanceTime() {
	// Prefer times close to the moment when earlier usage leaves the minute window.
	if n := len(m.admittedRequests); n > 0 && rapid.Bool().Draw(m.t, "to a border") {
		parts := m.admittedRequests[rapid.IntRange(0, n-1).Draw(m.t, "of")].tokens
		border := parts[rapid.IntRange(0, len(parts)-1).Draw(m.t, "part")].at.Add(time.Minute)
		border = border.Add(time.Duration(rapid.Int64Range(-2, 110).Draw(m.t, "off")) * time.Millisecond)
		if border.After(m.now) {
			m.now = border
			return
		}
	}
	most := rapid.SampledFrom([]time.Duration{time.Second, time.Minute, time.Hour, 5 * time.Hour}).Draw(m.t, "most")
	m.now = m.now.Add(time.Duration(rapid.Int64Range(0, int64(most)).Draw(m.t, "pass")))
}

func drawLimits(t *rapid.T) *manifest.Limits {
	maybe := func(lo, hi int64) *int64 {
		if rapid.IntRange(0, 11).Draw(t, "set") > 0 {
			return nil
		}
		return new(rapid.Int64Range(lo, hi).Draw(t, "limit"))
	}
	window := func() *manifest.Window {
		w := &manifest.Window{Requests: maybe(0, 10), Tokens: maybe(50, 300)}
		if c := maybe(0, 500); c != nil {
			w.Cost = new(bulkhead.Money(*c))
		}
		return w
	}
	return &manifest.Limits{
		RequestsPerMinute: maybe(0, 6), TokensPerMinute: maybe(50, 200), Concurrency: maybe(1, 4), Daily: window(), Monthly: window(),
	}
}

// TestLimiterMatchesReferenceModel runs random operations on the limiter and on a simple model that keeps every
// request and recomputes all sums for each decision.
func TestLimiterMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zone := rapid.SampledFrom([]string{"UTC", "Europe/Berlin", "America/St_Johns", "Pacific/Apia"}).Draw(t, "zone")
		loc, err := time.LoadLocation(zone)
		if err != nil {
			t.Fatal(err)
		}
		m := &referenceModel{t: t, loc: loc, config: drawTenantConfig(t, zone), now: time.Date(2026, 3, 28, 20, 0, 0, 0, time.UTC)}
		if m.limiter, err = limits.New("acme", m.config); err != nil {
			t.Fatal(err)
		}
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			switch rapid.IntRange(0, 12).Draw(t, "step") {
			case 0, 1, 2, 3, 4:
				m.reserve()
			case 5, 6:
				m.settle()
			case 7:
				m.cancelOrSettleWithUnknownUsage()
			case 8:
				m.extend()
			case 9:
				m.restore()
			case 10, 11:
				m.advanceTime()
			case 12:
				m.replacePolicies()
			}
		}
		for c := m.pickOpenRequest(); c != nil; c = m.pickOpenRequest() {
			m.limiter.CancelID(c.id)
			c.unsettled, c.canceled = false, true
		}
		if open := m.limiter.OpenIDs(); len(open) != 0 {
			t.Fatalf("open in the end: %v", open)
		}
		m.reserve() // one more request checks that the limiter's counters still match the model
	})
}
