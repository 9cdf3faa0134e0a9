package daemon

import (
	"context"
	"crypto/rand"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// nodeRemovalFixture is the clusterAdmin of node n1. The nodes n2 and n3 exist only in its state.
type nodeRemovalFixture struct {
	*clusterAdmin
	t    *testing.T
	logs *observer.ObservedLogs
}

// newNodeRemovalFixture creates the tenants in votersByTenant, with replicas on the listed nodes.
func newNodeRemovalFixture(t *testing.T, votersByTenant map[bulkhead.TenantID][]string) *nodeRemovalFixture {
	t.Helper()
	raft, err := cluster.Open(t.Context(), cluster.Config{NodeID: "n1", Dir: t.TempDir(), FailStop: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raft.Close() })
	core, logs := observer.New(zap.ErrorLevel)
	noStatus := func(context.Context) wire.ClusterStatus { return wire.ClusterStatus{} }
	f := &nodeRemovalFixture{clusterAdmin: &clusterAdmin{cluster: raft, status: noStatus, log: zap.New(core)}, t: t, logs: logs}

	f.mustPropose(initCommand())
	f.mustPropose(joinCommands("n2")...)
	f.mustPropose(joinCommands("n3")...)
	for id, nodes := range votersByTenant {
		var voters []command.Replica
		for _, node := range nodes {
			voters = append(voters, command.Replica{Node: node, DiskID: "disk-" + node})
		}
		f.mustPropose(
			&command.Apply{Upsert: []manifest.Object{tenantObject(string(id))}},
			&command.Assign{Moves: []command.Move{{Tenant: id, To: "n1", Voters: voters}}},
			&command.BeginEpoch{Tenant: id, Node: "n1", PublicKey: make([]byte, 32)},
		)
	}
	return f
}

func (f *nodeRemovalFixture) mustPropose(commands ...command.Command) {
	f.t.Helper()
	for _, cmd := range commands {
		if _, err := f.cluster.Propose(f.t.Context(), cmd); err != nil {
			f.t.Fatal(err)
		}
	}
}

// checkVoters fails the test unless the tenant's voters are on exactly the given nodes.
func (f *nodeRemovalFixture) checkVoters(id bulkhead.TenantID, want ...string) {
	f.t.Helper()
	tenant, _ := f.cluster.State().View().Tenant(id)
	var got []string
	for _, voter := range tenant.Voters {
		got = append(got, voter.Node)
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("the voters of %s are %v, want %v", id, got, want)
	}
}

// checkRemove removes a node and checks the error code. An empty wantCode means success.
func (f *nodeRemovalFixture) checkRemove(node string, acceptLoss bool, wantCode bulkhead.Code) {
	f.t.Helper()
	err := f.Remove(f.t.Context(), rand.Text(), node, acceptLoss)
	var code bulkhead.Code
	if err != nil {
		code = bulkhead.AsError(err).Code
	}
	if code != wantCode {
		f.t.Errorf("remove %s with acceptLoss=%t: got %v, want code %q", node, acceptLoss, err, wantCode)
	}
	if _, isMember := f.cluster.State().View().Node(node); code == bulkhead.CodeReplicasAtRisk && !isMember {
		f.t.Fatalf("%s was removed although the request was refused", node)
	}
}

func TestForcedNodeRemovalDropsLostReplicasOnlyWhereQuorumIsLost(t *testing.T) {
	f := newNodeRemovalFixture(t, map[bulkhead.TenantID][]string{
		"three": {"n1", "n2", "n3"}, "two": {"n1", "n2"}, "away": {"n3"}, "own": {"n1"}, "new": nil,
	})
	f.checkRemove("n9", false, bulkhead.CodeNodeUnknown)
	f.checkRemove("n9", true, bulkhead.CodeNodeUnknown)

	// Refused, because the journal of tenant "two" would lose its quorum.
	f.checkRemove("n2", false, bulkhead.CodeReplicasAtRisk)
	f.checkRemove("n2", true, "")
	f.checkRemove("n2", true, "") // a retry, as after a lost response
	f.checkVoters("two", "n1")
	f.checkVoters("three", "n1", "n2", "n3") // unchanged, because this journal still has a quorum

	f.checkRemove("n3", false, bulkhead.CodeReplicasAtRisk)
	// Fails, because no replica of the journal of tenant "away" is left.
	f.checkRemove("n3", true, bulkhead.CodeReplicasLost)
	f.checkVoters("three", "n1")
	f.checkVoters("away", "n3")

	f.mustPropose(&command.Apply{Delete: []manifest.Ref{{Kind: manifest.KindTenant, Name: "away"}}})
	f.checkRemove("n3", true, "")
	f.checkRemove("n1", true, bulkhead.CodeLastNode)

	logged := map[any]int{}
	for _, entry := range f.logs.All() {
		logged[entry.ContextMap()["tenant"]]++
	}
	if len(logged) != 3 || logged["two"] != 1 || logged["three"] != 1 || logged["away"] == 0 {
		t.Errorf("errors logged per tenant: %v", logged)
	}
}

// If nodes are replaced one after the other and the new ones receive nothing, the last old node
// must not be removed without an operator's consent.
func TestNodeWithLastIntactReplicaIsNotRemoved(t *testing.T) {
	items := []string{wire.ShareItem("three"), wire.PluginItem("ab12"), wire.AuditFileItem("ab12"), wire.JournalItem("three"), wire.MissingAll}
	for _, item := range items {
		f := newNodeRemovalFixture(t, map[bulkhead.TenantID][]string{"three": {"n1", "n2", "n3"}})
		status := wire.ClusterStatus{Nodes: []wire.NodeStatus{
			{ID: "n1", Alive: true},
			{ID: "n2", Alive: true, Missing: []string{"share/other", item}},
			{ID: "n3"}, // a node that is down counts as holding nothing
		}}
		f.status = func(context.Context) wire.ClusterStatus { return status }
		f.checkRemove("n1", false, bulkhead.CodeReplicasAtRisk)

		n3 := &status.Nodes[2]
		n3.Alive, n3.Missing = true, []string{item}
		f.checkRemove("n1", false, bulkhead.CodeReplicasAtRisk)

		n3.Missing = nil
		f.checkRemove("n1", false, "")
	}
}

func TestDataStoredOnNoOtherLiveNodeIsDetected(t *testing.T) {
	alive := func(id string, missing ...string) wire.NodeStatus {
		return wire.NodeStatus{ID: id, Alive: true, Missing: missing}
	}
	down := func(id string, missing ...string) wire.NodeStatus { return wire.NodeStatus{ID: id, Missing: missing} }
	view := newNodeRemovalFixture(t, map[bulkhead.TenantID][]string{"two": {"n1", "n2"}}).cluster.State().View()

	for _, tc := range []struct {
		nodes []wire.NodeStatus
		want  []string
	}{
		{[]wire.NodeStatus{alive("n1"), alive("n2"), alive("n3")}, nil},
		{[]wire.NodeStatus{alive("n1"), alive("n2", "a", "b"), alive("n3", "b")}, []string{"b"}},
		{[]wire.NodeStatus{alive("n1", "b"), alive("n2", "a", "b"), alive("n3", "b")}, nil},
		{[]wire.NodeStatus{down("n1"), alive("n2", "a"), alive("n3", "a")}, []string{"a"}},
		{[]wire.NodeStatus{down("n1", "a"), alive("n2", "a"), alive("n3", "a")}, nil},
		{[]wire.NodeStatus{alive("n1"), alive("n2", "a"), down("n3")}, []string{"a"}},
		{[]wire.NodeStatus{alive("n1"), alive("n2", "*"), alive("n3", "a")}, []string{"a"}},
		{[]wire.NodeStatus{alive("n1"), alive("n2", "*"), alive("n3")}, nil},
		// Node n3 holds no replica of this journal.
		{[]wire.NodeStatus{alive("n1"), alive("n2", "journal/two"), alive("n3")}, []string{"journal/two"}},
	} {
		if got := itemsWithLastReplicaOn(view, tc.nodes, "n1"); !slices.Equal(got, tc.want) {
			t.Errorf("%+v: got %q, want %q", tc.nodes, got, tc.want)
		}
	}
}
