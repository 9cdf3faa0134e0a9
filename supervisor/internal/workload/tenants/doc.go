// Package tenants runs the workers of a node: one sandboxed process per tenant, so that tenants
// share no memory and a failure affects only one of them.
//
// A tenant's first request starts its worker (Manager.Acquire). The worker hibernates after a time
// without requests, restarts with a backoff after a crash, and receives every change of the tenant's
// configuration. The package has three layers. Manager follows the replicated state and holds one
// lifecycle per tenant. A lifecycle is the state machine shown at State. A worker is one process
// together with the supervisor's side of its control protocol.
//
// The package guarantees the following:
//
//   - A tenant has at most one process on this node at a time.
//   - A process serves only after Raft has committed an epoch for its signing key.
//   - A crash, a failed start or a hostile message ends only that process.
//   - Messages from a worker are limited in size, and refused if the protocol does not allow them at
//     that moment.
//   - A worker that does not apply a configuration in time is killed, so WaitConfig always returns.
//   - No process starts without the tenant's key share, or while its data is being destroyed.
//   - After Close, no process and no goroutine is left.
//
// A worker's log lines cannot be trusted. Receipts on a node that never comes back may stay
// uncommitted. The sandbox itself is set up by the spawner and the worker.
package tenants
