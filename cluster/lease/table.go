package lease

import (
	"sync"
	"time"
)

// Table is the leader's in-memory record of all nodes' leases. It is safe for concurrent use. All
// times must come from the same Clock.
type Table struct {
	leaseDuration                     time.Duration // duration of a granted lease as the leader counts it
	leadershipConfirmationTTL         time.Duration // how long leases may be granted after a majority confirmed the leadership
	assumedLeaseDurationAfterElection time.Duration // how long after Reset a node without a renewal is assumed to hold a lease

	mu                    sync.Mutex
	isLeader              bool
	leadershipConfirmedAt time.Duration // latest moment at which a majority confirmed the leadership
	resetAt               time.Duration // time of the last Reset, which starts a term of leadership
	renewalsByNode        map[string]renewal
}

// renewal is a node's latest renewal.
type renewal struct {
	bootID    string
	renewedAt time.Duration
	released  bool
}

// NewTable returns a table that grants nothing until Reset.
func NewTable() *Table {
	return &Table{
		leaseDuration:                     TTL + Margin,
		leadershipConfirmationTTL:         ConfirmationTTL,
		assumedLeaseDurationAfterElection: TTL + Margin,
		renewalsByNode:                    map[string]renewal{},
	}
}

// Reset starts a term of leadership. It discards all renewals and assumes that every node holds a full
// lease from now. It must also be called when the leader detects that it was paused.
func (t *Table) Reset(now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isLeader = true
	t.resetAt = now
	t.leadershipConfirmedAt = 0
	clear(t.renewalsByNode)
}

// Stop ends the leadership: the table grants nothing until the next Reset.
func (t *Table) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isLeader = false
}

// Confirm records that a majority has confirmed this node's leadership. asked is a time before the
// confirmation was requested.
func (t *Table) Confirm(asked time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leadershipConfirmedAt = max(t.leadershipConfirmedAt, asked)
}

// RecordRenewal records a renewal request that was received at the time at, and reports whether the
// lease is granted. boot identifies the node's current process. A process that has released its lease
// is not granted another, because the request must be a delayed one from before the release.
func (t *Table) RecordRenewal(node, boot string, at time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isLeader || t.leadershipConfirmedAt < t.resetAt || at-t.leadershipConfirmedAt >= t.leadershipConfirmationTTL {
		return false
	}
	old := t.renewalsByNode[node]
	if old.released && old.bootID == boot {
		return false
	}
	t.renewalsByNode[node] = renewal{bootID: boot, renewedAt: max(at, old.renewedAt)}
	return true
}

// Release records that the node's process with the boot ID boot gave up its lease. A late message from an
// earlier process of the node has no effect.
func (t *Table) Release(node, boot string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.renewalsByNode[node]
	if !ok || r.bootID != boot {
		return
	}
	r.released = true
	t.renewalsByNode[node] = r
}

// ExpiresAt returns the time at which the node's lease has certainly expired, unless it is renewed. It
// reports false if this node is not the leader.
func (t *Table) ExpiresAt(node string) (time.Duration, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.expiresAt(node), t.isLeader
}

func (t *Table) expiresAt(node string) time.Duration {
	r, ok := t.renewalsByNode[node]
	switch {
	case !ok:
		return t.resetAt + t.assumedLeaseDurationAfterElection
	case r.released:
		return r.renewedAt
	}
	return r.renewedAt + t.leaseDuration
}

// Expired returns the subset of nodes whose leases have certainly expired at the time now, in the given
// order. It returns nil if this node is not the leader.
func (t *Table) Expired(now time.Duration, nodes []string) (gone []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isLeader {
		return nil
	}
	for _, n := range nodes {
		if now >= t.expiresAt(n) {
			gone = append(gone, n)
		}
	}
	return gone
}

// SinceRenewal returns how long ago the node last renewed, and false if it has not renewed
// since Reset or has released its lease.
func (t *Table) SinceRenewal(node string, now time.Duration) (ago time.Duration, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.renewalsByNode[node]
	return now - r.renewedAt, ok && !r.released
}
