package routing

import (
	"math/rand/v2"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	// The cooldown after a failure starts at minCooldown and doubles with each further failure.
	minCooldown = 5 * time.Second
	maxCooldown = 5 * time.Minute

	// minCooldownToAttemptRatio is the minimum ratio of a cooldown to the duration of the failed attempt.
	// Probes of a dead target thus take a small share of the time, however slowly it fails.
	minCooldownToAttemptRatio = 10

	// minWaitBeforeDisconnectIsFailure is how long a client must have waited before its disconnect counts as a
	// failure of the target.
	minWaitBeforeDisconnectIsFailure = 5 * time.Second

	// successesPerRetry is the number of successful responses that pay for one retry of the same
	// target, and maxSavedRetries is the number of retries that can be saved up.
	successesPerRetry = 10
	maxSavedRetries   = 10
)

// breakerID identifies the breaker of a provider's model or, if model is empty, of its host.
type breakerID struct{ provider, baseURL, model string }

func (t *Target) modelBreakerID() breakerID {
	return breakerID{provider: t.Provider.Name, baseURL: t.Provider.BaseURL, model: t.Model}
}

func (t *Target) hostBreakerID() breakerID {
	return breakerID{provider: t.Provider.Name, baseURL: t.Provider.BaseURL}
}

// breaker is the circuit breaker of a model, a host or a credential. Router.mu guards its fields.
type breaker struct {
	openedAt  time.Time     // start of the cooldown
	openUntil time.Time     // end of the cooldown; zero if the breaker is closed
	cooldown  time.Duration // length of the cooldown before jitter
	// probingRequest is the single trial request that tests the target after the cooldown, or nil.
	probingRequest *Selection
	lastSuccess    time.Time

	// Moving averages of the time to a complete response, and to the first event of a stream.
	unaryLatency  time.Duration
	streamLatency time.Duration

	failures     uint64
	costOverruns uint64 // number of responses that cost more than was reserved for them
}

func (b *breaker) isOpen() bool { return !b.openUntil.IsZero() }

func (b *breaker) state() control.TargetState {
	switch {
	case !b.isOpen():
		return control.TargetServing
	case b.probingRequest != nil:
		return control.TargetProbing
	}
	return control.TargetCooldown
}

// open starts a cooldown of at least atLeast after the failure of an attempt. It ignores attempts
// that started before the current cooldown, because they failed for the same reason.
func (b *breaker) open(attemptStart time.Time, atLeast time.Duration) {
	if attemptStart.Before(b.openedAt) {
		return
	}
	b.cooldown = min(max(2*b.cooldown, atLeast, minCooldown), maxCooldown)
	jitter := rand.N(b.cooldown / 5) // keeps tenants from probing at the same moment
	b.openFor(b.cooldown - jitter)
}

// openFor opens the breaker for exactly d.
func (b *breaker) openFor(d time.Duration) {
	b.openedAt = time.Now()
	b.openUntil = b.openedAt.Add(d)
	b.probingRequest = nil
}

func (b *breaker) close() {
	b.openedAt, b.openUntil = time.Time{}, time.Time{}
	b.cooldown = 0
	b.probingRequest = nil
}

// breakerLocked returns the breaker with the given ID, and creates it if necessary.
func (r *Router) breakerLocked(id breakerID) *breaker {
	b := r.breakers[id]
	if b == nil {
		b = &breaker{}
		r.breakers[id] = b
		r.notifyChanged()
	}
	return b
}

// RecordSuccess records that t responded to an attempt that began at start. It closes the breakers
// of t's model, host and credential, unless they opened after start.
func (r *Router) RecordSuccess(t *Target, start time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.retryBudget = min(r.retryBudget+1, successesPerRetry*maxSavedRetries)
	breakers := [...]*breaker{
		r.breakerLocked(t.modelBreakerID()),
		r.breakers[t.hostBreakerID()],
		r.breakers[credentialBreakerID(t.Provider, t.Credential)],
	}
	for _, b := range breakers {
		if b == nil {
			continue
		}
		b.lastSuccess = time.Now()
		if b.isOpen() && !start.Before(b.openedAt) {
			b.close()
			r.notifyChanged()
		}
	}
}

// RecordFailure opens the breaker of t's model after an attempt that began at start has failed.
func (r *Router) RecordFailure(t *Target, start time.Time) {
	r.recordFailure(t, t.modelBreakerID(), start)
}

// RecordUnreachable is like RecordFailure for a provider that could not be reached. It opens the
// breaker of the host, which applies to all of the provider's models.
func (r *Router) RecordUnreachable(t *Target, start time.Time) {
	r.recordFailure(t, t.hostBreakerID(), start)
}

func (r *Router) recordFailure(t *Target, toOpen breakerID, start time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.breakerLocked(t.modelBreakerID()).failures++
	r.breakerLocked(toOpen).open(start, minCooldownToAttemptRatio*time.Since(start))
	r.notifyChanged()
}

// RecordDisconnect records that a client disconnected before t sent the first byte of an attempt
// that began at start. If the client waited for at least minWaitBeforeDisconnectIsFailure, this counts as a timeout.
func (r *Router) RecordDisconnect(t *Target, start time.Time) {
	r.recordNoResponse(t, start, minWaitBeforeDisconnectIsFailure)
}

// RecordTimeout records that an attempt that began at start missed its deadline before the first
// byte. It opens the breaker only if t has not responded to any other request since start.
func (r *Router) RecordTimeout(t *Target, start time.Time) {
	r.recordNoResponse(t, start, 0)
}

func (r *Router) recordNoResponse(t *Target, start time.Time, minWait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.breakerLocked(t.modelBreakerID())
	if time.Since(start) >= minWait && b.lastSuccess.Before(start) {
		b.failures++
		b.open(start, minCooldown)
		r.notifyChanged()
	}
}

// RecordRateLimit opens the breaker of t's model for as long as the provider asked clients to wait.
func (r *Router) RecordRateLimit(t *Target, retryAfter time.Duration) {
	r.openFor(t.modelBreakerID(), retryAfter)
}

func (r *Router) openFor(id breakerID, d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.breakerLocked(id).openFor(d)
	r.notifyChanged()
}

// RecordOverrun counts a response from t that cost more than the gateway had reserved for it from the tenant's
// limits.
func (r *Router) RecordOverrun(t *Target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.breakerLocked(t.modelBreakerID()).costOverruns++
	r.notifyChanged()
}

// AllowRetry reports whether a request may be sent to the same target again, and if so deducts the
// retry from the budget. Only successful responses refill the budget, so retries add little load
// to a failing provider.
func (r *Router) AllowRetry() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.retryBudget < successesPerRetry {
		return false
	}
	r.retryBudget -= successesPerRetry
	return true
}
