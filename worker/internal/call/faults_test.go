package call_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

var (
	faultSeedCount = flag.Int("faults.seeds", 40, "number of seeds in TestBudgetsAreNotExceededWhenProvidersFail without -short")
	faultSeed      = flag.Uint64("faults.seed", 0, "run only this seed")
)

// fault is the way in which a faultyProvider handles a request.
type fault int

const (
	faultNone          fault = iota
	faultSlow                // the first byte comes late
	faultTruncated           // the connection ends during the response
	faultDropped             // the connection ends after the request was read
	faultReset               // the connection is reset before the request was read
	faultHang                // no byte ever comes
	faultRateLimited         // 429, with or without Retry-After
	faultOverloaded          // 503, with or without Retry-After
	faultServerError         // 500
	faultPromptTooLong       // 400: the prompt is longer than the model's context
	numFaults                // number of faults
)

// providerCharge is a faultyProvider's record of one request.
type providerCharge struct {
	provider string
	fault    fault
	usage    bulkhead.Usage // zero if the request was free
}

// faultyProvider is a provider that fails at random and records its own charges. If it fails after
// reading a request, it charges for the complete response, which is the worst case.
type faultyProvider struct {
	name            string
	maxOutputTokens int // most output tokens that the provider generates for one response

	mu      sync.Mutex
	rand    *rand.Rand
	charges map[string][]providerCharge // what the provider charged, by the ID of the request attempt
}

// randomInt returns a random number in [0, n).
func (p *faultyProvider) randomInt(n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rand.IntN(n)
}

// chargesByAttempt returns the provider's charges so far, by attempt ID. The provider may still be handling a
// request whose client disconnected, so more charges can appear later.
func (p *faultyProvider) chargesByAttempt() map[string][]providerCharge {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.charges)
}

// rejectedAsTooLong reports whether the attempt's prompt was already rejected as too long.
func (p *faultyProvider) rejectedAsTooLong(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.charges[id], func(c providerCharge) bool { return c.fault == faultPromptTooLong })
}

var (
	maxTokensPattern = regexp.MustCompile(`"max_(?:completion_)?tokens":(\d+)`)
	promptPattern    = regexp.MustCompile(`"content":"([^"]*)"`)
)

func (p *faultyProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f := faultNone
	if p.randomInt(2) > 0 {
		f = fault(p.randomInt(int(numFaults)))
	}
	id := r.Header.Get("X-Client-Request-Id")
	if p.rejectedAsTooLong(id) {
		f = faultPromptTooLong
	}
	recordCharge := func(u bulkhead.Usage) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.charges[id] = append(p.charges[id], providerCharge{p.name, f, u})
	}
	if f == faultReset {
		recordCharge(bulkhead.Usage{})
		if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
			_ = conn.(*net.TCPConn).SetLinger(0) // reset the connection; if that fails, a normal close is also a fault
			conn.Close()
		}
		return
	}
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	if status := map[fault]int{faultRateLimited: 429, faultOverloaded: 503, faultServerError: 500, faultPromptTooLong: 400}[f]; status != 0 {
		recordCharge(bulkhead.Usage{})
		if p.randomInt(2) == 0 && (f == faultRateLimited || f == faultOverloaded) {
			w.Header().Set("Retry-After", "1")
		}
		providerReplying(status, map[fault]string{faultPromptTooLong: `{"error":{"code":"context_length_exceeded"}}`}[f])(w, r)
		return
	}
	body := string(raw)
	tokens := 1 + p.randomInt(p.maxOutputTokens)
	if m := maxTokensPattern.FindStringSubmatch(body); m != nil {
		maxTokens, _ := strconv.Atoi(m[1]) // the pattern matches only digits
		tokens = min(tokens, maxTokens)
	}
	stream := strings.Contains(body, `"stream":true`)
	in := 1 + len(promptPattern.FindStringSubmatch(body)[1])/8 // fewer tokens than the worker estimates
	recordCharge(bulkhead.Usage{Input: int64(in), Output: int64(tokens)})
	answer := p.responseBody(stream, in, tokens)
	switch f {
	case faultHang:
		<-r.Context().Done()
	case faultDropped:
		panic(http.ErrAbortHandler)
	case faultSlow:
		select {
		case <-time.After(time.Duration(p.randomInt(400)) * time.Millisecond):
		case <-r.Context().Done():
		}
	case faultTruncated:
		answer = answer[:p.randomInt(len(answer))]
	}
	if strings.HasPrefix(answer, "data:") {
		w.Header().Set("Content-Type", "text/event-stream")
	}
	for event := range strings.SplitAfterSeq(answer, "\n\n") {
		io.WriteString(w, event)
		w.(http.Flusher).Flush()
	}
	if f == faultTruncated {
		panic(http.ErrAbortHandler)
	}
}

// responseBody returns a response in which every token is the provider's name.
func (p *faultyProvider) responseBody(stream bool, in, out int) string {
	usage := fmt.Sprintf(`{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d}`, in, out, in+out)
	if !stream {
		return strings.Replace(chatCompletionJSON(usage), "hello", strings.Repeat(p.name+" ", out), 1)
	}
	var s strings.Builder
	for left := out; left > 0; left -= 100 {
		s.WriteString(textEvent(strings.Repeat(p.name+" ", min(left, 100))))
	}
	return s.String() + finishEvent + `data: {"choices":[],"usage":` + usage + "}\n\n" + doneEvent
}

// flakyDialer refuses one connection in ten.
type flakyDialer struct {
	fakeEgressBroker
	providers map[string]*faultyProvider
}

func (f flakyDialer) Dial(ctx context.Context, name string) (net.Conn, error) {
	if f.providers[name].randomInt(10) == 0 {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	return f.fakeEgressBroker.Dial(ctx, name)
}

// Tenants with small budgets call providers that fail at random. The receipts and the limit counters
// must agree with the providers' own records.
func TestBudgetsAreNotExceededWhenProvidersFail(t *testing.T) {
	seeds := make([]uint64, countForTestMode(4, *faultSeedCount))
	for i := range seeds {
		seeds[i] = uint64(i + 1)
	}
	if *faultSeed > 0 {
		seeds = []uint64{*faultSeed}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			newFaultScenario(t, seed).run()
		})
	}
}

// faultScenario is a tenant with random limits and routing whose providers fail at random.
type faultScenario struct {
	*fixture
	rand       *rand.Rand
	providers  map[string]*faultyProvider
	tokenLimit int64          // daily token limit; 0 for none
	budget     bulkhead.Money // daily budget; 0 for none
}

func newFaultScenario(t *testing.T, seed uint64) *faultScenario {
	r := rand.New(rand.NewPCG(seed, 0))
	s := &faultScenario{rand: r, providers: map[string]*faultyProvider{}}
	largest := []int{30, 300, 4096}[r.IntN(3)] // a stream initially reserves 4096 tokens
	for _, name := range []string{"main", "spare"} {
		s.providers[name] = &faultyProvider{name: name, maxOutputTokens: largest, rand: rand.New(rand.NewPCG(seed, uint64(len(name)))), charges: map[string][]providerCharge{}}
	}
	// The limiter reports usage only for limits that are set, so set a per-minute limit that is never reached.
	all := int64(1) << 40
	l := &manifest.Limits{TokensPerMinute: &all}
	switch r.IntN(3) {
	case 0:
		s.tokenLimit = 700 + r.Int64N(4000+int64(largest))
		l.Daily = &manifest.Window{Tokens: &s.tokenLimit}
	case 1:
		s.budget = bulkhead.Money(2000 + r.Int64N(8000+4*int64(largest)))
		l.Daily = &manifest.Window{Cost: &s.budget}
	}
	s.fixture = newFixture(t, fixtureOptions{limits: l, main: s.providers["main"].ServeHTTP, spare: s.providers["spare"].ServeHTTP,
		editTenant: func(cfg *control.TenantConfig) {
			for i := range cfg.Providers {
				cfg.Providers[i].Timeout = time.Duration(300+r.IntN(300)) * time.Millisecond
			}
			route := cfg.Routes["fast"]
			route.Order = []string{"", manifest.Weighted, manifest.Fastest}[r.IntN(3)]
			route.MaxLatency = []string{"", "", "500ms"}[r.IntN(3)]
			route.MaxTTFT = []string{"", "", "250ms"}[r.IntN(3)]
			for i := range route.Targets {
				route.Targets[i].MaxOutput, route.Targets[i].Fast = int64(largest), r.IntN(2) == 0
				route.Targets[i].Context = []int64{0, 32_000, 64_000}[r.IntN(3)]
			}
			cfg.Routes["fast"] = route
		},
		editConfig: func(c *call.Config) {
			hosts := fakeEgressBroker{}
			for _, cfg := range c.TenantConfig.Providers {
				hosts[cfg.Name] = strings.TrimSuffix(strings.TrimPrefix(cfg.BaseURL, "http://"), "/v1")
			}
			c.Upstreams = upstream.New(flakyDialer{hosts, s.providers}, (*lease.Page)(nil), nil)
			t.Cleanup(c.Upstreams.Close)
		}})
	return s
}

// run sends requests from concurrent clients and then checks the receipts.
func (s *faultScenario) run() {
	const clients, each = 3, 4
	// All bodies have the same length, so that the prompt token count that the worker learns from one response is
	// exact for the other requests.
	prompt := strings.Repeat("word ", 1+s.rand.IntN(40))
	start := time.Now()
	var wg sync.WaitGroup
	for range clients {
		var bodies [each]string
		var patience [each]time.Duration
		for i := range bodies {
			bodies[i] = fmt.Sprintf(`{"model":"fast","max_tokens":%-4s,"stream":%-5t,"messages":[{"role":"user","content":"%s"}]}`, []string{"null", "40"}[s.rand.IntN(2)], s.rand.IntN(2) == 0, prompt)
			patience[i] = 30 * time.Second
			if s.rand.IntN(10) == 0 {
				patience[i] = time.Duration(s.rand.IntN(300)) * time.Millisecond
			}
		}
		wg.Go(func() {
			for i, body := range bodies {
				s.sendRequest(body, patience[i])
			}
		})
	}
	wg.Wait()
	s.checkReceipts(s.waitForReceipts(clients*each), start)
}

// sendRequest sends a request, disconnects if it takes longer than patience, and checks that the whole response
// comes from a single provider.
func (s *faultScenario) sendRequest(body string, patience time.Duration) {
	ctx, disconnect := context.WithCancel(s.t.Context())
	defer time.AfterFunc(patience, disconnect).Stop()
	defer disconnect()
	w := httptest.NewRecorder()
	serveUntilAborted(s.handler, w, s.newHTTPRequest(ctx, testRequest{body: body}))
	if got := w.Body.String(); strings.Contains(got, "main ") && strings.Contains(got, "spare ") {
		s.t.Errorf("the response mixes two providers: %s", got)
	}
}

// priceOf returns the price of the usage at the named test provider.
func priceOf(vendor string, u bulkhead.Usage) bulkhead.Money {
	return map[string]bulkhead.Money{"main": 1, "spare": 2}[vendor] * bulkhead.Money(u.Input+2*u.Output)
}

// checkReceipts checks the receipts and the limit counters against the providers' charges.
func (s *faultScenario) checkReceipts(all []receipt.Receipt, start time.Time) {
	receipts := map[string]receipt.Receipt{}
	var counted int64
	certain := true
	for _, r := range all {
		id := fmt.Sprint(r.Request, "-", r.Attempt)
		_, duplicate := receipts[id]
		if (duplicate && r.Attempt > 0) || r.Code == string(bulkhead.CodeInternalError) {
			s.t.Errorf("%s has two receipts, or failed in the gateway: %s", id, describeReceipt(r))
		}
		receipts[id] = r
		counted += r.Usage.Total()
		certain = certain && !r.Unknown && (!r.Estimated || r.Outcome == bulkhead.Served)
	}
	var tokens int64
	var money bulkhead.Money
	for _, v := range s.providers {
		for id, charges := range v.chargesByAttempt() {
			paid := 0
			for _, c := range charges {
				tokens, money = tokens+c.usage.Total(), money+priceOf(c.provider, c.usage)
				if c.usage.Total() > 0 {
					paid++
				}
				s.checkCharge(id, c, receipts[id])
			}
			if paid > 1 {
				s.t.Errorf("%s was charged %d times: %v", id, paid, charges)
			}
		}
	}
	overTokenLimit := s.tokenLimit > 0 && tokens > s.tokenLimit
	overBudget := s.budget > 0 && money > s.budget
	if overTokenLimit || overBudget {
		s.t.Errorf("the providers charged %d tokens and %d, the limits are %d and %d", tokens, money, s.tokenLimit, s.budget)
	}
	rate := s.accountant.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"})
	used := rate.Tokens.Used
	miscounted := used < tokens || (certain && used != counted)
	// The per-minute counter forgets usage after a minute, so it is checked only if the test took less time.
	if time.Since(start) < 50*time.Second && miscounted {
		s.t.Errorf("the limits count %d tokens, the receipts %d, the providers %d", used, counted, tokens)
	}
}

// checkCharge compares a provider's charge with its receipt.
func (s *faultScenario) checkCharge(id string, c providerCharge, r receipt.Receipt) {
	cost := priceOf(c.provider, c.usage)
	ok := r.Provider == c.provider
	switch {
	case r.Unknown:
		ok = ok && r.UpperBound >= cost && r.Cost == 0
	case r.Estimated:
		ok = ok && c.usage.Total() > 0 && r.Usage.Total() > 0
	case c.usage.Total() > 0:
		ok = ok && r.Usage == c.usage && r.Cost == cost
	}
	// An attempt that timed out or was canceled may have ended before the provider's refusal arrived.
	late := r.Outcome == bulkhead.TimedOut || r.Outcome == bulkhead.Canceled
	free := c.fault >= faultRateLimited && !late
	if !ok || (free && (r.Unknown || r.Estimated)) {
		s.t.Errorf("%s: fault %d of %s charged %v, the receipt has %s, cost %d, at most %d", id, c.fault, c.provider, c.usage, describeReceipt(r), r.Cost, r.UpperBound)
	}
}
