package state

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

func testNode(id string) command.Node {
	return command.Node{
		ID: id, Addr: id + ".example:8082", Version: "v1", Level: 1, DiskID: "disk-" + id, Boot: "boot-" + id,
		Capacity: command.Capacity{MemoryBytes: 1 << 30, CPUMilli: 4000}, Labels: map[string]string{"zone": "a"},
	}
}

func initCluster(id string) *command.InitCluster {
	return &command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: testNode(id)}
}

// createJoinToken returns a command that creates a join token that is valid for an hour.
func (fx *fixture) createJoinToken(id string) *command.CreateJoinToken {
	key := sha256.Sum256([]byte(id))
	return &command.CreateJoinToken{ID: id, Key: key[:], ExpiresAt: fx.now.Add(time.Hour).UnixMilli()}
}

// join adds a node to the cluster with a new join token.
func (fx *fixture) join(n command.Node) command.Node {
	fx.t.Helper()
	token := fmt.Sprint("token-", fx.logIndex)
	fx.mustApply(fx.createJoinToken(token))
	return fx.mustApply(&command.JoinNode{Token: token, Node: n}).(command.Node)
}

// newThreeNodeFixture returns a fixture with the nodes n1, n2 and n3 and the tenant acme, which is assigned to n1.
func newThreeNodeFixture(t testing.TB) *fixture {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(initCluster("n1"))
	fx.join(testNode("n2"))
	fx.join(testNode("n3"))
	return fx
}

// startNode returns the command that node n proposes when it starts with the given boot ID.
func startNode(n command.Node, boot string) *command.StartNode {
	return &command.StartNode{
		ID: n.ID, Addr: n.Addr, Version: n.Version, Level: n.Level, DiskID: n.DiskID, Boot: boot,
		Capacity: n.Capacity, Labels: n.Labels, RaftIndex: n.RaftIndex,
	}
}

func (fx *fixture) node(id string) command.Node {
	fx.t.Helper()
	n, ok := fx.state.View().Node(id)
	if !ok {
		fx.t.Fatalf("no node %s", id)
	}
	return n
}

func TestInitClusterAssignsExistingTenantsToFirstNode(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	if _, ok := fx.state.View().Cluster(); ok || len(fx.state.View().Nodes()) != 0 {
		t.Error("the state has a cluster before InitCluster")
	}
	fx.mustReject("not_assigned", beginEpoch())
	before, _ := fx.state.View().Tenant("acme")
	for _, cmd := range []command.Command{
		fx.createJoinToken("x"), &command.JoinNode{Token: "x", Node: testNode("n2")}, startNode(testNode("n1"), "b"), &command.RecordRaftIndexes{},
		&command.SetDraining{ID: "n1"}, &command.RemoveNode{ID: "n1"}, &command.Assign{}, &command.SetReplicas{}, &command.SetLevel{},
	} {
		fx.mustReject("no_cluster", cmd)
	}
	cmd := initCluster("n1")
	// InitCluster must ignore the fields that the state machine maintains.
	cmd.Node.Draining, cmd.Node.Incarnation = true, 9
	cmd.Node.RaftIndex, cmd.Node.JoinedAt = 9, 9
	cmd.Node.Starts = 9
	n := fx.mustApply(cmd).(command.Node)
	if n.Draining || n.Incarnation != 1 || n.RaftIndex != 0 || n.JoinedAt != fx.now.UnixMilli() || n.Starts != 1 {
		t.Errorf("the first node is stored as %+v", n)
	}
	c, ok := fx.state.View().Cluster()
	if !ok || c.ID != "c1" || string(c.CACert) != "cert" || string(c.CAKey) != "sealed" || c.Level != 1 {
		t.Errorf("cluster %+v, %v", c, ok)
	}
	a, _ := fx.state.View().Tenant("acme")
	if a.Assigned != "n1" || !slices.Equal(a.Voters, []command.Replica{{Node: "n1", DiskID: "disk-n1"}}) || a.Learners != nil {
		t.Errorf("acme is on %q with the voters %v", a.Assigned, a.Voters)
	}
	if a.Rev != before.Rev || a.Epoch != before.Epoch {
		t.Error("the revision or epoch of acme changed")
	}
	if got := fx.state.View().AssignedTo("n1"); !slices.Equal(got, []bulkhead.TenantID{"acme"}) {
		t.Errorf("on n1: %v", got)
	}
	fx.mustReject("cluster_exists", initCluster("n2"))
}

func TestInitClusterRejectsInvalidFields(t *testing.T) {
	fx := newFixture(t)
	for name, edit := range map[string]func(*command.InitCluster){
		"no id":          func(c *command.InitCluster) { c.ID = "" },
		"id":             func(c *command.InitCluster) { c.ID = "a/b" },
		"no certificate": func(c *command.InitCluster) { c.CACert = nil },
		"certificate":    func(c *command.InitCluster) { c.CACert = make([]byte, maxCACertBytes+1) },
		"no key":         func(c *command.InitCluster) { c.CAKey = nil },
		"key":            func(c *command.InitCluster) { c.CAKey = make([]byte, maxCAKeyBytes+1) },
		"node id":        func(c *command.InitCluster) { c.Node.ID = "N1" },
		"no host":        func(c *command.InitCluster) { c.Node.Addr = ":8082" },
		"no port":        func(c *command.InitCluster) { c.Node.Addr = "n1:" },
		"port 0":         func(c *command.InitCluster) { c.Node.Addr = "n1:0" },
		"port":           func(c *command.InitCluster) { c.Node.Addr = "n1:65536" },
		"port name":      func(c *command.InitCluster) { c.Node.Addr = "n1:raft" },
		"long address":   func(c *command.InitCluster) { c.Node.Addr = strings.Repeat("n", maxAddrLen) + ":1" },
		"no disk ID":     func(c *command.InitCluster) { c.Node.DiskID = "" },
		"disk ID":        func(c *command.InitCluster) { c.Node.DiskID = "a b" },
		"boot":           func(c *command.InitCluster) { c.Node.Boot = strings.Repeat("b", maxGeneratedIDLen+1) },
		"version":        func(c *command.InitCluster) { c.Node.Version = strings.Repeat("v", maxVersionLen+1) },
		"memory":         func(c *command.InitCluster) { c.Node.Capacity.MemoryBytes = -1 },
		"cpu":            func(c *command.InitCluster) { c.Node.Capacity.CPUMilli = maxNodeResourceAmount + 1 },
		"label":          func(c *command.InitCluster) { c.Node.Labels = map[string]string{"a b": ""} },
		"label value":    func(c *command.InitCluster) { c.Node.Labels = map[string]string{"a": "\x00"} },
	} {
		t.Run(name, func(t *testing.T) {
			cmd := initCluster("n1")
			edit(cmd)
			fx.mustReject("invalid_command", cmd)
		})
	}
	fx.mustApply(initCluster("n1"))
}

func TestJoinConsumesTheToken(t *testing.T) {
	fx := newThreeNodeFixture(t)
	if n := fx.node("n2"); n.Incarnation != 1 || n.JoinedAt == 0 || n.Starts != 1 || n.RaftIndex != 0 {
		t.Errorf("n2 is stored as %+v", n)
	}
	fx.mustReject("token_unknown", &command.JoinNode{Token: "token-0", Node: testNode("n4")})
	fx.mustApply(fx.createJoinToken("once"))
	if _, ok := fx.state.View().JoinToken("once"); !ok {
		t.Error("the token does not exist")
	}
	fx.mustReject("node_exists", &command.JoinNode{Token: "once", Node: testNode("n3")})
	old := testNode("n4")
	old.Level = 0
	fx.mustReject("build_too_old", &command.JoinNode{Token: "once", Node: old})
	clone := testNode("n4")
	clone.DiskID = "disk-n1"
	fx.mustReject("disk_id_in_use", &command.JoinNode{Token: "once", Node: clone})
	fx.mustReject("invalid_command", &command.JoinNode{Token: "once", Node: command.Node{ID: "n4"}})
	fx.mustApply(&command.JoinNode{Token: "once", Node: testNode("n4")})
	fx.mustReject("token_used", &command.JoinNode{Token: "once", Node: testNode("n5")})
	fx.mustReject("token_used", &command.JoinNode{Token: "once", Node: testNode("n4")})
}

func TestRetriedJoinAddsNodeOnce(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(fx.createJoinToken("a"))
	fx.mustApply(fx.createJoinToken("b"))
	join := &command.JoinNode{Token: "a", Node: testNode("n4")}
	first, err := fx.applyWithID("join-a", join)
	if err != nil {
		t.Fatal(err)
	}
	fx.state = restoredCopy(t, fx.state)
	before := fx.contentChecksum()
	again, err := fx.applyWithID("join-a", join)
	if err != nil || fmt.Sprint(again) != fmt.Sprint(first) || fx.contentChecksum() != before {
		t.Errorf("the same join again: %v, %v; first %v", again, err, first)
	}
	if _, err := fx.applyWithID("join-a", &command.JoinNode{Token: "b", Node: testNode("n5")}); err == nil || len(fx.state.View().Nodes()) != 4 {
		t.Errorf("different join with the same command ID: %v, %d nodes", err, len(fx.state.View().Nodes()))
	}
}

func TestJoinTokenExpiryIsJudgedByRaftCommandTimestamp(t *testing.T) {
	fx := newThreeNodeFixture(t)
	token := fx.createJoinToken("late")
	fx.mustApply(token)
	fx.now = time.UnixMilli(token.ExpiresAt).Add(-2 * time.Second)
	fx.mustReject("node_exists", &command.JoinNode{Token: "late", Node: testNode("n2")}) // the token has not expired yet
	fx.mustReject("token_expired", &command.JoinNode{Token: "late", Node: testNode("n4")})
	fx.now = fx.now.Add(-30 * time.Minute)
	fx.mustReject("token_expired", &command.JoinNode{Token: "late", Node: testNode("n4")}) // the state's clock does not go back
	fx.now = time.UnixMilli(token.ExpiresAt).Add(time.Minute)
	fx.mustApply(fx.createJoinToken("next"))
	if _, ok := fx.state.View().JoinToken("late"); ok {
		t.Error("the expired token was not deleted")
	}
	fx.mustReject("token_unknown", &command.JoinNode{Token: "late", Node: testNode("n4")})
}

func TestJoinTokensAreValidatedAndLimitedInNumber(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(initCluster("n1"))
	good := fx.createJoinToken("good")
	for name, edit := range map[string]func(*command.CreateJoinToken){
		"no id":   func(c *command.CreateJoinToken) { c.ID = "" },
		"id":      func(c *command.CreateJoinToken) { c.ID = strings.Repeat("i", maxGeneratedIDLen+1) },
		"key":     func(c *command.CreateJoinToken) { c.Key = []byte("short") },
		"expired": func(c *command.CreateJoinToken) { c.ExpiresAt = fx.now.UnixMilli() },
		"lifetime too long": func(c *command.CreateJoinToken) {
			c.ExpiresAt = fx.now.UnixMilli() + maxJoinTokenLifetimeMillis + time.Hour.Milliseconds()
		},
		"before 1970": func(c *command.CreateJoinToken) { c.ExpiresAt = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			cmd := *good
			edit(&cmd)
			fx.mustReject("invalid_command", &cmd)
		})
	}
	fx.mustApply(good)
	fx.mustReject("token_exists", good)
	for i := range maxJoinTokens - 1 {
		fx.mustApply(fx.createJoinToken(fmt.Sprint("t", i)))
	}
	fx.mustReject("too_many_tokens", fx.createJoinToken("more"))
	fx.now = fx.now.Add(2 * time.Hour)
	fx.mustApply(fx.createJoinToken("more"))
}

func TestClusterHasAtMostSevenNodes(t *testing.T) {
	fx := newThreeNodeFixture(t)
	for i := 4; i <= maxNodes; i++ {
		fx.join(testNode(fmt.Sprint("n", i)))
	}
	fx.mustApply(fx.createJoinToken("eighth"))
	fx.mustReject("cluster_full", &command.JoinNode{Token: "eighth", Node: testNode("n8")})
}

func TestNodeWithRolledBackDiskCannotStart(t *testing.T) {
	fx := newThreeNodeFixture(t)
	mark := fx.logIndex - 1
	fx.mustApply(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n2": mark, "n9": 1}})
	fx.mustApply(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n2": 1, "n1": 1}}) // recorded indexes never decrease
	if got := fx.node("n2").RaftIndex; got != mark {
		t.Fatalf("recorded Raft index %d, want %d", got, mark)
	}
	fx.mustReject("invalid_command", &command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n3": fx.logIndex + 1}})

	start := startNode(fx.node("n2"), "boot-2")
	start.RaftIndex = mark - 1
	fx.mustReject("disk_rolled_back", start)
	start.RaftIndex = 0
	fx.mustReject("disk_rolled_back", start)
	start.RaftIndex = mark
	start.Addr, start.Version = "new.example:1", "v2"
	start.DiskID = "disk-new"
	n := fx.mustApply(start).(command.Node)
	if n.Addr != "new.example:1" || n.Version != "v2" || n.DiskID != "disk-new" || n.Starts != 2 || n.RaftIndex != mark {
		t.Errorf("started as %+v", n)
	}
	// A retry of the same start succeeds even if the recorded index has advanced since.
	fx.mustApply(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n2": fx.logIndex}})
	if n := fx.mustApply(start).(command.Node); n.Starts != 2 || n.RaftIndex <= mark {
		t.Errorf("the same start again: %+v", n)
	}
	start.Boot = "boot-3"
	fx.mustReject("disk_rolled_back", start)
}

func TestInvalidNodeStartIsRejected(t *testing.T) {
	fx := newThreeNodeFixture(t)
	n := fx.node("n2")
	for code, edit := range map[string]func(*command.StartNode){
		"node_unknown":    func(c *command.StartNode) { c.ID = "n9" },
		"build_too_old":   func(c *command.StartNode) { c.Level = 0 },
		"disk_id_in_use":  func(c *command.StartNode) { c.DiskID = "disk-n3" },
		"invalid_command": func(c *command.StartNode) { c.Boot = "" },
	} {
		cmd := startNode(n, "boot-2")
		edit(cmd)
		fx.mustReject(code, cmd)
	}
	cmd := startNode(n, "boot-2")
	cmd.Addr = "nowhere"
	fx.mustReject("invalid_command", cmd)
}

func TestRemovedNodeRejoinsWithHigherIncarnationNumber(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(createTenant("globex"))
	fx.mustApply(&command.Assign{Moves: []command.Move{
		{Tenant: "acme", From: "n1", To: "n2"},
		{Tenant: "globex", To: "n2", Voters: replicasOn(fx, "n1", "n2", "n3")},
	}})
	before, _ := fx.state.View().Tenant("globex")
	fx.mustApply(&command.RemoveNode{ID: "n2"})
	for _, id := range []bulkhead.TenantID{"acme", "globex"} {
		if a, _ := fx.state.View().Tenant(id); a.Assigned != "" {
			t.Errorf("%s is still on %q", id, a.Assigned)
		}
	}
	after, _ := fx.state.View().Tenant("globex")
	if !slices.Equal(after.Voters, before.Voters) || after.Rev != before.Rev {
		t.Errorf("voters %v, revision %d; before %v, %d", after.Voters, after.Rev, before.Voters, before.Rev)
	}
	if !fx.state.View().Removed("n2") || len(fx.state.View().AssignedTo("n2")) != 0 {
		t.Error("n2 is not marked as removed, or still has tenants")
	}
	fx.state = restoredCopy(t, fx.state)
	for _, cmd := range []command.Command{
		&command.RemoveNode{ID: "n2"}, startNode(testNode("n2"), "b"), &command.SetDraining{ID: "n2", Draining: true},
		&command.Assign{Moves: []command.Move{{Tenant: "acme", To: "n2"}}},
	} {
		fx.mustReject("node_removed", cmd)
	}

	fx.mustApply(fx.createJoinToken("back"))
	fx.mustReject("disk_id_in_use", &command.JoinNode{Token: "back", Node: testNode("n2")})
	n := testNode("n2")
	n.DiskID = "disk-empty"
	n = fx.mustApply(&command.JoinNode{Token: "back", Node: n}).(command.Node)
	if n.Incarnation != 2 || n.RaftIndex != 0 || fx.state.View().Removed("n2") {
		t.Errorf("rejoined as %+v", n)
	}
	// The disk of the first incarnation is still listed as a replica, so no other node may join with it.
	other := testNode("n5")
	other.DiskID = "disk-n2"
	fx.mustApply(fx.createJoinToken("thief"))
	fx.mustReject("disk_id_in_use", &command.JoinNode{Token: "thief", Node: other})
}

func TestLastNodeCannotBeRemoved(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(&command.RemoveNode{ID: "n1"})
	fx.mustApply(&command.RemoveNode{ID: "n3"})
	fx.mustReject("last_node", &command.RemoveNode{ID: "n2"})
}

func TestClusterFeatureLevelCannotExceedWhatOldestNodeSupports(t *testing.T) {
	fx := newThreeNodeFixture(t)
	fx.mustApply(&command.SetLevel{Level: 1})
	fx.mustReject("level_lowered", &command.SetLevel{Level: 0})
	fx.mustReject("level_unsupported", &command.SetLevel{Level: 2})
	for _, n := range fx.state.View().Nodes() {
		n.Level = 3
		fx.mustApply(startNode(n, "upgraded"))
	}
	fx.mustApply(&command.SetLevel{Level: 3})
	if c, _ := fx.state.View().Cluster(); c.Level != 3 {
		t.Errorf("level %d", c.Level)
	}
	old := fx.node("n1")
	old.Level = 2
	fx.mustReject("build_too_old", startNode(old, "downgraded"))
}

func TestNodeListRevisionChangesOnlyWithMembership(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	if fx.state.View().NodesRev() != 0 {
		t.Error("NodesRev is not zero before InitCluster")
	}
	fx.mustApply(initCluster("n1"))
	rev := fx.state.View().NodesRev()
	if rev != fx.logIndex {
		t.Errorf("changed at %d, want %d", rev, fx.logIndex)
	}
	fx.mustApply(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n1": 1}})
	fx.mustApply(&command.SetDraining{ID: "n1"}) // no change
	fx.mustApply(fx.createJoinToken("x"))
	fx.mustApply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	if got := restoredCopy(t, fx.state).View().NodesRev(); got != rev {
		t.Errorf("changed at %d, want %d", got, rev)
	}
	fx.mustApply(&command.SetDraining{ID: "n1", Draining: true})
	if !fx.node("n1").Draining || fx.state.View().NodesRev() != fx.logIndex {
		t.Error("draining a node did not change the node and NodesRev")
	}
}

func TestNodeAddressIsOptionalOnlyInSingleNodeCluster(t *testing.T) {
	withoutAddr := func(id string) command.Node {
		n := testNode(id)
		n.Addr = ""
		return n
	}
	fx := newFixture(t)
	first := initCluster("n1")
	first.Node = withoutAddr("n1")
	fx.mustApply(first)
	fx.mustApply(startNode(withoutAddr("n1"), "boot-2"))
	fx.mustApply(startNode(testNode("n1"), "boot-3"))

	fx.mustApply(fx.createJoinToken("token"))
	fx.mustReject("invalid_command", &command.JoinNode{Token: "token", Node: withoutAddr("n2")})
	fx.mustApply(&command.JoinNode{Token: "token", Node: testNode("n2")})
	fx.mustReject("invalid_command", startNode(withoutAddr("n1"), "boot-4"))
}
