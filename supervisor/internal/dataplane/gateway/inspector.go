package gateway

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// refusedMethod is the method of the request that the inspector passes to net/http in
// place of a refused request. So the client gets the refusal in order, after the
// responses to its earlier requests. Clients cannot send this method: requestLine
// refuses it.
const refusedMethod = "BULKHEAD.REFUSED"

const refusedRequest = refusedMethod + " / HTTP/1.1\r\nHost: refused\r\nConnection: close\r\n\r\n"

// minDirect is the smallest buffer passed to Read, in bytes, that a head is read into
// directly.
const minDirect = 512

// inspector is an HTTP/1.x connection of a client. Its Read returns only bytes of
// messages that framing has accepted. After the first refusal it returns nothing more
// that the client sent.
//
// Read must not be called concurrently (net/http does not); the deadlines may be set
// from other goroutines.
type inspector struct {
	net.Conn
	peer          *peer
	pool          *buffers
	headerTimeout time.Duration

	// Owned by the caller of Read.
	framing
	buf     []byte // pooled; nil while it would be empty
	r, v    int    // Read may return buf[r:v]; buf[v:] is not checked yet
	one     [1]byte
	refusal *bulkhead.Error
	told    int // bytes of refusedRequest that Read has returned

	unread  atomic.Bool     // the last request was refused before its body was read
	known   atomic.Bool     // with unread: by a tenant's client, and not for a cap
	closing <-chan struct{} // closed when the gateway ends

	mu    sync.Mutex
	outer time.Time // read deadline set by net/http or the handler
	inner time.Time // read deadline of a head that is arriving; zero = none
}

// Read implements net.Conn.
func (c *inspector) Read(p []byte) (int, error) {
	for {
		if c.r < c.v {
			n := copy(p, c.buf[c.r:c.v])
			c.r += n
			c.release()
			return n, nil
		}
		if c.refusal != nil {
			return c.tell(p)
		}
		if c.v < len(c.buf) {
			n, err := c.advance(c.buf[c.v:])
			c.v += n
			c.refusal = err
			if n > 0 || err != nil {
				continue
			}
		}
		n, err := c.fill(p)
		if n > 0 || err != nil && c.refusal == nil {
			return n, err
		}
	}
}

// received reports whether the current message has arrived completely, so that reading
// the rest of its body cannot block. Only a handler that has not read its request body
// to the end may call it.
func (c *inspector) received() bool { return c.phase == inHead }

// fill reads once from the client. It returns n > 0 if it has checked n bytes in p
// directly; other bytes are stored in buf.
func (c *inspector) fill(p []byte) (int, error) {
	switch {
	case len(c.buf) > c.v:
		return 0, c.fillHeld(len(p) > 1)
	case c.phase == inHead && len(p) < minDirect:
		// net/http detects a disconnect by a read with a buffer of one byte;
		// an idle connection must not hold a larger buffer.
		n, err := c.Conn.Read(c.one[:])
		c.hold(c.one[:n])
		return 0, err
	case c.phase == inFixed:
		p = p[:min(int64(len(p)), c.left)]
	}
	n, err := c.Conn.Read(p)
	if n == 0 {
		return 0, err
	}
	ok, refusal := c.advance(p[:n])
	c.refusal = refusal
	if refusal == nil {
		c.hold(p[ok:n])
	}
	return ok, err
}

// fillHeld reads more of a head that is partly in buf. alone is false while a request
// is running and net/http reads only to detect a disconnect. Then no deadline is set
// for the next head, because it would end the running request.
func (c *inspector) fillHeld(alone bool) error {
	if alone {
		c.armHead()
	}
	c.grow()
	n, err := c.Conn.Read(c.buf[len(c.buf):cap(c.buf)])
	c.buf = c.buf[:len(c.buf)+n]
	if n == 0 && alone && errors.Is(err, os.ErrDeadlineExceeded) {
		c.refusal = errHeadSlow
	}
	if n > 0 {
		return nil // the next read returns a permanent error again
	}
	return err
}

func (c *inspector) hold(b []byte) {
	if len(b) == 0 {
		return
	}
	c.release()
	if c.buf == nil {
		c.buf, c.r, c.v = c.pool.get(smallBuffer)[:0], 0, 0
	}
	c.buf = append(c.buf, b...)
}

// grow makes room in buf for at least one read.
func (c *inspector) grow() {
	if c.r > 0 {
		n := copy(c.buf, c.buf[c.r:])
		c.buf, c.v, c.r = c.buf[:n], c.v-c.r, 0
	}
	if len(c.buf) < cap(c.buf) {
		return
	}
	big := append(c.pool.get(largeBuffer)[:0], c.buf...)
	c.pool.put(c.buf)
	c.buf = big
}

// release returns buf to the pool once Read has returned all its bytes.
func (c *inspector) release() {
	if c.buf != nil && c.r == len(c.buf) {
		c.pool.put(c.buf)
		c.buf, c.r, c.v = nil, 0, 0
	}
}

// tell reports the refusal to the caller of Read: between messages as refusedRequest,
// within a body as an error.
func (c *inspector) tell(p []byte) (int, error) {
	if c.phase != inHead {
		return 0, c.refusal
	}
	if c.told == len(refusedRequest) {
		return 0, io.EOF
	}
	n := copy(p, refusedRequest[c.told:])
	c.told += n
	return n, nil
}

// armHead sets the read deadline of a head that has begun to arrive, once per head.
// net/http's own header timeout starts too late: it starts when Read returns the first
// bytes, and Read returns none before the head is complete.
func (c *inspector) armHead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner.IsZero() {
		c.inner = time.Now().Add(c.headerTimeout)
		c.Conn.SetReadDeadline(c.deadlineLocked())
	}
}

func (c *inspector) deadlineLocked() time.Time {
	if c.inner.IsZero() || !c.outer.IsZero() && c.outer.Before(c.inner) {
		return c.outer
	}
	return c.inner
}

// SetReadDeadline implements net.Conn. A later t does not extend the deadline of a head
// that is arriving; a zero t removes both deadlines.
func (c *inspector) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.IsZero() {
		c.inner = t // net/http does so when a head is complete
	}
	c.outer = t
	return c.Conn.SetReadDeadline(c.deadlineLocked())
}
