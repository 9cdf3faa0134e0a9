package controller

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
)

// leaseTimeout is the time after a node's last renewal at which the leader considers its lease expired.
const leaseTimeout = lease.TTL + lease.Margin

func TestTenantsAreSpreadEvenlyAndNotMovedNeedlessly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(time.Second + time.Millisecond)
		if got := f.tenantsPerNode(); got["n1"] != 4 || got["n2"] != 4 || got["n3"] != 4 {
			t.Fatalf("assigned %v", got)
		}
		for _, id := range f.state.View().Tenants() {
			if tenant, _ := f.state.View().Tenant(id); len(tenant.Voters) != 3 {
				t.Errorf("%s has the voters %v", id, tenant.Voters)
			}
		}
		checkpoint := f.now()
		time.Sleep(time.Minute)
		if moves := f.tenantMovesSince(checkpoint); len(moves) > 0 {
			t.Errorf("moved without need: %v", moves)
		}
	})
}

func TestTenantsLeaveDeadNodeOnlyAfterItsLeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10*time.Second + 50*time.Millisecond)
		died := f.now()
		f.nodes["n3"].crash()
		time.Sleep(10 * time.Second)
		moves := f.tenantMovesSince(died)
		if len(moves) != 4 {
			t.Fatalf("%d moves, want those of the dead node's 4 tenants: %v", len(moves), moves)
		}
		for _, m := range moves {
			// When the node died, its last lease renewal was up to half a second old, so its lease expires that
			// much sooner.
			delay := m.at - died
			if m.From != "n3" || delay < leaseTimeout-lease.RenewInterval || delay > leaseTimeout+200*time.Millisecond {
				t.Errorf("%s moved from %s %v after the crash", m.Tenant, m.From, delay)
			}
		}
		if got := f.tenantsPerNode(); got["n1"] != 6 || got["n2"] != 6 {
			t.Errorf("assigned %v", got)
		}
		f.withLock(func() { f.nodes["n3"].down = false })
		f.nodes["n3"].run()
		back := f.now()
		time.Sleep(5 * time.Minute)
		if moves := f.tenantMovesSince(back); len(moves) > 0 {
			t.Errorf("moved when the node came back: %v", moves)
		}
	})
}

// fakeCluster.checkAndRecordTenantMoves fails the test if a tenant moves while its node still holds a lease.
func TestPartitionedNodeKillsItsWorkersBeforeItsTenantsMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		f.withLock(func() { f.nodes["n2"].partitioned = true })
		time.Sleep(10 * time.Second)
		if n := f.nodes["n2"]; n.snapshot().workerKillCount != 1 || n.agent.Lease().Held() {
			t.Errorf("%d kills, held %v", n.snapshot().workerKillCount, n.agent.Lease().Held())
		}
		if got := f.tenantsPerNode(); got["n2"] != 0 {
			t.Errorf("assigned %v", got)
		}
		f.withLock(func() { f.nodes["n2"].partitioned = false })
		time.Sleep(time.Second)
		if !f.nodes["n2"].agent.Lease().Held() {
			t.Error("no lease one second after the partition healed")
		}
	})
}

func TestNewLeaderWaitsAFullLeasePeriodBeforeFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		died := f.now()
		f.nodes["n1"].crash()
		f.elect("")
		time.Sleep(time.Second)
		f.elect("n2")
		elected := f.now()
		time.Sleep(10 * time.Second)
		moves := f.tenantMovesSince(died)
		if len(moves) != 4 {
			t.Fatalf("%d moves, want 4: %v", len(moves), moves)
		}
		for _, m := range moves {
			delay := m.at - elected
			if m.From != "n1" || delay < leaseTimeout || delay > leaseTimeout+300*time.Millisecond {
				t.Errorf("%s moved from %s %v after the election", m.Tenant, m.From, delay)
			}
		}
		for _, id := range []string{"n2", "n3"} {
			if n := f.nodes[id]; n.snapshot().workerKillCount > 0 || !n.agent.Lease().Held() {
				t.Errorf("%s: %d kills, held %v; a leader change must not cost a lease", id, n.snapshot().workerKillCount, n.agent.Lease().Held())
			}
		}
	})
}

func TestTenantsMoveImmediatelyAfterCleanShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		f.nodes["n3"].stop()
		ended := f.now()
		f.withLock(func() { f.nodes["n3"].down = true })
		time.Sleep(10 * time.Second)
		moves := f.tenantMovesSince(ended)
		if len(moves) != 4 || moves[3].at-ended > 300*time.Millisecond {
			t.Errorf("moves after a clean shutdown at %v: %v", ended, moves)
		}
	})
}

// A suspended leader has missed renewals through no fault of the nodes. It must not fail them over,
// even if one node renews slightly earlier than another afterward.
func TestLeaderDoesNotFailOverTenantsAfterItsOwnProcessWasPaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		f.nodes["n3"].stop() // restart n3, so that it renews its lease at other moments than n2
		time.Sleep(20*time.Second + 230*time.Millisecond)
		f.nodes["n3"].run()
		time.Sleep(2 * time.Minute)
		f.mustApply(&command.SetDraining{ID: "n2", Draining: true}) // draining n2 moves tenants back to n3
		time.Sleep(20 * time.Second)
		f.mustApply(&command.SetDraining{ID: "n2", Draining: false})
		checkpoint := f.now()
		for range 20 {
			f.withLock(func() { f.nodes["n1"].clockSkew += 20 * time.Second })
			time.Sleep(15*time.Second + 70*time.Millisecond)
		}
		if moves := f.tenantMovesSince(checkpoint); len(moves) > 0 {
			t.Errorf("moved: %v", moves)
		}
	})
}

func TestPartitionedLeaderMovesNoTenantsAndGrantsNoLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		// Node n1 is cut off from the others, but still believes that it is the leader.
		f.withLock(func() { f.nodes["n1"].partitioned = true })
		checkpoint := f.now()
		time.Sleep(20 * time.Second)
		if moves := f.tenantMovesSince(checkpoint); len(moves) > 0 {
			t.Errorf("moved: %v", moves)
		}
		if n := f.nodes["n1"]; n.snapshot().workerKillCount != 1 || n.agent.Lease().Held() {
			t.Errorf("partitioned leader: %d kills, held %v: it granted itself a lease", n.snapshot().workerKillCount, n.agent.Lease().Held())
		}
	})
}

func TestTenantsLeaveFlappingNodeOnceAndDoNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		checkpoint := f.now()
		for i := range 6 {
			f.withLock(func() { f.nodes["n3"].partitioned = true })
			time.Sleep(6 * time.Second)
			f.withLock(func() { f.nodes["n3"].partitioned = false })
			time.Sleep(3 * time.Second)
			f.mustApply(&command.Apply{Upsert: extraTenants(string(rune('a' + i)))})
			time.Sleep(3 * time.Second)
		}
		moves := f.tenantMovesSince(checkpoint)
		moved := slices.DeleteFunc(slices.Clone(moves), func(m timedTenantMove) bool { return m.From == "" })
		if len(moved) != 4 {
			t.Errorf("%d moves of running tenants, want the node's 4, once: %v", len(moved), moved)
		}
		for _, m := range moves {
			if m.To == "n3" {
				t.Errorf("%s was put on the flapping node", m.Tenant)
			}
		}
		if got := f.tenantsPerNode(); got["n1"] != 9 || got["n2"] != 9 {
			t.Errorf("assigned %v", got)
		}
	})
}

func TestLeasesAreRenewedWhileRaftLogIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		f.withLock(func() { f.raftLogBlocked = true })
		f.mustApply(&command.Apply{Upsert: extraTenants("x")})
		f.mustApply(&command.SetDraining{ID: "n3", Draining: true})
		time.Sleep(time.Minute)
		for _, id := range f.nodeIDs() {
			if n := f.nodes[id]; n.snapshot().workerKillCount > 0 {
				t.Errorf("%s lost its lease", id)
			}
		}
		f.withLock(func() { f.raftLogBlocked = false })
		time.Sleep(20 * time.Second)
		if got := f.tenantsPerNode(); got[""] != 0 || got["n3"] != 0 {
			t.Errorf("assigned %v after the log was unblocked", got)
		}
	})
}

// A node without a lease can miss changes such as API key revocations, so it must apply them before it serves
// requests again.
func TestReconnectedNodeServesOnlyAfterApplyingMissedRaftEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 3)
		f.run()
		time.Sleep(10 * time.Second)
		n := f.nodes["n3"]
		f.withLock(func() { n.unappliedEntries = 1 })
		time.Sleep(10 * time.Second)
		if !n.agent.Lease().Held() {
			t.Error("lost its lease because it is behind")
		}
		f.withLock(func() { n.partitioned = true })
		if err := f.nodes["n2"].controller.WaitLeaseExpired(t.Context(), "n3"); err != nil {
			t.Error(err)
		}
		if n.agent.Lease().Held() {
			t.Error("WaitLeaseExpired returned while the node holds its lease")
		}
		f.mustApply(&command.Apply{Upsert: extraTenants("x")})                 // stands in for a key revocation
		f.withLock(func() { n.partitioned, n.unappliedEntries = false, 1000 }) // too far behind to catch up within the next 20 s
		time.Sleep(20 * time.Second)
		if n.agent.Lease().Held() {
			t.Error("got a lease without applying the missed entries")
		}
		if st := f.nodes["n2"].controller.Status(t.Context()); st.Nodes[2].Alive {
			t.Error("the leader reports a node without a lease as alive")
		}
		f.withLock(func() { n.unappliedEntries = 0 })
		time.Sleep(time.Second)
		if !n.agent.Lease().Held() {
			t.Error("got no lease though it has caught up")
		}
	})
}
