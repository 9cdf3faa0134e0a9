package gateway

import (
	"io"
	"net/http"
	"time"
)

// lingerTime is how long a connection stays open after a rejection, so that the client
// can read the rejection.
const lingerTime = 500 * time.Millisecond

// maxLingerDiscardBytes is how much of a rejected body is read at most while the connection lingers.
const maxLingerDiscardBytes = 128 << 20

// Close implements net.Conn. If the last request was rejected before its body was read,
// Close first ends the sending direction and lingers. Otherwise the unread bytes would
// reset the connection, and a client that is still sending would lose the rejection.
// net/http does the same, but not after a request with "Connection: close".
func (c *strictConn) Close() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok && c.bodyUnread.Load() && half.CloseWrite() == nil {
		c.linger()
	}
	return c.Conn.Close()
}

// linger keeps the connection open so that the client can read its rejection. Normally it waits
// for lingerTime without reading, so that rejected clients cost no work. For an authenticated
// client's invalid request, which is unlikely to be repeated, it discards the body instead:
// many clients do not read the response until they have sent the whole body.
func (c *strictConn) linger() {
	if !c.drainBody.Load() {
		timer := time.NewTimer(lingerTime)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-c.closing:
		}
		return
	}
	for range maxLingerDiscardBytes / maxUnreadBodyDiscardBytes {
		c.Conn.SetReadDeadline(time.Now().Add(lingerTime))
		if _, err := io.CopyN(io.Discard, c.Conn, maxUnreadBodyDiscardBytes); err != nil {
			return // the client has closed the connection, or sends too slowly
		}
		select {
		case <-c.closing:
			return
		default:
		}
	}
}

// linger gives an HTTP/2 client that still sends its body up to lingerTime to read the
// rejection. net/http resets the stream when the handler returns, and a client that has not
// read the response by then may lose it. Only maxUnreadBodyDiscardBytes of the body are read.
func (x *exchange) linger() {
	if x.http1Conn != nil || x.body.fullyRead || x.r.ContentLength == 0 {
		return
	}
	end := time.Now().Add(lingerTime)
	control := http.NewResponseController(x.w)
	control.SetReadDeadline(end)
	if control.Flush() != nil {
		return // the client has left
	}
	if _, err := io.CopyN(io.Discard, x.r.Body, maxUnreadBodyDiscardBytes); err != nil {
		return // The body has ended or the deadline has passed.
	}
	select {
	case <-time.After(time.Until(end)):
	case <-x.r.Context().Done():
	case <-x.g.closing:
	}
}

// CloseWrite closes the sending direction of the connection, if the connection supports
// it.
func (c *countedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
