package call_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/scripts/fakeprovider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

var billingRequestCountFlag = flag.Int("billing.requests", 3000,
	"number of requests in TestRecordedUsageAndCostMatchWhatProvidersCharged without -short")

// usageClassByProviderMeter maps each kind of token that the fake provider bills to the class under which the usage
// ledger records it.
var usageClassByProviderMeter = [fakeprovider.NumMeters]bulkhead.Class{
	fakeprovider.UncachedInput: usageClassOf("input"), fakeprovider.CacheRead: usageClassOf("cache_read"), fakeprovider.CacheWrite5m: usageClassOf("cache_write"),
	fakeprovider.CacheWrite1h: usageClassOf("cache_write_hour"), fakeprovider.Output: usageClassOf("output"), fakeprovider.Reasoning: usageClassOf("reasoning"),
	fakeprovider.WebSearches: usageClassOf("web_searches"),
}

func usageClassOf(name string) bulkhead.Class {
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		if c.Name() == name {
			return c
		}
	}
	panic("no class " + name)
}

// Clients of three APIs call five models of two providers that inject faults and record their own
// charges. The ledger must match those charges exactly by provider, model, day and usage class. If a
// provider reported no usage, the receipt must be marked as estimated or unknown, and an unknown
// charge must be within the receipt's upper bound.
func TestRecordedUsageAndCostMatchWhatProvidersCharged(t *testing.T) {
	t.Parallel()
	b := newBillingFixture(t)
	requests := countForTestMode(300, *billingRequestCountFlag)
	var wg sync.WaitGroup
	var next atomic.Int64
	for range 24 {
		wg.Go(func() {
			for next.Add(1) <= int64(requests) {
				b.sendRandomRequest()
			}
		})
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	for waiting := true; waiting; {
		select {
		case <-done:
			waiting = false
		case <-time.After(100 * time.Millisecond):
			b.commitReceipts()
		}
	}
	b.checkReceipts(b.waitForReceipts(requests))
}

// billingFixture is a test gateway worker whose fake providers record what they charge, so that tests can compare
// those charges with the worker's usage records.
type billingFixture struct {
	*fixture
	providers               map[string]*fakeprovider.Provider
	disconnectingRequestIDs sync.Map // IDs of the requests whose client disconnects
}

func newBillingFixture(t *testing.T) *billingFixture {
	b := &billingFixture{providers: map[string]*fakeprovider.Provider{"main": {Name: "main"}, "spare": {Name: "spare"}}}
	gpt := []string{"gpt-4o-2024-08-06", "gpt-4o-mini-2024-07-18", "o3-mini-2025-01-31"}
	claude := []string{"claude-sonnet-4-5-20250929", "claude-haiku-4-5-20251001"}
	b.fixture = newFixture(t, fixtureOptions{
		main: b.providers["main"].ServeHTTP, spare: b.providers["spare"].ServeHTTP, adapters: map[string]provider.Adapter{"anthropic": anthropic.New()},
		editTenant: func(cfg *control.TenantConfig) {
			cfg.Providers[1].Adapter, cfg.Providers[1].BaseURL = "anthropic", strings.TrimSuffix(cfg.Providers[1].BaseURL, "/v1")
			cfg.Prices.Entries = nil
			for i, models := range [][]string{gpt, claude} {
				cfg.Providers[i].Timeout = 2 * time.Second
				for _, m := range models {
					cfg.Prices.Entries = append(cfg.Prices.Entries, control.Price{Provider: cfg.Providers[i].Name, Model: m, Rates: tokenPricesOfModel(t, m)})
				}
			}
			cfg.Routes = map[string]manifest.Route{}
			for i, m := range append(slices.Clone(gpt), claude...) { // each route falls back to the other provider
				main, spare := manifest.Target{Provider: "main", Model: gpt[i%3]}, manifest.Target{Provider: "spare", Model: claude[i%2]}
				if slices.Contains(claude, m) {
					main, spare = manifest.Target{Provider: "spare", Model: m}, main
				}
				cfg.Routes[fmt.Sprint("r", i)] = manifest.Route{Targets: []manifest.Target{main, spare}, Permissions: map[string]string{"web_search": manifest.Allow}}
			}
		},
	})
	return b
}

// tokenPricesOfModel converts the fake provider's prices for a model to pico-dollars per token.
func tokenPricesOfModel(t *testing.T, model string) (r bulkhead.Rates) {
	t.Helper()
	for m, class := range usageClassByProviderMeter {
		pico := new(big.Rat).Mul(fakeprovider.Price(model, fakeprovider.Meter(m), 1), big.NewRat(1e12, 1))
		if !pico.IsInt() {
			t.Fatalf("a token of %s costs %s pico-dollars", model, pico)
		}
		r[class] = bulkhead.Money(pico.Num().Int64())
	}
	return r
}

// disconnectingClient is a ResponseWriter whose client disconnects after a number of writes.
type disconnectingClient struct {
	*httptest.ResponseRecorder
	writesLeft int // number of writes that succeed before the client disconnects
	disconnect func()
}

func (l *disconnectingClient) Write(p []byte) (int, error) {
	l.writesLeft--
	if l.writesLeft == 0 {
		l.disconnect()
	}
	return l.ResponseRecorder.Write(p)
}

// sendRandomRequest sends a request with a random endpoint, route and size.
func (b *billingFixture) sendRandomRequest() {
	r := rand.New(rand.NewPCG(rand.Uint64(), 0))
	ctx, disconnect := context.WithCancel(b.t.Context())
	defer disconnect()
	prompt := strings.Repeat("word ", 1+r.IntN(60))
	if r.IntN(4) == 0 {
		prompt = strings.Repeat("word ", 1000+r.IntN(1000))
	}
	route := r.IntN(5)
	maxTokens := 1 + r.IntN(300)
	stream := r.IntN(2) == 0
	messages := fmt.Sprintf(`"messages":[{"role":"user","content":"%s"}]`, prompt)
	req := []testRequest{
		{endpoint: "chat/completions", body: fmt.Sprintf(`{"model":"r%d","max_completion_tokens":%d,"stream":%t,%s}`, route, maxTokens, stream, messages)},
		{endpoint: "responses", body: fmt.Sprintf(`{"model":"r%d","max_output_tokens":%d,"stream":%t,"store":false,"input":"%s"}`, route, max(16, maxTokens), stream, prompt)},
		{endpoint: "messages", body: fmt.Sprintf(`{"model":"r%d","max_tokens":%d,"stream":%t,%s}`, route, maxTokens, stream, messages)},
	}[r.IntN(3)]
	if req.endpoint == "messages" && route >= 3 && r.IntN(3) == 0 {
		req.body = strings.Replace(req.body, `{`, `{"tools":[{"type":"web_search_20250305","name":"web_search","max_uses":3}],`, 1)
	}
	request, w := b.newHTTPRequest(ctx, req), &disconnectingClient{ResponseRecorder: httptest.NewRecorder(), disconnect: disconnect}
	if r.IntN(10) == 0 {
		w.writesLeft = 1 + r.IntN(2)
		meta, err := control.ParseRequestMeta(request.Header)
		if err != nil {
			b.t.Error(err)
		}
		b.disconnectingRequestIDs.Store(meta.Request, true)
	}
	serveUntilAborted(b.handler, w, request)
}

// dailyTotal is the usage and the cost, in pico-dollars, of one model on one day.
type dailyTotal struct {
	tokens bulkhead.Usage
	cost   big.Rat
	// unknownChargeUpperBound is the most that the attempts with an unknown charge can have cost in total.
	unknownChargeUpperBound big.Rat
}

// checkReceipts checks the receipts and the ledger against the providers' charges.
func (b *billingFixture) checkReceipts(receipts []receipt.Receipt) {
	b.t.Helper()
	byID, attempts := map[string]*receipt.Receipt{}, map[string]int{}
	want := map[string]*dailyTotal{}
	var charged, estimated, actualOfEstimated big.Rat
	totalFor := func(r *receipt.Receipt) *dailyTotal {
		key := fmt.Sprintf("%s %s %s", r.Provider, r.UpstreamModel, r.Day)
		if want[key] == nil {
			want[key] = new(dailyTotal)
		}
		return want[key]
	}
	for i := range receipts {
		r := &receipts[i]
		byID[fmt.Sprintf("%s-%d", r.Request, r.Attempt)] = r
		attempts[string(r.Outcome)]++
		s := totalFor(r)
		switch {
		case r.Unknown:
			attempts["unknown"]++
			s.unknownChargeUpperBound.Add(&s.unknownChargeUpperBound, toPicoDollars(r.UpperBound))
		case r.Estimated:
			attempts["estimated"]++
			estimated.Add(&estimated, toPicoDollars(r.Cost))
			s.tokens.Add(r.Usage) // estimated token counts are checked separately, in checkCharge
			s.cost.Add(&s.cost, toPicoDollars(r.Cost))
		}
	}
	for name, p := range b.providers {
		for _, c := range p.Charges() {
			attempts[string(c.Fault)]++
			attempts["searches"] += int(c.Tokens[fakeprovider.WebSearches])
			r := byID[c.ID]
			if r == nil || r.Provider != name || (c.Model != "" && r.UpstreamModel != c.Model) {
				b.t.Errorf("%s charges %+v; the receipt is %+v", name, c, r)
				continue
			}
			charged.Add(&charged, picoDollarPrice(&c))
			if r.Estimated {
				actualOfEstimated.Add(&actualOfEstimated, picoDollarPrice(&c))
			}
			if b.checkCharge(&c, r) {
				s := totalFor(r)
				for m, n := range c.Tokens {
					*s.tokens.Counter(usageClassByProviderMeter[m]) += n
				}
				s.cost.Add(&s.cost, picoDollarPrice(&c))
			}
		}
	}
	b.checkLedger(want)
	b.t.Logf("%d receipts in %d sums; %v; charged %s pico-dollars, of which %s were estimated as %s",
		len(receipts), len(want), attempts, charged.FloatString(0), actualOfEstimated.FloatString(0), estimated.FloatString(0))
	if !testing.Short() { // a short run has too few requests to encounter every fault
		b.requireEveryFaultOccurred(attempts)
	}
}

// checkLedger compares the ledger's totals with the expected totals by provider, model and day.
func (b *billingFixture) checkLedger(want map[string]*dailyTotal) {
	b.t.Helper()
	got := map[string]*dailyTotal{}
	for _, row := range b.ledger.Rows() {
		key := fmt.Sprintf("%s %s %s", row.Provider, row.UpstreamModel, row.Day)
		if got[key] == nil {
			got[key] = new(dailyTotal)
		}
		got[key].tokens.Add(row.Usage)
		got[key].cost.Add(&got[key].cost, picoDollarTotal(b.t, row.Cost))
		got[key].unknownChargeUpperBound.Add(&got[key].unknownChargeUpperBound, picoDollarTotal(b.t, row.UnknownCost))
	}
	for _, key := range slices.Sorted(maps.Keys(got)) {
		w := want[key]
		if w == nil || got[key].tokens != w.tokens || got[key].cost.Cmp(&w.cost) != 0 || got[key].unknownChargeUpperBound.Cmp(&w.unknownChargeUpperBound) != 0 {
			b.t.Errorf("%s: the ledger has %+v for %s, the provider %+v", key, got[key].tokens, got[key].cost.FloatString(0), w)
		}
	}
	if len(got) != len(want) {
		b.t.Errorf("the ledger has %d sums, the providers %d", len(got), len(want))
	}
}

// requireEveryFaultOccurred fails the test unless every kind of fault has a positive count in attempts.
func (b *billingFixture) requireEveryFaultOccurred(attempts map[string]int) {
	b.t.Helper()
	if attempts[string(bulkhead.Canceled)] == 0 || attempts["searches"] == 0 {
		b.t.Error("no client disconnected during a response, or no request used web search")
	}
	for _, f := range []fakeprovider.Fault{fakeprovider.RepeatedUsage, fakeprovider.MissingUsage, fakeprovider.TruncatedResponse, fakeprovider.DroppedConnection, fakeprovider.ConnectionReset, fakeprovider.NoResponse, fakeprovider.RateLimited, fakeprovider.Overloaded, fakeprovider.InternalError, fakeprovider.BadRequest} {
		if attempts[string(f)] == 0 {
			b.t.Errorf("no request encountered the fault %q", f)
		}
	}
}

// checkCharge compares a charge with its receipt. It reports whether the receipt is exact, in which
// case the ledger must contain exactly this charge.
func (b *billingFixture) checkCharge(c *fakeprovider.Charge, r *receipt.Receipt) bool {
	b.t.Helper()
	reported := c.Fault == fakeprovider.NoFault || c.Fault == fakeprovider.RepeatedUsage || c.Free()
	unreported := c.Fault == fakeprovider.MissingUsage || c.Fault == fakeprovider.DroppedConnection || c.Fault == fakeprovider.NoResponse
	problem := ""
	switch {
	case r.Unknown:
		if picoDollarPrice(c).Cmp(toPicoDollars(r.UpperBound)) > 0 || r.Cost != 0 {
			problem = "above its bound"
		}
	case r.Estimated:
		if c.Free() {
			problem = "estimated although the request was free"
		}
	case unreported:
		problem = "exact although the provider reported no usage"
	}
	chargedAt := c.At.UnixMilli()
	if chargedAt < r.StartedAt || (r.Outcome == bulkhead.Served && chargedAt > r.SettledAt) {
		problem = "charged outside the time of the attempt"
	}
	if _, left := b.disconnectingRequestIDs.Load(r.Request); reported && !left && (r.Unknown || r.Estimated) && r.Outcome == bulkhead.Served {
		problem = "not exact although it was served with usage"
	}
	if problem != "" {
		b.t.Errorf("%s: the provider charges %+v, %s pico; receipt %s %+v, cost %d, at most %d", problem, c, picoDollarPrice(c).FloatString(0), describeReceipt(*r), r.Usage, r.Cost, r.UpperBound)
	}
	return !r.Unknown && !r.Estimated
}

func toPicoDollars(m bulkhead.Money) *big.Rat { return big.NewRat(int64(m), 1) }

// picoDollarPrice returns the price of a charge in pico-dollars.
func picoDollarPrice(c *fakeprovider.Charge) *big.Rat {
	return new(big.Rat).Mul(c.Price(), big.NewRat(1e12, 1))
}

// picoDollarTotal converts a ledger total to pico-dollars.
func picoDollarTotal(t testing.TB, sum bulkhead.Total) *big.Rat {
	t.Helper()
	r, ok := new(big.Rat).SetString(sum.String())
	if !ok {
		t.Fatalf("no number: %s", sum)
	}
	return r.Mul(r, big.NewRat(1e12, 1))
}
