// Package tenants runs the workers of a node, one process per tenant. The tenant's
// first request starts its worker. The worker ends when there are no more requests,
// restarts after a crash, and gets every change of its policy.
//
// Guaranteed:
//
//   - A tenant has at most one process at a time.
//   - A process serves only after Raft has committed an epoch for its key.
//   - A crash, a failed start or a hostile message ends only that process and affects
//     no other tenant.
//   - Messages from a worker are limited in size and refused if they are not allowed at
//     that moment.
//   - A worker that does not apply a policy in time is killed, so WaitConfig always
//     returns.
//   - After Close no process and no goroutine is left.
//   - No process starts without the tenant's key share, or while the tenant's data is
//     being destroyed.
//
// Not guaranteed: the log lines of a worker may be false. Receipts of a node that never
// comes back may stay unbooked. The sandbox is the work of the spawner and the worker.
package tenants
