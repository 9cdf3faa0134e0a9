package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// fakeTokens implements Tokens with a map, and records the tokens that it is called with.
type fakeTokens struct {
	mu              sync.Mutex
	identityByToken map[string]Identity
	receivedTokens  []string
	err             error // error for unknown tokens
}

func (p *fakeTokens) Authenticate(_ context.Context, token string) (Identity, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.receivedTokens = append(p.receivedTokens, token)
	g, ok := p.identityByToken[token]
	if !ok {
		return Identity{}, p.err
	}
	return g, nil
}

var (
	errBadToken = bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")
	token       = "eyJhbGciOiJSUzI1NiJ9." + strings.Repeat("eyJ_-", 800) + ".c2lnbmF0dXJl" // 4 KiB, longer than any key
)

const userKeyID = "user_0123456789abcdef"

func testUser() *control.User {
	return &control.User{
		Project: "scoring", Env: "test", Account: "people", Owner: "ann@bank.example",
		ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
	}
}

// authFailures collects the addresses that are passed to Config.OnAuthFailure.
type authFailures struct {
	mu    sync.Mutex
	addrs []netip.Addr
}

func (r *authFailures) add(a netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addrs = append(r.addrs, a)
}

func (r *authFailures) take() []netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.addrs
	r.addrs = nil
	return out
}

func newTokenGateway(t *testing.T) (*testGateway, *fakeTokens, *authFailures) {
	m := testUser()
	p := &fakeTokens{err: errBadToken, identityByToken: map[string]Identity{
		token: {Tenant: "acme", Key: userKeyID, Rev: 9, User: m, ExpiresAt: m.ExpiresAt},
	}}
	refused := new(authFailures)
	r := newTestGateway(t, func(c *Config) {
		c.Tokens, c.OnAuthFailure = p, refused.add
		c.ListenerLimits.FailuresPerMin = 1 << 30
	})
	return r, p, refused
}

func TestWorkerGetsUserIdentityButNotToken(t *testing.T) {
	r, _, refused := newTokenGateway(t)
	received := make(chan http.Header, 1)
	r.workers.start("acme", func(_ http.ResponseWriter, req *http.Request) { received <- req.Header.Clone() })
	for _, header := range []string{"Authorization: Bearer " + token, "x-api-key: " + token, "api-key: " + token} {
		res, body := r.roundTrip(t, get("/v1/models", header, "X-Bulkhead-Request: forged "+userKeyID+" 1 YQ YQ YQ YQ 1"))
		if res.StatusCode != 200 {
			t.Fatalf("%.30s: %d %s", header, res.StatusCode, body)
		}
		h := <-received
		d, err := control.ParseRequestMeta(h)
		if err != nil || d.User == nil {
			t.Fatalf("request metadata %+v %v", d, err)
		}
		if string(d.Request) != res.Header.Get("X-Request-Id") || d.Key != userKeyID || d.Rev != 9 || d.User.Owner != "ann@bank.example" {
			t.Errorf("request metadata %+v", d)
		}
		if strings.Contains(fmt.Sprint(h), "eyJ_-") {
			t.Error("the worker saw the token")
		}
	}
	if got := refused.take(); got != nil {
		t.Errorf("refused: %v", got)
	}
}

func TestInvalidTokensAreRejected(t *testing.T) {
	r, p, refused := newTokenGateway(t)
	r.workers.start("acme", echo)
	r.keys.add("a.b.c", Identity{Tenant: "acme", Key: "k"}) // A credential in the form of a token is never looked up as a key.
	add := func(name string, g Identity) string {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.identityByToken["e30."+name+".c2ln"] = g
		return "e30." + name + ".c2ln"
	}
	ends := time.Now().Add(time.Hour).UnixMilli()
	past := time.Now().Add(-time.Second).UnixMilli()
	asked := 0
	for _, row := range []struct {
		name, cred string
		err        error
		status     int
		code       string
		isToken    bool // Tokens.Authenticate is called
		counted    bool // OnAuthFailure is called
	}{
		{"unknown", "e30.e30.c2ln", errBadToken, 401, "invalid_token", true, true},
		{"unsigned", "e30.e30.", errBadToken, 401, "invalid_token", true, true},
		{"looks like a token", "a.b.c", errBadToken, 401, "invalid_token", true, true},
		{"expired since", add("late", Identity{Tenant: "acme", Key: userKeyID, User: testUser(), ExpiresAt: past}), nil, 401, "invalid_token", true, true},
		{"no tenant", add("none", Identity{Key: userKeyID, User: testUser(), ExpiresAt: ends}), nil, 401, "invalid_token", true, true},
		{"no member", add("key", Identity{Tenant: "acme", Key: userKeyID, ExpiresAt: ends}), nil, 401, "invalid_token", true, true},
		{"suspended", add("off", Identity{Tenant: "acme", Key: userKeyID, User: testUser(), ExpiresAt: ends, TenantSuspended: true}), nil, 403, "tenant_suspended", true, false},
		{"no place", "e30.e30.c2ln", bulkhead.NewError(bulkhead.CodeMemberNotAllowed, "No."), 403, "member_not_allowed", true, true},
		{"issuer down", "e30.e30.c2ln", &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeIdentityProviderUnavailable, RetryAfter: time.Second}, 503, "identity_provider_unavailable", true, false},
		{"bug", "e30.e30.c2ln", errors.New("dial tcp 10.0.0.7: no"), 503, "identity_provider_unavailable", true, false},
		{"an upstream's error", "e30.e30.c2ln", &bulkhead.Error{Kind: bulkhead.Upstream, Code: "x", Message: "x"}, 503, "identity_provider_unavailable", true, false},
		{"five parts", "a.b.c.d.e", errBadToken, 401, "invalid_api_key", false, true},
		{"two parts", "a.b", errBadToken, 401, "invalid_api_key", false, true},
		{"empty claims", "e30..c2ln", errBadToken, 401, "invalid_api_key", false, true},
		{"standard base64", "e30.e3+0.c2ln", errBadToken, 401, "invalid_api_key", false, true},
		{"too long", "e30." + strings.Repeat("a", maxTokenBytes) + ".c2ln", errBadToken, 401, "invalid_api_key", false, true},
	} {
		p.mu.Lock()
		p.err = row.err
		p.mu.Unlock()
		res, body := r.roundTrip(t, get("/v1/models", "Authorization: Bearer "+row.cred))
		if res.StatusCode != row.status || !strings.Contains(body, row.code) || strings.Contains(body, "10.0.0.7") {
			t.Errorf("%s: %d %s", row.name, res.StatusCode, body)
		}
		if row.status == 503 && res.Header.Get("Retry-After") == "" {
			t.Errorf("%s: no Retry-After", row.name)
		}
		if row.isToken {
			asked++
		}
		p.mu.Lock()
		if len(p.receivedTokens) != asked {
			t.Errorf("%s: asked for %d tokens, want %d", row.name, len(p.receivedTokens), asked)
		}
		p.mu.Unlock()
		want := 0
		if row.counted {
			want = 1
		}
		got := refused.take()
		wrongAddr := len(got) > 0 && got[0] != netip.MustParseAddr("127.0.0.1")
		if len(got) != want || wrongAddr {
			t.Errorf("%s: refused %v", row.name, got)
		}
	}
	other := add("other", Identity{Tenant: "globex", Key: userKeyID, User: testUser(), ExpiresAt: ends})
	for name, row := range map[string]struct {
		bearer, key string
		status      int
	}{
		"a token and a key":            {token, acmeKey, 400},
		"two tokens":                   {token, other, 400},
		"unknown token beside a token": {token, "e30.e30.c2ln", 200},
		"a proxy's token beside a key": {"e30.e30.c2ln", acmeKey, 200},
		"unknown token, unknown key":   {"e30.e30.c2ln", "dummy", 401},
		"a token beside a dummy":       {token, "dummy", 200},
	} {
		res, body := r.roundTrip(t, get("/v1/models", "Authorization: Bearer "+row.bearer, "x-api-key: "+row.key))
		wrongCode := row.status == 400 && !strings.Contains(body, "ambiguous_credentials")
		if res.StatusCode != row.status || wrongCode {
			t.Errorf("%s: %d %s", name, res.StatusCode, body)
		}
	}
}

func TestNodeWithOutdatedTenantDataReturns503ForUserOfSuspendedTenant(t *testing.T) {
	r, p, _ := newTokenGateway(t)
	r.workers.start("acme", echo)
	r.keys.stale.Store(true)
	if res, body := r.roundTrip(t, get("/v1/models", "x-api-key: "+token)); res.StatusCode != 200 {
		t.Errorf("known: %d %s", res.StatusCode, body)
	}
	p.identityByToken["e30.e30.c2ln"] = Identity{Tenant: "acme", Key: userKeyID, User: testUser(), TenantSuspended: true, ExpiresAt: testUser().ExpiresAt}
	if res, body := r.roundTrip(t, get("/v1/models", "x-api-key: e30.e30.c2ln")); res.StatusCode != 503 || !strings.Contains(body, "cluster_unavailable") {
		t.Errorf("suspended: %d %s", res.StatusCode, body)
	}
}

// An address that sends too many invalid tokens is rate-limited, but its valid tokens and API keys keep working.
func TestInvalidTokensAreRateLimitedPerAddress(t *testing.T) {
	m := testUser()
	p := &fakeTokens{err: errBadToken, identityByToken: map[string]Identity{token: {Tenant: "acme", Key: userKeyID, User: m, ExpiresAt: m.ExpiresAt}}}
	r := newTestGateway(t, func(c *Config) { c.Tokens, c.ListenerLimits.FailuresPerMin = p, 5 })
	r.workers.start("acme", echo)
	w := r.dial(t)
	for i := range 10 {
		w.send(get("/v1/models", "x-api-key: e30.e30.c2ln"))
		want := 401
		if i >= 5 {
			want = 429
		}
		if res, body := w.readResponse(); res.StatusCode != want {
			t.Fatalf("attempt %d: %d %s", i, res.StatusCode, body)
		}
		for _, cred := range []string{acmeKey, token} {
			w.send(get("/v1/models", "x-api-key: "+cred))
			if res, body := w.readResponse(); res.StatusCode != 200 {
				t.Fatalf("a good one after attempt %d: %d %s", i, res.StatusCode, body)
			}
		}
	}
}

func TestJWTIsRejectedAsUnknownAPIKeyWithoutIdentityProvider(t *testing.T) {
	r := newTestGateway(t, nil)
	for _, cred := range []string{token, "e30.e30.c2ln", "e30.e30."} {
		if res, body := r.roundTrip(t, get("/v1/models", "x-api-key: "+cred)); res.StatusCode != 401 || !strings.Contains(body, "invalid_api_key") {
			t.Errorf("%d %s", res.StatusCode, body)
		}
	}
}

// An API key that is restricted to certain IP ranges is rejected from other addresses, even if the client forges a
// header such as X-Forwarded-For.
func TestAPIKeyIsRejectedFromOutsideItsAllowedIPRanges(t *testing.T) {
	refused := new(authFailures)
	r := newTestGateway(t, func(c *Config) { c.OnAuthFailure = refused.add })
	r.workers.start("acme", echo)
	prefixes := func(s ...string) (out []netip.Prefix) {
		for _, p := range s {
			out = append(out, netip.MustParsePrefix(p))
		}
		return out
	}
	for name, row := range map[string]struct {
		sources []netip.Prefix
		ok      bool
	}{
		"none":               {nil, true},
		"this address":       {prefixes("127.0.0.1/32"), true},
		"its net":            {prefixes("10.0.0.0/8", "127.0.0.0/8"), true},
		"another net":        {prefixes("10.0.0.0/8", "::1/128"), false},
		"another protocol":   {prefixes("::/0"), false},
		"mapped":             {prefixes("::ffff:127.0.0.1/128"), false},
		"one that is broken": {[]netip.Prefix{{}}, false},
	} {
		key := "bh_" + strings.ReplaceAll(name, " ", "_")
		r.keys.add(key, Identity{Tenant: "acme", Key: "k_src", Sources: row.sources})
		before := r.workers.acquireCount.Load()
		res, body := r.roundTrip(t, get("/v1/models", "x-api-key: "+key, "X-Forwarded-For: 10.0.0.1", "Forwarded: for=10.0.0.1", "X-Real-Ip: 10.0.0.1"))
		switch {
		case row.ok && res.StatusCode != 200:
			t.Errorf("%s: %d %s", name, res.StatusCode, body)
		case !row.ok && (res.StatusCode != 403 || !strings.Contains(body, "source_not_allowed") || r.workers.acquireCount.Load() != before):
			t.Errorf("%s: %d %s, the worker was asked for: %v", name, res.StatusCode, body, r.workers.acquireCount.Load() != before)
		}
		if got := refused.take(); (len(got) == 0) != row.ok {
			t.Errorf("%s: refused %v", name, got)
		}
	}
}

// OnAuthFailure is called for every rejected credential, including those that get 429 instead of 401.
func TestAuthFailureCallbackIsCalledForEveryRejectedCredential(t *testing.T) {
	refused := new(authFailures)
	r := newTestGateway(t, func(c *Config) { c.OnAuthFailure, c.ListenerLimits.FailuresPerMin = refused.add, 1 })
	r.workers.start("acme", echo)
	for _, headers := range [][]string{{"x-api-key: wrong"}, {"x-api-key: wrong"}, {}} {
		r.roundTrip(t, get("/v1/models", headers...))
	}
	if n := len(refused.take()); n != 3 {
		t.Errorf("%d failures reported, want 3", n)
	}
	r.roundTrip(t, get("/v1/models", "x-api-key: "+acmeKey))
	if n := len(refused.take()); n != 0 {
		t.Errorf("%d failures reported for a valid key", n)
	}
}

// Only the hash of the whole credential is compared, so timing does not reveal how much of a key
// was correct.
func TestKeysAreLookedUpByHashOfWholeKey(t *testing.T) {
	for _, cred := range []string{acmeKey, acmeKey[:len(acmeKey)-1] + "!", acmeKey[:20], "x" + acmeKey[1:]} {
		sum, ok := hashKey(cred)
		other, _ := hashKey(acmeKey)
		same := 0
		for i := range sum {
			if sum[i] == other[i] {
				same++
			}
		}
		if !ok || (cred == acmeKey) != (same > 8) {
			t.Errorf("%q: %d of %d bytes of the hash equal those of the valid key", cred, same, len(sum))
		}
	}
	empty, ok := hashKey(strings.Repeat("a", maxCredentialBytes+1))
	none, _ := hashKey("")
	if ok || empty != none {
		t.Error("a credential that is too long is looked up by a part of it")
	}
}

func TestKeyParsingDoesNotAllocate(t *testing.T) {
	h := http.Header{"Authorization": {"Bearer " + acmeKey}}
	if n := testing.AllocsPerRun(1000, func() {
		var room [4]string
		creds, err := findCredentials(room[:0], h)
		if err != nil || isToken(creds[0]) {
			t.Fatal("not a key")
		}
		if _, ok := hashKey(creds[0]); !ok {
			t.Fatal("no key")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// isToken must accept exactly the strings of three base64url parts.
func FuzzIsToken(f *testing.F) {
	for _, s := range []string{token, "e30.e30.", "e30.e30.c2ln", "..", "a.b", "a.b.c.d", acmeKey, "a=.b.c", "a.b.c\n"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		parts := strings.Split(s, ".")
		want := len(parts) == 3 && parts[0] != "" && parts[1] != "" && len(s) <= maxTokenBytes
		for _, c := range strings.Join(parts, "") {
			want = want && strings.ContainsRune("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_", c)
		}
		if isToken(s) != want {
			t.Fatalf("%q: %v", s, !want)
		}
	})
}
