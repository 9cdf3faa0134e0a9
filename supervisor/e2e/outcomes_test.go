package e2e_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

func TestServedRejectedAndFailedRequestsAreLoggedAndCounted(t *testing.T) {
	t.Parallel()
	n, upstream := startDevNode(t), startUpstream(t)
	key := n.createTenant("bank", "{}", upstream)
	n.addProvider("bank", "impatient", upstream, `, timeout: "200ms"`)
	n.apply(`kind: Project
metadata: {name: app, tenant: bank}
spec: {environments: {prod: {}, test: {limits: {daily: {requests: 1}}}}}
---
kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: [{provider: up, model: upstream-model, per: 1000, input: "1", output: "2"}]}
`)
	test := n.createKey("bank", "test")

	served := n.chat(200, key.Key, chatBody("[[up in=100 out=10]]"), "X-Bulkhead-Feature", "summary", "X-Bulkhead-User", "ann@bank.example")
	if c := served.Header.Get("X-Bulkhead-Cost"); c != "0.12" {
		t.Errorf("cost %q", c)
	}
	if r, a := served.Header.Get("X-Bulkhead-Route"), served.Header.Get("X-Bulkhead-Attempts"); r != "up/upstream-model" || a != "1" {
		t.Errorf("route %q, attempts %q", r, a)
	}
	s := n.openStream(key.Key, chatBody("[[up in=200 out=20]]", `"stream":true`))
	s.requireComplete()
	failed := n.chat(502, key.Key, chatBody("[[up status=500]]"))
	cut := n.chat(502, key.Key, chatBody("[[up cut=1]]"))
	timedOut := n.chat(504, key.Key, chatBodyFor("impatient", "[[up gate=never]]"))
	policy := n.chat(404, key.Key, chatBodyFor("nowhere", "x"))
	n.chat(200, test.Key, chatBody("[[up in=1 out=1]]"))
	limit := n.chat(429, test.Key, chatBody("x"))
	canceled := n.openStream(key.Key, chatBody("[[up in=50 gate=never]]", `"stream":true`))
	canceled.nextEvent()
	canceled.cancel()

	for id, want := range map[string]testbed.LogRecord{
		served.RequestID(): {
			Outcome: "served", Status: 200, InputTokens: 100, OutputTokens: 10, Cost: "0.12", Attempts: 1, Model: "model", Provider: "up",
			Feature: "summary", User: "ann@bank.example", KeyID: key.ID, KeyOwner: "dev@bank.example", Project: "app", Env: "prod", Account: "bot",
		},
		s.requestID(): {
			Outcome: "served", Status: 200, InputTokens: 200, OutputTokens: 20, Cost: "0.24", Attempts: 1, Model: "model", Provider: "up",
		},
		failed.RequestID(): {Outcome: "failed", Status: 502, Attempts: 1, Model: "model", Provider: "up", Code: "upstream_error", Cost: "0.00"},
		timedOut.RequestID(): {Outcome: "timed_out", Status: 504, Attempts: 1, Model: "impatient",
			Provider: "impatient", Code: "upstream_timeout"},
		policy.RequestID():   {Outcome: "refused_policy", Status: 404, Code: "model_not_found"},
		limit.RequestID():    {Outcome: "refused_limit", Status: 429, Code: "daily_requests_exceeded"},
		canceled.requestID(): {Outcome: "cancelled", Status: 499, Attempts: 1, Model: "model", Provider: "up"},
	} {
		if got := n.waitForLogRecord("bank", id); got.Tenant != "bank" || !logRecordMatches(got, want) {
			t.Errorf("log record is %+v, want %+v", got, want)
		}
	}
	row := n.waitForUsage("bank", 9)
	if row.Served != 3 || row.Failed != 2 || row.TimedOut != 1 || row.Cancelled != 1 || row.RefusedLimit != 1 || row.RefusedPolicy != 1 {
		t.Errorf("usage is %+v", row)
	}
	// If it is unknown whether the provider charged for a request, the report shows its maximum cost
	// separately and leaves it out of the total.
	if record := n.waitForLogRecord("bank", cut.RequestID()); record.Outcome != "failed" || record.Code != "upstream_interrupted" {
		t.Errorf("log record is %+v", record)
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

// logRecordMatches compares the outcome of two log records. It also compares the error code if want has
// one, the charge if want was served, and the caller if want has a feature tag.
func logRecordMatches(got, want testbed.LogRecord) bool {
	if got.Outcome != want.Outcome || got.Status != want.Status || got.Attempts != want.Attempts {
		return false
	}
	if want.Code != "" && got.Code != want.Code {
		return false
	}
	chargeMatches := got.InputTokens == want.InputTokens && got.OutputTokens == want.OutputTokens &&
		got.Cost == want.Cost && got.Provider == want.Provider
	if want.Outcome == "served" && !chargeMatches {
		return false
	}
	callerMatches := got.Feature == want.Feature && got.User == want.User && got.KeyID == want.KeyID && got.KeyOwner == want.KeyOwner &&
		got.Project == want.Project && got.Env == want.Env && got.Account == want.Account
	return want.Feature == "" || callerMatches
}

// With two tenants under load, each tenant's log and usage report match its clients' requests and
// its upstream's record to the last token.
func TestUsageReportMatchesUpstreamUsage(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	const clients, each = 16, 19
	type sent struct {
		id    string
		whole bool
	}
	responses := map[string]chan sent{"red": make(chan sent, clients*each), "blue": make(chan sent, clients*each)}
	upstreams := map[string]*testbed.Upstream{"red": startUpstream(t), "blue": startUpstream(t)}
	var wg sync.WaitGroup
	for tenant, upstream := range upstreams {
		key := n.createTenant(tenant, "{}", upstream)
		for c := range clients {
			wg.Go(func() {
				for i := range each {
					stream := (c+i)%2 == 0
					body := chatBody(fmt.Sprintf("[[up in=%d out=%d]]", 10+c, 20+i), streamJSONField(stream))
					resp, err := n.Send(t.Context(), key.Key, "chat/completions", body)
					responses[tenant] <- sent{resp.RequestID(), err == nil && resp.Status == 200 && strings.Contains(resp.Body, "[DONE]") == stream}
				}
			})
		}
	}
	wg.Wait()
	for tenant, upstream := range upstreams {
		charged := map[string]testbed.UpstreamCall{}
		for _, c := range upstream.Calls() {
			charged[c.Header.Get("X-Client-Request-Id")] = c
		}
		calls, in, out := upstream.Charged()
		if calls != clients*each || len(charged) != clients*each {
			t.Fatalf("%s: the upstream has %d calls of %d requests, want %d", tenant, calls, len(charged), clients*each)
		}
		if r := n.waitForUsage(tenant, calls); r.Served != calls || r.InputTokens != in || r.OutputTokens != out {
			t.Errorf("usage is %+v; the upstream has %d calls, %d and %d tokens", r, calls, in, out)
		}
		logged := map[string]testbed.LogRecord{}
		for _, l := range n.requestLog(tenant) {
			logged[l.RequestID] = l
		}
		close(responses[tenant])
		for resp := range responses[tenant] {
			l, u := logged[resp.id], charged[resp.id+"-1"]
			if !resp.whole || l.Outcome != "served" || l.InputTokens != u.InputTokens || l.OutputTokens != u.OutputTokens {
				t.Errorf("client has %+v, the log %+v, the upstream %d and %d tokens", resp, l, u.InputTokens, u.OutputTokens)
			}
			delete(logged, resp.id)
		}
		if len(logged) != 0 {
			t.Errorf("%s: the log has %d requests that no client made", tenant, len(logged))
		}
	}
}
