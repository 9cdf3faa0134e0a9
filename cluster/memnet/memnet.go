// Package memnet is an in-memory network for tests. It blocks only on channels and its writes never
// block, so it works with testing/synctest. Tests can partition nodes and drop connections silently.
// As with TCP, data that is written during a partition arrives after the partition has healed.
package memnet

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// Net connects named nodes, each of which has one listener. It is safe for concurrent use.
type Net struct {
	mu        sync.Mutex
	changed   chan struct{} // closed and replaced on every change, to wake blocked readers and dialers
	listeners map[string]chan net.Conn
	cutLinks  map[[2]string]bool // partitioned links, keyed by {from, to}
	pipes     []*memPipe
}

// New returns a network without nodes.
func New() *Net {
	return &Net{changed: make(chan struct{}), listeners: map[string]chan net.Conn{}, cutLinks: map[[2]string]bool{}}
}

// update runs f with the lock held and then wakes all blocked readers and dialers.
func (n *Net) update(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

// Partition blocks all traffic between nodes a and b if cut is true, and restores it otherwise.
func (n *Net) Partition(a, b string, cut bool) {
	n.update(func() { n.cutLinks[[2]string{a, b}], n.cutLinks[[2]string{b, a}] = cut, cut })
}

// Lose makes all existing connections permanently silent, as if the peers had lost power and rebooted.
func (n *Net) Lose() {
	n.update(func() {
		for _, p := range n.pipes {
			p.blackholed = true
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

// Listen returns a listener for the node. The node's name is its address.
func (n *Net) Listen(node string) net.Listener {
	l := &memListener{n: n, node: node, conns: make(chan net.Conn), done: make(chan struct{})}
	n.update(func() { n.listeners[node] = l.conns })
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
		l.n.update(func() {
			if l.n.listeners[l.node] == l.conns {
				delete(l.n.listeners, l.node)
			}
		})
	})
	return nil
}

func (l *memListener) Addr() net.Addr { return Addr(l.node) }

// Dialer returns a function with which the node from dials other nodes by name.
func (n *Net) Dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		for {
			n.mu.Lock()
			changed, accept := n.changed, n.listeners[to]
			if n.cutLinks[[2]string{from, to}] || n.cutLinks[[2]string{to, from}] {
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

// memPipe is one direction of a connection. Net.mu guards its fields.
type memPipe struct {
	n          *Net
	from, to   string
	buf        []byte
	closed     bool
	blackholed bool // neither data nor EOF is delivered any more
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
		cut := p.blackholed || p.n.cutLinks[[2]string{p.from, p.to}]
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
	c.out.n.update(func() {
		if c.closed || c.out.closed {
			err = net.ErrClosed
			return
		}
		c.out.buf, n = append(c.out.buf, b...), len(b)
	})
	return n, err
}

func (c *memConn) Close() error {
	c.out.n.update(func() { c.closed, c.out.closed = true, true })
	return nil
}

func (c *memConn) SetDeadline(d time.Time) error {
	c.out.n.update(func() { c.deadline = d })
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

// Port combines a node's listener and dialer, as cluster.Stream and package streams require.
type Port struct {
	net.Listener
	net  *Net
	node string
}

// Port returns the port of a node.
func (n *Net) Port(node string) *Port { return &Port{n.Listen(node), n, node} }

// Close closes the listener and all connections of the node.
func (p *Port) Close() error {
	p.net.update(func() {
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
