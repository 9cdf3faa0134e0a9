package admin_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// isWaitForNodesCall reports whether a call of the fake membership waited for all nodes to apply an index.
func isWaitForNodesCall(call string) bool { return strings.HasPrefix(call, "everywhere ") }

// checkMembershipCalls compares the calls of the fake membership, except for those that wait for replication, with
// want.
func checkMembershipCalls(f *fixture, want ...string) {
	f.t.Helper()
	if got := slices.DeleteFunc(f.membership.Calls(), isWaitForNodesCall); !slices.Equal(got, want) {
		f.t.Errorf("membership calls = %q, want %q", got, want)
	}
}

func markNodeN3Down(status *wire.ClusterStatus) { status.Nodes[2].Alive = false }

func TestClusterStatusEndpointReturnsStatusOfClusterMembers(t *testing.T) {
	f := newFixture(t)
	var status wire.ClusterStatus
	f.get("/cluster").decode(&status)
	if len(status.Nodes) != 3 || status.Leader != "n1" || status.FailureTolerance != 1 {
		t.Errorf("status = %+v", status)
	}

	f.membership.Fail(bulkhead.NewError(bulkhead.CodeClusterUnavailable, "There is no leader."))
	f.do("GET", "/cluster", nil).mustContain("There is no leader.")
}

func TestNodeStatusIncludesHashOfReplicatedStateOnRequest(t *testing.T) {
	f := newAcmeFixture(t)
	var plain, before, after wire.Status
	f.get("/status").decode(&plain)
	f.get("/status?digest=true").decode(&before)
	f.createKey(serviceAccountKeyRequest("prod"))
	f.get("/status?digest=true").decode(&after)

	if plain.Digest != "" {
		t.Errorf("the digest was computed without being requested: %+v", plain)
	}
	if len(before.Digest) != 64 || before.Digest == after.Digest || before.Index == after.Index {
		t.Errorf("status before a write: %+v; after it: %+v", before, after)
	}
}

func TestJoinTokenLifetimeHasADefaultAndALimit(t *testing.T) {
	f := newFixture(t)
	var token wire.JoinToken
	f.expect(201, "POST", "/cluster/tokens", wire.CreateJoinToken{ExpiresIn: 90}).decode(&token)
	if token.Token == "" {
		t.Errorf("token = %+v, want a secret", token)
	}
	f.expect(201, "POST", "/cluster/tokens", wire.CreateJoinToken{})
	f.expect(422, "POST", "/cluster/tokens", wire.CreateJoinToken{ExpiresIn: 1 << 30})
	checkMembershipCalls(f, "token 1m30s", "token 1h0m0s")
}

func TestNodeDrainCanBeStartedAndStopped(t *testing.T) {
	f := newFixture(t)
	var node wire.NodeStatus
	f.expect(200, "POST", "/cluster/nodes/n2/drain", wire.Drain{}).decode(&node)
	if node.ID != "n2" || !node.Draining {
		t.Errorf("node = %+v, want n2 to be draining", node)
	}
	f.expect(200, "POST", "/cluster/nodes/n2/drain", wire.Drain{Off: true})
	f.expect(404, "POST", "/cluster/nodes/n9/drain", wire.Drain{})
	checkMembershipCalls(f, "draining n2 true", "draining n2 false")
}

func TestLeadershipIsTransferredOnlyToLiveMembers(t *testing.T) {
	f := newFixture(t)
	f.expect(200, "POST", "/cluster/transfer", wire.Transfer{})
	f.expect(200, "POST", "/cluster/transfer", wire.Transfer{To: "n3"})
	f.expect(404, "POST", "/cluster/transfer", wire.Transfer{To: "n9"})
	f.membership.UpdateStatus(markNodeN3Down)
	f.expect(409, "POST", "/cluster/transfer", wire.Transfer{To: "n3"})
	checkMembershipCalls(f, "transfer n2", "transfer n3")

	f.membership.Fail(cluster.ErrUnknownOutcome)
	f.expect(504, "POST", "/cluster/transfer", wire.Transfer{})
}

func TestRemovingAVoterMustLeaveTwoLiveVoters(t *testing.T) {
	keepAll := func(*wire.ClusterStatus) {}
	dropN3 := func(status *wire.ClusterStatus) { status.Nodes = status.Nodes[:2] }
	demoteN3 := func(status *wire.ClusterStatus) { status.Nodes[2].Voter = false }
	recoverFromN1 := func(status *wire.ClusterStatus) {
		for i := 1; i < len(status.Nodes); i++ {
			status.Nodes[i].Voter = false
			status.Nodes[i].Alive = false
		}
	}
	tests := []struct {
		name   string
		setUp  func(*wire.ClusterStatus)
		node   string
		status int
	}{
		{"one of three voters", keepAll, "n3", 204},
		{"the dead voter", markNodeN3Down, "n3", 204},
		{"a live voter while another is dead", markNodeN3Down, "n2", 409},
		{"one of two voters", dropN3, "n2", 409},
		{"one of two voters with a learner", demoteN3, "n2", 409},
		{"the learner", demoteN3, "n3", 204},
		{"an unknown node", keepAll, "n9", 404},
		{"a lost node after a recovery", recoverFromN1, "n2", 204},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			f.membership.UpdateStatus(tt.setUp)
			f.expect(tt.status, "DELETE", "/cluster/nodes/"+tt.node, nil)
			if tt.status == 204 {
				checkMembershipCalls(f, "remove "+tt.node)
			} else {
				checkMembershipCalls(f)
			}
		})
	}
}

func TestNodeRemovalAcceptingDataLossStillRequiresEnoughLiveVoters(t *testing.T) {
	f := newFixture(t)
	f.expect(204, "DELETE", "/cluster/nodes/n3?accept_loss=true", nil)
	// A node whose earlier removal was interrupted is no longer listed in the status.
	f.expect(204, "DELETE", "/cluster/nodes/n9?accept_loss=true", nil)
	f.expect(422, "DELETE", "/cluster/nodes/n3?accept_loss=perhaps", nil)
	checkMembershipCalls(f, "remove n3 accepting loss", "remove n9 accepting loss")

	f.membership.UpdateStatus(markNodeN3Down)
	f.expect(409, "DELETE", "/cluster/nodes/n2?accept_loss=true", nil)
	checkMembershipCalls(f)
}

func TestSnapshotCanBeSavedAndRestored(t *testing.T) {
	f := newFixture(t)
	snapshot := f.get("/cluster/snapshot").body
	f.withBinaryBody().expect(200, "PUT", "/cluster/snapshot", snapshot)
	f.withBinaryBody().expect(422, "PUT", "/cluster/snapshot", snapshot[:4])
	checkMembershipCalls(f, "save", "restore")

	f.membership.Fail(errors.New("disk /secret/path"))
	if resp := f.do("GET", "/cluster/snapshot", nil); !resp.aborted {
		t.Errorf("a snapshot that failed midway looks complete: %v", resp)
	}
}

func TestAdminWritesReturnOnlyAfterTakingEffectOnEveryNode(t *testing.T) {
	f := newAcmeFixture(t)
	checkWaited := func(action string) {
		t.Helper()
		want := []string{fmt.Sprintf("everywhere %d", f.view().Index())}
		if got := f.membership.Calls(); !slices.Equal(got, want) {
			t.Errorf("%s: membership calls = %q, want %q", action, got, want)
		}
	}

	key := f.createKey(serviceAccountKeyRequest("prod"))
	checkWaited("create key")
	f.expect(200, "POST", keyPath(key.ID, "revoke"), nil)
	checkWaited("revoke key")
	f.expect(200, "POST", "/tenants/acme/suspend", nil)
	checkWaited("suspend tenant")

	f.get("/keys")
	if slices.ContainsFunc(f.membership.Calls(), isWaitForNodesCall) {
		t.Error("a read waited for the other nodes")
	}
}

func TestWritesOtherThanAPIKeyCreationFailIfANodeDoesNotConfirmThem(t *testing.T) {
	f := newAcmeFixture(t)
	key := f.createKey(serviceAccountKeyRequest("prod"))
	f.membership.Fail(errors.New("n3 does not respond"))

	f.expect(504, "POST", keyPath(key.ID, "revoke"), nil).mustContain("not every node has confirmed")
	f.expect(504, "POST", "/tenants/acme/resume", nil)

	// The response is the only opportunity to return the new key's secret.
	if f.createKey(serviceAccountKeyRequest("prod")).Key == "" {
		t.Error("the new key's secret was lost")
	}
}
