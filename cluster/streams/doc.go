// Package streams carries bulk data between nodes: tenants' requests and journal replication. It
// multiplexes many streams over few connections with yamux, so that opening a stream costs no TLS
// handshake. Leases and the controller must not use it, because they would wait behind tenants'
// data; they use the calls of cluster/transport.
//
// A node has a separate connection for each service of each other node. Every stream has its own
// flow control window of 256 KiB and is written in pieces of 64 KiB, so an unread stream does not
// block the others. If a peer stops responding, its session and all of its streams break within
// 5 s. A broken stream ends with ErrBroken, never with io.EOF. Closing a stream does not discard
// data that was already written.
//
// A successful Write does not mean that the data has arrived; only a response shows that. There is
// no ordering between streams. A writer may not notice immediately that the peer has closed the
// stream, because only Read reports that, with io.EOF.
//
// Under testing/synctest, a Write to the network must not block for long. Call runtime.GC twice
// before each bubble to empty yamux's timer pool, or timers of one bubble are reused in another.
package streams
