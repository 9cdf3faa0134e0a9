package admin_test

import (
	"crypto/tls"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// providerRequest returns an apply request for the platform's provider "new". credential is a JSON value, and options
// holds further members of the request, each followed by a comma.
func providerRequest(credential, options string) string {
	return `{` + options + `"objects":[{"kind":"Provider","metadata":{"name":"new"},` +
		`"spec":{"adapter":"openai","base_url":"https://upstream.example/v1","credential":` + credential + `}}]}`
}

const plaintextCredential = `{"value":"` + providerSecret + `"}`

// newProxiedFixture returns a fixture whose requests come from a trusted proxy that terminates TLS.
func newProxiedFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t, func(cfg *admin.Config) {
		cfg.Auth.TrustedProxies = []netip.Prefix{netip.MustParsePrefix(clientIP + "/32")}
	})
	return f.withHeader("X-Forwarded-Proto", "https")
}

// storedSecret returns the decrypted credential of the platform's provider "new".
func (f *fixture) storedSecret() string {
	f.t.Helper()
	object, _, _ := f.view().Object(manifest.Ref{Kind: manifest.KindProvider, Name: "new"})
	secret, err := f.Box.OpenCredential("", "new", object.Spec.(*manifest.Provider).Credential.Sealed)
	requireNoError(f.t, err)
	return string(secret)
}

func TestCredentialInPlainTextIsAcceptedOnlyOverASecureConnection(t *testing.T) {
	f := newProxiedFixture(t)
	for _, tt := range []struct {
		name, peer, forwardedProto string
		tls                        *tls.ConnectionState
		status                     int
	}{
		{"TLS", "198.51.100.1", "", new(tls.ConnectionState), 200},
		{"loopback", "[::1]", "", nil, 200},
		{"trusted proxy that terminates TLS", clientIP, "https", nil, 200},
		{"plain HTTP", "198.51.100.1", "", nil, 403},
		{"untrusted proxy", "198.51.100.1", "https", nil, 403},
		{"trusted proxy without TLS", clientIP, "", nil, 403},
		{"local proxy without TLS", "127.0.0.1", "http", nil, 403},
	} {
		req := httptest.NewRequest("POST", apiPrefix+"/apply", strings.NewReader(providerRequest(plaintextCredential, `"dry_run":true,`)))
		req.Header = f.withHeader("X-Forwarded-Proto", tt.forwardedProto).header
		req.RemoteAddr, req.TLS = tt.peer+":4711", tt.tls
		w := httptest.NewRecorder()
		f.API.ServeHTTP(w, req)
		if w.Code != tt.status || strings.Contains(w.Body.String(), "tls_required") != (tt.status == 403) {
			t.Errorf("%s: got %d %s, want status %d", tt.name, w.Code, w.Body, tt.status)
		}
	}
}

func TestCredentialInPlainTextIsStoredSealedAndNeverDisclosed(t *testing.T) {
	f := newProxiedFixture(t)
	var seen strings.Builder
	f.Cluster.SetProposeHook(func(cmd command.Command) error {
		seen.WriteString(toJSON(t, cmd))
		return nil
	})
	valid := providerRequest(plaintextCredential, "")
	webhook := `{"objects":[{"kind":"AlertRule","metadata":{"name":"new"},` +
		`"spec":{"format":"webhook","url":"https://hook.example","credential":` + plaintextCredential + `}}]}`

	for _, tt := range []struct {
		status int
		body   string
	}{
		{400, strings.TrimSuffix(valid, "}")},
		{422, providerRequest(`"`+providerSecret+`"`, "")},
		{422, providerRequest(`{"api_key":"`+providerSecret+`"}`, "")},
		{422, providerRequest(`{"value":["`+providerSecret+`"]}`, "")},
		{422, providerRequest(`{"sealed":"`+providerSecret+`"}`, "")},
		{422, providerRequest(`{"value":"`+providerSecret+`","sealed":"AAAA"}`, "")},
		{422, providerRequest(`{"value":"`+providerSecret+`\u0000"}`, "")},
		{422, strings.Replace(valid, "https://", "ftp://", 1)},
		{422, strings.Replace(valid, "Provider", "Providr", 1)},
		{422, webhook},
		{200, providerRequest(plaintextCredential, `"dry_run":true,`)},
		{200, valid},
	} {
		seen.WriteString(f.expect(tt.status, "POST", "/apply", tt.body).body)
	}
	seen.WriteString(f.withHeader("X-Forwarded-Proto", "").expect(403, "POST", "/apply", valid).body)
	seen.WriteString(f.withToken(acmeOwner).expect(403, "POST", "/apply", valid).body)
	seen.WriteString(f.expect(422, "POST", "/slices/plan", valid).body)
	seen.WriteString(f.get("/objects").body + f.logText() + toJSON(t, f.AuditRecorder.TakeEvents()))

	if i := strings.Index(seen.String(), providerSecret); i >= 0 {
		t.Errorf("the secret was disclosed: %s", seen.String()[max(0, i-200):i+len(providerSecret)])
	}
	if got := f.storedSecret(); got != providerSecret {
		t.Errorf("the stored credential is %q", got)
	}
}

func TestApplyingTheSameCredentialAgainChangesNothing(t *testing.T) {
	f := newProxiedFixture(t)
	f.expect(200, "POST", "/apply", providerRequest(plaintextCredential, ""))
	index := f.view().Index()

	sealed := toJSON(t, manifest.Credential{Sealed: f.sealCredential("", "new")})
	for _, body := range []string{providerRequest(plaintextCredential, ""), providerRequest(sealed, ""), f.get("/objects").body} {
		f.expect(200, "POST", "/apply", body)
		if f.view().Index() != index {
			t.Fatalf("the state was changed by %.200s", body)
		}
	}

	f.expect(200, "POST", "/apply", providerRequest(`{"value":"other"}`, "")).mustContain(`"field":"spec.credential"`)
	if got := f.storedSecret(); got != "other" {
		t.Errorf("the stored credential is %q, want the new one", got)
	}
}

func TestPlanWithACredentialInPlainTextCanBeConfirmed(t *testing.T) {
	f := newProxiedFixture(t)
	var plan wire.Applied
	f.expect(200, "POST", "/apply", providerRequest(plaintextCredential, `"dry_run":true,`)).decode(&plan)
	confirmation := fmt.Sprintf(`"plan_digest":%q,`, plan.PlanDigest)

	withoutCredential := strings.Replace(providerRequest("{}", confirmation), `,"credential":{}`, "", 1)
	f.expect(409, "POST", "/apply", withoutCredential).mustContain(planChangedCodeJSON)
	f.expect(200, "POST", "/apply", providerRequest(plaintextCredential, confirmation))
}

// Both attempts are planned against the same state, and each encrypts the credential again.
func TestConcurrentRetryWithACredentialInPlainTextSucceeds(t *testing.T) {
	f := newProxiedFixture(t).withHeader(wire.HeaderIdempotencyKey, "provider-0001")
	body := providerRequest(plaintextCredential, "")
	f.Cluster.SetProposeHook(func(command.Command) error {
		f.Cluster.SetProposeHook(nil)
		f.expect(200, "POST", "/apply", body)
		return nil
	})
	f.expect(200, "POST", "/apply", body)

	f.expect(409, "POST", "/apply", providerRequest(`{"value":"other"}`, "")).mustContain("command_id_reused")
}

func TestManifestErrorsNameTheFieldOrListTheKinds(t *testing.T) {
	f := newFixture(t)
	f.expect(422, "POST", "/apply", providerRequest(`{"env":"KEY"}`, "")).mustContain("body.objects[0].spec.credential.env")
	f.expect(422, "POST", "/apply", `{"objects":[{"kind":"Team","metadata":{"name":"a"},"spec":{}}]}`).mustContain("Tenant, Plugin")
}
