package limits_test

import (
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

// configWithLimitsAtEveryLevel returns a configuration with limits at every level. key_a may make two requests a day.
func configWithLimitsAtEveryLevel() *control.TenantConfig {
	p := tenantConfig("Europe/Berlin", &manifest.Limits{Daily: &manifest.Window{Cost: new(bulkhead.Money(1000))}, Concurrency: new(int64(4))})
	p.Projects = map[string]manifest.Project{"p": {Environments: map[string]manifest.Environment{"prod": {Limits: dailyRequestLimit(100)}, "test": {Limits: dailyRequestLimit(1000)}}}}
	p.Accounts = []control.Account{accountWithLimits(dailyRequestLimit(50))}
	p.Policies = []control.Policy{{Name: "floor", Spec: manifest.Policy{Environments: []string{"test"}, Limits: dailyRequestLimit(7)}}}
	p.Keys = []control.Key{
		{ID: "key_a", Project: "p", Env: "prod", Account: "a", Limits: dailyRequestLimit(2)},
		{ID: "key_b", Project: "p", Env: "test", Account: "b", Limits: dailyRequestLimit(9)},
		{ID: "key_c", Project: "p", Env: "prod", Account: "a"},
	}
	return p
}

func TestListFiltersLimitsAndSortsByUtilization(t *testing.T) {
	l, err := limits.New("acme", configWithLimitsAtEveryLevel())
	if err != nil {
		t.Fatal(err)
	}
	a := newRequest(t0, 10, 10)
	a.Key = "key_a"
	open, done := l.Reserve(a).Reservation, l.Reserve(a).Reservation
	l.Settle(done, 20, 25)
	midnight := time.Date(2026, 5, 4, 22, 0, 0, 0, time.UTC)
	got := l.List(limits.Scope{Project: "p", Env: "prod", Account: "a", Key: "key_a"}, t0)
	want := []control.LimitStatus{
		{Level: "key", Name: "key_a", Limit: "requests per day", Max: "2", Used: "2", Reserved: "0", Remaining: "0", Utilization: 1, ResetsAt: midnight},
		{Level: "tenant", Name: "acme", Limit: "concurrent requests", Max: "4", Used: "0", Reserved: "1", Remaining: "3", Utilization: 0.25},
		{Level: "tenant", Name: "acme", Limit: "cost per day", Max: "0.000000001", Used: "0.000000000025", Reserved: "0.00000000003", Remaining: "0.000000000945", Utilization: 0.055, ResetsAt: midnight},
		{Level: "service account", Name: "p/a", Limit: "requests per day", Max: "50", Used: "2", Reserved: "0", Remaining: "48", Utilization: 0.04, ResetsAt: midnight},
		{Level: "environment", Name: "p/prod", Limit: "requests per day", Max: "100", Used: "2", Reserved: "0", Remaining: "98", Utilization: 0.02, ResetsAt: midnight},
	}
	if len(got) != len(want) {
		t.Fatalf("got %+v", got)
	}
	for i, c := range got {
		if d := c.Utilization - want[i].Utilization; d < -1e-9 || d > 1e-9 || !c.ResetsAt.Equal(want[i].ResetsAt) {
			t.Errorf("got %+v, want %+v", c, want[i])
		}
		c.Utilization, c.ResetsAt = want[i].Utilization, want[i].ResetsAt
		if c != want[i] {
			t.Errorf("got %+v, want %+v", c, want[i])
		}
	}
	l.Cancel(open)
	for filter, want := range map[[4]string]int{
		{}: 8,
		// Six limits match this filter: two of the tenant, and one each of the environment, the account, the
		// policy and key_b.
		{"p", "test"}: 6,
		{"p", "prod"}: 5,
		// Six limits match this filter: two of the tenant, and those of the environments, the policy and key_b.
		{"", "", "b"}:                  6,
		{"other"}:                      3, // two limits of the tenant, and that of the policy
		{"p", "prod", "a", "key_c"}:    4,
		{"p", "sandbox", "none", "no"}: 2,
	} {
		if got := l.List(limits.Scope{Project: filter[0], Env: filter[1], Account: filter[2], Key: bulkhead.KeyID(filter[3])}, t0); len(got) != want {
			t.Errorf("%v: %d limits, want %d: %+v", filter, len(got), want, got)
		}
	}
}

// A key's limits apply to that key only. They survive a restart and end when the key is revoked.
func TestKeyLimitsApplyToThatKeyOnly(t *testing.T) {
	p := configWithLimitsAtEveryLevel()
	l, err := limits.New("acme", p)
	if err != nil {
		t.Fatal(err)
	}
	of := func(key bulkhead.KeyID) limits.Request {
		a := newRequest(t0, 1, 1)
		a.Key = key
		return a
	}
	open := l.Reserve(of("key_a")).Reservation
	again, err := limits.New("acme", p)
	if err != nil {
		t.Fatal(err)
	}
	if err := again.Restore(l.Snapshot()); err != nil {
		t.Fatal(err)
	}
	if e := reserveAndSettle(t, again, of("key_a")); e != nil {
		t.Fatalf("the second of two: %v", e)
	}
	wantCode(t, reserveAndSettle(t, again, of("key_a")), bulkhead.QuotaExhausted, "daily_requests_exceeded")
	if e := reserveAndSettle(t, again, of("key_c")); e != nil {
		t.Errorf("another key of the account: %v", e)
	}
	if !again.CancelID(open.ID) {
		t.Fatal("the open reservation was lost")
	}
	if e := reserveAndSettle(t, again, of("key_a")); e != nil {
		t.Errorf("after a cancel: %v", e)
	}
	again.Reapply(limits.Intent{Scope: limits.Scope{Project: "p", Env: "prod", Account: "a", Key: "key_a"}, ID: 99, Tokens: 1, At: t0})
	wantCode(t, reserveAndSettle(t, again, of("key_a")), bulkhead.QuotaExhausted, "daily_requests_exceeded")
	p.Keys[0].Revoked = true
	if err := again.SetTenantConfig(p); err != nil {
		t.Fatal(err)
	}
	if got := again.List(limits.Scope{Key: "key_a"}, t0); len(got) != 6 {
		t.Errorf("limits of a revoked key: %+v", got)
	}
}
