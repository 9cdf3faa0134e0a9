// Package controller runs the control loops of the cluster leader and each node's side of them:
// leases, tenant placement, draining, journal replicas, membership, certificates and joining.
//
// A Controller runs on every node but acts only while its node is the Raft leader. A new leader
// starts with no information about the nodes and learns from lease renewals which of them are
// alive. The Controller guarantees the following:
//
//   - A tenant is moved away from a node only after the node's lease has certainly expired (see
//     package lease) or the node has released the tenant.
//   - Decisions of a deposed leader are not executed, because they are never forwarded to the new
//     leader.
//   - Leases are granted from memory, so neither disks nor other tasks delay them.
//   - Every step has a timeout, and a failed step is retried.
//
// Requests can fail when a tenant is moved: a planned move waits for the requests in flight, but
// only up to Config.ReleaseTimeout.
//
// An Agent is the node's side of the protocol. It holds the node's lease, reports the node's status
// to the leader, releases tenants on request and renews the node's certificate.
package controller
