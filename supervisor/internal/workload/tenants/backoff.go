package tenants

import (
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// startFailed records that a start has failed. If the start was not called off,
// requests are refused for a pause.
func (t *tenant) startFailed(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.suspended:
		t.transition(Suspended)
		return
	case t.barred() != nil:
		t.transition(Hibernating)
		return
	}
	t.counts.StartFailures++
	t.lastErr, t.lost = err.Error(), lostLog(err)
	pause := t.restarts.startFailed()
	t.brief = false
	t.backOff(time.Now().Add(pause), zap.Error(err), zap.String("cause", "start_failed"))
}

// exited records that the process has ended.
func (t *tenant) exited(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopTimer()
	t.run = nil
	if t.idle != nil {
		close(t.idle)
		t.idle = nil
	}
	switch t.state {
	case Draining:
		if err != nil {
			t.log.Warn("worker did not drain", zap.Error(err))
		}
		t.restarts.ended()
		t.rest()
	case Serving:
		t.crash(err)
	default:
		panic("internal error: exit in state " + string(t.state))
	}
}

// rest sets the state after a drained process has ended. t.mu is held.
func (t *tenant) rest() {
	if t.suspended {
		t.transition(Suspended)
		return
	}
	t.transition(Hibernating)
	if t.again && t.barred() == nil {
		t.begin()
	}
}

func (t *tenant) crash(err error) {
	if err == nil {
		err = errors.New("ended unasked")
	}
	t.counts.Crashes++
	t.lastErr, t.lost = err.Error(), lostLog(err)
	retryAt := t.startedAt.Add(t.restarts.crashed(time.Since(t.startedAt)))
	if pause := time.Until(retryAt); pause > 0 {
		t.brief = pause <= maxWait
		t.backOff(retryAt, zap.Error(err), zap.String("cause", "crashed"))
		return
	}
	t.transition(Crashed, zap.Error(err))
	t.recoverLater()
}

// backOff refuses requests until retryAt, or with t.brief lets them wait. t.mu is held.
func (t *tenant) backOff(retryAt time.Time, fields ...zap.Field) {
	t.retryAt = retryAt
	pause := time.Until(retryAt)
	t.transition(BackingOff, append(fields, zap.Duration("pause", pause), zap.Int("failures", t.restarts.failures))...)
	t.timer = time.AfterFunc(pause, t.backoffElapsed)
}

// backoffElapsed ends the pause after a failure.
func (t *tenant) backoffElapsed() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state != BackingOff || time.Now().Before(t.retryAt) {
		return // a timer that lost the race against suspend
	}
	t.transition(Crashed)
	t.recoverLater()
}

// recoverLater sets a timer that starts a crashed worker without a request, because its
// journal may contain receipts that are not booked. After more than RecoverAttempts
// failures only a request starts the worker. t.mu is held.
func (t *tenant) recoverLater() {
	if t.restarts.failures <= t.owner.config().RecoverAttempts && !t.closing {
		t.timer = time.AfterFunc(t.owner.config().RecoverAfter, t.recoverElapsed)
	}
}

// recoverElapsed starts a worker that crashed and had no request since.
func (t *tenant) recoverElapsed() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Crashed && t.barred() == nil {
		t.begin()
	}
}

// lostLog returns the code of an error that says that the tenant's log is damaged or lacks what
// is booked, which no new start mends. It returns "" for other errors.
func lostLog(err error) bulkhead.Code {
	if e, ok := errors.AsType[*bulkhead.Error](err); ok && (e.Code == bulkhead.CodeLogDamaged || e.Code == bulkhead.CodeBehindLedger) {
		return e.Code
	}
	return ""
}
