package relay

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// sweepEvery is the minimum time between two checks of the streams by Run.
const sweepEvery = 100 * time.Millisecond

// Run closes streams whose tenant has begun a newer epoch. The old worker's records are
// no longer accepted, so its requests cannot succeed, and its node may have died
// unnoticed. When ctx ends, Run closes all streams; the gateway must have drained
// before.
func (r *Router) Run(ctx context.Context) {
	for {
		changed := r.cfg.Table.Changed()
		r.sweep()
		select {
		case <-changed:
		case <-ctx.Done():
			r.closeAll()
			return
		}
		select {
		case <-time.After(sweepEvery):
		case <-ctx.Done():
		}
	}
}

func (r *Router) sweep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, streams := range r.streams {
		route := r.cfg.Table.Tenant(id)
		if route == nil {
			continue
		}
		epoch := route.Placement().Epoch
		for s := range streams {
			r.fenceLocked(s, epoch)
		}
	}
}

// fenceLocked closes s after Config.FenceGrace if its epoch is older than epoch. The
// caller must hold r.mu.
func (r *Router) fenceLocked(s *stream, epoch bulkhead.Epoch) {
	if s.epoch >= epoch || s.fence != nil {
		return
	}
	s.fence = time.AfterFunc(r.cfg.FenceGrace, func() {
		r.metrics.fenced.Inc()
		s.Close()
	})
}

func (r *Router) closeAll() {
	r.mu.Lock()
	var left []*stream
	for _, streams := range r.streams {
		for s := range streams {
			left = append(left, s)
		}
	}
	r.mu.Unlock()
	for _, s := range left {
		s.Close()
	}
}
