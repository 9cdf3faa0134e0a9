package limits_test

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

// policyIndex returns the index in p.Policies of the policy that the bucket belongs to.
func policyIndex(p *control.TenantConfig, s limits.BucketID) int {
	return slices.IndexFunc(p.Policies, func(r control.Policy) bool { return r.ID() == s.Name })
}

// countsInBucket reports whether the request counts in a bucket. For a policy, that depends only on the
// request's environment, not on when the policy was added.
func (c *referenceRequest) countsInBucket(p *control.TenantConfig, s limits.BucketID) bool {
	if s.Level == limits.Policy {
		return p.Policies[policyIndex(p, s)].Spec.Applies(c.env, manifest.Class(c.env))
	}
	return c.buckets[s.Level] == s
}

// checkBuckets verifies that a request counts in the bucket of every applicable policy with limits.
func (m *referenceModel) checkBuckets(env string, scopes []limits.BucketID) {
	want := 4
	for _, r := range m.config.Policies {
		if r.Spec.Limits != nil && r.Spec.Applies(env, manifest.Class(env)) {
			want++
		}
	}
	if len(scopes) != want {
		m.t.Fatalf("a request counts in %v, want %d scopes", scopes, want)
	}
}

func drawTenantConfig(t *rapid.T, zone string) *control.TenantConfig {
	p := &control.TenantConfig{Tenant: manifest.Tenant{TimeZone: zone, Limits: drawLimits(t)}, Projects: map[string]manifest.Project{}}
	for _, name := range []string{"p", "q"} {
		p.Projects[name] = manifest.Project{Limits: drawLimits(t), Environments: map[string]manifest.Environment{
			"prod": {Limits: drawLimits(t)}, "test": {Limits: drawLimits(t)},
		}}
		for _, account := range []string{"x", "y"} {
			p.Accounts = append(p.Accounts, control.Account{Project: name, Name: account, Spec: manifest.ServiceAccount{Limits: drawLimits(t)}})
		}
	}
	drawPolicies(t, p)
	return p
}

// drawPolicies sets a random subset of two platform policies and two tenant policies.
func drawPolicies(t *rapid.T, p *control.TenantConfig) {
	p.Policies = nil
	for _, r := range []control.Policy{{Name: "a"}, {Name: "b"}, {Name: "a", Tenant: "acme"}, {Name: "b", Tenant: "acme"}} {
		if rapid.Bool().Draw(t, "rule") {
			continue
		}
		r.Spec.Environments = rapid.SampledFrom([][]string{nil, {"prod"}, {"test"}, {"test", "prod"}}).Draw(t, "envs")
		if rapid.IntRange(0, 4).Draw(t, "limited") > 0 {
			r.Spec.Limits = drawLimits(t)
		}
		p.Policies = append(p.Policies, r)
	}
}

// replacePolicies applies new random policies, which must take earlier usage into account.
func (m *referenceModel) replacePolicies() {
	p := *m.config
	drawPolicies(m.t, &p)
	m.config = &p
	if err := m.limiter.SetTenantConfig(m.config); err != nil {
		m.t.Fatal(err)
	}
}

func dailyRequestLimit(n int64) *manifest.Limits {
	return &manifest.Limits{Daily: &manifest.Window{Requests: &n}}
}

// TestEnvironmentsSharingPolicyBudgetUseItUpWithoutExceedingIt sends concurrent requests from environments that
// share the budget of a policy.
func TestEnvironmentsSharingPolicyBudgetUseItUpWithoutExceedingIt(t *testing.T) {
	p := tenantConfig("UTC", nil)
	p.Policies = []control.Policy{
		{Name: "spend", Spec: manifest.Policy{Limits: &manifest.Limits{Daily: &manifest.Window{Cost: new(bulkhead.Money(700))}}, Environments: []string{"prod", "test"}}},
		{Name: "prod-only", Tenant: "acme", Spec: manifest.Policy{Limits: dailyRequestLimit(40), Environments: []string{"prod"}}},
	}
	l, err := limits.New("acme", p)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	var passed, prod, free atomic.Int64
	var wg sync.WaitGroup
	for i := range 300 {
		wg.Go(func() {
			a := limits.Request{Scope: limits.Scope{Project: "p", Env: []string{"prod", "test", "sandbox"}[i%3], Account: "a"}, InputTokens: 10, Choices: 1, PriceIn: 1, Priced: true, Now: now}
			v := l.Reserve(a)
			if v.Reservation == nil {
				return
			}
			l.Settle(v.Reservation, 10, 10)
			switch a.Env {
			case "sandbox":
				free.Add(1)
			case "prod":
				prod.Add(1)
				fallthrough
			default:
				passed.Add(1)
			}
		})
	}
	wg.Wait()
	// Requests that had to wait were not retried above, so use up the remaining budget sequentially.
	for {
		v := l.Reserve(limits.Request{Scope: limits.Scope{Project: "p", Env: "test", Account: "a"}, InputTokens: 10, Choices: 1, PriceIn: 1, Priced: true, Now: now})
		if v.Reservation == nil {
			want := `Daily budget of 0.0000000007 USD exceeded for policy "spend". ` +
				"The request may need 0.00000000001 USD, with 0.00 USD remaining. " +
				"It resets at 00:00 UTC on " + now.UTC().AddDate(0, 0, 1).Format(time.DateOnly) + "."
			if v.Refusal == nil || v.Refusal.Code != "daily_cost_exceeded" || v.Refusal.Message != want {
				t.Errorf("refused with %v", v.Refusal)
			}
			break
		}
		l.Settle(v.Reservation, 10, 10)
		passed.Add(1)
	}
	if passed.Load() != 70 || prod.Load() > 40 || free.Load() != 100 {
		t.Errorf("%d passed, %d of prod, %d of sandbox; want 70, at most 40, all 100", passed.Load(), prod.Load(), free.Load())
	}
}

// A policy that is added during the day, or removed and added again, counts the whole day's usage,
// including open reservations.
func TestLimitOfNewPolicyCountsUsageFromBeforeItWasAdded(t *testing.T) {
	for name, envs := range map[string][]string{"all": nil, "one": {"prod"}} {
		t.Run(name, func(t *testing.T) {
			p := tenantConfig("UTC", nil)
			l, err := limits.New("acme", p)
			if err != nil {
				t.Fatal(err)
			}
			now := time.Date(2026, 5, 5, 12, 0, 0, 0, time.UTC)
			one := func() limits.Decision { return l.Reserve(newRequest(now, 10, 0)) }
			settled, held := one().Reservation, one().Reservation
			l.Settle(settled, 10, 10)
			with := *p
			with.Policies = []control.Policy{{Name: "x", Spec: manifest.Policy{Environments: envs, Limits: dailyRequestLimit(3)}}}
			put := func(p *control.TenantConfig) {
				if err := l.SetTenantConfig(p); err != nil {
					t.Fatal(err)
				}
			}
			put(&with)
			put(p)
			put(&with)
			third := one()
			if third.Reservation == nil {
				t.Fatalf("the third of three: %+v", third)
			}
			if v := one(); v.Refusal == nil {
				t.Errorf("a fourth of three passed: %+v", v)
			}
			l.Cancel(held)
			if v := one(); v.Reservation == nil {
				t.Errorf("the canceled request was not released: %+v", v)
			}
		})
	}
}

func TestRestoringSnapshotUnderDifferentPoliciesKeepsUsage(t *testing.T) {
	p := tenantConfig("UTC", nil)
	p.Policies = []control.Policy{{Name: "old", Spec: manifest.Policy{Limits: dailyRequestLimit(100)}}, {Name: "kept", Spec: manifest.Policy{Limits: dailyRequestLimit(2)}}}
	l, err := limits.New("acme", p)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 5, 5, 12, 0, 0, 0, time.UTC)
	open := l.Reserve(newRequest(now, 10, 0)).Reservation
	q := tenantConfig("UTC", nil)
	q.Policies = []control.Policy{{Name: "kept", Spec: manifest.Policy{Limits: dailyRequestLimit(2)}}, {Name: "new", Spec: manifest.Policy{Limits: dailyRequestLimit(3), Environments: []string{"prod"}}}}
	again, err := limits.New("acme", q)
	if err != nil {
		t.Fatal(err)
	}
	if err := again.Restore(l.Snapshot()); err != nil {
		t.Fatal(err)
	}
	if v := again.Reserve(newRequest(now, 10, 0)); v.Reservation == nil {
		t.Fatalf("the second of two: %+v", v)
	}
	if v := again.Reserve(newRequest(now, 10, 0)); v.Refusal == nil {
		t.Errorf("the third of two: %+v", v)
	}
	if !again.CancelID(open.ID) {
		t.Fatal("the open reservation was lost")
	}
	if v := again.Reserve(newRequest(now, 10, 0)); v.Reservation == nil {
		t.Errorf("after a cancel: %+v", v)
	}
}

func TestLimitOfTemporaryPolicyRefusesRequestsUntilPolicyExpires(t *testing.T) {
	noon := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	end := noon.Add(7 * time.Hour)
	for code, most := range map[string]manifest.Limits{
		"daily_requests_exceeded":      {Daily: &manifest.Window{Requests: new(int64)}},
		"requests_per_minute_exceeded": {RequestsPerMinute: new(int64)},
	} {
		p := tenantConfig("UTC", nil)
		p.Policies = []control.Policy{{Name: "alert 7", Spec: manifest.Policy{Limits: &most}, Until: end, Reason: "project web has used 95 % of its cost per day."}}
		l, err := limits.New("acme", p)
		if err != nil {
			t.Fatal(err)
		}
		e := reserveAndSettle(t, l, newRequest(noon, 1, 1))
		if e == nil || string(e.Code) != code || !strings.HasSuffix(e.Limit, ", reset=25200") {
			t.Errorf("got %+v, want %s until the end", e, code)
		}
		const wantPrefix = "The tenant is blocked until 19:00 (UTC) because project web has used 95 % of its cost per day. "
		if !strings.HasPrefix(e.Message, wantPrefix) || !strings.Contains(e.Message, "limit of 0 exceeded") {
			t.Errorf("the client reads %s", e.Message)
		}
		if code == "requests_per_minute_exceeded" && e.RetryAfter != 7*time.Hour {
			t.Errorf("try again in %s, want 7h", e.RetryAfter)
		}
		if e := reserveAndSettle(t, l, newRequest(end.Add(-time.Nanosecond), 1, 1)); e == nil {
			t.Error("passes before the end")
		}
		if len(l.List(limits.Scope{}, end.Add(-time.Nanosecond))) != 1 {
			t.Error("the limit is not listed")
		}
		if e := reserveAndSettle(t, l, newRequest(end, 1, 1)); e != nil {
			t.Errorf("after the end: %v", e)
		}
		if list := l.List(limits.Scope{}, end); len(list) != 0 {
			t.Errorf("listed after the end: %+v", list)
		}
	}
}

func TestPolicyForAClassLimitsEveryEnvironmentOfThatClass(t *testing.T) {
	config := tenantConfig("UTC", nil)
	config.EnvironmentClasses = manifest.EnvironmentClasses{"live": manifest.ClassProd, "qa": manifest.ClassTest}
	config.Policies = []control.Policy{{Name: "one", Spec: manifest.Policy{Environments: []string{"prod"}, Limits: dailyRequestLimit(1)}}}
	limiter, err := limits.New("acme", config)
	if err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct {
		env        string
		isAdmitted bool
	}{{"live", true}, {"prod", false}, {"live", false}, {"qa", true}} {
		request := newRequest(t0, 1, 1)
		request.Env = step.env
		reservation := limiter.Reserve(request).Reservation
		if (reservation != nil) != step.isAdmitted {
			t.Fatalf("request in %s: admitted = %t", step.env, reservation != nil)
		}
		if reservation != nil {
			limiter.Settle(reservation, 2, 3)
		}
	}
}
