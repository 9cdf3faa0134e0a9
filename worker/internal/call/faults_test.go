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
	faultSeeds = flag.Int("faults.seeds", 40, "tenants of TestFaults")
	faultSeed  = flag.Uint64("faults.seed", 0, "one tenant with this seed")
)

// fault is what a provider does with a request.
type fault int

const (
	works   fault = iota
	slow          // the first byte comes late
	cutOff        // the connection ends within the answer
	dropped       // the connection ends after the request was read
	unread        // the connection is reset before the request was read
	stuck         // no byte ever comes
	limited       // 429, with or without Retry-After
	busy          // 503, with or without Retry-After
	failing       // 500
	tooLong       // 400: the prompt is longer than the model's context
	faults
)

// charge is what a provider did with one request.
type charge struct {
	vendor string
	fault  fault
	usage  bulkhead.Usage // zero if it charges nothing
}

// vendor is a provider with books of its own. Where its answer fails after it has read the request,
// it charges all that it would have generated: the worst that can happen.
type vendor struct {
	name    string
	largest int // tokens that its model generates at most

	mu      sync.Mutex
	rand    *rand.Rand
	charges map[string][]charge // by the id of the attempt
}

func (v *vendor) draw(n int) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.rand.IntN(n)
}

// books returns the charges so far. A request whose client has left may still add some.
func (v *vendor) books() map[string][]charge {
	v.mu.Lock()
	defer v.mu.Unlock()
	return maps.Clone(v.charges)
}

// refused reports whether the prompt of an attempt was too long, which it stays.
func (v *vendor) refused(id string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.ContainsFunc(v.charges[id], func(c charge) bool { return c.fault == tooLong })
}

var (
	askedCeiling = regexp.MustCompile(`"max_(?:completion_)?tokens":(\d+)`)
	askedPrompt  = regexp.MustCompile(`"content":"([^"]*)"`)
)

func (v *vendor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f := works
	if v.draw(2) > 0 {
		f = fault(v.draw(int(faults)))
	}
	id := r.Header.Get("X-Client-Request-Id")
	if v.refused(id) {
		f = tooLong
	}
	book := func(u bulkhead.Usage) {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.charges[id] = append(v.charges[id], charge{v.name, f, u})
	}
	if f == unread {
		book(bulkhead.Usage{})
		if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
			_ = conn.(*net.TCPConn).SetLinger(0) // else it ends in another way, which is a fault, too
			conn.Close()
		}
		return
	}
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	if status := map[fault]int{limited: 429, busy: 503, failing: 500, tooLong: 400}[f]; status != 0 {
		book(bulkhead.Usage{})
		if v.draw(2) == 0 && (f == limited || f == busy) {
			w.Header().Set("Retry-After", "1")
		}
		reply(status, map[fault]string{tooLong: `{"error":{"code":"context_length_exceeded"}}`}[f])(w, r)
		return
	}
	body := string(raw)
	tokens := 1 + v.draw(v.largest)
	if m := askedCeiling.FindStringSubmatch(body); m != nil {
		ceiling, _ := strconv.Atoi(m[1]) // digits
		tokens = min(tokens, ceiling)
	}
	stream := strings.Contains(body, `"stream":true`)
	in := 1 + len(askedPrompt.FindStringSubmatch(body)[1])/8 // fewer than the gateway expects
	book(bulkhead.Usage{Input: int64(in), Output: int64(tokens)})
	answer := v.answer(stream, in, tokens)
	switch f {
	case stuck:
		<-r.Context().Done()
	case dropped:
		panic(http.ErrAbortHandler)
	case slow:
		select {
		case <-time.After(time.Duration(v.draw(400)) * time.Millisecond):
		case <-r.Context().Done():
		}
	case cutOff:
		answer = answer[:v.draw(len(answer))]
	}
	if strings.HasPrefix(answer, "data:") {
		w.Header().Set("Content-Type", "text/event-stream")
	}
	for event := range strings.SplitAfterSeq(answer, "\n\n") {
		io.WriteString(w, event)
		w.(http.Flusher).Flush()
	}
	if f == cutOff {
		panic(http.ErrAbortHandler)
	}
}

// answer says the vendor's name with every token.
func (v *vendor) answer(stream bool, in, out int) string {
	usage := fmt.Sprintf(`{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d}`, in, out, in+out)
	if !stream {
		return strings.Replace(completion(usage), "hello", strings.Repeat(v.name+" ", out), 1)
	}
	var s strings.Builder
	for left := out; left > 0; left -= 100 {
		s.WriteString(piece(strings.Repeat(v.name+" ", min(left, 100))))
	}
	return s.String() + finish + `data: {"choices":[],"usage":` + usage + "}\n\n" + done
}

// flaky refuses some connections.
type flaky struct {
	dialer
	vendors map[string]*vendor
}

func (f flaky) Dial(ctx context.Context, name string) (net.Conn, error) {
	if f.vendors[name].draw(10) == 0 {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	return f.dialer.Dial(ctx, name)
}

// TestFaults sends requests of tenants with small budgets to providers that fail in every way, and
// compares the receipts and the counters with what the providers' own books say.
func TestFaults(t *testing.T) {
	seeds := make([]uint64, *faultSeeds)
	for i := range seeds {
		seeds[i] = uint64(i + 1)
	}
	if *faultSeed > 0 {
		seeds = []uint64{*faultSeed}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			newTrouble(t, seed).run()
		})
	}
}

// trouble is one tenant between its clients and its failing providers.
type trouble struct {
	*shop
	rand    *rand.Rand
	vendors map[string]*vendor
	tokens  int64          // that the tenant may use; 0 = any number
	money   bulkhead.Money // that it may spend; 0 = any sum
}

func newTrouble(t *testing.T, seed uint64) *trouble {
	r := rand.New(rand.NewPCG(seed, 0))
	x := &trouble{rand: r, vendors: map[string]*vendor{}}
	largest := []int{30, 300, 4096}[r.IntN(3)] // a stream reserves so many before it flows
	for _, name := range []string{"main", "spare"} {
		x.vendors[name] = &vendor{name: name, largest: largest, rand: rand.New(rand.NewPCG(seed, uint64(len(name)))), charges: map[string][]charge{}}
	}
	all := int64(1) << 40 // so that the counter of the minute can be read
	l := &manifest.Limits{TokensPerMinute: &all}
	switch r.IntN(3) {
	case 0:
		x.tokens = 700 + r.Int64N(4000+int64(largest))
		l.Daily = &manifest.Window{Tokens: &x.tokens}
	case 1:
		x.money = bulkhead.Money(2000 + r.Int64N(8000+4*int64(largest)))
		l.Daily = &manifest.Window{Cost: &x.money}
	}
	x.shop = newShop(t, setup{limits: l, main: x.vendors["main"].ServeHTTP, spare: x.vendors["spare"].ServeHTTP,
		policy: func(p *control.TenantConfig) {
			for i := range p.Providers {
				p.Providers[i].Timeout = time.Duration(300+r.IntN(300)) * time.Millisecond
			}
			route := p.Routes["fast"]
			route.Order = []string{"", manifest.Weighted, manifest.Fastest}[r.IntN(3)]
			route.MaxLatency = []string{"", "", "500ms"}[r.IntN(3)]
			route.MaxTTFT = []string{"", "", "250ms"}[r.IntN(3)]
			for i := range route.Targets {
				route.Targets[i].MaxOutput, route.Targets[i].Fast = int64(largest), r.IntN(2) == 0
				route.Targets[i].Context = []int64{0, 32_000, 64_000}[r.IntN(3)]
			}
			p.Routes["fast"] = route
		},
		config: func(c *call.Config) {
			hosts := dialer{}
			for _, p := range c.TenantConfig.Providers {
				hosts[p.Name] = strings.TrimSuffix(strings.TrimPrefix(p.BaseURL, "http://"), "/v1")
			}
			c.Upstreams = upstream.New(flaky{hosts, x.vendors}, (*lease.Page)(nil), nil)
			t.Cleanup(c.Upstreams.Close)
		}})
	return x
}

// run sends requests from clients side by side, and compares.
func (x *trouble) run() {
	const clients, each = 3, 4
	prompt := strings.Repeat("word ", 1+x.rand.IntN(40)) // all bodies have one length: what the gateway learns of them is exact
	start := time.Now()
	var asking sync.WaitGroup
	for range clients {
		var bodies [each]string
		var patience [each]time.Duration
		for i := range bodies {
			bodies[i] = fmt.Sprintf(`{"model":"fast","max_tokens":%-4s,"stream":%-5t,"messages":[{"role":"user","content":"%s"}]}`, []string{"null", "40"}[x.rand.IntN(2)], x.rand.IntN(2) == 0, prompt)
			if patience[i] = 30 * time.Second; x.rand.IntN(10) == 0 {
				patience[i] = time.Duration(x.rand.IntN(300)) * time.Millisecond
			}
		}
		asking.Go(func() {
			for i, body := range bodies {
				x.client(body, patience[i])
			}
		})
	}
	asking.Wait()
	x.compare(x.ended(clients*each), start)
}

// client sends a request and checks that its answer is of one provider.
func (x *trouble) client(body string, patience time.Duration) {
	ctx, leave := context.WithCancel(x.t.Context())
	defer time.AfterFunc(patience, leave).Stop()
	defer leave()
	w := httptest.NewRecorder()
	func() {
		defer func() {
			if p := recover(); p != nil && p != http.ErrAbortHandler { // which cuts an answer off
				panic(p)
			}
		}()
		x.handler.ServeHTTP(w, x.request(ctx, ask{body: body}))
	}()
	if got := w.Body.String(); strings.Contains(got, "main ") && strings.Contains(got, "spare ") {
		x.t.Errorf("the answer is of two providers: %s", got)
	}
}

// price is what a provider of the policy charges.
func price(vendor string, u bulkhead.Usage) bulkhead.Money {
	return map[string]bulkhead.Money{"main": 1, "spare": 2}[vendor] * bulkhead.Money(u.Input+2*u.Output)
}

// compare holds the receipts and the counters against the providers' books.
func (x *trouble) compare(all []receipt.Receipt, start time.Time) {
	receipts := map[string]receipt.Receipt{}
	var counted int64
	certain := true
	for _, r := range all {
		id := fmt.Sprint(r.Request, "-", r.Attempt)
		if _, twice := receipts[id]; twice && r.Attempt > 0 || r.Code == string(bulkhead.CodeInternalError) {
			x.t.Errorf("%s has two receipts, or failed in the gateway: %s", id, describe(r))
		}
		receipts[id] = r
		counted += r.Usage.Total()
		certain = certain && !r.Unknown && (!r.Estimated || r.Outcome == bulkhead.Served)
	}
	var tokens int64
	var money bulkhead.Money
	for _, v := range x.vendors {
		for id, charges := range v.books() {
			paid := 0
			for _, c := range charges {
				tokens, money = tokens+c.usage.Total(), money+price(c.vendor, c.usage)
				if c.usage.Total() > 0 {
					paid++
				}
				x.judge(id, c, receipts[id])
			}
			if paid > 1 {
				x.t.Errorf("%s was charged %d times: %v", id, paid, charges)
			}
		}
	}
	if x.tokens > 0 && tokens > x.tokens || x.money > 0 && money > x.money {
		x.t.Errorf("the providers charged %d tokens and %d, the limits are %d and %d", tokens, money, x.tokens, x.money)
	}
	rate := x.books.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"})
	used := rate.Tokens.Used
	if time.Since(start) < 50*time.Second && (used < tokens || certain && used != counted) {
		x.t.Errorf("the limits count %d tokens, the receipts %d, the providers %d", used, counted, tokens)
	}
}

// judge compares one call with its receipt.
func (x *trouble) judge(id string, c charge, r receipt.Receipt) {
	cost := price(c.vendor, c.usage)
	ok := r.Provider == c.vendor
	switch {
	case r.Unknown:
		ok = ok && r.UpperBound >= cost && r.Cost == 0
	case r.Estimated:
		ok = ok && c.usage.Total() > 0 && r.Usage.Total() > 0
	case c.usage.Total() > 0:
		ok = ok && r.Usage == c.usage && r.Cost == cost
	}
	late := r.Outcome == bulkhead.TimedOut || r.Outcome == bulkhead.Canceled // perhaps before the provider refused
	if free := c.fault >= limited && !late; !ok || free && (r.Unknown || r.Estimated) {
		x.t.Errorf("%s: fault %d of %s charged %v, the receipt has %s, cost %d, at most %d", id, c.fault, c.vendor, c.usage, describe(r), r.Cost, r.UpperBound)
	}
}
