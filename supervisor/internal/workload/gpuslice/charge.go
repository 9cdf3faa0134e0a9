package gpuslice

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
)

const chargeFor = time.Minute // for one interval; it is about hanging

// meterTime beats every ten seconds, and when a slice is given up, until ctx ends, and hands
// over what is due. A worker that does not take it delays no beat and no other claim.
func (k *Manager) meterTime(ctx context.Context) {
	var charging sync.WaitGroup
	defer charging.Wait()
	tick := time.NewTicker(beatEvery)
	defer tick.Stop()
	for {
		for _, m := range k.beat() {
			charging.Go(func() { k.charge(ctx, m) })
		}
		select {
		case <-tick.C:
		case <-k.pay:
		case <-ctx.Done():
			return
		}
	}
}

// beat measures the slices that no driver watches, writes down what all hold, and returns
// the meters with something due that nobody hands over yet.
func (k *Manager) beat() (due []*meter) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lease.Load() == 0 {
		return nil
	}
	for _, h := range k.holdings {
		if h.Place.GPU == "" {
			k.measure(h, k.now())
		}
	}
	k.forget()
	if len(k.meters) == 0 || !k.note() {
		return nil // what is not on disk must not be charged: a crash would change it
	}
	for _, m := range k.meters {
		if len(m.Due) > 0 && !m.charging {
			m.charging = true
			due = append(due, m)
		}
	}
	return due
}

// forget removes the meters of deleted claims when all is charged, and of deleted tenants.
// k.mu is held.
func (k *Manager) forget() {
	view := k.cfg.Cluster.State().View()
	for id, m := range k.meters {
		_, exists := view.Tenant(id.Tenant)
		_, _, claimed := view.Object(id.ref())
		if !m.charging && (!exists || !claimed && k.of(id) == nil && len(m.Due) == 0) {
			delete(k.meters, id)
		}
	}
}

// charge hands over what is due for a claim, in order, until something is refused.
func (k *Manager) charge(ctx context.Context, m *meter) {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer func() { m.charging = false }()
	for len(m.Due) > 0 {
		h := m.Due[0]
		k.mu.Unlock()
		call, cancel := context.WithTimeout(ctx, chargeFor)
		err := k.cfg.Charge(call, m.Tenant, h)
		cancel()
		k.mu.Lock()
		if err != nil {
			if !m.refused {
				k.cfg.Log.Info("held time is charged later", zap.Stringer("claim", m), zap.Error(err))
			}
			m.refused = true
			return
		}
		m.refused = false
		m.Due = m.Due[1:]
		if !k.note() {
			return
		}
	}
}

const (
	beatEvery  = 10 * time.Second
	longestGap = 3 * beatEvery // between two beats of one interval
	longest    = time.Minute   // after which an interval is due
)

// meter measures for how long a claim holds its slice here. After a crash, what the record
// says of the open interval is due: it ended with the last beat.
type meter struct {
	claimID
	Sequence string               `json:"sequence"` // see control.SliceUsage
	N        uint64               `json:"n"`        // of the newest interval
	Open     *control.SliceUsage  `json:"open,omitempty"`
	Due      []control.SliceUsage `json:"due,omitempty"` // not charged yet, oldest first

	since, until time.Duration // of Open, on Config.Clock
	lease        uint64        // of the node at until; 0 = nothing to continue
	charging     bool          // a goroutine hands Due over
	refused      bool          // the last one could not be charged
}

// run extends the open interval to at, or begins one. It continues where the last one
// ended, unless there was a gap.
func (m *meter) run(at time.Duration, lease uint64, now control.SliceUsage) {
	if m.lease != lease || at-m.until > longestGap {
		m.stop()
		m.lease, m.until = lease, at
	}
	if m.Open != nil && (m.Open.Model != now.Model || m.Open.Profile != now.Profile) {
		m.close()
	}
	if m.Open == nil {
		m.N++
		m.since = m.until
		now.ID, now.From = fmt.Sprintf("%s/%d", m.Sequence, m.N), time.Now().Add(m.since-at).UnixMilli()
		m.Open = &now
	}
	m.until = max(m.until, at)
	if m.Open.Millis = (m.until - m.since).Milliseconds(); m.until-m.since >= longest {
		m.close()
	}
}

// close makes the open interval due.
func (m *meter) close() {
	if m.Open != nil && m.Open.Millis > 0 {
		m.Due = append(m.Due, *m.Open)
	}
	m.Open = nil
}

// stop makes the open interval due, and the next one begins anew.
func (m *meter) stop() {
	m.close()
	m.lease = 0
}

// now returns the time in whole milliseconds, so that intervals add up.
func (k *Manager) now() time.Duration { return k.cfg.Clock.Now().Truncate(time.Millisecond) }

// measure extends the time of a holding to a moment at which it was good. k.mu is held.
func (k *Manager) measure(h *holding, at time.Duration) {
	lease := k.lease.Load()
	if !h.ready || lease == 0 {
		return
	}
	m := k.meters[h.claimID]
	if m == nil {
		m = &meter{claimID: h.claimID, Sequence: rand.Text()}
		k.meters[h.claimID] = m
	}
	is := control.SliceUsage{Claim: h.Claim, Profile: h.profile}
	if h.server != nil {
		is.Model = h.server.model
	}
	m.run(at, lease, is)
}
