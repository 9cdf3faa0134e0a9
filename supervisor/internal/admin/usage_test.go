package admin_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// requestID returns the request ID that consists of one repeated hexadecimal digit.
func requestID(digit string) string { return "req_" + strings.Repeat(digit, 32) }

// commitThreeRequests records the requests a, b and c of a new key of acme, and returns the key's ID.
// Request a is served on its second attempt, b is served immediately, and c fails.
func commitThreeRequests(f *fixture) bulkhead.KeyID {
	f.t.Helper()
	key := f.createKey(serviceAccountKeyRequest("prod")).ID
	served := func(digit string) receipt.Receipt {
		return receipt.Receipt{
			Tenant: "acme", Request: bulkhead.RequestID(requestID(digit)), Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200,
			StartedAt: 1_700_000_000_000, SettledAt: 1_700_000_000_100, Day: "2023-11-14", LatencyMS: 100,
			Project: "web", Env: "prod", Account: "bot", Key: key, KeyOwner: "dev@acme.example",
			Endpoint: "chat/completions", Model: "fast", Provider: "main", UpstreamModel: "tiny",
			Usage: bulkhead.Usage{Input: 10, Output: 5}, Cost: 1_250_000, Currency: "USD", PriceBook: "default@1",
		}
	}
	failed := func(digit string) receipt.Receipt {
		r := served(digit)
		r.Outcome = bulkhead.Failed
		r.Status = 502
		r.Code = "upstream_error"
		r.Usage = bulkhead.Usage{}
		r.Cost = 0
		return r
	}

	firstAttempt, secondAttempt := failed("a"), served("a")
	firstAttempt.Final = false
	secondAttempt.Attempt = 2
	f.CommitReceipts(f.t, firstAttempt, secondAttempt, served("b"), failed("c"))
	return key
}

func TestUsageReportCountsEachRequestOnce(t *testing.T) {
	f := newAcmeFixture(t)
	commitThreeRequests(f)

	const want = `[{"tenant":"acme","model":"fast","requests":3,"served":2,"failed":1,"timed_out":0,"cancelled":0,` +
		`"refused_limit":0,"refused_policy":0,"refused_auth":0,"input_tokens":20,"output_tokens":10,"cost":"0.0000025"`
	if got := f.get("/usage?by=tenant,model").body; !strings.HasPrefix(got, want) {
		t.Errorf("usage:\n%s\nwant:\n%s...", got, want)
	}
	if got := f.get("/usage?by=tenant&to=2023-11-13").body; got != "[]\n" {
		t.Errorf("usage before the first request = %s, want none", got)
	}
	f.expect(422, "GET", "/usage?by=secret", nil)
	f.expect(422, "GET", "/usage?from=someday", nil)
}

func TestLiveUsageStreamFlushesUpdatesAndWritesOneAuditEvent(t *testing.T) {
	f := newMultiTenantFixture(t)
	resp := f.withToken(acmeOwner).get("/activity?frames=2")
	if strings.Count(resp.body, "\n") != 2 || !resp.flushed {
		t.Errorf("got %v (flushed: %t), want two flushed frames", resp, resp.flushed)
	}
	f.checkAuditEvents("tenant/acme single watch-activity done")
}
