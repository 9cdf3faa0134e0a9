package upstream

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

func TestRequestIsReportedAsNotSentIfTLSClientCertificateIsMissing(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		served := false
		up := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true }))
		up.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: version, MaxVersion: version}
		up.StartTLS()
		roots := x509.NewCertPool()
		roots.AddCert(up.Certificate())
		pool := New(&fixedAddressDialer{address: up.Listener.Addr().String()}, validLease{}, roots)
		p := testProvider()
		p.BaseURL = "https://example.com/v1"
		for _, size := range []int{10, 1 << 20} {
			r := &provider.Request{Path: "/x", Body: bytes.Repeat([]byte("x"), size)}
			if _, err := pool.Send(t.Context(), requestTo(p, r)); !IsNotSent(err) || served {
				t.Errorf("%s, %d bytes: %v, served %v", tls.VersionName(version), size, err, served)
			}
		}
		pool.Close()
		up.Close()
	}
}

// writeFailingDialer returns connections on which every write after the first fails.
type writeFailingDialer struct{ *fixedAddressDialer }

func (d writeFailingDialer) Dial(ctx context.Context, name string) (net.Conn, error) {
	c, err := d.fixedAddressDialer.Dial(ctx, name)
	return &writeFailingConn{Conn: c}, err
}

type writeFailingConn struct {
	net.Conn
	wroteOnce atomic.Bool
}

func (c *writeFailingConn) Write(b []byte) (int, error) {
	if !c.wroteOnce.Swap(true) {
		return c.Conn.Write(b)
	}
	return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
}

// The transport reads a small body completely before it writes it, so a fully read body does not prove that
// the request was sent.
func TestRequestIsReportedAsNotSentIfWriteToConnectionFails(t *testing.T) {
	pool := New(writeFailingDialer{startProvider(t, func(http.ResponseWriter, *http.Request) {})}, validLease{}, nil)
	defer pool.Close()
	if _, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest())); !IsNotSent(err) {
		t.Errorf("%v", err)
	}
}

func TestOnlyTLSHandshakeAlertsProveThatRequestWasNotReceived(t *testing.T) {
	for alert, refused := range map[tls.AlertError]bool{42: true, 116: true, 20: false, 80: false} { // see RFC 8446, section 6
		if err := (&net.OpError{Op: "remote error", Err: alert}); isHandshakeAlert(err) != refused {
			t.Errorf("%v", err)
		}
	}
}

func TestRequestIsReportedAsNotSentIfBodyWasOnlyPartlyUploaded(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.CopyN(io.Discard, c, 1000)
			c.Close()
		}
	}()
	pool := New(&fixedAddressDialer{address: l.Addr().String()}, validLease{}, nil)
	defer pool.Close()
	r := &provider.Request{Path: "/x", Body: make([]byte, 32<<20)} // larger than the socket buffers
	if _, err := pool.Send(t.Context(), requestTo(testProvider(), r)); !IsNotSent(err) {
		t.Errorf("%v", err)
	}
}

// hangingDialer never connects.
type hangingDialer struct{}

func (hangingDialer) Dial(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestConnectTimeoutCoversDialAndHandshake(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, but nothing responds
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	secure := testProvider()
	secure.BaseURL = "https://example.com/v1"
	for _, d := range []Dialer{hangingDialer{}, &fixedAddressDialer{address: mute.Addr().String()}} {
		pool := New(d, validLease{}, nil)
		start := time.Now()
		_, err := pool.Send(t.Context(), Request{Provider: secure, Info: bearerAuth(), HTTP: testRequest(), ID: "id", ConnectTimeout: 20 * time.Millisecond})
		if took := time.Since(start); !IsNotSent(err) || took > 9*time.Second { // less than the transport's own handshake timeout
			t.Errorf("%T: %v after %s", d, err, took)
		}
		pool.Close()
	}
}

func TestConnectTimeoutDoesNotLimitTheResponse(t *testing.T) {
	t.Parallel()
	pool := New(startProvider(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/slow" {
			time.Sleep(250 * time.Millisecond)
		}
		io.WriteString(w, "ok")
	}), validLease{}, nil)
	defer pool.Close()
	slow := testRequest()
	slow.Path = "/slow"
	for _, c := range []struct {
		r       *provider.Request
		connect time.Duration
	}{{testRequest(), time.Minute}, {slow, 200 * time.Millisecond}} { // the second request reuses the connection
		resp, err := pool.Send(t.Context(), Request{Provider: testProvider(), Info: bearerAuth(), HTTP: c.r, ID: "id", ConnectTimeout: c.connect})
		if err != nil {
			t.Fatal(err)
		}
		readBody(t, resp)
	}
}

func TestReplacedRootCertificatesApplyToNewConnections(t *testing.T) {
	up := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer up.Close()
	up.Config.ErrorLog = log.New(io.Discard, "", 0)
	pool := New(&fixedAddressDialer{address: up.Listener.Addr().String()}, validLease{}, nil)
	defer pool.Close()
	p, r := testProvider(), &provider.Request{Path: "/x", Body: []byte("{}")}
	p.BaseURL = "https://example.com/v1"
	if _, err := pool.Send(t.Context(), requestTo(p, r)); !IsNotSent(err) {
		t.Fatalf("an unknown authority: %v", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(up.Certificate())
	pool.SetRoots(roots)
	resp, err := pool.Send(t.Context(), requestTo(p, r))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}
