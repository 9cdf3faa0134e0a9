package member

import (
	"bytes"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func errorCode(err error) string {
	var e *bulkhead.Error
	if errors.As(err, &e) {
		return string(e.Code)
	}
	return ""
}

// unusedAddr returns a local address on which no server listens.
func unusedAddr(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	defer l.Close()
	return l.Addr().String()
}

func TestJoinStoresCredentialsAndConsumesToken(t *testing.T) {
	f := startFoundingNode(t)
	s := newStoppedNode(t, "n2")
	token := f.newJoinToken(f.addr)
	requireNoError(t, s.join(t, token))
	checkPrivateFiles(t, s)
	i, err := Open(s.Config.DataDir)
	requireNoError(t, err)
	if i.ClusterID != f.id || i.NodeID != "n2" || i.Peers["n1"] != f.addr || len(i.Peers) != 2 {
		t.Errorf("%+v", i.membership)
	}
	if _, err := i.Certificate().Leaf.Verify(x509.VerifyOptions{Roots: i.Roots(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
		t.Errorf("the certificate is not signed by the trusted root: %v", err)
	}
	theirs, err := f.loadClusterKey(false)
	requireNoError(t, err)
	ours, err := s.loadClusterKey(false)
	if err != nil || !bytes.Equal(ours, theirs) {
		t.Errorf("the cluster keys differ: %v", err)
	}
	if b, err := os.ReadFile(filepath.Join(s.Config.DataDir, "admin.token")); err != nil || strings.TrimSpace(string(b)) != adminToken {
		t.Errorf("admin token %q, %v", b, err)
	}
	if n, ok := f.raft.State().View().Node("n2"); !ok || n.Version != "v1" || n.DiskID == "" || n.Incarnation != 1 {
		t.Errorf("%+v", n)
	}

	if err := s.join(t, f.newJoinToken(f.addr)); err == nil || !strings.Contains(err.Error(), f.id) {
		t.Errorf("a member joined again: %v", err)
	}
	late := newStoppedNode(t, "n3")
	if err := late.join(t, token); errorCode(err) != "token_used" {
		t.Errorf("second use of the token: %v", err)
	}
	checkNotJoined(t, late)
	requireNoError(t, late.join(t, f.newJoinToken(f.addr))) // the rejected attempt does not block a later one
}

// checkNotJoined fails the test if the node has stored a membership, a cluster key or an admin token.
func checkNotJoined(t testing.TB, s Setup) {
	t.Helper()
	if _, err := Open(s.Config.DataDir); !errors.Is(err, ErrNotMember) {
		t.Errorf("%s is a member: %v", s.Config.NodeID, err)
	}
	if !isMissing(s.Config.Cluster.KeyFile) || !isMissing(filepath.Join(s.Config.DataDir, "admin.token")) {
		t.Error("a secret was stored by a join that was refused")
	}
}

func TestJoinTriesAddressesUntilOneAccepts(t *testing.T) {
	f := startFoundingNode(t)
	other := startFoundingNode(t)
	requireNoError(t, newStoppedNode(t, "n2").join(t, f.newJoinToken(unusedAddr(t), other.addr, f.addr)))
	requireNoError(t, newStoppedNode(t, "n3").join(t, f.newJoinToken(unusedAddr(t)), unusedAddr(t), f.addr))
	if len(other.raft.State().View().Nodes()) != 1 || len(f.raft.State().View().Nodes()) != 3 {
		t.Error("a node joined the wrong cluster")
	}
	lonely := newStoppedNode(t, "n4")
	if err := lonely.join(t, f.newJoinToken()); err == nil || !strings.Contains(err.Error(), "--peer") {
		t.Errorf("without any address: %v", err)
	}
	if err := lonely.join(t, f.newJoinToken(unusedAddr(t))); err == nil || errorCode(err) != "" {
		t.Errorf("with an unreachable address: %v", err)
	}
	checkNotJoined(t, lonely)
}

func TestJoinTokenWorksOnlyForTheClusterThatIssuedIt(t *testing.T) {
	f, other := startFoundingNode(t), startFoundingNode(t)
	s := newStoppedNode(t, "n2")
	token := f.newJoinToken(other.addr)
	err := s.join(t, token)
	if err == nil {
		t.Fatal("joined a cluster that the token does not pin")
	}
	checkNotJoined(t, s)
	if len(other.raft.State().View().Nodes()) != 1 {
		t.Error("the other cluster admitted the node")
	}
	requireNoError(t, s.join(t, token, f.addr))

	forged := newStoppedNode(t, "n3")
	parts := strings.SplitN(f.newJoinToken(f.addr), ".", 4)
	secret := strings.SplitN(other.newJoinToken(), ".", 4)
	parts[3] = secret[3] + parts[3][len(strings.SplitN(parts[3], ".", 2)[0]):] // substitute the secret of another token
	if err := forged.join(t, strings.Join(parts, ".")); errorCode(err) != "token_unknown" {
		t.Errorf("a token with a wrong secret: %v", err)
	}
	if err := forged.join(t, "bh1.none"); err == nil {
		t.Error("accepted a malformed token")
	}
	checkNotJoined(t, forged)
}

// A key file that cannot be used must not consume the token.
func TestJoinAcceptsOnlyMatchingExistingClusterKey(t *testing.T) {
	f := startFoundingNode(t)
	key, err := os.ReadFile(f.Config.Cluster.KeyFile)
	requireNoError(t, err)
	same := newStoppedNode(t, "n2")
	requireNoError(t, os.WriteFile(same.Config.Cluster.KeyFile, key, 0o600))
	requireNoError(t, same.join(t, f.newJoinToken(f.addr)))

	wrong, theirs := newStoppedNode(t, "n3"), randomKey()
	requireNoError(t, os.WriteFile(wrong.Config.Cluster.KeyFile, []byte(theirs), 0o600))
	if err := wrong.join(t, f.newJoinToken(f.addr)); err == nil || !strings.Contains(err.Error(), "is not the cluster's") {
		t.Errorf("another key: %v", err)
	}
	if _, err := Open(wrong.Config.DataDir); !errors.Is(err, ErrNotMember) {
		t.Errorf("it is a member: %v", err)
	}
	if b, err := os.ReadFile(wrong.Config.Cluster.KeyFile); err != nil || string(b) != theirs {
		t.Errorf("the operator's key was replaced: %v", err)
	}

	token := f.newJoinToken(f.addr)
	for name, spoil := range map[string]func(s *Setup){
		"no key":         func(s *Setup) { requireNoError(t, os.WriteFile(s.Config.Cluster.KeyFile, []byte("short"), 0o600)) },
		"others read it": func(s *Setup) { requireNoError(t, os.WriteFile(s.Config.Cluster.KeyFile, key, 0o644)) },
		"no credential": func(s *Setup) {
			s.Config.Cluster.KeyFile, s.Config.Cluster.KeyCredential = "", "cluster-key"
			t.Setenv("CREDENTIALS_DIRECTORY", t.TempDir())
		},
	} {
		s := newStoppedNode(t, "n4")
		spoil(&s)
		if err := s.join(t, token); err == nil || !strings.Contains(err.Error(), "before this node joins") {
			t.Errorf("%s: %v", name, err)
		}
	}
	requireNoError(t, newStoppedNode(t, "n4").join(t, token)) // the token is still valid
}

func TestJoinRejectsNodeWithExistingDataWithoutConsumingToken(t *testing.T) {
	f := startFoundingNode(t)
	token := f.newJoinToken(f.addr)
	own := newStoppedNode(t, "n2")
	requireNoError(t, PrepareDataDir(own.Config.DataDir))
	requireNoError(t, os.MkdirAll(RaftDir(own.Config.DataDir), 0o700))
	if err := own.join(t, token); err == nil || !strings.Contains(err.Error(), "empty data directory") {
		t.Errorf("with a state: %v", err)
	}
	member := newStoppedNode(t, "n2")
	member.mustInit(t)
	if err := member.join(t, token); err == nil || !strings.Contains(err.Error(), "belongs to node n2 of cluster") {
		t.Errorf("as a member of another: %v", err)
	}
	unreachable := newStoppedNode(t, "n2")
	unreachable.Config.Cluster.Advertise = ""
	if err := unreachable.join(t, token); err == nil || !strings.Contains(err.Error(), "cluster.advertise") {
		t.Errorf("without an advertised address: %v", err)
	}
	requireNoError(t, newStoppedNode(t, "n2").join(t, token))
}

// The cluster never admits the same disk twice. After the node has been removed, it can join again
// under the same ID with an empty data directory.
func TestNodeWhoseJoinWasInterruptedMustBeRemovedAndWipedBeforeRejoining(t *testing.T) {
	f := startFoundingNode(t)
	s := newStoppedNode(t, "n2")
	requireNoError(t, s.join(t, f.newJoinToken(f.addr)))
	requireNoError(t, os.Remove(s.memberFile(membershipFile)))
	if _, err := Open(s.Config.DataDir); !errors.Is(err, ErrNotMember) {
		t.Fatalf("a member without its last file: %v", err)
	}
	if err := s.join(t, f.newJoinToken(f.addr)); errorCode(err) != "node_exists" {
		t.Errorf("again: %v", err)
	}
	f.removeMember("n2")
	if err := s.join(t, f.newJoinToken(f.addr)); errorCode(err) != "disk_id_in_use" {
		t.Errorf("with the old disk: %v", err)
	}
	requireNoError(t, os.RemoveAll(s.Config.DataDir)) // the key file remains and still matches
	requireNoError(t, s.join(t, f.newJoinToken(f.addr)))
	if n, ok := f.raft.State().View().Node("n2"); !ok || n.Incarnation != 2 {
		t.Errorf("%+v", n)
	}
	checkPrivateFiles(t, s)
}
