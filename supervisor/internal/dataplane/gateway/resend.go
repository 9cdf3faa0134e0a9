package gateway

import (
	"bytes"
	"errors"
	"os"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxWorkerAttempts is the maximum number of times a request is sent to a worker. The request itself may
// be the cause of the worker's crash, so its body is sent only twice. The third try sends only
// the headers, to learn the outcome of the earlier tries.
const maxWorkerAttempts = 3

// prepareResend prepares out for another worker after the connection failed with err before a response
// arrived. It reports whether the request may be sent again. The next worker checks the tenant's durable
// record of provider calls (the journal) and executes the request only if no provider can have received it. If
// the body is no longer buffered, the worker only reports the outcome of the earlier try.
func (x *exchange) prepareResend(out *workerRequest, err error) bool {
	out.lostConnCount++
	if out.lostConnCount == maxWorkerAttempts || errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	if out.failedWorkerEpoch == 0 { // Give the remote node time to notice that its worker has died.
		select {
		case <-x.r.Context().Done():
		case <-time.After(workerExitGrace / 10):
		}
	}
	if x.clientGone() {
		return false
	}
	if out.buffersReleased || out.lostConnCount == maxWorkerAttempts-1 {
		x.releaseRequestBuffers(out)
		b, rejection := x.appendHeaders(nil)
		if rejection != nil {
			return false
		}
		out.headersAndBodyStart, out.hasMoreBody = appendBodyFramingHeader(b, 0), false
	}
	// Mark the request as resent by renaming its metadata header in place. Both names have the
	// same length, and client headers with these names are never forwarded.
	name := []byte("\r\n" + control.HeaderRequest + ":")
	if i := bytes.Index(out.headersAndBodyStart, name); i >= 0 {
		copy(out.headersAndBodyStart[i:], "\r\n"+control.HeaderRetried)
	}
	return true
}

// maxResendBytes is the maximum number of body bytes, besides out.headersAndBodyStart, that are kept for a resend.
const maxResendBytes = 1 << 20

// bufferForResend keeps a piece of the body that follows out.headersAndBodyStart, so that the request can be
// sent again. Resend buffers may use half of the tenant's BufferedBytes. If they would exceed
// that or maxResendBytes, the buffered request is discarded.
func (x *exchange) bufferForResend(out *workerRequest, piece []byte) {
	if out.buffersReleased {
		return
	}
	n := int64(len(piece))
	fits := int64(len(out.sentBody))+n <= maxResendBytes && x.r.ContentLength <= maxResendBytes
	if !fits || !tryAdd(&x.tenant.bufferedBytes, n, x.g.cfg.TenantLimits.BufferedBytes/2) {
		x.releaseRequestBuffers(out)
		return
	}
	x.reservedBufferBytes += n
	out.sentBody = append(out.sentBody, piece...)
}

// releaseRequestBuffers releases the buffers of out. Afterwards its body cannot be sent again.
func (x *exchange) releaseRequestBuffers(out *workerRequest) {
	x.tenant.bufferedBytes.Add(smallBufferBytes - x.reservedBufferBytes)
	x.reservedBufferBytes = smallBufferBytes // One small buffer stays reserved for the response.
	x.g.buffers.put(out.buf)
	out.buf = nil
	out.headersAndBodyStart, out.sentBody = nil, nil
	out.buffersReleased = true
}
