// Package lease decides which nodes may serve. Every node holds a lease of a few
// seconds, which the cluster's leader renews. A node that loses its lease stops its
// workers before any other node may start them.
//
// The guarantee: when the leader's Table reports that a node's lease has expired, that
// node's Holder has given it up, or its workers have, which read the same deadline from
// the Page. The clocks must run at the right rate to within a few percent; the time of
// day does not matter. The guarantee holds even if processes stop, messages are
// delayed, lost or repeated, or the leader changes, because
//
//   - the node counts from before it sent the request. The leader counts from after it
//     received the request, and adds a Margin;
//   - a node whose lease ran out kills its workers before it publishes a new deadline,
//     so no worker sees a lost lease come back;
//   - a new leader knows no leases, so it assumes that every node has a full one
//     (Reset);
//   - a leader grants leases only for a short time after a majority confirmed its
//     leadership (Confirm). So a leader that was paused while another was elected
//     grants none.
//
// Not guaranteed: a worker may be paused between its check of the deadline and its next
// step. The journals then reject the worker's writes by its epoch; the lease keeps such
// moments rare and short.
//
// All times are CLOCK_BOOTTIME, which goes on during suspend and cannot be set.
package lease

import "time"

const (
	// RenewInterval is how often a node asks the leader to renew its lease.
	RenewInterval = 500 * time.Millisecond
	// TTL is how long a lease lasts on the node's clock, counted from before the
	// request was sent.
	TTL = 3 * time.Second
	// Margin is how much longer than TTL the leader counts a lease, from when it
	// received the request. It covers the errors of both clocks and ConfirmationTTL.
	Margin = 650 * time.Millisecond
	// ConfirmationTTL is how long a leader may grant leases after a majority confirmed it.
	ConfirmationTTL = 500 * time.Millisecond

	renewTimeout = 500 * time.Millisecond // for one request; then the node asks again
	retryEvery   = 100 * time.Millisecond // after a refusal or an error, because a new leader may be there soon
	lookEvery    = 250 * time.Millisecond // longest sleep until the deadline is checked, because timers stop during suspend
)
