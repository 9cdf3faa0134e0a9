package upstream

import (
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// leasedConn is a connection that checks before every write that this node still holds its lease, the
// time-limited permission to serve requests. A check at the start of the request is not enough, because a
// dial, a handshake or a suspended machine can delay the first byte.
type leasedConn struct {
	net.Conn
	lease        Lease
	bytesWritten atomic.Int64
	leaseLost    atomic.Bool           // a write was refused because the lease was invalid
	writeErr     atomic.Pointer[error] // the error of the first failed write
}

// Write implements net.Conn.
func (c *leasedConn) Write(b []byte) (int, error) {
	if err := c.lease.Check(); err != nil {
		c.leaseLost.Store(true)
		c.writeErr.CompareAndSwap(nil, new(err))
		return 0, err
	}
	n, err := c.Conn.Write(b)
	c.bytesWritten.Add(int64(n))
	if err != nil {
		c.writeErr.CompareAndSwap(nil, new(err))
	}
	return n, err
}

// requestConn is a connection as one request sees it. It remembers how much had been written before, to tell
// whether any byte of this request was sent.
type requestConn struct {
	conn                      *leasedConn
	tlsConn                   net.Conn // wraps conn; nil without TLS
	bytesWrittenBeforeRequest int64    // the connection's bytesWritten when the request got it
}

// newRequestConn records that a request starts on conn, which must come from a Pool's transport.
func newRequestConn(conn net.Conn) *requestConn {
	use := &requestConn{}
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		use.tlsConn, conn = conn, wrapper.NetConn()
	}
	use.conn = conn.(*leasedConn)
	use.bytesWrittenBeforeRequest = use.conn.bytesWritten.Load()
	return use
}

// wasUnsentBecauseLeaseExpired reports whether no byte of the request was written because the node's lease, its
// permission to serve requests, was invalid.
func (u *requestConn) wasUnsentBecauseLeaseExpired() bool {
	return u.conn.leaseLost.Load() && u.conn.bytesWritten.Load() == u.bytesWrittenBeforeRequest
}

// rootCause returns the reason why the request failed with the transport's error err. After a failed
// write the transport closes the connection, and may report only that its reader found it closed.
func (u *requestConn) rootCause(err error) error {
	if alert := u.readTLSError(); isHandshakeAlert(alert) {
		return alert
	}
	if writeErr := u.conn.writeErr.Load(); writeErr != nil && errors.Is(err, net.ErrClosed) {
		return *writeErr
	}
	return err
}

// readTLSError returns the TLS alert with which the provider ended the connection, which the
// transport may have missed. If there was no alert, it returns another error or nil.
func (u *requestConn) readTLSError() error {
	if u.tlsConn == nil {
		return nil
	}
	_ = u.tlsConn.SetReadDeadline(time.Unix(1, 0)) // the read must not block; this fails only if the connection is closed
	_, err := u.tlsConn.Read(make([]byte, 1))
	return err
}
