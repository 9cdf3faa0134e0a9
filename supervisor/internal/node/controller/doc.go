// Package controller runs the tasks of the cluster's leader, and each node's side of them:
// leases, placement of tenants, draining, copies of journals, membership, certificates
// and joining.
//
// A Steward acts only while its node leads. Every new leader starts without knowledge
// of the nodes, and learns from lease renewals which are alive. Guaranteed:
//
//   - A tenant is moved away from a node only when the node surely holds no lease
//     (package lease), has released the tenant itself, or was removed by an
//     operator.
//   - Decisions of a node that has lost the leadership are not executed, because
//     they are never forwarded to the new leader.
//   - Leases are granted from memory, so neither disks nor other tasks delay them.
//   - Every step has a timeout, and a failed step is repeated.
//
// Not guaranteed: that no request fails when a tenant is moved. The move waits for
// running requests, up to Config.ReleaseTimeout.
//
// An Agent is the node's side: it holds the node's lease, reports the node's state to
// the leader, releases tenants on request and renews the node's certificate.
package controller
