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

// billingCallTimeout limits one call of Config.Charge, in case the worker hangs.
const billingCallTimeout = time.Minute

// usageMeteringLoop updates the meters every usageMeasurementInterval and whenever a slice is released, and charges
// the completed intervals, until ctx ends. Each claim is charged in its own goroutine, so an
// unresponsive worker delays neither the metering nor other claims.
func (m *Manager) usageMeteringLoop(ctx context.Context) {
	var charging sync.WaitGroup
	defer charging.Wait()
	tick := time.NewTicker(usageMeasurementInterval)
	defer tick.Stop()
	for {
		for _, mtr := range m.updateMeters() {
			charging.Go(func() { m.billCompletedIntervals(ctx, mtr) })
		}
		select {
		case <-tick.C:
		case <-m.wakeMeterLoop:
		case <-ctx.Done():
			return
		}
	}
}

// updateMeters advances the billed time of the CPU-only slices, which no GPU poll covers, and saves all
// meters. It returns the meters that have intervals to charge and are not being charged already.
func (m *Manager) updateMeters() (due []*usageMeter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.currentLeaseNum.Load() == 0 {
		return nil
	}
	for _, r := range m.reservations {
		if r.Placement.GPU == "" {
			m.recordReservationUsage(r, m.now())
		}
	}
	m.pruneMeters()
	if len(m.meters) == 0 || !m.trySaveState() {
		return nil // Charge only intervals that are on disk, or a crash could change them.
	}
	for _, mtr := range m.meters {
		if len(mtr.Due) > 0 && !mtr.billingInProgress {
			mtr.billingInProgress = true
			due = append(due, mtr)
		}
	}
	return due
}

// pruneMeters removes the meters of deleted tenants, and those of deleted claims once they are
// fully charged. m.mu must be held.
func (m *Manager) pruneMeters() {
	view := m.cfg.Cluster.State().View()
	for id, mtr := range m.meters {
		_, exists := view.Tenant(id.Tenant)
		_, _, claimed := view.Object(id.ref())
		finished := !claimed && m.reservationFor(id) == nil && len(mtr.Due) == 0
		if !mtr.billingInProgress && (!exists || finished) {
			delete(m.meters, id)
		}
	}
}

// billCompletedIntervals sends a meter's completed usage intervals to the tenant's worker for billing, in order,
// and stops at the first error.
func (m *Manager) billCompletedIntervals(ctx context.Context, mtr *usageMeter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer func() { mtr.billingInProgress = false }()
	for len(mtr.Due) > 0 {
		usage := mtr.Due[0]
		m.mu.Unlock()
		callCtx, cancel := context.WithTimeout(ctx, billingCallTimeout)
		err := m.cfg.Charge(callCtx, mtr.Tenant, usage)
		cancel()
		m.mu.Lock()
		if err != nil {
			if !mtr.lastChargeFailed {
				m.cfg.Log.Info("failed to charge slice time; retrying later", zap.Stringer("claim", mtr), zap.Error(err))
			}
			mtr.lastChargeFailed = true
			return
		}
		mtr.lastChargeFailed = false
		mtr.Due = mtr.Due[1:]
		if !m.trySaveState() {
			return
		}
	}
}

const (
	usageMeasurementInterval  = 10 * time.Second
	maxGapBetweenMeasurements = 3 * usageMeasurementInterval // a longer gap between two measurements ends the interval and is not charged
	maxBillingIntervalLength  = time.Minute                  // an interval is completed when it reaches this length
)

// usageMeter measures how long a claim holds its slice on this node, as a sequence of intervals. After
// a crash, the open interval is charged up to its last saved measurement.
type usageMeter struct {
	claimID
	Sequence string               `json:"sequence"` // random prefix of the intervals' IDs; see control.SliceUsage
	N        uint64               `json:"n"`        // sequence number of the newest usage interval
	Open     *control.SliceUsage  `json:"open,omitempty"`
	Due      []control.SliceUsage `json:"due,omitempty"` // completed intervals that are not charged yet, oldest first

	intervalStart, intervalEnd time.Duration // start and end of Open, on Config.Clock
	// leaseNum is Manager.currentLeaseNum as of intervalEnd. If it has changed since, the node was without a lease
	// in between, and that time is not billed. 0 also marks such a gap.
	leaseNum uint64
	// True while a goroutine sends the intervals in Due to the worker for billing.
	billingInProgress bool
	lastChargeFailed  bool // the last charge failed, which has been logged
}

// extend extends the open interval to the time at, or opens a new one for usage. A new interval
// starts where the previous one ended, unless there was a gap or the node's lease has changed.
func (m *usageMeter) extend(at time.Duration, lease uint64, usage control.SliceUsage) {
	if m.leaseNum != lease || at-m.intervalEnd > maxGapBetweenMeasurements {
		m.stop()
		m.leaseNum, m.intervalEnd = lease, at
	}
	if m.Open != nil && (m.Open.Model != usage.Model || m.Open.Profile != usage.Profile) {
		m.closeInterval()
	}
	if m.Open == nil {
		m.N++
		m.intervalStart = m.intervalEnd
		usage.ID = fmt.Sprintf("%s/%d", m.Sequence, m.N)
		usage.From = time.Now().Add(m.intervalStart - at).UnixMilli()
		m.Open = &usage
	}
	m.intervalEnd = max(m.intervalEnd, at)
	m.Open.Millis = (m.intervalEnd - m.intervalStart).Milliseconds()
	if m.intervalEnd-m.intervalStart >= maxBillingIntervalLength {
		m.closeInterval()
	}
}

// closeInterval ends the usage interval that is being measured and queues it in m.Due for billing.
func (m *usageMeter) closeInterval() {
	if m.Open != nil && m.Open.Millis > 0 {
		m.Due = append(m.Due, *m.Open)
	}
	m.Open = nil
}

// stop closes the open interval. The time until the next measurement is not charged.
func (m *usageMeter) stop() {
	m.closeInterval()
	m.leaseNum = 0
}

// now returns the time in whole milliseconds, so that billed intervals add up without rounding errors.
func (m *Manager) now() time.Duration { return m.cfg.Clock.Now().Truncate(time.Millisecond) }

// recordReservationUsage extends a reservation's metered time to at, a moment at which its slice was known to be
// healthy. m.mu must be held.
func (m *Manager) recordReservationUsage(r *reservation, at time.Duration) {
	lease := m.currentLeaseNum.Load()
	if !r.ready || lease == 0 {
		return
	}
	mtr := m.meters[r.claimID]
	if mtr == nil {
		mtr = &usageMeter{claimID: r.claimID, Sequence: rand.Text()}
		m.meters[r.claimID] = mtr
	}
	usage := control.SliceUsage{Claim: r.Claim, Profile: r.profile}
	if r.sliceInUse != nil {
		usage.Model = r.sliceInUse.model
	}
	mtr.extend(at, lease, usage)
}
