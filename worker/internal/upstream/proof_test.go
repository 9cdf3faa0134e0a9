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

// TestClientCertificateRequired: a server that ends the handshake because the client has
// no certificate has processed nothing, with every version of TLS.
func TestClientCertificateRequired(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		served := false
		up := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true }))
		up.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: version, MaxVersion: version}
		up.StartTLS()
		roots := x509.NewCertPool()
		roots.AddCert(up.Certificate())
		pool := New(&dialer{address: up.Listener.Addr().String()}, alone{}, roots)
		p := main()
		p.BaseURL = "https://example.com/v1"
		for _, size := range []int{10, 1 << 20} {
			r := &provider.Request{Path: "/x", Body: bytes.Repeat([]byte("x"), size)}
			if _, err := pool.Send(t.Context(), p, 0, bearer(), r, "id", time.Minute); !IsNotSent(err) || served {
				t.Errorf("%s, %d bytes: %v, served %v", tls.VersionName(version), size, err, served)
			}
		}
		pool.Close()
		up.Close()
	}
}

// broken is a dialer whose connections take a request's head and nothing more.
type broken struct{ *dialer }

func (d broken) Dial(ctx context.Context, name string) (net.Conn, error) {
	c, err := d.dialer.Dial(ctx, name)
	return &brokenConn{Conn: c}, err
}

type brokenConn struct {
	net.Conn
	head atomic.Bool
}

func (c *brokenConn) Write(b []byte) (int, error) {
	if !c.head.Swap(true) {
		return c.Conn.Write(b)
	}
	return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
}

// TestBrokenWhileWriting: the transport has read all of a small request before it writes, but
// the provider cannot have it.
func TestBrokenWhileWriting(t *testing.T) {
	pool := New(broken{serve(t, func(http.ResponseWriter, *http.Request) {})}, alone{}, nil)
	defer pool.Close()
	if _, err := pool.Send(t.Context(), main(), 0, bearer(), ask(), "id", time.Minute); !IsNotSent(err) {
		t.Errorf("%v", err)
	}
}

// TestAlertAfterTheHandshake proves nothing: the server may have processed the request.
func TestAlertAfterTheHandshake(t *testing.T) {
	for alert, refused := range map[tls.AlertError]bool{42: true, 116: true, 20: false, 80: false} { // of RFC 8446, section 6
		if err := (&net.OpError{Op: "remote error", Err: alert}); refusedHandshake(err) != refused {
			t.Errorf("%v", err)
		}
	}
}

// TestPartOfTheRequest: a server that closes the connection before it has the whole
// request cannot have processed it.
func TestPartOfTheRequest(t *testing.T) {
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
	pool := New(&dialer{address: l.Addr().String()}, alone{}, nil)
	defer pool.Close()
	r := &provider.Request{Path: "/x", Body: make([]byte, 32<<20)} // more than the sockets hold
	if _, err := pool.Send(t.Context(), main(), 0, bearer(), r, "id", time.Minute); !IsNotSent(err) {
		t.Errorf("%v", err)
	}
}

// stuck never connects.
type stuck struct{}

func (stuck) Dial(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestConnectTime: neither a host that does not answer nor one that does not speak TLS
// holds a request for longer than it may wait for a connection.
func TestConnectTime(t *testing.T) {
	mute, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts, nobody answers
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	secure := main()
	secure.BaseURL = "https://example.com/v1"
	for _, d := range []Dialer{stuck{}, &dialer{address: mute.Addr().String()}} {
		pool := New(d, alone{}, nil)
		start := time.Now()
		_, err := pool.Send(t.Context(), secure, 0, bearer(), ask(), "id", 20*time.Millisecond)
		if took := time.Since(start); !IsNotSent(err) || took > 9*time.Second { // the limit of a handshake is 10 s
			t.Errorf("%T: %v after %s", d, err, took)
		}
		pool.Close()
	}
}

// TestConnectTimeEndsWithTheConnection: the provider may take longer to answer.
func TestConnectTimeEndsWithTheConnection(t *testing.T) {
	t.Parallel()
	pool := New(serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/slow" {
			time.Sleep(600 * time.Millisecond)
		}
		io.WriteString(w, "ok")
	}), alone{}, nil)
	defer pool.Close()
	slow := ask()
	slow.Path = "/slow"
	for _, c := range []struct {
		r       *provider.Request
		connect time.Duration
	}{{ask(), time.Minute}, {slow, 500 * time.Millisecond}} { // the second uses the connection of the first
		resp, err := pool.Send(t.Context(), main(), 0, bearer(), c.r, "id", c.connect)
		if err != nil {
			t.Fatal(err)
		}
		read(t, resp)
	}
}

// TestRootsAreReplaced: a provider is trusted as soon as the host trusts its authority.
func TestRootsAreReplaced(t *testing.T) {
	up := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer up.Close()
	up.Config.ErrorLog = log.New(io.Discard, "", 0)
	pool := New(&dialer{address: up.Listener.Addr().String()}, alone{}, nil)
	defer pool.Close()
	p, r := main(), &provider.Request{Path: "/x", Body: []byte("{}")}
	p.BaseURL = "https://example.com/v1"
	if _, err := pool.Send(t.Context(), p, 0, bearer(), r, "id", time.Minute); !IsNotSent(err) {
		t.Fatalf("an unknown authority: %v", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(up.Certificate())
	pool.SetRoots(roots)
	resp, err := pool.Send(t.Context(), p, 0, bearer(), r, "id", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}
