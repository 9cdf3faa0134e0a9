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

// rejectionPlaceholderMethod is the method of the placeholder request that strictConn passes to net/http in
// place of a rejected request. The client therefore gets the error in order, after the responses
// to its earlier requests. Clients cannot send this method, because scanRequestLine rejects it.
const rejectionPlaceholderMethod = "BULKHEAD.REFUSED"

const rejectionPlaceholderRequest = rejectionPlaceholderMethod + " / HTTP/1.1\r\nHost: refused\r\nConnection: close\r\n\r\n"

// minDirectReadBytes is the smallest buffer, in bytes, into which strictConn.Read reads headers
// directly instead of through its own buffer.
const minDirectReadBytes = 512

// strictConn is a client's HTTP/1.x connection that prevents request smuggling. Its Read returns
// only bytes of messages that framingParser has validated. After the first invalid message, it returns
// no more of the client's data.
//
// Read must not be called concurrently (net/http does not); the deadlines may be set
// from other goroutines.
type strictConn struct {
	net.Conn
	tracker       *connTracker
	pool          *bufferPool
	headerTimeout time.Duration

	// Owned by the caller of Read.
	framingParser
	// Bytes received but not yet returned by Read; taken from pool, and nil if there are none.
	buf                      []byte
	readOffset, validEnd     int             // Read returns buf[readOffset:validEnd] next; the rest is not validated yet
	oneByte                  [1]byte         // read buffer of an idle connection
	rejection                *bulkhead.Error // first validation error, if any
	placeholderRequestOffset int             // bytes of rejectionPlaceholderRequest that Read has returned

	bodyUnread atomic.Bool     // the last request was rejected before its body was read
	drainBody  atomic.Bool     // Close discards the unread body instead of only waiting; see linger
	closing    <-chan struct{} // closed when the gateway ends

	mu             sync.Mutex
	callerDeadline time.Time // read deadline set by net/http or the handler
	headerDeadline time.Time // deadline for the headers that are arriving; zero if there are none
}

// Read implements net.Conn.
func (c *strictConn) Read(p []byte) (int, error) {
	for {
		if c.readOffset < c.validEnd {
			n := copy(p, c.buf[c.readOffset:c.validEnd])
			c.readOffset += n
			c.releaseBuffer()
			return n, nil
		}
		if c.rejection != nil {
			return c.readRejection(p)
		}
		if c.validEnd < len(c.buf) {
			n, err := c.advance(c.buf[c.validEnd:])
			c.validEnd += n
			c.rejection = err
			if n > 0 || err != nil {
				continue
			}
		}
		n, err := c.fill(p)
		readFailed := err != nil && c.rejection == nil
		if n > 0 || readFailed {
			return n, err
		}
	}
}

// messageComplete reports whether the current message has arrived completely, so that reading
// the rest of its body cannot block. Only a handler that has not read its request body
// to the end may call it.
func (c *strictConn) messageComplete() bool { return c.phase == inHeaders }

// fill reads once from the client. It returns the number of bytes that it has read directly into p
// and validated. Any other bytes that it has read are stored in c.buf.
func (c *strictConn) fill(p []byte) (int, error) {
	switch {
	case len(c.buf) > c.validEnd:
		return 0, c.readMoreHeaders(len(p) > 1)
	case c.phase == inHeaders && len(p) < minDirectReadBytes:
		// net/http detects a disconnect by a read with a buffer of one byte;
		// an idle connection must not hold a larger buffer.
		n, err := c.Conn.Read(c.oneByte[:])
		c.appendToBuffer(c.oneByte[:n])
		return 0, err
	case c.phase == inFixedBody:
		p = p[:min(int64(len(p)), c.remainingBytes)]
	}
	n, err := c.Conn.Read(p)
	if n == 0 {
		return 0, err
	}
	ok, rejection := c.advance(p[:n])
	c.rejection = rejection
	if rejection == nil {
		c.appendToBuffer(p[ok:n])
	}
	return ok, err
}

// readMoreHeaders reads more of a header block whose beginning is in buf. idle is false while a
// request is running and net/http reads only to detect a disconnect. The header deadline is not
// set in that case, because it would end the running request.
func (c *strictConn) readMoreHeaders(idle bool) error {
	if idle {
		c.startHeaderDeadline()
	}
	c.grow()
	n, err := c.Conn.Read(c.buf[len(c.buf):cap(c.buf)])
	c.buf = c.buf[:len(c.buf)+n]
	if n == 0 && idle && errors.Is(err, os.ErrDeadlineExceeded) {
		c.rejection = errHeaderTimeout
	}
	if n > 0 {
		return nil // If the error is permanent, the next read returns it again.
	}
	return err
}

// appendToBuffer saves b, which has not been validated yet, for a later Read.
func (c *strictConn) appendToBuffer(b []byte) {
	if len(b) == 0 {
		return
	}
	c.releaseBuffer()
	if c.buf == nil {
		c.buf = c.pool.get(smallBufferBytes)[:0]
		c.readOffset, c.validEnd = 0, 0
	}
	c.buf = append(c.buf, b...)
}

// grow makes room in buf for at least one read.
func (c *strictConn) grow() {
	if c.readOffset > 0 {
		n := copy(c.buf, c.buf[c.readOffset:])
		c.buf = c.buf[:n]
		c.validEnd -= c.readOffset
		c.readOffset = 0
	}
	if len(c.buf) < cap(c.buf) {
		return
	}
	big := c.pool.get(largeBufferBytes)[:0]
	big = append(big, c.buf...)
	c.pool.put(c.buf)
	c.buf = big
}

// releaseBuffer returns buf to the pool once Read has returned all its bytes.
func (c *strictConn) releaseBuffer() {
	if c.buf != nil && c.readOffset == len(c.buf) {
		c.pool.put(c.buf)
		c.buf = nil
		c.readOffset, c.validEnd = 0, 0
	}
}

// readRejection reports the rejection to the caller of Read: between messages as rejectionPlaceholderRequest,
// within a body as an error.
func (c *strictConn) readRejection(p []byte) (int, error) {
	if c.phase != inHeaders {
		return 0, c.rejection
	}
	if c.placeholderRequestOffset == len(rejectionPlaceholderRequest) {
		return 0, io.EOF
	}
	n := copy(p, rejectionPlaceholderRequest[c.placeholderRequestOffset:])
	c.placeholderRequestOffset += n
	return n, nil
}

// startHeaderDeadline sets the read deadline for headers that have begun to arrive, once per
// request. net/http's own header timeout starts too late: it starts when Read returns the first
// bytes, and Read returns none until the headers are complete.
func (c *strictConn) startHeaderDeadline() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.headerDeadline.IsZero() {
		c.headerDeadline = time.Now().Add(c.headerTimeout)
		c.Conn.SetReadDeadline(c.deadlineLocked())
	}
}

// deadlineLocked returns the earlier of the two read deadlines, or zero if neither is set.
func (c *strictConn) deadlineLocked() time.Time {
	callerIsEarlier := !c.callerDeadline.IsZero() && c.callerDeadline.Before(c.headerDeadline)
	if c.headerDeadline.IsZero() || callerIsEarlier {
		return c.callerDeadline
	}
	return c.headerDeadline
}

// SetReadDeadline implements net.Conn. A later t does not extend the deadline for headers that
// are arriving. A zero t removes both deadlines.
func (c *strictConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.IsZero() {
		c.headerDeadline = t // net/http clears the deadline when the headers are complete.
	}
	c.callerDeadline = t
	return c.Conn.SetReadDeadline(c.deadlineLocked())
}
