package lease

import (
	"sync"
	"time"
)

// Table records, on the leader, the leases of all nodes. It is kept in memory only. Its
// methods may be called from any goroutine. All times must come from the same Clock.
type Table struct {
	term    time.Duration // how long the leader counts a granted lease
	window  time.Duration // how long the table may grant after a confirmation
	waiting time.Duration // how long after Reset an unknown node may still have a lease

	mu        sync.Mutex
	leads     bool
	confirmed time.Duration // latest moment at which a majority confirmed the leadership
	began     time.Duration
	nodes     map[string]renewal
}

// renewal is a node's latest renewal.
type renewal struct {
	boot     string
	at       time.Duration
	released bool
}

// NewTable returns a table that grants nothing until Reset.
func NewTable() *Table {
	return &Table{term: TTL + Margin, window: ConfirmationTTL, waiting: TTL + Margin, nodes: map[string]renewal{}}
}

// Reset starts a leadership. It forgets all leases and assumes that every node may hold
// a full one from now on. Call it also when the leader notices that it was paused.
func (t *Table) Reset(now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leads, t.began, t.confirmed = true, now, 0
	clear(t.nodes)
}

// Stop ends the leadership: the table grants nothing until the next Reset.
func (t *Table) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leads = false
}

// Confirm records that a majority confirmed the leadership. asked is the time before
// the majority was asked.
func (t *Table) Confirm(asked time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.confirmed = max(t.confirmed, asked)
}

// RecordRenewal records a renewal that was received at the time at, and reports whether the
// lease is granted. boot identifies the start of the node's process. A process that
// released its lease gets no other one, because its request must have been sent before
// the release.
func (t *Table) RecordRenewal(node, boot string, at time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.leads || t.confirmed < t.began || at-t.confirmed >= t.window {
		return false
	}
	old := t.nodes[node]
	if old.released && old.boot == boot {
		return false
	}
	t.nodes[node] = renewal{boot: boot, at: max(at, old.at)}
	return true
}

// Release records that the process boot of the node gave up its lease. A late message
// from an earlier process of the node has no effect.
func (t *Table) Release(node, boot string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.nodes[node]
	if !ok || r.boot != boot {
		return
	}
	r.released = true
	t.nodes[node] = r
}

// ExpiresAt returns the time from which the node certainly holds no lease, unless it
// renews before. It returns false if this node is not the leader and so cannot know.
func (t *Table) ExpiresAt(node string) (time.Duration, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.goneAt(node), t.leads
}

func (t *Table) goneAt(node string) time.Duration {
	r, ok := t.nodes[node]
	switch {
	case !ok:
		return t.began + t.waiting
	case r.released:
		return r.at
	}
	return r.at + t.term
}

// Expired returns those of the nodes that certainly hold no lease at the time now, in
// the given order. It returns nil if this node is not the leader.
func (t *Table) Expired(now time.Duration, nodes []string) (gone []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.leads {
		return nil
	}
	for _, n := range nodes {
		if now >= t.goneAt(n) {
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
	r, ok := t.nodes[node]
	return now - r.at, ok && !r.released
}
