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
	"math/big"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// authority is a certificate authority of a company's own.
type authority struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	requireNoError(t, err)
	a := &authority{t: t, key: key, cert: &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Bank Root"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	der, err := x509.CreateCertificate(rand.Reader, a.cert, a.cert, key.Public(), key)
	requireNoError(t, err)
	a.cert, err = x509.ParseCertificate(der)
	requireNoError(t, err)
	return a
}

func (a *authority) pem() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw}))
}

// issue returns a certificate for a name, with its key, as PEM.
func (a *authority) issue(name string) string {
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
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}))
}

// serveTLS serves u under a name that only the authority vouches for, to clients that it vouches for.
func (a *authority) serveTLS(u *testbed.Upstream, name string) {
	a.t.Helper()
	text := []byte(a.issue(name))
	pair, err := tls.X509KeyPair(text, text)
	requireNoError(a.t, err)
	clients := x509.NewCertPool()
	clients.AddCert(a.cert)
	s := httptest.NewUnstartedServer(http.HandlerFunc(u.ServeHTTP))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: clients}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	a.t.Cleanup(s.Close)
	u.URL = s.URL
}

// TestForwardProxy: providers are reached through a proxy that wants a password (squid). Their
// certificate, the client's and the name in it are those of the company's own authority, and TLS goes
// from the worker to the provider. What is wrong is said, and costs the tenant nothing.
func TestForwardProxy(t *testing.T) {
	t.Parallel()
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
	bank, up := newAuthority(t), startUpstream(t)
	bank.serveTLS(up, "llm.bank.example")
	writeFile(t, filepath.Join(n.Dir, "client.pem"), bank.issue("bulkhead"))
	writeFile(t, filepath.Join(n.Dir, "stranger.pem"), newAuthority(t).issue("bulkhead"))
	k := n.createTenant("bank", "{daily: {tokens: 2000}}", nil)

	right := map[string]any{"proxy": "corp", "ca": bank.pem(), "server_name": "llm.bank.example", "auth": "certificate", "credential": map[string]any{"file": filepath.Join(n.Dir, "client.pem")}}
	provider := func(name string, change map[string]any) {
		spec := map[string]any{"adapter": "openai", "base_url": up.URL + "/v1", "allow_private": true}
		for _, more := range []map[string]any{right, change} {
			for k, v := range more {
				if spec[k] = v; v == nil {
					delete(spec, k)
				}
			}
		}
		text, err := json.Marshal(spec)
		requireNoError(t, err)
		n.apply("kind: Provider\nmetadata: {name: %[1]s, tenant: bank}\nspec: %[2]s\n---\nkind: Route\nmetadata: {name: %[1]s, tenant: bank}\nspec: {targets: [{provider: %[1]s, model: m}]}\n", name, text)
	}
	wrong := map[string]struct {
		change map[string]any
		says   string
	}{
		"password":    {map[string]any{"proxy": "stale"}, "the proxy responded with status 407"},
		"proxy":       {map[string]any{"proxy": "away"}, "the proxy cannot be reached"},
		"no-proxy":    {map[string]any{"proxy": "nowhere"}, "no proxy nowhere"},
		"authority":   {map[string]any{"ca": newAuthority(t).pem()}, "its certificate is signed by an unknown authority"},
		"name":        {map[string]any{"server_name": "other.bank.example"}, "its certificate is for another name"},
		"stranger":    {map[string]any{"credential": map[string]any{"file": filepath.Join(n.Dir, "stranger.pem")}}, "(it refuses the TLS handshake: tls: |broken pipe|reset by peer)"},
		"no-identity": {map[string]any{"auth": nil, "credential": nil}, "(it refuses the TLS handshake: tls: |broken pipe|reset by peer)"}, // the refusal may come after the end
	}
	for name, w := range wrong {
		provider(name, w.change)
		a := n.chat(502, k.Key, chatBodyFor(name, "x"))
		n.waitForLogRecord("bank", a.RequestID())
		if line := n.mustRun("", "logs", "--tenant", "bank", "--request", a.RequestID(), "-o", "json"); !regexp.MustCompile(`"reason":"[^"]*` + w.says).MatchString(line) {
			t.Errorf("%s: the tenant's log lacks %q: %s", name, w.says, line)
		}
	}
	provider("right", nil)
	provider("direct", map[string]any{"proxy": "direct"})
	for _, name := range []string{"right", "direct"} {
		n.chat(200, k.Key, chatBodyFor(name, "x"))
		s := n.openStream(k.Key, strings.Replace(chatBodyFor(name, "x"), "{", `{"stream":true,`, 1))
		s.requireComplete()
	}
	if calls := len(up.Calls()); calls != 4 {
		t.Errorf("the provider was called %d times, want 4", calls)
	}
	if r := n.waitForUsage("bank", int64(len(wrong)+4)); r.Unknown != 0 || r.Served != 4 || r.Failed != int64(len(wrong)) {
		t.Errorf("booked %+v", r)
	}
	eventually(t, "squid's log has the connections", func() error {
		address := strings.TrimPrefix(up.URL, "https://")
		if text := squid.read("access"); !strings.Contains(text, "TCP_TUNNEL/200") || !strings.Contains(text, "CONNECT "+address+" bulkhead") {
			return fmt.Errorf("it has %q", text)
		}
		return nil
	})
}
