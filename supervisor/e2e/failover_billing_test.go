package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// When the first provider of a route fails, the client gets the second one's response, and the bill
// matches the providers' charges. If the first charge is unknown and the budget cannot cover both,
// the second provider is not called.
func TestFailoverBillMatchesProviderCharges(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	read := func(r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }
	faults := map[string]struct {
		serve   http.HandlerFunc // nil means that the port is closed
		unknown int64            // number of requests that the failing provider may have charged for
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
		// A tenant's first request reserves about 600 tokens.
		for budget, affordable := range map[string]bool{"{}": true, "{daily: {tokens: 900}}": f.unknown == 0} {
			tenant := name + map[string]string{"{}": "-rich"}[budget]
			key := n.createTenant(tenant, budget, upstream)
			n.addProvider(tenant, "bad", bad, `, timeout: "500ms"`)
			n.apply(`kind: Route
metadata: {name: both, tenant: %s}
spec: {targets: [{provider: bad, model: m}, {provider: up, model: upstream-model}]}
`, tenant)
			before := len(upstream.Calls())
			resp := n.post(key.Key, "chat/completions", chatBodyFor("both", "[[up in=30 out=5]]", `"max_tokens":50`))
			served := len(upstream.Calls()) - before
			if affordable != (resp.Status == 200) || affordable != (served == 1) {
				t.Errorf("%s: the second provider was called %d times: %s", tenant, served, resp)
			}
			if r := n.waitForUsage(tenant, 1); r.InputTokens != int64(30*served) || r.OutputTokens != int64(5*served) || r.Unknown != f.unknown {
				t.Errorf("%s: usage is %+v", tenant, r)
			}
		}
	}
}
