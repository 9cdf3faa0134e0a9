package sso

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/go-jose/go-jose/v4"
)

const (
	issuerURL         = "https://login.bank.example/realms/staff"
	adminAudience     = "cli"
	dataPlaneAudience = "api"
)

// The outcomes of presenting a token that tests expect, as the helper errorCode reports them.
const (
	codeAccepted    bulkhead.Code = ""
	codeInvalid                   = bulkhead.CodeInvalidToken
	codeUnavailable               = bulkhead.CodeIdentityProviderUnavailable
)

type jsonObject = map[string]any

func groupClaims(groups ...string) jsonObject { return jsonObject{"groups": groups} }

func errorCode(err error) bulkhead.Code {
	if err == nil {
		return codeAccepted
	}
	return bulkhead.AsError(err).Code
}

// issuerConfig returns a configuration with every kind of rule that maps token claims to roles and tenants.
func issuerConfig(url string) configs.Issuer {
	return configs.Issuer{
		Issuer:     url,
		ClientID:   adminAudience,
		Audiences:  configs.Audiences{Admin: []string{adminAudience, "console"}, Data: []string{dataPlaneAudience}},
		Algorithms: []string{"RS256", "ES256", "EdDSA"},
		Claims:     configs.Claims{Email: "email", Groups: "groups", Tenant: "tenant"},
		Roles: []configs.RoleRule{
			{Group: "admins", Role: "platform-admin"},
			{Group: "auditors", Role: "auditor"},
			{Group: "acme-audit", Role: "auditor", Tenant: "acme"},
			{Group: "acme-leads", Role: "tenant-owner", Tenant: "acme"},
			{Group: "acme-dev", Role: "power-user", Tenant: "acme"},
			{Group: "initech-dev", Role: "user", Tenant: "initech"},
			{Claim: "employee", Value: "true", Role: "user", TenantClaim: true},
			{Claim: "realm_access.roles", Value: "lead", Role: "tenant-owner", Tenant: "globex"},
			{Claim: "https://bank.example/roles", Value: "check", Role: "auditor", Tenant: "globex"},
		},
		RequestScopes: []configs.ScopeRule{
			{Tenant: "acme", Group: "acme-leads", Project: "lab", Env: "prod", ServiceAccount: "leads"},
			{Tenant: "acme", Project: "lab", Env: "test", ServiceAccount: "staff"},
			{TenantClaim: true, Project: "desk", Env: "sandbox", ServiceAccount: "staff"},
		},
	}
}

// newConfig returns a configuration with one issuer and the tenants acme and globex.
func newConfig(url string, transport http.RoundTripper) Config {
	owners := map[bulkhead.TenantID]string{"acme": "Lead@bank.example", "globex": "other@bank.example"}
	return Config{
		Issuers:   []configs.Issuer{issuerConfig(url)},
		Tenants:   func() []bulkhead.TenantID { return []bulkhead.TenantID{"acme", "globex"} },
		Owner:     func(tenant bulkhead.TenantID) string { return owners[tenant] },
		transport: transport,
	}
}

func mustNewAuthenticator(tb testing.TB, cfg Config) *Authenticator {
	tb.Helper()
	auth, err := New(cfg)
	requireNoError(tb, err)
	return auth
}

// checkAdminTokenResult checks the result of presenting a token to the admin API.
func checkAdminTokenResult(t *testing.T, auth *Authenticator, description, token string, want bulkhead.Code) {
	t.Helper()
	if _, err := auth.Identify(t.Context(), token); errorCode(err) != want {
		t.Errorf("%s: error = %v, want code %q", description, err, want)
	}
}

// testKey is a private key with its ID and algorithm.
type testKey struct {
	id         string
	algorithm  string
	privateKey crypto.Signer
}

// newKey generates a key with a random ID for RS256, ES256, ES384 or EdDSA. RSA keys are slow to generate.
func newKey(tb testing.TB, algorithm string) testKey {
	tb.Helper()
	key := testKey{id: strings.ToLower(rand.Text()), algorithm: algorithm}
	var err error
	switch algorithm {
	case "ES256":
		key.privateKey, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case "ES384":
		key.privateKey, err = ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case "EdDSA":
		_, key.privateKey, err = ed25519.GenerateKey(rand.Reader)
	default:
		key.privateKey, err = rsa.GenerateKey(rand.Reader, 2048)
	}
	requireNoError(tb, err)
	return key
}

func (k testKey) withID(id string) testKey {
	k.id = id
	return k
}

func (k testKey) jwk(use string) jose.JSONWebKey {
	return jose.JSONWebKey{Key: k.privateKey.Public(), KeyID: k.id, Use: use}
}

// sign returns a token with the given claims. The fields of header are added to its header.
func (k testKey) sign(tb testing.TB, header, claims jsonObject) string {
	tb.Helper()
	options := new(jose.SignerOptions)
	if k.id != "" {
		options.WithHeader("kid", k.id)
	}
	for name, value := range header {
		options.WithHeader(jose.HeaderKey(name), value)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(k.algorithm), Key: k.privateKey}, options)
	requireNoError(tb, err)
	signed, err := signer.Sign(toJSON(tb, claims))
	requireNoError(tb, err)
	token, err := signed.CompactSerialize()
	requireNoError(tb, err)
	return token
}

// fakeIssuer serves a discovery document and a key set, and signs tokens. It is both an http.Handler and an
// http.RoundTripper, which needs no network and therefore works with synctest.
type fakeIssuer struct {
	tb         testing.TB
	url        string
	signingKey testKey // signs tokens; used only by the test's goroutine

	mu               sync.Mutex
	publishedKeys    []testKey
	isDown           bool
	keySetFetchCount int // number of requests for the key set
}

// newFakeIssuer returns an issuer at issuerURL with one ES256 key.
func newFakeIssuer(tb testing.TB) *fakeIssuer {
	tb.Helper()
	idp := &fakeIssuer{tb: tb, url: issuerURL}
	idp.rotateSigningKey(newKey(tb, "ES256"))
	return idp
}

// newAuthenticator returns an Authenticator that trusts only idp.
func (idp *fakeIssuer) newAuthenticator() *Authenticator {
	idp.tb.Helper()
	return mustNewAuthenticator(idp.tb, newConfig(idp.url, idp))
}

// rotateSigningKey makes key the signing key and withdraws all others.
func (idp *fakeIssuer) rotateSigningKey(key testKey) {
	idp.mu.Lock()
	defer idp.mu.Unlock()
	idp.signingKey = key
	idp.publishedKeys = []testKey{key}
}

// publishKey adds a key to the key set without signing with it.
func (idp *fakeIssuer) publishKey(key testKey) {
	idp.mu.Lock()
	defer idp.mu.Unlock()
	idp.publishedKeys = append(idp.publishedKeys, key)
}

func (idp *fakeIssuer) setDown(down bool) {
	idp.mu.Lock()
	defer idp.mu.Unlock()
	idp.isDown = down
}

// takeFetchCount returns the number of requests for the key set since the last call.
func (idp *fakeIssuer) takeFetchCount() int {
	idp.mu.Lock()
	defer idp.mu.Unlock()
	n := idp.keySetFetchCount
	idp.keySetFetchCount = 0
	return n
}

// claims returns claims that are valid for an hour, modified by overrides. A nil value removes a claim.
func (idp *fakeIssuer) claims(audience string, overrides jsonObject) jsonObject {
	now := time.Now()
	claims := jsonObject{
		"iss": idp.url, "sub": "u-1", "aud": audience, "iat": now.Unix(), "exp": now.Add(time.Hour).Unix(),
		"email": "ann@bank.example", "email_verified": true,
	}
	maps.Copy(claims, overrides)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	return claims
}

func (idp *fakeIssuer) adminToken(overrides jsonObject) string {
	return idp.signingKey.sign(idp.tb, nil, idp.claims(adminAudience, overrides))
}

func (idp *fakeIssuer) dataPlaneToken(overrides jsonObject) string {
	return idp.signingKey.sign(idp.tb, nil, idp.claims(dataPlaneAudience, overrides))
}

func (idp *fakeIssuer) RoundTrip(req *http.Request) (*http.Response, error) {
	idp.mu.Lock()
	down := idp.isDown
	idp.mu.Unlock()
	if down {
		return nil, errors.New("connection refused")
	}
	return handlerTransport(idp).RoundTrip(req)
}

func (idp *fakeIssuer) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	idp.mu.Lock()
	defer idp.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	switch {
	case strings.HasSuffix(req.URL.Path, "/.well-known/openid-configuration"):
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, idp.url, idp.url+"/keys")
	case strings.HasSuffix(req.URL.Path, "/keys"):
		idp.keySetFetchCount++
		var set jose.JSONWebKeySet
		for _, key := range idp.publishedKeys {
			set.Keys = append(set.Keys, key.jwk("sig"))
		}
		json.NewEncoder(w).Encode(set)
	default:
		http.NotFound(w, req)
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

// handlerTransport returns a transport that passes requests directly to handler.
func handlerTransport(handler http.Handler) roundTripFunc {
	return func(req *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, req)
		resp := w.Result()
		resp.Request = req
		return resp, nil
	}
}

func toJSON(tb testing.TB, value any) []byte {
	tb.Helper()
	raw, err := json.Marshal(value)
	requireNoError(tb, err)
	return raw
}

func requireNoError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
