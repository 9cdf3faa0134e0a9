package cluster

import (
	"slices"
	"sync"
	"time"
)

// latencyWindow keeps the latest 1024 durations and computes their quantiles.
type latencyWindow struct {
	mu         sync.Mutex
	ring       [1024]time.Duration
	addedCount uint64 // total number of durations added
}

func (d *latencyWindow) add(took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ring[d.addedCount%uint64(len(d.ring))] = took
	d.addedCount++
}

// quantiles returns the median and the 99th percentile of the kept durations, or 0 if
// there are none.
func (d *latencyWindow) quantiles() (p50, p99 time.Duration) {
	d.mu.Lock()
	sorted := slices.Clone(d.ring[:min(d.addedCount, uint64(len(d.ring)))])
	d.mu.Unlock()
	if len(sorted) == 0 {
		return 0, 0
	}
	slices.Sort(sorted)
	return sorted[len(sorted)/2], sorted[len(sorted)*99/100]
}
