package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"go.uber.org/zap"
)

// Controller runs the leader's tasks while its node leads. Its methods may be called
// concurrently.
type Controller struct {
	cfg     Config
	raft    Raft
	signing signer
	wake    chan struct{} // makes the placer run before its next tick; one slot

	present atomic.Pointer[leadership] // nil while this node does not lead
}

// New returns a Steward and registers its calls. It becomes active with Run.
func New(cfg Config) (*Controller, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("steward: %w", err)
	}
	s := &Controller{cfg: cfg, raft: cfg.Raft, wake: make(chan struct{}, 1)}
	s.signing.open = cfg.CA
	s.register()
	return s, nil
}

// StateChanged makes the leader place new tenants now instead of at its next periodic check.
// It does not block.
func (s *Controller) StateChanged() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run does the leader's tasks whenever this node leads, until ctx ends. It may be
// called once.
func (s *Controller) Run(ctx context.Context) {
	changed, stop := s.raft.LeaderChanged()
	defer stop()
	again := time.NewTicker(time.Second) // in case a notification is missed
	defer again.Stop()
	for ctx.Err() == nil {
		if _, self := s.raft.Leader(); self {
			s.lead(ctx)
		}
		select {
		case <-changed:
		case <-again.C:
		case <-ctx.Done():
		}
	}
}

// leadership is the state of one term in which this node leads. It is dropped at the
// end of the term.
type leadership struct {
	*Controller
	id      string // random: reports are made to it
	term    uint64 // of Raft
	began   time.Duration
	table   *lease.Table
	reports *reports
	beat    atomic.Int64 // when pulse last beat, nanoseconds of Clock
	goodbye atomic.Bool  // a node was stopped as planned since the last marks

	mu       sync.Mutex
	unplaced map[string]string        // tenant -> why it is nowhere
	stuck    map[string]string        // tenant -> why it cannot leave where it is
	lostAt   map[string]time.Duration // node -> when it last lost its lease
	catchUp  map[string]uint64        // node without a lease -> what it must have applied to get one
}

// lead runs the leader's tasks until the leadership ends. It grants leases as soon as a
// majority has confirmed the leadership. The other tasks begin when the state is
// complete.
func (s *Controller) lead(ctx context.Context) {
	l := &leadership{
		Controller: s, id: rand.Text(), term: s.raft.Status().Term, table: lease.NewTable(),
		reports: newReports(), lostAt: map[string]time.Duration{}, catchUp: map[string]uint64{},
	}
	l.began = s.cfg.Clock.Now()
	l.beat.Store(int64(l.began))
	l.table.Reset(l.began)
	s.present.Store(l)
	s.cfg.Log.Info("this node leads the cluster", zap.Uint64("term", l.term))
	ctx, cancel := context.WithCancel(ctx)
	var loops sync.WaitGroup
	loops.Go(func() {
		defer cancel()
		l.stayConfirmed(ctx)
	})
	loops.Go(func() { l.pulse(ctx) })
	if l.establish(ctx) {
		loops.Go(func() { newPlacer(l).run(ctx) })
		loops.Go(func() { newMover(l).run(ctx) })
		loops.Go(func() { newUpkeep(l).run(ctx) })
	}
	loops.Wait()
	cancel()
	s.present.CompareAndSwap(l, nil)
	l.table.Stop()
	s.cfg.Log.Info("this node does not lead the cluster any more", zap.Uint64("term", l.term))
}

var errDeposed = errors.New("this node does not lead any more")

// stayConfirmed keeps asking the majority to confirm the leadership. It returns when
// this node no longer leads in its term.
func (l *leadership) stayConfirmed(ctx context.Context) {
	every(ctx, confirmEvery, func() bool { return !errors.Is(l.confirm(ctx), errDeposed) })
}

// confirm returns nil if a majority confirms that this node still leads. Then it was
// also the leader for every decision before the call, since a term has only one leader
// and terms only grow.
func (l *leadership) confirm(ctx context.Context) error {
	asked := l.cfg.Clock.Now()
	ctx, cancel := context.WithTimeout(ctx, confirmFor)
	defer cancel()
	err := l.raft.VerifyLeader(ctx)
	if _, self := l.raft.Leader(); !self || l.raft.Status().Term != l.term {
		return errDeposed
	}
	if err != nil {
		return fmt.Errorf("confirm leadership: %w", err)
	}
	l.table.Confirm(asked)
	return nil
}

// pulse detects that this process was suspended. Renewals sent meanwhile were not
// received, so every node is treated as if it had just renewed its lease.
func (l *leadership) pulse(ctx context.Context) {
	every(ctx, lookEvery, func() bool {
		now := l.cfg.Clock.Now()
		if l.stoodStill(now) {
			l.table.Reset(now)
			l.cfg.Log.Warn("leader stood still; every node gets a full lease")
		}
		l.beat.Store(int64(now))
		return true
	})
}

// stoodStill reports whether the process was suspended and pulse has not handled it
// yet.
func (l *leadership) stoodStill(now time.Duration) bool {
	return now-time.Duration(l.beat.Load()) > standstill
}

// establish waits until the state contains everything that was committed before this
// leadership. It returns false if ctx ends first.
func (l *leadership) establish(ctx context.Context) bool {
	began := time.Now()
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, proposeFor)
		err := l.raft.Barrier(call)
		cancel()
		if err == nil {
			return true
		}
		l.cfg.Log.Warn("leader waits for its state", zap.Error(err))
		if time.Since(began) > establishFor {
			l.handOver(ctx)
			began = time.Now()
		}
		wait(ctx, lookEvery)
	}
	return false
}

func (l *leadership) handOver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, proposeFor)
	defer cancel()
	if err := l.raft.TransferLeadership(ctx); err != nil {
		l.cfg.Log.Warn("hand over the leadership", zap.Error(err))
	}
}

// every calls f at once and then every d, until f returns false or ctx ends.
func every(ctx context.Context, d time.Duration, f func() bool) {
	tick := time.NewTicker(d)
	defer tick.Stop()
	for ctx.Err() == nil && f() {
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
