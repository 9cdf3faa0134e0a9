package transport

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/memnet"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 60 * time.Second // limits operations that would otherwise hang

// testCluster holds the membership, the CA and the addresses of a test's nodes.
type testCluster struct {
	t    testing.TB
	ca   *ca.CA
	pool *x509.CertPool
	net  *memnet.Net // nil: loopback TCP

	mu           sync.Mutex
	removedNodes map[string]bool
	addrs        map[string]string
	certs        map[string]*tls.Certificate
	clockOffset  time.Duration // offset added to the time at which certificates are verified
}

var errRemoved = errors.New("is not a node of this cluster")

func newTestCluster(t testing.TB, n *memnet.Net) *testCluster {
	t.Helper()
	tc := &testCluster{t: t, net: n, removedNodes: map[string]bool{}, addrs: map[string]string{}, certs: map[string]*tls.Certificate{}}
	tc.ca = newCA(t, "c1")
	tc.pool = must[*x509.CertPool](t)(ca.Roots(tc.ca.CertPEM()))
	return tc
}

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func newCA(t testing.TB, id string) *ca.CA {
	t.Helper()
	return must[*ca.CA](t)(ca.New(id))
}

func issue(t testing.TB, by *ca.CA, node string, ttl time.Duration) *tls.Certificate {
	t.Helper()
	key := must[*ecdsa.PrivateKey](t)(ca.NewKey())
	csr := must[[]byte](t)(ca.NewCSR(key))
	chain := must[[]byte](t)(by.Sign(csr, node, ttl))
	return must[*tls.Certificate](t)(ca.Identity(chain, key))
}

func (tc *testCluster) checkMember(node string) error {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	if tc.removedNodes[node] || tc.addrs[node] == "" {
		return errRemoved
	}
	return nil
}

func (tc *testCluster) update(f func()) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	f()
}

func (tc *testCluster) now() time.Time {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	return time.Now().Add(tc.clockOffset)
}

func (tc *testCluster) listen(node string) (net.Listener, func(context.Context, string) (net.Conn, error)) {
	if tc.net != nil {
		return tc.net.Listen(node), tc.net.Dialer(node)
	}
	return must[net.Listener](tc.t)(net.Listen("tcp", "127.0.0.1:0")), nil
}

func (tc *testCluster) config(node string) Config {
	l, dial := tc.listen(node)
	tc.update(func() {
		tc.addrs[node] = l.Addr().String()
		if tc.certs[node] == nil {
			tc.certs[node] = issue(tc.t, tc.ca, node, ca.NodeTTL)
		}
	})
	return Config{
		ClusterID: "c1", NodeID: node, Listener: l, Dial: dial, Member: tc.checkMember, Now: tc.now,
		Identity: func() *tls.Certificate {
			tc.mu.Lock()
			defer tc.mu.Unlock()
			return tc.certs[node]
		},
		Roots: func() *x509.CertPool { return tc.pool },
		Resolve: func(n string) (string, bool) {
			tc.mu.Lock()
			defer tc.mu.Unlock()
			addr, ok := tc.addrs[n]
			return addr, ok
		},
	}
}

// startNode starts a node that handles the "echo" call.
func (tc *testCluster) startNode(id string) *Transport {
	tc.t.Helper()
	tr, _ := tc.start(tc.config(id))
	return tr
}

func (tc *testCluster) start(cfg Config) (tr *Transport, stop func()) {
	tc.t.Helper()
	tr = must[*Transport](tc.t)(New(cfg))
	tr.HandleCall("echo", func(_ context.Context, _ string, in json.RawMessage) (any, error) { return in, nil })
	ctx, cancel := context.WithCancel(tc.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- tr.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			tc.t.Errorf("run %s: %v", cfg.NodeID, err)
		}
	})
	tc.t.Cleanup(stop)
	return tr, stop
}

func ping(t testing.TB, from *Transport, to string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var out string
	err := from.Call(ctx, to, "echo", "hello", &out)
	if err == nil && out != "hello" {
		t.Fatalf("echo returned %q", out)
	}
	return err
}

func mustPing(t testing.TB, from *Transport, to string) {
	t.Helper()
	if err := ping(t, from, to); err != nil {
		t.Fatalf("call %s: %v", to, err)
	}
}

// countConns returns the number of connections to peer that the transport tracks.
func countConns(t *Transport, peer string) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.conns {
		if c.peer == peer {
			n++
		}
	}
	return n
}
