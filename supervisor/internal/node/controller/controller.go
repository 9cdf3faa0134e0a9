package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"go.uber.org/zap"
)

const (
	// leadershipConfirmInterval is the time between two confirmations of the leadership by a majority. It
	// allows three attempts within lease.ConfirmationTTL.
	leadershipConfirmInterval = 150 * time.Millisecond
	leadershipConfirmTimeout  = 400 * time.Millisecond

	// processPauseThreshold is the gap between two ticks of detectStalls above which the leader's process is
	// considered to have been suspended.
	processPauseThreshold = time.Second

	// newLeaderCatchUpTimeout is how long a new leader tries to apply its log before it transfers the
	// leadership to another node.
	newLeaderCatchUpTimeout = 10 * time.Second
)

var errDeposed = errors.New("this node is no longer the leader")

// Controller runs the leader's control loops while its node is the leader. It is safe for
// concurrent use.
type Controller struct {
	cfg              Config
	raft             Raft
	signer           certSigner
	wakeTenantPlacer chan struct{} // wakes the loop that assigns tenants to nodes; buffers one signal

	currentTerm atomic.Pointer[leaderTerm] // nil while this node is not the leader
}

// New returns a Controller and registers its call handlers. Call Run to start it.
func New(cfg Config) (*Controller, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("controller: %w", err)
	}
	c := &Controller{cfg: cfg, raft: cfg.Raft, signer: certSigner{openCA: cfg.CA}, wakeTenantPlacer: make(chan struct{}, 1)}
	c.registerHandlers()
	return c, nil
}

// StateChanged makes the leader place new tenants now instead of at its next periodic check.
// It does not block.
func (c *Controller) StateChanged() {
	select {
	case c.wakeTenantPlacer <- struct{}{}:
	default:
	}
}

// Run runs the leader's control loops whenever this node is the leader, until ctx is canceled. It
// must be called at most once.
func (c *Controller) Run(ctx context.Context) {
	changed, stop := c.raft.LeaderChanged()
	defer stop()
	recheck := time.NewTicker(time.Second) // in case a notification is missed
	defer recheck.Stop()

	for ctx.Err() == nil {
		if _, isLeader := c.raft.Leader(); isLeader {
			c.runTerm(ctx)
		}
		select {
		case <-changed:
		case <-recheck.C:
		case <-ctx.Done():
		}
	}
}

// leaderTerm is the in-memory state of one Raft term in which this node is the leader. It is
// discarded at the end of the term. Times are readings of Config.Clock.
type leaderTerm struct {
	*Controller
	id        string // random ID of this term; a node that sees it change resends all its status reports
	raftTerm  uint64
	startedAt time.Duration
	leases    *lease.Table
	reports   *reportStore

	// Clock reading at the last tick of detectStalls; an old value means that the process was paused.
	lastHeartbeatNanos atomic.Int64
	// True if a node has shut down cleanly since the leader last stored each node's Raft log position.
	nodeStoppedSinceRaftIndexesSaved atomic.Bool

	mu                     sync.Mutex
	unplacedTenantReasons  map[bulkhead.TenantID]string // reason why no node can run the tenant
	unmovableTenantReasons map[bulkhead.TenantID]string // reason why the tenant cannot leave its current node
	leaseLostAt            map[string]time.Duration     // by node ID: when the node last lost its lease
	// By node ID: the Raft index that the node must apply before it gets a new lease.
	requiredRaftIndexByNode map[string]uint64
}

// runTerm runs the leader's control loops until the leadership ends. Leases are granted as soon as
// a majority has confirmed the leadership. The other loops start once the state is up to date.
func (c *Controller) runTerm(ctx context.Context) {
	l := &leaderTerm{
		Controller:              c,
		id:                      rand.Text(),
		raftTerm:                c.raft.Status().Term,
		startedAt:               c.cfg.Clock.Now(),
		leases:                  lease.NewTable(),
		reports:                 newReportStore(),
		leaseLostAt:             map[string]time.Duration{},
		requiredRaftIndexByNode: map[string]uint64{},
	}
	l.lastHeartbeatNanos.Store(int64(l.startedAt))
	l.leases.Reset(l.startedAt)
	c.currentTerm.Store(l)
	c.cfg.Log.Info("became the cluster leader", zap.Uint64("term", l.raftTerm))

	ctx, cancel := context.WithCancel(ctx)
	var loops sync.WaitGroup
	loops.Go(func() {
		defer cancel()
		l.confirmUntilDeposed(ctx)
	})
	loops.Go(func() { l.detectStalls(ctx) })
	if l.waitForCommittedEntriesApplied(ctx) {
		loops.Go(func() { newTenantPlacer(l).run(ctx) })
		loops.Go(func() { newTenantMover(l).run(ctx) })
		loops.Go(func() { newLeaderMaintenance(l).run(ctx) })
	}
	loops.Wait()
	cancel()

	c.currentTerm.CompareAndSwap(l, nil)
	l.leases.Stop()
	c.cfg.Log.Info("no longer the cluster leader", zap.Uint64("term", l.raftTerm))
}

// confirmUntilDeposed confirms the leadership periodically. It returns when the term is over.
func (l *leaderTerm) confirmUntilDeposed(ctx context.Context) {
	repeat(ctx, leadershipConfirmInterval, func() bool {
		return !errors.Is(l.confirmLeadership(ctx), errDeposed)
	})
}

// confirmLeadership returns nil if a majority confirms that this node is still the leader. In that
// case it was also the leader for every decision made before the call, because a term has only one
// leader and terms only increase.
func (l *leaderTerm) confirmLeadership(ctx context.Context) error {
	askedAt := l.cfg.Clock.Now()
	ctx, cancel := context.WithTimeout(ctx, leadershipConfirmTimeout)
	defer cancel()

	err := l.raft.VerifyLeader(ctx)
	_, isLeader := l.raft.Leader()
	if !isLeader || l.raft.Status().Term != l.raftTerm {
		return errDeposed
	}
	if err != nil {
		return fmt.Errorf("confirm leadership: %w", err)
	}
	l.leases.Confirm(askedAt)
	return nil
}

// detectStalls watches for suspensions of this process. Renewals sent during a suspension were not
// received, so afterward every node is treated as if it had just renewed its lease.
func (l *leaderTerm) detectStalls(ctx context.Context) {
	repeat(ctx, pollInterval, func() bool {
		now := l.cfg.Clock.Now()
		if l.hasStalled(now) {
			l.leases.Reset(now)
			l.cfg.Log.Warn("the leader process was stalled; restarting the lease period of every node")
		}
		l.lastHeartbeatNanos.Store(int64(now))
		return true
	})
}

// hasStalled reports whether the process was suspended and detectStalls has not handled that yet.
func (l *leaderTerm) hasStalled(now time.Duration) bool {
	return now-time.Duration(l.lastHeartbeatNanos.Load()) > processPauseThreshold
}

// waitForCommittedEntriesApplied waits until the state contains all entries that were committed before this term. It
// returns false if ctx is canceled first.
func (l *leaderTerm) waitForCommittedEntriesApplied(ctx context.Context) bool {
	waitingSince := time.Now()
	for ctx.Err() == nil {
		barrierCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
		err := l.raft.Barrier(barrierCtx)
		cancel()
		if err == nil {
			return true
		}

		l.cfg.Log.Warn("the new leader has not applied its log yet", zap.Error(err))
		if time.Since(waitingSince) > newLeaderCatchUpTimeout {
			l.transferLeadership(ctx)
			waitingSince = time.Now()
		}
		sleep(ctx, pollInterval)
	}
	return false
}

func (l *leaderTerm) transferLeadership(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if err := l.raft.TransferLeadership(ctx); err != nil {
		l.cfg.Log.Warn("failed to transfer the leadership", zap.Error(err))
	}
}

// repeat calls f immediately and then at every interval, until f returns false or ctx is canceled.
func repeat(ctx context.Context, interval time.Duration, f func() bool) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for ctx.Err() == nil && f() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
}

// sleep waits for d or until ctx is canceled.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
