package e2e_test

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

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// highCapacityConfig raises the node's capacity, so that only tenants' limits reject a burst.
const highCapacityConfig = `gateway: {in_flight: 4000, connections: 4000, buffered_bytes: 1GiB, header_timeout: 60s}
worker: {queue_len: 8192, queue_timeout: 60s}`

// burstResult counts the responses of a burst by HTTP status and by error code. Aborted requests
// have status 0.
type burstResult struct {
	countByStatus    map[int]int
	countByErrorCode map[string]int
}

// sendBurst sends requests simultaneously and waits for all of them. Every second one streams. If
// cancel is true, every fifth is aborted, either before or during its response.
func (n *node) sendBurst(key testbed.APIKey, requests int, cancel bool, body func(i int, stream bool) string) burstResult {
	n.t.Helper()
	s := burstResult{map[int]int{}, map[string]int{}}
	if resp := n.post(key.Key, "models", ""); resp.Status != http.StatusOK { // Start the worker before the burst.
		n.t.Fatalf("list models: %s", resp)
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	gate := make(chan struct{})
	for i := range requests {
		wg.Go(func() {
			<-gate
			status, code, err := n.sendBurstRequest(key, body(i, i%2 == 1), cancel && i%5 == 4, i)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				n.t.Errorf("request %d: %v", i, err)
				return
			}
			s.countByStatus[status]++
			s.countByErrorCode[code]++
		})
	}
	close(gate)
	wg.Wait()
	return s
}

// sendBurstRequest sends request i of a burst and returns its status and error code.
func (n *node) sendBurstRequest(key testbed.APIKey, body string, cancel bool, i int) (int, string, error) {
	ctx, stop := context.WithTimeout(context.Background(), 2*testbed.Timeout)
	defer stop()
	if cancel && i%2 == 0 {
		// Abort at a varying time, usually before the response starts.
		timer := time.AfterFunc(time.Duration(i)*time.Millisecond, stop)
		defer timer.Stop()
	}
	resp, err := n.Open(ctx, key.Key, "chat/completions", body)
	if cancel && err != nil {
		return 0, "", nil
	}
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	if cancel {
		resp.Body.Read(make([]byte, 10))
		return 0, "", nil
	}
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, testbed.Response{Body: string(b)}.ErrorCode(), err
}

// streamJSONField returns the JSON member that turns streaming on or off.
func streamJSONField(on bool) string { return fmt.Sprintf(`"stream":%t`, on) }

// limitManifestsByScope returns, for each level at which limits can be set (such as tenant or project), a manifest
// that sets limits there for the tenant name.
func limitManifestsByScope(name, limits string) map[string]string {
	return map[string]string{
		"tenant": fmt.Sprintf("kind: Tenant\nmetadata: {name: %s}\n"+
			"spec: {owner: o@bank.example, cost_center: CC-1, idle_timeout: \"0s\", limits: %s}\n", name, limits),
		"project": fmt.Sprintf("kind: Project\nmetadata: {name: app, tenant: %s}\n"+
			"spec: {environments: {prod: {}, test: {}}, limits: %s}\n", name, limits),
		"env": fmt.Sprintf("kind: Project\nmetadata: {name: app, tenant: %s}\n"+
			"spec: {environments: {prod: {limits: %s}, test: {}}}\n", name, limits),
		"account": fmt.Sprintf("kind: ServiceAccount\nmetadata: {name: bot, tenant: %s, project: app}\n"+
			"spec: {owner: o@bank.example, limits: %s}\n", name, limits),
	}
}

// echoPriceBook charges 0.001 USD per token of the model "echo".
const echoPriceBook = `kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: echo, model: echo, per: 1000, input: "1", output: "1"}
`

// upstreamModelPriceEntry is a price list entry to append to echoPriceBook. It is valid only once a provider "up"
// exists.
const upstreamModelPriceEntry = `    - {provider: up, model: upstream-model, per: 1000, input: "1", output: "1"}
`

// Exactly as many parallel requests pass as the limit allows, although a fifth of them is aborted.
func TestParallelRequestsAreAdmittedExactlyUpToRequestLimit(t *testing.T) {
	t.Parallel()
	requests := 1000
	if testing.Short() {
		requests = 150
	}
	limit := requests / 10
	n, upstream := startServer(t, highCapacityConfig), startUpstream(t)
	key := n.createTenant("bank", fmt.Sprintf("{daily: {requests: %d}}", limit), upstream)

	s := n.sendBurst(key, requests, true, func(_ int, stream bool) string { return chatBody("x", `"max_tokens":5`, streamJSONField(stream)) })
	if s.countByErrorCode["daily_requests_exceeded"] != s.countByStatus[429] || s.countByStatus[200]+s.countByStatus[429] != requests*4/5 {
		t.Errorf("statuses: %v, codes: %v", s.countByStatus, s.countByErrorCode)
	}
	n.chat(429, key.Key, chatBody("x"))
	passed := 0
	eventually(t, "the log is complete", func() error {
		passed = 0
		counts := map[string]int{}
		for _, l := range n.requestLog("bank") {
			counts[l.Outcome]++
			if l.Attempts > 0 {
				passed++
			}
		}
		if counts["served"] < s.countByStatus[200] || counts["refused_limit"] < s.countByStatus[429]+1 {
			return fmt.Errorf("%v", counts)
		}
		return nil
	})
	calls := len(upstream.Calls())
	if passed != limit || calls > limit || s.countByStatus[200] > limit {
		t.Errorf("the limit is %d, but %d requests were admitted, %d reached the upstream and %d were served",
			limit, passed, calls, s.countByStatus[200])
	}
}

// A token limit that fits 40 requests serves exactly 40, both with an adapter that counts tokens
// exactly and with one that has to estimate them.
func TestParallelRequestsAreAdmittedExactlyUpToTokenLimit(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, highCapacityConfig), startUpstream(t)
	n.apply(echoModelManifests)
	for _, c := range []struct {
		model string
		one   int64 // number of tokens that one request uses
		kept  int64 // most tokens that an aborted request can count against the limit
		body  func(i int, stream bool) string
	}{
		{"echo", 6, 6, func(_ int, stream bool) string {
			return echoBody("one two three", `"max_tokens":3`, streamJSONField(stream))
		}},
		// The gateway's estimate of this prompt's size, made before it calls the provider, is far above its actual
		// 400 tokens.
		{"model", 402, 700, func(_ int, stream bool) string {
			return chatBody("[[up in=400 out=2 chunks=1]]", `"max_tokens":2`, streamJSONField(stream))
		}},
	} {
		limit := fmt.Sprintf("{daily: {tokens: %d}}", 40*c.one)
		t.Run(c.model, func(t *testing.T) {
			n := n.forSubtest(t)
			name := "exact-" + c.model
			key := n.createTenant(name, limit, upstream)
			s := n.sendBurst(key, 1000, false, c.body)
			if s.countByStatus[200] != 40 || s.countByStatus[429] != 960 {
				t.Errorf("statuses %v, codes %v", s.countByStatus, s.countByErrorCode)
			}
			if r := n.waitForUsage(name, 1000); r.Served != 40 || r.InputTokens+r.OutputTokens != 40*c.one || r.RefusedLimit != 960 {
				t.Errorf("usage is %+v", r)
			}
		})
		t.Run(c.model+" canceled", func(t *testing.T) {
			n := n.forSubtest(t)
			name := "canceled-" + c.model
			key := n.createTenant(name, limit, upstream)
			n.sendBurst(key, 1000, true, c.body)
			n.exhaustLimit(key, c.body(0, false))
			checkTokenLimitExhausted(t, n, name, 40*c.one, c.one, c.kept)
		})
	}
}

// exhaustLimit sends requests until one is rejected permanently. That uses up the part of the limit that
// aborted requests had reserved and then given back.
func (n *node) exhaustLimit(key testbed.APIKey, body string) {
	n.t.Helper()
	for range 1000 {
		if resp := n.post(key.Key, "chat/completions", body); resp.Status == 429 && resp.Header.Get("X-Should-Retry") == "false" {
			return
		}
	}
	n.t.Error("no request was rejected permanently")
}

// checkTokenLimitExhausted requires the tenant to have used at most limit tokens, and to have no room for
// another request. The parameter one is the number of tokens per request. An interrupted request counts with
// all the tokens that were reserved for it, a number between the parameters one and kept.
func checkTokenLimitExhausted(t *testing.T, n *node, tenant string, limit, one, kept int64) {
	t.Helper()
	var served, broken int64
	var row testbed.UsageRow
	eventually(t, "the ledger has caught up with the log", func() error {
		lines := n.requestLog(tenant)
		row = testbed.UsageRow{}
		for _, r := range n.usageReport("tenant", "--tenant", tenant) {
			row = r
		}
		served, broken = 0, row.Unknown
		var estimated int64
		for _, l := range lines {
			switch tokens := l.InputTokens + l.OutputTokens; {
			case l.Outcome == "served":
				served += tokens
			case tokens > 0:
				estimated += tokens
				broken++
			}
		}
		if row.InputTokens+row.OutputTokens != served+estimated || row.Requests != int64(len(lines)) {
			return fmt.Errorf("ledger %+v, log %d lines and %d tokens", row, len(lines), served+estimated)
		}
		return nil
	})
	if served+broken*one > limit || served+broken*kept <= limit-one {
		t.Errorf("%d tokens were served and %d requests interrupted, at %d tokens each and a limit of %d: %+v", served, broken, one, limit, row)
	}
}

// echoModelManifests holds the manifests that offer the provider adapter "echo", a fake for tests, as the model "echo".
const echoModelManifests = `kind: Provider
metadata: {name: echo}
spec: {adapter: echo, options: {directives: "true"}}
---
kind: Route
metadata: {name: echo}
spec: {targets: [{provider: echo, model: echo}]}
`

func TestParallelRequestsAreAdmittedExactlyUpToBudget(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, highCapacityConfig), startUpstream(t)
	n.apply("%s---\n%s", echoModelManifests, echoPriceBook)
	n.createTenant("first", "{}", upstream)
	n.apply("%s", echoPriceBook+upstreamModelPriceEntry)
	for _, c := range []struct {
		model string
		money string // cost of exactly 25 requests
		body  func(i int, stream bool) string
	}{
		{"echo", "0.15", func(_ int, stream bool) string {
			return echoBody("one two three", `"max_tokens":3`, streamJSONField(stream))
		}},
		{"model", "10.05", func(_ int, stream bool) string {
			return chatBody("[[up in=400 out=2 chunks=1]]", `"max_tokens":2`, streamJSONField(stream))
		}},
	} {
		t.Run(c.model, func(t *testing.T) {
			n := n.forSubtest(t)
			key := n.createTenant("exact-"+c.model, `{monthly: {cost: "`+c.money+`"}}`, upstream)
			s := n.sendBurst(key, 1000, false, c.body)
			if s.countByStatus[200] != 25 || s.countByStatus[429] != 975 || s.countByErrorCode["monthly_cost_exceeded"] != 975 {
				t.Errorf("statuses %v, codes %v", s.countByStatus, s.countByErrorCode)
			}
			if r := n.waitForUsage("exact-"+c.model, 1000); r.Served != 25 || r.Cost != c.money {
				t.Errorf("usage is %+v", r)
			}
		})
	}
	t.Run("unpriced", func(t *testing.T) {
		n := n.forSubtest(t)
		key := n.createTenant("free", `{monthly: {cost: "1"}}`, upstream)
		n.addProvider("free", "unpriced", upstream, "")
		before := len(upstream.Calls())
		if resp := n.chat(403, key.Key, chatBodyFor("unpriced", "x")); resp.ErrorCode() != "model_unpriced" {
			t.Errorf("got %s", resp)
		}
		if len(upstream.Calls()) != before {
			t.Error("an unpriced model was called under a budget")
		}
		key = n.createTenant("open", `{}`, upstream)
		n.addProvider("open", "unpriced", upstream, "")
		n.chat(200, key.Key, chatBodyFor("unpriced", "x"))
		if r := n.waitForUsage("open", 1); r.Unpriced != 1 || r.Cost != "0.00" {
			t.Errorf("usage is %+v", r)
		}
	})
}

// A limit admits the same number of requests whether it is set on the tenant, the project, the
// environment or the service account. An environment's limit does not affect other environments.
func TestLimitsApplyOnTenantProjectEnvironmentAndServiceAccount(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, highCapacityConfig), startUpstream(t)
	n.apply("%s---\n%s", echoModelManifests, echoPriceBook)
	// Each request has 4 tokens and costs 0.004 USD.
	body := func(_ int, stream bool) string { return echoBody("a b", `"max_tokens":2`, streamJSONField(stream)) }
	kinds := map[string]string{
		"day-requests": "{daily: {requests: 12}}", "day-tokens": "{daily: {tokens: 49}}", "day-money": `{daily: {cost: "0.05"}}`,
		"month-requests": "{monthly: {requests: 12}}", "month-tokens": "{monthly: {tokens: 49}}", "month-money": `{monthly: {cost: "0.05"}}`,
		"minute-requests": "{requests_per_minute: 12}", "minute-tokens": "{tokens_per_minute: 49}",
		// The rate limiter admits the burst of 11 plus one request at its steady rate.
		"burst": "{requests_per_minute: 24, burst: 11}",
	}
	for kind, limits := range kinds {
		for level := range limitManifestsByScope("x", limits) {
			t.Run(kind+" of the "+level, func(t *testing.T) {
				n := n.forSubtest(t)
				name := kind + "-" + level
				key := n.createTenant(name, "{}", upstream)
				n.apply("%s", limitManifestsByScope(name, limits)[level])
				other, begun := n.createKey(name, "test"), time.Now()
				s := n.sendBurst(key, 60, false, body)
				if level == "env" {
					n.chat(200, other.Key, echoBody("a b"))
					other = key
				}
				servedInBurst := s.countByStatus[200]
				s.countByStatus[n.post(other.Key, "chat/completions", echoBody("a b")).Status]++
				most := 12
				if kind == "burst" {
					// The rate limiter admits more requests as time passes.
					most += int(time.Since(begun) / (time.Minute / 24))
				}
				if servedInBurst < 12 || s.countByStatus[200] > most || s.countByStatus[200]+s.countByStatus[429] != 61 {
					t.Errorf("statuses %v, codes %v", s.countByStatus, s.countByErrorCode)
				}
			})
		}
	}
}

// With a budget of zero, a request to a free but unreachable target does not fail over to a paid
// one.
func TestRequestDoesNotFailOverToPaidProviderWithoutBudget(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	key := n.createTenant("bank", `{daily: {cost: "0"}}`, upstream)
	n.addProvider("bank", "free", &testbed.Upstream{URL: "http://127.0.0.1:1"}, "")
	n.apply(`kind: Route
metadata: {name: cheap, tenant: bank}
spec: {targets: [{provider: free, model: m}, {provider: up, model: upstream-model}]}
---
kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: free, model: m, per: 1000, input: "0", output: "0"}
    - {provider: up, model: upstream-model, per: 1000, input: "1", output: "1"}
`)
	resp := n.post(key.Key, "chat/completions", chatBodyFor("cheap", "x"))
	rejected := resp.Status == 429 || resp.Status == 502
	if !rejected || len(upstream.Calls()) != 0 {
		t.Errorf("the paid target was called %d times: %s", len(upstream.Calls()), resp)
	}
	if r := n.waitForUsage("bank", 1); r.Cost != "0.00" {
		t.Errorf("usage is %+v", r)
	}
}

func TestConcurrencyLimitQueuesExcessRequests(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, highCapacityConfig), startUpstream(t)
	for level := range limitManifestsByScope("x", "{}") {
		key := n.createTenant("c-"+level, "{}", upstream)
		n.apply("%s", limitManifestsByScope("c-"+level, "{concurrency: 2}")[level])
		g := upstream.Gate(level)
		done := make(chan burstResult)
		go func() {
			done <- n.sendBurst(key, 10, false, func(_ int, stream bool) string { return chatBody("[[up gate="+level+"]]", streamJSONField(stream)) })
		}()
		<-g.Entered
		<-g.Entered
		select {
		case <-g.Entered:
			t.Errorf("%s: a third request is upstream", level)
		case <-time.After(300 * time.Millisecond):
		}
		g.Release()
		if s := <-done; s.countByStatus[200] != 10 {
			t.Errorf("%s: statuses %v, codes %v", level, s.countByStatus, s.countByErrorCode)
		}
	}
}

func TestRateLimitHeadersReportRemainderAndRetryTime(t *testing.T) {
	t.Parallel()
	n, upstream := startDevNode(t), startUpstream(t)
	key := n.createTenant("bank", "{requests_per_minute: 2, tokens_per_minute: 5000}", upstream)
	for i, left := range []string{"1", "0"} {
		resp := n.chat(200, key.Key, chatBody("[[up in=10 out=5]]", `"max_tokens":5`, `"seed":`+fmt.Sprint(i)), "Anthropic-Beta", "x")
		h := resp.Header
		if h.Get("X-Ratelimit-Limit-Requests") != "2" || h.Get("X-Ratelimit-Remaining-Requests") != left ||
			h.Get("X-Ratelimit-Limit-Tokens") != "5000" {
			t.Errorf("headers %v", h)
		}
		for _, what := range []string{"Requests", "Tokens"} {
			if d, err := time.ParseDuration(h.Get("X-Ratelimit-Reset-" + what)); err != nil || d < 0 || d > time.Minute {
				t.Errorf("reset %s: %v, %v", what, d, err)
			}
		}
	}
	resp := n.chat(429, key.Key, chatBody("x", `"max_tokens":5`))
	seconds, err := strconv.Atoi(resp.Header.Get("Retry-After"))
	if err != nil || seconds < 1 || seconds > 60 || resp.Header.Get("Retry-After-Ms") == "" || resp.Header.Get("X-Should-Retry") == "false" {
		t.Errorf("headers %v", resp.Header)
	}
	if resp.ErrorCode() != "requests_per_minute_exceeded" || resp.Header.Get("X-Ratelimit-Remaining-Requests") != "0" {
		t.Errorf("got %s %v", resp, resp.Header)
	}
	testbed.Eventually(t, "the metrics to report the exhausted limit", func() bool {
		return strings.Contains(n.adminGet("/metrics", "").Body, "\nbulkhead_limit_used_ratio{tenant=\"bank\"} 1\n")
	})
}

// If max_tokens is absent or exceeds the remaining limit, it is lowered and a header reports that. A
// stream from an upstream that ignores max_tokens is cut off.
func TestMaxTokensIsLoweredToTenantsRemainingTokenAllowance(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	key := n.createTenant("bank", "{daily: {tokens: 20}}", nil)
	a := n.chat(200, key.Key, echoBody("[[echo tokens=100]] w"))
	if c := a.Header.Get("X-Bulkhead-Clamped"); c != "max_tokens=17" || !strings.Contains(a.Body, `"finish_reason":"length"`) {
		t.Errorf("clamped %q: %s", c, a)
	}
	if r := n.waitForUsage("bank", 1); r.InputTokens+r.OutputTokens != 20 {
		t.Errorf("usage is %+v", r)
	}
	key = n.createTenant("strict", "{daily: {tokens: 20}}", nil)
	if a := n.chat(200, key.Key, echoBody("w", `"max_tokens":30`)); a.Header.Get("X-Bulkhead-Clamped") != "max_tokens=19" {
		t.Errorf("got %s %v", a, a.Header)
	}
	n.chat(200, key.Key, echoBody("w", `"max_tokens":17`)) // The first request used 2 tokens.
	if a := n.chat(429, key.Key, echoBody("w", `"max_tokens":17`)); a.ErrorCode() != "daily_tokens_exceeded" {
		t.Errorf("got %s", a)
	}

	key = n.createTenant("greedy", "{daily: {tokens: 2000}}", upstream)
	s := n.openStream(key.Key, chatBody("[[up in=10 out=5000 chunks=5000]]", `"stream":true`))
	clamped, err := strconv.Atoi(strings.TrimPrefix(s.resp.Header.Get("X-Bulkhead-Clamped"), "max_tokens="))
	if err != nil || clamped >= 2000 {
		t.Fatalf("clamped: %v", s.resp.Header)
	}
	if sent := string(upstream.Calls()[0].Body); !strings.Contains(sent, `"max_tokens":`+strconv.Itoa(clamped)) {
		t.Errorf("upstream received %s", sent)
	}
	if events := s.readRemaining(); len(events) > 2000 {
		t.Errorf("%d events passed a limit of 2000 tokens", len(events))
	}
	testbed.Eventually(t, "the usage of the cut stream", func() bool {
		rows := n.usageReport("tenant", "--tenant", "greedy")
		return len(rows) > 0 && rows[0].InputTokens+rows[0].OutputTokens > 0
	})
}
