package state

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// replicasOn returns a replica on the current disk of each of the nodes.
func replicasOn(fx *fixture, nodes ...string) (out []command.Replica) {
	fx.t.Helper()
	for _, id := range nodes {
		out = append(out, command.Replica{Node: id, DiskID: fx.node(id).DiskID})
	}
	return out
}

func moveTenant(tenant, from, to string) *command.Assign {
	return &command.Assign{Moves: []command.Move{{Tenant: bulkhead.TenantID(tenant), From: from, To: to}}}
}

func TestAssignMovesTenantOnlyFromExpectedNode(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(createTenant("globex"))
	rev, _ := fx.state.View().Tenant("globex")
	since := fx.logIndex
	cmd := &command.Assign{Moves: []command.Move{
		{Tenant: "acme", From: "n2", To: "n3"},
		{Tenant: "globex", To: "n2", Voters: replicasOn(fx, "n3", "n2")},
		{Tenant: "nobody", To: "n2"},
	}}
	if got := fx.mustApply(cmd); fmt.Sprint(got) != "[globex]" {
		t.Errorf("moved %v", got)
	}
	g, _ := fx.state.View().Tenant("globex")
	if g.Assigned != "n2" || !slices.Equal(g.Voters, replicasOn(fx, "n2", "n3")) || g.Rev != rev.Rev {
		t.Errorf("globex is on %q with %v, revision %d", g.Assigned, g.Voters, g.Rev)
	}
	var seen []string
	fx.state.View().Changes(since, func(keys []bulkhead.KeyID, tenants []bulkhead.TenantID, platform bool) {
		seen = append(seen, fmt.Sprint(keys, tenants, platform))
	})
	if fmt.Sprint(seen) != "[[] [globex] false]" {
		t.Errorf("changes %v", seen)
	}
	if got := fx.state.View().AssignedTo("n2"); !slices.Equal(got, []bulkhead.TenantID{"globex"}) {
		t.Errorf("on n2: %v", got)
	}

	fx.mustReject("moved", moveTenant("acme", "", "n2"))
	fx.mustReject("moved", moveTenant("globex", "n1", "n3"))
	fx.mustReject("node_unknown", moveTenant("acme", "n1", "n9"))
	fx.mustReject("tenant_not_found", moveTenant("nobody", "", "n1"))
	fx.mustReject("invalid_command", &command.Assign{})
	fx.mustReject("invalid_command", &command.Assign{Moves: make([]command.Move, maxTenantMovesPerCommand+1)})

	fx.mustApply(&command.SetDraining{ID: "n3", Draining: true})
	fx.mustReject("node_draining", moveTenant("acme", "n1", "n3"))
	fx.mustApply(moveTenant("globex", "n2", ""))
	if g, _ := fx.state.View().Tenant("globex"); g.Assigned != "" || len(g.Voters) != 2 {
		t.Errorf("globex is on %q with %v", g.Assigned, g.Voters)
	}
	ignored := moveTenant("globex", "", "n2")
	ignored.Moves[0].Voters = replicasOn(fx, "n1")
	fx.mustApply(ignored)
	if g, _ := fx.state.View().Tenant("globex"); len(g.Voters) != 2 {
		t.Errorf("a move replaced the voters: %v", g.Voters)
	}
}

func TestAssigningTenantToNodeRejectsInvalidReplicaList(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(createTenant("globex"))
	cmd := moveTenant("globex", "", "n1")
	for _, tt := range []struct {
		code   string
		voters []command.Replica
	}{
		{"replicas_conflict", []command.Replica{{Node: "n1", DiskID: "disk-old"}}},
		{"node_unknown", []command.Replica{{Node: "n9", DiskID: "disk-n9"}}},
		{"invalid_command", []command.Replica{{Node: "n1"}}},
		{"invalid_command", append(replicasOn(fx, "n1"), command.Replica{Node: "n1", DiskID: "other"})},
		{"invalid_command", make([]command.Replica, maxReplicas+1)},
	} {
		cmd.Moves[0].Voters = tt.voters
		fx.mustReject(tt.code, cmd)
	}
}

func TestOnlyAssignedNodeCanRegisterNewWorkerForTenant(t *testing.T) {
	fx := newThreeNodeFixture(t)
	epoch := func(node string) *command.BeginEpoch {
		return &command.BeginEpoch{Tenant: "acme", Node: node, PublicKey: make([]byte, 32)}
	}
	fx.mustReject("not_assigned", epoch("n2"))
	fx.mustApply(epoch("n1"))
	fx.mustApply(moveTenant("acme", "n1", "n2"))
	fx.mustReject("not_assigned", epoch("n1"))
	fx.mustApply(epoch("n2"))
	fx.mustApply(moveTenant("acme", "n2", ""))
	fx.mustReject("not_assigned", epoch("n2"))
	if a, _ := fx.state.View().Tenant("acme"); a.Epoch != 2 || a.Node != "n2" {
		t.Errorf("epoch %d on %s", a.Epoch, a.Node)
	}
	fx.mustApply(createTenant("globex"))
	fx.mustReject("not_assigned", &command.BeginEpoch{Tenant: "globex", Node: "n1", PublicKey: make([]byte, 32)})
}

// TestNewEpochExceedsHighestEpochKnownToReplicas covers the case after restoring an older snapshot, when the
// replicas have already seen worker epochs (fencing tokens) that the state has no record of.
func TestNewEpochExceedsHighestEpochKnownToReplicas(t *testing.T) {
	fx := newThreeNodeFixture(t)
	epoch := &command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32), After: 41}
	if got := fx.mustApply(epoch); got != bulkhead.Epoch(42) {
		t.Errorf("epoch %v, want 42", got)
	}
	epoch.After = 7
	if got := fx.mustApply(epoch); got != bulkhead.Epoch(43) {
		t.Errorf("epoch %v, want 43", got)
	}
	epoch.After = 1 << 60
	fx.mustReject("invalid_command", epoch)
}

func TestVotersChangeOneAtATime(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.join(testNode("n4"))
	fx.mustApply(&command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32)})
	set := func(previous, voters, learners []command.Replica) *command.SetReplicas {
		return &command.SetReplicas{Tenant: "acme", Epoch: 1, OldVoters: previous, Voters: voters, Learners: learners}
	}
	one, two := replicasOn(fx, "n1"), replicasOn(fx, "n1", "n2")
	// The leader adds learners and leaves the voters unchanged.
	fx.mustApply(set(nil, one, replicasOn(fx, "n3", "n2")))
	if a, _ := fx.state.View().Tenant("acme"); !slices.Equal(a.Learners, replicasOn(fx, "n2", "n3")) || !slices.Equal(a.Voters, one) {
		t.Errorf("voters %v, learners %v", a.Voters, a.Learners)
	}
	// The node that runs the tenant changes the voters.
	fx.mustReject("replicas_conflict", set(nil, two, nil))
	fx.mustReject("replicas_conflict", set(one, replicasOn(fx, "n1", "n2", "n3"), nil))
	got := fx.mustApply(set(one, []command.Replica{two[1], two[0]}, replicasOn(fx, "n3"))).(Replicas)
	if !slices.Equal(got.Voters, two) || !slices.Equal(got.Learners, replicasOn(fx, "n3")) {
		t.Errorf("current replicas: %+v", got)
	}
	fx.mustApply(set(two, replicasOn(fx, "n1", "n2", "n3"), nil))
	three := replicasOn(fx, "n1", "n2", "n3")
	fx.mustApply(set(three, replicasOn(fx, "n1", "n2", "n4"), nil))
	// A delayed command that was meant to leave the voters unchanged is rejected.
	fx.mustReject("replicas_conflict", set(nil, three, replicasOn(fx, "n4")))
	fx.mustReject("replicas_conflict", set(three, three, nil))

	four := replicasOn(fx, "n1", "n2", "n4")
	stale := set(four, four, nil)
	stale.Epoch = 2
	fx.mustReject("stale_epoch", stale)
	fx.mustReject("invalid_command", set(four, nil, nil))
	fx.mustReject("invalid_command", set(four, four, replicasOn(fx, "n4")))
	fx.mustReject("invalid_command", set(four, append(four, four[0]), nil))
	fx.mustReject("node_unknown", set(four, append(four, command.Replica{Node: "n9", DiskID: "r"}), nil))
	fx.mustReject("replicas_conflict", set(four, append(four, command.Replica{Node: "n3", DiskID: "old"}), nil))
	fx.mustReject("tenant_not_found", &command.SetReplicas{Tenant: "nobody"})
}

// TestReplicasOfLostNodesAreReplaced checks that voters on removed nodes or replaced disks leave one at
// a time, and that a node's new disk can be a learner in the meantime.
func TestReplicasOfLostNodesAreReplaced(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.join(testNode("n4"))
	old := replicasOn(fx, "n2", "n3", "n4")
	fx.mustApply(&command.Assign{Moves: []command.Move{{Tenant: "acme", From: "n1", To: "n4"}}})
	fx.mustApply(createTenant("globex"))
	fx.mustApply(&command.Assign{Moves: []command.Move{{Tenant: "globex", To: "n4", Voters: old}}})
	set := func(previous, voters, learners []command.Replica) *command.SetReplicas {
		return &command.SetReplicas{Tenant: "globex", OldVoters: previous, Voters: voters, Learners: learners}
	}
	wiped := startNode(fx.node("n3"), "boot-2")
	wiped.DiskID = "disk-n3b"
	fx.mustApply(wiped)
	fx.mustApply(&command.RemoveNode{ID: "n2"})
	fx.mustApply(set(nil, old, replicasOn(fx, "n1", "n3")))
	fx.state = restoredCopy(t, fx.state)
	a := []command.Replica{old[1], old[2]}
	b := append(replicasOn(fx, "n1"), a...)
	fx.mustApply(set(old, b, replicasOn(fx, "n3")))
	c := replicasOn(fx, "n1", "n3", "n4")
	fx.mustApply(set(b, c, nil))
	fx.mustReject("replicas_conflict", set(c, b, nil)) // the replaced disk cannot return
	fx.mustReject("node_removed", set(c, append(c, old[0]), nil))
}

func TestForcedReplicaChangeRemovesOnlyVotersWhoseDisksAreLost(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(createTenant("globex"))
	all := replicasOn(fx, "n1", "n2", "n3")
	fx.mustApply(&command.Assign{Moves: []command.Move{{Tenant: "globex", To: "n1", Voters: all}}})
	cmd := &command.SetReplicas{Tenant: "globex", OldVoters: all, Voters: replicasOn(fx, "n1"), AcceptLoss: true}
	fx.mustReject("replicas_conflict", cmd)
	fx.mustApply(&command.RemoveNode{ID: "n2"})
	fx.mustReject("replicas_conflict", cmd) // the replica on n3 is not lost
	wiped := startNode(fx.node("n3"), "boot-2")
	wiped.DiskID = "disk-n3b"
	fx.mustApply(wiped)
	more := *cmd
	more.Voters = replicasOn(fx, "n1", "n3")
	fx.mustReject("replicas_conflict", &more)
	late := *cmd
	late.OldVoters = all[:2]
	fx.mustReject("replicas_conflict", &late)
	usual := *cmd
	usual.AcceptLoss = false
	fx.mustReject("replicas_conflict", &usual)
	if got := fx.mustApply(cmd).(Replicas); !slices.Equal(got.Voters, replicasOn(fx, "n1")) {
		t.Errorf("voters %v", got.Voters)
	}
}

func TestDeletedTenantIsRemovedFromItsNode(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(&command.Apply{Delete: refsOf(createTenant("acme").Upsert...)})
	if got := fx.state.View().AssignedTo("n1"); len(got) != 0 {
		t.Errorf("on n1: %v", got)
	}
	fx.mustReject("tenant_not_found", moveTenant("acme", "n1", "n2"))
	fx.mustApply(createTenant("acme"))
	if a, _ := fx.state.View().Tenant("acme"); a.Assigned != "" || a.Voters != nil || a.Learners != nil {
		t.Errorf("a new tenant with the same name is on %q with voters %v", a.Assigned, a.Voters)
	}
	restoredCopy(t, fx.state)
}

func TestCachedCommandResultsSurviveSnapshot(t *testing.T) {
	fx := newThreeNodeFixture(t)
	for i, cmd := range []command.Command{
		fx.createJoinToken("x"), &command.JoinNode{Token: "x", Node: testNode("n4")}, startNode(testNode("n4"), "b"),
		&command.SetDraining{ID: "n4", Draining: true}, moveTenant("acme", "n1", "n2"),
		&command.SetReplicas{Tenant: "acme", Voters: replicasOn(fx, "n1")}, &command.SetLevel{Level: 1}, &command.RemoveNode{ID: "n4"},
	} {
		first, err := fx.applyWithID(fmt.Sprint("c", i), cmd)
		if err != nil {
			t.Fatalf("%T: %v", cmd, err)
		}
		fx.state = restoredCopy(t, fx.state)
		again, err := fx.applyWithID(fmt.Sprint("c", i), cmd)
		if err != nil || fmt.Sprintf("%#v", again) != fmt.Sprintf("%#v", first) {
			t.Errorf("%T repeated: %#v, %v; first %#v", cmd, again, err, first)
		}
	}
}

func TestDecodeResultUsesCommandResultType(t *testing.T) {
	if _, err := DecodeResult(new(string), []byte("null")); !errors.Is(err, ErrUnknown) {
		t.Errorf("unknown command type: %v", err)
	}
	if r, err := DecodeResult(&command.CommitReceipts{}, []byte(`{"AppliedSeq":7}`)); err != nil || r.(CommitResult).AppliedSeq != 7 {
		t.Errorf("%v, %v", r, err)
	}
	if _, err := DecodeResult(&command.BeginEpoch{}, []byte(`"one"`)); err == nil {
		t.Error("a string was decoded as an epoch")
	}
}
