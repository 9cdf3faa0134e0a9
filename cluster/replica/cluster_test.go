package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const tenant = bulkhead.TenantID("acme")

// testCluster is a set of Stores on the real disk, connected by loopback sockets.
type testCluster struct {
	t            testing.TB
	nodes        []*testNode
	mu           sync.Mutex     // guards store, ln and down of each node
	epoch        bulkhead.Epoch // epoch of the latest failover
	lastRecordID uint64         // ID of the latest record written
}

// testNode is one node of a testCluster. It can be stopped and restarted on the same directory.
type testNode struct {
	cluster  *testCluster
	id       string
	dir      string
	store    *Store
	ln       net.Listener
	tasks    sync.WaitGroup
	cancel   context.CancelFunc
	onFence  func(bulkhead.Epoch) // called by StoreConfig.Fence with the new epoch
	faults   *faultDisk
	down     bool
	maxBytes int64 // StoreConfig.MaxBytes at the next start
}

func newTestCluster(t testing.TB, n int) *testCluster {
	tc := &testCluster{t: t}
	for i := range n {
		tc.nodes = append(tc.nodes, &testNode{cluster: tc, id: fmt.Sprintf("n%d", i), dir: t.TempDir(), down: true, faults: &faultDisk{FS: Disk()}})
	}
	for _, n := range tc.nodes {
		n.start()
	}
	t.Cleanup(func() {
		for _, n := range tc.nodes {
			n.stop()
		}
	})
	return tc
}

func (n *testNode) journalDir() string {
	return filepath.Join(n.dir, "tenants", string(tenant), "data", "journal")
}

func (tc *testCluster) addr(node string) string {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	for _, to := range tc.nodes {
		if to.id == node && !to.down {
			return to.ln.Addr().String()
		}
	}
	return ""
}

func (n *testNode) start() {
	n.cluster.t.Helper()
	store, err := OpenStore(StoreConfig{
		Node: n.id, MetaDir: filepath.Join(n.dir, "replica"), MinFree: -1, MaxBytes: n.maxBytes, FS: n.faults,
		Dir: func(bulkhead.TenantID) string { return n.journalDir() },
		Open: func(ctx context.Context, node string) (net.Conn, error) {
			addr := n.cluster.addr(node)
			if addr == "" {
				return nil, errors.New("unreachable")
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
		Fence: func(_ context.Context, _ bulkhead.TenantID, e bulkhead.Epoch) (bool, error) {
			if n.onFence != nil {
				n.onFence(e)
			}
			return false, nil
		},
	})
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cluster.mu.Lock()
	n.store, n.ln = store, ln
	n.cancel, n.down = cancel, false
	n.cluster.mu.Unlock()
	n.tasks.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			n.tasks.Go(func() { store.HandleStream(ctx, "peer", c) })
		}
	})
}

func (n *testNode) stop() {
	if n.down {
		return
	}
	n.cluster.mu.Lock()
	n.down = true
	n.cluster.mu.Unlock()
	n.cancel()
	n.ln.Close()
	n.tasks.Wait()
	if err := n.store.Close(); err != nil {
		n.cluster.t.Errorf("close store of %s: %v", n.id, err)
	}
}

func (tc *testCluster) voters() (all []command.Replica) {
	for _, n := range tc.nodes {
		all = append(all, command.Replica{Node: n.id, DiskID: n.store.DiskID()})
	}
	return all
}

// testOwner is a fake worker together with the Store.Replicate call that serves it.
type testOwner struct {
	node     *testNode
	writer   *journalWriter
	sock     *chunkSocket
	acks     chan uint64
	ackedSeq uint64
	done     chan struct{} // closed when Replicate returns
	err      error         // result of Replicate
	once     sync.Once
}

// startOwner fails the tenant over to node i in a new epoch and starts a fake worker there.
func (tc *testCluster) startOwner(i int, cfg OwnerConfig) (*testOwner, error) {
	tc.epoch++
	n := tc.nodes[i]
	if cfg.Voters == nil {
		cfg.Voters = tc.voters()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := n.store.Failover(ctx, FailoverRequest{Tenant: tenant, Epoch: tc.epoch, Voters: cfg.Voters}); err != nil {
		return nil, err
	}
	here, there := net.Pipe()
	o := &testOwner{node: n, sock: newChunkSocket(here), acks: make(chan uint64, 1<<16), done: make(chan struct{})}
	dir, err := Disk().OpenDir(n.journalDir(), true)
	if err != nil {
		return nil, err
	}
	o.writer, err = openJournalWriter(dir, tc.epoch, 64<<10, func(p control.JournalChunk) { o.sock.queue <- p })
	if err != nil {
		return nil, err
	}
	cfg.Tenant, cfg.Epoch = tenant, tc.epoch
	cfg.WorkerConn = there
	go func() {
		defer close(o.done)
		o.err = n.store.Replicate(context.Background(), cfg)
	}()
	go func() {
		defer close(o.acks)
		for {
			seq, err := control.ReadAck(here)
			if err != nil {
				return
			}
			o.acks <- seq
		}
	}()
	n.onFence = func(e bulkhead.Epoch) {
		if e > o.writer.epoch {
			o.close()
		}
	}
	tc.t.Cleanup(o.close)
	return o, o.write(1, 0)
}

func (o *testOwner) close() {
	o.once.Do(func() {
		o.sock.Close()
		<-o.done
		o.writer.Close()
	})
}

// write appends a batch of n records, syncs, and waits for the quorum.
func (o *testOwner) write(n, padding int) error {
	var ids []uint64
	for range n {
		o.node.cluster.lastRecordID++
		ids = append(ids, o.node.cluster.lastRecordID)
	}
	if err := o.writer.write(ids, padding); err != nil {
		return err
	}
	if err := o.writer.sync(); err != nil {
		return err
	}
	return o.waitForAck(o.writer.journal.head.Seq)
}

// waitForAck waits until a quorum has acknowledged record seq.
func (o *testOwner) waitForAck(seq uint64) error {
	timeout := time.After(time.Minute)
	for o.ackedSeq < seq {
		select {
		case s, ok := <-o.acks:
			if !ok {
				return errors.New("the replication socket ended")
			}
			o.ackedSeq = s
		case <-timeout:
			return fmt.Errorf("record %d is not acknowledged", seq)
		}
	}
	return nil
}

// waitForCatchUp waits until the peer has acknowledged every record and counts toward the quorum.
func (o *testOwner) waitForCatchUp(node string) error {
	return o.waitForPeer(node, func(p PeerStatus) bool { return p.Connected && p.Counted && p.Acked == o.writer.journal.head.Seq })
}

// waitForDisconnect waits until the replicating node has noticed that the peer is unreachable.
func (o *testOwner) waitForDisconnect(node string) error {
	return o.waitForPeer(node, func(p PeerStatus) bool { return !p.Connected })
}

// waitForPeer waits until the status that the replicating node reports for the peer satisfies the condition.
func (o *testOwner) waitForPeer(node string, condition func(PeerStatus) bool) error {
	err := testbed.WaitFor(time.Minute, "the expected status of "+node, func() bool {
		status, _ := o.node.store.Status(tenant)
		return slices.ContainsFunc(status.Peers, func(p PeerStatus) bool { return p.Replica.Node == node && condition(p) })
	})
	if err != nil {
		status, _ := o.node.store.Status(tenant)
		return fmt.Errorf("%w: %+v", err, status)
	}
	return nil
}

// reportsError reports whether the status of a replica on this node has the given error.
func (n *testNode) reportsError(target error) bool {
	return slices.ContainsFunc(n.store.LocalStatuses(), func(s LocalStatus) bool { return errors.Is(s.Err, target) })
}

// waitForError waits until the status of a replica on this node has the given error.
func (n *testNode) waitForError(target error) {
	n.cluster.t.Helper()
	testbed.Eventually(n.cluster.t, fmt.Sprintf("%s to report %q", n.id, target), func() bool { return n.reportsError(target) })
}

// writeSeveralSegments writes more than maxRecentChunkBytes, which fills several segments, so that
// a lagging peer must be served from disk. Under -short it writes fewer and larger records.
func (o *testOwner) writeSeveralSegments(t testing.TB) {
	t.Helper()
	groups, minPadding := 300, 0
	if testing.Short() {
		groups, minPadding = 50, 6000
	}
	for i := range groups {
		must(t, o.write(1+i%3, minPadding+i*13%2500))
	}
}

// requireSameSegments fails the test unless the given nodes have identical segment files.
func (tc *testCluster) requireSameSegments(of ...int) {
	tc.t.Helper()
	var want map[string]string
	for _, i := range of {
		have := map[string]string{}
		names, err := filepath.Glob(filepath.Join(tc.nodes[i].journalDir(), "*.seg"))
		if err != nil || len(names) == 0 {
			tc.t.Fatalf("segments of node %d: %v %v", i, names, err)
		}
		for _, name := range names {
			b, err := os.ReadFile(name)
			if err != nil {
				tc.t.Fatal(err)
			}
			have[filepath.Base(name)] = string(b)
		}
		if want == nil {
			want = have
		}
		if len(have) != len(want) {
			tc.t.Errorf("node %d has %d segments, node %d has %d", i, len(have), of[0], len(want))
		}
		for name, b := range have {
			if want[name] != b {
				tc.t.Errorf("segment %s differs on node %d", name, i)
			}
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestFailoverKeepsRecordsAndFencesOldWriter(t *testing.T) {
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	o.writeSeveralSegments(t)
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	tc.requireSameSegments(0, 1, 2)
	head := o.writer.journal.head
	o2, err := tc.startOwner(1, OwnerConfig{}) // fences the worker on n0
	must(t, err)
	<-o.done
	if !errors.Is(o.err, ErrFenced) {
		t.Errorf("the old owner ended with %v", o.err)
	}
	if o2.writer.journal.head.Seq != head.Seq+1 {
		t.Errorf("the new owner continued after record %d, want %d", o2.writer.journal.head.Seq-1, head.Seq)
	}
	must(t, o2.waitForCatchUp("n0"))
	must(t, o2.waitForCatchUp("n2"))
	tc.requireSameSegments(0, 1, 2)
}

// A failover with a stale epoch returns the highest epoch that any replica has accepted, including the local
// replica. A retry above that epoch finds all records.
func TestFailoverWithStaleEpochReportsHighestEpochKnownToReplicas(t *testing.T) {
	t.Parallel() // waits for the quorum timeout
	tc := newTestCluster(t, 3)
	tc.epoch = 29
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	for range 20 {
		must(t, o.write(2, 500))
	}
	head := o.writer.journal.head.Seq
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	for i := range tc.nodes { // as after restoring an older Raft snapshot, which resets the epoch
		_, err := tc.nodes[i].store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 10, Voters: tc.voters()})
		if got := PromisedEpoch(err); got != 30 || !errors.Is(err, ErrFenced) {
			t.Errorf("node %d: promised %d, %v", i, got, err)
		}
	}
	wiped := tc.nodes[1] // a node with a wiped disk learns the latest epoch only from its peers
	wiped.stop()
	must(t, os.RemoveAll(wiped.dir))
	wiped.start()
	_, err = wiped.store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 11, Voters: tc.voters()})
	if got := PromisedEpoch(err); got != 30 {
		t.Errorf("wiped node: promised %d, %v", got, err)
	}
	pos, err := wiped.store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 31, Voters: tc.voters()})
	if err != nil || pos.Seq != head {
		t.Errorf("took over record %d of %d: %v", pos.Seq, head, err)
	}
	_, err = wiped.store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 31, Voters: tc.voters()})
	if got := PromisedEpoch(err); got != 31 { // a failover fails if it reuses an epoch
		t.Errorf("again: promised %d, %v", got, err)
	}
	tc.nodes[2].stop()
	tc.nodes[0].stop()
	_, err = wiped.store.Failover(t.Context(), FailoverRequest{Tenant: tenant, Epoch: 40, Voters: tc.voters()})
	if got := PromisedEpoch(err); got != 0 || !errors.Is(err, ErrNoQuorum) {
		t.Errorf("alone: promised %d, %v", got, err)
	}
}

func TestLaggingReplicaCatchesUp(t *testing.T) {
	t.Parallel() // waits for the quorum timeout
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.write(2, 100))
	must(t, o.waitForCatchUp("n2"))
	voters := tc.voters()
	tc.nodes[2].stop()
	o.writeSeveralSegments(t)
	tc.nodes[2].start()
	must(t, o.waitForCatchUp("n2"))
	tc.requireSameSegments(0, 2)
	tc.nodes[1].stop()
	must(t, o.write(1, 0)) // a quorum is now impossible without n2
	o.close()
	tc.nodes[0].stop()
	if _, err := tc.startOwner(2, OwnerConfig{Voters: voters}); !errors.Is(err, ErrNoQuorum) {
		t.Errorf("failover without a quorum: %v", err)
	}
	var e *bulkhead.Error
	if !errors.As(err, &e) && err != nil {
		t.Errorf("not a *bulkhead.Error: %v", err)
	}
}
