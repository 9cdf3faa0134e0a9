package gpuslice

import (
	"context"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Slice is a share of the node's GPU, CPU and memory that is lent to a model server.
type Slice struct {
	Placement gpu.SlicePlacement
	UUID      string   // UUID of the MIG instance or the whole GPU; empty for a CPU-only slice
	Devices   []string // device files in /dev that the server needs and may access

	manager     *Manager
	reservation *reservation
	model       string
	revoked     chan struct{}
}

// Acquire waits until the slice of a claim is ready and lends it to the server of model. A claim
// that was relinquished is bound again first. The error is a *bulkhead.Error whose cause explains
// why there is no slice and how to fix that.
func (m *Manager) Acquire(ctx context.Context, tenant bulkhead.TenantID, claim, model string) (*Slice, error) {
	id := claimID{tenant, claim}
	for {
		s, changed, err := m.tryAcquire(id, model)
		if s != nil {
			return s, nil
		}
		if err == nil {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		return nil, bulkhead.CodeSliceUnavailable.Err().
			WithCause(fmt.Errorf("slice of %s: %w", id, err))
	}
}

// tryAcquire returns the claim's slice if it is ready. Otherwise it returns a channel that is
// closed at the next change, or an error if waiting would not help.
func (m *Manager) tryAcquire(id claimID, model string) (*Slice, <-chan struct{}, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.relinquishedClaims[id] {
		delete(m.relinquishedClaims, id)
		m.syncedRaftIndex = 0
		m.trySaveState()
		m.notifyChanged()
	}
	r, reason := m.reservationFor(id), m.unavailableReason(id)
	switch {
	case reason != "":
		return nil, nil, errors.New(reason)
	case r == nil || !r.ready:
		return nil, m.changed, nil
	case r.sliceInUse != nil:
		return nil, nil, fmt.Errorf("the server of model %s runs on it", r.sliceInUse.model)
	}
	if r.Placement.GPU == "" { // Meter a CPU-only slice now. A GPU slice is metered at the next poll of the driver.
		m.recordReservationUsage(r, m.now())
	}
	r.sliceInUse = &Slice{
		Placement: r.Placement, UUID: r.UUID, Devices: r.deviceFiles,
		manager: m, reservation: r, model: model, revoked: make(chan struct{}),
	}
	return r.sliceInUse, nil, nil
}

// unavailableReason returns why waiting for a claim's slice would not help, or "" if it might. m.mu
// must be held.
func (m *Manager) unavailableReason(id claimID) string {
	view := m.cfg.Cluster.State().View()
	if _, _, ok := view.Object(id.ref()); !ok {
		return "there is no such SliceClaim"
	}
	if m.closed {
		return "the node is stopping"
	}
	if reason := m.claimIneligibleReason(view, id); reason != "" {
		return reason
	}
	if r := m.reservationFor(id); r != nil {
		_, reason := m.bindingState(r)
		return reason
	}
	if b := m.storedSliceBinding(view, id); isUnschedulable(b) {
		return b.Reason
	}
	return ""
}

// Revoked returns a channel that is closed when the server must stop immediately, because its
// claim was deleted or changed, its GPU has failed, or the node is shutting down.
func (s *Slice) Revoked() <-chan struct{} { return s.revoked }

func (s *Slice) isRevoked() bool {
	select {
	case <-s.revoked:
		return true
	default:
		return false
	}
}

// Release returns the slice after its server has exited. If relinquish is set, the claim also gives
// up its placement until the next Acquire, so that it is not charged and other claims can use the
// placement. Further calls do nothing.
func (s *Slice) Release(relinquish bool) {
	m, r := s.manager, s.reservation
	m.mu.Lock()
	defer m.mu.Unlock()
	if r.sliceInUse != s {
		return
	}
	m.recordReservationUsage(r, m.now())
	r.sliceInUse = nil
	if relinquish {
		m.relinquishLocked(r.claimID)
	}
	m.removeIfDone(r)
	m.notifyChanged()
}

// Relinquish frees the resources reserved for a claim whose slice no model server is using; see Slice.Release.
func (m *Manager) Relinquish(tenant bulkhead.TenantID, claim string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.relinquishLocked(claimID{tenant, claim})
}

func (m *Manager) relinquishLocked(id claimID) {
	r := m.reservationFor(id)
	inUse := r != nil && r.sliceInUse != nil
	if m.relinquishedClaims[id] || inUse {
		return
	}
	m.relinquishedClaims[id] = true
	m.trySaveState()
	if r != nil && !m.closed {
		m.retire(r)
	}
	m.notifyChanged()
}
