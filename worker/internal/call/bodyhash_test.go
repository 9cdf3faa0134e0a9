package call_test

import (
	"crypto/sha256"
	"net/http"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func TestEveryUsageRecordHoldsHashesOfExactRequestAndResponseBodies(t *testing.T) {
	slow := streamEvents(textEvent("hel"), textEvent("lo"), finishEvent, usageEvent, doneEvent)
	late := func(w http.ResponseWriter, r *http.Request) { time.Sleep(20 * time.Millisecond); slow(w, r) }
	for name, c := range map[string]struct {
		main fixtureOptions
		ask  testRequest
	}{
		"plain":                     {fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))}, testRequest{body: chatBody}},
		"stream":                    {fixtureOptions{main: slow}, testRequest{body: streamBody}},
		"stream of a JSON response": {fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))}, testRequest{body: streamBody}},
		"plain of a stream":         {fixtureOptions{main: slow}, testRequest{body: chatBody}},
		"messages":                  {fixtureOptions{main: slow}, testRequest{endpoint: "messages", body: streamBody}},
		"responses":                 {fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))}, testRequest{endpoint: "responses", body: `{"model":"solo","input":"hi"}`}},
		"stored for replay":         {fixtureOptions{main: slow}, testRequest{body: streamBody, header: map[string]string{"Idempotency-Key": "k1"}}},
		"provider's error":          {fixtureOptions{main: providerReplying(400, `{"error":{"message":"no"}}`)}, testRequest{body: chatBody}},
		"stream cut off":            {fixtureOptions{main: streamEvents(textEvent("hel"))}, testRequest{body: streamBody}},
		"no JSON":                   {fixtureOptions{}, testRequest{body: `{"model":`}},
		"model not allowed":         {fixtureOptions{}, testRequest{body: `{"model":"none"}`}},
		"kept alive":                {fixtureOptions{main: late, editConfig: func(c *call.Config) { c.KeepAlive = time.Millisecond }}, testRequest{body: streamBody}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, c.main)
			got := f.do(c.ask)
			r := f.lastReceipt(1)
			if sum := sha256.Sum256([]byte(c.ask.body)); r.RequestHash != receipt.BodyHash(r.Salt, sum[:]) {
				t.Errorf("the hash does not match the request: %+v", r)
			}
			if sum := sha256.Sum256([]byte(got.body)); r.ResponseHash != receipt.BodyHash(r.Salt, sum[:]) {
				t.Errorf("the hash does not match the response %q: %+v", got.body, r)
			}
			if want := string(r.Tenant) + "/" + string(r.Request); got.header.Get("X-Bulkhead-Receipt") != want {
				t.Errorf("named %q, want %q", got.header["X-Bulkhead-Receipt"], want)
			}
		})
	}
}
