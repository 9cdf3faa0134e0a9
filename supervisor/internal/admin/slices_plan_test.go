package admin_test

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

const racks = `
kind: SliceClaim
metadata: {name: small, tenant: acme}
spec: {profile: 1g.18gb, cpu: 1}
---
kind: SliceClaim
metadata: {name: other, tenant: globex}
spec: {profile: 1g.18gb, cpu: 1}
`

// racked is a cluster of n1, which runs everybody, n2 and n3. n1 has a card on which each
// half has a slice, n2 offers a host without cards, n3 nothing.
func racked(t *testing.T) *office {
	o := newOffice(t)
	o.must(200, nil, "padmin", "POST", "/apply", wire.Apply{Objects: o.objects(racks)})
	propose := func(cmd command.Command) {
		t.Helper()
		if _, err := o.Cluster.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	node := func(id string) command.Node {
		return command.Node{ID: id, Addr: id + ".example:8082", Level: 2, DiskID: "disk-" + id, Labels: map[string]string{"rack": id}}
	}
	propose(&command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("key"), Node: node("n1")})
	for _, id := range []string{"n2", "n3"} {
		key := sha256.Sum256([]byte(id))
		propose(&command.CreateJoinToken{ID: id, Key: key[:], ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
		propose(&command.JoinNode{Token: id, Node: node(id)})
	}
	was := []command.Replica{{Node: "n1", DiskID: "disk-n1"}}
	propose(&command.SetReplicas{Tenant: "spare", OldVoters: was, Voters: append(was, command.Replica{Node: "n2", DiskID: "disk-n2"})})
	host := gpu.Resources{CPUMilli: 8000, MemoryBytes: 64 << 30}
	propose(&command.OfferSlices{Node: "n1", Inventory: gpu.Inventory{Host: host, GPUs: []gpu.Device{{
		UUID: "GPU-a", MIG: true, Compute: 7, Memory: 8, Profiles: []gpu.Profile{
			{ID: 0, Name: "1g.18gb", Compute: 1, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 7},
			{ID: 2, Name: "3g.71gb", Compute: 3, Starts: []int{0, 4}, Size: 4, Max: 2},
		},
	}}}})
	propose(&command.OfferSlices{Node: "n2", Inventory: gpu.Inventory{Host: host}})
	for _, b := range []command.BindSlice{{Tenant: "acme", Claim: "small"}, {Tenant: "globex", Claim: "other"}} {
		b.Node, b.ClaimGeneration, b.State, b.Placement = "n1", 1, "ready", &gpu.SlicePlacement{Resources: gpu.Resources{CPUMilli: 1000}, GPU: "GPU-a", Profile: "1g.18gb", Start: 1, Size: 1}
		if b.Tenant == "globex" {
			b.Placement.Start = 5
		}
		propose(&b)
	}
	return o
}

func TestPlanSlices(t *testing.T) {
	o := racked(t)
	for _, c := range []struct {
		name, tenant, spec string
		node               string // "" = the claim waits
		moves              int
		reason             string
	}{
		{"beside the others", "acme", "{profile: 1g.18gb}", "n1", 0, ""},
		{"after one of them has moved", "acme", "{profile: 3g.71gb}", "n1", 1, ""},
		{"of the host, where the tenant is", "acme", "{cpu: 2}", "n1", 0, ""},
		{"of a host that the tenant is not on", "spare", "{cpu: 8}", "n2", 0, ""},
		{"with the label of another node", "spare", "{cpu: 1, labels: {rack: n2}}", "n2", 0, ""},
		{"with a label that no node has", "spare", "{cpu: 1, labels: {rack: n9}}", "", 0, "n1: lacks the label rack=n9; n2: lacks"},
		{"too large", "acme", "{cpu: 9}", "", 0, "n1: the node gives model servers 8 cores"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var plan wire.SlicePlan
			text := "kind: SliceClaim\nmetadata: {name: new, tenant: " + c.tenant + "}\nspec: " + c.spec + "\n"
			o.must(200, &plan, "padmin", "POST", "/slices/plan", wire.Objects{Objects: o.objects(text)})
			var got wire.PlannedSlice
			for _, s := range plan.Claims {
				if s.Claim == "new" {
					got = s
				}
			}
			if got.Node != c.node || (got.Placement != nil) != (c.node != "") || len(plan.Moves) != c.moves || !strings.HasPrefix(got.Reason, c.reason) {
				t.Errorf("%+v", plan)
			}
		})
	}
	o.fleet.UpdateStatus(func(st *wire.ClusterStatus) { st.Nodes[1].Alive = false })
	var plan wire.SlicePlan
	o.must(200, &plan, "padmin", "POST", "/slices/plan", wire.Objects{Objects: o.objects("kind: SliceClaim\nmetadata: {name: new, tenant: spare}\nspec: {cpu: 8}\n")})
	if len(plan.Claims) != 1 || !strings.Contains(plan.Claims[0].Reason, "n2: is down") {
		t.Errorf("%+v", plan)
	}
}

// Who sees slices sees those of the own tenants.
func TestSlicesOfOthersAreHidden(t *testing.T) {
	o := racked(t)
	for who, want := range map[string][]bulkhead.TenantID{"padmin": {"acme", "acme", "globex"}, "user": {"acme", "acme"}, "other": {"globex"}} {
		var list wire.Slices
		o.must(200, &list, who, "GET", "/slices", nil)
		var got []bulkhead.TenantID
		for _, s := range list.Slices {
			got = append(got, s.Tenant)
		}
		if strings.Join(names(got), " ") != strings.Join(names(want), " ") {
			t.Errorf("%s sees slices of %v", who, got)
		}
	}
}

func names(ids []bulkhead.TenantID) (list []string) {
	for _, id := range ids {
		list = append(list, string(id))
	}
	return list
}
