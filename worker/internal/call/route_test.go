package call_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// withRouteChange applies change to every route of the tenant.
func withRouteChange(change func(name string, r *manifest.Route)) func(cfg *control.TenantConfig) {
	return func(cfg *control.TenantConfig) {
		for name, r := range cfg.Routes {
			change(name, &r)
			cfg.Routes[name] = r
		}
	}
}

// withRoutePermission sets, on every route, whether the provider feature named what is allowed, stripped or refused.
func withRoutePermission(what, permission string) func(cfg *control.TenantConfig) {
	return withRouteChange(func(_ string, r *manifest.Route) { r.Permissions = map[string]string{what: permission} })
}

// newestLogRecord returns the newest record of the request log.
func (f *fixture) newestLogRecord() (r receipt.Record) {
	f.t.Helper()
	if err := f.accountant.Query(f.t.Context(), requestlog.Filter{Limit: 1}, func(raw []byte) error { return json.Unmarshal(raw, &r) }); err != nil {
		f.t.Fatal(err)
	}
	return r
}

func TestFallbackAfterPossiblyChargedAttemptNeedsBudgetForBothAttempts(t *testing.T) {
	good := providerReplying(200, chatCompletionJSON(validUsageJSON))
	for name, main := range map[string]http.HandlerFunc{"silent": neverRespond, "dropped": closeWithoutResponse, "cut": truncatedResponse, "cut before the text": abortedStream(": comment\n\n", textEvent(""))} {
		for _, stream := range []bool{false, true} {
			for _, budget := range []int64{0, 900, 1 << 20} { // the first attempt reserves about 600 tokens
				t.Run(fmt.Sprint(name, ", stream ", stream, ", budget ", budget), func(t *testing.T) {
					t.Parallel()
					var spare requestRecorder
					opts := fixtureOptions{main: main, spare: spare.wrap(good), editTenant: func(cfg *control.TenantConfig) { cfg.Providers[0].Timeout = 300 * time.Millisecond }}
					if budget > 0 {
						opts.limits = tokensPerDay(budget)
					}
					f := newFixture(t, opts)
					body := chatBodyWithFallback
					if stream {
						body = strings.Replace(chatBodyWithFallback, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)
					}
					resp := f.do(testRequest{body: body})
					all := f.waitForReceipts(1)
					if budget == 900 {
						failed := resp.status == 504 || resp.status == 502
						if !failed || spare.count() != 0 || len(all) != 1 {
							t.Errorf("%d %s, %d calls to the second target, %d receipts", resp.status, resp.body, spare.count(), len(all))
						}
						return
					}
					if resp.status != 200 || strings.Count(resp.body, "hello") != 1 || spare.count() != 1 || len(all) != 2 {
						t.Fatalf("%d %s, %d calls to the second target, %d receipts", resp.status, resp.body, spare.count(), len(all))
					}
					first, second := all[0], all[1]
					mayBeCharged := first.Unknown || first.Estimated
					if first.Final || !mayBeCharged || first.Attempt != 1 || first.Provider != "main" {
						t.Errorf("first receipt %s", describeReceipt(first))
					}
					if describeReceipt(second) != "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=2" {
						t.Errorf("second receipt %s", describeReceipt(second))
					}
					if r := f.accountant.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"}); r.Tokens.Reserved > 0 {
						t.Errorf("%+v", r)
					}
				})
			}
		}
	}
}

// A response that has started is never handed to another target.
func TestLatencyLimitCancelsRequestOrFallsBackToFastTarget(t *testing.T) {
	good := providerReplying(200, chatCompletionJSON(validUsageJSON))
	begun := func(w http.ResponseWriter, r *http.Request) { streamEvents(textEvent("a"))(w, r); <-r.Context().Done() }
	latency := func(r *manifest.Route) { r.MaxLatency = "600ms" }
	for _, tc := range []struct {
		name   string
		main   http.HandlerFunc
		stream bool
		fast   bool
		route  func(r *manifest.Route)
		policy manifest.Policy
		status int
		code   string
	}{
		{"late", neverRespond, false, false, latency, manifest.Policy{}, 504, "latency_exceeded"},
		{"late, with a fast target", neverRespond, false, true, latency, manifest.Policy{}, 200, ""},
		{"late by the policy", neverRespond, false, false, func(r *manifest.Route) { r.MaxLatency = "1h" }, manifest.Policy{MaxLatency: "600ms"}, 504, "latency_exceeded"},
		{"of another environment", good, false, false, latency, manifest.Policy{Environments: []string{"test"}, MaxLatency: "1ms"}, 200, ""},
		{"late first event", neverRespond, true, false, func(r *manifest.Route) { r.MaxTTFT = "600ms" }, manifest.Policy{}, 504, "latency_exceeded"},
		{"late first event, with a fast target", neverRespond, true, true, func(r *manifest.Route) { r.MaxTTFT = "600ms" }, manifest.Policy{}, 200, ""},
		{"late end of a stream", begun, true, true, latency, manifest.Policy{}, 200, "latency_exceeded"},
		{"only the first event has an objective", begun, true, true, func(r *manifest.Route) { r.MaxTTFT = "300ms" }, manifest.Policy{}, 200, "upstream_timeout"},
		{"failed in time", providerReplying(500, `{}`), false, false, func(r *manifest.Route) { r.MaxLatency = "20s" }, manifest.Policy{}, 200, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if testing.Short() && tc.code == "upstream_timeout" {
				t.Skip("waits for the provider timeout of 5 s")
			}
			t.Parallel()
			f := newFixture(t, fixtureOptions{main: tc.main, spare: good, editTenant: func(cfg *control.TenantConfig) {
				cfg.Providers[0].Timeout = 5 * time.Second
				cfg.Policies = []control.Policy{{Name: "sla", Spec: tc.policy}}
				r := cfg.Routes["fast"]
				tc.route(&r)
				r.Targets[1].Fast = tc.fast
				cfg.Routes["fast"] = r
			}})
			body := chatBodyWithFallback
			if tc.stream {
				body = strings.Replace(chatBodyWithFallback, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)
			}
			resp := f.do(testRequest{body: body})
			if resp.status != tc.status || resp.errorCode() != tc.code {
				t.Errorf("%d %s, want %d %s", resp.status, resp.body, tc.status, tc.code)
			}
			if tried := resp.header.Get("X-Bulkhead-Attempts"); tc.status == 504 && tried != "1" {
				t.Errorf("%s attempts, though no other target is fast", tried)
			}
			want := bulkhead.Served
			if tc.code != "" {
				want = bulkhead.TimedOut
			}
			if r := f.lastReceipt(1); r.Outcome != want || r.Code != tc.code {
				t.Errorf("receipt %s", describeReceipt(r))
			}
		})
	}
}

func TestRetriesOfLastFallbackAreLimitedToOnePerTenSuccesses(t *testing.T) {
	const good, bad = 40, 10
	long := strings.Replace(chatBody, "hi", strings.Repeat("word ", 100_000), 1)
	for _, tc := range []struct {
		body, promise string
		refusal       http.HandlerFunc
		retries       int
	}{
		{chatBody, "", providerReplying(503, `{}`), good / 10},
		{chatBody, "1h", providerReplying(503, `{}`), 0},               // a retry could exceed the route's latency limit
		{long, "", providerReplying(200, `{"error":{"code":503}}`), 0}, // a large body is freed, so it cannot be resent
	} {
		var calls requestRecorder
		f := newFixture(t, fixtureOptions{main: calls.wrap(func(w http.ResponseWriter, r *http.Request) {
			if calls.count() <= good {
				providerReplying(200, chatCompletionJSON(validUsageJSON))(w, r)
				return
			}
			tc.refusal(w, r)
		}), editTenant: func(cfg *control.TenantConfig) {
			r := cfg.Routes["solo"]
			r.MaxLatency = tc.promise
			cfg.Routes["solo"] = r
		}})
		for i := range good + bad {
			body := chatBody
			if i >= good {
				body = tc.body
			}
			if resp := f.do(testRequest{body: body}); resp.header.Get("X-Bulkhead-Attempts") > "2" {
				t.Errorf("one request was tried %s times", resp.header.Get("X-Bulkhead-Attempts"))
			}
		}
		if n := calls.count(); n != good+bad+tc.retries {
			t.Errorf("%d bytes, max latency %q: %d calls for %d requests", len(tc.body), tc.promise, n, good+bad)
		}
		f.waitForReceipts(good + bad)
	}
}

func TestRequestGoesToFirstModelWithRequiredContextWindowAndFeatures(t *testing.T) {
	const image = `{"model":"fast","messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://example.com/a.png"}}]}]}`
	const tools = `{"model":"fast","messages":[],"tools":[{"type":"function","function":{"name":"f"}}]}`
	long := strings.Replace(chatBodyWithFallback, "hi", strings.Repeat("word ", 10_000), 1)
	overflow := providerReplying(400, `{"error":{"code":"context_length_exceeded"}}`)
	for _, tc := range []struct {
		name, body string
		main       http.HandlerFunc
		first      manifest.Target
		larger     int64  // context window of the second target
		want       string // provider that serves the request
	}{
		{"text", chatBodyWithFallback, nil, manifest.Target{Unsupported: []string{"vision", "tools"}, Context: 8000}, 0, "main"},
		{"image", image, nil, manifest.Target{Unsupported: []string{"vision"}}, 0, "spare"},
		{"tools", tools, nil, manifest.Target{Unsupported: []string{"tools"}}, 0, "spare"},
		{"long", long, nil, manifest.Target{Context: 8000}, 0, "spare"},
		{"too long for all", long, nil, manifest.Target{Context: 8000}, 4000, "main"},
		{"longer than it seems", chatBodyWithFallback, overflow, manifest.Target{Context: 8000}, 16_000, "spare"},
		{"longer than it seems for all", chatBodyWithFallback, overflow, manifest.Target{Context: 8000}, 8000, ""},
	} {
		good := providerReplying(200, chatCompletionJSON(validUsageJSON))
		main := tc.main
		if main == nil {
			main = good
		}
		f := newFixture(t, fixtureOptions{main: main, spare: good, editTenant: func(cfg *control.TenantConfig) {
			targets := cfg.Routes["fast"].Targets
			targets[0].Unsupported, targets[0].Context = tc.first.Unsupported, tc.first.Context
			targets[1].Context = tc.larger
		}})
		resp := f.do(testRequest{body: tc.body})
		got := ""
		if resp.status == 200 {
			got, _, _ = strings.Cut(resp.header.Get("X-Bulkhead-Route"), "/")
		}
		if got != tc.want {
			t.Errorf("%s: %d by %s, want %s: %s", tc.name, resp.status, got, tc.want, resp.body)
		}
	}
}

// The receipt names the route pattern, because clients could invent any number of model names.
func TestWildcardRouteForwardsMatchedModelName(t *testing.T) {
	var calls requestRecorder
	f := newFixture(t, fixtureOptions{main: calls.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editTenant: func(cfg *control.TenantConfig) {
		cfg.Routes["vendor/*"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "*"}}}
	}})
	resp := f.do(testRequest{body: strings.Replace(chatBody, "solo", "vendor/large v2", 1)})
	if resp.status != 200 || !strings.Contains(calls.bodies[0], `"model":"large v2"`) {
		t.Fatalf("%d %s, asked %q", resp.status, resp.body, calls.bodies)
	}
	if r := f.lastReceipt(1); r.Model != "vendor/*" || r.UpstreamModel != "large v2" {
		t.Errorf("recorded as %s, %s", r.Model, r.UpstreamModel)
	}
	if resp := f.do(testRequest{endpoint: "models"}); strings.Contains(resp.body, "*") {
		t.Errorf("the list has a pattern: %s", resp.body)
	}
}

func TestWildcardModelNameCannotEscapeProviderPath(t *testing.T) {
	for _, model := range []string{"..", "../..", "a/../../b", "./a", "..;x", "%2e%2e", "a?b", "a#b"} {
		for name, a := range map[string]provider.Adapter{"bedrock": bedrock.New(), "gemini": gemini.New()} {
			var lines []string
			f := newFixture(t, fixtureOptions{adapters: map[string]provider.Adapter{"openai": a}, editTenant: func(cfg *control.TenantConfig) {
				cfg.Routes["v/*"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "*"}}}
			}, main: func(w http.ResponseWriter, r *http.Request) {
				lines = append(lines, r.RequestURI)
				providerReplying(500, "")(w, r)
			}})
			got := f.do(testRequest{body: strings.Replace(chatBody, "solo", "v/"+model, 1)})
			for _, line := range lines {
				segments, err := url.PathUnescape(line)
				if all := strings.Split(segments, "/"); err != nil || slices.Contains(all, "..") || slices.Contains(all, ".") || strings.ContainsAny(line, "?#;") {
					t.Errorf("%s, %s: the provider received a request for %s", name, model, line)
				}
			}
			if len(lines) == 0 && got.errorCode() != "model_not_found" {
				t.Errorf("%s, %s: %d %s", name, model, got.status, got.body)
			}
		}
	}
}
