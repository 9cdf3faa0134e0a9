package call_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestRejectedCredentialIsRotatedOutTransparently(t *testing.T) {
	good := providerReplying(200, chatCompletionJSON(validUsageJSON))
	for _, tc := range []struct {
		name    string
		refusal http.HandlerFunc
		all     bool // whether every credential is rejected
		status  int
		rests   int // expected number of credentials in cooldown after the request
	}{
		{"valid", good, false, 200, 0},
		{"revoked", providerReplying(401, `{}`), false, 200, 1},
		{"revoked, in Gemini's format", providerReplying(400, `{"error":{"details":[{"reason":"API_KEY_INVALID"}]}}`), false, 200, 1},
		{"without credit", providerReplying(402, `{}`), false, 200, 1},
		{"limited", providerReplying(429, `{}`), false, 200, 1},
		{"failing", providerReplying(500, `{}`), false, 502, 0}, // a server error does not count against the credential
		{"all revoked", providerReplying(401, `{}`), true, 503, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var refused, served atomic.Int64
			f := newFixture(t, fixtureOptions{
				main: func(w http.ResponseWriter, r *http.Request) {
					if tc.all || strings.HasSuffix(r.Header.Get("Authorization"), "sk-2") {
						refused.Add(1)
						tc.refusal(w, r)
						return
					}
					served.Add(1)
					good(w, r)
				},
				editTenant: func(cfg *control.TenantConfig) {
					cfg.Providers[0].Credentials = []control.Credential{{Text: "sk-1"}, {Text: "sk-2"}}
				},
			})
			worst := http.StatusOK
			const requests = 4
			for range requests {
				worst = max(worst, f.do(testRequest{body: chatBody}).status)
			}
			if worst != tc.status {
				t.Errorf("status %d, want %d", worst, tc.status)
			}
			if tc.rests == 1 && !tc.all && (refused.Load() != 1 || served.Load() != requests) {
				t.Errorf("%d calls were refused and %d served", refused.Load(), served.Load())
			}
			inCooldown := 0
			for _, target := range f.caller.Status().Targets {
				if strings.HasPrefix(target.Model, "credential ") && target.State == control.TargetCooldown {
					inCooldown++
				}
			}
			if inCooldown != tc.rests {
				t.Errorf("%d credentials are in cooldown, want %d", inCooldown, tc.rests)
			}
		})
	}
}

func TestRetryWithNextCredentialResendsWholeLargeBodyAfterErrorEvent(t *testing.T) {
	var calls requestRecorder
	f := newFixture(t, fixtureOptions{
		main: calls.wrap(func(w http.ResponseWriter, r *http.Request) {
			if calls.count() == 1 {
				streamEvents(`data: {"error":{"code":429,"message":"slow down"}}`+"\n\n")(w, r)
				return
			}
			streamEvents(textEvent("a"), doneEvent)(w, r)
		}),
		editTenant: func(cfg *control.TenantConfig) {
			cfg.Providers[0].Credentials = []control.Credential{{Text: "sk-1"}, {Text: "sk-2"}}
		},
	})
	if resp := f.do(testRequest{body: withLongPrompt(streamBody, 100_000)}); calls.count() != 2 || len(calls.bodies[1]) != len(calls.bodies[0]) || !strings.HasSuffix(resp.body, doneEvent) {
		t.Errorf("%d calls, the client got %d %s", calls.count(), resp.status, resp.body)
	}
}
