package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pires/go-proxyproto"
)

// connQueue is a net.Listener for the connections of one protocol, HTTP/1 or HTTP/2.
type connQueue struct {
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newConnQueue(addr net.Addr) *connQueue {
	return &connQueue{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

func (req *connQueue) Accept() (net.Conn, error) {
	select {
	case c := <-req.conns:
		return c, nil
	case <-req.done:
		return nil, net.ErrClosed
	}
}

func (req *connQueue) Close() error {
	req.once.Do(func() { close(req.done) })
	return nil
}

func (req *connQueue) Addr() net.Addr { return req.addr }

// push passes c to the HTTP server that accepts from the queue, or closes c if the
// queue is closed.
func (req *connQueue) push(c net.Conn) {
	select {
	case req.conns <- c:
	case <-req.done:
		c.Close()
	}
}

// accept accepts connections until the listener is closed. After a temporary error,
// such as a lack of file descriptors, it pauses for 5 ms to 1 s and continues.
func (g *Gateway) accept() error {
	var pause time.Duration
	for {
		raw, err := g.cfg.Listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			if !isTemporaryAcceptError(err) {
				return fmt.Errorf("accept on %s: %w", g.cfg.Listener.Addr(), err)
			}
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			select {
			case <-time.After(pause):
				continue
			case <-g.closing:
				return nil
			}
		}
		pause = 0
		g.admitConn(raw)
	}
}

// admitConn determines the client address of a new connection and serves it. A trusted proxy's
// PROXY protocol connection is counted for the client that the PROXY header names.
func (g *Gateway) admitConn(raw net.Conn) {
	addr := addrOf(raw.RemoteAddr())
	if !containsAddr(g.cfg.TrustedProxies, addr) {
		g.serveConn(raw, addr, false)
		return
	}
	if g.cfg.UseForwardedFor {
		g.serveConn(raw, addr, true)
		return
	}
	g.handshakes.Go(func() {
		timeout := proxyproto.SetReadHeaderTimeout(g.cfg.ListenerLimits.HeaderTimeout)
		c := proxyproto.NewConn(raw, proxyproto.WithPolicy(proxyproto.REQUIRE), timeout)
		h := c.ProxyHeader() // This blocks until the header has arrived.
		if h == nil {
			g.metrics.handshakesFailed.Inc()
			raw.Close()
			return
		}
		if h.Command.IsLocal() { // the proxy's own health check
			g.serveConn(c, addr, true)
			return
		}
		g.serveConn(c, addrOf(h.SourceAddr), false)
	})
}

// addrOf returns the IP address of a, or the zero address if it has none, as with unix sockets.
func addrOf(a net.Addr) netip.Addr {
	if a == nil {
		return netip.Addr{}
	}
	ap, _ := netip.ParseAddrPort(a.String())
	return ap.Addr().Unmap().WithZone("")
}

// serveConn counts a connection from addr and serves it, or closes it if a listener limit is
// reached. shared means that a proxy uses it for many clients, so the per-address limit is waived.
func (g *Gateway) serveConn(raw net.Conn, addr netip.Addr, shared bool) {
	source := g.ipLimiter.addConn(addr, shared)
	if source == nil {
		g.metrics.connectionsRefused.Inc()
		raw.Close()
		return
	}
	c := &countedConn{Conn: raw, tracker: &connTracker{ipLimiter: g.ipLimiter, sourceAddrCounters: source, addr: addr}}
	if g.cfg.TLS == nil {
		g.http1Queue.push(g.newStrictConn(c, c.tracker))
		return
	}
	g.handshakes.Go(func() { g.handshake(c) })
}

func (g *Gateway) newStrictConn(c net.Conn, p *connTracker) *strictConn {
	return &strictConn{Conn: c, tracker: p, pool: &g.buffers, headerTimeout: g.cfg.ListenerLimits.HeaderTimeout, closing: g.closing}
}

// handshake performs the TLS handshake and passes the connection to the HTTP server of
// the negotiated protocol. net/http cannot do the handshake, because only HTTP/1
// connections are wrapped in a strictConn.
func (g *Gateway) handshake(c *countedConn) {
	conn := tls.Server(c, g.tls)
	ctx, cancel := context.WithTimeout(context.Background(), g.cfg.ListenerLimits.HeaderTimeout)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		g.metrics.handshakesFailed.Inc()
		c.Close()
		return
	}
	if conn.ConnectionState().NegotiatedProtocol == "h2" {
		g.http2Queue.push(conn)
		return
	}
	g.http1Queue.push(g.newStrictConn(conn, c.tracker))
}

// tlsConfig returns a copy of c with TLS 1.2 as the minimum and with the protocols h2
// and http/1.1.
func tlsConfig(c *tls.Config) *tls.Config {
	c = c.Clone()
	c.MinVersion = max(c.MinVersion, tls.VersionTLS12)
	c.NextProtos = slices.Clone([]string{"h2", "http/1.1"})
	return c
}

// checkPlainHTTP returns an error if clients on other machines would send their keys
// unencrypted and AllowPlain is not set.
func checkPlainHTTP(cfg *Config) error {
	if cfg.TLS != nil || cfg.AllowPlain {
		return nil
	}
	addr := cfg.Listener.Addr()
	ap, err := netip.ParseAddrPort(addr.String())
	loopback := err == nil && ap.Addr().Unmap().IsLoopback()
	if loopback || addr.Network() == "unix" {
		return nil
	}
	return fmt.Errorf("listen on %s: plain HTTP is for loopback only; configure a certificate (tls), "+
		"set allow_plain, or run `bulkhead dev --allow-plain`", addr)
}

// isTemporaryAcceptError reports whether an error of Accept is temporary: the client closed the
// connection before it was accepted, or descriptors or memory are short.
func isTemporaryAcceptError(err error) bool {
	temporary := []syscall.Errno{syscall.ECONNABORTED, syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EPROTO}
	for _, e := range temporary {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
