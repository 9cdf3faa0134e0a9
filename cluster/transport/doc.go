// Package transport connects the nodes of a cluster over one TCP port. The port carries
// Raft, the calls between nodes, the connections of package streams, and the requests
// of nodes that want to join.
//
// Guaranteed: all connections use TLS 1.3. Except when joining, both sides present a
// certificate of a node of this cluster. Both sides ask Config.Member about the other
// at every handshake, and once more when the connection is recorded. The dialling side
// gets the node it asked for or an error. So a removed node has no access, whatever
// certificates it holds, and Disconnect or Recheck closes its open connections. A
// handshake takes at most 5 s, and slow ones are closed if there are too many. A
// joining node without a certificate can only use the protocol bh-join/1.
//
// Calls between nodes are HTTP/1.1 with JSON (Call), or fetch files named by their
// SHA-256 (Fetch). Each running call has its own connection, so it waits neither for
// other calls nor for tenants' data. Errors distinguish "not sent" (ErrUnreachable)
// from "sent, no answer" (ErrNoResponse). After ErrNoResponse the caller must not assume
// that the call was carried out, nor that it was not.
//
// Not guaranteed: a connection does not end when its certificate expires.
package transport
