package call_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// TestKeysTakeTurns: a key that the provider refuses costs one call, and no client notices.
func TestKeysTakeTurns(t *testing.T) {
	good := reply(200, completion(goodUsage))
	for _, c := range []struct {
		name    string
		refusal http.HandlerFunc
		all     bool // every key is refused
		status  int
		rests   int // keys
	}{
		{"valid", good, false, 200, 0},
		{"revoked", reply(401, `{}`), false, 200, 1},
		{"revoked, in Gemini's words", reply(400, `{"error":{"details":[{"reason":"API_KEY_INVALID"}]}}`), false, 200, 1},
		{"without credit", reply(402, `{}`), false, 200, 1},
		{"limited", reply(429, `{}`), false, 200, 1},
		{"failing", reply(500, `{}`), false, 502, 0}, // the provider's fault, not the key's
		{"all revoked", reply(401, `{}`), true, 503, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var refused, served atomic.Int64
			s := newShop(t, setup{
				main: func(w http.ResponseWriter, r *http.Request) {
					if c.all || strings.HasSuffix(r.Header.Get("Authorization"), "sk-2") {
						refused.Add(1)
						c.refusal(w, r)
						return
					}
					served.Add(1)
					good(w, r)
				},
				policy: func(p *control.TenantConfig) {
					p.Providers[0].Credentials = []control.Credential{{Text: "sk-1"}, {Text: "sk-2"}}
				},
			})
			worst := http.StatusOK
			const requests = 4
			for range requests {
				worst = max(worst, s.do(ask{body: solo}).status)
			}
			if worst != c.status {
				t.Errorf("status %d, want %d", worst, c.status)
			}
			if c.rests == 1 && !c.all && (refused.Load() != 1 || served.Load() != requests) {
				t.Errorf("%d calls were refused and %d served", refused.Load(), served.Load())
			}
			rests := 0
			for _, target := range s.calls.Status().Targets {
				if strings.HasPrefix(target.Model, "credential ") && target.State == control.TargetCooldown {
					rests++
				}
			}
			if rests != c.rests {
				t.Errorf("%d keys rest, want %d", rests, c.rests)
			}
		})
	}
}

// TestKeysOfLongRequests: the next key gets the whole request, although the answer to the first
// had begun like a good one.
func TestKeysOfLongRequests(t *testing.T) {
	var calls seen
	s := newShop(t, setup{
		main: calls.then(func(w http.ResponseWriter, r *http.Request) {
			if calls.count() == 1 {
				events(`data: {"error":{"code":429,"message":"slow down"}}`+"\n\n")(w, r)
				return
			}
			events(piece("a"), done)(w, r)
		}),
		policy: func(p *control.TenantConfig) {
			p.Providers[0].Credentials = []control.Credential{{Text: "sk-1"}, {Text: "sk-2"}}
		},
	})
	if a := s.do(ask{body: long(streamed, 100_000)}); calls.count() != 2 || len(calls.bodies[1]) != len(calls.bodies[0]) || !strings.HasSuffix(a.body, done) {
		t.Errorf("%d calls, the client got %d %s", calls.count(), a.status, a.body)
	}
}
