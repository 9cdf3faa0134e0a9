package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/hashicorp/raft"
)

// loopbackStream is a Stream over TCP on the loopback interface.
type loopbackStream struct {
	net.Listener
	addrsByNode map[string]string
}

func (l loopbackStream) DialNode(id string, timeout time.Duration) (net.Conn, error) {
	addr, ok := l.addrsByNode[id]
	if !ok {
		return nil, fmt.Errorf("no node %q", id)
	}
	return net.DialTimeout("tcp", addr, timeout)
}

// listen returns one loopback Stream per node ID. Each can dial all the others.
func listen(t *testing.T, ids ...string) []loopbackStream {
	t.Helper()
	peers := map[string]string{}
	var out []loopbackStream
	for _, id := range ids {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		peers[id] = l.Addr().String()
		out = append(out, loopbackStream{l, peers})
	}
	return out
}

func (n *Node) crash(t *testing.T) {
	t.Helper()
	if err := n.Abort(); err != nil {
		t.Fatal(err)
	}
}

func TestSingleVoterCommitsWithNetworkTransport(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir(), Stream: listen(t, "n1")[0]})
	propose(t, n, createAcmeTenant())
	if tenant, ok := n.State().View().Tenant("acme"); !ok || tenant.Slot != 0 {
		t.Errorf("tenant: %+v, %v", tenant, ok)
	}
}

// One of three nodes restarts without a quorum. It cannot commit new commands, but it must apply those that
// were committed before, especially revocations.
func TestRestartWithoutQuorumAppliesCommittedEntries(t *testing.T) {
	t.Parallel()
	ids := []string{"n1", "n2", "n3"}
	var nodes []*Node
	dir := t.TempDir()
	for i, s := range listen(t, ids...) {
		n, err := start(Config{NodeID: ids[i], Dir: filepath.Join(dir, ids[i]), Stream: s, FailStop: failTestOnStop(t)}, ids)
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	leader := waitLeader(t, nodes)
	propose(t, leader, createAcmeTenant())
	propose(t, leader, initCluster("c1"))
	last := proposeUntilSnapshotTaken(t, leader)
	propose(t, leader, createKey("k1", 1))
	propose(t, leader, &command.RevokeKey{ID: "k1"})
	for range 10 {
		last = propose(t, leader, beginEpoch()).(bulkhead.Epoch)
	}
	for _, n := range nodes {
		n.crash(t)
	}
	cfg := leader.configWithStream(listen(t, leader.cfg.NodeID)[0])
	cfg.ProposeTimeout = 500 * time.Millisecond
	survivor, err := start(cfg, ids)
	if err != nil {
		t.Fatal(err)
	}
	defer survivor.crash(t)
	awaitEpoch(t, survivor, last-1) // a commit index is persisted only with the following write
	wantRevoked(t, survivor.State(), "k1")
	_, err = survivor.Propose(testContext(t), beginEpoch())
	var e *bulkhead.Error
	if !errors.As(err, &e) || e.Kind != bulkhead.Unavailable {
		t.Errorf("a command without a quorum: %v, want unavailable", err)
	}
}

func (n *Node) configWithStream(s Stream) Config {
	c := n.cfg
	c.Stream = s
	return c
}

func beginEpoch() *command.BeginEpoch {
	return &command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32)}
}

func waitLeader(t *testing.T, nodes []*Node) *Node {
	t.Helper()
	select {
	case <-nodes[0].raft.LeaderCh():
		return nodes[0]
	case <-nodes[1].raft.LeaderCh():
		return nodes[1]
	case <-nodes[2].raft.LeaderCh():
		return nodes[2]
	case <-testContext(t).Done():
		t.Fatal("no leader")
		return nil
	}
}

// proposeUntilSnapshotTaken proposes commands until the node has automatically taken the snapshot that
// contains its configuration. Each command increments a tenant's epoch, and it returns the last value.
func proposeUntilSnapshotTaken(t *testing.T, n *Node) (last bulkhead.Epoch) {
	t.Helper()
	if _, ok := n.State().View().Cluster(); !ok {
		propose(t, n, initCluster("c1"))
	}
	for ctx := testContext(t); ctx.Err() == nil; {
		last = propose(t, n, beginEpoch()).(bulkhead.Epoch)
		if metas, err := n.disk.snapshots.List(); err == nil && len(metas) > 0 {
			return last
		}
	}
	t.Fatal("no snapshot after the first configuration")
	return 0
}

func awaitEpoch(t *testing.T, n *Node, want bulkhead.Epoch) {
	t.Helper()
	changed, stop := n.Watch()
	defer stop()
	ctx := testContext(t)
	for {
		if tenant, _ := n.State().View().Tenant("acme"); tenant.Epoch >= want {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			tenant, _ := n.State().View().Tenant("acme")
			t.Fatalf("without a quorum, the node reached epoch %d of %d", tenant.Epoch, want)
		}
	}
}

// Regression test: raft v1.8.0 ignores a configuration entry that it restores as committed, so a node without
// a snapshot would never become the leader again.
func TestRestartWithoutSnapshotKeepsVoters(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	propose(t, n, createAcmeTenant())
	propose(t, n, createKey("k1", 1))
	propose(t, n, &command.RevokeKey{ID: "k1"})
	n.crash(t)
	if err := os.RemoveAll(filepath.Join(n.cfg.Dir, "snapshots")); err != nil {
		t.Fatal(err)
	}
	n = openNode(t, n.cfg)
	wantRevoked(t, n.State(), "k1")
}

// skippableCommandBit is the bit of a command number that allows builds to skip the command if they do not support it.
const skippableCommandBit = 0x80

// Regression test: raft v1.8.0 hangs at startup if it has to restore more than 128 batches of committed entries.
func TestRestartWithManyUnsnapshottedEntriesDoesNotHang(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 36,000 commands")
	}
	n := openNode(t, Config{Dir: t.TempDir(), SnapshotThreshold: 1 << 30})
	propose(t, n, createAcmeTenant())
	proposeUntilSnapshotTaken(t, n)
	ignorable := []byte{skippableCommandBit | 99, 1, 0, 0}
	copy(ignorable[2:], []byte{0, byte(len(`{"id":"x","at_ms":1}`))})
	ignorable = append(ignorable, `{"id":"x","at_ms":1}`...)
	var last raft.ApplyFuture
	for range 36_000 {
		last = n.raft.Apply(ignorable, time.Minute)
	}
	if err := last.Error(); err != nil {
		t.Fatal(err)
	}
	want := n.State().Index()
	n.crash(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	done := make(chan *Node, 1)
	go func() {
		m, err := Open(ctx, n.cfg)
		if err != nil {
			t.Error(err)
		}
		done <- m
	}()
	select {
	case n = <-done:
	case <-ctx.Done():
		t.Fatal("the start hangs")
	}
	if n == nil {
		return
	}
	defer n.crash(t)
	if got := n.State().Index(); got < want {
		t.Errorf("state at %d after the restart, it was at %d", got, want)
	}
}
