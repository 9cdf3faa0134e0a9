package gateway

import (
	"errors"
	"io"
	"net/http"
	"os"
	"time"
)

const (
	// maxSmallBodyBytes is the largest request body, in bytes, that fits into a buffer of smallBufferBytes
	// together with typical headers.
	maxSmallBodyBytes = 4 << 10
	// maxBufferedBody is the largest body, in bytes, that is read completely before the tenant's worker
	// is contacted. Longer bodies are streamed.
	maxBufferedBody = 64 << 10
)

// bodyReadState is the progress of reading a request body.
type bodyReadState struct {
	firstReadAt time.Time // time of the first read that could block
	hasDeadline bool      // a read deadline is set
	fullyRead   bool      // the body has been read to its end
}

// readBody reads the next bytes of the request body into p, which must not be empty.
// The error is io.EOF at the end, errClientGone if the client has disconnected, or a
// *bulkhead.Error. As with io.Reader, n may be positive when there is an error.
func (x *exchange) readBody(p []byte) (int, error) {
	if x.body.fullyRead || x.r.Body == http.NoBody {
		return 0, io.EOF
	}
	if x.http1Conn == nil || !x.http1Conn.messageComplete() {
		x.extendBodyDeadline()
	}
	n, err := x.r.Body.Read(p)
	x.bytesIn += int64(n)
	if err == nil && x.bytesIn == x.r.ContentLength {
		err = io.EOF // HTTP/2 returns io.EOF only from the next read
	}
	switch {
	case x.bytesIn > x.g.cfg.TenantLimits.MaxBody:
		return n, x.errBodyTooLarge()
	case err == io.EOF:
		x.body.fullyRead = true
		if x.body.hasDeadline {
			x.body.hasDeadline = false
			// net/http now reads from this connection to notice that the client disconnects.
			x.setReadDeadline(time.Time{})
		}
	case err != nil:
		return n, x.bodyError(err)
	case x.bodyTooSlow():
		return n, errBodyTooSlow
	}
	return n, err
}

// extendBodyDeadline gives the client TenantLimits.BodyGrace to send more of the body.
func (x *exchange) extendBodyDeadline() {
	now := time.Now()
	if x.body.firstReadAt.IsZero() {
		x.body.firstReadAt = now
	}
	x.body.hasDeadline = true
	x.setReadDeadline(now.Add(x.g.cfg.TenantLimits.BodyGrace))
}

// bodyTooSlow reports whether the body's average rate has fallen below TenantLimits.MinBodyRate.
func (x *exchange) bodyTooSlow() bool {
	if !x.body.hasDeadline {
		return false
	}
	late := time.Since(x.body.firstReadAt) - x.g.cfg.TenantLimits.BodyGrace
	return late > 0 && float64(x.bytesIn) < late.Seconds()*float64(x.g.cfg.TenantLimits.MinBodyRate)
}

// errClientGone is returned when the client has disconnected.
var errClientGone = errors.New("client disconnected")

// bodyError translates an error from reading the request body into one of readBody's errors.
func (x *exchange) bodyError(err error) error {
	switch {
	case x.http1Conn != nil && x.http1Conn.rejection != nil:
		return x.http1Conn.rejection // net/http wraps this error or replaces it by io.EOF
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errBodyTooSlow
	}
	return errClientGone
}

// readBodyInto reads the request body into b[at:cap(b)] until the body ends or b is full.
// out is b up to the last byte read; complete reports whether the body has ended.
func (x *exchange) readBodyInto(b []byte, at int) (out []byte, complete bool, err error) {
	for at < cap(b) {
		n, err := x.readBody(b[at:cap(b)])
		at += n
		if errors.Is(err, io.EOF) {
			return b[:at], true, nil
		}
		if err != nil {
			return b[:at], false, err
		}
	}
	return b[:at], false, nil
}
