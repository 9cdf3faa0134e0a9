package models

import "time"

// The restart policy.
const (
	minBackoff           = time.Second
	maxBackoff           = 5 * time.Minute
	uptimeToResetBackoff = 10 * time.Minute // a server that was ready this long resets the backoff
	crashLoopThreshold   = 5                // after this many failures within uptimeToResetBackoff, restarts stop until the Model changes
)

// restartPolicy computes the backoff after a model's server has failed.
type restartPolicy struct {
	consecutiveFailures int         // failures since the last stable run
	recentFailures      []time.Time // times of the most recent failures, oldest first
}

// recordFailure counts a failure at the time now of a server that was ready for uptime. It returns
// the delay before the next start, and whether restarts must stop because of a crash loop.
func (r *restartPolicy) recordFailure(now time.Time, uptime time.Duration) (pause time.Duration, crashLoop bool) {
	if uptime >= uptimeToResetBackoff {
		r.consecutiveFailures = 0
	}
	pause = min(minBackoff<<min(r.consecutiveFailures, 16), maxBackoff)
	r.consecutiveFailures++
	r.recentFailures = append(r.recentFailures, now)
	if len(r.recentFailures) > crashLoopThreshold {
		r.recentFailures = r.recentFailures[1:]
	}
	return pause, len(r.recentFailures) == crashLoopThreshold && now.Sub(r.recentFailures[0]) < uptimeToResetBackoff
}
