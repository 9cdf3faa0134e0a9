package streams

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/hashicorp/yamux"
)

// stream is a yamux stream that behaves as net.Conn requires: on Close, at deadlines
// and when the connection breaks.
type stream struct {
	s   *session
	mux *yamux.Stream

	statusMu      sync.Mutex
	statusPending bool  // the peer's status byte has not been read yet
	rejectErr     error // error for a status byte that rejected the stream

	closed atomic.Bool // closed on this side
}

func (c *stream) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if err := c.readStatus(); err != nil {
		return 0, err
	}
	return c.read(b)
}

func (c *stream) read(b []byte) (int, error) {
	n, err := c.mux.Read(b)
	if n > 0 {
		return n, nil // The next Read returns the error again.
	}
	return 0, c.translateError(err)
}

// translateError converts a yamux error to the error that net.Conn prescribes. yamux reports a
// broken session like a normal end of the stream, so the session's state is checked as well.
func (c *stream) translateError(err error) error {
	switch {
	case err == nil:
		return nil
	case c.closed.Load():
		return net.ErrClosed
	case c.s.isBroken():
		return ErrBroken
	case errors.Is(err, yamux.ErrTimeout):
		return os.ErrDeadlineExceeded
	case errors.Is(err, io.EOF):
		return io.EOF
	}
	return fmt.Errorf("%w: %w", ErrBroken, err)
}

// readStatus reads the peer's status byte on its first call. It returns an error if the peer has
// rejected the stream.
func (c *stream) readStatus() error {
	c.statusMu.Lock()
	defer c.statusMu.Unlock()
	if !c.statusPending {
		return c.rejectErr
	}
	var b [1]byte
	_, err := c.read(b[:])
	switch {
	case errors.Is(err, io.EOF):
		err = ErrBroken // The stream ended before it reached a handler.
	case err == nil:
		c.statusPending = false
		c.rejectErr = statusError(b[0])
		err = c.rejectErr
	}
	return err
}

func (c *stream) Write(b []byte) (total int, err error) {
	for len(b) > 0 {
		n, err := c.mux.Write(b[:min(len(b), maxWriteBytes)])
		total += n
		if err != nil {
			return total, c.translateError(err)
		}
		b = b[n:]
	}
	return total, nil
}

// CloseWrite ends the data for the peer, which then reads io.EOF. This side can go on
// reading.
func (c *stream) CloseWrite() error { return c.mux.Close() }

// Close implements net.Conn. Data written before still reaches the peer.
func (c *stream) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	err := c.mux.Close()
	_ = c.mux.SetReadDeadline(time.Unix(0, 0)) // wakes a Read
	return err
}

func (c *stream) LocalAddr() net.Addr  { return c.s.m.port.Addr() }
func (c *stream) RemoteAddr() net.Addr { return c.s.conn.RemoteAddr() }

func (c *stream) SetDeadline(d time.Time) error {
	return errors.Join(c.SetReadDeadline(d), c.SetWriteDeadline(d))
}

func (c *stream) SetReadDeadline(d time.Time) error {
	if c.closed.Load() {
		return net.ErrClosed
	}
	return c.mux.SetReadDeadline(d)
}

func (c *stream) SetWriteDeadline(d time.Time) error {
	if c.closed.Load() {
		return net.ErrClosed
	}
	return c.mux.SetWriteDeadline(d)
}

// statusError returns the error for a status byte, or nil if the stream was accepted.
func statusError(status byte) error {
	switch status {
	case streamAccepted:
		return nil
	case streamUnknownService:
		return bulkhead.NewError(bulkhead.CodeServiceUnknown, "A node of the cluster does not offer this service.")
	case streamBusy:
		return bulkhead.NewError(bulkhead.CodeNodeBusy, "A node of the cluster is at capacity.")
	}
	return ErrBroken
}
