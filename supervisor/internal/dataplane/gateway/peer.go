package gateway

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

// peer tracks where one client connection is counted: at its source address until a
// request is authenticated, then at the tenant of its latest authenticated request. It
// is safe for concurrent use, because an HTTP/2 connection has many requests at once.
type peer struct {
	guard  *guard
	source *source
	addr   netip.Addr // of the client, unmapped and without a zone; zero = no IP address

	mu     sync.Mutex
	tenant *tenant // nil until a request is authenticated
	closed bool
	resets int       // HTTP/2 streams that the client reset before a response
	since  time.Time // start of the resetWindow that resets counts
}

// resetWindow and resetsPerStream limit rapid resets of HTTP/2 streams. Within
// resetWindow, a client may reset resetsPerStream times as many streams as a connection
// may have at once. net/http alone does not limit resets as long as each stream is
// handled quickly.
const (
	resetWindow     = 10 * time.Second
	resetsPerStream = 4
)

// reset counts a stream that the client reset. It reports whether the connection must
// be closed for too many resets. streams is the maximum of concurrent streams.
func (p *peer) reset(streams int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.since) >= resetWindow {
		p.since, p.resets = now, 0
	}
	p.resets++
	return p.resets > resetsPerStream*streams
}

// charge counts the connection for t instead of its former tenant. It returns false if
// t has reached Caps.Connections.
func (p *peer) charge(t *tenant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tenant == t || p.closed {
		return true
	}
	if !take(&t.connections, 1, int64(t.caps.Connections)) {
		return false
	}
	if p.tenant == nil {
		p.guard.known(p.source)
	} else {
		p.tenant.connections.Add(-1)
	}
	p.tenant = t
	return true
}

// leave removes the connection from all counts; calls after the first do nothing.
func (p *peer) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.closed = true
	p.guard.leave(p.source, p.tenant != nil)
	if p.tenant != nil {
		p.tenant.connections.Add(-1)
	}
}

// countedConn is the raw client connection below TLS and the inspector. Close removes
// it from all counts.
type countedConn struct {
	net.Conn
	peer *peer
}

func (c *countedConn) Close() error {
	c.peer.leave()
	return c.Conn.Close()
}
