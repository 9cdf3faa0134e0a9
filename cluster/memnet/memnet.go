// Package memnet is a network in memory for tests, also under testing/synctest:
// its writes never block. Connections can be cut and lost without notice, and
// what is written over a cut arrives when it is healed, as with TCP.
package memnet

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// Net connects nodes, each of which has one listener. Its methods may be called
// from any goroutine.
type Net struct {
	mu        sync.Mutex
	changed   chan struct{} // closed and replaced at every change
	listeners map[string]chan net.Conn
	cut       map[[2]string]bool // from, to
	pipes     []*memPipe
}

// New returns a network without nodes.
func New() *Net {
	return &Net{changed: make(chan struct{}), listeners: map[string]chan net.Conn{}, cut: map[[2]string]bool{}}
}

func (n *Net) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

// Partition makes the connections of two nodes silent, or heals them.
func (n *Net) Partition(a, b string, cut bool) {
	n.change(func() { n.cut[[2]string{a, b}], n.cut[[2]string{b, a}] = cut, cut })
}

// Lose makes all connections silent for ever, as if the other host had lost its
// power and come back.
func (n *Net) Lose() {
	n.change(func() {
		for _, p := range n.pipes {
			p.lost = true
		}
	})
}

type memListener struct {
	n     *Net
	node  string
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// Listen returns the listener of a node, whose name is its address.
func (n *Net) Listen(node string) net.Listener {
	l := &memListener{n: n, node: node, conns: make(chan net.Conn), done: make(chan struct{})}
	n.change(func() { n.listeners[node] = l.conns })
	return l
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.n.change(func() {
			if l.n.listeners[l.node] == l.conns {
				delete(l.n.listeners, l.node)
			}
		})
	})
	return nil
}

func (l *memListener) Addr() net.Addr { return Addr(l.node) }

// Dialer returns how a node connects to others.
func (n *Net) Dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		for {
			n.mu.Lock()
			changed, accept := n.changed, n.listeners[to]
			if n.cut[[2]string{from, to}] || n.cut[[2]string{to, from}] {
				accept = nil
			} else if accept == nil {
				n.mu.Unlock()
				return nil, os.ErrNotExist
			}
			there, back := &memPipe{n: n, from: from, to: to}, &memPipe{n: n, from: to, to: from}
			n.pipes = append(n.pipes, there, back)
			n.mu.Unlock()
			select {
			case accept <- &memConn{in: there, out: back}:
				return &memConn{in: back, out: there}, nil
			case <-changed:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}

// memPipe is one direction.
type memPipe struct {
	n        *Net
	from, to string
	buf      []byte
	closed   bool
	lost     bool // nothing arrives, not even the end
}

type memConn struct {
	in, out  *memPipe
	deadline time.Time
	closed   bool
}

func (c *memConn) Read(b []byte) (int, error) {
	for {
		p := c.in
		p.n.mu.Lock()
		changed, deadline := p.n.changed, c.deadline
		cut := p.lost || p.n.cut[[2]string{p.from, p.to}]
		switch {
		case c.closed:
			p.n.mu.Unlock()
			return 0, net.ErrClosed
		case !cut && len(p.buf) > 0:
			n := copy(b, p.buf)
			p.buf = p.buf[n:]
			p.n.mu.Unlock()
			return n, nil
		case !cut && p.closed && len(p.buf) == 0:
			p.n.mu.Unlock()
			return 0, io.EOF
		}
		p.n.mu.Unlock()
		var expired <-chan time.Time
		if !deadline.IsZero() {
			expired = time.After(time.Until(deadline))
		}
		select {
		case <-changed:
		case <-expired:
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (c *memConn) Write(b []byte) (n int, err error) {
	c.out.n.change(func() {
		if c.closed || c.out.closed {
			err = net.ErrClosed
			return
		}
		c.out.buf, n = append(c.out.buf, b...), len(b)
	})
	return n, err
}

func (c *memConn) Close() error {
	c.out.n.change(func() { c.closed, c.out.closed = true, true })
	return nil
}

func (c *memConn) SetDeadline(d time.Time) error {
	c.out.n.change(func() { c.deadline = d })
	return nil
}

func (c *memConn) SetReadDeadline(d time.Time) error { return c.SetDeadline(d) }
func (c *memConn) SetWriteDeadline(time.Time) error  { return nil }
func (c *memConn) LocalAddr() net.Addr               { return Addr(c.out.from) }
func (c *memConn) RemoteAddr() net.Addr              { return Addr(c.out.to) }

// Addr is a node's name as an address.
type Addr string

// Network implements net.Addr.
func (Addr) Network() string { return "memory" }

func (a Addr) String() string { return string(a) }

// Port is a node's listener together with its way to others, as Raft and package
// streams want it.
type Port struct {
	net.Listener
	net  *Net
	node string
}

// Port returns the port of a node.
func (n *Net) Port(node string) *Port { return &Port{n.Listen(node), n, node} }

// Close closes the listener and all connections of the node.
func (p *Port) Close() error {
	p.net.change(func() {
		for _, pipe := range p.net.pipes {
			if pipe.from == p.node || pipe.to == p.node {
				pipe.closed = true
			}
		}
	})
	return p.Listener.Close()
}

// DialNode connects to another node.
func (p *Port) DialNode(id string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return p.net.Dialer(p.node)(ctx, id)
}
