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

	verdictMu  sync.Mutex
	verdictDue bool  // the peer's next byte tells whether it accepts the stream
	refused    error // why the peer refused the stream; nil: it did not

	closed atomic.Bool // closed on this side
}

func (c *stream) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if err := c.verdict(); err != nil {
		return 0, err
	}
	return c.read(b)
}

func (c *stream) read(b []byte) (int, error) {
	n, err := c.mux.Read(b)
	if n > 0 {
		return n, nil // an error would come again
	}
	return 0, c.explain(err)
}

// explain converts an error of yamux to one of net.Conn. yamux reports a broken session
// like a normal end, so explain tells them apart.
func (c *stream) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case c.closed.Load():
		return net.ErrClosed
	case c.s.broken():
		return ErrBroken
	case errors.Is(err, yamux.ErrTimeout):
		return os.ErrDeadlineExceeded
	case errors.Is(err, io.EOF):
		return io.EOF
	}
	return fmt.Errorf("%w: %w", ErrBroken, err)
}

// verdict reads the peer's first byte, if that has not been done, and returns the
// peer's refusal.
func (c *stream) verdict() error {
	c.verdictMu.Lock()
	defer c.verdictMu.Unlock()
	if !c.verdictDue {
		return c.refused
	}
	var b [1]byte
	_, err := c.read(b[:])
	switch {
	case errors.Is(err, io.EOF):
		err = ErrBroken // no handler has seen it
	case err == nil:
		c.verdictDue = false
		c.refused = streamRefusal(b[0])
		err = c.refused
	}
	return err
}

func (c *stream) Write(b []byte) (total int, err error) {
	for len(b) > 0 {
		n, err := c.mux.Write(b[:min(len(b), writePiece)])
		total += n
		if err != nil {
			return total, c.explain(err)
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
func (c *stream) RemoteAddr() net.Addr { return c.s.wire.RemoteAddr() }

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

// streamRefusal returns the error for the peer's first byte, nil if the stream was
// accepted.
func streamRefusal(verdict byte) error {
	switch verdict {
	case streamAccepted:
		return nil
	case streamUnknown:
		return bulkhead.NewError(bulkhead.CodeServiceUnknown, "A node of the cluster does not offer this service.")
	case streamBusy:
		return bulkhead.NewError(bulkhead.CodeNodeBusy, "A node of the cluster is at capacity.")
	}
	return ErrBroken
}
