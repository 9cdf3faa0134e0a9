package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"pgregory.net/rapid"
)

const gib = 1 << 30

// testGPU returns a MIG-enabled GPU with 7 compute slices, 8 memory slices and three profiles.
func testGPU(uuid string) gpu.Device {
	return gpu.Device{UUID: uuid, Model: "NVIDIA H200", MemoryBytes: 141 * gib, MIG: true, Compute: 7, Memory: 8, Profiles: []gpu.Profile{
		{ID: 0, Name: "1g.18gb", Compute: 1, MemoryBytes: 16 * gib, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 7},
		{ID: 2, Name: "3g.71gb", Compute: 3, MemoryBytes: 69 * gib, Starts: []int{0, 4}, Size: 4, Max: 2},
		{ID: 7, Name: "1g.18gb+me", Compute: 1, MemoryBytes: 16 * gib, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 1},
	}}
}

func offerGPUs(node string, gpus ...gpu.Device) *command.OfferSlices {
	host := gpu.Resources{CPUMilli: 16_000, MemoryBytes: 64 * gib}
	return &command.OfferSlices{Node: node, Inventory: gpu.Inventory{Boot: "b1", Host: host, GPUs: gpus}}
}

func claimObject(tenant, name string, exclusive bool) manifest.Object {
	spec := &manifest.SliceClaim{Profile: "1g.18gb", ExclusiveGPU: exclusive}
	return manifest.Object{Ref: claimRef(bulkhead.TenantID(tenant), name), Spec: spec}
}

func modelObject(tenant, name, claim string) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindModel, Tenant: bulkhead.TenantID(tenant), Name: name},
		Spec: &manifest.Model{Claim: claim, Engine: "llama.cpp", Weights: "tiny"},
	}
}

func weightsObject() manifest.Object {
	file := manifest.WeightFile{Name: "a.gguf", Size: 9, SHA256: strings.Repeat("a", 64)}
	spec := &manifest.Weights{Files: []manifest.WeightFile{file}}
	return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindWeights, Name: "tiny"}, Spec: spec}
}

// eighthOfGPU returns the placement of a 1g slice, which takes an eighth of a GPU's memory.
func eighthOfGPU(uuid string, start int) *gpu.SlicePlacement {
	host := gpu.Resources{CPUMilli: 2000, MemoryBytes: 4 * gib}
	return &gpu.SlicePlacement{Resources: host, GPU: uuid, Profile: "1g.18gb", Start: start, Size: 1}
}

// halfOfGPU returns the placement of a 3g slice, which takes half of a GPU's memory.
func halfOfGPU(uuid string, start int) *gpu.SlicePlacement {
	return &gpu.SlicePlacement{GPU: uuid, Profile: "3g.71gb", ID: 2, Start: start, Size: 4}
}

// allocateGPUSlice returns a command that allocates the part p of a GPU to a tenant's request (claim), or marks the
// request as pending if p is nil.
func allocateGPUSlice(tenant, claim, node string, p *gpu.SlicePlacement) *command.BindSlice {
	cmd := &command.BindSlice{Tenant: bulkhead.TenantID(tenant), Claim: claim, ClaimGeneration: 1, Node: node, Placement: p, State: "bound"}
	if p == nil {
		cmd.State, cmd.Reason = "pending", "no GPU has room"
	}
	return cmd
}

// applySliceCommands applies the commands about GPU slices that belong in the golden log, the recorded
// commands that every later build must replay. The tenant acme must be assigned to the node n2.
func (fx *fixture) applySliceCommands() {
	fx.t.Helper()
	fx.mustApply(offerGPUs("n2", testGPU("GPU-a"), testGPU("GPU-b")))
	fx.mustReject("node_unknown", offerGPUs("n9"))
	fx.mustApply(upsert(weightsObject(), claimObject("acme", "c1", false), claimObject("acme", "c2", true), modelObject("acme", "own", "c1")))
	fx.mustReject("still_referenced", deleteObject(claimObject("acme", "c1", false)))
	fx.mustApply(allocateGPUSlice("acme", "c1", "n2", nil))
	fx.mustApply(allocateGPUSlice("acme", "c1", "n2", eighthOfGPU("GPU-a", 3)))
	fx.mustReject("slice_taken", allocateGPUSlice("acme", "c2", "n2", halfOfGPU("GPU-a", 0)))
	fx.mustApply(allocateGPUSlice("acme", "c2", "n2", halfOfGPU("GPU-a", 4)))
	fx.mustReject("not_assigned", allocateGPUSlice("acme", "c2", "n1", nil))
}

// newGPUFixture returns a fixture in which node n1 offers two GPUs. The tenant acme has the GPU slice requests
// (claims) c1, c2 and c3; globex has the claim c1 and the exclusive claim "only".
func newGPUFixture(t testing.TB) *fixture {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(createTenant("globex"))
	fx.mustApply(upsert(claimObject("acme", "c1", false), claimObject("acme", "c2", false), claimObject("acme", "c3", false),
		claimObject("globex", "c1", false), claimObject("globex", "only", true)))
	fx.assignTenants()
	fx.mustApply(offerGPUs("n1", testGPU("GPU-a"), testGPU("GPU-b")))
	return fx
}

func TestGPUSliceIsAllocatedOnlyWhereItFits(t *testing.T) {
	type inventory = gpu.Inventory
	acme := func(claim string, p *gpu.SlicePlacement) *command.BindSlice {
		return allocateGPUSlice("acme", claim, "n1", p)
	}
	globex := func(claim string, p *gpu.SlicePlacement) *command.BindSlice {
		return allocateGPUSlice("globex", claim, "n1", p)
	}
	withState := func(state string, generation uint64, p *gpu.SlicePlacement) *command.BindSlice {
		return &command.BindSlice{Tenant: "acme", Claim: "c1", ClaimGeneration: generation, Node: "n1", State: state, Placement: p}
	}
	disableMIG := func(i *inventory) { i.GPUs[0].MIG = false }
	whole := &gpu.SlicePlacement{GPU: "GPU-a"}
	const taken = "slice_taken"

	for _, c := range []struct {
		name  string
		offer func(*inventory)   // edits the node's inventory, if not nil
		first *command.BindSlice // applied before cmd, if not nil
		cmd   *command.BindSlice
		code  string // expected error code, or "" if cmd succeeds
	}{
		{"free placement", nil, nil, acme("c1", eighthOfGPU("GPU-a", 6)), ""},
		{"next to another slice", nil, acme("c1", eighthOfGPU("GPU-a", 3)), globex("c1", halfOfGPU("GPU-a", 4)), ""},
		{"overlapping another slice", nil, acme("c1", eighthOfGPU("GPU-a", 3)), globex("c1", halfOfGPU("GPU-a", 0)), taken},
		{"same position on another GPU", nil, acme("c1", eighthOfGPU("GPU-a", 3)), globex("c1", eighthOfGPU("GPU-b", 3)), ""},
		{"invalid start for the profile", nil, nil, acme("c1", halfOfGPU("GPU-a", 1)), taken},
		{"unknown profile", nil, nil, acme("c1", &gpu.SlicePlacement{GPU: "GPU-a", Profile: "2g.35gb", ID: 1, Size: 2}), taken},
		{"unknown GPU", nil, nil, acme("c1", eighthOfGPU("GPU-c", 0)), taken},
		{"faulty GPU", func(i *inventory) { i.GPUs[0].Fault = "XID 79" }, nil, acme("c1", eighthOfGPU("GPU-a", 0)), taken},
		{
			"overlapping an unmanaged instance", func(i *inventory) { i.GPUs[0].Instances = []gpu.Instance{{ID: 2, Start: 0, Size: 4}} },
			nil, acme("c1", eighthOfGPU("GPU-a", 3)), taken,
		},
		{
			"too many compute slices", func(i *inventory) { i.GPUs[0].Compute = 3 },
			acme("c1", eighthOfGPU("GPU-a", 0)), acme("c2", halfOfGPU("GPU-a", 4)), taken,
		},
		{
			"too many slices of a profile", func(i *inventory) { i.GPUs[0].Profiles[0].Max = 1 },
			acme("c1", eighthOfGPU("GPU-a", 0)), acme("c2", eighthOfGPU("GPU-a", 1)), taken,
		},
		{"whole GPU with MIG enabled", nil, nil, acme("c1", whole), taken},
		{"whole GPU", disableMIG, nil, acme("c1", whole), ""},
		{"whole GPU twice", disableMIG, acme("c1", whole), acme("c2", whole), taken},
		{"slice with MIG disabled", disableMIG, nil, acme("c1", eighthOfGPU("GPU-a", 0)), taken},
		{
			"not enough host memory", func(i *inventory) { i.Host.MemoryBytes = 7 * gib },
			acme("c1", eighthOfGPU("GPU-a", 0)), acme("c2", eighthOfGPU("GPU-b", 0)), taken,
		},
		{"profile without a GPU", nil, nil, acme("c1", &gpu.SlicePlacement{Profile: "1g.18gb"}), taken},
		{"host resources only", nil, nil, acme("c1", &gpu.SlicePlacement{Resources: gpu.Resources{CPUMilli: 16_000}}), ""},
		{"exclusive claim on another tenant's GPU", nil, acme("c1", eighthOfGPU("GPU-a", 0)), globex("only", eighthOfGPU("GPU-a", 1)), taken},
		{"GPU exclusive to another tenant", nil, globex("only", eighthOfGPU("GPU-a", 0)), acme("c1", eighthOfGPU("GPU-a", 1)), taken},
		{"GPU exclusive to the same tenant", nil, globex("only", eighthOfGPU("GPU-a", 0)), globex("c1", eighthOfGPU("GPU-a", 1)), ""},
		{"unknown claim", nil, nil, acme("c9", nil), "object_not_found"},
		{"wrong claim generation", nil, nil, withState("pending", 2, nil), taken},
		{"unknown tenant", nil, nil, allocateGPUSlice("nobody", "c1", "n1", nil), "tenant_not_found"},
		{"node without an offer", nil, nil, allocateGPUSlice("acme", "c1", "n2", nil), "not_assigned"},
		{"bound without a placement", nil, nil, withState("bound", 1, nil), "invalid_command"},
		{"pending with a placement", nil, nil, withState("pending", 1, eighthOfGPU("GPU-a", 0)), "invalid_command"},
		{"unknown state", nil, nil, withState("asleep", 1, nil), "invalid_command"},
	} {
		t.Run(c.name, func(t *testing.T) {
			fx := newGPUFixture(t)
			if c.offer != nil {
				o := offerGPUs("n1", testGPU("GPU-a"), testGPU("GPU-b"))
				c.offer(&o.Inventory)
				fx.mustApply(o)
			}
			if c.first != nil {
				fx.mustApply(c.first)
			}
			if c.code != "" {
				fx.mustReject(c.code, c.cmd)
				return
			}
			b := fx.mustApply(c.cmd).(Binding)
			if list := fx.state.View().Bindings(c.cmd.Tenant); b.Generation != fx.logIndex || !slices.Contains(list, b) {
				t.Errorf("bound as %+v, the state has %+v", b, list)
			}
		})
	}
}

// TestGPUAllocationVersionChangesOnlyWhenItsLocationOnGPUChanges checks that an allocation keeps its generation number
// when only its status changes, because the node's driver rejects calls with an outdated generation.
func TestGPUAllocationVersionChangesOnlyWhenItsLocationOnGPUChanges(t *testing.T) {
	fx := newGPUFixture(t)
	first := fx.mustApply(allocateGPUSlice("acme", "c1", "n1", eighthOfGPU("GPU-a", 0))).(Binding)
	fx.mustApply(offerGPUs("n1")) // both GPUs have disappeared
	lost := allocateGPUSlice("acme", "c1", "n1", eighthOfGPU("GPU-a", 0))
	lost.State, lost.Reason = "lost", "the GPU has failed"
	if b := fx.mustApply(lost).(Binding); b.Generation != first.Generation || b.State != "lost" {
		t.Errorf("%+v after %+v", b, first)
	}
	if b := fx.mustApply(allocateGPUSlice("acme", "c1", "n1", nil)).(Binding); b.Generation != fx.logIndex {
		t.Errorf("the generation did not change when the placement was removed: %+v", b)
	}
}

func TestGPUAllocationIsReleasedWhenItsRequestOrTenantOrNodeGoesAway(t *testing.T) {
	for _, c := range []struct {
		name string
		end  func(fx *fixture)
	}{
		{"the claim is deleted", func(fx *fixture) { fx.mustApply(deleteObject(claimObject("acme", "c1", false))) }},
		{"the claim is changed", func(fx *fixture) { fx.mustApply(upsert(claimObject("acme", "c1", true))) }},
		{"the tenant moves", func(fx *fixture) { fx.mustApply(moveTenant("acme", "n2", "n3")) }},
		{"the tenant is erased", func(fx *fixture) { fx.erase("acme") }},
		{"the tenant is deleted", func(fx *fixture) {
			fx.mustApply(&command.Apply{Delete: refsOf(append(createTenant("acme").Upsert, claimObject("acme", "c1", false))...)})
		}},
		{"the node is removed", func(fx *fixture) { fx.mustApply(&command.RemoveNode{ID: "n2"}) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			fx := newThreeNodeFixture(t)
			fx.mustApply(upsert(claimObject("acme", "c1", false)))
			if at, _ := fx.state.View().Tenant("acme"); at.Assigned != "n2" {
				fx.mustApply(moveTenant("acme", at.Assigned, "n2"))
			}
			fx.mustApply(offerGPUs("n2", testGPU("GPU-a")))
			fx.mustApply(allocateGPUSlice("acme", "c1", "n2", eighthOfGPU("GPU-a", 0)))
			fx.mustApply(offerGPUs("n3", testGPU("GPU-c")))
			fx.mustReject("not_assigned", allocateGPUSlice("acme", "c1", "n3", eighthOfGPU("GPU-c", 0)))
			c.end(fx)
			if list := fx.state.View().Bindings("acme"); len(list) > 0 {
				t.Errorf("the binding still exists: %+v", list)
			}
			restoredCopy(t, fx.state)
		})
	}
}

func TestInvalidGPUInventoryOfNodeIsRejected(t *testing.T) {
	newGPUFixture(t).mustReject("node_unknown", offerGPUs(""))
	for name, edit := range map[string]func(*command.OfferSlices){
		"negative memory":    func(o *command.OfferSlices) { o.Inventory.Host.MemoryBytes = -1 },
		"duplicate GPU":      func(o *command.OfferSlices) { o.Inventory.GPUs[1].UUID = "GPU-a" },
		"too many slices":    func(o *command.OfferSlices) { o.Inventory.GPUs[0].Memory = 65 },
		"negative start":     func(o *command.OfferSlices) { o.Inventory.GPUs[0].Profiles[0].Starts[0] = -1 },
		"instance too large": func(o *command.OfferSlices) { o.Inventory.GPUs[0].Instances = []gpu.Instance{{Size: 1 << 60}} },
		"profile too large":  func(o *command.OfferSlices) { o.Inventory.GPUs[0].Profiles[0].Size = 1 << 60 },
		"too many GPUs":      func(o *command.OfferSlices) { o.Inventory.GPUs = make([]gpu.Device, maxGPUs+1) },
		"GPU without a UUID": func(o *command.OfferSlices) { o.Inventory.GPUs[0].UUID = "" },
	} {
		t.Run(name, func(t *testing.T) {
			fx := newGPUFixture(t)
			o := offerGPUs("n1", testGPU("GPU-a"), testGPU("GPU-b"))
			edit(o)
			fx.mustReject("invalid_command", o)
		})
	}
}

// TestSelfHostedModelAndItsWeightsCannotBeDeletedWhileReferenced checks that routes and price books can name a
// hosted model as their provider, and that neither a referenced model nor its weights can be deleted.
func TestSelfHostedModelAndItsWeightsCannotBeDeletedWhileReferenced(t *testing.T) {
	fx := newGPUFixture(t)
	book := priceBookObject("1")
	book.Spec.(*manifest.PriceBook).Prices[0].Provider = "own"
	route := manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindRoute, Tenant: "acme", Name: "r"},
		Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "own", Model: "m"}}},
	}
	fx.mustReject("invalid_manifest", upsert(route))
	fx.mustReject("invalid_manifest", upsert(modelObject("acme", "own", "c1"))) // no weights
	fx.mustReject("invalid_manifest", upsert(weightsObject(), modelObject("acme", "own", "c9")))
	fx.mustApply(upsert(weightsObject(), modelObject("acme", "own", "c1"), route))
	fx.mustApply(upsert(book))
	fx.mustReject("still_referenced", deleteObject(weightsObject()))
	fx.mustReject("still_referenced", deleteObject(modelObject("acme", "own", "c1")))
}

// TestGPUSlicesNeverOverlap applies random commands and checks that no two slices share part of a GPU, that
// an exclusive GPU has only one tenant, and that the state survives a snapshot.
func TestGPUSlicesNeverOverlap(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		fx := newGPUFixture(t)
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			_, _ = fx.apply(drawSliceCommand(rt, fx)) // rejections are expected
			checkSliceInvariants(rt, fx.state.View())
		}
		if checksumOf(t, restoredCopy(t, fx.state).View()) != checksumOf(t, fx.state.View()) {
			rt.Fatal("a restored state differs")
		}
	})
}

// drawSliceCommand generates a random command about GPU slices. A BindSlice command gets the current
// generation of the slice request that it refers to.
func drawSliceCommand(rt *rapid.T, fx *fixture) command.Command {
	cmd := drawGPUSliceCommandIgnoringState(rt)
	if b, ok := cmd.(*command.BindSlice); ok {
		_, meta, _ := fx.state.View().Object(claimRef(b.Tenant, b.Claim))
		b.ClaimGeneration = meta.Generation
	}
	return cmd
}

func drawGPUSliceCommandIgnoringState(rt *rapid.T) command.Command {
	pick := func(of ...string) string { return rapid.SampledFrom(of).Draw(rt, "one") }
	tenant, claim := pick("acme", "globex"), pick("c1", "c2", "c3", "only")
	uuid := pick("GPU-a", "GPU-b")
	switch rapid.IntRange(0, 12).Draw(rt, "slice command") {
	case 0:
		return upsert(claimObject(tenant, claim, rapid.Bool().Draw(rt, "exclusive")))
	case 1:
		return deleteObject(claimObject(tenant, claim, false))
	case 2:
		c := testGPU(uuid)
		c.MIG = rapid.Bool().Draw(rt, "mig")
		return offerGPUs("n1", c)
	case 3:
		return offerGPUs("n1", testGPU("GPU-a"), testGPU("GPU-b"))
	case 4:
		return allocateGPUSlice(tenant, claim, "n1", nil)
	case 5:
		return allocateGPUSlice(tenant, claim, "n1", &gpu.SlicePlacement{GPU: uuid})
	case 6, 7:
		return allocateGPUSlice(tenant, claim, "n1", halfOfGPU(uuid, rapid.IntRange(0, 5).Draw(rt, "start")))
	}
	return allocateGPUSlice(tenant, claim, "n1", eighthOfGPU(uuid, rapid.IntRange(0, 7).Draw(rt, "start")))
}

// checkSliceInvariants fails the test if two bindings overlap or if two tenants share an exclusive GPU.
func checkSliceInvariants(rt *rapid.T, v *View) {
	owner := map[string]string{} // by GPU and memory slice
	tenants, exclusive := map[string]map[bulkhead.TenantID]bool{}, map[string]bool{}
	for _, id := range v.Tenants() {
		for _, b := range v.Bindings(id) {
			if b.Placement == nil {
				continue
			}
			size := b.Placement.Size
			if size == 0 {
				size = 8
			}
			for i := range size {
				slice := fmt.Sprint(b.Placement.GPU, b.Placement.Start+i)
				if owner[slice] != "" {
					rt.Fatalf("%s belongs to %s and to %s %s", slice, owner[slice], id, b.Claim)
				}
				owner[slice] = string(id) + " " + b.Claim
			}
			if tenants[b.Placement.GPU] == nil {
				tenants[b.Placement.GPU] = map[bulkhead.TenantID]bool{}
			}
			tenants[b.Placement.GPU][id] = true
			exclusive[b.Placement.GPU] = exclusive[b.Placement.GPU] || v.sliceClaim(id, b.Claim).ExclusiveGPU
		}
	}
	for uuid := range tenants {
		if exclusive[uuid] && len(tenants[uuid]) > 1 {
			rt.Fatalf("%s is exclusive but is shared by %v", uuid, tenants[uuid])
		}
	}
}

func TestRestoreRejectsInconsistentGPUAllocations(t *testing.T) {
	base := *newPopulatedFixture(t).state.View()
	bound := func(v *View, edit func(*Binding)) {
		b := *mustFind(v.gpuSliceAllocations.get(gpuAllocationKey("acme", "c1")))
		edit(&b)
		v.gpuSliceAllocations = v.gpuSliceAllocations.put(gpuAllocationKey(b.Tenant, b.Claim), &b)
	}
	for name, edit := range map[string]func(*View){
		"offer of an unknown node":    func(v *View) { v.gpuInventoriesByNode = v.gpuInventoriesByNode.put("n9", offerGPUs("n9")) },
		"binding of an unknown claim": func(v *View) { bound(v, func(b *Binding) { b.Claim = "c9" }) },
		"binding on another node":     func(v *View) { bound(v, func(b *Binding) { b.Node = "n2" }) },
		"binding without a state":     func(v *View) { bound(v, func(b *Binding) { b.State = "" }) },
		"generation in the future":    func(v *View) { bound(v, func(b *Binding) { b.Generation = v.appliedIndex + 1 }) },
		"two claims with one placement": func(v *View) {
			o := claimObject("acme", "c2", false)
			v.objects = v.objects.put(refKey(o.Ref), &object{o, Meta{Generation: 1}})
			bound(v, func(b *Binding) { b.Claim = "c2" })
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
}
