package controller

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// joiningNode is a machine that has a join token and one TLS connection to the cluster.
type joiningNode struct {
	token            ca.Token
	tlsExporterValue []byte
}

func newJoiningNode(t *testing.T, f *fakeCluster) joiningNode {
	token, err := ca.NewToken(f.authority.SPKI())
	if err != nil {
		t.Fatal(err)
	}
	f.mustApply(&command.CreateJoinToken{ID: token.ID, Key: token.Key(), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
	return joiningNode{token, bytes.Repeat([]byte{7}, ca.ExporterBytes)}
}

func (j joiningNode) request(t *testing.T, node string) transport.JoinRequest {
	key, err := ca.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := ca.NewCSR(key)
	if err != nil {
		t.Fatal(err)
	}
	payload, err := json.Marshal(nodeSpec(node))
	if err != nil {
		t.Fatal(err)
	}
	return transport.JoinRequest{
		Token: j.token.ID, Node: node, CSR: csr, Payload: payload,
		Proof: j.token.Prove(j.tlsExporterValue), Exporter: j.tlsExporterValue,
	}
}

func errorCode(err error) string {
	var e *bulkhead.Error
	if !errors.As(err, &e) {
		return ""
	}
	return string(e.Code)
}

func TestJoinTokenAdmitsOneNodeAndIsNotConsumedByInvalidRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 2, 0)
		f.run()
		time.Sleep(time.Second)
		j := newJoiningNode(t, f)
		follower := f.nodes["n2"].controller // join through a follower, to show that any node can handle a join

		otherConnection := j.request(t, "n3")
		otherConnection.Exporter = bytes.Repeat([]byte{8}, ca.ExporterBytes)
		wrongID := j.request(t, "n3")
		wrongID.Node = "n9" // requests a certificate for a different ID than the one in the payload
		unsigned := j.request(t, "n3")
		unsigned.CSR = []byte("none")
		for want, req := range map[string]transport.JoinRequest{"token_unknown": otherConnection, "invalid_join": wrongID, "invalid_csr": unsigned} {
			if _, err := follower.HandleJoin(t.Context(), req); errorCode(err) != want {
				t.Errorf("%v, want %s", err, want)
			}
		}

		req := j.request(t, "n3")
		a, err := follower.HandleJoin(t.Context(), req)
		if err != nil {
			t.Fatalf("rejected requests must not consume the token: %v", err)
		}
		var payload JoinResponse
		if err := json.Unmarshal(a.Payload, &payload); err != nil {
			t.Fatal(err)
		}
		if string(payload.ClusterKey) != "the cluster key" || payload.Node.ID != "n3" || len(payload.Peers) != 3 {
			t.Errorf("answer %+v", payload)
		}
		checkCertificateChain(t, a, "n3")
		if _, err := follower.HandleJoin(t.Context(), j.request(t, "n4")); errorCode(err) != "token_used" {
			t.Errorf("second use: %v, want token_used", err)
		}
		if _, ok := f.state.View().Node("n4"); ok {
			t.Error("the second machine is a member")
		}
	})
}

func checkCertificateChain(t *testing.T, a transport.JoinResponse, node string) {
	t.Helper()
	pool, err := ca.Roots(a.Roots)
	if err != nil {
		t.Fatal(err)
	}
	leaf := parseLeaf(t, a.Chain)
	got, err := ca.Verify(pool, "testing", []*x509.Certificate{leaf}, time.Now(), x509.ExtKeyUsageClientAuth)
	if err != nil || got != node {
		t.Errorf("certificate of %q, %v", got, err)
	}
}

func TestConcurrentJoinsWithOneTokenAdmitOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 2, 0)
		f.run()
		time.Sleep(time.Second)
		j := newJoiningNode(t, f)
		results := make(chan error, 2)
		for i, node := range []string{"n3", "n4"} {
			at := f.nodes[f.nodeIDs()[i]].controller
			req := j.request(t, node)
			go func() {
				_, err := at.HandleJoin(context.Background(), req)
				results <- err
			}()
		}
		first, second := <-results, <-results
		if first != nil {
			first, second = second, first
		}
		if first != nil || errorCode(second) != "token_used" {
			t.Errorf("outcomes %v and %v", first, second)
		}
	})
}

func TestNodeCertificateIsRenewedBeforeItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 0)
		old := f.issueCertificate("n2", time.Minute)
		f.nodes["n2"].certificate = old
		f.run()
		time.Sleep(39 * time.Second)
		if f.nodes["n2"].cert() != old {
			t.Error("renewed with more than a third of its time left")
		}
		f.withLock(func() { f.nodes["n2"].partitioned = true })
		time.Sleep(10 * time.Second)
		f.withLock(func() { f.nodes["n2"].partitioned = false })
		time.Sleep(time.Minute) // wait until the failed certificate renewal is retried
		fresh := f.nodes["n2"].cert()
		if fresh == old || time.Until(fresh.Leaf.NotAfter) < ca.NodeTTL-2*time.Minute {
			t.Errorf("certificate until %v, now %v", fresh.Leaf.NotAfter, time.Now())
		}
	})
}

// A member may forward a start request that the starting node has signed, but cannot forge one.
func TestForwardedNodeRegistrationMustBeSignedByTheRegisteringNode(t *testing.T) {
	f := newFakeCluster(t, 3, 0)
	f.run()
	start := registerStartRequest{
		Start:        command.StartNode{ID: "n3", Addr: "moved.bank.example:8082", Level: 1, DiskID: "disk-n3", Boot: "boot-2"},
		EarlierBoots: []string{"boot-n3"},
	}
	signed := func(by string, r registerStartRequest) registerStartRequest {
		r, err := r.sign(f.nodes[by].cert())
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	changed, foreign := signed("n3", start), signed("n3", start)
	changed.Proof.Request = bytes.Replace(changed.Proof.Request, []byte("moved"), []byte("stole"), 1)
	foreign.Proof.Certificate = f.nodes["n2"].cert().Leaf.Raw
	forged := map[string]registerStartRequest{
		"no proof":                        start,
		"signed by the forwarder":         signed("n2", start),
		"modified after signing":          changed,
		"the certificate of another node": foreign,
	}
	for name, r := range forged {
		if err := f.nodes["n2"].Call(t.Context(), "n1", callRegisterStart, r, new(emptyMessage)); errorCode(err) != "wrong_node" {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The follower n2 forwards n3's correctly signed request to the leader.
	if err := f.nodes["n3"].Call(t.Context(), "n2", callRegisterStart, signed("n3", start), new(emptyMessage)); err != nil {
		t.Error(err)
	}
	if n, _ := f.nodes["n1"].state.View().Node("n3"); n.Addr != start.Start.Addr {
		t.Errorf("n3 is at %s", n.Addr)
	}
}

func TestNodeWithDiskRestoredFromOldBackupIsRejectedAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 1)
		f.mustApply(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n3": f.lastIndex()}})
		n, checkpoint := f.nodes["n3"], f.lastIndex()
		d := nodeSpec("n3")
		n.startCommandOverride = &command.StartNode{ID: "n3", Addr: d.Addr, Level: 1, DiskID: d.DiskID, Boot: "boot-2", RaftIndex: 1}
		n.earlierBootIDs = []string{"boot-0"}
		f.run()
		time.Sleep(5 * time.Second)
		if n.agent.Lease().Held() {
			t.Error("a start that is not registered got a lease")
		}
		f.elect("")
		go func() {
			time.Sleep(5 * time.Second)
			f.elect("n1")
		}()
		if err := n.agent.Register(t.Context()); errorCode(err) != "disk_rolled_back" {
			t.Errorf("start with an old disk: %v", err)
		}
		n.stop()
		n.startCommandOverride.RaftIndex = checkpoint
		n.run()
		if err := n.agent.Register(t.Context()); errorCode(err) != "disk_rolled_back" {
			t.Errorf("start with a disk that has no record of the latest start: %v", err)
		}
		n.stop()
		n.earlierBootIDs = []string{"boot-0", d.Boot}
		n.run()
		if err := n.agent.Register(t.Context()); err != nil {
			t.Errorf("start: %v", err)
		}
		time.Sleep(time.Second)
		if !n.agent.Lease().Held() {
			t.Error("no lease after the registration")
		}
	})
}

func parseLeaf(t *testing.T, chain []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(chain)
	if block == nil {
		t.Fatal("no certificate")
	}
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return leaf
}
