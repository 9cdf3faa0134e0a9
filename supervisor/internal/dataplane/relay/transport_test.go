package relay

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/streams"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// tlsNetwork connects nodes with cluster/transport and cluster/streams over TLS on loopback.
type tlsNetwork struct {
	tb   testing.TB
	ca   *ca.CA
	pool *x509.CertPool

	mu         sync.Mutex
	addrs      map[string]string
	stopByNode map[string]func()
}

func newTLSNetwork(tb testing.TB) *tlsNetwork {
	tb.Helper()
	authority, err := ca.New("c1")
	if err != nil {
		tb.Fatal(err)
	}
	pool, err := ca.Roots(authority.CertPEM())
	if err != nil {
		tb.Fatal(err)
	}
	return &tlsNetwork{tb: tb, ca: authority, pool: pool, addrs: map[string]string{}, stopByNode: map[string]func(){}}
}

func (f *tlsNetwork) certificate(id string) *tls.Certificate {
	key, err := ca.NewKey()
	if err != nil {
		f.tb.Fatal(err)
	}
	csr, err := ca.NewCSR(key)
	if err != nil {
		f.tb.Fatal(err)
	}
	chain, err := f.ca.Sign(csr, id, ca.NodeTTL)
	if err != nil {
		f.tb.Fatal(err)
	}
	cert, err := ca.Identity(chain, key)
	if err != nil {
		f.tb.Fatal(err)
	}
	return cert
}

// tlsEndpoint is a node's endpoint in a tlsNetwork.
type tlsEndpoint struct {
	*transport.Transport
	*streams.Mux
}

func (f *tlsNetwork) attach(id string) endpoint {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.tb.Fatal(err)
	}
	cert := f.certificate(id)
	tr, err := transport.New(transport.Config{
		ClusterID: "c1", NodeID: id, Listener: l,
		Identity: func() *tls.Certificate { return cert },
		Roots:    func() *x509.CertPool { return f.pool },
		Member: func(node string) error {
			if _, ok := f.addr(node); !ok {
				return errors.New("not a member")
			}
			return nil
		},
		Resolve: f.addr,
	})
	if err != nil {
		f.tb.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	mux := streams.New(tr.Streams(), nil)
	var serving sync.WaitGroup
	serving.Go(mux.Run)
	ended := make(chan error, 1)
	go func() { ended <- tr.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			f.tb.Errorf("transport of %s: %v", id, err)
		}
		serving.Wait()
	})
	f.tb.Cleanup(stop)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addrs[id], f.stopByNode[id] = l.Addr().String(), stop
	return tlsEndpoint{tr, mux}
}

func (f *tlsNetwork) addr(id string) (string, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	addr, ok := f.addrs[id]
	return addr, ok
}

func (f *tlsNetwork) disconnect(id string) {
	f.mu.Lock()
	stop := f.stopByNode[id]
	f.mu.Unlock()
	stop()
}

// runOverTLSAndPlainNetworks runs a test over the real transport, and over plain yamux streams whose Close ends
// only the sending side.
func runOverTLSAndPlainNetworks(t *testing.T, test func(t *testing.T, network testNetwork)) {
	t.Run("transport", func(t *testing.T) { test(t, newTLSNetwork(t)) })
	t.Run("plain", func(t *testing.T) { test(t, newPlainNetwork(t)) })
}
