package relay

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// minStaleStreamCheckInterval is the minimum time between two checks for streams to workers that have been replaced.
const minStaleStreamCheckInterval = 100 * time.Millisecond

// Run closes the streams to remote workers that have been replaced by a newer generation (epoch). The cluster
// no longer accepts a replaced worker's records, so its requests cannot succeed, and its node may have died
// unnoticed. When ctx ends, Run closes all streams; the gateway must have drained before.
func (r *Router) Run(ctx context.Context) {
	for {
		changed := r.cfg.Table.Changed()
		r.closeStreamsToReplacedWorkers()
		select {
		case <-changed:
		case <-ctx.Done():
			r.closeAllStreams()
			return
		}
		select {
		case <-time.After(minStaleStreamCheckInterval):
		case <-ctx.Done():
		}
	}
}

// closeStreamsToReplacedWorkers schedules the closing of every stream to a worker that has been replaced by a
// newer one.
func (r *Router) closeStreamsToReplacedWorkers() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, streams := range r.streams {
		route := r.cfg.Table.Tenant(id)
		if route == nil {
			continue
		}
		epoch := route.Placement().Epoch
		for s := range streams {
			r.scheduleCloseIfStaleLocked(s, epoch)
		}
	}
}

// scheduleCloseIfStaleLocked closes s after Config.FenceGrace if it leads to a worker of an older generation
// than epoch. The caller must hold r.mu.
func (r *Router) scheduleCloseIfStaleLocked(s *stream, epoch bulkhead.Epoch) {
	if s.epoch >= epoch || s.staleCloseTimer != nil {
		return
	}
	s.staleCloseTimer = time.AfterFunc(r.cfg.FenceGrace, func() {
		r.metrics.staleStreamsClosed.Inc()
		s.Close()
	})
}

func (r *Router) closeAllStreams() {
	r.mu.Lock()
	var open []*stream
	for _, streams := range r.streams {
		for s := range streams {
			open = append(open, s)
		}
	}
	r.mu.Unlock()
	for _, s := range open {
		s.Close()
	}
}
