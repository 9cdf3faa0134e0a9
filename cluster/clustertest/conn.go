package clustertest

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// conn is one end of a connection.
type conn struct {
	in, out       *pipe
	local, remote addr
}

// newConnPair returns both ends of a new connection between nodes a and b.
func newConnPair(n *Network, a, b string) (*conn, *conn) {
	ab, ba := newPipe(n, a, b), newPipe(n, b, a)
	return &conn{in: ba, out: ab, local: addr(a), remote: addr(b)}, &conn{in: ab, out: ba, local: addr(b), remote: addr(a)}
}

func (c *conn) Read(p []byte) (int, error)  { return c.in.read(p) }
func (c *conn) Write(p []byte) (int, error) { return c.out.write(p) }
func (c *conn) LocalAddr() net.Addr         { return c.local }
func (c *conn) RemoteAddr() net.Addr        { return c.remote }

// Close closes both directions. The peer sees EOF once the link is not cut.
func (c *conn) Close() error {
	c.out.update(func(p *pipe) { p.writerClosed = true })
	c.in.update(func(p *pipe) { p.readerClosed = true })
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	c.in.update(func(p *pipe) { p.readDeadline = t })
	c.out.update(func(p *pipe) { p.writeDeadline = t })
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func(p *pipe) { p.readDeadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func(p *pipe) { p.writeDeadline = t })
	return nil
}

// pipe is one direction of a connection. Writes never block.
type pipe struct {
	net      *Network
	from, to string

	mu            sync.Mutex
	changed       chan struct{} // closed and replaced at every update
	queue         []message
	writerClosed  bool // the writer has closed its end
	readerClosed  bool // the reader has closed its end
	readDeadline  time.Time
	writeDeadline time.Time
}

// message is the data of one write, with the time at which it becomes readable.
type message struct {
	data      []byte
	arrivesAt time.Time
}

func newPipe(n *Network, from, to string) *pipe {
	return &pipe{net: n, from: from, to: to, changed: make(chan struct{})}
}

func (p *pipe) update(change func(*pipe)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p)
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *pipe) write(b []byte) (int, error) {
	delay := p.net.latency()
	var err error
	p.update(func(p *pipe) {
		switch {
		case p.writerClosed:
			err = net.ErrClosed
		case p.readerClosed:
			err = io.ErrClosedPipe
		case deadlinePassed(p.writeDeadline):
			err = os.ErrDeadlineExceeded
		default:
			p.queue = append(p.queue, message{append([]byte(nil), b...), time.Now().Add(delay)})
		}
	})
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

func (p *pipe) read(b []byte) (int, error) {
	for {
		linkUp, healed := p.net.linkUp(p.from, p.to)
		n, until, changed, err := p.tryRead(b, linkUp)
		if n > 0 || err != nil {
			return n, err
		}
		var due <-chan time.Time
		var timer *time.Timer
		if !until.IsZero() {
			timer = time.NewTimer(time.Until(until))
			due = timer.C
		}
		select {
		case <-due:
		case <-changed:
		case <-healed:
		}
		if timer != nil {
			timer.Stop()
		}
	}
}

// tryRead reads data that has arrived. If there is none, it returns the time until which to wait (zero
// for no limit) and a channel that is closed when the pipe changes.
func (p *pipe) tryRead(b []byte, linkUp bool) (n int, until time.Time, changed <-chan struct{}, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.readerClosed:
		return 0, until, nil, net.ErrClosed
	case deadlinePassed(p.readDeadline):
		return 0, until, nil, os.ErrDeadlineExceeded
	}
	until = p.readDeadline
	if linkUp && len(p.queue) > 0 {
		m := &p.queue[0]
		if !time.Now().Before(m.arrivesAt) {
			n = copy(b, m.data)
			m.data = m.data[n:]
			if len(m.data) == 0 {
				p.queue = p.queue[1:]
			}
			return n, until, nil, nil
		}
		if until.IsZero() || m.arrivesAt.Before(until) {
			until = m.arrivesAt
		}
	}
	if linkUp && len(p.queue) == 0 && p.writerClosed {
		return 0, until, nil, io.EOF
	}
	return 0, until, p.changed, nil
}

// deadlinePassed reports whether t is set and has been reached.
func deadlinePassed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }
