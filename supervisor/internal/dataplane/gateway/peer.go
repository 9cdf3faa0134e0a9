package gateway

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

// connTracker tracks against whose connection limit one client connection counts: that of its source address until a
// request is authenticated, then that of the tenant of its latest authenticated request. It
// is safe for concurrent use, because an HTTP/2 connection has many requests at once.
type connTracker struct {
	ipLimiter          *ipLimiter
	sourceAddrCounters *sourceCounters
	addr               netip.Addr // client's address, unmapped and without a zone; zero if it has none

	mu               sync.Mutex
	tenant           *tenant // nil until a request is authenticated
	closed           bool
	streamResets     int       // number of HTTP/2 streams that the client reset before a response
	resetWindowStart time.Time // start of the streamResetWindow that streamResets counts
}

// streamResetWindow and streamResetLimitFactor limit rapid resets of HTTP/2 streams. Within
// streamResetWindow, a client may reset streamResetLimitFactor times as many streams as a connection
// may have at once. net/http alone does not limit resets as long as each stream is
// handled quickly.
const (
	streamResetWindow      = 10 * time.Second
	streamResetLimitFactor = 4
)

// recordReset counts a stream that the client reset. It reports whether the connection must
// be closed for too many resets. streams is the limit on concurrent HTTP/2 streams per connection.
func (p *connTracker) recordReset(streams int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.resetWindowStart) >= streamResetWindow {
		p.resetWindowStart, p.streamResets = now, 0
	}
	p.streamResets++
	return p.streamResets > streamResetLimitFactor*streams
}

// assignTenant counts the connection for t instead of its previous tenant. It returns false if t
// has reached TenantLimits.Connections.
func (p *connTracker) assignTenant(t *tenant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tenant == t || p.closed {
		return true
	}
	if !tryAdd(&t.connections, 1, int64(t.limits.Connections)) {
		return false
	}
	if p.tenant == nil {
		p.ipLimiter.markAuthenticated(p.sourceAddrCounters)
	} else {
		p.tenant.connections.Add(-1)
	}
	p.tenant = t
	return true
}

// release removes the connection from all counts; calls after the first do nothing.
func (p *connTracker) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.closed = true
	p.ipLimiter.removeConn(p.sourceAddrCounters, p.tenant != nil)
	if p.tenant != nil {
		p.tenant.connections.Add(-1)
	}
}

// countedConn is the raw client connection below TLS and strictConn. Close removes it from the
// connection counters.
type countedConn struct {
	net.Conn
	tracker *connTracker
}

func (c *countedConn) Close() error {
	c.tracker.release()
	return c.Conn.Close()
}
