package limits_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

func newLimiter(t testing.TB, l *manifest.Limits) *limits.Limiter {
	t.Helper()
	return newLimiterIn(t, "", l)
}

func newLimiterIn(t testing.TB, zone string, l *manifest.Limits) *limits.Limiter {
	t.Helper()
	lim, err := limits.New("acme", tenantConfig(zone, l))
	if err != nil {
		t.Fatal(err)
	}
	return lim
}

func tenantConfig(zone string, l *manifest.Limits) *control.TenantConfig {
	return &control.TenantConfig{Tenant: manifest.Tenant{TimeZone: zone, Limits: l}, Prices: control.Prices{Currency: "USD"}}
}

func newRequest(now time.Time, in, out int64) limits.Request {
	return limits.Request{
		Scope:       limits.Scope{Project: "p", Env: "prod", Account: "a"},
		InputTokens: in, OutputTokens: out, MinOutput: out, Choices: 1,
		PriceIn: 1, PriceOut: 2, Priced: true, Now: now,
	}
}

// reserveAndSettle simulates a request that uses all the tokens that it reserves. It returns the limiter's
// refusal, or nil if the request was admitted.
func reserveAndSettle(t testing.TB, l *limits.Limiter, a limits.Request) *bulkhead.Error {
	t.Helper()
	v := l.Reserve(a)
	if v.Reservation != nil {
		l.Settle(v.Reservation, v.Reservation.Input+v.Reservation.Output, v.Reservation.Cost)
	} else if v.Refusal == nil {
		t.Fatalf("waits for %+v", v.Wait)
	}
	return v.Refusal
}

func wantCode(t *testing.T, e *bulkhead.Error, kind bulkhead.Kind, code string) {
	t.Helper()
	if e == nil {
		t.Fatalf("passed, want %s", code)
	}
	if e.Kind != kind || string(e.Code) != code {
		t.Fatalf("got kind %d code %s, want kind %d code %s", e.Kind, e.Code, kind, code)
	}
}

var t0 = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

func TestEachLimitRefusesWithItsErrorCode(t *testing.T) {
	money := func(n int64) *bulkhead.Money { return new(bulkhead.Money(n)) }
	for name, c := range map[string]struct {
		l      *manifest.Limits
		passes int // admitted requests; each has 10 input and 10 output tokens and costs 30
		kind   bulkhead.Kind
		code   string
	}{
		"rpm":                {&manifest.Limits{RequestsPerMinute: new(int64(3))}, 3, bulkhead.RateLimited, "requests_per_minute_exceeded"},
		"rpm 0":              {&manifest.Limits{RequestsPerMinute: new(int64(0))}, 0, bulkhead.QuotaExhausted, "requests_per_minute_exceeded"},
		"negative":           {&manifest.Limits{RequestsPerMinute: new(int64(-3))}, 0, bulkhead.QuotaExhausted, "requests_per_minute_exceeded"},
		"tpm":                {&manifest.Limits{TokensPerMinute: new(int64(60))}, 3, bulkhead.RateLimited, "tokens_per_minute_exceeded"},
		"tpm too small":      {&manifest.Limits{TokensPerMinute: new(int64(19))}, 0, bulkhead.QuotaExhausted, "tokens_per_minute_exceeded"},
		"burst":              {&manifest.Limits{RequestsPerMinute: new(int64(60)), Burst: new(int64(2))}, 3, bulkhead.RateLimited, "burst_exceeded"},
		"concurrency 0":      {&manifest.Limits{Concurrency: new(int64(0))}, 0, bulkhead.QuotaExhausted, "concurrency_exceeded"},
		"requests a day":     {&manifest.Limits{Daily: &manifest.Window{Requests: new(int64(2))}}, 2, bulkhead.QuotaExhausted, "daily_requests_exceeded"},
		"tokens a day":       {&manifest.Limits{Daily: &manifest.Window{Tokens: new(int64(59))}}, 2, bulkhead.QuotaExhausted, "daily_tokens_exceeded"},
		"cost a day":         {&manifest.Limits{Daily: &manifest.Window{Cost: money(90)}}, 3, bulkhead.QuotaExhausted, "daily_cost_exceeded"},
		"requests a month":   {&manifest.Limits{Monthly: &manifest.Window{Requests: new(int64(2))}}, 2, bulkhead.QuotaExhausted, "monthly_requests_exceeded"},
		"tokens a month":     {&manifest.Limits{Monthly: &manifest.Window{Tokens: new(int64(40))}}, 2, bulkhead.QuotaExhausted, "monthly_tokens_exceeded"},
		"cost a month":       {&manifest.Limits{Monthly: &manifest.Window{Cost: money(89)}}, 2, bulkhead.QuotaExhausted, "monthly_cost_exceeded"},
		"no cost":            {&manifest.Limits{Monthly: &manifest.Window{Cost: money(0)}}, 0, bulkhead.QuotaExhausted, "monthly_cost_exceeded"},
		"the longest counts": {&manifest.Limits{RequestsPerMinute: new(int64(1)), Daily: &manifest.Window{Requests: new(int64(1))}}, 1, bulkhead.QuotaExhausted, "daily_requests_exceeded"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLimiter(t, c.l)
			for i := range c.passes {
				if e := reserveAndSettle(t, l, newRequest(t0, 10, 10)); e != nil {
					t.Fatalf("refused number %d: %v", i+1, e)
				}
			}
			for range 3 { // a refusal does not change the counters
				wantCode(t, reserveAndSettle(t, l, newRequest(t0, 10, 10)), c.kind, c.code)
			}
		})
	}
}

func TestHugeRequestDoesNotOverflow(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{TokensPerMinute: new(int64(math.MaxInt64 - 1)), Daily: &manifest.Window{Cost: new(bulkhead.Money(math.MaxInt64 - 1))}})
	a := newRequest(t0, math.MaxInt64, math.MaxInt64)
	a.PriceIn = math.MaxInt64
	a.PriceOut = math.MaxInt64
	a.Choices = math.MaxInt64
	wantCode(t, reserveAndSettle(t, l, a), bulkhead.QuotaExhausted, "daily_cost_exceeded")
	free := newLimiter(t, nil)
	for range 5 { // the sums exceed 64 bits
		v := free.Reserve(a)
		if v.Reservation == nil {
			t.Fatal("refused without a limit")
		}
		if !free.Settle(v.Reservation, math.MaxInt64, math.MaxInt64) {
			t.Error("settling more than was reserved was not reported")
		}
	}
}

func TestBudgetRefusesUnpricedModel(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{Daily: &manifest.Window{Cost: new(bulkhead.Money(1 << 40))}})
	a := newRequest(t0, 1, 1)
	a.Priced = false
	wantCode(t, l.Reserve(a).Refusal, bulkhead.PermissionDenied, "model_unpriced")
	if e := reserveAndSettle(t, newLimiter(t, nil), a); e != nil {
		t.Errorf("refused although no budget applies: %v", e)
	}
}

func TestRequestGetsFewerOutputTokensIfQuotaIsSpentButWaitsIfQuotaIsOnlyReserved(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{Daily: &manifest.Window{Tokens: new(int64(1000))}})
	clampable := func(in, out, outputs int64) limits.Request {
		a := newRequest(t0, in, out)
		a.MinOutput, a.Choices = outputs, outputs
		return a
	}
	// This reservation leaves 400 tokens of the limit; without it, 1000 would be left.
	first := l.Reserve(newRequest(t0, 100, 500)).Reservation
	if first == nil {
		t.Fatal("refused")
	}
	if v := l.Reserve(newRequest(t0, 100, 301)); v.Reservation != nil || v.Refusal != nil {
		t.Fatalf("a request that fits into the settled usage: got %+v, want a wait", v)
	}
	if v := l.Reserve(newRequest(t0, 100, 901)); v.Refusal == nil {
		t.Fatalf("not clampable, never fits: got %+v", v)
	}
	if v := l.Reserve(clampable(100, 4096, 1)); v.Reservation != nil || v.Refusal != nil {
		t.Fatalf("300 tokens are left, 900 when the first one gives all back: got %+v, want a wait", v)
	}
	l.Settle(first, 600, 600)
	second := l.Reserve(clampable(100, 4096, 1)).Reservation
	if second == nil || second.Output != 300 || second.MaxOutput != 300 {
		t.Fatalf("300 tokens remain after the settlement: got %+v", second)
	}
	l.Settle(second, 100, 100) // 300 left, nothing reserved
	r := l.Reserve(clampable(293, 4096, 3)).Reservation
	if r == nil || r.Output != 6 {
		t.Fatalf("7 tokens for 3 choices: got %+v, want 2 each", r)
	}
	l.Cancel(r)
	wantCode(t, l.Reserve(clampable(298, 4096, 3)).Refusal, bulkhead.QuotaExhausted, "daily_tokens_exceeded")
	r = l.Reserve(clampable(0, 100, 1)).Reservation
	if r == nil || r.MaxOutput != 300 || r.Output != 100 {
		t.Fatalf("fits whole: got %+v", r)
	}
	l.Settle(r, 0, 0)
	embed := clampable(300, 0, 0)
	if r = l.Reserve(embed).Reservation; r == nil || r.Output != 0 {
		t.Fatalf("embedding: got %+v", r)
	}
}

// If the upper bound of a prompt does not fit, the likely size is reserved instead. As long as the
// bound could fit once other reservations are released, the request waits.
func TestEstimatedPromptTokensAreReservedWhenUpperBoundExceedsLimit(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{Daily: &manifest.Window{Tokens: new(int64(100))}})
	of := func(in, likely int64) limits.Request {
		a := newRequest(t0, in, 10)
		a.LikelyInput = likely
		return a
	}
	first := l.Reserve(of(200, 60)).Reservation
	if first == nil || first.Input != 60 {
		t.Fatalf("70 of 100 tokens: got %+v", first)
	}
	if v := l.Reserve(of(80, 20)); v.Reservation != nil || v.Refusal != nil {
		t.Errorf("90 tokens would fit without the first one: got %+v, want a wait", v)
	}
	l.Settle(first, 70, 70)
	if r := l.Reserve(of(80, 20)).Reservation; r == nil || r.Input != 20 {
		t.Errorf("30 tokens remain after the settlement: got %+v", r)
	}
	wantCode(t, l.Reserve(of(200, 91)).Refusal, bulkhead.QuotaExhausted, "daily_tokens_exceeded")
}

func TestRefusalMessageStatesLimitAndRemainingAmount(t *testing.T) {
	const advice = " Send a smaller request, or ask for a higher limit."
	for _, c := range []struct {
		limits manifest.Limits
		want   string
	}{
		{
			manifest.Limits{TokensPerMinute: new(int64(19))},
			`Tokens-per-minute limit of 19 exceeded for tenant "acme". The request may need 20, with 19 remaining.` + advice,
		},
		{
			manifest.Limits{Daily: &manifest.Window{Cost: new(bulkhead.Money(20))}},
			`Daily budget of 0.00000000002 USD exceeded for tenant "acme". ` +
				"The request may need 0.00000000003 USD, with 0.00000000002 USD remaining." + advice,
		},
		{
			manifest.Limits{Monthly: &manifest.Window{Requests: new(int64(0))}},
			`Monthly request limit of 0 exceeded for tenant "acme". Ask for a higher limit.`,
		},
	} {
		if e := reserveAndSettle(t, newLimiter(t, &c.limits), newRequest(t0, 10, 10)); e == nil || e.Message != c.want {
			t.Errorf("got %v, want %s", e, c.want)
		}
	}
}

func TestBudgetClampsOutputTokens(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{Monthly: &manifest.Window{Cost: new(bulkhead.Money(100))}})
	a := newRequest(t0, 11, 4096) // the input costs 11, and each output token 2
	a.MinOutput = 1
	r := l.Reserve(a).Reservation
	if r == nil || r.Output != 44 || r.Cost != 99 {
		t.Fatalf("got %+v, want 44 tokens for 99", r)
	}
	if over := l.Settle(r, 55, 99); over {
		t.Error("settling exactly what was reserved was reported as too much")
	}
	wantCode(t, l.Reserve(newRequest(t0, 2, 0)).Refusal, bulkhead.QuotaExhausted, "monthly_cost_exceeded")
}

func TestCanceledRequestNoLongerCountsAgainstAnyLimit(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{
		RequestsPerMinute: new(int64(1)), TokensPerMinute: new(int64(20)), Burst: new(int64(0)), Concurrency: new(int64(1)),
		Daily: &manifest.Window{Requests: new(int64(1)), Tokens: new(int64(20)), Cost: new(bulkhead.Money(30))},
	})
	for range 100 {
		v := l.Reserve(newRequest(t0, 10, 10))
		if v.Reservation == nil {
			t.Fatalf("got %+v after a cancel", v)
		}
		l.Cancel(v.Reservation)
		l.Cancel(v.Reservation)
	}
	if e := reserveAndSettle(t, l, newRequest(t0, 10, 10)); e != nil {
		t.Fatal(e)
	}
	if e := reserveAndSettle(t, l, newRequest(t0, 10, 10)); e == nil {
		t.Fatal("passed twice")
	}
}

func TestRetryDoesNotCountAgainstRequestLimits(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{RequestsPerMinute: new(int64(1)), Concurrency: new(int64(1)), TokensPerMinute: new(int64(50))})
	if l.Reserve(newRequest(t0, 10, 10)).Reservation == nil {
		t.Fatal("refused")
	}
	again := newRequest(t0, 10, 10)
	again.Retry = true
	if v := l.Reserve(again); v.Reservation == nil {
		t.Fatalf("a second attempt was held back: %+v", v)
	}
	if v := l.Reserve(again); v.Reservation != nil {
		t.Fatal("a third attempt passed beyond the limit of tokens")
	}
}

func TestConcurrencyLimitMakesRequestWait(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{Concurrency: new(int64(2))})
	a, b := l.Reserve(newRequest(t0, 1, 1)).Reservation, l.Reserve(newRequest(t0, 1, 1)).Reservation
	v := l.Reserve(newRequest(t0, 1, 1))
	if a == nil || b == nil || v.Reservation != nil || v.Refusal != nil || !v.Wait.BlocksAll || v.Wait.Bucket != (limits.BucketID{Level: limits.Tenant}) {
		t.Fatalf("got %+v, want a wait for the tenant", v)
	}
	l.Settle(a, 2, 3)
	if l.Reserve(newRequest(t0, 1, 1)).Reservation == nil {
		t.Fatal("a request was not admitted after another one finished")
	}
}

// Retry-After must be the first moment at which the request passes.
func TestRetryAfterIsExactTimeUntilRequestFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]*manifest.Limits{
			"requests": {RequestsPerMinute: new(int64(10))},
			"tokens":   {TokensPerMinute: new(int64(200))},
			"burst":    {RequestsPerMinute: new(int64(10)), Burst: new(int64(3))},
		} {
			l := newLimiter(t, c)
			for range 100 {
				e := reserveAndSettle(t, l, newRequest(time.Now(), 10, 10))
				if e == nil {
					time.Sleep(777 * time.Millisecond)
					continue
				}
				if e.RetryAfter <= 0 || e.RetryAfter > time.Minute {
					t.Fatalf("%s: retry after %v", name, e.RetryAfter)
				}
				time.Sleep(e.RetryAfter - 1)
				if reserveAndSettle(t, l, newRequest(time.Now(), 10, 10)) == nil {
					t.Fatalf("%s: passed 1 ns before Retry-After", name)
				}
				time.Sleep(time.Nanosecond)
				if e := reserveAndSettle(t, l, newRequest(time.Now(), 10, 10)); e != nil {
					t.Fatalf("%s: refused at Retry-After: %v", name, e)
				}
			}
		}
	})
}

func TestBurstLimitPacesRequestsWithinMinuteLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perMinute, burst = 120, 5
		l := newLimiter(t, &manifest.Limits{RequestsPerMinute: new(int64(perMinute)), Burst: new(int64(burst))})
		var passed []time.Time
		for range 3 * 60 * 20 {
			if reserveAndSettle(t, l, newRequest(time.Now(), 0, 0)) != nil {
				time.Sleep(50 * time.Millisecond)
				continue
			}
			passed = append(passed, time.Now())
		}
		for i, a := range passed {
			second, minute := 0, 0
			for _, b := range passed[i:] {
				if b.Sub(a) < time.Second {
					second++
				}
				if b.Sub(a) < time.Minute {
					minute++
				}
			}
			if second > 2+burst+1 || minute > perMinute {
				t.Fatalf("%d requests within a second, %d within a minute from %v", second, minute, a)
			}
		}
		if len(passed) < 2*perMinute {
			t.Errorf("only %d of the steady rate passed", len(passed))
		}
	})
}

func TestRequestEndingAfterMidnightCountsTowardTheDayItStarted(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{Daily: &manifest.Window{Tokens: new(int64(100))}})
	old := l.Reserve(newRequest(t0, 50, 50)).Reservation
	next := t0.Add(24 * time.Hour)
	if old == nil || l.Reserve(newRequest(next, 50, 50)).Reservation == nil {
		t.Fatal("yesterday's reservation counts against today's limit")
	}
	if l.Extend(old, 1, next) {
		t.Error("yesterday was full, but was extended")
	}
	l.Settle(old, 500, 500)
	if v := l.Reserve(newRequest(next.Add(time.Second), 0, 1)); v.Reservation != nil || v.Refusal != nil {
		t.Errorf("got %+v, want a wait for today's reservation", v)
	}
}

func TestReservationCannotBeExtendedBeyondTokenLimitOrBudget(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{TokensPerMinute: new(int64(100)), Daily: &manifest.Window{Cost: new(bulkhead.Money(300))}})
	r := l.Reserve(newRequest(t0, 10, 10)).Reservation
	if l.Extend(r, 81, t0) || !l.Extend(r, 80, t0) || l.Extend(r, 1, t0) {
		t.Fatal("the minute has room for exactly 80 more")
	}
	if tokens, cost := l.Reserved(r); tokens != 100 || cost != 190 {
		t.Errorf("holds %d tokens and %d, want 100 and 190", tokens, cost)
	}
	later := t0.Add(time.Minute)
	if l.Extend(r, 56, later) || !l.Extend(r, 55, later) {
		t.Fatal("the budget has room for exactly 55 more")
	}
	if over := l.Settle(r, 155, 300); over {
		t.Error("settling exactly what was held was reported as too much")
	}
	if l.Extend(r, 1, later) {
		t.Error("a settled reservation was extended")
	}
}

// Tokens that were added to a reservation over a minute ago have left the per-minute window, and must not count
// again when more tokens are added.
func TestAddedTokensThatLeftMinuteWindowAreNotCountedAgainWhenReservationGrows(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{TokensPerMinute: new(int64(100))})
	r := l.Reserve(newRequest(t0, 10, 0)).Reservation
	later := t0.Add(61 * time.Second)
	if !l.Extend(r, 50, t0) || !l.Extend(r, 60, later) {
		t.Fatal("not extended")
	}
	if got := l.Summary(limits.Scope{Project: "p", Env: "prod", Account: "a"}, later).Tokens.Remaining(); got != 40 {
		t.Errorf("%d tokens are left, want 40", got)
	}
	l.Settle(r, 120, 0)
	if got := l.Summary(limits.Scope{Project: "p", Env: "prod", Account: "a"}, later).Tokens.Remaining(); got != 40 {
		t.Errorf("%d tokens are left after the settlement, want 40", got)
	}
}

// Canceling a request must not refund burst capacity that elapsed time has already restored.
func TestCancelDoesNotRefundBurstCapacityThatTimeAlreadyRestored(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{RequestsPerMinute: new(int64(60)), Burst: new(int64(0))})
	first := l.Reserve(newRequest(t0, 1, 1)).Reservation
	later := t0.Add(10 * time.Second)
	if e := reserveAndSettle(t, l, newRequest(later, 1, 1)); e != nil {
		t.Fatal(e)
	}
	l.Cancel(first)
	wantCode(t, reserveAndSettle(t, l, newRequest(later, 1, 1)), bulkhead.RateLimited, "burst_exceeded")
}

func TestConfigChangeKeepsUsageCountedAgainstLimits(t *testing.T) {
	l := newLimiter(t, nil)
	for range 3 {
		if e := reserveAndSettle(t, l, newRequest(t0, 10, 10)); e != nil {
			t.Fatal(e)
		}
	}
	if err := l.SetTenantConfig(tenantConfig("", &manifest.Limits{Daily: &manifest.Window{Requests: new(int64(4))}})); err != nil {
		t.Fatal(err)
	}
	if e := reserveAndSettle(t, l, newRequest(t0, 10, 10)); e != nil {
		t.Fatal(e)
	}
	wantCode(t, reserveAndSettle(t, l, newRequest(t0, 10, 10)), bulkhead.QuotaExhausted, "daily_requests_exceeded")
	if err := l.SetTenantConfig(tenantConfig("Mars/Olympus", nil)); err == nil {
		t.Error("an unknown time zone was accepted")
	}
	wantCode(t, reserveAndSettle(t, l, newRequest(t0, 10, 10)), bulkhead.QuotaExhausted, "daily_requests_exceeded")
	// Switching to a zone in which it is still yesterday must not reset the daily counters.
	if err := l.SetTenantConfig(tenantConfig("Pacific/Pago_Pago", &manifest.Limits{Daily: &manifest.Window{Requests: new(int64(4))}})); err != nil {
		t.Fatal(err)
	}
	wantCode(t, reserveAndSettle(t, l, newRequest(t0, 10, 10)), bulkhead.QuotaExhausted, "daily_requests_exceeded")
}

func TestSummaryReportsLimitsThatAreClosestToBeingUsedUp(t *testing.T) {
	p := tenantConfig("", &manifest.Limits{RequestsPerMinute: new(int64(10)), TokensPerMinute: new(int64(1000))})
	p.Accounts = []control.Account{accountWithLimits(&manifest.Limits{RequestsPerMinute: new(int64(5))})}
	l, err := limits.New("acme", p)
	if err != nil {
		t.Fatal(err)
	}
	type figures struct {
		limit, left int64
		reset       time.Duration
	}
	of := func(c limits.Status) figures { return figures{c.Max, c.Remaining(), c.Reset} }
	check := func(when, account string, now time.Time, requests, tokens figures) {
		t.Helper()
		if got := l.Summary(limits.Scope{Project: "p", Env: "prod", Account: account}, now); of(got.Requests) != requests || of(got.Tokens) != tokens {
			t.Errorf("%s: got %+v", when, got)
		}
	}
	check("fresh", "a", t0, figures{5, 5, 0}, figures{1000, 1000, 0})
	l.Reserve(newRequest(t0, 10, 10))
	later := t0.Add(10 * time.Second)
	check("after one", "a", later, figures{5, 4, 50 * time.Second}, figures{1000, 980, 50 * time.Second})
	check("another account", "other", later, figures{10, 9, 50 * time.Second}, figures{1000, 980, 50 * time.Second})
	if got := newLimiter(t, nil).Summary(limits.Scope{Project: "p", Env: "prod", Account: "a"}, t0); got != (limits.Summary{}) {
		t.Errorf("no limits: got %+v", got)
	}
}

func accountWithLimits(l *manifest.Limits) control.Account {
	return control.Account{Project: "p", Name: "a", Spec: manifest.ServiceAccount{Limits: l}}
}
