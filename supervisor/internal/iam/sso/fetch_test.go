package sso

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/go-jose/go-jose/v4"
)

func keySetJSON(t *testing.T, key testKey, use string) []byte {
	t.Helper()
	return toJSON(t, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.jwk(use)}})
}

func TestIssuerCertificateIsVerifiedWithTheCAFile(t *testing.T) {
	idp := newFakeIssuer(t)
	server := httptest.NewUnstartedServer(idp)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	idp.url = server.URL

	caFile := filepath.Join(t.TempDir(), "ca.pem")
	requireNoError(t, os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	for path, want := range map[string]bulkhead.Code{caFile: codeAccepted, "": codeUnavailable} {
		cfg := newConfig(server.URL, nil)
		cfg.Issuers[0].CAFile = path
		checkAdminTokenResult(t, mustNewAuthenticator(t, cfg), fmt.Sprintf("ca_file %q", path), idp.adminToken(nil), want)
	}
}

func TestUnusableCAFileIsRejected(t *testing.T) {
	dir := t.TempDir()
	requireNoError(t, os.WriteFile(filepath.Join(dir, "text"), []byte("no certificate"), 0o600))
	for _, name := range []string{"missing", "text"} {
		cfg := newConfig(issuerURL, nil)
		cfg.Issuers[0].CAFile = filepath.Join(dir, name)
		if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), "ca_file") {
			t.Errorf("%s: error = %v, want one that names ca_file", name, err)
		}
	}
}

// A bad response from the issuer must neither provide a key nor be reported as an invalid token.
func TestBadIssuerResponseIsReportedAsUnavailableNotAsInvalidToken(t *testing.T) {
	idp := newFakeIssuer(t)
	override := func(pathSuffix, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, req *http.Request) {
			if strings.HasSuffix(req.URL.Path, pathSuffix) {
				io.WriteString(w, body)
			} else {
				idp.ServeHTTP(w, req)
			}
		}
	}
	discovery := func(fields jsonObject) http.HandlerFunc {
		return override("openid-configuration", string(toJSON(t, fields)))
	}
	keysURL := issuerURL + "/keys"
	secret := base64.RawURLEncoding.EncodeToString(bytes.Repeat([]byte{1}, 32))

	for name, handler := range map[string]http.HandlerFunc{
		"another issuer":        discovery(jsonObject{"issuer": "https://evil.example", "jwks_uri": keysURL}),
		"keys over HTTP":        discovery(jsonObject{"issuer": issuerURL, "jwks_uri": "http://login.bank.example/keys"}),
		"keys in a file":        discovery(jsonObject{"issuer": issuerURL, "jwks_uri": "file:///etc/passwd"}),
		"no key set URL":        discovery(jsonObject{"issuer": issuerURL}),
		"oversized discovery":   discovery(jsonObject{"issuer": issuerURL, "jwks_uri": keysURL, "x": strings.Repeat("x", maxResponseBytes)}),
		"discovery is not JSON": override("openid-configuration", `<html>`),
		"key set is not JSON":   override("/keys", `keys`),
		"empty key set":         override("/keys", `{"keys":[]}`),
		"shared secret":         override("/keys", `{"keys":[{"kty":"oct","kid":"`+idp.signingKey.id+`","k":"`+secret+`"}]}`),
		"encryption key":        override("/keys", string(keySetJSON(t, idp.signingKey, "enc"))),
		"redirect": func(w http.ResponseWriter, req *http.Request) {
			http.Redirect(w, req, "https://evil.example"+req.URL.Path, http.StatusFound)
		},
		"server error": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "x", http.StatusInternalServerError) },
	} {
		auth := mustNewAuthenticator(t, newConfig(issuerURL, handlerTransport(handler)))
		_, err := auth.Identify(t.Context(), idp.adminToken(nil))
		if errorCode(err) != codeUnavailable || len(err.Error()) > 1000 {
			t.Errorf("%s: error = %.1100v, want a short one with code %s", name, err, codeUnavailable)
		}
	}
}

func TestShortRSAKeyIsIgnored(t *testing.T) {
	modulus := base64.RawURLEncoding.EncodeToString(bytes.Repeat([]byte{0xff}, 128))
	if _, err := parseKeySet([]byte(`{"keys":[{"kty":"RSA","kid":"weak","use":"sig","e":"AQAB","n":"` + modulus + `"}]}`)); err == nil {
		t.Error("a 1024-bit RSA key was accepted")
	}
}

func TestSigningKeySupportsOnlyAlgorithmsThatMatchItsKeyType(t *testing.T) {
	keys, err := parseKeySet(keySetJSON(t, newKey(t, "ES256"), ""))
	requireNoError(t, err)
	for _, algorithm := range []string{"ES256", "ES384", "RS256", "EdDSA", "HS256", "none"} {
		if got := keys[0].supportsAlgorithm(algorithm); got != (algorithm == "ES256") {
			t.Errorf("a P-256 key supports %s: %t", algorithm, got)
		}
	}
}
