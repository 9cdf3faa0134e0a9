package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// corruptOldestSegment flips a bit in the oldest segment of a running node. Normal operation does
// not read that segment again.
func (tc *testCluster) corruptOldestSegment(node int) {
	names := tc.nodes[node].segments(tc.t)
	if len(names) < 2 {
		tc.t.Fatal("the replica needs at least two segments")
	}
	editFile(tc.t, names[0], func(b []byte) { b[segment.SectorSize+30] ^= 4 })
}

// newReplicatedJournal returns three nodes that all store the same journal of several segments.
func newReplicatedJournal(t *testing.T) (*testCluster, *testOwner) {
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	o.writeSeveralSegments(t)
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	return tc, o
}

func TestDamageFoundByScrubIsRepairedWithoutRestart(t *testing.T) {
	tc, o := newReplicatedJournal(t)
	n := tc.nodes[2]
	tc.corruptOldestSegment(2)
	if err := n.store.Scrub(t.Context(), tenant); !errors.Is(err, ErrDamaged) {
		t.Fatalf("scrub of a damaged replica: %v", err)
	}
	must(t, o.write(1, 100))
	must(t, o.waitForCatchUp("n2"))
	tc.requireSameSegments(0, 2)
	if err := n.store.Scrub(t.Context(), tenant); err != nil {
		t.Errorf("scrub of the repaired replica: %v", err)
	}
}

// If the node that runs the tenant has a damaged replica, it stops replicating, so that the next failover
// repairs the replica from the peers. It keeps running while too few peers are healthy, because that failover
// could not succeed.
func TestOwnerWithDamagedReplicaStepsDownOncePeersAreHealthy(t *testing.T) {
	tc, o := newReplicatedJournal(t)
	tc.nodes[2].stop()
	must(t, o.waitForDisconnect("n2"))
	tc.corruptOldestSegment(0)
	if err := tc.nodes[0].store.Scrub(t.Context(), tenant); !errors.Is(err, ErrDamaged) {
		t.Fatalf("scrub of the owner's replica: %v", err)
	}
	for range 20 {
		must(t, o.write(1, 100))
	}
	tc.nodes[2].start()
	select {
	case <-o.done:
	case <-time.After(time.Minute):
		t.Fatal("the owner keeps running although both peers are healthy")
	}
	if !errors.Is(o.err, ErrDamaged) {
		t.Errorf("Replicate returned %v", o.err)
	}
	o, err := tc.startOwner(0, OwnerConfig{})
	must(t, err)
	must(t, o.waitForCatchUp("n1"))
	tc.requireSameSegments(0, 1)
	if err := tc.nodes[0].store.Scrub(t.Context(), tenant); err != nil {
		t.Errorf("scrub of the repaired replica: %v", err)
	}
}

// The node that runs the tenant finds the damage when it reads the old segment to send it to a learner.
func TestOwnerStepsDownWhenItReadsDamagedSegmentForLaggingPeer(t *testing.T) {
	tc := newTestCluster(t, 4)
	voters := tc.voters()[:3]
	updates := make(chan Replicas, 1)
	o, err := tc.startOwner(0, OwnerConfig{Voters: voters, Updates: updates})
	must(t, err)
	o.writeSeveralSegments(t)
	must(t, o.waitForCatchUp("n1"))
	must(t, o.waitForCatchUp("n2"))
	tc.corruptOldestSegment(0)
	updates <- Replicas{Voters: voters, Learners: tc.voters()[3:]}
	select {
	case <-o.done:
	case <-time.After(time.Minute):
		t.Fatal("the owner keeps running although it cannot send its journal to the learner")
	}
	if !errors.Is(o.err, ErrDamaged) {
		t.Errorf("Replicate returned %v", o.err)
	}
}

func TestScrubberRunsAtStartAndEveryInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		none := t.TempDir() + "/none"
		k := &Store{
			fs:       Disk(),
			cfg:      StoreConfig{Dir: func(bulkhead.TenantID) string { return none }},
			replicas: map[bulkhead.TenantID]*tenantReplica{},
		}
		rounds := 0
		ctx, stop := context.WithTimeout(t.Context(), 150*time.Minute)
		defer stop()
		k.RunScrubber(ctx, time.Hour, func() []bulkhead.TenantID {
			rounds++
			return []bulkhead.TenantID{tenant}
		})
		if rounds != 3 {
			t.Errorf("%d rounds in two hours and a half, want one at once and one an hour", rounds)
		}
	})
}
