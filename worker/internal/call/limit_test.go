package call_test

import (
	"context"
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

// TestCutAtTheCeiling: a provider that goes on beyond its ceiling, with nothing
// left to extend by, is cut and cancelled, and not booked beyond the reservation.
func TestCutAtTheCeiling(t *testing.T) {
	ended := make(chan struct{})
	limit := int64(1000)
	s := newShop(t, setup{limits: tokensADay(limit), main: func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		_, _ = io.Copy(io.Discard, r.Body)
		for range 100_000 {
			if _, err := io.WriteString(w, piece(strings.Repeat("word ", 40))); err != nil {
				return
			}
			w.(http.Flusher).Flush()
		}
	}})
	a := s.do(ask{body: strings.Replace(streamed, `"max_tokens":50`, `"max_tokens":20`, 1)})
	if a.code() != "limit_reached" || strings.Contains(a.body, "[DONE]") {
		t.Errorf("client got %.200q ... code %s", a.body, a.code())
	}
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Fatal("the provider's request was not cancelled")
	}
	r := s.last(1)
	if r.Outcome != bulkhead.RefusedLimit || r.Unknown || r.Usage.Total() > limit || r.Usage.OutputTokens() < 20 {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestExtended: a provider that goes on beyond its ceiling is paid for what it
// visibly delivered while the limits have room.
func TestExtended(t *testing.T) {
	text := strings.Repeat("word ", 100)
	report := strings.Replace(usage, `"completion_tokens":7,"total_tokens":12`, `"completion_tokens":30`, 1)
	s := newShop(t, setup{limits: tokensADay(100_000), main: events(piece(text), piece(text), finish, report, done)})
	a := s.do(ask{body: strings.Replace(streamed, `"max_tokens":50`, `"max_tokens":20`, 1)})
	if r := s.last(1); !strings.HasSuffix(a.body, done) || r.Outcome != bulkhead.Served || r.Suspect || r.Usage.OutputTokens() != 30 {
		t.Errorf("receipt %s, client got %q", describe(r), a.body)
	}
}

// TestEstimateKeepsToTheCeiling: what a provider does not count is estimated, but not above
// what it was allowed to generate.
func TestEstimateKeepsToTheCeiling(t *testing.T) {
	t.Parallel()
	long := strings.Replace(completion(""), "hello", strings.Repeat("word ", 1000), 1)
	s := newShop(t, setup{limits: tokensADay(100_000), main: reply(200, long)})
	s.do(ask{body: solo})
	if r := s.last(1); r.Outcome != bulkhead.Served || !r.Estimated || r.Usage.OutputTokens() != 50 {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestClamp: a request without a ceiling gets what is left, and is told so.
func TestClamp(t *testing.T) {
	var asked seen
	s := newShop(t, setup{limits: tokensADay(2000), main: asked.then(reply(200, completion(goodUsage)))})
	body := `{"model":"solo","messages":[{"role":"user","content":"hi"}]}`
	a := s.do(ask{body: body})
	clamp := a.header.Get("X-Bulkhead-Clamped")
	n, err := strconv.ParseInt(strings.TrimPrefix(clamp, "max_tokens="), 10, 64)
	if a.status != 200 || err != nil || n < 1 || n >= 2000 || !strings.Contains(asked.bodies[0], `"max_tokens":`+strconv.FormatInt(n, 10)) {
		t.Errorf("clamped %q, provider was asked %s", clamp, asked.bodies[0])
	}
	if r := s.last(1); r.Clamped != n || r.Outcome != bulkhead.Served {
		t.Errorf("receipt says clamped %d", r.Clamped)
	}
	// A ceiling of the client's own stays, but for what is beyond the limit.
	a = s.do(ask{body: strings.Replace(body, `{"model"`, `{"max_tokens":30,"model"`, 1)})
	if a.header.Get("X-Bulkhead-Clamped") != "" || !strings.Contains(asked.bodies[1], `"max_tokens":30`) {
		t.Errorf("clamped %q, provider was asked %s", a.header.Get("X-Bulkhead-Clamped"), asked.bodies[1])
	}
	a = s.do(ask{body: strings.Replace(body, `{"model"`, `{"max_tokens":32000,"model"`, 1)})
	clamp = strings.Replace(a.header.Get("X-Bulkhead-Clamped"), "=", `":`, 1)
	if a.status != 200 || clamp == "" || !strings.Contains(asked.bodies[2], `"`+clamp) {
		t.Errorf("a ceiling beyond the limit: %d %s, clamped %q, provider was asked %s", a.status, a.body, clamp, asked.bodies[2])
	}
	// What the answer cannot do without is not clamped.
	a = s.do(ask{body: strings.Replace(body, `{"model"`, `{"max_tokens":9000,"thinking":{"type":"enabled","budget_tokens":8000},"model"`, 1)})
	if a.status != 429 || a.header.Get("X-Should-Retry") != "false" || a.header.Get("Retry-After") != "" || !strings.Contains(a.body, "The request may need 8") {
		t.Errorf("a thinking budget beyond the limit: %d %s, header %v", a.status, a.body, a.header)
	}
	s.ended(4)
}

// TestNothingIsAddedWithoutALimit: the body passes untouched but for the model.
func TestNothingIsAddedWithoutALimit(t *testing.T) {
	var asked seen
	s := newShop(t, setup{main: asked.then(reply(200, completion(goodUsage)))})
	a := s.do(ask{body: `{"messages":[{"role":"user","content":"hi"}], "transforms":[1.50,"\u00e9"] ,"model":"solo"}`,
		header: map[string]string{"Cookie": "a=b", "X-Custom": "1", "Authorization": "Bearer of-the-client"}})
	want := `{"messages":[{"role":"user","content":"hi"}], "transforms":[1.50,"\u00e9"] ,"model":"tiny"}`
	if a.status != 200 || asked.bodies[0] != want {
		t.Errorf("provider was asked %s, want %s", asked.bodies[0], want)
	}
	for name := range asked.heads[0] {
		switch name {
		case "Content-Type", "Content-Length", "Accept-Encoding", "User-Agent", "X-Client-Request-Id":
		default:
			t.Errorf("header %s went to the provider", name)
		}
	}
	s.last(1)
}

// TestRateHeaders in both shapes.
func TestRateHeaders(t *testing.T) {
	requests, tokens := int64(10), int64(100_000)
	s := newShop(t, setup{
		main:   reply(200, completion(goodUsage)),
		limits: &manifest.Limits{RequestsPerMinute: &requests, TokensPerMinute: &tokens},
	})
	h := s.do(ask{body: solo}).header
	if h.Get("X-Ratelimit-Limit-Requests") != "10" || h.Get("X-Ratelimit-Remaining-Requests") != "9" || h.Get("X-Ratelimit-Remaining-Tokens") != "99988" {
		t.Errorf("header %v", h)
	}
	if _, err := time.ParseDuration(h.Get("X-Ratelimit-Reset-Tokens")); err != nil {
		t.Error(err)
	}
	h = s.do(ask{endpoint: "messages", body: `{"model":"none","messages":[],"max_tokens":1}`}).header
	if h.Get("Anthropic-Ratelimit-Requests-Limit") != "10" {
		t.Errorf("header %v", h)
	}
	if _, err := time.Parse(time.RFC3339, h.Get("Anthropic-Ratelimit-Requests-Reset")); err != nil {
		t.Error(err)
	}
	for range 9 {
		s.do(ask{body: solo})
	}
	a := s.do(ask{body: solo})
	if after, err := strconv.Atoi(a.header.Get("Retry-After")); a.status != 429 || err != nil || after < 1 || after > 60 || a.header.Get("Retry-After-Ms") == "" {
		t.Errorf("beyond the limit: %d %v", a.status, a.header)
	}
	if r := s.last(12); r.Outcome != bulkhead.RefusedLimit {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestEveryLimitIsNamed: whatever limit refuses, in both shapes the client reads which it
// is, whose, what is left and until when, in headers that agree with the refusal.
func TestEveryLimitIsNamed(t *testing.T) {
	t.Parallel()
	one, few, cheap := new(int64(1)), new(int64(60)), new(bulkhead.Money(100))
	for what, c := range map[string]struct {
		limits *manifest.Limits
		header string // the rate header that has nothing, or too little, left
		again  string // "soon", "window" = when day or month are over, "" = never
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
		for whose, put := range holders {
			s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: func(p *control.TenantConfig) { put(p, c.limits) }})
			for i := 0; s.do(ask{body: solo}).status == 200; i++ {
				if i > 20 {
					t.Fatalf("%s of %s: never refused", what, whose)
				}
			}
			for _, endpoint := range []string{"chat/completions", "messages"} {
				a := s.do(ask{endpoint: endpoint, body: solo})
				named := what + " of " + whose + " (limit "
				if a.status != 429 || !strings.Contains(a.body, " exceeded for ") || !strings.HasPrefix(a.header.Get("X-Bulkhead-Limit"), named) {
					t.Errorf("%s, %s: %d %s, limit %q", named, endpoint, a.status, a.body, a.header.Get("X-Bulkhead-Limit"))
				}
				if c.header != "" {
					checkRate(t, named, a.header, endpoint == "messages", c.header)
				}
				soon, until := a.header.Get("Retry-After") != "" && a.header.Get("X-Should-Retry") == "", strings.Contains(a.body, "resets at 2")
				if soon != (c.again == "soon") || until != (c.again == "window") || strings.Contains(a.header.Get("X-Bulkhead-Limit"), " until 2") != (c.again != "") {
					t.Errorf("%s, %s: %s, header %v", named, endpoint, a.body, a.header)
				}
			}
		}
	}
}

// holders put limits where they can stand, by the name that clients read.
var holders = map[string]func(*control.TenantConfig, *manifest.Limits){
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

// checkRate wants the rate headers of a shape to say that less is left than a request needs.
func checkRate(t *testing.T, named string, h http.Header, anthropic bool, what string) {
	t.Helper()
	left, reset := h.Get("X-Ratelimit-Remaining-"+what), h.Get("X-Ratelimit-Reset-"+what)
	_, err := time.ParseDuration(reset)
	if anthropic {
		left, reset = h.Get("Anthropic-Ratelimit-"+what+"-Remaining"), h.Get("Anthropic-Ratelimit-"+what+"-Reset")
		_, err = time.Parse(time.RFC3339, reset)
	}
	if n, failed := strconv.Atoi(left); failed != nil || err != nil || n > 35 || what == "Requests" && n != 0 {
		t.Errorf("%s: %q left, reset %q", named, left, reset)
	}
}

// TestExact: of 60 requests at once against a limit of 25, streams and
// cancellations among them, 25 reach the provider.
func TestExact(t *testing.T) {
	limit := int64(25)
	var asked seen
	s := newShop(t, setup{
		limits: &manifest.Limits{Daily: &manifest.Window{Requests: &limit}},
		main: asked.then(func(w http.ResponseWriter, r *http.Request) {
			events(piece("a"), finish, usage, done)(w, r)
		}),
	})
	var running sync.WaitGroup
	for i := range 60 {
		running.Go(func() {
			ctx, leave := context.WithCancel(context.Background())
			defer leave()
			resp, err := http.DefaultClient.Do(s.request(ctx, ask{body: streamed}))
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if i%5 == 0 {
				return // leaves in the middle
			}
			if _, err := io.Copy(io.Discard, resp.Body); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
	refused := 0
	for _, r := range s.ended(60) {
		if r.Outcome == bulkhead.RefusedLimit {
			refused++
		}
	}
	if asked.count() != 25 || refused != 35 {
		t.Errorf("%d reached the provider, %d were refused; want 25 and 35", asked.count(), refused)
	}
}

// TestDrain: requests are refused with an error that the client retries, and the
// ledger takes the receipts.
func TestDrain(t *testing.T) {
	s := newShop(t, setup{main: reply(200, completion(goodUsage))})
	s.calls.Drain()
	a := s.do(ask{body: chat})
	if a.status != 503 || a.code() != "worker_draining" || a.header.Get("Retry-After") == "" {
		t.Errorf("%d %s %v", a.status, a.body, a.header)
	}
	if r := s.last(1); r.Outcome != bulkhead.Failed || r.Key != "key_bot" || r.Project != "app" || r.Day == "" {
		t.Errorf("receipt %+v", r)
	}
	s.do(ask{key: "key_none", body: chat})
	if r := s.last(2); r.Key != "" {
		t.Errorf("receipt with a key that nobody knows: %+v", r)
	}
}

// TestWaitsForThePolicy that the gateway already routed by.
func TestWaitsForThePolicy(t *testing.T) {
	s := newShop(t, setup{main: reply(200, completion(goodUsage))})
	got := make(chan answer, 1)
	go func() { got <- s.do(ask{rev: 2, body: chat}) }()
	select {
	case a := <-got:
		t.Fatalf("decided under an old policy: %d %s", a.status, a.body)
	case <-time.After(20 * time.Millisecond): // not a synchronisation: without the wait it comes at once
	}
	next := *s.policy
	next.Rev = 2
	next.Keys = []control.Key{{ID: "key_bot", Project: "app", Env: "prod", Account: "bot", Owner: "dev@acme.example", Revoked: true}}
	s.calls.SetTenantConfig(&next)
	if a := <-got; a.status != 401 {
		t.Errorf("a revoked key: %d %s", a.status, a.body)
	}
	old := *accountingtest.TenantConfig(nil)
	s.calls.SetTenantConfig(&old) // an older one never comes back into force
	if a := s.do(ask{body: chat}); a.status != 401 {
		t.Errorf("a revoked key after an old policy: %d %s", a.status, a.body)
	}
	s.ended(2)
}

// TestQueueDeadline: a place that never becomes free is told in time, and a
// client that leaves the queue leaves nothing behind.
func TestQueueDeadline(t *testing.T) {
	one := int64(1)
	in, goOn := make(chan struct{}), make(chan struct{})
	s := newShop(t, setup{
		limits: &manifest.Limits{Concurrency: &one},
		config: func(c *call.Config) { c.QueueTimeout = 50 * time.Millisecond },
		main: func(w http.ResponseWriter, r *http.Request) {
			in <- struct{}{}
			<-goOn
			reply(200, completion(goodUsage))(w, r)
		},
	})
	first := make(chan answer, 1)
	go func() { first <- s.do(ask{body: solo}) }()
	<-in
	const said = "concurrent requests of tenant acme (limit 1)"
	if a := s.do(ask{body: solo}); a.status != 429 || a.code() != "queue_timeout" || a.header.Get("X-Bulkhead-Limit") != said || !strings.Contains(a.body, said) {
		t.Errorf("%d %s", a.status, a.body)
	}
	ctx, leave := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, leave)
	if resp, err := http.DefaultClient.Do(s.request(ctx, ask{body: solo})); err == nil {
		resp.Body.Close()
	}
	close(goOn)
	if a := <-first; a.status != 200 {
		t.Errorf("%d %s", a.status, a.body)
	}
	s.ended(3)
}

// TestCountedPromptReservesLess: a prompt that a provider has counted fits where its
// worst case would not.
func TestCountedPromptReservesLess(t *testing.T) {
	s := newShop(t, setup{limits: tokensADay(700), main: reply(200, completion(goodUsage))})
	for range 20 { // each would reserve some 600 as long as nothing is known
		if a := s.do(ask{body: solo}); a.status != 200 {
			t.Fatalf("%d %s", a.status, a.body)
		}
	}
}
