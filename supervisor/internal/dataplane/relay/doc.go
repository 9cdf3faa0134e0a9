// Package relay connects a request to its tenant's worker, on whichever node that runs. It lets
// clients use any node of the cluster, although each tenant has only one worker. The node that the
// client has reached is called the ingress node, and the node that runs the worker the owner.
//
// If the worker is local, the gateway connects to it directly. Otherwise each request gets its own
// stream between the two nodes. The ingress node sends the tenant's name and waits. The owner
// acquires the worker, connects to it and responds with "handed_over". From then on, the stream
// carries raw bytes in both directions, which the owner neither parses nor stores.
//
// The package guarantees the following:
//
//   - No byte of a request is sent before "handed_over", so earlier failures can be retried. After
//     a later failure, the gateway resends the request and the worker checks its journal.
//   - A node accepts a request only if the tenant is assigned to it, it holds its lease, and its
//     state is at least as new as the ingress node's. A new key therefore works on all nodes
//     immediately.
//   - While a tenant moves, its requests wait on the ingress node. Their number and size are
//     limited per tenant and node. After Config.MoveTimeout without a keepalive from an owner, they
//     fail with 503 tenant_unavailable.
//   - On the owner, a stream holds at most two small buffers and the transport's window. A client
//     that reads slowly delays only its own stream.
//   - If the client disconnects, the worker's connection is closed, which cancels the call to the
//     provider. If the worker's connection closes, so does the stream.
//   - A stream to a worker of an older epoch is closed after Config.FenceGrace, even if the network
//     does not report that its node is dead.
//   - A failure between nodes reaches clients only as 503 or as an unknown outcome.
//   - All nodes together send a worker no more concurrent requests than a single node would
//     (gateway.Gateway.AdmitRemote).
//
// If an owner vanishes without closing its connections, clients find out only when the transport
// detects it or the tenant's next epoch begins on another node.
//
// The package also relays log queries to the owner ([Router.Query]), and waits until a change is in
// effect on every node ([Router.WaitApplied]).
package relay
