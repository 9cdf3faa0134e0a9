// Package lease decides which nodes may serve requests. Every node holds a lease of a few seconds,
// which the leader renews. A node that loses its lease stops its workers before any other node can
// start them, so a tenant has at most one active worker.
//
// The guarantee is this: once the leader's [Table] reports a node's lease as expired, the node's
// [Holder] has given it up, or its workers have, because they read the same deadline from the [Page].
// Clocks must run at the correct rate to within a few percent; the time of day is irrelevant. The
// guarantee holds despite paused processes, leader changes and delayed, lost or duplicated messages:
//
//   - The node measures the lease from before it sent the request. The leader measures it from after
//     it received the request, and adds Margin.
//   - A node whose lease has expired kills its workers before it publishes a new deadline, so no
//     worker ever sees an expired lease become valid again.
//   - A new leader has no record of earlier leases, so it assumes that every node has a full one (see
//     [Table.Reset]).
//   - A leader grants leases only shortly after a majority has confirmed its leadership (see
//     [Table.Confirm]). A leader that was paused while another was elected therefore grants none.
//
// A worker can still be paused between checking the deadline and acting on it. The journal replicas
// then reject its writes because of its stale epoch. The lease keeps such cases rare and short.
//
// All times are read from CLOCK_BOOTTIME, which keeps running during suspend and cannot be set.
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
	// ConfirmationTTL is how long a leader may grant leases after a majority confirmed that it is still the leader.
	ConfirmationTTL = 500 * time.Millisecond

	renewTimeout        = 500 * time.Millisecond // timeout of one renewal request
	retryInterval       = 100 * time.Millisecond // delay after a failed renewal; short, because a new leader may be elected soon
	expiryCheckInterval = 250 * time.Millisecond // maximum time between deadline checks; needed because Go timers stop during suspend
)
