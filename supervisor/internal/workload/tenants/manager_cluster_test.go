package tenants

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// fakeReplication implements Replication and records its calls.
type fakeReplication struct {
	unreplicated bool // makes Replicated return false

	mu          sync.Mutex
	calls       []string
	failoverErr error
	// Returns the highest epoch (fencing number) that another replica has promised; may be nil.
	highestEpochSeenByReplicas func() bulkhead.Epoch
	replicateErrors            chan error // makes Replicate return an error
}

func newFakeReplication() *fakeReplication {
	return &fakeReplication{replicateErrors: make(chan error, 1)}
}

func (c *fakeReplication) record(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, fmt.Sprintf(format, args...))
}

func (c *fakeReplication) Replicated(bulkhead.TenantID) bool { return !c.unreplicated }

func (c *fakeReplication) Failover(_ context.Context, id bulkhead.TenantID, e bulkhead.Epoch) error {
	c.record("failover %s %d", id, e)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.highestEpochSeenByReplicas != nil {
		if promised := c.highestEpochSeenByReplicas(); promised >= e {
			return fmt.Errorf("failover: %w", &EpochSupersededError{Promised: promised, Err: errors.New("fenced")})
		}
	}
	return c.failoverErr
}

func (c *fakeReplication) Replicate(ctx context.Context, id bulkhead.TenantID, e bulkhead.Epoch, workerConn net.Conn) error {
	c.record("replicate %s %d", id, e)
	read := make(chan struct{})
	go func() {
		defer close(read)
		for {
			p, _, err := control.ReadChunk(workerConn, nil)
			if err != nil {
				return
			}
			c.record("chunk %s", p.Data)
			control.WriteAck(workerConn, 42)
		}
	}()
	defer func() { workerConn.Close(); <-read }()
	select {
	case <-read:
		return nil
	case err := <-c.replicateErrors:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *fakeReplication) Forget(id bulkhead.TenantID, e bulkhead.Epoch) error {
	c.record("forget %s %d", id, e)
	return nil
}

func (c *fakeReplication) recordedCalls() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.calls)
}

// newTwoNodeFixture returns the manager of node n1 in a cluster with the nodes n1 and n2.
func newTwoNodeFixture(t *testing.T, c *fakeReplication) *managerFixture {
	t.Helper()
	n := newManagerFixture(t, Config{Replication: c})
	n.spawner.setMode("replicated")
	n.propose(&command.CreateJoinToken{ID: "t", Key: make([]byte, 32), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
	n.propose(&command.JoinNode{Token: "t", Node: testMember("n2")})
	n.Sync()
	return n
}

func testMember(id string) command.Node {
	return command.Node{ID: id, Addr: id + ".example:8082", Version: "v1", Level: 1, DiskID: "r-" + id, Boot: "b-" + id, Starts: 1}
}

// assign moves acme from one node to another.
func (n *managerFixture) assign(from, to string) {
	n.Helper()
	n.propose(&command.Assign{Moves: []command.Move{{Tenant: "acme", From: from, To: to}}})
	n.Sync()
}

// requireUnavailable fails the test unless a request for acme is refused with the given code.
func (n *managerFixture) requireUnavailable(code string) {
	n.Helper()
	ctx, cancel := context.WithTimeout(n.Context(), testTimeout)
	defer cancel()
	handle, err := n.Acquire(ctx, "acme")
	var e *bulkhead.Error
	if !errors.As(err, &e) || string(e.Code) != code || e.Kind != bulkhead.Unavailable {
		n.Fatalf("%v, %v, want %s", handle, err, code)
	}
}

func TestStartingWorkerTakesOverJournalAndReplicatesItWithNewEpoch(t *testing.T) {
	c := newFakeReplication()
	n := newTwoNodeFixture(t, c)
	l := n.acquire()
	if got := n.mustGet(l, "/chunk"); got != "42 <nil>" {
		t.Errorf("acknowledged: %s", got)
	}
	want := []string{"failover acme 1", "replicate acme 1", "chunk sealed"}
	if got := c.recordedCalls(); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	l.Release()
	if err := n.Release(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	if s := n.waitForState(Hibernating); s.LastError != "" || s.Counts.Crashes != 0 {
		t.Errorf("a clean end: %+v", s)
	}
	n.requireUnavailable("tenant_moving")
}

func TestWorkerExitsWhenFencedOrReplicationStops(t *testing.T) {
	c := newFakeReplication()
	n := newTwoNodeFixture(t, c)
	l := n.acquire()
	c.replicateErrors <- errors.New("epoch 2 has begun")
	n.waitForExit(l)
	l.Release()
	n.waitForCrashes(1)
	l = n.acquire()
	go n.get(l, "/stop-replicating")
	n.waitForExit(l)
}

// waitForCrashes waits until acme's worker has crashed the given number of times. A crash is counted
// a little after the process has exited.
func (n *managerFixture) waitForCrashes(times uint64) {
	n.Helper()
	r, err := n.entry("acme")
	if err != nil {
		n.Fatal(err)
	}
	deadline := time.After(testTimeout)
	for {
		_, _, changed := r.lifecycle.current()
		s := r.lifecycle.status()
		if s.Counts.Crashes == times {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			n.Fatalf("%+v, want %d crashes", s, times)
		}
	}
}

func TestWorkerDoesNotStartIfTakingOverTheReplicatedJournalFails(t *testing.T) {
	c := newFakeReplication()
	c.failoverErr = errors.New("no quorum of replicas")
	n := newTwoNodeFixture(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if l, err := n.Acquire(ctx, "acme"); err == nil {
		t.Fatalf("%v", l)
	}
	if got := c.recordedCalls(); len(got) == 0 || slices.Contains(got, "replicate acme 1") {
		t.Errorf("%q", got)
	}
}

func TestWorkerIsKilledWhenTenantMovesAwayAndRestartedWhenItMovesBack(t *testing.T) {
	c := newFakeReplication()
	n := newTwoNodeFixture(t, c)
	l := n.acquire()
	n.assign("n1", "n2")
	n.waitForExit(l)
	l.Release()
	n.waitForState(Hibernating)
	n.requireUnavailable("tenant_moved")
	if err := n.Recover(); err != nil {
		t.Fatal(err)
	}
	// The worker is not restarted here, because the tenant's new node commits the remaining receipts.
	n.waitForState(Hibernating)
	if !n.hasUncommittedUsageMarker() {
		t.Error("the marker was removed although no receipts were committed")
	}
	// The other node runs the tenant and then fails.
	n.propose(&command.BeginEpoch{Tenant: "acme", Node: "n2", PublicKey: make([]byte, 32)})
	n.assign("n2", "")
	n.requireUnavailable("tenant_moved")
	n.assign("", "n1")
	if s := n.waitForState(Serving); s.Epoch != 3 {
		t.Errorf("woken with epoch %d", s.Epoch)
	}
}

func TestRecoveryStartsWorkerOfTenantThatLastRanOnAnotherNode(t *testing.T) {
	c := newFakeReplication()
	n := newTwoNodeFixture(t, c)
	n.assign("n1", "n2")
	n.propose(&command.BeginEpoch{Tenant: "acme", Node: "n2", PublicKey: make([]byte, 32)})
	n.propose(&command.Assign{Moves: []command.Move{{Tenant: "acme", From: "n2", To: "n1"}}})
	n.openManager(Config{Replication: c}) // another manager, as after a restart
	if err := n.Recover(); err != nil {
		t.Fatal(err)
	}
	n.waitForState(Serving)
}

func TestFencingReturnsOnlyAfterOutdatedWorkerProcessHasExited(t *testing.T) {
	n := newTwoNodeFixture(t, newFakeReplication())
	if err := n.Fence(t.Context(), "acme", 9); err != nil {
		t.Fatal(err)
	}
	l := n.acquire()
	if err := n.Fence(t.Context(), "acme", l.Epoch()); err != nil {
		t.Fatal(err)
	}
	n.waitForState(Serving)
	if err := n.Fence(t.Context(), "acme", l.Epoch()+1); err != nil {
		t.Fatal(err)
	}
	select {
	case <-l.Done():
	default:
		t.Error("the old process is still running")
	}
}

func TestRequestsAreRefusedAfterLeaseLossUntilNodeRegainsItsLease(t *testing.T) {
	n := newTwoNodeFixture(t, newFakeReplication())
	l := n.acquire()
	n.KillAll()
	select {
	case <-l.Done():
	default:
		t.Error("the worker is still running")
	}
	l.Release()
	n.requireUnavailable("no_lease")
	n.Sync()
	n.requireUnavailable("no_lease")
	if err := n.Resume(); err != nil {
		t.Fatal(err)
	}
	n.waitForState(Serving) // the killed worker restarts, because its journal may hold uncommitted receipts
}

func TestWorkerReadsNodeLeaseDeadlineFromSharedMemory(t *testing.T) {
	page := newLeasePage(t)
	n := newManagerFixture(t, Config{Page: page})
	page.SetDeadline(77)
	l := n.acquire()
	if got := n.mustGet(l, "/lease"); got != "77" {
		t.Errorf("%s, want 77", got)
	}
	page.SetDeadline(78)
	if got := n.mustGet(l, "/lease"); got != "78" {
		t.Errorf("%s, want 78", got)
	}
}
