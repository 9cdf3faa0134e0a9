package gateway

import (
	"errors"
	"io"
	"net/http"
	"os"
	"time"
)

const (
	smallBody = 4 << 10  // bytes; such a body fits a small buffer together with a usual head
	wholeBody = 64 << 10 // bytes; longer bodies are streamed, others are read before the worker is acquired
)

// bodyState is the progress of reading a request body.
type bodyState struct {
	since time.Time // time of the first read that could block
	timed bool      // a read deadline is set
	ended bool
}

// readBody reads the next bytes of the request body into p, which must not be empty.
// The error is io.EOF at the end, errLeft if the client has disconnected, or a
// *bulkhead.Error. As with io.Reader, n may be positive when there is an error.
func (x *exchange) readBody(p []byte) (int, error) {
	if x.body.ended || x.r.Body == http.NoBody {
		return 0, io.EOF
	}
	if x.h1 == nil || !x.h1.received() {
		x.armBody()
	}
	n, err := x.r.Body.Read(p)
	x.in += int64(n)
	if err == nil && x.in == x.r.ContentLength {
		err = io.EOF // HTTP/2 returns io.EOF only from the next read
	}
	switch {
	case x.in > x.g.cfg.TenantLimits.MaxBody:
		return n, errTooLarge
	case err == io.EOF:
		x.body.ended = true
		if x.body.timed {
			x.body.timed = false
			// net/http now reads from this connection to notice that the client disconnects.
			x.setReadDeadline(time.Time{})
		}
	case err != nil:
		return n, x.bodyError(err)
	case x.tooSlow():
		return n, errBodySlow
	}
	return n, err
}

func (x *exchange) armBody() {
	now := time.Now()
	if x.body.since.IsZero() {
		x.body.since = now
	}
	x.body.timed = true
	x.setReadDeadline(now.Add(x.g.cfg.TenantLimits.BodyGrace))
}

func (x *exchange) tooSlow() bool {
	if !x.body.timed {
		return false
	}
	late := time.Since(x.body.since) - x.g.cfg.TenantLimits.BodyGrace
	return late > 0 && float64(x.in) < late.Seconds()*float64(x.g.cfg.TenantLimits.MinBodyRate)
}

// errLeft is returned when the client has disconnected.
var errLeft = errors.New("client left")

func (x *exchange) bodyError(err error) error {
	switch {
	case x.h1 != nil && x.h1.refusal != nil:
		return x.h1.refusal // net/http wraps this error or replaces it by io.EOF
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errBodySlow
	}
	return errLeft
}

// readWhole reads the request body into b[at:cap(b)] until the body ends or b is full.
// out is b up to the last byte read; whole reports whether the body has ended.
func (x *exchange) readWhole(b []byte, at int) (out []byte, whole bool, err error) {
	for at < cap(b) {
		n, err := x.readBody(b[at:cap(b)])
		at += n
		if err == io.EOF {
			return b[:at], true, nil
		}
		if err != nil {
			return b[:at], false, err
		}
	}
	return b[:at], false, nil
}
