// Package relay forwards requests from the node that a client has reached, called the
// edge, to the node that owns the tenant. On a standalone node it only passes them to
// local workers.
//
// Each forwarded request has its own stream between the two nodes. The edge sends the
// tenant's name and waits. The owner acquires the tenant's worker, connects to it and
// answers "handed over". From then on the stream carries raw bytes in both directions,
// which the owner neither parses nor stores. Guaranteed:
//
//   - The edge sends no byte of a request before "handed over". Earlier failures
//     can therefore be retried. After later ones the gateway sends the request again
//     as one that the worker looks up in the journal: see gateway.
//   - A node accepts a request only if the tenant is assigned to it, it holds its
//     lease, and its state is at least as new as the edge's. So a new key works on
//     all nodes at once.
//   - While a tenant moves, its requests wait at the edge. Their number and bytes
//     are limited per tenant. After Config.MoveTimeout without a sign of life of an owner
//     they fail with 503 tenant_unavailable.
//   - At the owner, a stream holds at most two small buffers and the transport's
//     window. A client that reads slowly delays only its own stream.
//   - If the client disconnects, the worker's connection closes, which cancels the
//     call to the provider. If the worker's connection ends, so does the stream.
//   - A stream to an owner whose epoch is over is closed after Config.FenceGrace,
//     even if the network does not report that the node is dead.
//   - Failures between nodes appear to clients only as 503 or an unknown outcome.
//
// All nodes together send a worker no more concurrent requests than one node accepts
// (gateway.Visit). The limits of waiting requests apply on each edge separately.
//
// Not guaranteed: that clients learn at once of an owner that vanished without closing
// its connections. That takes until the transport notices, or until the tenant's next
// epoch begins on another node.
//
// The package also forwards log queries to the owner, copies the files that all nodes need (Stock),
// and waits until a change is in force on every node (Everywhere).
package relay
