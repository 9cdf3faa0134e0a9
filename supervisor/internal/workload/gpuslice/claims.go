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

// syncReservations creates a reservation for each claim that the cluster state has placed on this node, and
// retires all other reservations. m.mu must be held.
func (m *Manager) syncReservations(view *state.View) {
	if m.syncedRaftIndex == view.Index() {
		return
	}
	if m.syncedRaftIndex == 0 {
		wake(m.wakeGPUPoller)
	}
	m.syncedRaftIndex = view.Index()
	maps.DeleteFunc(m.relinquishedClaims, func(id claimID, _ bool) bool {
		_, _, exists := view.Object(id.ref())
		return !exists
	})

	placed := map[claimID]bool{}
	for _, o := range view.Objects(manifest.KindSliceClaim) {
		id := claimID{o.Tenant, o.Name}
		if b := m.storedSliceBinding(view, id); b.Placement != nil && m.claimIneligibleReason(view, id) == "" {
			placed[id] = true
			if r := m.reservationFor(id); r != nil && r.Placement != *b.Placement {
				m.retire(r)
			}
			if m.reservationFor(id) == nil {
				m.reserve(id, *b.Placement, o.Spec.(*manifest.SliceClaim).ExclusiveGPU)
			}
		}
	}
	for _, r := range m.reservations {
		if !r.Retired && !placed[r.claimID] {
			m.retire(r)
		}
	}
}

// storedSliceBinding returns the cluster state's record of which slice of this node is allocated to a claim, or
// the zero value if there is none.
func (m *Manager) storedSliceBinding(view *state.View, id claimID) command.BindSlice {
	for _, b := range view.Bindings(id.Tenant) {
		if b.Claim == id.Claim && b.Node == m.cfg.Node {
			return b.BindSlice
		}
	}
	return command.BindSlice{}
}

// Reasons for which a claim (a tenant's request for a GPU slice) may not have a slice on this node. A stored
// binding that gives one of these reasons must be checked again, because the reason may no longer hold.
const (
	reasonOtherNode            = "this node does not run the tenant"
	reasonSuspended            = "the tenant is suspended"
	reasonSliceReleasedByModel = "its model is not running and has released the slice"
)

// claimIneligibleReason returns why a claim may not have a slice on this node now, or "" if it may.
// m.mu must be held.
func (m *Manager) claimIneligibleReason(view *state.View, id claimID) string {
	t, ok := view.Tenant(id.Tenant)
	onOtherNode := t.Assigned != m.cfg.Node
	switch {
	case !ok || t.Erasing || onOtherNode:
		return reasonOtherNode
	case t.Suspended:
		return reasonSuspended
	case m.relinquishedClaims[id]:
		return reasonSliceReleasedByModel
	}
	return ""
}

// isUnschedulable reports whether a claim is pending because no placement was found for it, rather
// than because it was ineligible.
func isUnschedulable(b command.BindSlice) bool {
	return b.State == "pending" && b.Reason != reasonSuspended && b.Reason != reasonSliceReleasedByModel
}

// reserve sets aside the GPU share, CPU and memory of placement p for a claim. m.mu must be held.
func (m *Manager) reserve(id claimID, p gpu.SlicePlacement, exclusive bool) {
	r := &reservation{claimID: id, Placement: p, Exclusive: exclusive, profile: p.Profile}
	m.reservations = append(m.reservations, r)
	switch {
	case p.GPU == "":
		r.ready = true
		m.recordReservationUsage(r, m.now())
	case m.cfg.Driver == nil:
		r.unusableReason = "the node no longer has a GPU driver; see `bulkhead doctor`"
	}
	m.notifyChanged()
}

// bindCommandIfChanged returns the command that records a claim's current slice and status in the cluster state, or
// nil if there is nothing new to record.
func (m *Manager) bindCommandIfChanged(ref manifest.Ref) *command.BindSlice {
	m.mu.Lock()
	defer m.mu.Unlock()
	view := m.cfg.Cluster.State().View()
	m.syncReservations(view)
	o, meta, ok := view.Object(ref)
	if !ok {
		return nil
	}
	current := m.desiredSliceBinding(view, o)
	if current != nil {
		current.ClaimGeneration = meta.Generation
		if equalJSON(*current, m.storedSliceBinding(view, claimID{ref.Tenant, ref.Name})) {
			return nil
		}
	}
	return current
}

// desiredSliceBinding computes the binding of the SliceClaim o: the record of which GPU slice is allocated to it. It
// returns nil if the binding is not known yet, cannot have changed, or is another node's responsibility. m.mu must
// be held.
func (m *Manager) desiredSliceBinding(view *state.View, o manifest.Object) *command.BindSlice {
	id, c := claimID{o.Tenant, o.Name}, o.Spec.(*manifest.SliceClaim)
	b := &command.BindSlice{Tenant: id.Tenant, Claim: id.Claim, Node: m.cfg.Node, State: "pending"}
	r, reason := m.reservationFor(id), m.claimIneligibleReason(view, id)
	awaitingPoll := c.HasGPU() && !m.hasPolledDriver
	switch {
	case reason == reasonOtherNode || awaitingPoll:
		return nil
	case reason != "":
		b.Reason = reason
	case r != nil:
		place := r.Placement
		b.Placement = &place
		b.State, b.Reason = m.bindingState(r)
	case m.firstMissingNodeLabel(view, c.Labels) != "":
		b.Reason = "the node has no label " + m.firstMissingNodeLabel(view, c.Labels)
	case !m.retryUnschedulableClaims && isUnschedulable(m.storedSliceBinding(view, id)):
		return nil
	default:
		m.placeClaim(b, state.ClaimRequest(o))
	}
	if len(b.Reason) > audit.MaxText {
		b.Reason = strings.ToValidUTF8(b.Reason[:audit.MaxText], "")
	}
	return b
}

// firstMissingNodeLabel returns the first of labels that this node does not have, as key=value, or "" if
// the node has them all.
func (m *Manager) firstMissingNodeLabel(view *state.View, labels map[string]string) string {
	n, _ := view.Node(m.cfg.Node)
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if n.Labels[key] != labels[key] {
			return key + "=" + labels[key]
		}
	}
	return ""
}

// placeClaim sets b's placement for the request, or the reason why there is none. The tenant can read
// the reason, so it must not name other tenants' claims. m.mu must be held.
func (m *Manager) placeClaim(b *command.BindSlice, req gpu.Request) {
	p, err := gpu.Fit(m.inventory(), m.allocations(), req)
	var fitErr *gpu.FitError
	switch {
	case errors.As(err, &fitErr) && !fitErr.Permanent:
		b.Reason = fitErr.Reason + "; `bulkhead gpu plan` tells an operator what would have to move or end"
	case err != nil:
		b.Reason = err.Error()
	case p.GPU == "":
		b.Placement, b.State = &p, "ready"
	default:
		b.Placement, b.State = &p, "bound"
	}
}
