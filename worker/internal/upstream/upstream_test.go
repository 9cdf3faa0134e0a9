package upstream

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// fixedAddressDialer connects every provider to the same address and counts the dials.
type fixedAddressDialer struct {
	address      string
	dials        atomic.Int64
	err          error
	lastProvider atomic.Value // name of the provider that was dialed last
}

func (d *fixedAddressDialer) Dial(ctx context.Context, name string) (net.Conn, error) {
	d.dials.Add(1)
	d.lastProvider.Store(name)
	if d.err != nil {
		return nil, d.err
	}
	return new(net.Dialer).DialContext(ctx, "tcp", d.address)
}

func startProvider(t *testing.T, h http.HandlerFunc) *fixedAddressDialer {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	return &fixedAddressDialer{address: s.Listener.Addr().String()}
}

// validLease is a Lease that never expires.
type validLease struct{}

func (validLease) Check() error { return nil }

func testProvider() *control.Provider {
	return &control.Provider{Name: "main", BaseURL: "http://provider.example/v1/", Credentials: []control.Credential{{Text: "sk-1"}}}
}

// requestTo returns a Request with bearer authentication and a generous connect timeout.
func requestTo(p *control.Provider, r *provider.Request) Request {
	return Request{Provider: p, Info: bearerAuth(), HTTP: r, ID: "id", ConnectTimeout: time.Minute}
}

func bearerAuth() provider.Info {
	return provider.Info{AuthHeader: "Authorization", AuthPrefix: "Bearer "}
}

func testRequest() *provider.Request {
	return &provider.Request{Path: "/chat/completions", Body: []byte(`{"a":1}`), Header: map[string]string{"openai-project": "p1"}}
}

func readBody(t *testing.T, r *http.Response) string {
	t.Helper()
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestProviderReceivesOnlyIntendedHeaders(t *testing.T) {
	var got *http.Request
	var body []byte
	d := startProvider(t, func(w http.ResponseWriter, r *http.Request) {
		got = r.Clone(context.Background())
		body, _ = io.ReadAll(r.Body)
		io.WriteString(w, "ok")
	})
	pool := New(d, validLease{}, nil)
	defer pool.Close()
	resp, err := pool.Send(t.Context(), Request{Provider: testProvider(), Info: bearerAuth(), HTTP: testRequest(), ID: "req_1-1", ConnectTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	if text := readBody(t, resp); text != "ok" {
		t.Errorf("response %q", text)
	}
	if got.Method != "POST" || got.URL.Path != "/v1/chat/completions" || got.Host != "provider.example" || string(body) != `{"a":1}` || d.lastProvider.Load() != "main" {
		t.Errorf("%s %s on %s: %s, dialed %v", got.Method, got.URL, got.Host, body, d.lastProvider.Load())
	}
	want := map[string]string{
		"Authorization": "Bearer sk-1", "Content-Type": "application/json", "Content-Length": "7", "User-Agent": "bulkhead", "Accept-Encoding": "identity",
		"X-Client-Request-Id": "req_1-1", "Openai-Project": "p1",
	}
	for name, v := range got.Header {
		if want[name] != strings.Join(v, ",") {
			t.Errorf("header %s: %q", name, v)
		}
		delete(want, name)
	}
	if len(want) != 0 {
		t.Errorf("headers missing: %v", want)
	}
}

func TestMethodPathAndQueryArriveUnchanged(t *testing.T) {
	var line, kind string
	d := startProvider(t, func(w http.ResponseWriter, r *http.Request) {
		line, kind = r.Method+" "+r.RequestURI, r.Header.Get("Content-Type")+" "+r.Header.Get("Content-Length")
	})
	pool := New(d, validLease{}, nil)
	defer pool.Close()
	for _, c := range []struct {
		base       string
		r          provider.Request
		line, kind string
	}{
		{"http://p.example", provider.Request{Path: "/model/arn%3Aaws%2Fx:0/converse", Body: []byte("{}")}, "POST /model/arn%3Aaws%2Fx:0/converse", "application/json 2"},
		{"http://p.example/a%2Fb/", provider.Request{Path: "/m:generate", Query: "alt=sse&x=%20", Body: []byte("ab"), ContentType: "audio/mpeg"}, "POST /a%2Fb/m:generate?alt=sse&x=%20", "audio/mpeg 2"},
		{"http://p.example/v1", provider.Request{Method: "GET", Path: "/responses/r_1"}, "GET /v1/responses/r_1", " "},
		{"http://p.example/v1", provider.Request{Method: "DELETE", Path: "/responses/r_1"}, "DELETE /v1/responses/r_1", " "},
		{"http://p.example/v1/", provider.Request{Path: "/v1/messages"}, "POST /v1/messages", " 0"},
		{"http://p.example/v1", provider.Request{Path: "/responses/r_1/cancel"}, "POST /v1/responses/r_1/cancel", " 0"},
	} {
		resp, err := pool.Send(t.Context(), Request{Provider: &control.Provider{Name: "main", BaseURL: c.base}, Info: provider.Info{}, HTTP: &c.r, ID: "id", ConnectTimeout: time.Minute})
		if err != nil {
			t.Errorf("%s: %v", c.line, err)
			continue
		}
		readBody(t, resp)
		if line != c.line || kind != c.kind {
			t.Errorf("%q %q, want %q %q", line, kind, c.line, c.kind)
		}
	}
	if _, err := pool.Send(t.Context(), requestTo(testProvider(), &provider.Request{Path: "/%zz"})); !IsNotSent(err) {
		t.Errorf("path that cannot be decoded: %v", err)
	}
}

func TestAdaptersReceiveOnlyAllowListedResponseHeaders(t *testing.T) {
	h := http.Header{"Content-Type": {"text/plain"}, "X-Amzn-Errortype": {"A:b"}, "X-Amzn-Bedrock-Input-Token-Count": {"3"}, "Request-Id": {"r"}, "Set-Cookie": {"s"}, "Server": {"x"}}
	want := map[string]string{"content-type": "text/plain", "x-amzn-errortype": "A:b", "x-amzn-bedrock-input-token-count": "3", "request-id": "r"}
	if got := AdapterHeaders(h); !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	for _, status := range []int{301, 302, 303, 307, 308} {
		asked := 0
		d := startProvider(t, func(w http.ResponseWriter, r *http.Request) {
			asked++
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
		})
		pool := New(d, validLease{}, nil)
		resp, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest()))
		if err != nil {
			t.Fatal(err)
		}
		readBody(t, resp)
		if resp.StatusCode != status || asked != 1 {
			t.Errorf("%d: status %d after %d requests", status, resp.StatusCode, asked)
		}
		pool.Close()
	}
}

func TestConnectionsAreReusedWhileProviderConfigIsUnchanged(t *testing.T) {
	d := startProvider(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	pool := New(d, validLease{}, nil)
	defer pool.Close()
	send := func(p *control.Provider) {
		t.Helper()
		resp, err := pool.Send(t.Context(), requestTo(p, testRequest()))
		if err != nil {
			t.Fatal(err)
		}
		readBody(t, resp)
	}
	expect := func(n int64, why string) {
		t.Helper()
		if got := d.dials.Load(); got != n {
			t.Errorf("%s: %d dials, want %d", why, got, n)
		}
	}
	send(testProvider())
	send(testProvider())
	expect(1, "the same provider")
	moved := testProvider()
	moved.BaseURL = "http://provider.example/v2"
	send(moved)
	expect(2, "another address")
	other := testProvider()
	other.Name = "other"
	send(other)
	expect(3, "another provider")
	pool.Retain(map[string]bool{"main": true})
	send(moved)
	expect(3, "kept")
	send(other)
	expect(4, "dropped")
}

func TestErrorIsMarkedNotSentOnlyIfProviderCannotHaveReceivedRequest(t *testing.T) {
	d := startProvider(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/v1/cut" {
			panic(http.ErrAbortHandler)
		}
		<-r.Context().Done()
	})
	refused := &fixedAddressDialer{err: syscall.ECONNREFUSED}
	plainServer := startProvider(t, func(http.ResponseWriter, *http.Request) {})
	secure := testProvider()
	secure.BaseURL = "https://provider.example/v1"
	broken := testProvider()
	broken.BaseURL = "http://%zz"
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	over, end := context.WithCancel(t.Context())
	end()
	badHeader := testRequest()
	badHeader.Header = map[string]string{"X-Evil": "a\r\nHost: b"}
	cut := testRequest()
	cut.Path = "/cut"
	for _, c := range []struct {
		name string
		d    *fixedAddressDialer
		p    *control.Provider
		r    *provider.Request
		ctx  context.Context
		want bool
	}{
		{"refused", refused, testProvider(), testRequest(), t.Context(), true},
		{"server without TLS", plainServer, secure, testRequest(), t.Context(), true},
		{"bad url", d, broken, testRequest(), t.Context(), true},
		{"bad header", d, testProvider(), badHeader, t.Context(), true},
		{"context already canceled", d, testProvider(), testRequest(), over, true},
		{"closed after the request", d, testProvider(), cut, t.Context(), false},
		{"silent", d, testProvider(), testRequest(), short, false},
	} {
		pool := New(c.d, validLease{}, nil)
		resp, err := pool.Send(c.ctx, requestTo(c.p, c.r))
		if err == nil {
			resp.Body.Close()
			t.Errorf("%s: status %d", c.name, resp.StatusCode)
		} else if IsNotSent(err) != c.want {
			t.Errorf("%s: not sent %v, want %v: %v", c.name, IsNotSent(err), c.want, err)
		}
		pool.Close()
	}
	if IsNotSent(nil) || IsNotSent(io.EOF) {
		t.Error("other errors prove nothing")
	}
}

func TestRequestToStoppedProviderIsReportedAsNotSent(t *testing.T) {
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }))
	d := &fixedAddressDialer{address: up.Listener.Addr().String()}
	pool := New(d, validLease{}, nil)
	defer pool.Close()
	for i := range 2 {
		resp, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest()))
		if err != nil {
			t.Fatalf("request %d: %v", i, err)
		}
		readBody(t, resp)
	}
	up.CloseClientConnections()
	up.Close()
	_, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest()))
	if err == nil {
		t.Fatal("a stopped provider responded")
	}
	// The transport may or may not have noticed that the idle connection was closed. The second
	// request has no connection to reuse, so its result is deterministic.
	if _, err = pool.Send(t.Context(), requestTo(testProvider(), testRequest())); !IsNotSent(err) {
		t.Errorf("stopped provider: %v", err)
	}
}

func TestTLSVerifiesRootsAndHostName(t *testing.T) {
	up := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.TLS.ServerName) }))
	defer up.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(up.Certificate())
	for _, c := range []struct {
		name  string
		roots *x509.CertPool
		host  string
		ok    bool
	}{
		{"trusted", trusted, "example.com", true},
		{"another host's certificate", trusted, "provider.example", false},
		{"unknown authority", x509.NewCertPool(), "example.com", false},
		{"no roots at all", nil, "example.com", false},
	} {
		pool := New(&fixedAddressDialer{address: up.Listener.Addr().String()}, validLease{}, c.roots)
		p := testProvider()
		p.BaseURL = "https://" + c.host + "/v1"
		resp, err := pool.Send(t.Context(), requestTo(p, testRequest()))
		switch {
		case err == nil && c.ok:
			if name := readBody(t, resp); name != c.host {
				t.Errorf("%s: server name %q", c.name, name)
			}
		case err == nil:
			resp.Body.Close()
			t.Errorf("%s: accepted", c.name)
		case c.ok || !IsNotSent(err):
			t.Errorf("%s: %v", c.name, err)
		}
		pool.Close()
	}
	if pool := New(&fixedAddressDialer{}, validLease{}, nil); pool.rootCAs == nil {
		t.Error("nil roots would select the host's roots")
	}
}

var errDial = errors.New("dial")

func TestSendWrapsTheDialError(t *testing.T) {
	pool := New(&fixedAddressDialer{err: errDial}, validLease{}, nil)
	defer pool.Close()
	if _, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest())); !errors.Is(err, errDial) || !strings.Contains(err.Error(), "main") {
		t.Errorf("%v", err)
	}
}

// Removing any one of the provider's CA, server name and client certificate must make the TLS handshake fail
// before anything is sent.
func TestTLSUsesCAServerNameAndClientCertificateConfiguredForProvider(t *testing.T) {
	asked := atomic.Int64{}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { asked.Add(1); io.WriteString(w, "ok") }))
	s.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	pair := s.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}))
	client, err := control.ParseCredentials("certificate", "sk-1\n"+ca+string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	if err != nil {
		t.Fatal(err)
	}
	// httptest's certificate is valid for this name
	whole := control.Provider{Name: "main", BaseURL: "https://10.0.0.1/v1", CA: ca, ServerName: "example.com", Credentials: client}
	pool := New(&fixedAddressDialer{address: s.Listener.Addr().String()}, validLease{}, nil)
	defer pool.Close()
	send := func(p control.Provider) error {
		r, err := pool.Send(t.Context(), requestTo(&p, testRequest()))
		if err == nil {
			readBody(t, r)
		}
		return err
	}
	if err := send(whole); err != nil || asked.Load() != 1 {
		t.Fatalf("with all: %v, asked %d times", err, asked.Load())
	}
	for name, change := range map[string]func(*control.Provider){
		"ca": func(p *control.Provider) { p.CA = "" }, "name": func(p *control.Provider) { p.ServerName = "" },
		"certificate": func(p *control.Provider) { p.Credentials = []control.Credential{{Text: "sk-1"}} },
	} {
		p := whole
		change(&p)
		if err := send(p); !IsNotSent(err) || asked.Load() != 1 {
			t.Errorf("without %s: %v, asked %d times", name, err, asked.Load())
		}
	}
}
