package member

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/controller"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// testTimeout makes a test fail instead of hanging.
const testTimeout = time.Minute

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newStoppedNode returns the Setup of a node whose data directory and key file do not exist yet.
func newStoppedNode(t testing.TB, id string) Setup {
	t.Helper()
	dir := t.TempDir()
	cfg := configs.Defaults()
	cfg.NodeID, cfg.DataDir = id, filepath.Join(dir, "data")
	cfg.Cluster = configs.Cluster{Name: "test", Advertise: "127.0.0.1:1", KeyFile: filepath.Join(dir, "key")}
	return Setup{Config: cfg, Version: "v1"}
}

func (s Setup) mustInit(t testing.TB) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	id, err := s.Init(ctx)
	requireNoError(t, err)
	return id
}

func (s Setup) join(t testing.TB, token string, addrs ...string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	return s.Join(ctx, token, addrs)
}

func (s Setup) memberFile(name string) string {
	return filepath.Join(memberDir(s.Config.DataDir), name)
}

// withRaft opens the stopped node's Raft log without a network, calls f and closes the log.
func (s Setup) withRaft(t testing.TB, f func(*cluster.Node)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	n, err := cluster.Open(ctx, cluster.Config{NodeID: s.Config.NodeID, Dir: RaftDir(s.Config.DataDir), FailStop: func(err error) { t.Error(err) }})
	requireNoError(t, err)
	defer func() { requireNoError(t, n.Close()) }()
	f(n)
}

// createTenant creates the tenant "bank".
func createTenant(t testing.TB, n *cluster.Node) {
	t.Helper()
	_, err := n.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{{
		Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: "bank"},
		Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"},
	}}})
	requireNoError(t, err)
}

// foundingNode is the first node of a cluster. It runs just enough components to accept joins.
type foundingNode struct {
	testing.TB
	Setup
	id   string
	addr string
	raft *cluster.Node
	box  *seal.Box
}

const adminToken = "bha_token"

func startFoundingNode(t testing.TB) *foundingNode {
	t.Helper()
	s := newStoppedNode(t, "n1")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	s.Config.Cluster.Advertise = l.Addr().String()
	f := &foundingNode{TB: t, Setup: s, id: s.mustInit(t), addr: l.Addr().String()}
	f.run(l)
	return f
}

func (f *foundingNode) run(l net.Listener) {
	f.Helper()
	i, err := Open(f.Config.DataDir)
	requireNoError(f, err)
	tr, err := transport.New(transport.Config{
		ClusterID: i.ClusterID, NodeID: i.NodeID, Identity: i.Certificate, Roots: i.Roots,
		Member:  func(string) error { return nil },
		Resolve: func(node string) (string, bool) { a, ok := i.Peers[node]; return a, ok }, Listener: l,
	})
	requireNoError(f, err)
	running := make(chan struct{})
	go func() {
		defer close(running)
		tr.Run(context.Background())
	}()
	f.Cleanup(func() { tr.Close(); <-running })
	f.raft, err = cluster.Open(f.Context(), cluster.Config{
		NodeID: i.NodeID, Dir: RaftDir(f.Config.DataDir), Stream: tr.Raft(), FailStop: func(err error) { f.Error(err) },
	})
	requireNoError(f, err)
	f.Cleanup(func() { requireNoError(f, f.raft.Close()) })
	key, err := f.loadClusterKey(false)
	requireNoError(f, err)
	f.box, err = seal.New(f.Config.Cluster.Name, key)
	requireNoError(f, err)
	st, err := controller.New(controller.Config{
		Node: i.NodeID, Raft: f.raft, Peers: tr,
		CA:         func(c state.Cluster) (*ca.CA, error) { return OpenCA(f.box, c) },
		ClusterKey: f.keySource(false).Load,
		AdminToken: func() (string, error) { return adminToken, nil },
	})
	requireNoError(f, err)
	tr.HandleJoin(st.HandleJoin)
}

// newJoinToken returns a single-use join token that lists the given addresses.
func (f *foundingNode) newJoinToken(addrs ...string) string {
	f.Helper()
	c, ok := f.raft.State().View().Cluster()
	if !ok {
		f.Fatal("no cluster")
	}
	root, err := OpenCA(f.box, c)
	requireNoError(f, err)
	t, err := ca.NewToken(root.SPKI(), addrs...)
	requireNoError(f, err)
	ctx, cancel := context.WithTimeout(f.Context(), testTimeout)
	defer cancel()
	for { // retry until the node has been elected
		_, err = f.raft.Propose(ctx, &command.CreateJoinToken{ID: t.ID, Key: t.Key(), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	requireNoError(f, err)
	return t.Encode()
}

func (f *foundingNode) removeMember(id string) {
	f.Helper()
	_, err := f.raft.Propose(f.Context(), &command.RemoveNode{ID: id})
	requireNoError(f, err)
}

// checkPrivateFiles fails the test if other users can access the membership files or the cluster key.
func checkPrivateFiles(t testing.TB, s Setup) {
	t.Helper()
	seen := 0
	requireNoError(t, filepath.WalkDir(memberDir(s.Config.DataDir), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		seen++
		st, err := d.Info()
		want := fs.FileMode(0o600)
		if d.IsDir() {
			want = 0o700
		}
		if err != nil || st.Mode().Perm() != want {
			t.Errorf("%s: mode %v, want %v, %v", path, st.Mode().Perm(), want, err)
		}
		return nil
	}))
	if seen != 4 {
		t.Errorf("%d entries, want the directory and three files", seen)
	}
	for _, path := range []string{s.Config.Cluster.KeyFile, s.Config.DataDir} {
		if st, err := os.Stat(path); err != nil || st.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s: %v, %v", path, st, err)
		}
	}
}

func randomKey() string {
	key := make([]byte, seal.KeySize)
	rand.Read(key)
	return hex.EncodeToString(key) + "\n"
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
