package gpuslice

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// claimID names a claim.
type claimID struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Claim  string            `json:"claim"`
}

func (c claimID) String() string { return string(c.Tenant) + "/" + c.Claim }

func (c claimID) ref() manifest.Ref {
	return manifest.Ref{Kind: manifest.KindSliceClaim, Tenant: c.Tenant, Name: c.Claim}
}

// holding is what the node has for a claim, from its binding until nothing of it is left:
//
//	bound ---> ready ---> old ---> gone
//	  |        ^   |
//	  v        |   v
//	  +------> lost
//
// Only a ready one is lent and paid for. A lost one is ready again when its card is good; an
// old one is not wanted any more, and waits for its server and its MIG instance to end.
type holding struct {
	claimID
	Place     gpu.SlicePlacement `json:"place"`
	Exclusive bool               `json:"exclusive,omitempty"`
	UUID      string             `json:"uuid,omitempty"` // of the MIG instance or whole card; empty = not known
	Old       bool               `json:"old,omitempty"`  // the claim does not want it any more

	noted    bool // in the record: its MIG instance may exist
	ready    bool
	reason   string    // why it is lost
	profile  string    // see control.SliceUsage
	devices  []string  // see Slice
	server   *Slice    // to which it is lent; nil = to none
	failures int       // of changes of its instance, in a row
	retry    time.Time // not before
}

// is reports whether an instance of its card is the one that was made for h.
func (h *holding) is(in gpu.Instance) bool {
	return h.noted && h.at(in) && (in.UUID == h.UUID || in.UUID == "" || h.UUID == "")
}

func (h *holding) at(in gpu.Instance) bool { return in.ID == h.Place.ID && in.Start == h.Place.Start }

// of returns what a claim has here, nil if that is nothing. k.mu is held.
func (k *Manager) of(id claimID) *holding {
	for _, h := range k.holdings {
		if h.claimID == id && !h.Old {
			return h
		}
	}
	return nil
}

// state returns what the replicated state says of h. k.mu is held.
func (k *Manager) state(h *holding) (state, reason string) {
	reason = h.reason
	if reason == "" && h.Place.GPU != "" {
		reason = k.trouble
	}
	switch {
	case h.ready:
		return "ready", ""
	case reason != "":
		return "lost", reason
	}
	return "bound", ""
}

// end takes the slice from its server and ends the claim's time. k.mu is held.
func (k *Manager) end(h *holding) {
	h.ready = false
	if m := k.meters[h.claimID]; m != nil {
		m.stop()
		wake(k.pay)
	}
	if h.server != nil && !h.server.ended() {
		close(h.server.lost)
	}
	k.touch()
}

// lose takes a slice out of use until its card is good again. Time counts up to the last
// moment at which it was good. k.mu is held.
func (k *Manager) lose(h *holding, why string) {
	if h.reason != why {
		h.reason = why
		k.end(h)
	}
}

// leave ends a holding that its claim does not want any more. k.mu is held.
func (k *Manager) leave(h *holding) {
	k.measure(h, k.now())
	k.end(h)
	h.Old = true
	k.drop(h)
}

// drop forgets an old holding if nothing of it is left. k.mu is held.
func (k *Manager) drop(h *holding) {
	if h.Old && h.server == nil && (!h.noted || k.cfg.Driver == nil) {
		k.holdings = slices.DeleteFunc(slices.Clone(k.holdings), func(o *holding) bool { return o == h })
		k.synced = 0
		k.touch()
	}
}

// taken returns all that is in use, also what is being taken apart. k.mu is held.
func (k *Manager) taken() (taken []gpu.Allocation) {
	for _, h := range k.holdings {
		t := gpu.Allocation{Tenant: string(h.Tenant), Claim: h.Claim, Exclusive: h.Exclusive, SlicePlacement: h.Place}
		if h.Old {
			t.Claim = "" // it is in the way of the claim's new slice, too
		}
		taken = append(taken, t)
	}
	return taken
}
