// Package queue is the fair queue in which a tenant's requests wait while a limit has no capacity.
//
// The queue knows nothing about limits. A caller passes [Queue.Enter] a function that tries to admit
// its request. The function runs immediately unless another waiter has precedence. Otherwise it runs
// when the queue dispatches its waiters, which it does after every [Queue.Notify]. Two such functions
// never run at the same time. Waiters block in their own goroutines; the queue only uses a timer.
//
// # Ordering
//
//   - Keys are served round-robin, and the waiters of one key in order of arrival.
//   - A higher priority goes first. Waiting raises the priority by one per Config.AgeStep, so no waiter
//     starves.
//   - A waiter that is blocked on a resource does not delay waiters that do not need that resource.
//   - Smaller requests may overtake a blocked waiter, but only for Config.MaxOvertake.
//   - If the queue is full, the key with the most waiters loses its newest waiter.
//   - An admission is always reported, even if the caller's context ends at the same moment.
//
// There is no guaranteed order between a pending Notify and a new request for a resource that has no
// waiters.
package queue
