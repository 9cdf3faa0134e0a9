package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// TestFaultsAddUp: where the first provider of a route fails, the client gets the second one's
// answer, and the bill has what the providers charged. A budget that cannot pay for both after
// a charge that nobody knows keeps the second one from being asked.
func TestFaultsAddUp(t *testing.T) {
	t.Parallel()
	n, up := startDev(t), startUpstream(t)
	read := func(r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }
	faults := map[string]struct {
		serve   http.HandlerFunc // nil = nobody listens
		unknown int64            // requests that it may have charged
	}{
		"unreachable": {nil, 0},
		"overloaded":  {func(w http.ResponseWriter, r *http.Request) { read(r); w.WriteHeader(503) }, 0},
		"limited": {func(w http.ResponseWriter, r *http.Request) {
			read(r)
			w.Header().Set("Retry-After", "9")
			w.WriteHeader(429)
		}, 0},
		"dropped": {func(_ http.ResponseWriter, r *http.Request) { read(r); panic(http.ErrAbortHandler) }, 1},
		"silent":  {func(_ http.ResponseWriter, r *http.Request) { read(r); <-r.Context().Done() }, 1},
	}
	for name, f := range faults {
		bad := &testbed.Upstream{URL: "http://127.0.0.1:1"}
		if f.serve != nil {
			s := httptest.NewServer(f.serve)
			t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
			bad.URL = s.URL
		}
		for budget, pays := range map[string]bool{"{}": true, "{daily: {tokens: 900}}": f.unknown == 0} { // the first request of a tenant reserves some 600
			tenant := name + map[string]string{"{}": "-rich"}[budget]
			k := n.createTenant(tenant, budget, up)
			n.addProvider(tenant, "bad", bad, `, timeout: "500ms"`)
			n.apply("kind: Route\nmetadata: {name: both, tenant: %s}\nspec: {targets: [{provider: bad, model: m}, {provider: up, model: upstream-model}]}\n", tenant)
			before := len(up.Calls())
			a := n.post(k.Key, "chat/completions", chatBodyFor("both", "[[up in=30 out=5]]", `"max_tokens":50`))
			asked := len(up.Calls()) - before
			if pays != (a.Status == 200) || pays != (asked == 1) {
				t.Errorf("%s: the second provider was asked %d times: %s", tenant, asked, a)
			}
			if r := n.waitForUsage(tenant, 1); r.InputTokens != int64(30*asked) || r.OutputTokens != int64(5*asked) || r.Unknown != f.unknown {
				t.Errorf("%s: booked %+v", tenant, r)
			}
		}
	}
}
