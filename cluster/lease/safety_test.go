package lease

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// These tests check the safety property of leases: once a leader reports a node's lease as expired,
// no worker on that node treats the lease as valid. It must hold under pauses, message delay and
// loss, and clock drift.
//
// Each simulation has one node, a succession of leaders and an unreliable network, all on synctest's
// virtual time. A paused process is simulated by blocking the goroutine that reads the clock.

// driftingClock runs at a slightly wrong rate and occasionally pauses its caller, before or after the
// time is read.
type driftingClock struct {
	start  time.Time
	offset time.Duration
	rate   float64
	pauses [][2]time.Duration // intervals in which the process is paused, as offsets from start, in order
	rnd    *rand.Rand
	mu     sync.Mutex
}

func (o *driftingClock) read() time.Duration {
	return o.offset + time.Duration(float64(time.Since(o.start))*o.rate)
}

// waitWhilePaused blocks until the current pause, if any, has ended.
func (o *driftingClock) waitWhilePaused() {
	for _, s := range o.pauses {
		if at := time.Since(o.start); at >= s[0] && at < s[1] {
			time.Sleep(s[1] - at)
		}
	}
}

// maybePause occasionally delays its caller for several seconds.
func (o *driftingClock) maybePause() {
	o.mu.Lock()
	d := time.Duration(0)
	if o.rnd.IntN(200) == 0 {
		d = time.Duration(o.rnd.Int64N(int64(6 * time.Second)))
	}
	o.mu.Unlock()
	time.Sleep(d)
	o.waitWhilePaused()
}

func (o *driftingClock) Now() time.Duration {
	o.maybePause()
	at := o.read()
	o.maybePause()
	return at
}

// simNode simulates a node and its workers.
type simNode struct {
	clock *driftingClock

	mu               sync.Mutex
	deadlineNanos    int64
	workerGeneration int // incremented whenever new workers are started
	workersAlive     bool
	leaseLosses      int
}

func (n *simNode) SetDeadline(ns int64) {
	n.clock.maybePause()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.deadlineNanos = ns
}

func (n *simNode) killWorkers() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.workersAlive = false
	n.leaseLosses++
}

func (n *simNode) startWorkers() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.workersAlive { // a faulty holder may not have killed the old workers
		n.workersAlive = true
		n.workerGeneration++
	}
}

// workersServing returns how many times workers have been started on the node, and whether the current ones
// consider the lease valid and would therefore call a provider.
func (n *simNode) workersServing() (incarnation int, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.workerGeneration, n.workersAlive && n.deadlineNanos > int64(n.clock.read())
}

// simulation holds the state of one simulated run.
type simulation struct {
	rnd   *rand.Rand
	rndMu sync.Mutex
	node  *simNode
	mu    sync.Mutex
	// the leader that the node sends its renewals to; it may already have been replaced
	leader                  *simLeader
	expiredWorkerGeneration int // latest generation of workers whose lease a leader reported as expired, or -1
	violations              []string
	expirations             int // number of times a leader reported the lease as expired
}

type simLeader struct {
	clock      *driftingClock
	table      *Table
	replacedAt time.Duration // election time of its successor, as an offset from the start
}

// injectedBug disables one of the rules on which the safety property depends.
type injectedBug struct {
	name         string
	mutateHolder func(*Holder)
	mutateTable  func(*Table)
}

func (w *simulation) randomDuration(n time.Duration) time.Duration {
	w.rndMu.Lock()
	defer w.rndMu.Unlock()
	return time.Duration(w.rnd.Int64N(int64(n)))
}

// renew sends a renewal over a network that delays messages in both directions.
func (w *simulation) renew(ctx context.Context) error {
	response := make(chan error, 1)
	go func() {
		time.Sleep(w.randomNetworkDelay())
		w.mu.Lock()
		l := w.leader
		w.mu.Unlock()
		// The leader may be paused while the request waits in its socket.
		l.clock.waitWhilePaused()
		granted := l.table.RecordRenewal("n1", "boot", l.clock.read())
		time.Sleep(w.randomNetworkDelay())
		if granted {
			response <- nil
		} else {
			response <- errors.New("refused")
		}
	}()
	select {
	case err := <-response:
		w.node.clock.maybePause()
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *simulation) randomNetworkDelay() time.Duration {
	switch w.randomDuration(20) {
	case 0:
		return w.randomDuration(5 * time.Second) // longer than the timeout, but the message still arrives
	case 1, 2, 3:
		return w.randomDuration(400 * time.Millisecond)
	}
	return w.randomDuration(2 * time.Millisecond)
}

// runLeader simulates one leader. Until its successor is elected, it confirms its leadership and checks
// whether the node's lease has expired.
func (w *simulation) runLeader(ctx context.Context, l *simLeader, start time.Time) {
	l.table.Reset(l.clock.read())
	for ctx.Err() == nil {
		l.clock.waitWhilePaused()
		asked := l.clock.read()
		if time.Since(start) < l.replacedAt {
			l.table.Confirm(asked) // a majority still accepts this leader
			w.checkSafety(l)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// checkSafety records a violation if workers are serving although l considers their lease expired.
func (w *simulation) checkSafety(l *simLeader) {
	gone := len(l.table.Expired(l.clock.read(), []string{"n1"})) > 0
	incarnation, serving := w.node.workersServing()
	w.mu.Lock()
	defer w.mu.Unlock()
	if gone {
		w.expirations++
		if serving {
			w.violations = append(w.violations, "a leader calls the node gone while its workers believe in the lease")
		}
		w.expiredWorkerGeneration = incarnation
	}
	if serving && incarnation == w.expiredWorkerGeneration {
		w.violations = append(w.violations, "workers whose node was called gone believe in a lease again")
	}
}

// simulate runs a simulation of one virtual minute. It returns the violations and how often the lease
// was reported as expired and was lost.
func simulate(t *testing.T, seed uint64, v injectedBug) (errs []string, calls, losses int) {
	synctest.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		start := time.Now()
		w := &simulation{rnd: rnd, expiredWorkerGeneration: -1}
		w.node = &simNode{clock: newDriftingClock(rnd, start, true)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h, err := NewHolder(HolderConfig{Clock: w.node.clock, Page: w.node, Renew: w.renew, OnLost: w.node.killWorkers, OnAcquired: w.node.startWorkers})
		if err != nil {
			t.Fatal(err)
		}
		if v.mutateHolder != nil {
			v.mutateHolder(h)
		}
		var all sync.WaitGroup
		w.electLeaders(ctx, &all, rnd, start, v)
		all.Go(func() { h.Run(ctx) })
		all.Wait()
		time.Sleep(20 * time.Second) // let requests in flight finish
		w.mu.Lock()
		defer w.mu.Unlock()
		errs = w.violations
		calls = w.expirations
		losses = w.node.leaseLosses
	})
	return errs, calls, losses
}

// electLeaders schedules a new leader every few seconds. The node's requests keep reaching the old
// leader for a random time after each election.
func (w *simulation) electLeaders(ctx context.Context, all *sync.WaitGroup, rnd *rand.Rand, start time.Time, v injectedBug) {
	next := func() *simLeader {
		l := &simLeader{clock: newDriftingClock(rnd, start, rnd.IntN(2) == 0), table: NewTable()}
		if v.mutateTable != nil {
			v.mutateTable(l.table)
		}
		return l
	}
	l := next()
	w.leader = l
	for at := time.Duration(0); at < time.Minute; {
		l.replacedAt = at + 2*time.Second + time.Duration(rnd.Int64N(int64(20*time.Second)))
		elected := l.replacedAt
		successor := next()
		found := l.replacedAt + time.Duration(rnd.Int64N(int64(8*time.Second))) // when the node finds the successor
		began, present := at, l
		all.Go(func() {
			sleep(ctx, began-time.Since(start))
			w.runLeader(ctx, present, start)
		})
		all.Go(func() {
			sleep(ctx, found-time.Since(start))
			w.mu.Lock()
			defer w.mu.Unlock()
			w.leader = successor
		})
		at, l = elected, successor
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func newDriftingClock(rnd *rand.Rand, start time.Time, stops bool) *driftingClock {
	o := &driftingClock{
		start: start, rnd: rand.New(rand.NewPCG(rnd.Uint64(), 2)),
		offset: time.Duration(rnd.Int64N(int64(1000 * time.Hour))),
		rate:   []float64{0.99, 1, 1.01}[rnd.IntN(3)],
	}
	for at := time.Duration(0); stops && at < time.Minute; {
		at += time.Duration(rnd.Int64N(int64(20 * time.Second)))
		end := at + time.Duration(rnd.Int64N(int64(7*time.Second)))
		o.pauses = append(o.pauses, [2]time.Duration{at, end})
		at = end
	}
	return o
}

func TestWorkersNeverServeAfterLeaseIsReportedExpired(t *testing.T) {
	runs := uint64(80)
	if testing.Short() {
		runs = 20
	}
	var calls, losses int
	for seed := range runs {
		errs, c, l := simulate(t, seed, injectedBug{})
		if len(errs) > 0 {
			t.Fatalf("seed %d: %s (and %d more)", seed, errs[0], len(errs)-1)
		}
		calls, losses = calls+c, losses+l
	}
	if calls == 0 || losses == 0 {
		t.Fatalf("the simulations are too quiet to prove anything: %d expirations, %d losses", calls, losses)
	}
}

// The simulation must detect the removal of each safety rule.
func TestSimulationDetectsBrokenSafetyRules(t *testing.T) {
	for _, v := range []injectedBug{
		{name: "the node counts from the response", mutateHolder: func(h *Holder) {
			h.computeLeaseEnd = func(_, received time.Duration) time.Duration { return received + TTL }
		}},
		{name: "no margin", mutateTable: func(t *Table) { t.leaseDuration, t.assumedLeaseDurationAfterElection = TTL, TTL }},
		{name: "a new leader does not wait", mutateTable: func(t *Table) { t.assumedLeaseDurationAfterElection = 0 }},
		{name: "a leader grants without confirmation", mutateTable: func(t *Table) { t.leadershipConfirmationTTL = time.Hour }},
		{name: "a late response revives the workers", mutateHolder: func(h *Holder) { h.cfg.OnLost = func() {} }},
	} {
		t.Run(v.name, func(t *testing.T) {
			for seed := range uint64(400) {
				if errs, _, _ := simulate(t, seed, v); len(errs) > 0 {
					t.Logf("seed %d: %s", seed, errs[0])
					return
				}
			}
			t.Error("not caught")
		})
	}
}
