package e2e_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"math/big"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// certAuthority is a private certificate authority.
type certAuthority struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newCertAuthority(t testing.TB) *certAuthority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	requireNoError(t, err)
	a := &certAuthority{t: t, key: key, cert: &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Bank Root"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().Add(time.Hour),
		IsCA:     true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	der, err := x509.CreateCertificate(rand.Reader, a.cert, a.cert, key.Public(), key)
	requireNoError(t, err)
	a.cert, err = x509.ParseCertificate(der)
	requireNoError(t, err)
	return a
}

func (a *certAuthority) certificatePEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw}))
}

// issue returns a PEM certificate for name, followed by its private key.
func (a *certAuthority) issue(name string) string {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	requireNoError(a.t, err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2), DNSNames: []string{name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, a.cert, key.Public(), a.key)
	requireNoError(a.t, err)
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	requireNoError(a.t, err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return string(certificate) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}))
}

// serveTLS serves u with a certificate for name, requires client certificates from the same
// authority, and updates u.URL.
func (a *certAuthority) serveTLS(u *testbed.Upstream, name string) {
	a.t.Helper()
	text := []byte(a.issue(name))
	pair, err := tls.X509KeyPair(text, text)
	requireNoError(a.t, err)
	clients := x509.NewCertPool()
	clients.AddCert(a.cert)
	s := httptest.NewUnstartedServer(u)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: clients}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	a.t.Cleanup(s.Close)
	u.URL = s.URL
}

// A provider with a private CA and mutual TLS is reached through Squid with a password, and TLS ends
// in the worker. Each misconfiguration is named in the request log and costs the tenant nothing.
func TestProviderIsReachedThroughProxyWithMutualTLS(t *testing.T) {
	longParallelTest(t)
	url, squid := startSquid(t, "right")
	n := newNode(t)
	for _, password := range []string{"right", "wrong"} {
		writeFile(t, filepath.Join(n.Dir, password), password+"\n")
	}
	n.configure(fmt.Sprintf(`egress:
  proxy: corp
  proxies:
    corp: {url: %q, user: bulkhead, password_file: %[2]s/right}
    stale: {url: %[1]q, user: bulkhead, password_file: %[2]s/wrong}
    away: {url: "http://127.0.0.1:%[3]d"}`, url, n.Dir, freePort(t)))
	n.start()
	bank, upstream := newCertAuthority(t), startUpstream(t)
	bank.serveTLS(upstream, "llm.bank.example")
	writeFile(t, filepath.Join(n.Dir, "client.pem"), bank.issue("bulkhead"))
	writeFile(t, filepath.Join(n.Dir, "stranger.pem"), newCertAuthority(t).issue("bulkhead"))
	key := n.createTenant("bank", "{daily: {tokens: 2000}}", nil)

	right := map[string]any{
		"proxy": "corp", "ca": bank.certificatePEM(), "server_name": "llm.bank.example",
		"auth": "certificate", "credential": map[string]any{"file": filepath.Join(n.Dir, "client.pem")},
	}
	provider := func(name string, change map[string]any) {
		spec := map[string]any{"adapter": "openai", "base_url": upstream.URL + "/v1", "allow_private": true}
		maps.Copy(spec, right)
		maps.Copy(spec, change)
		maps.DeleteFunc(spec, func(_ string, value any) bool { return value == nil })
		text, err := json.Marshal(spec)
		requireNoError(t, err)
		n.apply(`kind: Provider
metadata: {name: %[1]s, tenant: bank}
spec: %[2]s
---
kind: Route
metadata: {name: %[1]s, tenant: bank}
spec: {targets: [{provider: %[1]s, model: m}]}
`, name, text)
	}
	wrong := map[string]struct {
		change map[string]any
		says   string
	}{
		"password":  {map[string]any{"proxy": "stale"}, "the proxy responded with status 407"},
		"proxy":     {map[string]any{"proxy": "away"}, "the proxy cannot be reached"},
		"no-proxy":  {map[string]any{"proxy": "nowhere"}, "no proxy nowhere"},
		"authority": {map[string]any{"ca": newCertAuthority(t).certificatePEM()}, "its certificate is signed by an unknown authority"},
		"name":      {map[string]any{"server_name": "other.bank.example"}, "its certificate is for another name"},
		"stranger": {map[string]any{"credential": map[string]any{"file": filepath.Join(n.Dir, "stranger.pem")}},
			"(it refuses the TLS handshake: tls: |broken pipe|reset by peer)"},
		// The connection may close before the TLS alert arrives.
		"no-identity": {map[string]any{"auth": nil, "credential": nil}, "(it refuses the TLS handshake: tls: |broken pipe|reset by peer)"},
	}
	for name, w := range wrong {
		provider(name, w.change)
		resp := n.chat(502, key.Key, chatBodyFor(name, "x"))
		n.waitForLogRecord("bank", resp.RequestID())
		line := n.mustRun("", "logs", "--tenant", "bank", "--request", resp.RequestID(), "-o", "json")
		if !regexp.MustCompile(`"reason":"[^"]*` + w.says).MatchString(line) {
			t.Errorf("%s: the log record does not contain %q: %s", name, w.says, line)
		}
	}
	provider("right", nil)
	provider("direct", map[string]any{"proxy": "direct"})
	for _, name := range []string{"right", "direct"} {
		n.chat(200, key.Key, chatBodyFor(name, "x"))
		s := n.openStream(key.Key, chatBodyFor(name, "x", streamJSONField(true)))
		s.requireComplete()
	}
	if calls := len(upstream.Calls()); calls != 4 {
		t.Errorf("the provider was called %d times, want 4", calls)
	}
	if r := n.waitForUsage("bank", int64(len(wrong)+4)); r.Unknown != 0 || r.Served != 4 || r.Failed != int64(len(wrong)) {
		t.Errorf("usage is %+v", r)
	}
	eventually(t, "squid's log has the connections", func() error {
		address := strings.TrimPrefix(upstream.URL, "https://")
		if text := squid.readFile("access"); !strings.Contains(text, "TCP_TUNNEL/200") || !strings.Contains(text, "CONNECT "+address+" bulkhead") {
			return fmt.Errorf("it has %q", text)
		}
		return nil
	})
}
