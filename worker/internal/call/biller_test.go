package call_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"net/http"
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

var billed = flag.Int("billed", 3000, "requests of TestBiller")

// billerClasses says in which class the ledger has what is on a provider's meter.
var billerClasses = [fakeprovider.NumMeters]bulkhead.Class{
	fakeprovider.UncachedInput: classOf("input"), fakeprovider.CacheRead: classOf("cache_read"), fakeprovider.CacheWrite5m: classOf("cache_write"),
	fakeprovider.CacheWrite1h: classOf("cache_write_hour"), fakeprovider.Output: classOf("output"), fakeprovider.Reasoning: classOf("reasoning"),
	fakeprovider.WebSearches: classOf("web_searches"),
}

func classOf(name string) bulkhead.Class {
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		if c.Name() == name {
			return c
		}
	}
	panic("no class " + name)
}

// TestBiller: clients of three APIs ask five models of two providers that fail in every way and keep
// books of their own. The ledger has what the providers charge, by provider, model, day and class of
// tokens, to the last token and pico-dollar. Where no provider said what it charged, the receipt
// tells so, and what was charged is within its bound.
func TestBiller(t *testing.T) {
	t.Parallel()
	b := newBilled(t)
	var asking sync.WaitGroup
	var next atomic.Int64
	for range 24 {
		asking.Go(func() {
			for next.Add(1) <= int64(*billed) {
				b.ask()
			}
		})
	}
	done := make(chan struct{})
	go func() { asking.Wait(); close(done) }()
	for waiting := true; waiting; {
		select {
		case <-done:
			waiting = false
		case <-time.After(100 * time.Millisecond):
			b.receipts()
		}
	}
	b.compare(b.ended(*billed))
}

// billed is the shop of TestBiller.
type billedShop struct {
	*shop
	providers map[string]*fakeprovider.Provider
	left      sync.Map // requests whose clients hang up
}

func newBilled(t *testing.T) *billedShop {
	b := &billedShop{providers: map[string]*fakeprovider.Provider{"main": {Name: "main"}, "spare": {Name: "spare"}}}
	gpt := []string{"gpt-4o-2024-08-06", "gpt-4o-mini-2024-07-18", "o3-mini-2025-01-31"}
	claude := []string{"claude-sonnet-4-5-20250929", "claude-haiku-4-5-20251001"}
	b.shop = newShop(t, setup{
		main: b.providers["main"].ServeHTTP, spare: b.providers["spare"].ServeHTTP, adapters: map[string]provider.Adapter{"anthropic": anthropic.New()},
		policy: func(p *control.TenantConfig) {
			p.Providers[1].Adapter, p.Providers[1].BaseURL = "anthropic", strings.TrimSuffix(p.Providers[1].BaseURL, "/v1")
			p.Prices.Entries = nil
			for i, models := range [][]string{gpt, claude} {
				p.Providers[i].Timeout = 2 * time.Second
				for _, m := range models {
					p.Prices.Entries = append(p.Prices.Entries, control.Price{Provider: p.Providers[i].Name, Model: m, Rates: ratesOf(t, m)})
				}
			}
			p.Routes = map[string]manifest.Route{}
			for i, m := range append(slices.Clone(gpt), claude...) { // each has another provider's model behind it
				main, spare := manifest.Target{Provider: "main", Model: gpt[i%3]}, manifest.Target{Provider: "spare", Model: claude[i%2]}
				if slices.Contains(claude, m) {
					main, spare = manifest.Target{Provider: "spare", Model: m}, main
				}
				p.Routes[fmt.Sprint("r", i)] = manifest.Route{Targets: []manifest.Target{main, spare}, Permissions: map[string]string{"web_search": manifest.Allow}}
			}
		},
	})
	return b
}

// ratesOf enters a public price list in the gateway's price book: pico-dollars a token are
// millionths of dollars a million.
func ratesOf(t *testing.T, model string) (r bulkhead.Rates) {
	t.Helper()
	for m, class := range billerClasses {
		pico := new(big.Rat).Mul(fakeprovider.Price(model, fakeprovider.Meter(m), 1), big.NewRat(1e12, 1))
		if !pico.IsInt() {
			t.Fatalf("a token of %s costs %s pico-dollars", model, pico)
		}
		r[class] = bulkhead.Money(pico.Num().Int64())
	}
	return r
}

// leaver is a client that hangs up after a number of writes.
type leaver struct {
	*httptest.ResponseRecorder
	left  int
	leave func()
}

func (l *leaver) Write(p []byte) (int, error) {
	if l.left--; l.left == 0 {
		l.leave()
	}
	return l.ResponseRecorder.Write(p)
}

// ask sends a request, another one each time.
func (b *billedShop) ask() {
	r := rand.New(rand.NewPCG(rand.Uint64(), 0))
	ctx, leave := context.WithCancel(b.t.Context())
	defer leave()
	prompt := strings.Repeat("word ", 1+r.IntN(60))
	if r.IntN(4) == 0 {
		prompt = strings.Repeat("word ", 1000+r.IntN(1000))
	}
	route, most, stream := r.IntN(5), 1+r.IntN(300), r.IntN(2) == 0
	messages := fmt.Sprintf(`"messages":[{"role":"user","content":"%s"}]`, prompt)
	q := []ask{
		{endpoint: "chat/completions", body: fmt.Sprintf(`{"model":"r%d","max_completion_tokens":%d,"stream":%t,%s}`, route, most, stream, messages)},
		{endpoint: "responses", body: fmt.Sprintf(`{"model":"r%d","max_output_tokens":%d,"stream":%t,"store":false,"input":"%s"}`, route, max(16, most), stream, prompt)},
		{endpoint: "messages", body: fmt.Sprintf(`{"model":"r%d","max_tokens":%d,"stream":%t,%s}`, route, most, stream, messages)},
	}[r.IntN(3)]
	if q.endpoint == "messages" && route >= 3 && r.IntN(3) == 0 {
		q.body = strings.Replace(q.body, `{`, `{"tools":[{"type":"web_search_20250305","name":"web_search","max_uses":3}],`, 1)
	}
	request, w := b.request(ctx, q), &leaver{ResponseRecorder: httptest.NewRecorder(), leave: leave}
	if r.IntN(10) == 0 {
		w.left = 1 + r.IntN(2)
		head, err := control.ParseRequestMeta(request.Header)
		if err != nil {
			b.t.Error(err)
		}
		b.left.Store(head.Request, true)
	}
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler { // which cuts an answer off
			panic(p)
		}
	}()
	b.handler.ServeHTTP(w, request)
}

// sum is what is charged for a model on a day, by class, in pico-dollars.
type sum struct {
	tokens bulkhead.Usage
	cost   big.Rat
	most   big.Rat // of what is not known
}

func (b *billedShop) compare(receipts []receipt.Receipt) {
	b.t.Helper()
	byID, attempts := map[string]*receipt.Receipt{}, map[string]int{}
	want := map[string]*sum{}
	var charged, estimated, guessed big.Rat // guessed is the true cost of the estimated ones
	of := func(r *receipt.Receipt) *sum {
		key := fmt.Sprintf("%s %s %s", r.Provider, r.UpstreamModel, r.Day)
		if want[key] == nil {
			want[key] = new(sum)
		}
		return want[key]
	}
	for i := range receipts {
		r := &receipts[i]
		byID[fmt.Sprintf("%s-%d", r.Request, r.Attempt)] = r
		attempts[string(r.Outcome)]++
		s := of(r)
		switch {
		case r.Unknown:
			attempts["unknown"]++
			s.most.Add(&s.most, pico(r.UpperBound))
		case r.Estimated:
			attempts["estimated"]++
			estimated.Add(&estimated, pico(r.Cost))
			s.tokens.Add(r.Usage) // nobody else knows: judge looks at it
			s.cost.Add(&s.cost, pico(r.Cost))
		}
	}
	for name, p := range b.providers {
		for _, c := range p.Charges() {
			attempts[string(c.Fault)]++
			attempts["searches"] += int(c.Tokens[fakeprovider.WebSearches])
			r := byID[c.ID]
			if r == nil || r.Provider != name || r.UpstreamModel != c.Model && c.Model != "" {
				b.t.Errorf("%s charges %+v; the receipt is %+v", name, c, r)
				continue
			}
			charged.Add(&charged, dollars(&c))
			if r.Estimated {
				guessed.Add(&guessed, dollars(&c))
			}
			if b.judge(&c, r) {
				s := of(r)
				for m, n := range c.Tokens {
					*s.tokens.Counter(billerClasses[m]) += n
				}
				s.cost.Add(&s.cost, dollars(&c))
			}
		}
	}
	got := map[string]*sum{}
	for _, row := range b.ledger.Rows() {
		key := fmt.Sprintf("%s %s %s", row.Provider, row.UpstreamModel, row.Day)
		if got[key] == nil {
			got[key] = new(sum)
		}
		got[key].tokens.Add(row.Usage)
		got[key].cost.Add(&got[key].cost, total(b.t, row.Cost))
		got[key].most.Add(&got[key].most, total(b.t, row.UnknownCost))
	}
	for _, key := range slices.Sorted(maps.Keys(got)) {
		w := want[key]
		if w == nil || got[key].tokens != w.tokens || got[key].cost.Cmp(&w.cost) != 0 || got[key].most.Cmp(&w.most) != 0 {
			b.t.Errorf("%s: the ledger has %+v for %s, the provider %+v", key, got[key].tokens, got[key].cost.FloatString(0), w)
		}
	}
	if len(got) != len(want) {
		b.t.Errorf("the ledger has %d sums, the providers %d", len(got), len(want))
	}
	b.t.Logf("%d receipts in %d sums; %v; charged %s pico, of which %s were estimated as %s",
		len(receipts), len(got), attempts, charged.FloatString(0), guessed.FloatString(0), estimated.FloatString(0))
	if attempts[string(bulkhead.Canceled)] == 0 || attempts["searches"] == 0 {
		b.t.Error("no client has left within an answer, or none let the provider search the web")
	}
	for _, f := range []fakeprovider.Fault{fakeprovider.RepeatedUsage, fakeprovider.MissingUsage, fakeprovider.TruncatedResponse, fakeprovider.DroppedConnection, fakeprovider.ConnectionReset, fakeprovider.NoResponse, fakeprovider.RateLimited, fakeprovider.Overloaded, fakeprovider.InternalError, fakeprovider.BadRequest} {
		if attempts[string(f)] == 0 {
			b.t.Errorf("no request met the fault %q: the story proves less than it says", f)
		}
	}
}

// judge compares a charge with its receipt. It reports whether the provider could say what it charged,
// so that the ledger must have just that.
func (b *billedShop) judge(c *fakeprovider.Charge, r *receipt.Receipt) bool {
	b.t.Helper()
	said := c.Fault == fakeprovider.NoFault || c.Fault == fakeprovider.RepeatedUsage || c.Free()
	never := c.Fault == fakeprovider.MissingUsage || c.Fault == fakeprovider.DroppedConnection || c.Fault == fakeprovider.NoResponse
	bad := ""
	switch {
	case r.Unknown:
		if dollars(c).Cmp(pico(r.UpperBound)) > 0 || r.Cost != 0 {
			bad = "above its bound"
		}
	case r.Estimated:
		if c.Free() {
			bad = "an estimate of nothing"
		}
	case never:
		bad = "certain, though nobody said so"
	}
	if at := c.At.UnixMilli(); at < r.StartedAt || r.Outcome == bulkhead.Served && at > r.SettledAt {
		bad = "at another time"
	}
	if _, left := b.left.Load(r.Request); said && !left && (r.Unknown || r.Estimated) && r.Outcome == bulkhead.Served {
		bad = "not certain, though it was served with usage"
	}
	if bad != "" {
		b.t.Errorf("%s: the provider charges %+v, %s pico; receipt %s %+v, cost %d, at most %d", bad, c, dollars(c).FloatString(0), describe(*r), r.Usage, r.Cost, r.UpperBound)
	}
	return !r.Unknown && !r.Estimated
}

func pico(m bulkhead.Money) *big.Rat { return big.NewRat(int64(m), 1) }

// dollars returns the price of a charge in pico-dollars.
func dollars(c *fakeprovider.Charge) *big.Rat {
	return new(big.Rat).Mul(c.Price(), big.NewRat(1e12, 1))
}

func total(t testing.TB, sum bulkhead.Total) *big.Rat {
	t.Helper()
	r, ok := new(big.Rat).SetString(sum.String())
	if !ok {
		t.Fatalf("no number: %s", sum)
	}
	return r.Mul(r, big.NewRat(1e12, 1))
}
