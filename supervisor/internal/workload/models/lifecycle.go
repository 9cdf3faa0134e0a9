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
	startupProbeInterval = 25 * time.Millisecond // time between probes of a server that is starting
	// Delay before a model server is started again after its GPU slice or weight files were unavailable. A request
	// ends the delay early.
	missingSliceOrWeightsRetryDelay = 30 * time.Second
	drainPollInterval               = 50 * time.Millisecond // time between checks for running requests while draining
	serverStopGracePeriod           = 10 * time.Second      // time between SIGTERM and killing the sandbox
	maxProbeFailureTimeWhileBusy    = 10 * time.Minute      // how long a server with running requests may fail its probes
	minWeightsLoadBytesPerSecond    = 100 << 20             // slowest expected loading rate of weights, in bytes per second
)

// run starts a process whenever one is needed, until ctx ends.
func (s *server) run(ctx context.Context) {
	for s.waitUntilNeeded(ctx) {
		processCtx, interrupt := context.WithCancelCause(ctx)
		s.mu.Lock()
		s.stopProcess = interrupt
		p := s.desired
		s.mu.Unlock()
		uptime, err := s.runProcess(processCtx, p)
		if processCtx.Err() != nil {
			err = context.Cause(processCtx) // An interruption takes precedence over the error that it caused.
		}
		interrupt(nil)
		s.recordExit(uptime, err)
	}
	s.releaseSlice(false)
}

// waitUntilNeeded returns true when a process should start, and false when ctx ends. While it
// waits, it relinquishes the slice once the model has been idle long enough.
func (s *server) waitUntilNeeded(ctx context.Context) bool {
	for ctx.Err() == nil {
		start, due, changed := s.nextAction()
		var lost <-chan struct{}
		switch {
		case due == 0 && start:
			return true
		case due == 0:
			s.releaseSlice(true)
			continue
		case s.slice != nil:
			lost = s.slice.Revoked()
		}
		select {
		case <-lost:
			s.releaseSlice(false)
		case <-changed:
		case <-time.After(due):
		case <-ctx.Done():
		}
	}
	return false
}

// nextAction returns the next action while no process is running, and the time until it is due.
// The action is to start a process if start is true, and otherwise to relinquish the slice.
func (s *server) nextAction() (start bool, due time.Duration, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.switchGPUSliceClaim(s.desired.spec.Claim)
	_, release := s.desired.spec.IdleTimes()
	switch {
	case !s.inCrashLoop && (s.waitingRequests > 0 || s.desired.spec.MinReady > 0):
		return true, max(time.Until(s.retryAt), 0), s.changed
	case !s.gpuReservationReleased && release > 0:
		return false, max(time.Until(s.lastUsed.Add(release)), 0), s.changed
	}
	return false, fallbackWakeupInterval, s.changed
}

// releaseSlice releases the server's slice, if it has one; see gpuslice.Slice.Release for relinquish.
func (s *server) releaseSlice(relinquish bool) {
	if s.slice != nil {
		s.slice.Release(relinquish)
	} else if relinquish {
		s.manager.cfg.Slices.Relinquish(s.id.Tenant, s.claimName)
	}
	s.slice, s.gpuReservationReleased = nil, relinquish
}

// switchGPUSliceClaim makes the server take its GPU slice from the named SliceClaim, and releases the slice that it got
// from the previous one.
func (s *server) switchGPUSliceClaim(claim string) {
	if s.claimName != claim {
		s.releaseSlice(false)
		s.claimName = claim
	}
}

// runProcess starts a process and waits until it has exited. It returns how long the process was
// ready and why it stopped.
func (s *server) runProcess(ctx context.Context, p desiredServerConfig) (uptime time.Duration, err error) {
	s.setState(Starting, "", nil)
	s.switchGPUSliceClaim(p.spec.Claim)
	if s.slice == nil {
		s.gpuReservationReleased = false
		if s.slice, err = s.manager.cfg.Slices.Acquire(ctx, s.id.Tenant, p.spec.Claim, s.id.Model); err != nil {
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
	s.manager.goroutines.Go(func() {
		select {
		case <-process.Done():
			cancel(fmt.Errorf("the server exited: %s; --log %s shows its output", process.Exit(), s.id.Model))
		case <-lost:
			cancel(errSliceRevoked)
		case <-ctx.Done():
		}
	})
	err = s.waitReady(ctx, process, p)
	if err == nil {
		s.setState(Ready, "", process)
		ready := time.Now()
		err = s.monitor(ctx, process)
		uptime = time.Since(ready)
	}

	s.setState(Stopping, err.Error(), nil)
	if isGracefulStop(err) {
		s.drain(process)
	}
	s.manager.cfg.Spawner.StopServer(process, serverStopGracePeriod)
	<-process.Done()
	s.closeConns()
	return uptime, err
}

// waitReady waits until the process has generated a token, using the GPU if its slice has one.
func (s *server) waitReady(ctx context.Context, process *spawn.Process, p desiredServerConfig) error {
	limit := s.manager.cfg.StartTimeout + time.Duration(p.weights.Bytes()/minWeightsLoadBytesPerSecond)*time.Second
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the server did not generate a token within %s", limit))
	defer cancel()
	for {
		if s.probe(ctx, process) == nil {
			return s.checkGPUMemory(ctx, p)
		}
		select {
		case <-time.After(startupProbeInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// checkGPUMemory returns an error if the slice has a GPU but too little of its memory is in use to
// hold the weights.
func (s *server) checkGPUMemory(ctx context.Context, p desiredServerConfig) error {
	if s.slice.UUID == "" || s.manager.cfg.Driver == nil {
		return nil
	}
	load, err := s.manager.cfg.Driver.Sample(ctx, []string{s.slice.UUID})
	if err != nil || len(load) != 1 || load[0].MemoryBytes < 0 {
		return nil // The driver does not report the memory use, so the check is skipped.
	}
	if used := load[0].MemoryBytes; used < p.weights.Bytes() {
		return fmt.Errorf("the server runs on the CPU: the weights have %d MiB, but only %d MiB of GPU memory is in use",
			p.weights.Bytes()>>20, used>>20)
	}
	return nil
}

// monitor watches a ready process and returns the reason to stop it: ctx has ended, or the process
// is idle or fails its probes.
func (s *server) monitor(ctx context.Context, process *spawn.Process) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for lastSuccess := time.Now(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		busy, idle := s.checkIdle()
		switch {
		case idle:
			return errIdle
		case time.Since(lastSuccess) < s.manager.cfg.ProbeInterval:
			continue
		}
		// A saturated server completes the probe only after the requests queued before it.
		err := s.probe(ctx, process)
		if err == nil {
			lastSuccess = time.Now()
		} else if !busy || time.Since(lastSuccess) > maxProbeFailureTimeWhileBusy {
			return err
		}
	}
}

// checkIdle reports whether the server has requests, and whether it has been idle long enough to
// stop. An idle process receives no further requests.
func (s *server) checkIdle() (busy, idle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	busy = s.runningRequests() > 0 || s.waitingRequests > 0
	sleep, _ := s.desired.spec.IdleTimes()
	idle = !busy && sleep > 0 && time.Since(s.lastUsed) >= sleep
	if idle {
		s.process = nil
	}
	return busy, idle
}

// drain waits until no request runs, the process has ended, or DrainTimeout is over.
func (s *server) drain(process *spawn.Process) {
	for end := time.Now().Add(s.manager.cfg.DrainTimeout); time.Now().Before(end); {
		s.mu.Lock()
		busy := s.runningRequests()+s.pendingDials > 0
		s.mu.Unlock()
		if !busy {
			return
		}
		select {
		case <-process.Done():
			return
		case <-time.After(drainPollInterval):
		}
	}
}

// isGracefulStop reports whether err stops a healthy process, whose running requests may finish.
func isGracefulStop(err error) bool {
	return errors.Is(err, errIdle) || errors.Is(err, errModelChanged) || errors.Is(err, errModelRemoved) || errors.Is(err, errShuttingDown)
}

// recordExit records why a process has stopped, and computes when the next one may start.
func (s *server) recordExit(uptime time.Duration, err error) {
	lost := errors.Is(err, errSliceRevoked)
	if lost {
		s.releaseSlice(false)
	}
	if lost || isGracefulStop(err) {
		s.setState(Asleep, err.Error(), nil)
		return
	}
	s.mu.Lock()
	now, pause := time.Now(), missingSliceOrWeightsRetryDelay
	s.startErr = bulkhead.AsError(err)
	s.missingSliceOrWeights = s.startErr.Kind == bulkhead.Unavailable
	if !s.missingSliceOrWeights {
		s.startErr = bulkhead.CodeModelFailed.Err().WithCause(err)
		pause, s.inCrashLoop = s.restarts.recordFailure(now, uptime)
	}
	s.retryAt = now.Add(pause)
	if uptime == 0 {
		s.failedStarts++
	}
	crashLoop, reason := s.inCrashLoop, err.Error()
	s.mu.Unlock()
	if crashLoop {
		s.releaseSlice(true) // The tenant should not pay for a slice that cannot be used.
		reason = "the server is not restarted until the Model or its weights change: " + reason
	}
	s.setState(Failed, reason, nil)
}
