package gpuslice

import (
	"context"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// Slice is a slice that is lent to a model server.
type Slice struct {
	Place   gpu.SlicePlacement
	UUID    string   // of the MIG instance or whole card, for gpu.Driver.Sample; empty = no GPU
	Devices []string // the nodes in /dev that the server needs, and may have

	keeper  *Manager
	holding *holding
	model   string
	lost    chan struct{}
}

// Acquire lends the slice of a claim to the server of a model. It waits until the slice is
// ready. A claim that was given back is bound again first. The error is a *bulkhead.Error;
// its detail says why there is no slice, and what would cure it.
func (k *Manager) Acquire(ctx context.Context, tenant bulkhead.TenantID, claim, model string) (*Slice, error) {
	id := claimID{tenant, claim}
	for {
		s, changed, err := k.lend(id, model)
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
		return nil, bulkhead.NewError(bulkhead.CodeSliceUnavailable, bulkhead.CodeSliceUnavailable.Message()).WithCause(fmt.Errorf("slice of %s: %w", id, err))
	}
}

// lend returns the slice if it is ready, or a channel that is closed after the next
// change, or why there is no slice.
func (k *Manager) lend(id claimID, model string) (*Slice, <-chan struct{}, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.returned[id] {
		delete(k.returned, id)
		k.synced = 0
		k.note()
		k.touch()
	}
	h, why := k.of(id), k.refusal(id)
	switch {
	case why != "":
		return nil, nil, errors.New(why)
	case h == nil || !h.ready:
		return nil, k.changed, nil
	case h.server != nil:
		return nil, nil, fmt.Errorf("the server of model %s runs on it", h.server.model)
	}
	if h.Place.GPU == "" { // else the next look measures it
		k.measure(h, k.now())
	}
	h.server = &Slice{
		Place: h.Place, UUID: h.UUID, Devices: h.devices,
		keeper: k, holding: h, model: model, lost: make(chan struct{}),
	}
	return h.server, nil, nil
}

// refusal returns why it makes no sense to wait for a slice, "" if it does. k.mu is held.
func (k *Manager) refusal(id claimID) string {
	view := k.cfg.Cluster.State().View()
	if _, _, ok := view.Object(id.ref()); !ok {
		return "there is no such SliceClaim"
	}
	if k.closed {
		return "the node is stopping"
	}
	if why := k.barred(view, id); why != "" {
		return why
	}
	if h := k.of(id); h != nil {
		_, why := k.state(h)
		return why
	}
	if b := k.binding(view, id); stands(b) {
		return b.Reason
	}
	return ""
}

// Revoked returns a channel that is closed when the server must end now: its claim is gone or
// has changed, the card has failed, or the node stops.
func (s *Slice) Revoked() <-chan struct{} { return s.lost }

func (s *Slice) ended() bool {
	select {
	case <-s.lost:
		return true
	default:
		return false
	}
}

// Release ends the loan, after the server has ended. With giveBack the claim loses its
// slice until the next Acquire: nobody pays for it, and others may take the place. Calling
// it again does nothing.
func (s *Slice) Release(giveBack bool) {
	k, h := s.keeper, s.holding
	k.mu.Lock()
	defer k.mu.Unlock()
	if h.server != s {
		return
	}
	k.measure(h, k.now())
	h.server = nil
	if giveBack {
		k.giveBack(h.claimID)
	}
	k.drop(h)
	k.touch()
}

// Relinquish is Release with giveBack for a claim whose slice no server has.
func (k *Manager) Relinquish(tenant bulkhead.TenantID, claim string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.giveBack(claimID{tenant, claim})
}

func (k *Manager) giveBack(id claimID) {
	h := k.of(id)
	if k.returned[id] || h != nil && h.server != nil {
		return
	}
	k.returned[id] = true
	k.note()
	if h != nil && !k.closed {
		k.leave(h)
	}
	k.touch()
}
