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

// routed changes the routes of a policy.
func routed(change func(name string, r *manifest.Route)) func(p *control.TenantConfig) {
	return func(p *control.TenantConfig) {
		for name, r := range p.Routes {
			change(name, &r)
			p.Routes[name] = r
		}
	}
}

func permits(what, permission string) func(p *control.TenantConfig) {
	return routed(func(_ string, r *manifest.Route) { r.Permissions = map[string]string{what: permission} })
}

// logged returns the newest line of the log.
func (s *shop) logged() (r receipt.Record) {
	s.t.Helper()
	if err := s.books.Query(s.t.Context(), requestlog.Filter{Limit: 1}, func(raw []byte) error { return json.Unmarshal(raw, &r) }); err != nil {
		s.t.Fatal(err)
	}
	return r
}

// TestFallbackAfterACharge: where the first target may have charged, the next one is asked only
// if the budget can pay for both. Each has its receipt, and the client gets one answer.
func TestFallbackAfterACharge(t *testing.T) {
	good := reply(200, completion(goodUsage))
	for name, main := range map[string]http.HandlerFunc{"silent": hang, "dropped": drop, "cut": cut, "cut before the text": brokenOff(": comment\n\n", piece(""))} {
		for _, stream := range []bool{false, true} {
			for _, budget := range []int64{0, 900, 1 << 20} { // a first request reserves some 600 tokens
				t.Run(fmt.Sprint(name, ", stream ", stream, ", budget ", budget), func(t *testing.T) {
					t.Parallel()
					var spare seen
					o := setup{main: main, spare: spare.then(good), policy: func(p *control.TenantConfig) { p.Providers[0].Timeout = 300 * time.Millisecond }}
					if budget > 0 {
						o.limits = tokensADay(budget)
					}
					s := newShop(t, o)
					body := chat
					if stream {
						body = strings.Replace(chat, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)
					}
					a := s.do(ask{body: body})
					all := s.ended(1)
					if budget == 900 {
						if a.status != 504 && a.status != 502 || spare.count() != 0 || len(all) != 1 {
							t.Errorf("%d %s, %d calls to the second target, %d receipts", a.status, a.body, spare.count(), len(all))
						}
						return
					}
					if a.status != 200 || strings.Count(a.body, "hello") != 1 || spare.count() != 1 || len(all) != 2 {
						t.Fatalf("%d %s, %d calls to the second target, %d receipts", a.status, a.body, spare.count(), len(all))
					}
					first, second := all[0], all[1]
					if first.Final || !first.Unknown && !first.Estimated || first.Attempt != 1 || first.Provider != "main" {
						t.Errorf("first receipt %s", describe(first))
					}
					if describe(second) != "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=2" {
						t.Errorf("second receipt %s", describe(second))
					}
					if r := s.books.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"}); r.Tokens.Reserved > 0 {
						t.Errorf("%+v", r)
					}
				})
			}
		}
	}
}

// TestPromise: a request whose answer would come too late is cut, or a target takes over that is
// marked fast. An answer that has begun is never taken over.
func TestPromise(t *testing.T) {
	good := reply(200, completion(goodUsage))
	begun := func(w http.ResponseWriter, r *http.Request) { events(piece("a"))(w, r); <-r.Context().Done() }
	latency := func(r *manifest.Route) { r.MaxLatency = "600ms" }
	for _, c := range []struct {
		name   string
		main   http.HandlerFunc
		stream bool
		fast   bool
		route  func(r *manifest.Route)
		policy manifest.Policy
		status int
		code   string
	}{
		{"late", hang, false, false, latency, manifest.Policy{}, 504, "latency_exceeded"},
		{"late, with a fast target", hang, false, true, latency, manifest.Policy{}, 200, ""},
		{"late by the policy", hang, false, false, func(r *manifest.Route) { r.MaxLatency = "1h" }, manifest.Policy{MaxLatency: "600ms"}, 504, "latency_exceeded"},
		{"of another environment", good, false, false, latency, manifest.Policy{Environments: []string{"test"}, MaxLatency: "1ms"}, 200, ""},
		{"late first event", hang, true, false, func(r *manifest.Route) { r.MaxTTFT = "600ms" }, manifest.Policy{}, 504, "latency_exceeded"},
		{"late first event, with a fast target", hang, true, true, func(r *manifest.Route) { r.MaxTTFT = "600ms" }, manifest.Policy{}, 200, ""},
		{"late end of a stream", begun, true, true, latency, manifest.Policy{}, 200, "latency_exceeded"},
		{"only the first event is promised", begun, true, true, func(r *manifest.Route) { r.MaxTTFT = "300ms" }, manifest.Policy{}, 200, "upstream_timeout"},
		{"failed in time", reply(500, `{}`), false, false, func(r *manifest.Route) { r.MaxLatency = "20s" }, manifest.Policy{}, 200, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, setup{main: c.main, spare: good, policy: func(p *control.TenantConfig) {
				p.Providers[0].Timeout = 5 * time.Second
				p.Policies = []control.Policy{{Name: "sla", Spec: c.policy}}
				r := p.Routes["fast"]
				c.route(&r)
				r.Targets[1].Fast = c.fast
				p.Routes["fast"] = r
			}})
			body := chat
			if c.stream {
				body = strings.Replace(chat, `"max_tokens"`, `"stream":true,"max_tokens"`, 1)
			}
			a := s.do(ask{body: body})
			if a.status != c.status || a.code() != c.code {
				t.Errorf("%d %s, want %d %s", a.status, a.body, c.status, c.code)
			}
			if tried := a.header.Get("X-Bulkhead-Attempts"); c.status == 504 && tried != "1" {
				t.Errorf("%s attempts, though no other target is fast", tried)
			}
			want := bulkhead.Served
			if c.code != "" {
				want = bulkhead.TimedOut
			}
			if r := s.last(1); r.Outcome != want || r.Code != c.code {
				t.Errorf("receipt %s", describe(r))
			}
		})
	}
}

// TestRetriesHaveABudget: a target without another one behind it gets requests again that it
// refused, one for ten that it has answered.
func TestRetriesHaveABudget(t *testing.T) {
	const good, bad = 40, 10
	long := strings.Replace(solo, "hi", strings.Repeat("word ", 100_000), 1)
	for _, c := range []struct {
		body, promise string
		refusal       http.HandlerFunc
		retries       int
	}{
		{solo, "", reply(503, `{}`), good / 10},
		{solo, "1h", reply(503, `{}`), 0},                   // a second try could be late
		{long, "", reply(200, `{"error":{"code":503}}`), 0}, // the body is not kept for ever
	} {
		var calls seen
		s := newShop(t, setup{main: calls.then(func(w http.ResponseWriter, r *http.Request) {
			if calls.count() <= good {
				reply(200, completion(goodUsage))(w, r)
				return
			}
			c.refusal(w, r)
		}), policy: func(p *control.TenantConfig) {
			r := p.Routes["solo"]
			r.MaxLatency = c.promise
			p.Routes["solo"] = r
		}})
		for i := range good + bad {
			body := solo
			if i >= good {
				body = c.body
			}
			if a := s.do(ask{body: body}); a.header.Get("X-Bulkhead-Attempts") > "2" {
				t.Errorf("one request was tried %s times", a.header.Get("X-Bulkhead-Attempts"))
			}
		}
		if n := calls.count(); n != good+bad+c.retries {
			t.Errorf("%d bytes, promise %q: %d calls for %d requests", len(c.body), c.promise, n, good+bad)
		}
		s.ended(good + bad)
	}
}

// TestAbleTargets: a request goes to the first target that can do what it needs.
func TestAbleTargets(t *testing.T) {
	const picture = `{"model":"fast","messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://example.com/a.png"}}]}]}`
	const tools = `{"model":"fast","messages":[],"tools":[{"type":"function","function":{"name":"f"}}]}`
	long := strings.Replace(chat, "hi", strings.Repeat("word ", 10_000), 1)
	overflow := reply(400, `{"error":{"code":"context_length_exceeded"}}`)
	for _, c := range []struct {
		name, body string
		main       http.HandlerFunc
		first      manifest.Target
		larger     int64 // window of the second
		want       string
	}{
		{"text", chat, nil, manifest.Target{Unsupported: []string{"vision", "tools"}, Context: 8000}, 0, "main"},
		{"picture", picture, nil, manifest.Target{Unsupported: []string{"vision"}}, 0, "spare"},
		{"tools", tools, nil, manifest.Target{Unsupported: []string{"tools"}}, 0, "spare"},
		{"long", long, nil, manifest.Target{Context: 8000}, 0, "spare"},
		{"too long for all", long, nil, manifest.Target{Context: 8000}, 4000, "main"},
		{"longer than it seems", chat, overflow, manifest.Target{Context: 8000}, 16_000, "spare"},
		{"longer than it seems for all", chat, overflow, manifest.Target{Context: 8000}, 8000, ""},
	} {
		good := reply(200, completion(goodUsage))
		main := c.main
		if main == nil {
			main = good
		}
		s := newShop(t, setup{main: main, spare: good, policy: func(p *control.TenantConfig) {
			targets := p.Routes["fast"].Targets
			targets[0].Unsupported, targets[0].Context, targets[1].Context = c.first.Unsupported, c.first.Context, c.larger
		}})
		a := s.do(ask{body: c.body})
		if got, _, _ := strings.Cut(a.header.Get("X-Bulkhead-Route"), "/"); a.status == 200 && got != c.want || (a.status == 200) != (c.want != "") {
			t.Errorf("%s: %d by %s, want %s: %s", c.name, a.status, got, c.want, a.body)
		}
	}
}

// TestPatternsReachTheProvider: what a star stands for is the provider's model. The log and the
// bill have the name of the route, because clients could invent any number of models.
func TestPatternsReachTheProvider(t *testing.T) {
	var calls seen
	s := newShop(t, setup{main: calls.then(reply(200, completion(goodUsage))), policy: func(p *control.TenantConfig) {
		p.Routes["vendor/*"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "*"}}}
	}})
	a := s.do(ask{body: strings.Replace(solo, "solo", "vendor/large v2", 1)})
	if a.status != 200 || !strings.Contains(calls.bodies[0], `"model":"large v2"`) {
		t.Fatalf("%d %s, asked %q", a.status, a.body, calls.bodies)
	}
	if r := s.last(1); r.Model != "vendor/*" || r.UpstreamModel != "large v2" {
		t.Errorf("booked as %s, %s", r.Model, r.UpstreamModel)
	}
	if a := s.do(ask{endpoint: "models"}); strings.Contains(a.body, "*") {
		t.Errorf("the list has a pattern: %s", a.body)
	}
}

// TestPatternsStayBelowTheirPath: where a path has the model, a client chooses nothing else in it.
func TestPatternsStayBelowTheirPath(t *testing.T) {
	for _, model := range []string{"..", "../..", "a/../../b", "./a", "..;x", "%2e%2e", "a?b", "a#b"} {
		for name, a := range map[string]provider.Adapter{"bedrock": bedrock.New(), "gemini": gemini.New()} {
			var lines []string
			s := newShop(t, setup{adapters: map[string]provider.Adapter{"openai": a}, policy: func(p *control.TenantConfig) {
				p.Routes["v/*"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "*"}}}
			}, main: func(w http.ResponseWriter, r *http.Request) {
				lines = append(lines, r.RequestURI)
				reply(500, "")(w, r)
			}})
			got := s.do(ask{body: strings.Replace(solo, "solo", "v/"+model, 1)})
			for _, line := range lines {
				segments, err := url.PathUnescape(line)
				if all := strings.Split(segments, "/"); err != nil || slices.Contains(all, "..") || slices.Contains(all, ".") || strings.ContainsAny(line, "?#;") {
					t.Errorf("%s, %s: the provider was asked for %s", name, model, line)
				}
			}
			if len(lines) == 0 && got.code() != "model_not_found" {
				t.Errorf("%s, %s: %d %s", name, model, got.status, got.body)
			}
		}
	}
}
