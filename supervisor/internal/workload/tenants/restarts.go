package tenants

import "time"

// The restart policy.
const (
	minBackoff   = 100 * time.Millisecond
	maxBackoff   = 30 * time.Second
	healthyAfter = time.Minute     // a run of this length resets the count of failures
	maxWait      = 5 * time.Second // the longest pause after a crash for whose end requests wait
)

// restarts computes how long a tenant's worker pauses after a failure. The pause is the
// minimum time between two starts. It doubles with every run that was shorter than the
// pause. So a worker that crashes in a loop is slowed down, and one that is killed now
// and then restarts at once.
type restarts struct {
	failures int
}

// crashed counts a crash of a process that served for ran. It returns the minimum time
// between the start of that process and the next start; 0 for the first crash after a
// healthy run.
func (r *restarts) crashed(ran time.Duration) time.Duration {
	switch {
	case ran >= healthyAfter:
		r.failures = 0
	case r.failures > 0 && ran >= backoff(r.failures):
		r.failures--
	}
	r.failures++
	return backoff(r.failures - 1)
}

// startFailed counts a start that did not succeed, and returns the pause before the
// next one.
func (r *restarts) startFailed() time.Duration {
	r.failures++
	return backoff(r.failures)
}

// ended resets the count of failures, after a process that ended as requested.
func (r *restarts) ended() { r.failures = 0 }

// backoff returns 0 for no failures, then minBackoff, doubled with each failure up to
// maxBackoff.
func backoff(failures int) time.Duration {
	if failures <= 0 {
		return 0
	}
	if failures > 9 {
		return maxBackoff
	}
	return min(minBackoff<<(failures-1), maxBackoff)
}
