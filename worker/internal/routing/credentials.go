package routing

import (
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// rejectedCredentialCooldown is the cooldown of a credential that the provider rejects or that has no credit.
const rejectedCredentialCooldown = 5 * time.Minute

// credentialBreakerID returns the ID of the circuit breaker of the provider's credential with the given index.
// Router.Status lists that breaker as if the credential were a model.
func credentialBreakerID(p *control.Provider, index int) breakerID {
	return breakerID{provider: p.Name, baseURL: p.BaseURL, model: "credential " + strconv.Itoa(index+1)}
}

// SelectCredential sets t.Credential for the next upstream request. It rotates through the
// provider's credentials and skips any that are in cooldown. If all are in cooldown, it selects the
// credential whose cooldown ends first and returns false.
func (r *Router) SelectCredential(t *Target) (available bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.credentialRotationCounter++
	t.Credential = 0
	count := len(t.Provider.Credentials)
	var earliest time.Time
	for i := range count {
		index := (r.credentialRotationCounter + i) % count
		var until time.Time
		if b := r.breakers[credentialBreakerID(t.Provider, index)]; b != nil && time.Now().Before(b.openUntil) {
			until = b.openUntil
		}
		if i == 0 || until.Before(earliest) {
			t.Credential, earliest = index, until
		}
	}
	return earliest.IsZero()
}

// RecordCredentialError starts a cooldown for t's credential if err concerns only that credential:
// it is rate limited, rejected or out of credit. It returns the cooldown, or 0 for other errors.
func (r *Router) RecordCredentialError(t *Target, err *bulkhead.Error) (cooldown time.Duration) {
	switch err.Code {
	case bulkhead.CodeUpstreamRateLimited:
		cooldown = max(err.RetryAfter, minCooldown)
	case bulkhead.CodeUpstreamAuthFailed, bulkhead.CodeUpstreamQuotaExhausted:
		cooldown = rejectedCredentialCooldown
	default:
		return 0
	}
	r.openFor(credentialBreakerID(t.Provider, t.Credential), cooldown)
	return cooldown
}
