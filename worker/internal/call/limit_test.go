package call_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
)

func TestProviderThatIgnoresMaxTokensIsCutOffAtTheLimit(t *testing.T) {
	ended := make(chan struct{})
	limit := int64(1000)
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(limit), main: func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		_, _ = io.Copy(io.Discard, r.Body)
		for range 100_000 {
			if _, err := io.WriteString(w, textEvent(strings.Repeat("word ", 40))); err != nil {
				return
			}
			w.(http.Flusher).Flush()
		}
	}})
	resp := f.do(testRequest{body: strings.Replace(streamBody, `"max_tokens":50`, `"max_tokens":20`, 1)})
	if resp.errorCode() != "limit_reached" || strings.Contains(resp.body, "[DONE]") {
		t.Errorf("client got %.200q ... code %s", resp.body, resp.errorCode())
	}
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Fatal("the provider's request was not canceled")
	}
	r := f.lastReceipt(1)
	if r.Outcome != bulkhead.RefusedLimit || r.Unknown || r.Usage.Total() > limit || r.Usage.OutputTokens() < 20 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestOutputBeyondMaxTokensIsChargedWhileLimitsAllow(t *testing.T) {
	text := strings.Repeat("word ", 100)
	report := strings.Replace(usageEvent, `"completion_tokens":7,"total_tokens":12`, `"completion_tokens":30`, 1)
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(100_000), main: streamEvents(textEvent(text), textEvent(text), finishEvent, report, doneEvent)})
	resp := f.do(testRequest{body: strings.Replace(streamBody, `"max_tokens":50`, `"max_tokens":20`, 1)})
	if r := f.lastReceipt(1); !strings.HasSuffix(resp.body, doneEvent) || r.Outcome != bulkhead.Served || r.Suspect || r.Usage.OutputTokens() != 30 {
		t.Errorf("receipt %s, client got %q", describeReceipt(r), resp.body)
	}
}

func TestEstimatedOutputTokenCountNeverExceedsMaxTokens(t *testing.T) {
	t.Parallel()
	long := strings.Replace(chatCompletionJSON(""), "hello", strings.Repeat("word ", 1000), 1)
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(100_000), main: providerReplying(200, long)})
	f.do(testRequest{body: chatBody})
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Served || !r.Estimated || r.Usage.OutputTokens() != 50 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestMaxTokensIsClampedToTheRemainingLimit(t *testing.T) {
	var asked requestRecorder
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(2000), main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
	body := `{"model":"solo","messages":[{"role":"user","content":"hi"}]}`
	resp := f.do(testRequest{body: body})
	clamp := resp.header.Get("X-Bulkhead-Clamped")
	n, err := strconv.ParseInt(strings.TrimPrefix(clamp, "max_tokens="), 10, 64)
	if resp.status != 200 || err != nil || n < 1 || n >= 2000 || !strings.Contains(asked.bodies[0], `"max_tokens":`+strconv.FormatInt(n, 10)) {
		t.Errorf("clamped %q, provider received %s", clamp, asked.bodies[0])
	}
	if r := f.lastReceipt(1); r.Clamped != n || r.Outcome != bulkhead.Served {
		t.Errorf("receipt says clamped %d", r.Clamped)
	}
	// The client's max_tokens is kept unless it exceeds the limit.
	resp = f.do(testRequest{body: strings.Replace(body, `{"model"`, `{"max_tokens":30,"model"`, 1)})
	if resp.header.Get("X-Bulkhead-Clamped") != "" || !strings.Contains(asked.bodies[1], `"max_tokens":30`) {
		t.Errorf("clamped %q, provider received %s", resp.header.Get("X-Bulkhead-Clamped"), asked.bodies[1])
	}
	resp = f.do(testRequest{body: strings.Replace(body, `{"model"`, `{"max_tokens":32000,"model"`, 1)})
	clamp = strings.Replace(resp.header.Get("X-Bulkhead-Clamped"), "=", `":`, 1)
	if resp.status != 200 || clamp == "" || !strings.Contains(asked.bodies[2], `"`+clamp) {
		t.Errorf("max_tokens beyond the limit: %d %s, clamped %q, provider received %s", resp.status, resp.body, clamp, asked.bodies[2])
	}
	// A thinking budget cannot be lowered, so the request is refused.
	resp = f.do(testRequest{body: strings.Replace(body, `{"model"`, `{"max_tokens":9000,"thinking":{"type":"enabled","budget_tokens":8000},"model"`, 1)})
	if resp.status != 429 || resp.header.Get("X-Should-Retry") != "false" || resp.header.Get("Retry-After") != "" || !strings.Contains(resp.body, "The request may need 8") {
		t.Errorf("a thinking budget beyond the limit: %d %s, header %v", resp.status, resp.body, resp.header)
	}
	f.waitForReceipts(4)
}

func TestRequestWithoutLimitsIsForwardedUnchangedExceptForModelName(t *testing.T) {
	var asked requestRecorder
	f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
	resp := f.do(testRequest{body: `{"messages":[{"role":"user","content":"hi"}], "transforms":[1.50,"\u00e9"] ,"model":"solo"}`,
		header: map[string]string{"Cookie": "a=b", "X-Custom": "1", "Authorization": "Bearer of-the-client"}})
	want := `{"messages":[{"role":"user","content":"hi"}], "transforms":[1.50,"\u00e9"] ,"model":"tiny"}`
	if resp.status != 200 || asked.bodies[0] != want {
		t.Errorf("provider received %s, want %s", asked.bodies[0], want)
	}
	for name := range asked.headers[0] {
		switch name {
		case "Content-Type", "Content-Length", "Accept-Encoding", "User-Agent", "X-Client-Request-Id":
		default:
			t.Errorf("header %s went to the provider", name)
		}
	}
	f.lastReceipt(1)
}

func TestRateLimitHeadersUseOpenAIOrAnthropicNamesDependingOnClient(t *testing.T) {
	requests, tokens := int64(10), int64(100_000)
	f := newFixture(t, fixtureOptions{
		main:   providerReplying(200, chatCompletionJSON(validUsageJSON)),
		limits: &manifest.Limits{RequestsPerMinute: &requests, TokensPerMinute: &tokens},
	})
	h := f.do(testRequest{body: chatBody}).header
	if h.Get("X-Ratelimit-Limit-Requests") != "10" || h.Get("X-Ratelimit-Remaining-Requests") != "9" || h.Get("X-Ratelimit-Remaining-Tokens") != "99988" {
		t.Errorf("header %v", h)
	}
	if _, err := time.ParseDuration(h.Get("X-Ratelimit-Reset-Tokens")); err != nil {
		t.Error(err)
	}
	h = f.do(testRequest{endpoint: "messages", body: `{"model":"none","messages":[],"max_tokens":1}`}).header
	if h.Get("Anthropic-Ratelimit-Requests-Limit") != "10" {
		t.Errorf("header %v", h)
	}
	if _, err := time.Parse(time.RFC3339, h.Get("Anthropic-Ratelimit-Requests-Reset")); err != nil {
		t.Error(err)
	}
	for range 9 {
		f.do(testRequest{body: chatBody})
	}
	resp := f.do(testRequest{body: chatBody})
	if after, err := strconv.Atoi(resp.header.Get("Retry-After")); resp.status != 429 || err != nil || after < 1 || after > 60 || resp.header.Get("Retry-After-Ms") == "" {
		t.Errorf("beyond the limit: %d %v", resp.status, resp.header)
	}
	if r := f.lastReceipt(12); r.Outcome != bulkhead.RefusedLimit {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestLimitErrorNamesTheLimitItsOwnerRemainingAmountAndResetTime(t *testing.T) {
	t.Parallel()
	one, few := new(int64(1)), new(int64(60))
	cheap := new(bulkhead.Money(100))
	for what, tc := range map[string]struct {
		limits *manifest.Limits
		header string // suffix of the rate limit header that shows too little remaining
		again  string // when to retry: "soon", "window" (after the day or month), or "" (never)
	}{
		"requests per minute": {&manifest.Limits{RequestsPerMinute: one}, "Requests", "soon"},
		"requests at once":    {&manifest.Limits{RequestsPerMinute: few, Burst: new(int64(0))}, "Requests", "soon"},
		"tokens per minute":   {&manifest.Limits{TokensPerMinute: few}, "Tokens", "soon"},
		"concurrent requests": {&manifest.Limits{Concurrency: new(int64(0))}, "", ""},
		"requests per day":    {&manifest.Limits{Daily: &manifest.Window{Requests: one}}, "Requests", "window"},
		"tokens per day":      {&manifest.Limits{Daily: &manifest.Window{Tokens: few}}, "Tokens", "window"},
		"cost per day":        {&manifest.Limits{Daily: &manifest.Window{Cost: cheap}}, "", "window"},
		"requests per month":  {&manifest.Limits{Monthly: &manifest.Window{Requests: one}}, "Requests", "window"},
		"tokens per month":    {&manifest.Limits{Monthly: &manifest.Window{Tokens: few}}, "Tokens", "window"},
		"cost per month":      {&manifest.Limits{Monthly: &manifest.Window{Cost: cheap}}, "", "window"},
	} {
		for whose, put := range limitSettersByLevel {
			if testing.Short() && whose != "tenant acme" && what != "requests per day" {
				// With -short, test every kind of limit only for the tenant, and one kind at every level.
				continue
			}
			f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) { put(cfg, tc.limits) }})
			for i := 0; f.do(testRequest{body: chatBody}).status == 200; i++ {
				if i > 20 {
					t.Fatalf("%s of %s: never refused", what, whose)
				}
			}
			for _, endpoint := range []string{"chat/completions", "messages"} {
				resp := f.do(testRequest{endpoint: endpoint, body: chatBody})
				space := strings.LastIndexByte(whose, ' ')
				hyphenate := strings.NewReplacer(" ", "-").Replace
				named := fmt.Sprintf("scope=%s, name=%q, metric=%s, limit=", hyphenate(whose[:space]), whose[space+1:], hyphenate(what))
				if resp.status != 429 || !strings.Contains(resp.body, " exceeded for ") || !strings.HasPrefix(resp.header.Get("X-Bulkhead-Limit"), named) {
					t.Errorf("%s, %s: %d %s, limit %q", named, endpoint, resp.status, resp.body, resp.header.Get("X-Bulkhead-Limit"))
				}
				if tc.header != "" {
					checkRateHeaders(t, named, resp.header, endpoint == "messages", tc.header)
				}
				soon, until := resp.header.Get("Retry-After") != "" && resp.header.Get("X-Should-Retry") == "", strings.Contains(resp.body, "resets at 00:00 UTC on 2")
				if soon != (tc.again == "soon") || until != (tc.again == "window") || strings.Contains(resp.header.Get("X-Bulkhead-Limit"), ", reset=") != (tc.again != "") {
					t.Errorf("%s, %s: %s, header %v", named, endpoint, resp.body, resp.header)
				}
			}
		}
	}
}

// limitSettersByLevel maps each level at which limits can be set, under the name that error messages use, to a function
// that sets the limits at that level.
var limitSettersByLevel = map[string]func(*control.TenantConfig, *manifest.Limits){
	"tenant acme": func(p *control.TenantConfig, l *manifest.Limits) { p.Tenant.Limits = l },
	"project app": func(p *control.TenantConfig, l *manifest.Limits) {
		p.Projects["app"] = manifest.Project{Limits: l, Environments: p.Projects["app"].Environments}
	},
	"environment app/prod": func(p *control.TenantConfig, l *manifest.Limits) {
		p.Projects["app"].Environments["prod"] = manifest.Environment{Limits: l}
	},
	"service account app/bot": func(p *control.TenantConfig, l *manifest.Limits) { p.Accounts[0].Spec.Limits = l },
	"key key_bot":             func(p *control.TenantConfig, l *manifest.Limits) { p.Keys[0].Limits = l },
	"policy floor": func(p *control.TenantConfig, l *manifest.Limits) {
		p.Policies = []control.Policy{{Name: "floor", Spec: manifest.Policy{Limits: l}}}
	},
}

// checkRateHeaders checks that the rate limit headers show less remaining than a request needs.
func checkRateHeaders(t *testing.T, named string, h http.Header, anthropic bool, what string) {
	t.Helper()
	left, reset := h.Get("X-Ratelimit-Remaining-"+what), h.Get("X-Ratelimit-Reset-"+what)
	_, err := time.ParseDuration(reset)
	if anthropic {
		left, reset = h.Get("Anthropic-Ratelimit-"+what+"-Remaining"), h.Get("Anthropic-Ratelimit-"+what+"-Reset")
		_, err = time.Parse(time.RFC3339, reset)
	}
	remaining, parseErr := strconv.Atoi(left)
	exhausted := remaining == 0 || (what == "Tokens" && remaining <= 35)
	if parseErr != nil || err != nil || !exhausted {
		t.Errorf("%s: %q left, reset %q", named, left, reset)
	}
}

func TestRequestLimitIsExactUnderConcurrency(t *testing.T) {
	limit := int64(25)
	var asked requestRecorder
	f := newFixture(t, fixtureOptions{
		limits: &manifest.Limits{Daily: &manifest.Window{Requests: &limit}},
		main: asked.wrap(func(w http.ResponseWriter, r *http.Request) {
			streamEvents(textEvent("a"), finishEvent, usageEvent, doneEvent)(w, r)
		}),
	})
	var running sync.WaitGroup
	for i := range 60 {
		running.Go(func() {
			ctx, disconnect := context.WithCancel(context.Background())
			defer disconnect()
			resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, testRequest{body: streamBody}))
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if i%5 == 0 {
				return // disconnect during the stream
			}
			if _, err := io.Copy(io.Discard, resp.Body); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
	refused := 0
	for _, r := range f.waitForReceipts(60) {
		if r.Outcome == bulkhead.RefusedLimit {
			refused++
		}
	}
	if asked.count() != 25 || refused != 35 {
		t.Errorf("%d reached the provider, %d were refused; want 25 and 35", asked.count(), refused)
	}
}

func TestDrainingWorkerRefusesWithRetryableError(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	f.caller.Drain()
	resp := f.do(testRequest{body: chatBodyWithFallback})
	if resp.status != 503 || resp.errorCode() != "worker_draining" || resp.header.Get("Retry-After") == "" {
		t.Errorf("%d %s %v", resp.status, resp.body, resp.header)
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Failed || r.Key != "key_bot" || r.Project != "app" || r.Day == "" {
		t.Errorf("receipt %+v", r)
	}
	f.do(testRequest{key: "key_none", body: chatBodyWithFallback})
	if r := f.lastReceipt(2); r.Key != "" {
		t.Errorf("the receipt names an unknown key: %+v", r)
	}
}

func TestRequestWaitsUntilWorkerConfigIsAsNewAsTheGateways(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	got := make(chan testResponse, 1)
	go func() { got <- f.do(testRequest{configRevision: 2, body: chatBodyWithFallback}) }()
	select {
	case resp := <-got:
		t.Fatalf("decided under an old policy: %d %s", resp.status, resp.body)
	case <-time.After(20 * time.Millisecond): // without the wait, the response would arrive immediately
	}
	next := *f.tenant
	next.Rev = 2
	next.Keys = []control.Key{{ID: "key_bot", Project: "app", Env: "prod", Account: "bot", Owner: "dev@acme.example", Revoked: true}}
	f.caller.SetTenantConfig(&next)
	if resp := <-got; resp.status != 401 {
		t.Errorf("a revoked key: %d %s", resp.status, resp.body)
	}
	old := *accountingtest.TenantConfig(nil)
	f.caller.SetTenantConfig(&old) // an older revision is ignored
	if resp := f.do(testRequest{body: chatBodyWithFallback}); resp.status != 401 {
		t.Errorf("a revoked key after an old policy: %d %s", resp.status, resp.body)
	}
	f.waitForReceipts(2)
}

func TestQueuedRequestEndsOnTimeoutOrDisconnect(t *testing.T) {
	one := int64(1)
	in, resume := make(chan struct{}), make(chan struct{})
	f := newFixture(t, fixtureOptions{
		limits:     &manifest.Limits{Concurrency: &one},
		editConfig: func(c *call.Config) { c.QueueTimeout = 50 * time.Millisecond },
		main: func(w http.ResponseWriter, r *http.Request) {
			in <- struct{}{}
			<-resume
			providerReplying(200, chatCompletionJSON(validUsageJSON))(w, r)
		},
	})
	first := make(chan testResponse, 1)
	go func() { first <- f.do(testRequest{body: chatBody}) }()
	<-in
	const header = `scope=tenant, name="acme", metric=concurrent-requests, limit=1, remaining=0`
	const said = `concurrency limit of 1 for tenant \"acme\"`
	if resp := f.do(testRequest{body: chatBody}); resp.status != 429 || resp.errorCode() != "queue_timeout" || resp.header.Get("X-Bulkhead-Limit") != header || !strings.Contains(resp.body, said) {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	ctx, disconnect := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, disconnect)
	if resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, testRequest{body: chatBody})); err == nil {
		resp.Body.Close()
	}
	close(resume)
	if resp := <-first; resp.status != 200 {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	f.waitForReceipts(3)
}

func TestFewerTokensAreReservedOnceProviderHasReportedPromptSize(t *testing.T) {
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(700), main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	// Until the worker has learned the prompt's real token count, each request reserves about 600 tokens.
	for range 20 {
		if resp := f.do(testRequest{body: chatBody}); resp.status != 200 {
			t.Fatalf("%d %s", resp.status, resp.body)
		}
	}
}
