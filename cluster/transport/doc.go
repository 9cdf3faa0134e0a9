// Package transport connects the nodes of a cluster over one TCP port. The port carries Raft,
// calls between nodes, the connections of package streams, and join requests. ALPN selects the
// protocol, so operators need to open only one port and there is only one place that
// authenticates nodes.
//
// All connections use TLS 1.3. Except during a join, both sides present a node certificate of this
// cluster. Both sides check the peer with Config.Member at every handshake, and again when the
// connection is registered. The dialing side reaches the node that it asked for or gets an error.
// A removed node therefore has no access, whatever certificates it holds, and Disconnect or Recheck
// closes its open connections. A connection does not end when its certificate expires. A handshake
// takes at most 5 s, and the oldest handshakes are aborted if there are too many. A joining node,
// which has no certificate yet, can use only the protocol bh-join/1.
//
// Calls between nodes use HTTP/1.1 with JSON ([Transport.Call]), or fetch files by their SHA-256
// ([Transport.Fetch]). Each running call has its own connection, so it waits neither for other
// calls nor for tenants' data. Errors distinguish a call that was not sent ([ErrUnreachable]) from
// a call whose outcome is unknown ([ErrNoResponse]).
package transport
