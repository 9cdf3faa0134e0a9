package models

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
)

const (
	loadPause    = 25 * time.Millisecond // between two looks at a server that starts
	lackPause    = 30 * time.Second      // before it is seen again whether a slice or weights are there, if no request comes
	drainPause   = 50 * time.Millisecond // between two looks at the requests of one that ends
	stopGrace    = 10 * time.Second      // between SIGTERM and the end of the sandbox
	busyPatience = 10 * time.Minute      // a server with requests may complete no probe for so long
	weightsSpeed = 100 << 20             // bytes a second: the slowest load of weights
)

// run starts a process whenever one is wanted, until ctx ends.
func (s *server) run(ctx context.Context) {
	for s.wanted(ctx) {
		life, interrupt := context.WithCancelCause(ctx)
		s.mu.Lock()
		s.interrupt = interrupt
		p := s.plan
		s.mu.Unlock()
		ran, err := s.live(life, p)
		if life.Err() != nil {
			err = context.Cause(life) // it was told to end, whatever came of that
		}
		interrupt(nil)
		s.over(ran, err)
	}
	s.returnSlice(false)
}

// wanted returns true once a process should run, and false when ctx ends. Until then it
// gives the slice back when it is due.
func (s *server) wanted(ctx context.Context) bool {
	for ctx.Err() == nil {
		start, due, changed := s.next()
		var lost <-chan struct{}
		switch {
		case due == 0 && start:
			return true
		case due == 0:
			s.returnSlice(true)
			continue
		case s.slice != nil:
			lost = s.slice.Revoked()
		}
		select {
		case <-lost:
			s.returnSlice(false)
		case <-changed:
		case <-time.After(due):
		case <-ctx.Done():
		}
	}
	return false
}

// next returns what is due next while no process runs, and when: the start of one, or the
// return of the slice.
func (s *server) next() (start bool, due time.Duration, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.follow(s.plan.spec.Claim)
	_, release := s.plan.spec.IdleTimes()
	switch {
	case !s.final && (s.waiting > 0 || s.plan.spec.MinReady > 0):
		return true, max(time.Until(s.pause), 0), s.changed
	case !s.free && release > 0:
		return false, max(time.Until(s.used.Add(release)), 0), s.changed
	}
	return false, never, s.changed
}

func (s *server) returnSlice(giveBack bool) {
	if s.slice != nil {
		s.slice.Release(giveBack)
	} else if giveBack {
		s.m.cfg.Slices.Relinquish(s.id.Tenant, s.claim)
	}
	s.slice, s.free = nil, giveBack
}

// follow returns the slice of another claim than the model names now.
func (s *server) follow(claim string) {
	if s.claim != claim {
		s.returnSlice(false)
		s.claim = claim
	}
}

// live starts a process, and returns when it has ended: how long it was ready, and why it
// ended.
func (s *server) live(ctx context.Context, p plan) (ran time.Duration, err error) {
	s.enter(Starting, "", nil)
	s.follow(p.spec.Claim)
	if s.slice == nil {
		s.free = false
		if s.slice, err = s.m.cfg.Slices.Acquire(ctx, s.id.Tenant, p.spec.Claim, s.id.Model); err != nil {
			return 0, err
		}
	}
	process, err := s.start(ctx, p)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lost := s.slice.Revoked()
	s.m.live.Go(func() {
		select {
		case <-process.Done():
			cancel(fmt.Errorf("it has ended: %s; --log %s shows what it has printed", process.Exit(), s.id.Model))
		case <-lost:
			cancel(errLost)
		case <-ctx.Done():
		}
	})
	if err = s.load(ctx, process, p); err == nil {
		s.enter(Ready, "", process)
		ready := time.Now()
		err = s.serve(ctx, process)
		ran = time.Since(ready)
	}
	s.enter(Stopping, err.Error(), nil)
	if asked(err) {
		s.drain(process)
	}
	s.m.cfg.Spawner.StopServer(process, stopGrace)
	<-process.Done()
	s.forget()
	return ran, err
}

// load waits until the process has completed a token, on the GPU if its slice has one.
func (s *server) load(ctx context.Context, process *spawn.Process, p plan) error {
	limit := s.m.cfg.StartTimeout + time.Duration(p.weights.Bytes()/weightsSpeed)*time.Second
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("it has not completed a token in %s", limit))
	defer cancel()
	for {
		if s.probe(ctx, process) == nil {
			return s.onGPU(ctx, p)
		}
		select {
		case <-time.After(loadPause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// onGPU returns an error if the slice has a GPU whose memory does not hold the weights.
func (s *server) onGPU(ctx context.Context, p plan) error {
	if s.slice.UUID == "" || s.m.cfg.Driver == nil {
		return nil
	}
	load, err := s.m.cfg.Driver.Sample(ctx, []string{s.slice.UUID})
	if err != nil || len(load) != 1 || load[0].MemoryBytes < 0 {
		return nil // nobody knows
	}
	if used := load[0].MemoryBytes; used < p.weights.Bytes() {
		return fmt.Errorf("it runs on the CPU: of %d MiB of weights the GPU holds %d", p.weights.Bytes()>>20, used>>20)
	}
	return nil
}

// serve returns why a ready process must end: ctx, or it is not used or hangs.
func (s *server) serve(ctx context.Context, process *spawn.Process) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for good := time.Now(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		busy, unused := s.look()
		switch {
		case unused:
			return errUnused
		case time.Since(good) < s.m.cfg.ProbePause:
			continue
		}
		// A full server completes the probe after the requests before it.
		err := s.probe(ctx, process)
		if err == nil {
			good = time.Now()
		} else if !busy || time.Since(good) > busyPatience {
			return err
		}
	}
}

// look reports whether requests run, and whether there was none for so long that the
// process should end. Then it gets no more.
func (s *server) look() (busy, unused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	busy = s.running() > 0 || s.waiting > 0
	sleep, _ := s.plan.spec.IdleTimes()
	if unused = !busy && sleep > 0 && time.Since(s.used) >= sleep; unused {
		s.process = nil
	}
	return busy, unused
}

// drain waits until no request runs, the process has ended, or DrainTimeout is over.
func (s *server) drain(process *spawn.Process) {
	for end := time.Now().Add(s.m.cfg.DrainTimeout); time.Now().Before(end); {
		s.mu.Lock()
		busy := s.running()+s.dialing > 0
		s.mu.Unlock()
		if !busy {
			return
		}
		select {
		case <-process.Done():
			return
		case <-time.After(drainPause):
		}
	}
}

// asked reports whether err ends a process that could go on: its requests may finish.
func asked(err error) bool {
	return errors.Is(err, errUnused) || errors.Is(err, errChanged) || errors.Is(err, errGone) || errors.Is(err, errStopping)
}

// over notes how a process has ended, and when the next one may start.
func (s *server) over(ran time.Duration, err error) {
	lost := errors.Is(err, errLost)
	if lost {
		s.returnSlice(false)
	}
	if lost || asked(err) {
		s.enter(Asleep, err.Error(), nil)
		return
	}
	s.mu.Lock()
	now, pause := time.Now(), lackPause
	s.refusal = bulkhead.AsError(err)
	if s.lacks = s.refusal.Kind == bulkhead.Unavailable; !s.lacks {
		s.refusal = bulkhead.NewError(bulkhead.CodeModelFailed, bulkhead.CodeModelFailed.Message()).WithCause(err)
		pause, s.final = s.restarts.failed(now, ran)
	}
	s.pause = now.Add(pause)
	if ran == 0 {
		s.missed++
	}
	final, reason := s.final, err.Error()
	s.mu.Unlock()
	if final {
		s.returnSlice(true) // nobody should pay for it
		reason = "only a change of the Model or its weights starts it again: " + reason
	}
	s.enter(Failed, reason, nil)
}
