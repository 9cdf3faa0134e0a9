package lease

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Deadline publishes until when the node may serve; *Page implements it.
type Deadline interface {
	SetDeadline(ns int64) // nanoseconds of CLOCK_BOOTTIME; 0: no lease
}

// HolderConfig configures a Holder. Renew, Lost and Page are required.
type HolderConfig struct {
	Clock Clock    // nil = BootTime
	Page  Deadline // shows the deadline to the workers

	// Renew asks the current leader to renew the lease, and returns nil if it was
	// granted. One goroutine calls it repeatedly, each time with a timeout of half a
	// second.
	Renew func(ctx context.Context) error

	// Ready reports whether the node may start to serve. While it returns false, a node
	// without a lease does not accept a new one. nil: always ready.
	Ready func() bool

	// OnLost is called each time the lease is lost, before the node accepts a new one.
	// When it returns, every worker that served under the lost lease must have ended.
	OnLost func()

	// OnAcquired is called each time the node gets a lease after having none, when Page
	// already shows the deadline. Optional.
	OnAcquired func()
}

// Holder keeps a node's lease renewed. Its methods may be called from any goroutine.
type Holder struct {
	cfg   HolderConfig
	until func(sent, answered time.Duration) time.Duration // returns when a granted lease ends

	turn     chan struct{} // held through each loss and gain, callbacks included
	held     atomic.Bool   // changes under turn
	deadline atomic.Int64  // of the latest grant, nanoseconds of Clock; changes under turn
	failure  atomic.Pointer[error]
	poke     chan struct{}
}

// NewHolder returns a Holder without a lease; Run acquires one.
func NewHolder(cfg HolderConfig) (*Holder, error) {
	if cfg.Renew == nil || cfg.OnLost == nil || cfg.Page == nil {
		return nil, errors.New("lease holder: want Renew, Lost and Page")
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
	return &Holder{
		cfg: cfg, turn: make(chan struct{}, 1), poke: make(chan struct{}, 1),
		until: func(sent, _ time.Duration) time.Duration { return sent + TTL },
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
func (h *Holder) Deadline() time.Duration { return time.Duration(h.deadline.Load()) }

// Err returns why the latest renewal failed, nil if it was granted.
func (h *Holder) Err() error {
	if e := h.failure.Load(); e != nil {
		return *e
	}
	return nil
}

// RenewNow makes Run ask for a renewal now, for example because there is a new leader.
func (h *Holder) RenewNow() {
	select {
	case h.poke <- struct{}{}:
	default:
	}
}

// Run keeps renewing the lease until ctx ends. Then it gives the lease up, calls Lost
// if there was a lease, and returns. Call it only once.
func (h *Holder) Run(ctx context.Context) {
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		h.watch(ctx)
	}()
	h.renew(ctx)
	<-watched
	h.drop()
}

// watch calls expire in time, even while no renewal is running.
func (h *Holder) watch(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			h.inTurn(h.expire)
			wait := lookEvery
			if left := h.Remaining(); left > 0 {
				wait = min(wait, left)
			}
			timer.Reset(wait)
		case <-ctx.Done():
			return
		}
	}
}

func (h *Holder) renew(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-h.poke:
		case <-ctx.Done():
			return
		}
		wait := RenewInterval
		if err := h.ask(ctx); err != nil {
			wait = retryEvery
		}
		timer.Reset(wait)
	}
}

// ask asks for one renewal. If the lease has expired, it calls Lost first, so that the
// old workers end before the new request is sent. This matters after the process was
// paused.
func (h *Holder) ask(ctx context.Context) error {
	h.inTurn(h.expire)
	sent := h.cfg.Clock.Now()
	call, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	err := h.cfg.Renew(call)
	if err != nil {
		err = fmt.Errorf("renew node lease: %w", err)
		h.failure.Store(&err)
		return err
	}
	h.failure.Store(nil)
	h.inTurn(func() { h.granted(sent) })
	return nil
}

func (h *Holder) inTurn(f func()) {
	h.turn <- struct{}{}
	defer func() { <-h.turn }()
	f()
}

// expire gives the lease up if its deadline has passed.
func (h *Holder) expire() {
	if h.held.Load() && h.cfg.Clock.Now() >= h.Deadline() {
		h.lose()
	}
}

func (h *Holder) lose() {
	h.held.Store(false)
	h.cfg.Page.SetDeadline(0)
	h.cfg.OnLost()
}

// granted takes up a lease that was requested at sent. If the old lease expired while
// the answer was on its way, granted gives it up first: other nodes may already run its
// tenants.
func (h *Holder) granted(sent time.Duration) {
	h.expire()
	if !h.held.Load() && !h.cfg.Ready() {
		return
	}
	now := h.cfg.Clock.Now()
	until := h.until(sent, now)
	if until <= now || until <= h.Deadline() {
		return
	}
	h.deadline.Store(int64(until))
	gained := !h.held.Swap(true)
	h.cfg.Page.SetDeadline(int64(until))
	if gained {
		h.cfg.OnAcquired()
	}
}

func (h *Holder) drop() {
	h.inTurn(func() {
		if h.held.Load() {
			h.lose()
		}
	})
}
