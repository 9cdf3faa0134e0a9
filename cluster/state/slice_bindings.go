package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Offer lists the GPUs and other resources that a node offers to tenants as slices.
type Offer = command.OfferSlices

// Binding records the state of a tenant's request for a slice (a claim) and the CPU, memory and GPU that it got
// (its placement) on the node that runs its tenant. It is deleted when the tenant moves or the claim is changed
// or deleted.
type Binding struct {
	command.BindSlice
	// log index of the command that last changed the placement
	Generation uint64 `json:"generation"`
}

// Offers returns the inventories that the nodes offer, sorted by node.
func (v *View) Offers() []Offer {
	return values(v.gpuInventoriesByNode, "")
}

// Bindings returns the bindings of a tenant's slice requests (claims), sorted by claim. A claim that its node
// has not processed yet has no binding.
func (v *View) Bindings(id bulkhead.TenantID) []Binding {
	return values(v.gpuSliceAllocations, gpuAllocationKey(id, ""))
}

// offerSlices replaces the GPUs and other resources that a node offers to tenants. Existing bindings stay, even
// on GPUs that are no longer offered; the node reports such a loss with BindSlice.
func (t *tx) offerSlices(cmd *command.OfferSlices) error {
	if _, err := t.member(cmd.Node); err != nil {
		return err
	}
	if err := checkGPUOffer(cmd); err != nil {
		return err
	}
	t.gpuInventoriesByNode = t.gpuInventoriesByNode.put(cmd.Node, cmd)
	return nil
}

// bindSlice records the state of a tenant's request for a slice (a claim) and the resources that it got (its
// placement). An unchanged placement is not validated again, so that a node can report that its GPU has
// disappeared.
func (t *tx) bindSlice(cmd *command.BindSlice) (b Binding, err error) {
	if err := checkSliceBinding(cmd); err != nil {
		return b, err
	}
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return b, err
	}
	claim, ok := t.objects.get(refKey(claimRef(cmd.Tenant, cmd.Claim)))
	if !ok {
		return b, bulkhead.CodeObjectNotFound.Errorf("%s was not found.", claimRef(cmd.Tenant, cmd.Claim))
	}
	if cmd.ClaimGeneration != claim.Meta.Generation {
		return b, gpuSliceTakenError("The claim has changed since it was read.")
	}
	offer, ok := t.gpuInventoriesByNode.get(cmd.Node)
	if !ok || rec.Assigned != cmd.Node {
		return b, notAssignedError(cmd.Tenant, cmd.Node)
	}
	b = Binding{BindSlice: *cmd, Generation: t.appliedIndex}
	key := gpuAllocationKey(cmd.Tenant, cmd.Claim)
	if old, ok := t.gpuSliceAllocations.get(key); ok && samePlacement(old.Placement, cmd.Placement) {
		b.Generation = old.Generation
	} else if cmd.Placement != nil {
		if err := t.checkSliceCapacity(&b, claim.Object.Spec.(*manifest.SliceClaim), &offer.Inventory); err != nil {
			return Binding{}, err
		}
	}
	t.gpuSliceAllocations = t.gpuSliceAllocations.put(key, &b)
	t.markTenantChanged(cmd.Tenant)
	return b, nil
}

// releaseGPUSlices deletes a tenant's bindings, except those on the node keep.
func (t *tx) releaseGPUSlices(id bulkhead.TenantID, keep string) {
	t.gpuSliceAllocations.scanPrefix(gpuAllocationKey(id, ""), func(key string, b *Binding) bool {
		if b.Node != keep {
			t.gpuSliceAllocations = t.gpuSliceAllocations.del(key)
		}
		return true
	})
}

// sliceClaim returns the tenant's request for a GPU slice that has this name, or nil if it does not exist.
func (v *View) sliceClaim(id bulkhead.TenantID, name string) *manifest.SliceClaim {
	o, ok := v.objects.get(refKey(claimRef(id, name)))
	if !ok {
		return nil
	}
	return o.Object.Spec.(*manifest.SliceClaim)
}

func claimRef(id bulkhead.TenantID, name string) manifest.Ref {
	return manifest.Ref{Kind: manifest.KindSliceClaim, Tenant: id, Name: name}
}

// gpuAllocationKey returns the tree key of a Binding. Bindings are sorted by tenant and claim name.
func gpuAllocationKey(id bulkhead.TenantID, claim string) string { return string(id) + "\x00" + claim }

// samePlacement reports whether a and b are both nil or point to equal placements.
func samePlacement(a, b *gpu.SlicePlacement) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

func checkSliceBinding(b *command.BindSlice) error {
	placed := b.Placement != nil
	switch {
	case !slices.Contains([]string{"pending", "bound", "ready", "lost"}, b.State):
		return invalidCommandError("state", "The state must be pending, bound, ready or lost.")
	case (b.State == "bound" || b.State == "ready") != placed && b.State != "lost":
		return invalidCommandError("placement", "A bound or ready claim must have a placement, and a pending claim must not.")
	case len(b.Reason) > audit.MaxText:
		return invalidCommandError("reason", "The reason can have at most 512 bytes.")
	case placed && (!validCapacity(b.Placement.CPUMilli) || !validCapacity(b.Placement.MemoryBytes)):
		return invalidCommandError("placement", "The slice's CPU or memory is negative or implausibly large.")
	}
	return nil
}

// checkGPUAllocations returns an error if the bindings contradict each other or the rest of the state.
func (v *View) checkGPUAllocations() error {
	var err error
	v.gpuInventoriesByNode.scan("", func(node string, _ *Offer) bool {
		if _, ok := v.nodes.get(node); !ok {
			err = fmt.Errorf("offer from %q, which is not a member", node)
		}
		return err == nil
	})
	v.gpuSliceAllocations.scan("", func(_ string, b *Binding) bool {
		rec, ok := v.tenants.get(string(b.Tenant))
		_, offered := v.gpuInventoriesByNode.get(b.Node)
		switch {
		case !ok || v.sliceClaim(b.Tenant, b.Claim) == nil:
			err = errors.New("it does not exist")
		case !offered || rec.Assigned != b.Node:
			err = fmt.Errorf("it is bound on %q, which does not run its tenant", b.Node)
		case v.overlapsOtherGPUAllocation(b):
			err = errors.New("it overlaps another binding")
		}
		if err != nil {
			err = fmt.Errorf("claim %q of tenant %q: %w", b.Claim, b.Tenant, err)
		}
		return err == nil
	})
	return err
}

// overlapsOtherGPUAllocation reports whether b shares part of a GPU with another binding on its node.
func (v *View) overlapsOtherGPUAllocation(b *Binding) bool {
	if b.Placement == nil {
		return false
	}
	return slices.ContainsFunc(v.otherGPUAllocationsOnNode(b),
		func(other *Binding) bool { return placementsOverlap(b.Placement, other.Placement) })
}
