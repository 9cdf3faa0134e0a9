package state

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"pgregory.net/rapid"
)

func TestRestoreRejectsOtherSnapshotVersions(t *testing.T) {
	for _, version := range []uint16{0, snapshotVersion - 1, snapshotVersion + 1} {
		var out bytes.Buffer
		w := &sectionWriter{w: bufio.NewWriter(&out)}
		w.writeHeader(new(View))
		head := bytes.Clone(flushedBytes(t, w, &out))
		binary.BigEndian.PutUint16(head[4:], version)
		head = binary.BigEndian.AppendUint32(head[:snapshotHeaderLen], crc32.Checksum(head[:snapshotHeaderLen], castagnoli()))
		whole := snapshotOf(t, New())
		err := New().Restore(bytes.NewReader(append(head, whole[len(head):]...)))
		if err == nil || errors.Is(err, ErrSnapshot) {
			t.Errorf("version %d: %v", version, err)
		}
	}
}

// flushedBytes flushes w and returns the bytes that it has written to out.
func flushedBytes(t *testing.T, w *sectionWriter, out *bytes.Buffer) []byte {
	t.Helper()
	if err := w.w.Flush(); err != nil || w.err != nil {
		t.Fatal(err, w.err)
	}
	return out.Bytes()
}

// TestRestoreRejectsInconsistentMembership checks that Restore validates nodes, tokens and placements even
// if every checksum of the snapshot is correct.
func TestRestoreRejectsInconsistentMembership(t *testing.T) {
	base := *newPopulatedFixture(t).state.View()
	node := func(v *View, id string, edit func(*command.Node)) {
		n := *mustFind(v.nodes.get(id))
		edit(&n)
		v.nodes = v.nodes.put(id, &n)
	}
	acme := func(v *View, edit func(*tenant)) {
		rec := *mustFind(v.tenants.get("acme"))
		edit(&rec)
		v.tenants = v.tenants.put("acme", &rec)
	}
	for name, edit := range map[string]func(*View){
		"nodes without a cluster": func(v *View) {
			v.cluster = nil
			v.removedNodes, v.joinTokens = tree[*removedNode]{}, tree[*joinToken]{}
			acme(v, (*tenant).clearPlacement)
		},
		"a placed tenant without a cluster": func(v *View) {
			v.cluster, v.nodes = nil, tree[*command.Node]{}
			v.removedNodes, v.joinTokens = tree[*removedNode]{}, tree[*joinToken]{}
		},
		"a cluster without nodes": func(v *View) {
			v.nodes = tree[*command.Node]{}
			acme(v, (*tenant).clearPlacement)
		},
		"a cluster without an id":        func(v *View) { v.cluster = &Cluster{CACert: []byte{1}, CAKey: []byte{1}} },
		"a nodes revision in the future": func(v *View) { v.nodeListRevision = v.appliedIndex + 1 },
		"a Raft index in the future":     func(v *View) { node(v, "n1", func(n *command.Node) { n.RaftIndex = v.appliedIndex + 1 }) },
		"no incarnation":                 func(v *View) { node(v, "n1", func(n *command.Node) { n.Incarnation = 0 }) },
		"an old build":                   func(v *View) { node(v, "n1", func(n *command.Node) { n.Level = 0 }) },
		"a node without an id":           func(v *View) { node(v, "n1", func(n *command.Node) { n.ID = "" }) },
		"a member that is also removed": func(v *View) {
			v.removedNodes = v.removedNodes.put("n1", &removedNode{ID: "n1", Incarnation: 1, DiskID: "r"})
		},
		"a removed node without a disk": func(v *View) { v.removedNodes = v.removedNodes.put("n4", &removedNode{ID: "n4", Incarnation: 1}) },
		"a token without a key": func(v *View) {
			v.joinTokens = v.joinTokens.put("x", &joinToken{CreateJoinToken: command.CreateJoinToken{ID: "x"}})
		},
		"a tenant on a removed node":   func(v *View) { acme(v, func(r *tenant) { r.Assigned = "n3" }) },
		"a replica on an unknown node": func(v *View) { acme(v, func(r *tenant) { r.Voters = []command.Replica{{Node: "n9", DiskID: "r"}} }) },
		"a voter that is a learner":    func(v *View) { acme(v, func(r *tenant) { r.Learners = r.Voters }) },
		"two replicas on a node":       func(v *View) { acme(v, func(r *tenant) { r.Voters = append(slices.Clone(r.Voters), r.Voters...) }) },
		"an assigned deleted tenant": func(v *View) {
			v.tenants = v.tenants.put("gone", &tenant{Deleted: true, Assigned: "n1", Slot: 1, Frontier: mustFind(v.tenants.get("gone")).Frontier})
		},
		"eight nodes": func(v *View) {
			for i := 2; i <= maxNodes+1; i++ {
				n := testNode(fmt.Sprint("m", i))
				n.Incarnation = 1
				v.nodes = v.nodes.put(n.ID, &n)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := base
			edit(&v)
			var raw bytes.Buffer
			if _, err := v.WriteTo(&raw); err != nil {
				t.Fatal(err)
			}
			if err := New().Restore(&raw); !errors.Is(err, ErrSnapshot) {
				t.Errorf("Restore returned %v, want ErrSnapshot", err)
			}
		})
	}
	var raw bytes.Buffer
	if _, err := base.WriteTo(&raw); err != nil || New().Restore(&raw) != nil {
		t.Error("the unmodified snapshot was rejected")
	}
}

// mustFind returns v and panics if the lookup that produced it failed.
func mustFind[V any](v V, ok bool) V {
	if !ok {
		panic("not in the fixture")
	}
	return v
}

// drawMembershipCommand draws a membership or placement command, which is usually valid in the current state.
func drawMembershipCommand(rt *rapid.T, fx *fixture, name string) command.Command {
	id := func() string { return rapid.SampledFrom([]string{"n1", "n2", "n3", "n4"}).Draw(rt, "node") }
	disk := func() command.Node {
		n := testNode(id())
		n.DiskID += rapid.SampledFrom([]string{"", "b", "c"}).Draw(rt, "disk")
		n.Level = rapid.Uint32Range(0, 2).Draw(rt, "level")
		return n
	}
	if _, ok := fx.state.View().Cluster(); !ok {
		return &command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("key"), Node: testNode(id())}
	}
	switch rapid.IntRange(0, 12).Draw(rt, "cluster command") {
	case 0:
		return fx.createJoinToken(fmt.Sprint("t", rapid.IntRange(0, 9).Draw(rt, "token")))
	case 1, 2, 3:
		return &command.JoinNode{Token: fmt.Sprint("t", rapid.IntRange(0, 9).Draw(rt, "token")), Node: disk()}
	case 4:
		cmd := startNode(disk(), rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "boot"))
		cmd.RaftIndex = rapid.Uint64Range(0, fx.logIndex).Draw(rt, "held")
		return cmd
	case 5:
		return &command.RecordRaftIndexes{RaftIndex: map[string]uint64{id(): rapid.Uint64Range(0, fx.logIndex+2).Draw(rt, "mark"), "n9": 1}}
	case 6:
		return &command.SetDraining{ID: id(), Draining: rapid.Bool().Draw(rt, "draining")}
	case 7:
		return &command.RemoveNode{ID: id()}
	case 8:
		return &command.SetLevel{Level: rapid.Uint32Range(0, 3).Draw(rt, "level")}
	case 9, 10:
		return drawSetReplicas(rt, fx, name)
	}
	t, _ := fx.state.View().Tenant(bulkhead.TenantID(name))
	to := rapid.SampledFrom([]string{"", "n1", "n2", "n3", "n4"}).Draw(rt, "to")
	cmd := moveTenant(name, t.Assigned, to)
	if rapid.Bool().Draw(rt, "with voters") {
		cmd.Moves[0].Voters = drawReplicaSet(rt, fx)
	}
	return cmd
}

// drawReplicaSet draws a subset of the members, as replicas.
func drawReplicaSet(rt *rapid.T, fx *fixture) (set []command.Replica) {
	for _, n := range fx.state.View().Nodes() {
		if rapid.Bool().Draw(rt, "member") {
			set = append(set, command.Replica{Node: n.ID, DiskID: n.DiskID})
		}
	}
	return set
}

func drawSetReplicas(rt *rapid.T, fx *fixture, name string) command.Command {
	t, _ := fx.state.View().Tenant(bulkhead.TenantID(name))
	cmd := &command.SetReplicas{Tenant: bulkhead.TenantID(name), Epoch: t.Epoch, Voters: t.Voters, Learners: drawReplicaSet(rt, fx)}
	if rapid.Bool().Draw(rt, "voters") {
		cmd.Voters, cmd.OldVoters = drawReplicaSet(rt, fx), t.Voters
		cmd.AcceptLoss = rapid.IntRange(0, 3).Draw(rt, "loss") == 0
	}
	return cmd
}

// TestRandomMembershipChangesKeepInvariants checks that voters change one at a time, tenants are assigned only
// to members, membership changes leave tenant revisions alone, and a rejoining node never gets an incarnation
// number (join count) that it had before.
func TestRandomMembershipChangesKeepInvariants(t *testing.T) {
	changes := 0
	rapid.Check(t, func(rt *rapid.T) {
		fx := newFixture(t)
		fx.mustApply(createTenant("acme"))
		fx.mustApply(createTenant("globex"))
		incarnations := map[string]uint64{}
		for range rapid.IntRange(1, 80).Draw(rt, "steps") {
			before := fx.state.View()
			cmd := drawMembershipCommand(rt, fx, rapid.SampledFrom([]string{"acme", "globex"}).Draw(rt, "tenant"))
			result, err := fx.apply(cmd)
			if err == nil {
				checkMembershipInvariants(rt, before, fx.state.View(), cmd, result, incarnations)
				changes++
			}
			if err := restoredCopy(t, fx.state).View().checkConsistency(); err != nil {
				rt.Fatal(err)
			}
		}
	})
	if changes == 0 {
		t.Error("no command was accepted, so the test checked nothing")
	}
}

// checkMembershipInvariants checks the invariants after one accepted command. incarnations holds the latest incarnation
// of each node.
func checkMembershipInvariants(rt *rapid.T, before, after *View, cmd command.Command, result any, incarnations map[string]uint64) {
	if n, ok := result.(command.Node); ok {
		if _, join := cmd.(*command.JoinNode); join && n.Incarnation <= incarnations[n.ID] {
			rt.Fatalf("node %s joined as incarnation %d after %d", n.ID, n.Incarnation, incarnations[n.ID])
		}
		incarnations[n.ID] = n.Incarnation
	}
	for _, id := range after.Tenants() {
		old, _ := before.Tenant(id)
		t, _ := after.Tenant(id)
		if t.Rev != old.Rev {
			rt.Fatalf("%T changed the revision of %s", cmd, id)
		}
		if _, ok := after.Node(t.Assigned); t.Assigned != "" && !ok {
			rt.Fatalf("%T leaves %s on %s, which is not a member", cmd, id, t.Assigned)
		}
		set, ok := cmd.(*command.SetReplicas)
		if !ok && len(old.Voters) > 0 && !slices.Equal(old.Voters, t.Voters) {
			rt.Fatalf("%T changed the voters of %s", cmd, id)
		}
		if ok && set.AcceptLoss {
			checkForcedVoterRemoval(rt, before, old.Voters, t.Voters)
		} else if len(old.Voters) > 0 && (countMissing(old.Voters, t.Voters) > 1 || countMissing(t.Voters, old.Voters) > 1) {
			rt.Fatalf("%T changed the voters of %s from %v to %v", cmd, id, old.Voters, t.Voters)
		}
	}
	for _, n := range after.Nodes() {
		if old, ok := before.Node(n.ID); ok && n.RaftIndex < old.RaftIndex {
			rt.Fatalf("%T lowered the Raft index of %s from %d to %d", cmd, n.ID, old.RaftIndex, n.RaftIndex)
		}
	}
}

// checkForcedVoterRemoval checks that a forced change of a journal's voters (AcceptLoss) added no voter and removed
// only lost replicas.
func checkForcedVoterRemoval(rt *rapid.T, before *View, old, now []command.Replica) {
	if countMissing(now, old) > 0 && len(old) > 0 {
		rt.Fatalf("accepting a loss added a voter: %v to %v", old, now)
	}
	for _, r := range old {
		if n, ok := before.Node(r.Node); ok && n.DiskID == r.DiskID && !slices.Contains(now, r) {
			rt.Fatalf("replica %v was removed although it is not lost", r)
		}
	}
}
