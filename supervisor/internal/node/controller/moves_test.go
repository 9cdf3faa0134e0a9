package controller

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

func extraTenants(names ...string) (list []manifest.Object) {
	for _, n := range names {
		list = append(list, tenantObject("extra-"+n, nil))
	}
	return list
}

func TestDrainMovesTenantsOneAtATimeAndTransfersLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		for _, n := range f.nodes {
			n.tenantReleaseDelay = 300 * time.Millisecond
		}
		f.run()
		time.Sleep(10 * time.Second)
		checkpoint := f.now()
		f.mustApply(&command.SetDraining{ID: "n1", Draining: true}) // n1 is the leader
		time.Sleep(10 * time.Second)
		if f.tenantsPerNode()["n1"] != 0 {
			t.Errorf("not drained: %v", f.tenantsPerNode())
		}
		moves := f.tenantMovesSince(checkpoint)
		if len(moves) != 4 {
			t.Errorf("%d moves, want 4: %v", len(moves), moves)
		}
		for i := 1; i < len(moves); i++ {
			if moves[i].at-moves[i-1].at < 300*time.Millisecond {
				t.Error("a move did not wait for the one before it")
			}
		}
		if leader, _ := f.nodes["n2"].Leader(); leader != "n2" {
			t.Errorf("the leader is %s: a drained node must transfer the leadership", leader)
		}
		f.mustApply(&command.Apply{Upsert: extraTenants("a", "b", "c")})
		time.Sleep(5 * time.Second)
		if got := f.tenantsPerNode(); got["n1"] != 0 || got[""] != 0 {
			t.Errorf("new tenants while a node drains: %v", got)
		}
	})
}

// A leader whose disk is full must hand its tenants and the leadership to other nodes. The tenants must not move
// back as soon as disk space is freed.
func TestLeaderWithFullDiskGivesUpTenantsAndLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		checkpoint := f.now()
		f.withLock(func() { f.nodes["n1"].diskIsFull = true })
		time.Sleep(10 * time.Second)
		if got := f.tenantsPerNode(); got["n1"] != 0 || got["n2"] != 6 || got["n3"] != 6 {
			t.Errorf("assigned %v", got)
		}
		leader, _ := f.nodes["n2"].Leader()
		if leader == "n1" {
			t.Error("the node with the full disk still leads")
		}
		for _, n := range f.nodes[leader].controller.Status(t.Context()).Nodes {
			if n.DiskFull != (n.ID == "n1") {
				t.Errorf("status of %s: disk full %t", n.ID, n.DiskFull)
			}
		}
		f.withLock(func() { f.nodes["n1"].diskIsFull = false })
		time.Sleep(10 * time.Second)
		if moves := f.tenantMovesSince(checkpoint); len(moves) != 4 {
			t.Errorf("%d moves, want 4: %v", len(moves), moves)
		}
	})
}

func TestTenantsFailOverWhenDrainingNodeDiesMidMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.nodes["n3"].tenantReleaseDelay = time.Hour
		f.run()
		time.Sleep(10 * time.Second)
		f.mustApply(&command.SetDraining{ID: "n3", Draining: true})
		time.Sleep(3 * time.Second)
		if f.nodes["n3"].snapshot().tenantReleasesInProgress != 1 {
			t.Fatal("no move is under way")
		}
		f.nodes["n3"].crash()
		time.Sleep(5 * time.Second)
		if got := f.tenantsPerNode(); got["n3"] != 0 || got[""] != 0 {
			t.Errorf("assigned %v five seconds after the death", got)
		}
		f.mustApply(&command.SetDraining{ID: "n2", Draining: true})
		time.Sleep(5 * time.Second)
		if got := f.tenantsPerNode(); got["n1"] != 12 {
			t.Errorf("assigned %v: the dead node holds up the next drain", got)
		}
	})
}

// A tenant whose worker cannot be stopped must not prevent the other tenants from moving off a draining node.
func TestFailedTenantMigrationIsRetriedLaterWithoutBlockingOtherTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 12)
		f.run()
		time.Sleep(10 * time.Second)
		stubborn := f.state.View().AssignedTo("n3")[0]
		n := f.nodes["n3"]
		asked := 0
		n.withLock(func() {
			release := n.handlers[callReleaseTenant]
			n.handlers[callReleaseTenant] = func(ctx context.Context, peer string, in json.RawMessage) (any, error) {
				if strings.Contains(string(in), string(stubborn)) {
					n.withLock(func() { asked++ })
					return nil, errors.New("it has requests in flight")
				}
				return release(ctx, peer, in)
			}
		})
		f.mustApply(&command.SetDraining{ID: "n3", Draining: true})
		time.Sleep(5 * time.Second)
		if got := f.state.View().AssignedTo("n3"); !slices.Equal(got, []bulkhead.TenantID{stubborn}) {
			t.Errorf("left on the draining node: %v, want %s alone", got, stubborn)
		}
		time.Sleep(10 * time.Second)
		n.withLock(func() {
			if asked < 2 || asked > 3 {
				t.Errorf("asked %d times within 15 s", asked)
			}
		})
	})
}

func TestTenantsLeaveRemovedNodeOnlyAfterItsLeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 4, 12)
		f.run()
		time.Sleep(10 * time.Second)
		for _, id := range f.state.View().AssignedTo("n4") {
			f.mustApply(&command.BeginEpoch{Tenant: id, Node: "n4", PublicKey: make([]byte, 32)})
		}
		// The partition keeps the node from learning of its removal.
		n := f.nodes["n4"]
		f.withLock(func() { n.partitioned = true })
		checkpoint := f.now()
		f.mustApply(&command.RemoveNode{ID: "n4"})
		time.Sleep(3 * time.Second)
		if moves := f.tenantMovesSince(checkpoint); n.snapshot().leaseDeadlineNanos > int64(f.now()) && len(moves) > 0 {
			t.Errorf("moved while the removed node holds its lease: %v", moves)
		}
		time.Sleep(3 * time.Second)
		if got := f.tenantsPerNode(); got[""] != 0 || got["n4"] != 0 {
			t.Errorf("assigned %v", got)
		}
		if n.snapshot().workerKillCount != 1 {
			t.Errorf("the removed node ended its workers %d times", n.snapshot().workerKillCount)
		}
		f.withLock(func() { n.partitioned = false })
		time.Sleep(5 * time.Second)
		if n.agent.Lease().Held() {
			t.Error("a removed node got a lease")
		}
		leader := f.nodes["n1"]
		if !slices.Contains(leader.snapshot().membershipChanges, "remove n4") || !slices.Contains(leader.snapshot().disconnectedPeers, "n4") {
			t.Errorf("changes %v, disconnected %v", leader.snapshot().membershipChanges, leader.snapshot().disconnectedPeers)
		}
		if leader.snapshot().memberCount != 3 {
			t.Errorf("%d members", leader.snapshot().memberCount)
		}
	})
}

func TestNodeWithWipedDiskRejoinsAsNonvotingReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 3)
		f.run()
		time.Sleep(10 * time.Second)
		f.nodes["n3"].stop()
		s := nodeSpec("n3")
		f.mustApply(&command.StartNode{ID: "n3", Addr: s.Addr, Level: 1, DiskID: "disk-new", Boot: "boot-2", RaftIndex: f.lastIndex()})
		time.Sleep(5 * time.Second)
		f.nodes["n3"].run()
		time.Sleep(5 * time.Second)
		for _, id := range f.state.View().Tenants() {
			tenant, _ := f.state.View().Tenant(id)
			if want := []command.Replica{{Node: "n3", DiskID: "disk-new"}}; !slices.Equal(tenant.Learners, want) {
				t.Errorf("%s: learners %v, want %v", id, tenant.Learners, want)
			}
			if slices.Contains(tenant.Voters, command.Replica{Node: "n3", DiskID: "disk-new"}) {
				t.Errorf("%s: the wiped disk votes: %v", id, tenant.Voters)
			}
			if tenant.Assigned == "n3" {
				t.Errorf("%s is on a node that has no copy of its journal", id)
			}
		}
	})
}

func TestNewNodeBecomesRaftVoterAfterKeepingUpWithTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 2, 3)
		f.run()
		time.Sleep(10 * time.Second)
		f.mustApply(&command.CreateJoinToken{ID: "x", Key: make([]byte, 32), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
		f.mustApply(&command.JoinNode{Token: "x", Node: nodeSpec("n3")})
		f.withLock(func() { f.addFakeNode("n3") })
		f.nodes["n3"].run()
		time.Sleep(5 * time.Second)
		leader := f.nodes["n1"]
		if !slices.Equal(leader.snapshot().membershipChanges, []string{"add n3"}) {
			t.Errorf("changes %v", leader.snapshot().membershipChanges)
		}
		f.withLock(func() {
			i := slices.IndexFunc(f.members, func(m cluster.Member) bool { return m.ID == "n3" })
			f.members[i].Stable = true
		})
		time.Sleep(5 * time.Second)
		if !slices.Equal(leader.snapshot().membershipChanges, []string{"add n3", "promote n3"}) {
			t.Errorf("changes %v", leader.snapshot().membershipChanges)
		}
		for _, id := range f.state.View().Tenants() {
			if tenant, _ := f.state.View().Tenant(id); len(tenant.Learners) != 1 || tenant.Learners[0].Node != "n3" {
				t.Errorf("%s: learners %v, want only n3", id, tenant.Learners)
			}
		}
	})
}

func TestPinnedTenantStaysOnDeadNodeAndIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 0)
		f.mustApply(&command.Apply{Upsert: []manifest.Object{tenantObject("vault", &manifest.Placement{Node: "n3"})}})
		f.run()
		time.Sleep(5 * time.Second)
		f.nodes["n3"].crash()
		time.Sleep(10 * time.Second)
		if tenant, _ := f.state.View().Tenant("vault"); tenant.Assigned != "n3" {
			t.Errorf("assigned to %q", tenant.Assigned)
		}
		st := f.nodes["n2"].controller.Status(t.Context())
		if len(st.Unassigned) != 1 || !strings.Contains(st.Unassigned[0].Reason, "pinned") {
			t.Errorf("unassigned %+v", st.Unassigned)
		}
		f.mustApply(&command.Apply{Upsert: []manifest.Object{tenantObject("vault", &manifest.Placement{Node: "n2"})}})
		time.Sleep(5 * time.Second)
		if tenant, _ := f.state.View().Tenant("vault"); tenant.Assigned != "n2" {
			t.Errorf("assigned to %q after the pin was changed", tenant.Assigned)
		}
	})
}

func TestLeaderRecordsEachNodesLogPositionAndEnablesFeaturesThatAllNodesSupport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 3)
		f.run()
		time.Sleep(45 * time.Second)
		for _, n := range f.state.View().Nodes() {
			if n.RaftIndex == 0 || n.RaftIndex > f.lastIndex() {
				t.Errorf("recorded Raft index of %s is %d, last index %d", n.ID, n.RaftIndex, f.lastIndex())
			}
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if c, _ := f.state.View().Cluster(); c.Level != 1 {
				t.Fatalf("level %d before %s runs the new build", c.Level, id)
			}
			n, _ := f.state.View().Node(id)
			f.mustApply(&command.StartNode{ID: id, Addr: n.Addr, Level: 2, DiskID: n.DiskID, Boot: n.Boot})
			time.Sleep(3 * time.Second)
		}
		if c, _ := f.state.View().Cluster(); c.Level != 2 {
			t.Errorf("level %d, want 2", c.Level)
		}
	})
}

func TestTenantMovesToNodeThatHasTheComputeResourcesItRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3, 3)
		f.run()
		time.Sleep(10 * time.Second)
		a, _ := f.state.View().Tenant("t00")
		there := "n1"
		if a.Assigned == there {
			there = "n2"
		}
		f.mustApply(&command.OfferSlices{Node: there, Inventory: gpu.Inventory{Host: gpu.Resources{CPUMilli: 4000, MemoryBytes: 8 << 30}}})
		f.mustApply(&command.Apply{Upsert: []manifest.Object{{
			Ref: manifest.Ref{Kind: manifest.KindSliceClaim, Tenant: "t00", Name: "c1"}, Spec: &manifest.SliceClaim{CPU: 1},
		}}})
		time.Sleep(10 * time.Second)
		if a, _ := f.state.View().Tenant("t00"); a.Assigned != there {
			t.Errorf("it is on %s, the slices are on %s", a.Assigned, there)
		}
	})
}
