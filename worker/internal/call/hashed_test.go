package call_test

import (
	"crypto/sha256"
	"net/http"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestReceiptsNameTheBodies: the receipt of every request, however it ends, has the hashes of
// what the client sent and of what it got, byte for byte.
func TestReceiptsNameTheBodies(t *testing.T) {
	slow := events(piece("hel"), piece("lo"), finish, usage, done)
	late := func(w http.ResponseWriter, r *http.Request) { time.Sleep(20 * time.Millisecond); slow(w, r) }
	for name, c := range map[string]struct {
		main setup
		ask  ask
	}{
		"plain":                    {setup{main: reply(200, completion(goodUsage))}, ask{body: solo}},
		"stream":                   {setup{main: slow}, ask{body: streamed}},
		"stream of a plain answer": {setup{main: reply(200, completion(goodUsage))}, ask{body: streamed}},
		"plain of a stream":        {setup{main: slow}, ask{body: solo}},
		"messages":                 {setup{main: slow}, ask{endpoint: "messages", body: streamed}},
		"responses":                {setup{main: reply(200, completion(goodUsage))}, ask{endpoint: "responses", body: `{"model":"solo","input":"hi"}`}},
		"kept for a retry":         {setup{main: slow}, ask{body: streamed, header: map[string]string{"Idempotency-Key": "k1"}}},
		"provider's error":         {setup{main: reply(400, `{"error":{"message":"no"}}`)}, ask{body: solo}},
		"stream cut off":           {setup{main: events(piece("hel"))}, ask{body: streamed}},
		"no JSON":                  {setup{}, ask{body: `{"model":`}},
		"model not allowed":        {setup{}, ask{body: `{"model":"none"}`}},
		"kept alive":               {setup{main: late, config: func(c *call.Config) { c.KeepAlive = time.Millisecond }}, ask{body: streamed}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, c.main)
			got := s.do(c.ask)
			r := s.last(1)
			if sum := sha256.Sum256([]byte(c.ask.body)); r.RequestHash != receipt.BodyHash(r.Salt, sum[:]) {
				t.Errorf("another request: %+v", r)
			}
			if sum := sha256.Sum256([]byte(got.body)); r.ResponseHash != receipt.BodyHash(r.Salt, sum[:]) {
				t.Errorf("another answer than %q: %+v", got.body, r)
			}
			if want := string(r.Tenant) + "/" + string(r.Request); got.header.Get("X-Bulkhead-Receipt") != want {
				t.Errorf("named %q, want %q", got.header["X-Bulkhead-Receipt"], want)
			}
		})
	}
}
