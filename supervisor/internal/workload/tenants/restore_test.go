package tenants

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// saveSnapshot returns a function that restores the current state.
func (n *managerFixture) saveSnapshot() (restore func()) {
	n.Helper()
	var file bytes.Buffer
	if _, err := n.cluster.st.View().WriteTo(&file); err != nil {
		n.Fatal(err)
	}
	return func() {
		n.Helper()
		n.cluster.mu.Lock()
		defer n.cluster.mu.Unlock()
		if err := n.cluster.st.Restore(bytes.NewReader(file.Bytes())); err != nil {
			n.Fatal(err)
		}
	}
}

func TestWorkerStartPicksEpochHigherThanAnyThatReplicasHaveSeen(t *testing.T) {
	c := newFakeReplication()
	promised := []bulkhead.Epoch{41, 44, 44}
	c.highestEpochSeenByReplicas = func() bulkhead.Epoch {
		p := promised[0]
		promised = promised[min(1, len(promised)-1):]
		return p
	}
	n := newTwoNodeFixture(t, c)
	if l := n.acquire(); l.Epoch() != 45 {
		t.Errorf("serves in epoch %d", l.Epoch())
	}
	if got, want := c.recordedCalls()[:3], []string{"failover acme 1", "failover acme 42", "failover acme 45"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestWorkerStartFailsIfReplicasKeepReportingHigherEpochs(t *testing.T) {
	c := newFakeReplication()
	last := bulkhead.Epoch(100)
	c.highestEpochSeenByReplicas = func() bulkhead.Epoch { last += 10; return last }
	n := newTwoNodeFixture(t, c)
	n.waitForState(Hibernating)
	r, err := n.entry("acme")
	if err != nil {
		t.Fatal(err)
	}
	r.lifecycle.wake()
	if s := n.waitForState(BackingOff); !strings.Contains(s.LastError, "is promised") {
		t.Errorf("LastError is %q", s.LastError)
	}
	if tries := len(c.recordedCalls()); tries != maxJournalTakeoverAttempts {
		t.Errorf("%d epochs were begun", tries)
	}
}

// After an older snapshot is restored, the worker is restarted. Its epoch (fencing number) must exceed all
// earlier ones, although the restored state no longer records them.
func TestRestoringOlderSnapshotRestartsRunningWorker(t *testing.T) {
	for _, singleNode := range []bool{true, false} {
		var n *managerFixture
		if singleNode {
			n = newManagerFixture(t, Config{})
		} else {
			n = newTwoNodeFixture(t, newFakeReplication())
		}
		restore := n.saveSnapshot()
		l := n.acquire()
		n.spawner.lastProcess().Kill()
		n.waitForExit(l)
		n.waitForCrashes(1)
		l = n.acquire()
		if l.Epoch() != 2 {
			t.Fatalf("epoch %d", l.Epoch())
		}
		restore()
		n.propose(&command.SetSuspended{Tenant: "acme"}) // advance the index beyond its value before the restore
		n.propose(&command.SetSuspended{Tenant: "acme"})
		n.Sync()
		n.waitForExit(l)
		if s := n.waitForState(Serving); s.Epoch != 3 {
			t.Errorf("single node %t: continues in epoch %d", singleNode, s.Epoch)
		}
	}
}

// After an older snapshot is restored, the ledger lacks usage receipts that are in the tenant's journal, so a
// stopped worker must start and send them again.
func TestRestoringOlderSnapshotStartsWorkerOfIdleTenant(t *testing.T) {
	n := newManagerFixture(t, Config{})
	restore := n.saveSnapshot()
	n.acquire().Release()
	n.propose(&command.SetSuspended{Tenant: "acme", Suspended: true})
	n.Sync()
	n.waitForState(Suspended)
	if n.hasUncommittedUsageMarker() {
		t.Fatal("not all receipts were committed")
	}
	restore()
	n.Sync()
	n.waitForState(Serving)
	if !n.hasUncommittedUsageMarker() {
		t.Error("the uncommitted marker is missing")
	}
}

// A follower that lags behind receives a snapshot, which is not a restore of an older state.
func TestInstallingUpToDateRaftSnapshotDoesNotRestartWorker(t *testing.T) {
	n := newManagerFixture(t, Config{})
	l := n.acquire()
	n.saveSnapshot()() // restores a snapshot with the current index
	n.Sync()
	select {
	case <-l.Done():
		t.Error("the worker was replaced")
	default:
	}
	if n.cluster.st.View().RestoreCount() != 0 {
		t.Error("counts as an older state")
	}
}
