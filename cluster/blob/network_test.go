package blob

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// testNetwork connects nodes with real transports over TLS on loopback.
type testNetwork struct {
	t          *testing.T
	authority  *ca.CA
	addrs      sync.Map          // listen address by node ID
	stopByNode map[string]func() // stops a node's transport, by node ID
}

// must returns v, and panics if a setup step failed.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newTestNetwork(t *testing.T) *testNetwork {
	return &testNetwork{t: t, authority: must(ca.New("c1")), stopByNode: map[string]func(){}}
}

// start runs the transport of a new node until the test ends.
func (n *testNetwork) start(id string) *transport.Transport {
	key := must(ca.NewKey())
	chain := must(n.authority.Sign(must(ca.NewCSR(key)), id, ca.NodeTTL))
	cert := must(ca.Identity(chain, key))
	roots := must(ca.Roots(n.authority.CertPEM()))
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	n.addrs.Store(id, listener.Addr().String())

	tr := must(transport.New(transport.Config{
		ClusterID: "c1", NodeID: id, Listener: listener,
		Identity: func() *tls.Certificate { return cert },
		Roots:    func() *x509.CertPool { return roots },
		Member:   func(string) error { return nil },
		Resolve: func(node string) (string, bool) {
			value, _ := n.addrs.Load(node)
			addr, ok := value.(string)
			return addr, ok
		},
	}))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- tr.Run(ctx) }()
	n.stopByNode[id] = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			n.t.Errorf("transport of %s: %v", id, err)
		}
	})
	n.t.Cleanup(n.stopByNode[id])
	return tr
}
