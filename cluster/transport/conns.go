package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
)

// connAcceptedByte is the first byte that the server sends after the TLS handshake. A TLS 1.3
// client needs it, because the handshake alone does not show that the server accepted
// its certificate.
const connAcceptedByte = 'A'

// maxRaftConns is the number of Raft connections that a peer may have open to this node; Raft
// uses about five. A connection beyond the limit closes the oldest, which may be left over from
// before a network failure.
const maxRaftConns = 16

// conn is a connection with another node, or with this one. Transport.conns lists it
// until it is closed, so that Disconnect finds it.
type conn struct {
	net.Conn          // the TLS connection
	raw      net.Conn // the TCP connection underneath TLS
	t        *Transport
	peer     string
	proto    string
	inbound  bool // the peer opened the connection
	once     sync.Once
	err      error
}

// Close implements net.Conn. It skips TLS's closing message, which would block if the
// peer is dead.
func (c *conn) Close() error {
	c.once.Do(func() {
		c.t.mu.Lock()
		c.t.conns = slices.DeleteFunc(c.t.conns, func(o *conn) bool { return o == c })
		c.t.mu.Unlock()
		c.err = c.raw.Close()
	})
	return c.err
}

// RemoteAddr returns the authenticated node id of the peer.
func (c *conn) RemoteAddr() net.Addr { return nodeAddr(c.peer) }

// register adds a connection to t.conns and then checks the peer's membership again. In that
// order, a concurrent Disconnect or Close cannot miss the connection.
func (t *Transport) register(c *conn) error {
	t.mu.Lock()
	if t.ctx.Err() != nil {
		t.mu.Unlock()
		return errClosed
	}
	t.conns = append(t.conns, c)
	var raft []*conn
	for _, o := range t.conns {
		if c.proto == protoRaft && o.proto == protoRaft && o.inbound && c.inbound && o.peer == c.peer {
			raft = append(raft, o)
		}
	}
	t.mu.Unlock()
	if len(raft) > maxRaftConns {
		_ = raft[0].Close()
	}
	if c.peer == t.cfg.NodeID {
		return nil
	}
	return t.cfg.Member(c.peer)
}

// disconnect closes the connections whose peer matches.
func (t *Transport) disconnect(match func(peer string) bool) {
	t.mu.Lock()
	open := slices.Clone(t.conns)
	t.mu.Unlock()
	for _, c := range open {
		if match(c.peer) {
			_ = c.Close()
		}
	}
}

// Disconnect closes all connections with a node. The node can connect again unless
// Config.Member refuses it.
func (t *Transport) Disconnect(node string) {
	t.disconnect(func(peer string) bool { return peer == node })
}

// Recheck closes the connections of all nodes that Config.Member now refuses. Call it
// after the list of members has changed.
func (t *Transport) Recheck() {
	t.disconnect(func(peer string) bool {
		if peer == t.cfg.NodeID {
			return false
		}
		err := t.cfg.Member(peer)
		if err != nil {
			t.cfg.Log.Info("disconnecting a node that is no longer a member", zap.String("peer", peer), zap.Error(err))
		}
		return err != nil
	})
}

// Port accepts and dials the connections of one protocol. It implements cluster.Stream
// and streams.Port.
type Port struct {
	t      *Transport
	proto  string
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Raft returns a port for Raft's connections. Only the newest port accepts connections,
// so a cluster node that is opened again needs a new port.
func (t *Transport) Raft() *Port { return t.port(protoRaft) }

// Streams returns the Port for the multiplexed connections of package streams, which carries tenants'
// requests and journal replication.
func (t *Transport) Streams() *Port { return t.port(protoStreams) }

func (t *Transport) port(proto string) *Port {
	p := &Port{t: t, proto: proto, conns: make(chan net.Conn), closed: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		p.once.Do(func() { close(p.closed) })
		return p
	}
	t.ports[proto] = p
	close(t.portsChanged)
	t.portsChanged = make(chan struct{})
	return p
}

// Accept implements net.Listener.
func (p *Port) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
	case <-p.t.ctx.Done():
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener. It leaves accepted connections open.
func (p *Port) Close() error {
	p.once.Do(func() {
		close(p.closed)
		p.t.mu.Lock()
		defer p.t.mu.Unlock()
		if p.t.ports[p.proto] == p {
			delete(p.t.ports, p.proto)
		}
	})
	return nil
}

// Addr implements net.Listener. It returns the id of this node.
func (p *Port) Addr() net.Addr { return nodeAddr(p.t.cfg.NodeID) }

// DialNode connects to the node id. It returns when that node has admitted the
// connection, or ErrUnreachable. A timeout of 0 or above 5 s means 5 s.
func (p *Port) DialNode(id string, timeout time.Duration) (net.Conn, error) {
	if timeout <= 0 || timeout > handshakeTimeout {
		timeout = handshakeTimeout
	}
	ctx, cancel := context.WithTimeout(p.t.ctx, timeout)
	defer cancel()
	c, err := p.t.dial(ctx, id, p.proto)
	if err != nil {
		return nil, unreachableError(id, err)
	}
	return c, nil
}

// deliver passes an admitted connection to the port of its protocol. It waits up to 5 s
// for an Accept, because the node may not have started Raft yet.
func (t *Transport) deliver(c *conn) error {
	timeout := time.NewTimer(handshakeTimeout)
	defer timeout.Stop()
	for {
		t.mu.Lock()
		p, replaced := t.ports[c.proto], t.portsChanged
		t.mu.Unlock()
		var accept chan<- net.Conn
		if p != nil {
			accept = p.conns
		}
		select {
		case accept <- c:
			return nil
		case <-replaced:
		case <-timeout.C:
			return fmt.Errorf("no listener accepts protocol %s on this node", c.proto)
		case <-t.ctx.Done():
			return errClosed
		}
	}
}

// admit registers the connection of an authenticated peer, confirms the admission to the peer and delivers the
// connection to its port. Once the peer is admitted it calls clearPending, which takes the connection off the
// list of unauthenticated ones.
func (t *Transport) admit(c *conn, clearPending func()) error {
	if err := t.register(c); err != nil {
		return err
	}
	if err := c.sendAcceptedByte(); err != nil {
		return err
	}
	clearPending()
	return t.deliver(c)
}

func (c *conn) sendAcceptedByte() error {
	if _, err := c.Write([]byte{connAcceptedByte}); err != nil {
		return fmt.Errorf("admit a connection: %w", err)
	}
	return c.SetDeadline(time.Time{})
}

// dial opens a connection to a node and waits until the node admits it. ctx must have a
// deadline.
func (t *Transport) dial(ctx context.Context, node, proto string) (*conn, error) {
	tc, err := t.dialTLS(ctx, node, proto)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: tc, raw: tc.NetConn(), t: t, peer: node, proto: proto}
	if err = t.register(c); err == nil {
		err = c.awaitAcceptedByte(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *conn) awaitAcceptedByte(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	var b [1]byte
	if _, err := io.ReadFull(c, b[:]); err != nil {
		return fmt.Errorf("wait to be admitted: %w", errors.Join(wrapTLSAlert(err), ctx.Err()))
	}
	if b[0] != connAcceptedByte {
		return fmt.Errorf("unexpected admission byte %#x from peer", b[0])
	}
	if !stop() {
		return ctx.Err()
	}
	return nil
}

// dialSelf returns a connection from this node to its own handlers.
func (t *Transport) dialSelf(proto string) (net.Conn, error) {
	client, server := net.Pipe()
	ends := []*conn{{Conn: client, raw: client}, {Conn: server, raw: server}}
	for _, c := range ends {
		c.t = t
		c.peer, c.proto = t.cfg.NodeID, proto
		if err := t.register(c); err != nil {
			return nil, errors.Join(err, ends[0].Close(), ends[1].Close())
		}
	}
	if err := t.deliver(ends[1]); err != nil {
		return nil, errors.Join(err, ends[0].Close(), ends[1].Close())
	}
	return ends[0], nil
}

// nodeAddr is a net.Addr that consists of a node ID.
type nodeAddr string

func (nodeAddr) Network() string  { return "node" }
func (a nodeAddr) String() string { return string(a) }
