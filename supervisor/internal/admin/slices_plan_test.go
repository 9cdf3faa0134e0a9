package admin_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

func gpuSliceClaimManifest(tenant bulkhead.TenantID, name, spec string) string {
	return fmt.Sprintf("kind: SliceClaim\nmetadata: {name: %s, tenant: %s}\nspec: %s\n", name, tenant, spec)
}

// newGPUFixture extends newMultiTenantFixture with three nodes, each with the label rack=ID:
//
//   - n1 runs all tenants and has one GPU, with a small slice in each half.
//   - n2 is a replica of the tenant spare and offers only CPUs.
//   - n3 offers nothing.
func newGPUFixture(t *testing.T) *fixture {
	t.Helper()
	f := newMultiTenantFixture(t)
	node := func(id string) command.Node {
		return command.Node{ID: id, Addr: id + ".example:8082", Level: 2, DiskID: "disk-" + id, Labels: map[string]string{"rack": id}}
	}
	f.propose(&command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("key"), Node: node("n1")})
	for _, id := range []string{"n2", "n3"} {
		key := sha256.Sum256([]byte(id))
		f.propose(&command.CreateJoinToken{ID: id, Key: key[:], ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
		f.propose(&command.JoinNode{Token: id, Node: node(id)})
	}
	n1, n2 := command.Replica{Node: "n1", DiskID: "disk-n1"}, command.Replica{Node: "n2", DiskID: "disk-n2"}
	f.propose(&command.SetReplicas{Tenant: "spare", OldVoters: []command.Replica{n1}, Voters: []command.Replica{n1, n2}})

	host := gpu.Resources{CPUMilli: 8000, MemoryBytes: 64 << 30}
	device := gpu.Device{UUID: "GPU-a", MIG: true, Compute: 7, Memory: 8, Profiles: []gpu.Profile{
		{ID: 0, Name: "1g.18gb", Compute: 1, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 7},
		{ID: 2, Name: "3g.71gb", Compute: 3, Starts: []int{0, 4}, Size: 4, Max: 2},
	}}
	f.propose(&command.OfferSlices{Node: "n1", Inventory: gpu.Inventory{Host: host, GPUs: []gpu.Device{device}}})
	f.propose(&command.OfferSlices{Node: "n2", Inventory: gpu.Inventory{Host: host}})

	bindSmallSlice := func(tenant bulkhead.TenantID, start int) {
		f.apply(gpuSliceClaimManifest(tenant, "small", "{profile: 1g.18gb, cpu: 1}"))
		placement := &gpu.SlicePlacement{Resources: gpu.Resources{CPUMilli: 1000}, GPU: "GPU-a", Profile: "1g.18gb", Start: start, Size: 1}
		f.propose(&command.BindSlice{Tenant: tenant, Claim: "small", ClaimGeneration: 1, Node: "n1", State: "ready", Placement: placement})
	}
	bindSmallSlice("acme", 1)
	bindSmallSlice("globex", 5)
	return f
}

// previewGPUSlicePlacement returns the planned placement of a new request for a GPU slice, and the number of existing slices
// that must move to make room.
func previewGPUSlicePlacement(f *fixture, tenant bulkhead.TenantID, spec string) (planned wire.PlannedSlice, moves int) {
	f.t.Helper()
	var plan wire.SlicePlan
	f.expect(200, "POST", "/slices/plan", wire.Objects{Objects: f.parseManifest(gpuSliceClaimManifest(tenant, "new", spec))}).decode(&plan)
	i := slices.IndexFunc(plan.Claims, func(claim wire.PlannedSlice) bool { return claim.Claim == "new" })
	if i < 0 {
		f.t.Fatalf("the plan %+v omits the new claim", plan)
	}
	return plan.Claims[i], len(plan.Moves)
}

func TestGPUPlacementPreviewAssignsANodeOrExplainsWhyRequestDoesNotFit(t *testing.T) {
	f := newGPUFixture(t)
	tests := []struct {
		name   string
		tenant bulkhead.TenantID
		spec   string
		node   string // expected node; empty if the GPU slice fits nowhere
		moves  int
		reason string
	}{
		{name: "fits next to the other slices", tenant: "acme", spec: "{profile: 1g.18gb}", node: "n1"},
		{name: "fits after a slice has moved", tenant: "acme", spec: "{profile: 3g.71gb}", node: "n1", moves: 1},
		{name: "CPUs on the tenant's node", tenant: "acme", spec: "{cpu: 2}", node: "n1"},
		{name: "CPUs on a replica", tenant: "spare", spec: "{cpu: 8}", node: "n2"},
		{name: "label of a replica", tenant: "spare", spec: "{cpu: 1, labels: {rack: n2}}", node: "n2"},
		{name: "unknown label", tenant: "spare", spec: "{cpu: 1, labels: {rack: n9}}", reason: "n1: lacks the label rack=n9; n2: lacks"},
		{name: "too large", tenant: "acme", spec: "{cpu: 9}", reason: "n1: the node gives model servers 8 cores"},
	}
	for _, tt := range tests {
		got, moves := previewGPUSlicePlacement(f, tt.tenant, tt.spec)
		isPlaced := got.Placement != nil
		if got.Node != tt.node || isPlaced != (tt.node != "") || moves != tt.moves || !strings.HasPrefix(got.Reason, tt.reason) {
			t.Errorf("%s: got %+v with %d moves", tt.name, got, moves)
		}
	}

	f.membership.UpdateStatus(func(status *wire.ClusterStatus) { status.Nodes[1].Alive = false })
	if got, _ := previewGPUSlicePlacement(f, "spare", "{cpu: 8}"); !strings.Contains(got.Reason, "n2: is down") {
		t.Errorf("while n2 is down: got %+v", got)
	}
}
