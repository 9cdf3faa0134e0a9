package gpuslice

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// claimID identifies a SliceClaim, a tenant's request for a share of GPU, CPU and memory.
type claimID struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Claim  string            `json:"claim"`
}

func (c claimID) String() string { return string(c.Tenant) + "/" + c.Claim }

func (c claimID) ref() manifest.Ref {
	return manifest.Ref{Kind: manifest.KindSliceClaim, Tenant: c.Tenant, Name: c.Claim}
}

// reservation tracks the placement that this node has set aside for a claim, from the claim's
// binding until the slice has been torn down:
//
//	bound ---> ready ---> retired ---> removed
//	  |        ^   |
//	  v        |   v
//	  +------> lost
//
// Only a ready slice is lent to a server and charged. A lost slice becomes ready again when its
// GPU recovers. A retired reservation is no longer needed, and stays until its server has exited
// and its MIG instance has been destroyed.
type reservation struct {
	claimID
	Placement gpu.SlicePlacement `json:"placement"`
	Exclusive bool               `json:"exclusive,omitempty"`
	UUID      string             `json:"uuid,omitempty"`    // UUID of the MIG instance or the whole GPU; empty if unknown
	Retired   bool               `json:"retired,omitempty"` // the claim no longer needs this placement

	mayHaveMIGInstance bool // a MIG instance may exist, so the reservation is in the saved state
	ready              bool
	unusableReason     string    // why the slice has become unusable, such as a GPU fault
	profile            string    // name under which the slice is priced; see control.SliceUsage
	deviceFiles        []string  // device files; see Slice.Devices
	sliceInUse         *Slice    // the slice while it is lent to a server; otherwise nil
	failures           int       // consecutive failures to create or destroy the instance
	retryAt            time.Time // earliest time of the next attempt
}

// ownsMIGInstance reports whether in, an instance on r's GPU, is the one that was created for r.
func (r *reservation) ownsMIGInstance(in gpu.Instance) bool {
	return r.mayHaveMIGInstance && r.samePlacement(in) && (in.UUID == r.UUID || in.UUID == "" || r.UUID == "")
}

// samePlacement reports whether in has r's profile and position on the GPU.
func (r *reservation) samePlacement(in gpu.Instance) bool {
	return in.ID == r.Placement.ID && in.Start == r.Placement.Start
}

// reservationFor returns a claim's reservation that is not retired, or nil. m.mu must be held.
func (m *Manager) reservationFor(id claimID) *reservation {
	for _, r := range m.reservations {
		if r.claimID == id && !r.Retired {
			return r
		}
	}
	return nil
}

// bindingState returns the status of r's GPU slice and its explanation, to be published in the cluster state. m.mu
// must be held.
func (m *Manager) bindingState(r *reservation) (state, reason string) {
	reason = r.unusableReason
	if reason == "" && r.Placement.GPU != "" {
		reason = m.driverErr
	}
	switch {
	case r.ready:
		return "ready", ""
	case reason != "":
		return "lost", reason
	}
	return "bound", ""
}

// revoke marks a slice as not ready, stops its meter and tells its server to stop. m.mu must be held.
func (m *Manager) revoke(r *reservation) {
	r.ready = false
	if mtr := m.meters[r.claimID]; mtr != nil {
		mtr.stop()
		wake(m.wakeMeterLoop)
	}
	if r.sliceInUse != nil && !r.sliceInUse.isRevoked() {
		close(r.sliceInUse.revoked)
	}
	m.notifyChanged()
}

// markLost takes a slice out of use until its GPU recovers. Its time is charged only up to the
// last moment at which it was healthy. m.mu must be held.
func (m *Manager) markLost(r *reservation, reason string) {
	if r.unusableReason != reason {
		r.unusableReason = reason
		m.revoke(r)
	}
}

// retire marks the GPU resources reserved in r as no longer needed, so that they are torn down. m.mu must be held.
func (m *Manager) retire(r *reservation) {
	m.recordReservationUsage(r, m.now())
	m.revoke(r)
	r.Retired = true
	m.removeIfDone(r)
}

// removeIfDone removes a retired reservation once its server and its MIG instance are gone. m.mu
// must be held.
func (m *Manager) removeIfDone(r *reservation) {
	if r.Retired && r.sliceInUse == nil && (!r.mayHaveMIGInstance || m.cfg.Driver == nil) {
		m.reservations = slices.DeleteFunc(slices.Clone(m.reservations), func(o *reservation) bool { return o == r })
		m.syncedRaftIndex = 0
		m.notifyChanged()
	}
}

// allocations returns all occupied placements, including those being torn down. m.mu must be held.
func (m *Manager) allocations() (taken []gpu.Allocation) {
	for _, r := range m.reservations {
		t := gpu.Allocation{Tenant: string(r.Tenant), Claim: r.Claim, Exclusive: r.Exclusive, SlicePlacement: r.Placement}
		if r.Retired {
			// Clear the claim's name, so that a slice that is being torn down counts as occupied even when its own
			// claim is placed again.
			t.Claim = ""
		}
		taken = append(taken, t)
	}
	return taken
}
