package tenants

import (
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead"

	"go.uber.org/zap"
)

// The restart policy.
const (
	minBackoff           = 100 * time.Millisecond
	maxBackoff           = 30 * time.Second
	uptimeToResetBackoff = time.Minute     // a process that runs this long resets the count of failures
	maxWaitForRestart    = 5 * time.Second // longest delay after a crash during which requests wait instead of failing
)

// restartBackoff computes the minimum time between two starts of a worker that fails. The delay
// doubles with every run that was shorter than the delay. A crash loop is therefore slowed down, while
// a worker that is killed occasionally restarts at once.
type restartBackoff struct {
	failures int
}

// recordCrash counts the crash of a process that served for uptime. It returns the minimum time from
// the start of that process to the next start, which is 0 for the first crash after a healthy run.
func (b *restartBackoff) recordCrash(uptime time.Duration) time.Duration {
	switch {
	case uptime >= uptimeToResetBackoff:
		b.failures = 0
	case b.failures > 0 && uptime >= backoffDelay(b.failures):
		b.failures--
	}
	b.failures++
	return backoffDelay(b.failures - 1)
}

// recordStartFailure counts a failed start and returns the delay before the next one.
func (b *restartBackoff) recordStartFailure() time.Duration {
	b.failures++
	return backoffDelay(b.failures)
}

// reset clears the count of failures, after a process has exited as requested.
func (b *restartBackoff) reset() { b.failures = 0 }

// backoffDelay returns 0 for no failures, and otherwise minBackoff doubled for each further failure,
// up to maxBackoff.
func backoffDelay(failures int) time.Duration {
	const maxDoublings = 9 // enough to exceed maxBackoff, and safe from overflow
	if failures <= 0 {
		return 0
	}
	return min(minBackoff<<min(failures-1, maxDoublings), maxBackoff)
}

// onStartFailed records a failed start. Unless the start was canceled, requests are refused for a while.
func (l *lifecycle) onStartFailed(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.suspended:
		l.transitionLocked(Suspended)
	case l.refusalReasonLocked() != nil:
		l.transitionLocked(Hibernating)
	default:
		l.counts.StartFailures++
		l.recordFailureLocked(err)
		l.queueRequestsDuringBackoff = false
		l.backOffLocked(time.Now().Add(l.backoff.recordStartFailure()), err, "start_failed")
	}
}

// onCrashLocked records that a serving process has exited without being told to.
func (l *lifecycle) onCrashLocked(err error) {
	if err == nil {
		err = errors.New("worker exited unexpectedly")
	}
	l.counts.Crashes++
	l.recordFailureLocked(err)

	retryAt := l.startedAt.Add(l.backoff.recordCrash(time.Since(l.startedAt)))
	if delay := time.Until(retryAt); delay > 0 {
		l.queueRequestsDuringBackoff = delay <= maxWaitForRestart
		l.backOffLocked(retryAt, err, "crashed")
		return
	}
	l.transitionLocked(Crashed, zap.Error(err))
	l.scheduleRecoveryLocked()
}

// recordFailureLocked stores err for the status and for refusals. A journal that is damaged, or that
// ends before the ledger, is a permanent failure: no restart will fix it.
func (l *lifecycle) recordFailureLocked(err error) {
	l.lastErr = err.Error()
	l.permanentErrCode = ""
	if coded, ok := errors.AsType[*bulkhead.Error](err); ok {
		if coded.Code == bulkhead.CodeLogDamaged || coded.Code == bulkhead.CodeBehindLedger {
			l.permanentErrCode = coded.Code
		}
	}
}

// backOffLocked prevents starts until retryAt. err and cause are for the log.
func (l *lifecycle) backOffLocked(retryAt time.Time, err error, cause string) {
	l.retryAt = retryAt
	delay := time.Until(retryAt)
	l.transitionLocked(BackingOff,
		zap.Error(err), zap.String("cause", cause), zap.Duration("delay", delay), zap.Int("failures", l.backoff.failures))
	l.timer = time.AfterFunc(delay, l.onBackoffTimer)
}

// backoffErrorLocked returns the error for a request that is refused while BackingOff. Its message
// tells the client when to retry, and its cause tells the operator the failure.
func (l *lifecycle) backoffErrorLocked() error {
	if l.permanentErrCode != "" {
		return &bulkhead.Error{
			Kind:       bulkhead.Unavailable,
			Code:       l.permanentErrCode,
			Message:    l.permanentErrCode.Message(),
			RetryAfter: time.Minute,
			Err:        errors.New(l.lastErr),
		}
	}
	return &bulkhead.Error{
		Kind:       bulkhead.Unavailable,
		Code:       bulkhead.CodeWorkerRestarting,
		Message:    bulkhead.CodeWorkerRestarting.Message(),
		RetryAfter: max(time.Until(l.retryAt), minBackoff),
		Err:        errors.New(l.lastErr),
	}
}

// onBackoffTimer ends the delay after a failure.
func (l *lifecycle) onBackoffTimer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != BackingOff || time.Now().Before(l.retryAt) {
		return // the timer fired while it was being stopped
	}
	l.transitionLocked(Crashed)
	l.scheduleRecoveryLocked()
}

// scheduleRecoveryLocked sets a timer that restarts a crashed worker without a request, because its
// journal may contain uncommitted receipts. It gives up after Config.RecoverAttempts failures.
func (l *lifecycle) scheduleRecoveryLocked() {
	cfg := l.host.config()
	if l.backoff.failures <= cfg.RecoverAttempts && !l.shuttingDown {
		l.timer = time.AfterFunc(cfg.RecoverAfter, l.onRecoveryTimer)
	}
}

// onRecoveryTimer starts a worker that has crashed and has had no request since.
func (l *lifecycle) onRecoveryTimer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == Crashed && l.refusalReasonLocked() == nil {
		l.startLocked()
	}
}
