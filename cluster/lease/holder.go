package lease

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"
)

// noDeadline is the deadline of a lease that does not expire.
const noDeadline time.Duration = math.MaxInt64

// Deadline publishes the time until which the node may serve. *Page implements it.
type Deadline interface {
	SetDeadline(ns int64) // ns is in nanoseconds of CLOCK_BOOTTIME; 0 means no lease
}

// HolderConfig configures a Holder. Renew, OnLost and Page are required.
type HolderConfig struct {
	Clock Clock    // defaults to BootTime
	Page  Deadline // shared memory that publishes the lease deadline to the workers

	// Renew asks the current leader to renew the lease, and returns nil if it was
	// granted. One goroutine calls it repeatedly, each time with a timeout of half a
	// second.
	Renew func(ctx context.Context) error

	// Ready reports whether the node may start to serve. While it returns false, a node without a lease does
	// not accept a new one. If it is nil, the node is always ready. It does not apply to the only member of a
	// cluster, which needs no lease from a leader.
	Ready func() bool

	// OnLost is called each time the lease is lost, before the node accepts a new one.
	// When it returns, every worker that served under the lost lease must have ended.
	OnLost func()

	// OnAcquired, if set, is called each time the node acquires a lease after having none. Page
	// already has the new deadline at that point.
	OnAcquired func()

	// IsSoleMember reports whether the node is the only member of its cluster. No other node can
	// take over its tenants then, so it holds a lease without a deadline and keeps serving after
	// a stall. When another node joins, the latest granted deadline applies again; that is long
	// before the new node gets a vote. nil means false.
	IsSoleMember func() bool
}

// Holder keeps a node's lease renewed. It is safe for concurrent use.
type Holder struct {
	cfg             HolderConfig
	computeLeaseEnd func(sent, responded time.Duration) time.Duration // computes the end of a granted lease; tests replace it

	acquireOrLoseLock chan struct{} // a mutex, held while the lease is lost or acquired, including the callbacks
	held              atomic.Bool   // written only while acquireOrLoseLock is held
	// end of the latest lease in nanoseconds of Clock; written only while acquireOrLoseLock is held
	deadlineNanos       atomic.Int64
	lastErr             atomic.Pointer[error] // error of the latest renewal
	renewNow            chan struct{}         // signaled by RenewNow
	lastGrantedDeadline time.Duration         // end of the latest lease that the leader granted; guarded by acquireOrLoseLock
}

// NewHolder returns a Holder without a lease; Run acquires one.
func NewHolder(cfg HolderConfig) (*Holder, error) {
	if cfg.Renew == nil || cfg.OnLost == nil || cfg.Page == nil {
		return nil, errors.New("lease holder: Renew, OnLost and Page are required")
	}
	if cfg.Clock == nil {
		cfg.Clock = BootTime{}
	}
	if cfg.Ready == nil {
		cfg.Ready = func() bool { return true }
	}
	if cfg.OnAcquired == nil {
		cfg.OnAcquired = func() {}
	}
	if cfg.IsSoleMember == nil {
		cfg.IsSoleMember = func() bool { return false }
	}
	return &Holder{
		cfg: cfg, acquireOrLoseLock: make(chan struct{}, 1), renewNow: make(chan struct{}, 1),
		computeLeaseEnd: func(sent, _ time.Duration) time.Duration { return sent + TTL },
	}, nil
}

// Held reports whether the node holds its lease at this moment.
func (h *Holder) Held() bool { return h.Remaining() > 0 }

// Remaining returns how much longer the lease lasts, 0 if there is none.
func (h *Holder) Remaining() time.Duration {
	if !h.held.Load() {
		return 0
	}
	return max(0, h.Deadline()-h.cfg.Clock.Now())
}

// Deadline returns the end of the latest lease on Clock, 0 before the first.
func (h *Holder) Deadline() time.Duration { return time.Duration(h.deadlineNanos.Load()) }

// Err returns the error of the latest renewal, or nil if it was granted.
func (h *Holder) Err() error {
	if e := h.lastErr.Load(); e != nil {
		return *e
	}
	return nil
}

// RenewNow makes Run ask for a renewal now, for example because there is a new leader.
func (h *Holder) RenewNow() {
	select {
	case h.renewNow <- struct{}{}:
	default:
	}
}

// Run renews the lease until ctx is done. It then gives up the lease, calls OnLost if the lease was
// held, and returns. It must be called only once.
func (h *Holder) Run(ctx context.Context) {
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		h.expiryLoop(ctx)
	}()
	h.renewLoop(ctx)
	<-watched
	h.release()
}

// expiryLoop gives up the lease when it expires, even while a renewal request is blocked.
func (h *Holder) expiryLoop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			h.withLock(h.reconcileLease)
			wait := expiryCheckInterval
			if left := h.Remaining(); left > 0 {
				wait = min(wait, left)
			}
			timer.Reset(wait)
		case <-ctx.Done():
			return
		}
	}
}

// renewLoop renews the lease periodically until ctx is done.
func (h *Holder) renewLoop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-h.renewNow:
		case <-ctx.Done():
			return
		}
		wait := RenewInterval
		if err := h.renewOnce(ctx); err != nil {
			wait = retryInterval
		}
		timer.Reset(wait)
	}
}

// renewOnce requests one renewal. If the lease has already expired, for example because the process
// was paused, it calls OnLost first, so that the old workers stop before the request is sent.
func (h *Holder) renewOnce(ctx context.Context) error {
	h.withLock(h.reconcileLease)
	sent := h.cfg.Clock.Now()
	call, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	err := h.cfg.Renew(call)
	if err != nil {
		err = fmt.Errorf("renew node lease: %w", err)
		h.lastErr.Store(&err)
		return err
	}
	h.lastErr.Store(nil)
	h.withLock(func() { h.acceptGrant(sent) })
	return nil
}

// withLock runs f while holding h.acquireOrLoseLock.
func (h *Holder) withLock(f func()) {
	h.acquireOrLoseLock <- struct{}{}
	defer func() { <-h.acquireOrLoseLock }()
	f()
}

// reconcileLease brings the lease in line with the membership and the clock. A node that has become the only
// member acquires a lease without a deadline, and a node that is no longer the only member returns to the
// deadline of its last grant. The lease is then given up if its deadline has passed.
func (h *Holder) reconcileLease() {
	sole := h.cfg.IsSoleMember()
	switch {
	case sole && h.Deadline() != noDeadline:
		h.publishDeadline(noDeadline)
	case !sole && h.Deadline() == noDeadline:
		h.publishDeadline(h.lastGrantedDeadline)
	}

	if h.held.Load() && h.cfg.Clock.Now() >= h.Deadline() {
		h.giveUpLease()
	}
}

// giveUpLease publishes the loss of the lease and calls OnLost.
func (h *Holder) giveUpLease() {
	h.held.Store(false)
	h.cfg.Page.SetDeadline(0)
	h.cfg.OnLost()
}

// acceptGrant installs a lease that was requested at the time sent. If the old lease expired while
// the response was in transit, it is given up first, because other nodes may already run its tenants.
func (h *Holder) acceptGrant(sent time.Duration) {
	h.reconcileLease()
	if !h.held.Load() && !h.cfg.Ready() {
		return
	}
	now := h.cfg.Clock.Now()
	until := h.computeLeaseEnd(sent, now)
	h.lastGrantedDeadline = max(h.lastGrantedDeadline, until)
	if until <= now || until <= h.Deadline() {
		return
	}
	h.publishDeadline(until)
}

// publishDeadline holds the lease until the given time and shows that deadline to the workers.
func (h *Holder) publishDeadline(until time.Duration) {
	h.deadlineNanos.Store(int64(until))
	gained := !h.held.Swap(true)
	h.cfg.Page.SetDeadline(int64(until))
	if gained {
		h.cfg.OnAcquired()
	}
}

// release gives up the lease if it is held.
func (h *Holder) release() {
	h.withLock(func() {
		if h.held.Load() {
			h.giveUpLease()
		}
	})
}
