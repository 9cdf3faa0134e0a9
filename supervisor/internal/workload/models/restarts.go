package models

import "time"

// The restart policy.
const (
	minPause   = time.Second
	maxPause   = 5 * time.Minute
	stableTime = 10 * time.Minute // a run of this length resets the pause
	mostCrash  = 5                // within stableTime: then only a change of the object helps
)

// restarts computes how long a model pauses after its server has failed.
type restarts struct {
	row  int         // failures without a stable run in between
	last []time.Time // the last failures
}

// failed counts a failure at the given time of a server that was ready for ran. It returns
// the pause before the next start. final means that there is none.
func (r *restarts) failed(now time.Time, ran time.Duration) (pause time.Duration, final bool) {
	if ran >= stableTime {
		r.row = 0
	}
	pause = min(minPause<<min(r.row, 16), maxPause)
	r.row++
	r.last = append(r.last, now)
	if len(r.last) > mostCrash {
		r.last = r.last[1:]
	}
	return pause, len(r.last) == mostCrash && now.Sub(r.last[0]) < stableTime
}
