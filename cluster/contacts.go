package cluster

import (
	"sync"
	"time"
)

// maxLagEntries is the number of log entries by which a member may trail the leader and still be caught up.
const maxLagEntries = 1000

// memberContactTracker records each member's latest response to this node as the leader. On a follower, its
// contents are left over from an earlier term.
type memberContactTracker struct {
	lastIndex    func() uint64 // returns the last index of this node's log
	aliveTimeout time.Duration // a member that is silent for longer than this is not alive

	mu             sync.Mutex
	latestByMember map[string]memberContact
}

// memberContact describes the latest response of one member.
type memberContact struct {
	respondedAt   time.Time // time of the response
	lastIndex     uint64    // last index of the member's log at that time
	caughtUpSince time.Time // start of the period in which the member has been continuously alive and caught up
}

func newContactTracker(lastIndex func() uint64, aliveTimeout time.Duration) *memberContactTracker {
	return &memberContactTracker{lastIndex: lastIndex, aliveTimeout: aliveTimeout, latestByMember: map[string]memberContact{}}
}

// record notes a response from the member id, whose log ends at the index last.
func (c *memberContactTracker) record(id string, last uint64) {
	now, end := time.Now(), c.lastIndex()
	c.mu.Lock()
	defer c.mu.Unlock()
	p, known := c.latestByMember[id]
	if !known || now.Sub(p.respondedAt) > c.aliveTimeout || last+maxLagEntries < end {
		p.caughtUpSince = now
	}
	p.respondedAt, p.lastIndex = now, last
	c.latestByMember[id] = p
}

// latest returns the member's latest contact and reports whether the member is alive.
func (c *memberContactTracker) latest(id string) (p memberContact, alive bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, ok := c.latestByMember[id]
	return p, ok && time.Since(p.respondedAt) <= c.aliveTimeout
}
