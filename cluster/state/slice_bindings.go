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

// Offer is what a node offers to slices.
type Offer = command.OfferSlices

// Binding is what has become of a claim on the node that runs its tenant. When the tenant
// moves, or its claim is changed or deleted, the binding is gone.
type Binding struct {
	command.BindSlice
	Generation uint64 `json:"generation"` // index of the command that gave the claim its place or took it; newer bindings have higher ones
}

// Offers lists what the nodes offer to slices, sorted by node.
func (v *View) Offers() []Offer {
	return values(v.offers, "")
}

// Bindings lists the bindings of a tenant's claims, sorted by claim. A claim that its node
// has not looked at yet has none.
func (v *View) Bindings(id bulkhead.TenantID) []Binding {
	return values(v.bindings, bindingKey(id, ""))
}

// offerSlices replaces a node's offer. Its claims keep their places, also those that are not
// offered any more: the node says what has become of them. A node that stands alone may have
// another name than before, and then it has no bindings.
func (t *tx) offerSlices(cmd *command.OfferSlices) error {
	if t.cluster != nil {
		if _, err := t.member(cmd.Node); err != nil {
			return err
		}
	} else if _, ok := t.offers.get(cmd.Node); !ok {
		t.offers, t.bindings = tree[*Offer]{}, tree[*Binding]{}
	}
	if err := checkOffer(cmd); err != nil {
		return err
	}
	t.offers = t.offers.put(cmd.Node, cmd)
	return nil
}

// bindSlice records what has become of a claim. A place that the claim has already is not
// checked again, so a node can report its loss.
func (t *tx) bindSlice(cmd *command.BindSlice) (b Binding, err error) {
	if err := checkBinding(cmd); err != nil {
		return b, err
	}
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return b, err
	}
	claim, ok := t.objects.get(refKey(claimRef(cmd.Tenant, cmd.Claim)))
	if !ok {
		return b, bulkhead.NewError(bulkhead.CodeObjectNotFound, "There is no "+claimRef(cmd.Tenant, cmd.Claim).String()+".")
	}
	if cmd.ClaimGeneration != claim.Meta.Generation {
		return b, taken("The claim asks for something else by now.")
	}
	offer, ok := t.offers.get(cmd.Node)
	if !ok || t.cluster != nil && rec.Assigned != cmd.Node {
		return b, notAssigned(cmd.Tenant, cmd.Node)
	}
	b = Binding{BindSlice: *cmd, Generation: t.index}
	key := bindingKey(cmd.Tenant, cmd.Claim)
	if old, ok := t.bindings.get(key); ok && samePlace(old.Placement, cmd.Placement) {
		b.Generation = old.Generation
	} else if cmd.Placement != nil {
		if err := t.checkRoom(&b, claim.Object.Spec.(*manifest.SliceClaim), &offer.Inventory); err != nil {
			return Binding{}, err
		}
	}
	t.bindings = t.bindings.put(key, &b)
	t.touchTenant(cmd.Tenant)
	return b, nil
}

// unbind deletes the bindings of a tenant except those on the node keep.
func (t *tx) unbind(id bulkhead.TenantID, keep string) {
	t.bindings.prefix(bindingKey(id, ""), func(key string, b *Binding) bool {
		if b.Node != keep {
			t.bindings = t.bindings.del(key)
		}
		return true
	})
}

// claim returns a tenant's claim, nil if there is none.
func (v *View) claim(id bulkhead.TenantID, name string) *manifest.SliceClaim {
	o, ok := v.objects.get(refKey(claimRef(id, name)))
	if !ok {
		return nil
	}
	return o.Object.Spec.(*manifest.SliceClaim)
}

func claimRef(id bulkhead.TenantID, name string) manifest.Ref {
	return manifest.Ref{Kind: manifest.KindSliceClaim, Tenant: id, Name: name}
}

// bindingKey returns the tree key of a binding; bindings are sorted by tenant and claim.
func bindingKey(id bulkhead.TenantID, claim string) string { return string(id) + "\x00" + claim }

func samePlace(a, b *gpu.SlicePlacement) bool { return a == b || a != nil && b != nil && *a == *b }

func checkBinding(b *command.BindSlice) error {
	placed := b.Placement != nil
	switch {
	case !slices.Contains([]string{"pending", "bound", "ready", "lost"}, b.State):
		return invalid("state", "A claim is pending, bound, ready or lost.")
	case (b.State == "bound" || b.State == "ready") != placed && b.State != "lost":
		return invalid("place", "A claim that is bound or ready has a place, a pending one has none.")
	case len(b.Reason) > audit.MaxText:
		return invalid("reason", "A reason has at most 512 bytes.")
	case placed && !(within(b.Placement.CPUMilli, maxCapacity) && within(b.Placement.MemoryBytes, maxCapacity)):
		return invalid("place", "A share of a host is not negative, and believable.")
	}
	return nil
}

// checkSlices returns an error if bindings contradict each other or the rest of the state.
func (v *View) checkSlices() error {
	var err error
	v.offers.scan("", func(node string, _ *Offer) bool {
		if _, ok := v.nodes.get(node); v.cluster != nil && !ok {
			err = fmt.Errorf("an offer of %q, which is no member", node)
		}
		return err == nil
	})
	v.bindings.scan("", func(_ string, b *Binding) bool {
		rec, ok := v.tenants.get(string(b.Tenant))
		_, offered := v.offers.get(b.Node)
		switch {
		case !ok || v.claim(b.Tenant, b.Claim) == nil:
			err = errors.New("it does not exist")
		case !offered || v.cluster != nil && rec.Assigned != b.Node:
			err = fmt.Errorf("it is bound on %q, which does not run its tenant", b.Node)
		case b.Placement != nil && slices.ContainsFunc(v.neighbours(b), func(o *Binding) bool { return overlap(b.Placement, o.Placement) }):
			err = errors.New("another one has its place")
		}
		if err != nil {
			err = fmt.Errorf("claim %q of tenant %q: %w", b.Claim, b.Tenant, err)
		}
		return err == nil
	})
	return err
}
