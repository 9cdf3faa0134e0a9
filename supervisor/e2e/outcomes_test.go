package e2e_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// TestEveryOutcome: each way a request can end is counted under its name, in the
// report and in the log, and only what the upstream charged is billed.
func TestEveryOutcome(t *testing.T) {
	t.Parallel()
	n, up := startDev(t), startUpstream(t)
	k := n.createTenant("bank", "{}", up)
	n.addProvider("bank", "hurried", up, `, timeout: "200ms"`)
	n.apply(`kind: Project
metadata: {name: app, tenant: bank}
spec: {environments: {prod: {}, test: {limits: {daily: {requests: 1}}}}}
---
kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: [{provider: up, model: upstream-model, per: 1000, input: "1", output: "2"}]}
`)
	test := n.createKey("bank", "test")

	served := n.chat(200, k.Key, chatBody("[[up in=100 out=10]]"), "X-Bulkhead-Feature", "summary", "X-Bulkhead-User", "ann@bank.example")
	if c := served.Header.Get("X-Bulkhead-Cost"); c != "0.12" {
		t.Errorf("cost %q", c)
	}
	if r, a := served.Header.Get("X-Bulkhead-Route"), served.Header.Get("X-Bulkhead-Attempts"); r != "up/upstream-model" || a != "1" {
		t.Errorf("route %q, attempts %q", r, a)
	}
	s := n.openStream(k.Key, chatBody("[[up in=200 out=20]]", `"stream":true`))
	s.requireComplete()
	failed := n.chat(502, k.Key, chatBody("[[up status=500]]"))
	cut := n.chat(502, k.Key, chatBody("[[up cut=1]]"))
	timedOut := n.chat(504, k.Key, chatBodyFor("hurried", "[[up gate=never]]"))
	policy := n.chat(404, k.Key, chatBodyFor("nowhere", "x"))
	n.chat(200, test.Key, chatBody("[[up in=1 out=1]]"))
	limit := n.chat(429, test.Key, chatBody("x"))
	cancelled := n.openStream(k.Key, chatBody("[[up in=50 gate=never]]", `"stream":true`))
	cancelled.next()
	cancelled.cancel()

	for id, want := range map[string]testbed.LogRecord{
		served.RequestID(): {Outcome: "served", Status: 200, InputTokens: 100, OutputTokens: 10, Cost: "0.12", Attempts: 1, Feature: "summary",
			User: "ann@bank.example", Model: "model", Provider: "up", KeyID: k.ID, KeyOwner: "dev@bank.example", Project: "app", Env: "prod", Account: "bot"},
		s.id():               {Outcome: "served", Status: 200, InputTokens: 200, OutputTokens: 20, Cost: "0.24", Attempts: 1, Model: "model", Provider: "up"},
		failed.RequestID():   {Outcome: "failed", Status: 502, Attempts: 1, Model: "model", Provider: "up", Code: "upstream_error", Cost: "0.00"},
		timedOut.RequestID(): {Outcome: "timed_out", Status: 504, Attempts: 1, Model: "hurried", Provider: "hurried", Code: "upstream_timeout"},
		policy.RequestID():   {Outcome: "refused_policy", Status: 404, Code: "model_not_found"},
		limit.RequestID():    {Outcome: "refused_limit", Status: 429, Code: "daily_requests_exceeded"},
		cancelled.id():       {Outcome: "cancelled", Status: 499, Attempts: 1, Model: "model", Provider: "up"},
	} {
		got := n.waitForLogRecord("bank", id)
		if got.Outcome != want.Outcome || got.Status != want.Status || got.Attempts != want.Attempts || got.Code != want.Code && want.Code != "" {
			t.Errorf("logged %+v, want %+v", got, want)
		}
		if want.Outcome == "served" && (got.InputTokens != want.InputTokens || got.OutputTokens != want.OutputTokens || got.Cost != want.Cost || got.Provider != want.Provider) {
			t.Errorf("logged %+v, want %+v", got, want)
		}
		if want.Feature != "" && (got.Feature != want.Feature || got.User != want.User || got.KeyID != want.KeyID || got.KeyOwner != want.KeyOwner ||
			got.Project != want.Project || got.Env != want.Env || got.Account != want.Account || got.Tenant != "bank") {
			t.Errorf("logged %+v, want %+v", got, want)
		}
	}
	row := n.waitForUsage("bank", 9)
	if row.Served != 3 || row.Failed != 2 || row.TimedOut != 1 || row.Cancelled != 1 || row.RefusedLimit != 1 || row.RefusedPolicy != 1 {
		t.Errorf("booked %+v", row)
	}
	// A charge that nobody can know is said to be unknown, with an upper bound,
	// and is not part of the sum.
	if l := n.waitForLogRecord("bank", cut.RequestID()); l.Outcome != "failed" || l.Code != "upstream_interrupted" {
		t.Errorf("logged %+v", l)
	}
	if row.Unknown < 2 {
		t.Errorf("the interrupted and the timed out request may have been charged: %+v", row)
	}
	byEnv := map[string]testbed.UsageRow{}
	for _, r := range n.usageReport("tenant,project,env", "--tenant", "bank") {
		byEnv[r.Env] = r
	}
	if r := byEnv["test"]; r.Served != 1 || r.RefusedLimit != 1 || r.Cost != "0.003" {
		t.Errorf("environment test: %+v", r)
	}
}

// TestReportEqualsUpstreamRecord: under load of two tenants the usage report has
// every request that clients made, to the last token, and adds up to the
// upstream's own record; no request of one is seen at the other.
func TestReportEqualsUpstreamRecord(t *testing.T) {
	longParallelTest(t)
	n := startDev(t)
	const clients, each = 16, 19
	type sent struct {
		id    string
		whole bool
	}
	answers := map[string]chan sent{"red": make(chan sent, clients*each), "blue": make(chan sent, clients*each)}
	upstreams := map[string]*testbed.Upstream{"red": startUpstream(t), "blue": startUpstream(t)}
	var wg sync.WaitGroup
	for tenant, up := range upstreams {
		k := n.createTenant(tenant, "{}", up)
		for c := range clients {
			wg.Go(func() {
				for i := range each {
					stream := (c+i)%2 == 0
					a, err := n.Send(t.Context(), k.Key, "chat/completions", chatBody(fmt.Sprintf("[[up in=%d out=%d]]", 10+c, 20+i), fmt.Sprintf(`"stream":%t`, stream)))
					answers[tenant] <- sent{a.RequestID(), err == nil && a.Status == 200 && strings.Contains(a.Body, "[DONE]") == stream}
				}
			})
		}
	}
	wg.Wait()
	for tenant, up := range upstreams {
		charged := map[string]testbed.UpstreamCall{}
		for _, c := range up.Calls() {
			charged[c.Header.Get("X-Client-Request-Id")] = c
		}
		calls, in, out := up.Charged()
		if calls != clients*each || len(charged) != clients*each {
			t.Fatalf("%s: the upstream has %d calls of %d requests, want %d", tenant, calls, len(charged), clients*each)
		}
		if r := n.waitForUsage(tenant, calls); r.Served != calls || r.InputTokens != in || r.OutputTokens != out {
			t.Errorf("booked %+v; the upstream has %d calls, %d and %d tokens", r, calls, in, out)
		}
		logged := map[string]testbed.LogRecord{}
		for _, l := range n.requestLog(tenant) {
			logged[l.RequestID] = l
		}
		close(answers[tenant])
		for a := range answers[tenant] {
			l, u := logged[a.id], charged[a.id+"-1"]
			if !a.whole || l.Outcome != "served" || l.InputTokens != u.InputTokens || l.OutputTokens != u.OutputTokens {
				t.Errorf("client has %+v, the log %+v, the upstream %d and %d tokens", a, l, u.InputTokens, u.OutputTokens)
			}
			delete(logged, a.id)
		}
		if len(logged) != 0 {
			t.Errorf("%s: the log has %d requests that nobody made", tenant, len(logged))
		}
	}
}
