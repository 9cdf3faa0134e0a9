package transport

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// forgeCertificate uses the CA's key to sign a modified certificate for node b that CA.Sign would never issue.
func forgeCertificate(t *testing.T, by *ca.CA, change func(*x509.Certificate)) *tls.Certificate {
	t.Helper()
	caKey := must[*ecdsa.PrivateKey](t)(ca.ParseKey(must[[]byte](t)(by.KeyPEM())))
	block, _ := pem.Decode(by.CertPEM())
	root := must[*x509.Certificate](t)(x509.ParseCertificate(block.Bytes))
	key := must[*ecdsa.PrivateKey](t)(ca.NewKey())
	template := &x509.Certificate{
		SerialNumber: big.NewInt(7), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		URIs:        []*url.URL{{Scheme: "spiffe", Host: by.ClusterID(), Path: "/node/b"}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	change(template)
	der := must[[]byte](t)(x509.CreateCertificate(rand.Reader, template, root, key.Public(), caKey))
	return &tls.Certificate{Certificate: [][]byte{der, block.Bytes}, PrivateKey: key}
}

func withURIPath(p string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.URIs[0].Path = p }
}

// invalidIdentities are certificates with which node b can neither make nor accept connections.
var invalidIdentities = []struct {
	name string
	id   func(t *testing.T, tc *testCluster) *tls.Certificate
}{
	{"another authority of the same cluster id", func(t *testing.T, _ *testCluster) *tls.Certificate {
		return issue(t, newCA(t, "c1"), "b", ca.NodeTTL)
	}},
	{"another cluster", func(t *testing.T, _ *testCluster) *tls.Certificate { return issue(t, newCA(t, "c2"), "b", ca.NodeTTL) }},
	{"our key, another cluster's name", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) { c.URIs[0].Host = "c2" })
	}},
	{"a worker", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, withURIPath("/worker/b"))
	}},
	{"an administrator", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, withURIPath("/admin/b"))
	}},
	{"a path below a node", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, withURIPath("/node/b/worker"))
	}},
	{"two names", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) {
			c.URIs = append(c.URIs, &url.URL{Scheme: "spiffe", Host: "c1", Path: "/worker/b"})
		})
	}},
	{"an additional DNS name", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) { c.DNSNames = []string{"b"} })
	}},
	{"no name", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) { c.URIs = nil })
	}},
	{"a node that is not in the table", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return issue(t, tc.ca, "x", ca.NodeTTL)
	}},
	{"expired", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Second) })
	}},
	{"not yet valid", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(30 * time.Minute) })
	}},
	{"for servers only", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[1:] })
	}},
	{"for code only", func(t *testing.T, tc *testCluster) *tls.Certificate {
		return forgeCertificate(t, tc.ca, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning} })
	}},
	{"the authority itself", func(t *testing.T, tc *testCluster) *tls.Certificate {
		key := must[*ecdsa.PrivateKey](t)(ca.ParseKey(must[[]byte](t)(tc.ca.KeyPEM())))
		block, _ := pem.Decode(tc.ca.CertPEM())
		return &tls.Certificate{Certificate: [][]byte{block.Bytes}, PrivateKey: key}
	}},
}

func TestInvalidCertificatesAreRejected(t *testing.T) {
	for _, s := range invalidIdentities {
		t.Run(s.name, func(t *testing.T) {
			tc := newTestCluster(t, nil)
			a, b := tc.startNode("a"), tc.startNode("b")
			mustPing(t, b, "a") // succeeds with the valid certificate
			a.Disconnect("b")
			testbed.Eventually(t, "b to notice the disconnect", func() bool { return countConns(b, "a") == 0 })
			tc.update(func() { tc.certs["b"] = s.id(t, tc) })
			err := ping(t, b, "a")
			if !errors.Is(err, ErrUnreachable) || !errors.Is(err, ErrRefused) {
				t.Errorf("b calls a: %v", err)
			}
			if _, err := b.Raft().DialNode("a", testTimeout); !errors.Is(err, ErrRefused) {
				t.Errorf("b dials a's raft: %v", err)
			}
			if s.name == "for servers only" {
				return // the certificate is valid for accepting connections
			}
			if err := ping(t, a, "b"); !errors.Is(err, ErrUnreachable) {
				t.Errorf("a calls b: %v", err)
			}
			if _, err := a.Raft().DialNode("b", testTimeout); !errors.Is(err, ErrUnreachable) {
				t.Errorf("a dials b's raft: %v", err)
			}
		})
	}
}

// Node c listens at the address of node b. Its certificate is valid but names the wrong node.
func TestDialRejectsCertificateOfAnotherNode(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	tc.startNode("b")
	tc.startNode("c")
	tc.update(func() { tc.addrs["b"] = tc.addrs["c"] })
	if err := ping(t, a, "b"); !errors.Is(err, ErrUnreachable) {
		t.Errorf("call: %v", err)
	}
	if _, err := a.Raft().DialNode("b", testTimeout); !errors.Is(err, ErrUnreachable) {
		t.Errorf("raft: %v", err)
	}
	mustPing(t, a, "c")
}

func TestRemovedNodeIsDisconnectedAndRejected(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	ra, rb := a.Raft(), b.Raft()
	out := must[net.Conn](t)(rb.DialNode("a", testTimeout))
	in := must[net.Conn](t)(ra.Accept())
	a.Recheck()
	if _, err := out.Write([]byte("x")); err != nil {
		t.Fatalf("a member was cut off: %v", err)
	}
	if _, err := io.ReadFull(in, make([]byte, 1)); err != nil {
		t.Fatalf("a member was cut off: %v", err)
	}
	begun := make(chan struct{})
	a.HandleCall("hold", func(ctx context.Context, _ string, _ json.RawMessage) (any, error) {
		close(begun)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	held := make(chan error, 1)
	go func() { held <- b.Call(t.Context(), "a", "hold", nil, nil) }()
	<-begun
	tc.update(func() { tc.removedNodes["b"] = true })
	a.Recheck()
	if err := <-held; !errors.Is(err, ErrNoResponse) {
		t.Errorf("call: %v", err)
	}
	for _, conn := range []net.Conn{in, out} {
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("the Raft connection is still open")
		}
		_ = conn.Close()
	}
	tc.update(func() { tc.removedNodes["b"] = false })
	mustPing(t, a, "b") // b is a member again
	a.Disconnect("b")
	testbed.Eventually(t, "b to notice the disconnect", func() bool { return countConns(b, "a") == 0 })

	// Node a rejects b even though b is unaware of its removal.
	tc.update(func() { tc.removedNodes["b"] = true })
	if err := ping(t, b, "a"); !errors.Is(err, ErrRefused) {
		t.Errorf("call by a removed node: %v", err)
	}
	if err := ping(t, a, "b"); !errors.Is(err, errRemoved) {
		t.Errorf("call to a removed node: %v", err)
	}
}

// The node is removed after the handshake but before its connection is registered, so Recheck
// cannot see the connection. It must be closed anyway.
func TestNodeRemovedDuringHandshakeIsDisconnected(t *testing.T) {
	tc := newTestCluster(t, nil)
	cfg := tc.config("a")
	var asked atomic.Int32
	cfg.Member = func(string) error {
		if asked.Add(1) > 1 {
			return errRemoved
		}
		return nil
	}
	a, _ := tc.start(cfg)
	b := tc.startNode("b")
	if _, err := b.Raft().DialNode("a", testTimeout); !errors.Is(err, ErrUnreachable) {
		t.Errorf("raft: %v", err)
	}
	if n := countConns(a, "b"); n != 0 {
		t.Errorf("%d connections are still tracked", n)
	}
	asked.Store(0)
	if err := ping(t, b, "a"); err == nil {
		t.Error("a call from a removed node succeeded")
	}
	testbed.Eventually(t, "all connections to close", func() bool { return countConns(a, "b") == 0 })
}

func TestCertificateExpiresAndIsRenewedWithoutRestart(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	mustPing(t, a, "b")
	tc.update(func() { tc.clockOffset = ca.NodeTTL + time.Hour })
	mustPing(t, a, "b") // the existing connection stays open
	a.Disconnect("b")
	testbed.Eventually(t, "b to notice the disconnect", func() bool { return countConns(b, "a") == 0 })
	err := ping(t, a, "b")
	if errors.Is(err, ErrNoResponse) {
		// The HTTP client had not yet removed the closed connection from its pool. Now it has.
		err = ping(t, a, "b")
	}
	if !errors.Is(err, ErrUnreachable) {
		t.Fatalf("with expired certificates: %v", err)
	}
	tc.update(func() {
		tc.certs["a"], tc.certs["b"] = issue(t, tc.ca, "a", 2*ca.NodeTTL), issue(t, tc.ca, "b", 2*ca.NodeTTL)
	})
	testbed.Eventually(t, "the renewed certificates to work", func() bool { return ping(t, a, "b") == nil })
}

func TestCARotationTrustsOldAndNewRoot(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	next := newCA(t, "c1")
	both := must[*x509.CertPool](t)(ca.Roots(tc.ca.CertPEM(), next.CertPEM()))
	tc.update(func() { tc.certs["b"] = issue(t, next, "b", ca.NodeTTL) })
	if err := ping(t, a, "b"); !errors.Is(err, ErrUnreachable) {
		t.Fatalf("before the new root is trusted: %v", err)
	}
	tc.pool.AddCert(mustParse(t, next.CertPEM()))
	if !tc.pool.Equal(both) {
		t.Fatal("pools differ")
	}
	testbed.Eventually(t, "the new certificate to work alongside the old one", func() bool { return ping(t, b, "a") == nil })
}

func mustParse(t *testing.T, data []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(data)
	return must[*x509.Certificate](t)(x509.ParseCertificate(block.Bytes))
}

func TestHandshakeRequiresTLS13ALPNAndClientCertificate(t *testing.T) {
	tc := newTestCluster(t, nil)
	tc.startNode("a")
	tc.config("b")
	good := tc.certs["b"]
	for _, c := range []struct {
		name   string
		change func(*tls.Config)
	}{
		{"TLS 1.2", func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12 }},
		{"no ALPN", func(c *tls.Config) { c.NextProtos = nil }},
		{"ALPN of the web", func(c *tls.Config) { c.NextProtos = []string{"h2", "http/1.1"} }},
		{"no certificate", func(c *tls.Config) { c.Certificates = nil }},
		{"no certificate, join beside calls", func(c *tls.Config) {
			c.Certificates, c.NextProtos = nil, []string{protoJoin, protoCalls}
		}},
	} {
		for _, proto := range []string{protoCalls, protoStreams, protoRaft} {
			t.Run(c.name+" "+proto, func(t *testing.T) {
				cfg := &tls.Config{
					InsecureSkipVerify: true, NextProtos: []string{proto}, Certificates: []tls.Certificate{*good},
				}
				if !admitsClient(t, tc.addrs["a"], cfg) {
					t.Fatal("the valid handshake was rejected")
				}
				c.change(cfg)
				if admitsClient(t, tc.addrs["a"], cfg) {
					t.Error("admitted")
				}
			})
		}
	}
}

// admitsClient reports whether the node at addr admits a client with the given TLS configuration.
func admitsClient(t *testing.T, addr string, cfg *tls.Config) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	var b [1]byte
	_, err = io.ReadFull(conn, b[:])
	return err == nil && b[0] == connAcceptedByte
}
