package member

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

func TestInitCreatesOneMemberClusterAndIsIdempotent(t *testing.T) {
	s := newStoppedNode(t, "n1")
	if _, err := Open(s.Config.DataDir); !errors.Is(err, ErrNotMember) {
		t.Fatalf("a directory that is not there: %v", err)
	}
	id := s.mustInit(t)
	checkPrivateFiles(t, s)
	i, err := Open(s.Config.DataDir)
	requireNoError(t, err)
	if i.ClusterID != id || i.NodeID != "n1" || i.Peers["n1"] != "127.0.0.1:1" || i.Certificate().Leaf.NotAfter.Before(time.Now()) {
		t.Errorf("%+v", i.membership)
	}
	key, err := os.ReadFile(s.Config.Cluster.KeyFile)
	requireNoError(t, err)
	if again, err := s.Init(t.Context()); err != nil || again != id {
		t.Errorf("a second time: %v", err)
	}
	if again, err := os.ReadFile(s.Config.Cluster.KeyFile); err != nil || !bytes.Equal(again, key) {
		t.Errorf("the cluster key has changed: %v", err)
	}
	s.withRaft(t, func(n *cluster.Node) {
		c, _ := n.State().View().Cluster()
		nodes := n.State().View().Nodes()
		if c.ID != id || len(nodes) != 1 || nodes[0].ID != "n1" || nodes[0].DiskID == "" || nodes[0].Level != state.Level() {
			t.Errorf("%s, %+v", c.ID, nodes)
		}
		if bytes.Contains(c.CAKey, []byte("PRIVATE")) {
			t.Error("the authority's key is not sealed")
		}
		box, err := seal.New("test", bytes.Repeat([]byte("another "), 4))
		requireNoError(t, err)
		if _, err := OpenCA(box, c); err == nil || !strings.Contains(err.Error(), "is this the cluster's key?") {
			t.Errorf("opened with another key: %v", err)
		}
	})
}

func TestInitAfterSingleNodeRunKeepsClusterAndTenants(t *testing.T) {
	s := newStoppedNode(t, "n1")
	singleNode := s
	singleNode.Config.Cluster.Advertise = ""
	key, err := s.loadClusterKey(true)
	requireNoError(t, err)
	box, err := seal.New(s.Config.Cluster.Name, key)
	requireNoError(t, err)
	requireNoError(t, PrepareDataDir(s.Config.DataDir))
	id, err := singleNode.Bootstrap(t.Context(), box)
	requireNoError(t, err)
	s.withRaft(t, func(n *cluster.Node) { createTenant(t, n) })

	if again := s.mustInit(t); again != id {
		t.Errorf("Init returned cluster %s, want %s", again, id)
	}
	s.withRaft(t, func(n *cluster.Node) {
		if _, ok := n.State().View().Tenant("bank"); !ok {
			t.Error("the tenant is gone")
		}
	})
}

// Each case deletes the files that a crash at some point of Init would have left unwritten.
func TestInitRepeatedAfterCrashDoesNotCreateASecondCluster(t *testing.T) {
	s := newStoppedNode(t, "n1")
	id := s.mustInit(t)
	for _, lost := range [][]string{{membershipFile}, {membershipFile, rootCertsFile}, {membershipFile, rootCertsFile, nodeKeyAndCertFile}, nil} {
		for _, name := range lost {
			requireNoError(t, os.Remove(s.memberFile(name)))
		}
		if lost == nil {
			requireNoError(t, os.RemoveAll(memberDir(s.Config.DataDir)))
		}
		if _, err := Open(s.Config.DataDir); !errors.Is(err, ErrNotMember) {
			t.Errorf("without %v: %v", lost, err)
		}
		if again := s.mustInit(t); again != id {
			t.Errorf("without %v: cluster %s, was %s", lost, again, id)
		}
		checkPrivateFiles(t, s)
	}
	s.withRaft(t, func(n *cluster.Node) {
		if nodes := n.State().View().Nodes(); len(nodes) != 1 {
			t.Errorf("%+v", nodes)
		}
	})
}

// Corrupt membership files must cause an error. A node that treated them as missing would create a second cluster.
func TestCorruptClusterMembershipFilesAreAnErrorAndNotTreatedAsMissing(t *testing.T) {
	s := newStoppedNode(t, "n1")
	s.mustInit(t)
	for _, name := range []string{membershipFile, rootCertsFile, nodeKeyAndCertFile} {
		good, err := os.ReadFile(s.memberFile(name))
		requireNoError(t, err)
		for _, bad := range [][]byte{nil, good[:len(good)/2], []byte("{}"), []byte("-----BEGIN X-----")} {
			requireNoError(t, os.WriteFile(s.memberFile(name), bad, 0o600))
			if i, err := Open(s.Config.DataDir); err == nil || errors.Is(err, ErrNotMember) {
				t.Errorf("%s is %q: %+v, %v", name, bad, i, err)
			}
			if _, err := s.Init(t.Context()); err == nil {
				t.Errorf("%s is %q: a new membership took its place", name, bad)
			}
		}
		requireNoError(t, os.Remove(s.memberFile(name)))
		if name != membershipFile {
			if _, err := Open(s.Config.DataDir); err == nil || errors.Is(err, ErrNotMember) {
				t.Errorf("without %s: %v", name, err)
			}
		}
		requireNoError(t, os.WriteFile(s.memberFile(name), good, 0o600))
	}
	if _, err := Open(s.Config.DataDir); err != nil {
		t.Error(err)
	}
}

func TestInitFailsIfAddressIsMissingOrKeyFileIsNotPrivateOrNodeIsRunning(t *testing.T) {
	unreachable := newStoppedNode(t, "n1")
	unreachable.Config.Cluster.Advertise = ""
	if _, err := unreachable.Init(t.Context()); err == nil || !strings.Contains(err.Error(), "cluster.advertise") {
		t.Errorf("without an advertised address: %v", err)
	}
	open := newStoppedNode(t, "n1")
	requireNoError(t, os.WriteFile(open.Config.Cluster.KeyFile, []byte(randomKey()), 0o644))
	if _, err := open.Init(t.Context()); err == nil || !strings.Contains(err.Error(), "0644") {
		t.Errorf("a key that others can read: %v", err)
	}
	running := newStoppedNode(t, "n1")
	requireNoError(t, PrepareDataDir(running.Config.DataDir))
	running.withRaft(t, func(*cluster.Node) {
		if _, err := running.Init(t.Context()); err == nil {
			t.Error("Init succeeded while the node was running")
		}
	})
}

func TestRenewInstallsValidCertificateAndRejectsInvalidOnes(t *testing.T) {
	s := newStoppedNode(t, "n1")
	s.mustInit(t)
	i, err := Open(s.Config.DataDir)
	requireNoError(t, err)
	was := i.Certificate().Leaf.SerialNumber
	root := openCertificateAuthority(t, s)
	key, err := ca.NewKey()
	requireNoError(t, err)
	csr, err := ca.NewCSR(key)
	requireNoError(t, err)
	chain, err := root.Sign(csr, "n1", ca.NodeTTL)
	requireNoError(t, err)
	other, err := ca.NewKey()
	requireNoError(t, err)
	if err := i.Renew(chain, other); err == nil {
		t.Error("accepted a certificate for a different key")
	}
	if err := i.Renew([]byte("none"), key); err == nil {
		t.Error("accepted a malformed certificate")
	}
	again, err := Open(s.Config.DataDir)
	requireNoError(t, err)
	if again.Certificate().Leaf.SerialNumber.Cmp(was) != 0 || i.Certificate().Leaf.SerialNumber.Cmp(was) != 0 {
		t.Error("a rejected certificate is in use")
	}
	requireNoError(t, i.Renew(chain, key))
	if again, err = Open(s.Config.DataDir); err != nil {
		t.Fatal(err)
	}
	now := i.Certificate().Leaf
	if now.SerialNumber.Cmp(was) == 0 || !now.Equal(again.Certificate().Leaf) || !key.Equal(again.Certificate().PrivateKey) {
		t.Error("the new certificate is not in use")
	}
	checkPrivateFiles(t, s)
}

func openCertificateAuthority(t testing.TB, s Setup) (root *ca.CA) {
	t.Helper()
	key, err := s.loadClusterKey(false)
	requireNoError(t, err)
	box, err := seal.New(s.Config.Cluster.Name, key)
	requireNoError(t, err)
	s.withRaft(t, func(n *cluster.Node) {
		c, _ := n.State().View().Cluster()
		root, err = OpenCA(box, c)
		requireNoError(t, err)
	})
	return root
}

func TestQuorumRecoveryFailsUnlessLocalNodeIsAMemberAndListedAsVoter(t *testing.T) {
	s := newStoppedNode(t, "n1")
	if err := s.Recover([]string{"n1"}); !errors.Is(err, ErrNotMember) {
		t.Errorf("no member: %v", err)
	}
	s.mustInit(t)
	if err := s.Recover([]string{"n2"}); err == nil {
		t.Error("accepted a voter list without the local node")
	}
	requireNoError(t, s.Recover([]string{"n1=h:1"}))
	s.withRaft(t, func(n *cluster.Node) {
		if m, err := n.Members(); err != nil || len(m) != 1 || m[0].ID != "n1" {
			t.Errorf("%+v, %v", m, err)
		}
	})
}
