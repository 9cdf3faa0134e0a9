package gateway

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// roundTrip sends one request on a new connection and returns the response and its body.
func (r *testGateway) roundTrip(t testing.TB, text string) (*http.Response, string) {
	t.Helper()
	w := r.dial(t)
	w.send(text)
	return w.readResponse()
}

func get(path string, headers ...string) string {
	return "GET " + path + " HTTP/1.1\r\nHost: h\r\n" + strings.Join(append(headers, "", ""), "\r\n")
}

func TestExactlyOneValidCredentialIsRequired(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.ListenerLimits.FailuresPerMin = 1 << 30 })
	var calls atomic.Int64
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) { calls.Add(1); echo(w, req) })
	r.keys.add("bh_revoked", Identity{Tenant: "acme", Key: "k", Revoked: true})
	r.keys.add("bh_expired", Identity{Tenant: "acme", Key: "k", ExpiresAt: time.Now().Add(-time.Second).UnixMilli()})
	r.keys.add("bh_nobody", Identity{Key: "k"})
	r.keys.add("bh_paused", Identity{Tenant: "acme", Key: "k", KeySuspended: true})
	r.keys.add("bh_suspended", Identity{Tenant: "initech", Key: "k", TenantSuspended: true})
	r.keys.add("", Identity{Tenant: "acme", Key: "k"}) // Even this entry must not authenticate a request without a key.
	bearer := func(s string) string { return "Authorization: Bearer " + s }
	for _, row := range []struct {
		name    string
		headers []string
		status  int
		code    string
	}{
		{"bearer", []string{bearer(acmeKey)}, 200, ""},
		{"scheme in any case", []string{"authorization: bEARER " + acmeKey}, 200, ""},
		{"x-api-key", []string{"x-api-key: " + acmeKey}, 200, ""},
		{"api-key", []string{"api-key: " + acmeKey}, 200, ""},
		{"x-goog-api-key", []string{"x-goog-api-key: " + acmeKey}, 200, ""},
		{"the same in two kinds", []string{bearer(acmeKey), "x-api-key: " + acmeKey}, 200, ""},
		{"two different kinds", []string{bearer(acmeKey), "x-api-key: " + globexKey}, 400, "ambiguous_credentials"},
		{"two bearers", []string{bearer(acmeKey), bearer(acmeKey)}, 400, "ambiguous_credentials"},
		{"two keys", []string{"x-api-key: " + acmeKey, "x-api-key: " + globexKey}, 400, "ambiguous_credentials"},
		{"basic beside a key", []string{"Authorization: Basic eDp5", "x-api-key: " + acmeKey}, 200, ""},
		{"bearer without a token beside a key", []string{"Authorization: Bearer", "x-api-key: " + acmeKey}, 200, ""},
		{"placeholder beside a key", []string{bearer(acmeKey), "x-api-key: dummy", "api-key: none"}, 200, ""},
		{"malformed value beside a key", []string{bearer("schlüssel"), "x-api-key: " + acmeKey}, 200, ""},
		{"revoked beside a key", []string{bearer("bh_revoked"), "x-api-key: " + acmeKey}, 200, ""},
		{"suspended beside a key", []string{bearer("bh_suspended"), "x-api-key: " + acmeKey}, 400, "ambiguous_credentials"},
		{"placeholder beside a revoked key", []string{bearer("bh_revoked"), "x-api-key: dummy"}, 401, "invalid_api_key"},
		{"two placeholders", []string{bearer("a"), "x-api-key: b"}, 401, "invalid_api_key"},
		{"none", nil, 401, "invalid_api_key"},
		{"empty bearer", []string{"Authorization: Bearer "}, 401, "invalid_api_key"},
		{"empty key", []string{"x-api-key:"}, 401, "invalid_api_key"},
		{"basic", []string{"Authorization: Basic " + acmeKey}, 401, "invalid_api_key"},
		{"no scheme", []string{"Authorization: " + acmeKey}, 401, "invalid_api_key"},
		{"two spaces", []string{"Authorization: Bearer  " + acmeKey}, 200, ""},
		{"tab", []string{"Authorization: Bearer\t" + acmeKey}, 401, "invalid_api_key"},
		{"list", []string{bearer(acmeKey + ", " + acmeKey)}, 401, "invalid_api_key"},
		{"valid prefix", []string{bearer(acmeKey[:20] + strings.Repeat("x", len(acmeKey)-20))}, 401, "invalid_api_key"},
		{"all but the last", []string{bearer(acmeKey[:len(acmeKey)-1] + "!")}, 401, "invalid_api_key"},
		{"longer", []string{bearer(acmeKey + "a")}, 401, "invalid_api_key"},
		{"sql", []string{bearer("' OR 1=1--")}, 401, "invalid_api_key"},
		{"escape", []string{bearer("%00")}, 401, "invalid_api_key"},
		{"UTF-8", []string{bearer("schlüssel")}, 401, "invalid_api_key"},
		{"9 KB", []string{bearer(strings.Repeat("a", 9<<10))}, 401, "invalid_api_key"},
		{"64 KB", []string{bearer(strings.Repeat("a", 64<<10))}, 431, "headers_too_large"},
		{"query key", []string{"X-A: b"}, 401, "invalid_api_key"},
		{"revoked", []string{bearer("bh_revoked")}, 401, "invalid_api_key"},
		{"expired", []string{bearer("bh_expired")}, 401, "invalid_api_key"},
		{"no tenant", []string{bearer("bh_nobody")}, 401, "invalid_api_key"},
		{"suspended", []string{bearer("bh_suspended")}, 403, "tenant_suspended"},
		{"suspended key", []string{bearer("bh_paused")}, 403, "key_suspended"},
	} {
		t.Run(row.name, func(t *testing.T) {
			res, body := r.roundTrip(t, get("/v1/models?key="+acmeKey, row.headers...))
			if res.StatusCode != row.status || !strings.Contains(body, row.code) {
				t.Fatalf("%d %s", res.StatusCode, body)
			}
			checkResponseHasRequestID(t, res, body)
			if row.status == 401 {
				id := res.Header.Get("X-Request-Id")
				want := `{"error":{"message":` + strconv.Quote(bulkhead.CodeInvalidAPIKey.Message()) + `,"type":"authentication_error",` +
					`"param":null,"code":"invalid_api_key","request_id":"` + id + "\"}}\n"
				if body != want {
					t.Errorf("401 differs: %s", body)
				}
			}
			if row.status == 200 && strings.Contains(strings.SplitN(body, "\n", 2)[1], acmeKey) {
				t.Errorf("the worker saw the key: %s", body)
			}
		})
	}
	if calls.Load() != 12 {
		t.Errorf("worker was called %d times, want 12", calls.Load())
	}
}

// Every request needs an API key, including those for unknown paths and with any method. Only health checks
// work without a key.
func TestEveryPathAndMethodRequiresAnAPIKey(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.ListenerLimits.FailuresPerMin = 1 << 30 })
	paths := []string{"/", "/v1", "/healthz", "/metrics", "/admin/v1/tenants", "/v1/unknown", "/v1/models/x"}
	for _, e := range bulkhead.Endpoints() {
		paths = append(paths, strings.ReplaceAll("/v1/"+string(e.Endpoint), "{id}", "x"))
	}
	for _, path := range paths {
		if testing.Short() && path != "/" && path != "/healthz" && path != "/v1/models" && path != "/v1/unknown" {
			continue
		}
		for _, method := range []string{"GET", "POST", "OPTIONS", "DELETE", "PUT", "TRACE", "FOO"} {
			for _, extra := range []string{"", "Connection: Upgrade\r\nUpgrade: websocket\r\n", "Connection: Upgrade\r\nUpgrade: h2c\r\n"} {
				res, body := r.roundTrip(t, method+" "+path+" HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer made-up\r\n"+extra+"\r\n")
				if asked := method + " " + path; res.StatusCode == 200 && body == "ok\n" && (asked == "GET /healthz" || asked == "OPTIONS /") {
					continue
				}
				if res.StatusCode != 401 {
					t.Errorf("%s %s %q: %d %s", method, path, extra, res.StatusCode, body)
				}
			}
		}
	}
}

func TestInvalidKeysAreRateLimitedPerAddress(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.ListenerLimits.FailuresPerMin = 5 })
	r.workers.start("acme", echo)
	w := r.dial(t)
	for i := range 10 {
		w.send(get("/v1/models", "x-api-key: wrong"))
		res, body := w.readResponse()
		want, code := 401, "invalid_api_key"
		if i >= 5 {
			want, code = 429, "auth_rate_limited"
		}
		if res.StatusCode != want || !strings.Contains(body, code) {
			t.Fatalf("attempt %d: %d %s", i, res.StatusCode, body)
		}
		w.send(get("/v1/models", "x-api-key: "+acmeKey))
		if res, body := w.readResponse(); res.StatusCode != 200 {
			t.Fatalf("valid key after attempt %d: %d %s", i, res.StatusCode, body)
		}
	}
	if n := r.countRequests("", resultRefusedAuth); n != 10 {
		t.Errorf("%v refusals counted", n)
	}
}

// A node whose copy of the cluster's API keys may be outdated responds with 503 instead of reporting an unknown
// key or a suspension. Valid and revoked keys are handled as usual.
func TestNodeWithOutdatedAPIKeyCacheReturns503ForUnknownKeys(t *testing.T) {
	r := newTestGateway(t, nil)
	r.workers.start("acme", echo)
	r.keys.add("bh_revoked_0123456789abcdefghijklmnopqrstuv", Identity{Tenant: "acme", Key: "k_old", Revoked: true})
	r.keys.add("bh_suspended_0123456789abcdefghijklmnopqrst", Identity{Tenant: "initech", Key: "k_s", TenantSuspended: true})
	r.keys.add("bh_paused_0123456789abcdefghijklmnopqrstuv", Identity{Tenant: "acme", Key: "k_p", KeySuspended: true})
	r.keys.stale.Store(true)
	for key, want := range map[string]int{
		"bh_paused_0123456789abcdefghijklmnopqrstuv": 503,
		acmeKey: 200, "wrong": 503, "bh_unknown_0123456789abcdefghijklmnopqrstuv": 503,
		"bh_revoked_0123456789abcdefghijklmnopqrstuv": 401, "bh_suspended_0123456789abcdefghijklmnopqrst": 503,
	} {
		res, body := r.roundTrip(t, get("/v1/models", "x-api-key: "+key))
		if res.StatusCode != want {
			t.Errorf("%s: %d %s", key, res.StatusCode, body)
		}
		if want == 503 && (!strings.Contains(body, "cluster_unavailable") || res.Header.Get("Retry-After") == "") {
			t.Errorf("%s: %v %s", key, res.Header, body)
		}
	}
}

// The worker receives the allowlisted headers, the client's feature and user tags, and the gateway's own metadata.
func TestOnlyAllowlistedHeadersReachWorker(t *testing.T) {
	r := newTestGateway(t, nil)
	received := make(chan http.Header, 1)
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) {
		received <- req.Header.Clone()
		w.Header().Set("Set-Cookie", "a=b")
		w.Header().Set("X-Bulkhead-Route", "main/tiny")
		w.Header().Set("X-Request-Id", "forged")
	})
	res, _ := r.roundTrip(t, post("/v1/messages", "{}", "Content-Type: application/json", "Accept: a/b", "anthropic-version: 2026-10-21",
		"anthropic-beta: x", "anthropic-beta: y", "openai-beta: z", "idempotency-key: i", "x-stainless-retry-count: 2", "traceparent: 00-1",
		"X-Bulkhead-Feature: chat bot", "X-Bulkhead-User: ann@bank.example", "X-Bulkhead-Request: forged k 0",
		"X-Bulkhead-Client: 192.0.2.1", "X-Bulkhead-Tenant: globex",
		"Cookie: a=b", "Forwarded: for=1", "X-Forwarded-For: 1.2.3.4", "Metadata-Flavor: Google", "OpenAI-Organization: o", "TE: trailers",
		"Connection: keep-alive, x-a", "X-A: b", "Accept-Encoding: gzip", "User-Agent: u"))
	checkResponseHasRequestID(t, res, "")
	if res.Header.Get("Set-Cookie") != "" || res.Header.Get("X-Bulkhead-Route") != "main/tiny" {
		t.Errorf("response headers %v", res.Header)
	}
	h := <-received
	d, err := control.ParseRequestMeta(h)
	if err != nil || string(d.Request) != res.Header.Get("X-Request-Id") || d.Key != "k_acme" || d.Rev != 7 {
		t.Errorf("request metadata %+v %v", d, err)
	}
	if d.Client != netip.MustParseAddr("127.0.0.1") {
		t.Errorf("the client's address is %v", d.Client)
	}
	delete(h, control.HeaderRequest)
	delete(h, control.HeaderClient)
	want := "map[Accept:[a/b] Anthropic-Beta:[x y] Anthropic-Version:[2026-10-21] Content-Length:[2] Content-Type:[application/json] " +
		"Idempotency-Key:[i] Openai-Beta:[z] Traceparent:[00-1] X-Bulkhead-Feature:[chat bot] X-Bulkhead-User:[ann@bank.example] X-Stainless-Retry-Count:[2]]"
	if got := fmt.Sprint(h); got != want {
		t.Errorf("worker saw\n%s, want\n%s", got, want)
	}
}

func TestInvalidHeadersAreRejectedWithErrorCode(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.MaxBody = 1000 })
	r.workers.start("acme", echo)
	big := strings.Repeat("a", 1001)
	for name, row := range map[string]struct {
		send   string
		status int
		code   string
	}{
		"long tag":          {post("/v1/responses", "", "X-Bulkhead-User: "+strings.Repeat("a", 129)), 400, "invalid_tag"},
		"tag not printable": {post("/v1/responses", "", "X-Bulkhead-Feature: a\tb"), 400, "invalid_tag"},
		"tag twice":         {post("/v1/responses", "", "X-Bulkhead-User: a", "X-Bulkhead-User: b"), 400, "invalid_tag"},
		"brotli":            {post("/v1/responses", "", "Content-Encoding: br"), 415, "unsupported_content_encoding"},
		"gzip twice":        {post("/v1/responses", "", "Content-Encoding: gzip, gzip"), 415, "unsupported_content_encoding"},
		"nested":            {post("/v1/responses", "", "Content-Encoding: identity", "Content-Encoding: zstd"), 415, "unsupported_content_encoding"},
		"length":            {post("/v1/responses", big), 413, "request_too_large"},
		"length unsent":     {"POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Content-Length: 99999999999\r\n\r\n", 413, "request_too_large"},
		"chunks":            {"POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Transfer-Encoding: chunked\r\n\r\n3e9\r\n" + big + "\r\n0\r\n\r\n", 413, "request_too_large"},
		"WebSocket":         {get("/v1/responses", "x-api-key: "+acmeKey, "Connection: Upgrade", "Upgrade: websocket"), 426, "upgrade_not_supported"},
		"anthropic shape":   {get("/v1/nothing", "x-api-key: "+acmeKey, "anthropic-version: 2023-06-01"), 404, `"type":"error"`},
		"anthropic route":   {"POST /v1/messages HTTP/1.1\r\nHost: h\r\n\r\n", 401, `"type":"error"`},
		"long forwarded":    {post("/v1/responses", "", "Anthropic-Beta: "+strings.Repeat("a", 20<<10)), 431, "headers_too_large"},
	} {
		t.Run(name, func(t *testing.T) {
			res, body := r.roundTrip(t, row.send)
			if res.StatusCode != row.status || !strings.Contains(body, row.code) {
				t.Errorf("%d %s", res.StatusCode, body)
			}
			checkResponseHasRequestID(t, res, body)
		})
	}
}

// The connection of an unauthenticated client that never sends its body is closed after a second.
func TestUnauthenticatedRequestIsRejectedWithoutWaitingForItsBody(t *testing.T) {
	r := newTestGateway(t, nil)
	w := r.dial(t)
	w.send("POST /v1/responses HTTP/1.1\r\nHost: h\r\nContent-Length: 1000\r\n\r\n1")
	if res, body := w.readResponse(); res.StatusCode != 401 {
		t.Fatalf("%d %s", res.StatusCode, body)
	}
	if rest, err := io.ReadAll(w.r); len(rest) > 0 || err != nil {
		t.Fatalf("connection goes on: %q %v", rest, err)
	}
}
