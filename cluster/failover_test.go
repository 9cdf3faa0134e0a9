package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// testCluster is a cluster of three voters that communicate over loopback TCP.
type testCluster struct {
	ids         []string
	mu          sync.Mutex
	nodes       map[string]*Node
	addrsByNode map[string]string
	cfgs        map[string]Config
}

func newTestCluster(t *testing.T) *testCluster {
	t.Helper()
	tr := &testCluster{ids: []string{"n1", "n2", "n3"}, nodes: map[string]*Node{}, cfgs: map[string]Config{}}
	dir := t.TempDir()
	for i, s := range listen(t, tr.ids...) {
		tr.addrsByNode = s.addrsByNode
		tr.cfgs[tr.ids[i]] = Config{
			NodeID: tr.ids[i], Dir: filepath.Join(dir, tr.ids[i]), FailStop: failTestOnStop(t), Forward: tr.forward,
			StallTimeout: 20 * time.Second, // tolerate a heavily loaded test machine
		}
		tr.start(t, tr.ids[i], s)
	}
	t.Cleanup(func() {
		for _, id := range tr.ids {
			if n := tr.node(id); n != nil {
				n.crash(t)
			}
		}
	})
	return tr
}

func (tr *testCluster) start(t *testing.T, id string, s loopbackStream) {
	t.Helper()
	cfg := tr.cfgs[id]
	cfg.Stream = s
	n, err := start(cfg, tr.ids)
	if err != nil {
		t.Fatal(err)
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.nodes[id] = n
}

func (tr *testCluster) node(id string) *Node {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.nodes[id]
}

func (tr *testCluster) crash(t *testing.T, id string) {
	t.Helper()
	n := tr.node(id)
	tr.mu.Lock()
	delete(tr.nodes, id)
	tr.mu.Unlock()
	n.crash(t)
}

func (tr *testCluster) restart(t *testing.T, id string) {
	t.Helper()
	tr.mu.Lock()
	addr := tr.addrsByNode[id]
	tr.mu.Unlock()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	tr.start(t, id, loopbackStream{l, tr.addrsByNode})
}

func (tr *testCluster) forward(ctx context.Context, leader string, raw []byte) (ForwardResult, error) {
	n := tr.node(leader)
	if n == nil {
		return ForwardResult{}, bulkhead.NewError(bulkhead.CodeNodeUnreachable, "The node cannot be reached.")
	}
	return n.HandleForward(ctx, raw)
}

// waitForLeader waits for and returns a leader whose ID differs from other.
func (tr *testCluster) waitForLeader(t *testing.T, other string) *Node {
	t.Helper()
	ctx := testContext(t)
	for ctx.Err() == nil {
		for _, id := range tr.ids {
			if n := tr.node(id); n != nil && id != other {
				if _, self := n.Leader(); self {
					return n
				}
			}
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatal("no leader")
	return nil
}

// writeLoad proposes commands from several goroutines and records their outcomes.
type writeLoad struct {
	mu                  sync.Mutex
	acksByEpoch         map[bulkhead.Epoch]int
	unknownOutcomeCount int
	maxLatency          time.Duration
	running             sync.WaitGroup
}

func (w *writeLoad) write(ctx context.Context, n *Node) {
	for ctx.Err() == nil {
		began := time.Now()
		r, err := n.Propose(ctx, beginEpoch())
		var unknownErr *UnknownOutcomeError
		for ctx.Err() == nil && errors.As(err, &unknownErr) {
			r, err = n.ProposeID(ctx, unknownErr.ID, beginEpoch())
		}
		w.record(r, err, time.Since(began))
	}
}

func (w *writeLoad) record(r any, err error, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case err == nil:
		w.acksByEpoch[r.(bulkhead.Epoch)]++
		w.maxLatency = max(w.maxLatency, took)
	case errors.Is(err, ErrUnknownOutcome):
		w.unknownOutcomeCount++
	}
}

// Leaders are killed while followers forward proposals. Every acknowledged command must be applied exactly
// once on every node.
func TestAcknowledgedCommandsSurviveLeaderKills(t *testing.T) {
	t.Parallel()
	rounds := 3
	if testing.Short() {
		rounds = 1
	}
	tr := newTestCluster(t)
	propose(t, tr.waitForLeader(t, ""), createAcmeTenant())
	propose(t, tr.waitForLeader(t, ""), initCluster("c1"))
	for round := range rounds {
		w := &writeLoad{acksByEpoch: map[bulkhead.Epoch]int{}}
		ctx, cancel := context.WithCancel(testContext(t))
		old := tr.waitForLeader(t, "")
		for _, id := range tr.ids {
			if n := tr.node(id); n != old {
				w.running.Go(func() { w.write(ctx, n) })
			}
		}
		w.waitForAcks(t, 20)
		before := w.ackedCount()
		began := time.Now()
		tr.crash(t, old.cfg.NodeID)
		next := tr.waitForLeader(t, old.cfg.NodeID)
		elected := time.Since(began)
		w.waitForAcks(t, before+20)
		cancel()
		w.running.Wait()
		t.Logf("round %d: next leader after %s, slowest acknowledged proposal %s, %d acknowledged, %d unknown",
			round, elected.Round(time.Millisecond), w.maxLatency.Round(time.Millisecond), w.ackedCount(), w.unknownOutcomeCount)
		w.checkAppliedOnce(t, next)
		tr.restart(t, old.cfg.NodeID)
		tr.wantEqualStates(t)
	}
}

func (w *writeLoad) ackedCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acksByEpoch)
}

// waitForAcks waits until at least count commands have been acknowledged.
func (w *writeLoad) waitForAcks(t *testing.T, count int) {
	t.Helper()
	for ctx := testContext(t); w.ackedCount() < count; time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatalf("%d acknowledged, want %d", w.ackedCount(), count)
		}
	}
}

// checkAppliedOnce verifies that the leader n has applied each acknowledged command exactly once.
func (w *writeLoad) checkAppliedOnce(t *testing.T, n *Node) {
	t.Helper()
	if err := n.Barrier(testContext(t)); err != nil {
		t.Fatal(err)
	}
	tenant, _ := n.State().View().Tenant("acme")
	lowest := bulkhead.Epoch(1 << 62)
	for e, times := range w.acksByEpoch {
		lowest = min(lowest, e)
		if times != 1 || e > tenant.Epoch {
			t.Errorf("epoch %d was acknowledged %d times, the state is at %d", e, times, tenant.Epoch)
		}
	}
	applied := int(tenant.Epoch-lowest) + 1
	if applied < len(w.acksByEpoch) || applied > len(w.acksByEpoch)+w.unknownOutcomeCount {
		t.Errorf("%d acknowledged, %d unknown, %d applied", len(w.acksByEpoch), w.unknownOutcomeCount, applied)
	}
}

// wantEqualStates waits until all three nodes have the same state.
func (tr *testCluster) wantEqualStates(t *testing.T) {
	t.Helper()
	var cause string
	for ctx := testContext(t); ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		sums := map[[32]byte]string{}
		for _, id := range tr.ids {
			sum, err := tr.node(id).State().View().Sum()
			if err != nil {
				t.Fatal(err)
			}
			sums[sum] += fmt.Sprintf("%s@%d ", id, tr.node(id).State().Index())
		}
		if len(sums) == 1 {
			return
		}
		cause = fmt.Sprint(sums)
	}
	t.Fatalf("states differ: %s", cause)
}

func TestLeadershipTransferKeepsClusterWritable(t *testing.T) {
	t.Parallel()
	tr := newTestCluster(t)
	propose(t, tr.waitForLeader(t, ""), createAcmeTenant())
	propose(t, tr.waitForLeader(t, ""), initCluster("c1"))
	for range 5 {
		old := tr.waitForLeader(t, "")
		for len(old.leadershipCandidates()) < 2 { // wait until both followers have responded
			time.Sleep(time.Millisecond)
		}
		began := time.Now()
		if err := old.TransferLeadership(testContext(t)); err != nil {
			t.Fatal(err)
		}
		next := tr.waitForLeader(t, old.cfg.NodeID)
		propose(t, old, beginEpoch())
		t.Logf("%s to %s, next proposal through the old leader completed after %s",
			old.cfg.NodeID, next.cfg.NodeID, time.Since(began).Round(time.Microsecond))
	}
	if changes := tr.waitForLeader(t, "").Status().LeaderChanges; changes < 5 {
		t.Errorf("%d leader changes counted, there were 5", changes)
	}
	tr.wantEqualStates(t)
}
