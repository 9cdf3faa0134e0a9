package gpuslice

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// sync makes holdings of the places that the state gives to claims here, and ends all
// others. k.mu is held.
func (k *Manager) sync(view *state.View) {
	if k.synced == view.Index() {
		return
	}
	if k.synced == 0 {
		wake(k.look)
	}
	k.synced = view.Index()
	maps.DeleteFunc(k.returned, func(id claimID, _ bool) bool { _, _, ok := view.Object(id.ref()); return !ok })
	places := map[claimID]bool{}
	for _, o := range view.Objects(manifest.KindSliceClaim) {
		id := claimID{o.Tenant, o.Name}
		if b := k.binding(view, id); b.Placement != nil && k.barred(view, id) == "" {
			places[id] = true
			if h := k.of(id); h != nil && h.Place != *b.Placement {
				k.leave(h)
			}
			if k.of(id) == nil {
				k.hold(id, *b.Placement, o.Spec.(*manifest.SliceClaim).ExclusiveGPU)
			}
		}
	}
	for _, h := range k.holdings {
		if !h.Old && !places[h.claimID] {
			k.leave(h)
		}
	}
}

// binding returns what the state says of a claim on this node, or the zero value.
func (k *Manager) binding(view *state.View, id claimID) command.BindSlice {
	for _, b := range view.Bindings(id.Tenant) {
		if b.Claim == id.Claim && b.Node == k.cfg.Node {
			return b.BindSlice
		}
	}
	return command.BindSlice{}
}

// Why a claim is barred. When the state still says so, it may be out of date.
const (
	elsewhere = "this node does not run the tenant"
	suspended = "the tenant is suspended"
	givenBack = "its model does not run, and has given it back"
)

// barred returns why a claim may have no slice here now, "" if it may. k.mu is held.
func (k *Manager) barred(view *state.View, id claimID) string {
	t, ok := view.Tenant(id.Tenant)
	_, clustered := view.Cluster()
	switch {
	case !ok || t.Erasing || clustered && t.Assigned != k.cfg.Node:
		return elsewhere
	case t.Suspended:
		return suspended
	case k.returned[id]:
		return givenBack
	}
	return ""
}

// stands reports whether a claim was refused a place, and not only barred from having one.
func stands(b command.BindSlice) bool {
	return b.State == "pending" && b.Reason != suspended && b.Reason != givenBack
}

// hold begins to have a place for a claim. k.mu is held.
func (k *Manager) hold(id claimID, p gpu.SlicePlacement, exclusive bool) {
	h := &holding{claimID: id, Place: p, Exclusive: exclusive, profile: p.Profile}
	k.holdings = append(k.holdings, h)
	switch {
	case p.GPU == "":
		h.ready = true
		k.measure(h, k.now())
	case k.cfg.Driver == nil:
		h.reason = "the node has no GPU driver any more; see `bulkhead doctor`"
	}
	k.touch()
}

// settle returns what has become of a claim if the state does not know it yet.
func (k *Manager) settle(ref manifest.Ref) *command.BindSlice {
	k.mu.Lock()
	defer k.mu.Unlock()
	view := k.cfg.Cluster.State().View()
	k.sync(view)
	o, meta, ok := view.Object(ref)
	if !ok {
		return nil
	}
	now := k.verdict(view, o)
	if now != nil {
		now.ClaimGeneration = meta.Generation
		if same(*now, k.binding(view, claimID{ref.Tenant, ref.Name})) {
			return nil
		}
	}
	return now
}

// verdict returns what has become of a claim, nil if that is not known yet or another
// node's business. k.mu is held.
func (k *Manager) verdict(view *state.View, o manifest.Object) *command.BindSlice {
	id, c := claimID{o.Tenant, o.Name}, o.Spec.(*manifest.SliceClaim)
	b := &command.BindSlice{Tenant: id.Tenant, Claim: id.Claim, Node: k.cfg.Node, State: "pending"}
	h, why := k.of(id), k.barred(view, id)
	switch {
	case why == elsewhere || c.HasGPU() && !k.looked:
		return nil
	case why != "":
		b.Reason = why
	case h != nil:
		place := h.Place
		b.Placement = &place
		b.State, b.Reason = k.state(h)
	case k.lacks(view, c.Labels) != "":
		b.Reason = "the node has no label " + k.lacks(view, c.Labels)
	case !k.search && stands(k.binding(view, id)):
		return nil
	default:
		k.place(b, state.ClaimRequest(o))
	}
	if len(b.Reason) > audit.MaxText {
		b.Reason = strings.ToValidUTF8(b.Reason[:audit.MaxText], "")
	}
	return b
}

// lacks returns a label that the node does not have, "" if it has all. A node that stands
// alone has every label.
func (k *Manager) lacks(view *state.View, labels map[string]string) string {
	n, clustered := view.Node(k.cfg.Node)
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if clustered && n.Labels[key] != labels[key] {
			return key + "=" + labels[key]
		}
	}
	return ""
}

// place finds a place for a claim, or says why there is none. The tenant reads that, so it
// names nobody else's claims. k.mu is held.
func (k *Manager) place(b *command.BindSlice, w gpu.Request) {
	p, err := gpu.Fit(k.inventory(), k.taken(), w)
	var why *gpu.FitError
	switch {
	case errors.As(err, &why) && !why.Permanent:
		b.Reason = why.Reason + "; `bulkhead gpu plan` tells an operator what would have to move or end"
	case err != nil:
		b.Reason = err.Error()
	case p.GPU == "":
		b.Placement, b.State = &p, "ready"
	default:
		b.Placement, b.State = &p, "bound"
	}
}
