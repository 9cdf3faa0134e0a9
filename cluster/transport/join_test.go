package transport

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// fakeJoinServer handles joins as a cluster does: it checks the token's proof, expiry and single use.
type fakeJoinServer struct {
	ca *ca.CA

	mu      sync.Mutex
	tokens  map[string][]byte
	expires map[string]time.Time
	proofs  [][]byte
}

func (d *fakeJoinServer) token(t *testing.T, ttl time.Duration) ca.Token {
	t.Helper()
	tok := must[ca.Token](t)(ca.NewToken(d.ca.SPKI()))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tokens[tok.ID], d.expires[tok.ID] = tok.Key(), time.Now().Add(ttl)
	return tok
}

var errInvalidJoinToken = &bulkhead.Error{Kind: bulkhead.PermissionDenied, Code: "bad_token", Message: "The join token is invalid."}

func (d *fakeJoinServer) join(_ context.Context, r JoinRequest) (a JoinResponse, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.proofs = append(d.proofs, r.Proof)
	if !ca.VerifyProof(d.tokens[r.Token], r.Exporter, r.Proof) {
		return a, errInvalidJoinToken.WithCause(errors.New("proof of " + r.Remote))
	}
	if time.Now().After(d.expires[r.Token]) {
		return a, errInvalidJoinToken.WithCause(errors.New("expired"))
	}
	delete(d.tokens, r.Token)
	a.Roots, a.Payload = d.ca.CertPEM(), r.Payload
	a.Chain, err = d.ca.Sign(r.CSR, r.Node, ca.NodeTTL)
	return a, err
}

func newFakeJoinServer(tc *testCluster, at *Transport) *fakeJoinServer {
	d := &fakeJoinServer{ca: tc.ca, tokens: map[string][]byte{}, expires: map[string]time.Time{}}
	at.HandleJoin(d.join)
	return d
}

func joinConfig(t *testing.T, tc *testCluster, tok ca.Token) JoinConfig {
	t.Helper()
	tok = must[ca.Token](t)(ca.ParseToken(tok.Encode())) // round-trip through the text form that an operator copies
	return JoinConfig{
		Addr: tc.addrs["a"], Token: tok, Node: "n", Key: must[*ecdsa.PrivateKey](t)(ca.NewKey()),
		Payload: map[string]string{"addr": "n:1"},
	}
}

func TestJoinTokenYieldsWorkingCertificateOnlyOnce(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	d := newFakeJoinServer(tc, a)
	cfg := joinConfig(t, tc, d.token(t, time.Hour))
	j := must[JoinResult](t)(Join(t.Context(), cfg))
	if j.ClusterID != "c1" || string(j.Payload) != `{"addr":"n:1"}` {
		t.Errorf("joined: %q, %s", j.ClusterID, j.Payload)
	}
	tc.update(func() { tc.certs["n"] = must[*tls.Certificate](t)(ca.Identity(j.Chain, cfg.Key)) })
	mustPing(t, tc.startNode("n"), "a")

	if _, err := Join(t.Context(), cfg); bulkhead.AsError(err).Code != "bad_token" {
		t.Errorf("second use: %v", err)
	}
}

func TestInvalidJoinIsRejected(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	_, err := Join(t.Context(), joinConfig(t, tc, must[ca.Token](t)(ca.NewToken(tc.ca.SPKI()))))
	if bulkhead.AsError(err).Code != "join_unavailable" {
		t.Errorf("without a join handler: %v", err)
	}
	d := newFakeJoinServer(tc, a)
	good := d.token(t, time.Hour)
	wrong := must[ca.Token](t)(ca.NewToken(tc.ca.SPKI()))
	wrong.ID = good.ID
	for name, tok := range map[string]ca.Token{
		"wrong secret": wrong, "expired": d.token(t, -time.Second),
		"unknown": must[ca.Token](t)(ca.NewToken(tc.ca.SPKI())),
	} {
		_, err := Join(t.Context(), joinConfig(t, tc, tok))
		if e := bulkhead.AsError(err); e.Code != "bad_token" || errors.Is(err, ErrNoResponse) {
			t.Errorf("%s: %v", name, err)
		} else if e.Err != nil && e.Err.Error() != "" {
			t.Errorf("%s: internal detail was sent to an unauthenticated client: %v", name, e.Err)
		}
	}
	seen := len(d.proofs)
	other := good
	other.CA = newCA(t, "c1").SPKI()
	if _, err := Join(t.Context(), joinConfig(t, tc, other)); err == nil {
		t.Error("joined a cluster that the token does not pin")
	}
	if len(d.proofs) != seen {
		t.Error("a proof was sent to a cluster that the token does not pin")
	}
	cfg := joinConfig(t, tc, good)
	cfg.Node = "../n"
	if _, err := Join(t.Context(), cfg); err == nil {
		t.Error("joined with an invalid node name")
	}
}

func TestJoinProofCannotBeReplayed(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	d := newFakeJoinServer(tc, a)
	tok := d.token(t, time.Hour)
	var seen [][]byte
	a.HandleJoin(func(_ context.Context, r JoinRequest) (JoinResponse, error) {
		if !ca.VerifyProof(tok.Key(), r.Exporter, r.Proof) {
			t.Error("a good proof is refused")
		}
		for _, old := range seen {
			if ca.VerifyProof(tok.Key(), r.Exporter, old) {
				t.Error("a replayed proof is accepted")
			}
		}
		seen = append(seen, r.Proof)
		return JoinResponse{}, errInvalidJoinToken
	})
	for range 3 {
		_, _ = Join(t.Context(), joinConfig(t, tc, tok))
	}
	if len(seen) != 3 || slices.Equal(seen[0], seen[1]) {
		t.Errorf("proofs: %x", seen)
	}
}

func TestJoinRejectsInvalidResponse(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	foreign := newCA(t, "c1")
	for name, f := range map[string]JoinHandler{
		"another node's name": func(_ context.Context, r JoinRequest) (JoinResponse, error) {
			chain, err := tc.ca.Sign(r.CSR, "m", ca.NodeTTL)
			return JoinResponse{Chain: chain, Roots: tc.ca.CertPEM()}, err
		},
		"another key": func(_ context.Context, r JoinRequest) (JoinResponse, error) {
			csr, err := ca.NewCSR(must[*ecdsa.PrivateKey](t)(ca.NewKey()))
			if err != nil {
				return JoinResponse{}, err
			}
			chain, err := tc.ca.Sign(csr, r.Node, ca.NodeTTL)
			return JoinResponse{Chain: chain, Roots: tc.ca.CertPEM()}, err
		},
		"another authority": func(_ context.Context, r JoinRequest) (JoinResponse, error) {
			chain, err := foreign.Sign(r.CSR, r.Node, ca.NodeTTL)
			return JoinResponse{Chain: chain, Roots: foreign.CertPEM()}, err
		},
		"roots without ours": func(_ context.Context, r JoinRequest) (JoinResponse, error) {
			chain, err := tc.ca.Sign(r.CSR, r.Node, ca.NodeTTL)
			return JoinResponse{Chain: chain, Roots: foreign.CertPEM()}, err
		},
		"nothing": func(context.Context, JoinRequest) (JoinResponse, error) { return JoinResponse{}, nil },
	} {
		a.HandleJoin(f)
		if _, err := Join(t.Context(), joinConfig(t, tc, must[ca.Token](t)(ca.NewToken(tc.ca.SPKI())))); err == nil {
			t.Errorf("%s: the response was accepted", name)
		}
	}
}

// Slow joins block further joins but do not affect calls from members.
func TestConcurrentJoinsAreLimited(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	release, begun := make(chan struct{}), make(chan struct{}, maxConcurrentJoins)
	a.HandleJoin(func(context.Context, JoinRequest) (JoinResponse, error) {
		begun <- struct{}{}
		<-release
		return JoinResponse{}, errInvalidJoinToken
	})
	tok := must[ca.Token](t)(ca.NewToken(tc.ca.SPKI()))
	var wg sync.WaitGroup
	for range maxConcurrentJoins {
		wg.Go(func() {
			if _, err := Join(t.Context(), joinConfig(t, tc, tok)); bulkhead.AsError(err).Code != "bad_token" {
				t.Errorf("join: %v", err)
			}
		})
	}
	for range maxConcurrentJoins {
		<-begun
	}
	if _, err := Join(t.Context(), joinConfig(t, tc, tok)); bulkhead.AsError(err).Code != "node_busy" {
		t.Errorf("one too many: %v", err)
	}
	mustPing(t, b, "a")
	close(release)
	wg.Wait()
}

// Clients that go silent at any stage of the handshake block no other client and are closed after 5 s.
func TestIdleHandshakesDoNotBlockOtherClients(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	d := newFakeJoinServer(tc, a)
	var idle []net.Conn
	for i := range 3 * maxUnauthenticatedConnsPerHost {
		c := must[net.Conn](t)(net.Dial("tcp", tc.addrs["a"]))
		if i%3 == 1 {
			_, _ = c.Write([]byte{22, 3, 1, 2, 0}) // the beginning of a handshake
		}
		idle = append(idle, c)
	}
	for silent, tries := 0, 0; silent < maxConcurrentJoins*2; tries++ { // clients that complete the handshake and then go silent
		conn, err := tls.Dial("tcp", tc.addrs["a"], &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protoJoin}})
		if err != nil && tries < 100 {
			continue // on a busy machine the server may evict this connection to make room
		}
		if err != nil {
			t.Fatal(err)
		}
		silent++
		idle = append(idle, conn)
	}
	mustPing(t, tc.startNode("b"), "a")
	if _, err := Join(t.Context(), joinConfig(t, tc, d.token(t, time.Hour))); err != nil {
		t.Errorf("join: %v", err)
	}
	for _, c := range idle { // the server closes all of them, most by eviction
		_ = c.SetReadDeadline(time.Now().Add(testTimeout))
		if _, err := c.Read(make([]byte, 1024)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("an idle connection is still open")
		}
		_ = c.Close()
	}
}

func TestTooManyUnauthenticatedConnectionsFromHostCloseTheOldest(t *testing.T) {
	var p unauthenticatedConns
	conns := make([]net.Conn, maxUnauthenticatedConnsPerHost+1)
	for i := range conns {
		c, far := net.Pipe()
		defer far.Close()
		conns[i] = c
		p.add(c)
	}
	if n := p.conns.Len(); n != maxUnauthenticatedConnsPerHost {
		t.Errorf("%d are pending", n)
	}
	if _, err := conns[0].Write(nil); err == nil {
		t.Error("the oldest is open")
	}
	p.closeAll()
	for e := p.conns.Front(); e != nil; e = p.conns.Front() {
		p.remove(e)
		p.remove(e) // remove is idempotent
	}
	if len(p.countByHost) != 0 {
		t.Errorf("sources left: %v", p.countByHost)
	}
}
