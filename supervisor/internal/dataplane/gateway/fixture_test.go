package gateway

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/bulkhead-ai/bulkhead"
)

// fakeKeys implements Keys with a map.
type fakeKeys struct {
	mu         sync.Mutex
	identities map[hash]Identity
	stale      atomic.Bool // simulates an outdated copy of the API keys, for which Ready returns false
}

func (k *fakeKeys) Lookup(h *[32]byte) (Identity, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	g, ok := k.identities[*h]
	return g, ok
}

func (k *fakeKeys) Ready() bool { return !k.stale.Load() }

func (k *fakeKeys) add(key string, g Identity) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.identities[sha256.Sum256([]byte(key))] = g
}

// fakeWorkers implements Workers with one http.Server per tenant behind a unix socket.
type fakeWorkers struct {
	tb           testing.TB
	mu           sync.Mutex
	workers      map[bulkhead.TenantID]*fakeWorker
	acquireCount atomic.Int64
	releaseCount atomic.Int64
}

type fakeWorker struct {
	owner    *fakeWorkers
	epoch    bulkhead.Epoch
	path     string
	server   *http.Server
	listener net.Listener
	dials    atomic.Int64
}

func (w *fakeWorker) Epoch() bulkhead.Epoch { return w.epoch }

func (w *fakeWorker) Dial(ctx context.Context) (net.Conn, error) {
	w.dials.Add(1)
	return new(net.Dialer).DialContext(ctx, "unix", w.path)
}

func (w *fakeWorker) Release() { w.owner.releaseCount.Add(1) }

var errNoWorker = errors.New("no such worker")

func (f *fakeWorkers) Acquire(_ context.Context, call AcquireRequest) (Worker, error) {
	t := call.Tenant
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workers[t]
	if w == nil {
		return nil, errNoWorker
	}
	f.acquireCount.Add(1)
	return w, nil
}

// start runs a tenant's worker; a second call replaces it with a worker that has the next generation number (epoch).
func (f *fakeWorkers) start(t bulkhead.TenantID, h http.HandlerFunc) *fakeWorker {
	f.tb.Helper()
	path := filepath.Join(f.tb.TempDir(), "w.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		f.tb.Fatal(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	w := &fakeWorker{owner: f, epoch: 1, path: path, listener: l, server: &http.Server{Handler: h}}
	if old := f.workers[t]; old != nil {
		w.epoch = old.epoch + 1
	}
	f.workers[t] = w
	var wg sync.WaitGroup
	wg.Go(func() { w.server.Serve(l) })
	f.tb.Cleanup(func() { w.server.Close(); wg.Wait() })
	return w
}

// startRaw runs a worker that passes each connection to serve, which handles the raw bytes.
func (f *fakeWorkers) startRaw(t bulkhead.TenantID, serve func(net.Conn, *bufio.Reader)) {
	f.tb.Helper()
	path := filepath.Join(f.tb.TempDir(), "raw.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		f.tb.Fatal(err)
	}
	f.mu.Lock()
	f.workers[t] = &fakeWorker{owner: f, epoch: 100, path: path, listener: l}
	f.mu.Unlock()
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { defer c.Close(); serve(c, bufio.NewReader(c)) })
		}
	})
	f.tb.Cleanup(func() { l.Close(); wg.Wait() })
}

// testGateway is a running gateway on loopback with keys for the tenants acme and globex.
type testGateway struct {
	tb       testing.TB
	g        *Gateway
	addr     string
	keys     *fakeKeys
	workers  *fakeWorkers
	registry *prometheus.Registry
}

const (
	acmeKey   = "bh_acme_0123456789abcdefghijklmnopqrstuvwxyz"
	globexKey = "bh_globex_0123456789abcdefghijklmnopqrstuvw"
)

func newTestGateway(tb testing.TB, change func(*Config)) *testGateway {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	r := &testGateway{tb: tb, addr: l.Addr().String(), registry: prometheus.NewRegistry(),
		keys:    &fakeKeys{identities: map[hash]Identity{}},
		workers: &fakeWorkers{tb: tb, workers: map[bulkhead.TenantID]*fakeWorker{}}}
	r.keys.add(acmeKey, Identity{Tenant: "acme", Key: "k_acme", Rev: 7})
	r.keys.add(globexKey, Identity{Tenant: "globex", Key: "k_globex", Rev: 7})
	cfg := Config{Listener: l, Keys: r.keys, Workers: r.workers, Metrics: r.registry}
	if change != nil {
		change(&cfg)
	}
	if r.g, err = New(cfg); err != nil {
		tb.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- r.g.Run(context.Background()) }()
	tb.Cleanup(func() {
		r.g.Close()
		if err := <-done; err != nil {
			tb.Errorf("run: %v", err)
		}
	})
	return r
}

// echo responds with the request line, headers and body that the worker received.
func echo(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	fmt.Fprintf(w, "%s %s\n", r.Method, r.RequestURI)
	r.Header.Write(w)
	fmt.Fprintf(w, "\n%s", body)
}

// clientConn is a raw client connection.
type clientConn struct {
	net.Conn
	tb testing.TB
	r  *bufio.Reader
}

func (r *testGateway) dial(tb testing.TB) *clientConn {
	tb.Helper()
	c, err := net.Dial("tcp", r.addr)
	if err != nil {
		tb.Fatal(err)
	}
	c.SetDeadline(time.Now().Add(20 * time.Second)) // Fail instead of hanging.
	tb.Cleanup(func() { c.Close() })
	return &clientConn{Conn: c, tb: tb, r: bufio.NewReader(c)}
}

func (w *clientConn) send(s string) {
	w.tb.Helper()
	if _, err := io.WriteString(w, s); err != nil {
		w.tb.Fatal(err)
	}
}

// readResponse reads one response and its body.
func (w *clientConn) readResponse() (*http.Response, string) {
	w.tb.Helper()
	res, err := http.ReadResponse(w.r, nil)
	if err != nil {
		w.tb.Fatalf("read response: %v", err)
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		w.tb.Fatalf("read body: %v after %d bytes", err, len(body))
	}
	return res, string(body)
}

// expectClosed checks that the gateway sends no more data on the connection.
func (w *clientConn) expectClosed() {
	w.tb.Helper()
	if rest, err := io.ReadAll(w.r); len(rest) > 0 || errors.Is(err, context.DeadlineExceeded) {
		w.tb.Fatalf("connection goes on: %q %v", rest, err)
	}
}

// post returns the text of a POST request with acme's key.
func post(path, body string, headers ...string) string {
	return "POST " + path + " HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer " + acmeKey + "\r\n" +
		strings.Join(append(headers, fmt.Sprintf("Content-Length: %d", len(body))), "\r\n") + "\r\n\r\n" + body
}

// countRequests returns the number of a tenant's requests with the result want.
func (r *testGateway) countRequests(tenant string, want requestResult) float64 {
	r.tb.Helper()
	var m dto.Metric
	if err := r.g.metrics.requests.WithLabelValues(tenant, want.String()).Write(&m); err != nil {
		r.tb.Fatal(err)
	}
	return m.GetCounter().GetValue()
}
