package call_test

import (
	"encoding/json"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func TestLaterRequestsSkipProviderAfterItsFirstFailure(t *testing.T) {
	const requests = 6
	good := providerReplying(200, chatCompletionJSON(validUsageJSON))
	for _, tc := range []struct {
		name  string
		main  http.HandlerFunc
		first int // status of the first response
		calls int // expected number of calls to the first target; -1 if it is unreachable
		state control.TargetState
	}{
		{"dead", nil, 200, -1, control.TargetCooldown},
		{"silent", neverRespond, 200, 1, control.TargetCooldown},
		{"failing", providerReplying(500, `{}`), 200, 1, control.TargetCooldown},
		{"invalid response", providerReplying(200, `<html>`), 502, 1, control.TargetCooldown},
		{"cut", truncatedResponse, 200, 1, control.TargetCooldown},
		{"limited", withHeader("Retry-After", "7", providerReplying(429, `{}`)), 200, 1, control.TargetCooldown},
		{"limited, without a hint", providerReplying(429, `{}`), 200, requests, control.TargetServing},
		{"misconfigured", providerReplying(401, `{}`), 200, requests, control.TargetServing},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var calls requestRecorder
			main := tc.main
			if main != nil {
				main = calls.wrap(main)
			}
			opts := fixtureOptions{main: main, spare: good}
			if tc.name == "silent" {
				opts.editTenant = withShortTimeout
			}
			f := newFixture(t, opts)
			for i := range requests {
				want := http.StatusOK
				if i == 0 {
					want = tc.first
				}
				if resp := f.do(testRequest{body: chatBodyWithFallback}); resp.status != want {
					t.Errorf("request %d: status %d, want %d", i+1, resp.status, want)
				}
			}
			if n := calls.count(); tc.calls >= 0 && n != tc.calls {
				t.Errorf("%d calls to the first target, want %d", n, tc.calls)
			}
			if tc.calls < 0 {
				tried := 0
				for _, r := range f.waitForReceipts(requests) {
					if r.Provider == "main" {
						tried++
					}
				}
				if tried != 1 {
					t.Errorf("%d attempts at the first target, want 1", tried)
				}
			}
			skipped := 0
			if err := f.accountant.Query(t.Context(), requestlog.Filter{}, func(raw []byte) error {
				var r receipt.Record
				err := json.Unmarshal(raw, &r)
				if r.SkippedTargets == "main/tiny" {
					skipped++
				}
				return err
			}); err != nil {
				t.Error(err)
			}
			wantSkipped := 0
			if tc.state == control.TargetCooldown {
				wantSkipped = requests - 1
			}
			if skipped != wantSkipped {
				t.Errorf("%d requests are logged as skipping the first target, want %d", skipped, wantSkipped)
			}
			for _, got := range f.caller.Status().Targets {
				if got.Provider == "main" && got.State != tc.state {
					t.Errorf("the first target is %s, want %s", got.State, tc.state)
				}
			}
		})
	}
}

func TestQueuedRequestsSkipProviderThatFailedWhileTheyWaited(t *testing.T) {
	t.Parallel()
	var calls requestRecorder
	const requests = 5
	one := int64(1)
	f := newFixture(t, fixtureOptions{main: calls.wrap(neverRespond), spare: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) {
		cfg.Providers[0].Timeout = 300 * time.Millisecond // long enough for all other requests to be queued
	}, limits: &manifest.Limits{Concurrency: &one}})
	var wg sync.WaitGroup
	for range requests {
		wg.Go(func() { f.do(testRequest{body: chatBodyWithFallback}) })
	}
	wg.Wait()
	if n := calls.count(); n != 1 {
		t.Errorf("%d calls to the silent target, want 1", n)
	}
}

func TestRequestReferringToProviderStoredContentGoesToThatProviderDespiteCooldown(t *testing.T) {
	var main, spare requestRecorder
	f := newFixture(t, fixtureOptions{main: main.wrap(providerReplying(500, `{}`)), spare: spare.wrap(providerReplying(200, `{}`)), editTenant: func(cfg *control.TenantConfig) {
		for i := range cfg.Providers {
			cfg.Providers[i].Tenant = accountingtest.Tenant
		}
		delete(cfg.Routes, "solo") // other environments could reach the provider through this route
		delete(cfg.Routes, "unpriced")
	}})
	f.do(testRequest{body: chatBodyWithFallback})
	before := main.count()
	f.do(testRequest{endpoint: "responses", body: `{"model":"fast","input":"hi","conversation":"conv_1"}`})
	if main.count() != before+1 {
		t.Error("the first target was skipped")
	}
}

func TestRequestIsStillSentWhenCircuitBreakersOfAllProvidersAreOpen(t *testing.T) {
	var first, second requestRecorder
	f := newFixture(t, fixtureOptions{main: first.wrap(providerReplying(500, `{}`)), spare: second.wrap(providerReplying(500, `{}`))})
	for range 3 {
		if resp := f.do(testRequest{body: chatBodyWithFallback}); resp.errorCode() != "upstream_error" {
			t.Errorf("client got %s", resp.body)
		}
	}
	if first.count() != 3 || second.count() != 3 {
		t.Errorf("%d and %d calls, want 3 each", first.count(), second.count())
	}
}

func TestChangingProviderURLResetsItsCircuitBreaker(t *testing.T) {
	var calls requestRecorder
	f := newFixture(t, fixtureOptions{main: calls.wrap(providerReplying(500, `{}`)), spare: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	f.do(testRequest{body: chatBodyWithFallback})
	p := *f.tenant
	p.Rev++
	p.Providers = append([]control.Provider(nil), p.Providers...)
	p.Providers[0].BaseURL += "/"
	f.accountant.SetTenantConfig(&p)
	f.caller.SetTenantConfig(&p)
	f.do(testRequest{body: chatBodyWithFallback})
	if n := calls.count(); n != 2 {
		t.Errorf("%d calls to the first target, want 2", n)
	}
}
