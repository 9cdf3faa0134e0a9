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

// card is a card of 7 compute and 8 memory slices with three of its profiles.
func card(uuid string) gpu.Device {
	return gpu.Device{UUID: uuid, Model: "NVIDIA H200", MemoryBytes: 141 * gib, MIG: true, Compute: 7, Memory: 8, Profiles: []gpu.Profile{
		{ID: 0, Name: "1g.18gb", Compute: 1, MemoryBytes: 16 * gib, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 7},
		{ID: 2, Name: "3g.71gb", Compute: 3, MemoryBytes: 69 * gib, Starts: []int{0, 4}, Size: 4, Max: 2},
		{ID: 7, Name: "1g.18gb+me", Compute: 1, MemoryBytes: 16 * gib, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 1},
	}}
}

func offer(node string, cards ...gpu.Device) *command.OfferSlices {
	host := gpu.Resources{CPUMilli: 16_000, MemoryBytes: 64 * gib}
	return &command.OfferSlices{Node: node, Inventory: gpu.Inventory{Boot: "b1", Host: host, GPUs: cards}}
}

func claimObject(tenant, name string, exclusive bool) manifest.Object {
	return manifest.Object{Ref: claimRef(bulkhead.TenantID(tenant), name), Spec: &manifest.SliceClaim{Profile: "1g.18gb", ExclusiveGPU: exclusive}}
}

func modelObject(tenant, name, claim string) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindModel, Tenant: bulkhead.TenantID(tenant), Name: name},
		Spec: &manifest.Model{Claim: claim, Engine: "llama.cpp", Weights: "tiny"},
	}
}

func weightsObject() manifest.Object {
	file := manifest.WeightFile{Name: "a.gguf", Size: 9, SHA256: strings.Repeat("a", 64)}
	return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindWeights, Name: "tiny"}, Spec: &manifest.Weights{Files: []manifest.WeightFile{file}}}
}

// eighth is the place of a 1g slice on a card, half that of a 3g one.
func eighth(uuid string, start int) *gpu.SlicePlacement {
	return &gpu.SlicePlacement{Resources: gpu.Resources{CPUMilli: 2000, MemoryBytes: 4 * gib}, GPU: uuid, Profile: "1g.18gb", Start: start, Size: 1}
}

func half(uuid string, start int) *gpu.SlicePlacement {
	return &gpu.SlicePlacement{GPU: uuid, Profile: "3g.71gb", ID: 2, Start: start, Size: 4}
}

func bind(tenant, claim, node string, p *gpu.SlicePlacement) *command.BindSlice {
	cmd := &command.BindSlice{Tenant: bulkhead.TenantID(tenant), Claim: claim, ClaimGeneration: 1, Node: node, Placement: p, State: "bound"}
	if p == nil {
		cmd.State, cmd.Reason = "pending", "no GPU has room"
	}
	return cmd
}

// slices adds the commands about slices to a history. acme is on n2.
func (m *machine) slices() {
	m.t.Helper()
	m.must(offer("n2", card("GPU-a"), card("GPU-b")))
	m.refused("node_unknown", offer("n9"))
	m.must(upsert(weightsObject(), claimObject("acme", "c1", false), claimObject("acme", "c2", true), modelObject("acme", "own", "c1")))
	m.refused("still_referenced", remove1(claimObject("acme", "c1", false)))
	m.must(bind("acme", "c1", "n2", nil))
	m.must(bind("acme", "c1", "n2", eighth("GPU-a", 3)))
	m.refused("slice_taken", bind("acme", "c2", "n2", half("GPU-a", 0)))
	m.must(bind("acme", "c2", "n2", half("GPU-a", 4)))
	m.refused("not_assigned", bind("acme", "c2", "n1", nil))
}

// shared is a node n1 that stands alone, with two cards and two tenants, acme with the claims
// c1 to c3 and globex with c1 and only, which is exclusive.
func shared(t testing.TB) *machine {
	m := newMachine(t)
	m.must(team("acme"))
	m.must(team("globex"))
	m.must(upsert(claimObject("acme", "c1", false), claimObject("acme", "c2", false), claimObject("acme", "c3", false),
		claimObject("globex", "c1", false), claimObject("globex", "only", true)))
	m.must(offer("n1", card("GPU-a"), card("GPU-b")))
	return m
}

func TestBindSlice(t *testing.T) {
	whole := &gpu.SlicePlacement{GPU: "GPU-a"}
	for _, c := range []struct {
		name  string
		offer func(*gpu.Inventory)
		first []*command.BindSlice
		cmd   *command.BindSlice
		code  string // of the refusal, or "" if it is bound
	}{
		{"a free place", nil, nil, bind("acme", "c1", "n1", eighth("GPU-a", 6)), ""},
		{"beside another", nil, []*command.BindSlice{bind("acme", "c1", "n1", eighth("GPU-a", 3))}, bind("globex", "c1", "n1", half("GPU-a", 4)), ""},
		{"over another", nil, []*command.BindSlice{bind("acme", "c1", "n1", eighth("GPU-a", 3))}, bind("globex", "c1", "n1", half("GPU-a", 0)), "slice_taken"},
		{"the same on another card", nil, []*command.BindSlice{bind("acme", "c1", "n1", eighth("GPU-a", 3))}, bind("globex", "c1", "n1", eighth("GPU-b", 3)), ""},
		{"no start of the profile", nil, nil, bind("acme", "c1", "n1", half("GPU-a", 1)), "slice_taken"},
		{"no profile of the card", nil, nil, bind("acme", "c1", "n1", &gpu.SlicePlacement{GPU: "GPU-a", Profile: "2g.35gb", ID: 1, Size: 2}), "slice_taken"},
		{"no card of the node", nil, nil, bind("acme", "c1", "n1", eighth("GPU-c", 0)), "slice_taken"},
		{"a card with a fault", func(i *gpu.Inventory) { i.GPUs[0].Fault = "XID 79" }, nil, bind("acme", "c1", "n1", eighth("GPU-a", 0)), "slice_taken"},
		{"over somebody else's instance", func(i *gpu.Inventory) { i.GPUs[0].Instances = []gpu.Instance{{ID: 2, Start: 0, Size: 4}} }, nil, bind("acme", "c1", "n1", eighth("GPU-a", 3)), "slice_taken"},
		{"too many compute slices", func(i *gpu.Inventory) { i.GPUs[0].Compute = 3 }, []*command.BindSlice{bind("acme", "c1", "n1", eighth("GPU-a", 0))},
			bind("acme", "c2", "n1", half("GPU-a", 4)), "slice_taken"},
		{"too many of a profile", func(i *gpu.Inventory) { i.GPUs[0].Profiles[0].Max = 1 }, []*command.BindSlice{bind("acme", "c1", "n1", eighth("GPU-a", 0))},
			bind("acme", "c2", "n1", eighth("GPU-a", 1)), "slice_taken"},
		{"a whole card that is cut", nil, nil, bind("acme", "c1", "n1", whole), "slice_taken"},
		{"a whole card", func(i *gpu.Inventory) { i.GPUs[0].MIG = false }, nil, bind("acme", "c1", "n1", whole), ""},
		{"a whole card twice", func(i *gpu.Inventory) { i.GPUs[0].MIG = false }, []*command.BindSlice{bind("acme", "c1", "n1", whole)}, bind("acme", "c2", "n1", whole), "slice_taken"},
		{"a slice of a whole card", func(i *gpu.Inventory) { i.GPUs[0].MIG = false }, nil, bind("acme", "c1", "n1", eighth("GPU-a", 0)), "slice_taken"},
		{"more memory than the host has left", func(i *gpu.Inventory) { i.Host.MemoryBytes = 7 * gib }, []*command.BindSlice{bind("acme", "c1", "n1", eighth("GPU-a", 0))},
			bind("acme", "c2", "n1", eighth("GPU-b", 0)), "slice_taken"},
		{"no card, but a profile", nil, nil, bind("acme", "c1", "n1", &gpu.SlicePlacement{Profile: "1g.18gb"}), "slice_taken"},
		{"the host only", nil, nil, bind("acme", "c1", "n1", &gpu.SlicePlacement{Resources: gpu.Resources{CPUMilli: 16_000}}), ""},
		{"an exclusive card that another tenant has", nil, []*command.BindSlice{bind("acme", "c1", "n1", eighth("GPU-a", 0))}, bind("globex", "only", "n1", eighth("GPU-a", 1)), "slice_taken"},
		{"a card that is exclusive to another tenant", nil, []*command.BindSlice{bind("globex", "only", "n1", eighth("GPU-a", 0))}, bind("acme", "c1", "n1", eighth("GPU-a", 1)), "slice_taken"},
		{"an exclusive card of the same tenant", nil, []*command.BindSlice{bind("globex", "only", "n1", eighth("GPU-a", 0))}, bind("globex", "c1", "n1", eighth("GPU-a", 1)), ""},
		{"a claim that does not exist", nil, nil, bind("acme", "c9", "n1", nil), "object_not_found"},
		{"the answer to an earlier claim", nil, nil, &command.BindSlice{Tenant: "acme", Claim: "c1", Node: "n1", ClaimGeneration: 2, State: "pending"}, "slice_taken"},
		{"a tenant that does not exist", nil, nil, bind("nobody", "c1", "n1", nil), "tenant_not_found"},
		{"a node that offers nothing", nil, nil, bind("acme", "c1", "n2", nil), "not_assigned"},
		{"bound nowhere", nil, nil, &command.BindSlice{Tenant: "acme", Claim: "c1", ClaimGeneration: 1, Node: "n1", State: "bound"}, "invalid_command"},
		{"pending somewhere", nil, nil, &command.BindSlice{Tenant: "acme", Claim: "c1", ClaimGeneration: 1, Node: "n1", State: "pending", Placement: eighth("GPU-a", 0)}, "invalid_command"},
		{"an unknown state", nil, nil, &command.BindSlice{Tenant: "acme", Claim: "c1", ClaimGeneration: 1, Node: "n1", State: "asleep"}, "invalid_command"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := shared(t)
			if c.offer != nil {
				o := offer("n1", card("GPU-a"), card("GPU-b"))
				c.offer(&o.Inventory)
				m.must(o)
			}
			for _, cmd := range c.first {
				m.must(cmd)
			}
			if c.code != "" {
				m.refused(c.code, c.cmd)
				return
			}
			b := m.must(c.cmd).(Binding)
			if list := m.st.View().Bindings(c.cmd.Tenant); b.Generation != m.index || !slices.Contains(list, b) {
				t.Errorf("bound as %+v, the state has %+v", b, list)
			}
		})
	}
}

// A place keeps its generation, whatever its node says of it: the node's driver refuses calls
// for an older one.
func TestGenerationIsThatOfThePlace(t *testing.T) {
	m := shared(t)
	first := m.must(bind("acme", "c1", "n1", eighth("GPU-a", 0))).(Binding)
	m.must(offer("n1")) // both cards are gone
	lost := bind("acme", "c1", "n1", eighth("GPU-a", 0))
	lost.State, lost.Reason = "lost", "the GPU has failed"
	if b := m.must(lost).(Binding); b.Generation != first.Generation || b.State != "lost" {
		t.Errorf("%+v after %+v", b, first)
	}
	if b := m.must(bind("acme", "c1", "n1", nil)).(Binding); b.Generation != m.index {
		t.Errorf("%+v: without its place it is another binding", b)
	}
}

// Whatever ends what a binding rests on ends the binding.
func TestBindingsEnd(t *testing.T) {
	for _, c := range []struct {
		name string
		end  func(m *machine)
	}{
		{"the claim is deleted", func(m *machine) { m.must(remove1(claimObject("acme", "c1", false))) }},
		{"the claim asks for something else", func(m *machine) { m.must(upsert(claimObject("acme", "c1", true))) }},
		{"the tenant moves", func(m *machine) { m.must(move("acme", "n2", "n3")) }},
		{"the tenant is erased", func(m *machine) { m.erase("acme") }},
		{"the tenant is deleted", func(m *machine) {
			m.must(&command.Apply{Delete: refs(append(team("acme").Upsert, claimObject("acme", "c1", false))...)})
		}},
		{"the node is removed", func(m *machine) { m.must(&command.RemoveNode{ID: "n2"}) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := three(t)
			m.must(upsert(claimObject("acme", "c1", false)))
			if at, _ := m.st.View().Tenant("acme"); at.Assigned != "n2" {
				m.must(move("acme", at.Assigned, "n2"))
			}
			m.must(offer("n2", card("GPU-a")))
			m.must(bind("acme", "c1", "n2", eighth("GPU-a", 0)))
			m.must(offer("n3", card("GPU-c")))
			m.refused("not_assigned", bind("acme", "c1", "n3", eighth("GPU-c", 0)))
			c.end(m)
			if list := m.st.View().Bindings("acme"); len(list) > 0 {
				t.Errorf("still there: %+v", list)
			}
			restored(t, m.st)
		})
	}
}

func TestInitKeepsSlices(t *testing.T) {
	for node, want := range map[string]int{"n1": 1, "n2": 0} { // n2: the node gets another name in the cluster
		m := shared(t)
		m.must(bind("acme", "c1", "n1", eighth("GPU-a", 0)))
		m.must(initCluster(node))
		if v := m.st.View(); len(v.Bindings("acme")) != want || len(v.Offers()) != want {
			t.Errorf("as %s: offers %v, bindings %v, want %d of each", node, v.Offers(), v.Bindings("acme"), want)
		}
		restored(t, m.st)
	}
}

func TestRefusedOffers(t *testing.T) {
	for name, edit := range map[string]func(*command.OfferSlices){
		"no node":           func(o *command.OfferSlices) { o.Node = "" },
		"negative memory":   func(o *command.OfferSlices) { o.Inventory.Host.MemoryBytes = -1 },
		"one card twice":    func(o *command.OfferSlices) { o.Inventory.GPUs[1].UUID = "GPU-a" },
		"too many slices":   func(o *command.OfferSlices) { o.Inventory.GPUs[0].Memory = 65 },
		"a negative start":  func(o *command.OfferSlices) { o.Inventory.GPUs[0].Profiles[0].Starts[0] = -1 },
		"a vast instance":   func(o *command.OfferSlices) { o.Inventory.GPUs[0].Instances = []gpu.Instance{{Size: 1 << 60}} },
		"a vast profile":    func(o *command.OfferSlices) { o.Inventory.GPUs[0].Profiles[0].Size = 1 << 60 },
		"too many cards":    func(o *command.OfferSlices) { o.Inventory.GPUs = make([]gpu.Device, maxCards+1) },
		"a card by no name": func(o *command.OfferSlices) { o.Inventory.GPUs[0].UUID = "" },
	} {
		t.Run(name, func(t *testing.T) {
			m := shared(t)
			o := offer("n1", card("GPU-a"), card("GPU-b"))
			edit(o)
			m.refused("invalid_command", o)
		})
	}
}

// Hosted models are providers to routes and price books, and names of others hold them.
func TestModelsAreReferred(t *testing.T) {
	m := shared(t)
	book := bookObject("1")
	book.Spec.(*manifest.PriceBook).Prices[0].Provider = "own"
	route := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindRoute, Tenant: "acme", Name: "r"}, Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "own", Model: "m"}}}}
	m.refused("invalid_manifest", upsert(route))
	m.refused("invalid_manifest", upsert(modelObject("acme", "own", "c1"))) // no weights
	m.refused("invalid_manifest", upsert(weightsObject(), modelObject("acme", "own", "c9")))
	m.must(upsert(weightsObject(), modelObject("acme", "own", "c1"), route))
	m.must(upsert(book))
	m.refused("still_referenced", remove1(weightsObject()))
	m.refused("still_referenced", remove1(modelObject("acme", "own", "c1")))
}

// In whatever order commands come, no two slices share a part of a card, no card has two
// tenants if one of them has it for itself, and the state can be restored.
func TestSlicesNeverOverlap(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := shared(t)
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			_, _ = m.try(drawSlices(rt, m)) // refusals are part of the game
			checkSlices(rt, m.st.View())
		}
		if sumOf(t, restored(t, m.st).View()) != sumOf(t, m.st.View()) {
			rt.Fatal("a restored state differs")
		}
	})
}

// drawSlices returns a command about slices.
func drawSlices(rt *rapid.T, m *machine) command.Command {
	cmd := drawSlice(rt)
	if b, ok := cmd.(*command.BindSlice); ok {
		_, meta, _ := m.st.View().Object(claimRef(b.Tenant, b.Claim))
		b.ClaimGeneration = meta.Generation
	}
	return cmd
}

func drawSlice(rt *rapid.T) command.Command {
	pick := func(of ...string) string { return rapid.SampledFrom(of).Draw(rt, "one") }
	tenant, claim, uuid := pick("acme", "globex"), pick("c1", "c2", "c3", "only"), pick("GPU-a", "GPU-b")
	switch rapid.IntRange(0, 12).Draw(rt, "slice command") {
	case 0:
		return upsert(claimObject(tenant, claim, rapid.Bool().Draw(rt, "exclusive")))
	case 1:
		return remove1(claimObject(tenant, claim, false))
	case 2:
		c := card(uuid)
		c.MIG = rapid.Bool().Draw(rt, "mig")
		return offer("n1", c)
	case 3:
		return offer("n1", card("GPU-a"), card("GPU-b"))
	case 4:
		return bind(tenant, claim, "n1", nil)
	case 5:
		return bind(tenant, claim, "n1", &gpu.SlicePlacement{GPU: uuid})
	case 6, 7:
		return bind(tenant, claim, "n1", half(uuid, rapid.IntRange(0, 5).Draw(rt, "start")))
	}
	return bind(tenant, claim, "n1", eighth(uuid, rapid.IntRange(0, 7).Draw(rt, "start")))
}

func checkSlices(rt *rapid.T, v *View) {
	owner := map[string]string{} // by card and memory slice
	tenants, alone := map[string]map[bulkhead.TenantID]bool{}, map[string]bool{}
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
			alone[b.Placement.GPU] = alone[b.Placement.GPU] || v.claim(id, b.Claim).ExclusiveGPU
		}
	}
	for uuid := range tenants {
		if alone[uuid] && len(tenants[uuid]) > 1 {
			rt.Fatalf("%s is exclusive, and %v have it", uuid, tenants[uuid])
		}
	}
}

func TestRestoreRefusesImpossibleSlices(t *testing.T) {
	base := *full(t).st.View()
	bound := func(v *View, edit func(*Binding)) {
		b := *must(v.bindings.get(bindingKey("acme", "c1")))
		edit(&b)
		v.bindings = v.bindings.put(bindingKey(b.Tenant, b.Claim), &b)
	}
	for name, edit := range map[string]func(*View){
		"an offer of a stranger": func(v *View) { v.offers = v.offers.put("n9", offer("n9")) },
		"a binding of no claim":  func(v *View) { bound(v, func(b *Binding) { b.Claim = "c9" }) },
		"a binding elsewhere":    func(v *View) { bound(v, func(b *Binding) { b.Node = "n2" }) },
		"a binding of no state":  func(v *View) { bound(v, func(b *Binding) { b.State = "" }) },
		"of the future":          func(v *View) { bound(v, func(b *Binding) { b.Generation = v.index + 1 }) },
		"two claims in one place": func(v *View) {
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
				t.Errorf("restored, or refused for another reason: %v", err)
			}
		})
	}
}
