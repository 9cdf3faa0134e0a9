package gateway

import (
	"bytes"
	"errors"
	"os"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxTries is how often a request is sent at most. A request may be what kills the
// worker, so it is sent as a whole only twice; the third time only asks what became of it.
const maxTries = 3

// again prepares out for another worker after a connection was lost without a response.
// The worker finds in the tenant's journal whether a provider may have got the request,
// and carries it out only if not. If out was not kept, the worker only tells the client
// what became of it. again returns false if the request must not be sent any more.
func (x *exchange) again(out *outgoing, err error) bool {
	out.tries++
	if out.tries == maxTries || errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	if out.lost == 0 { // the other node must notice the death of its worker first
		select {
		case <-x.r.Context().Done():
		case <-time.After(deathNotice / 10):
		}
	}
	if x.clientLeft() {
		return false
	}
	if out.dropped || out.tries == maxTries-1 {
		x.drop(out)
		b, refusal := x.appendHead(nil)
		if refusal != nil {
			return false
		}
		out.first, out.rest = appendFraming(b, 0), false
	}
	// Both names have the same length, and a client's header of that name is not forwarded.
	name := []byte("\r\n" + control.HeaderRequest + ":")
	if i := bytes.Index(out.first, name); i >= 0 {
		copy(out.first[i:], "\r\n"+control.HeaderRetried)
	}
	return true
}

// maxKept is the largest part of a body, in bytes, that is kept beside out.first.
const maxKept = 1 << 20

// keep stores a piece of the body that follows out.first, so that the request can be sent
// again. Requests that wait for a response may use half of the tenant's
// Caps.BufferedBytes for that. Beyond that, and beyond maxKept, out is dropped.
func (x *exchange) keep(out *outgoing, piece []byte) {
	n := int64(len(piece))
	switch {
	case out.dropped:
	case int64(len(out.later))+n <= maxKept && x.r.ContentLength <= maxKept && take(&x.tenant.buffered, n, x.g.cfg.TenantLimits.BufferedBytes/2):
		x.charged += n
		out.later = append(out.later, piece...)
	default:
		x.drop(out)
	}
}

// drop releases the memory of out. The request cannot be sent again as a whole then.
func (x *exchange) drop(out *outgoing) {
	x.tenant.buffered.Add(smallBuffer - x.charged)
	x.charged = smallBuffer // for the response
	x.g.buffers.put(out.buf)
	out.buf, out.first, out.later, out.dropped = nil, nil, nil, true
}
