package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// workerRequest is a request in the form in which it is sent to the worker. It is kept until
// the response begins, so that it can be sent again if the worker dies.
type workerRequest struct {
	buf                 []byte // buffer from the pool
	headersAndBodyStart []byte // headers and the initial part of the body; backed by buf if they fit
	hasMoreBody         bool   // a part of the body is still to be read and sent
	chunked             bool   // the body is sent with chunked encoding

	sentBody        []byte // body bytes that were sent after headersAndBodyStart, kept for a resend
	buffersReleased bool   // the buffers were released, so the body cannot be sent again
	// Generation (epoch) of the local worker process that failed to respond; 0 if none did.
	failedWorkerEpoch bulkhead.Epoch
	lostConnCount     int // number of worker connections that were lost without a response
}

// forward sends the admitted request to the tenant's worker and the worker's response
// to the client.
func (x *exchange) forward() {
	x.g.tenantContention.recordRequest(x.tenant, time.Now())
	releaseSlot, err := x.tenant.admission.acquire(x.r.Context(), x.g.cfg.TenantLimits.AdmissionSlotTimeout)
	if err != nil {
		x.fail(errClientGone)
		return
	}
	defer releaseSlot()
	var out workerRequest
	defer x.releaseRequestBuffers(&out)
	if err = x.prepareRequest(&out); err == nil {
		err = x.tryOnce(&out, releaseSlot)
	}
	for errors.Is(err, errNoResponse) && x.prepareResend(&out, err) {
		err = x.tryOnce(&out, releaseSlot)
	}
	if err != nil {
		x.fail(err)
	}
}

// tryOnce sends the request to the worker once. If the response begins, it is copied to the client, and
// tryOnce returns nil. After errNoResponse the request may be sent again.
func (x *exchange) tryOnce(out *workerRequest, releaseSlot func()) error {
	worker, conn, stop, err := x.acquireAndConnect(out)
	if err != nil && out.lostConnCount > 0 {
		return x.connectionLostError(err) // An earlier worker may already have executed the request.
	}
	if err != nil {
		return err
	}
	defer worker.Release()
	resp := workerResponse{conn: conn, pool: &x.g.buffers}
	reusable := false
	defer func() {
		if stop() && reusable {
			x.tenant.workerConns.put(conn)
		} else {
			conn.Close()
		}
	}()
	if err := x.sendRemainingBody(conn, out); err != nil {
		return err
	}
	if x.tenant.bufferedBytes.Load() > x.g.cfg.TenantLimits.BufferedBytes/2 {
		x.releaseRequestBuffers(out) // Free the resend buffer for other requests.
	}
	resp.buf = x.g.buffers.get(smallBufferBytes)
	defer resp.close()
	err = resp.readHeaders(x.w.Header())
	releaseSlot()
	if err != nil {
		out.failedWorkerEpoch = conn.epoch
		return x.connectionLostError(err)
	}
	x.releaseRequestBuffers(out)
	x.copyResponse(&resp)
	reusable = resp.reusable()
	return nil
}

// prepareRequest writes the request headers for the worker to out.headersAndBodyStart, followed by the body if it
// has at most maxBufferedBody bytes.
func (x *exchange) prepareRequest(out *workerRequest) error {
	n := x.r.ContentLength
	size := smallBufferBytes
	mediumBody := n > maxSmallBodyBytes && n <= maxBufferedBody
	if n < 0 || mediumBody {
		size = largeBufferBytes
	}
	out.buf = x.g.buffers.get(size)
	b, rejection := x.appendHeaders(out.buf[:0])
	if rejection != nil {
		return rejection
	}
	if n < 0 {
		return x.prepareChunked(out, b)
	}
	b = appendBodyFramingHeader(b, n)
	if n > maxBufferedBody {
		out.headersAndBodyStart, out.hasMoreBody = b, true
		return nil
	}
	end := len(b) + int(n)
	if end > cap(b) {
		b = append(make([]byte, 0, end), b...)
	}
	b, _, err := x.readBodyInto(b[:len(b):end], len(b))
	out.headersAndBodyStart = b
	return err
}

// prepareChunked finishes building out, the request to the worker, for a request body of unknown length. A short
// body gets a Content-Length; only a longer body stays chunked.
func (x *exchange) prepareChunked(out *workerRequest, head []byte) error {
	const room = 64 // bytes for the framing headers, which depend on the body
	body := make([]byte, 0, maxBufferedBody)
	if at := len(head) + room; at+maxBufferedBody <= cap(head) {
		body = head[at : at : at+maxBufferedBody]
	}
	body, complete, err := x.readBodyInto(body, 0)
	if err != nil {
		return err
	}
	if complete {
		out.headersAndBodyStart = append(appendBodyFramingHeader(head, int64(len(body))), body...)
		return nil
	}
	out.headersAndBodyStart = appendBodyFramingHeader(head, -1)
	out.headersAndBodyStart = fmt.Appendf(out.headersAndBodyStart, "%x\r\n", len(body))
	out.headersAndBodyStart = append(append(out.headersAndBodyStart, body...), "\r\n"...)
	out.hasMoreBody, out.chunked = true, true
	return nil
}

// workerExitGrace is how long a request retries while the tenant's worker refuses connections.
// The supervisor notices within this time that the worker has died.
const workerExitGrace = time.Second

// acquireAndConnect acquires the tenant's worker and writes out.headersAndBodyStart to it. A worker that has
// just been killed is still reported as serving, so a failed connection is retried for
// workerExitGrace. During that time, the local worker that already failed this request is
// skipped. The caller must release worker and call stop; see connectAndSend.
func (x *exchange) acquireAndConnect(out *workerRequest) (worker Worker, conn *workerConn, stop func() bool, err error) {
	for began := time.Now(); ; {
		x.tenant.waitingRequests.Add(1)
		worker, err = x.g.cfg.Workers.Acquire(x.r.Context(), AcquireRequest{
			Tenant: x.tenant.id, Request: x.id, Rev: x.identity.Rev, Bytes: int64(len(out.headersAndBodyStart) + len(out.sentBody)),
		})
		x.tenant.waitingRequests.Add(-1)
		if err != nil {
			return nil, nil, nil, x.clientErrorForFailedAcquire(err)
		}
		late := time.Since(began) >= workerExitGrace
		alreadyFailed := out.failedWorkerEpoch != 0 && worker.Epoch() == out.failedWorkerEpoch
		err = errWorkerUnavailable
		if late || !alreadyFailed {
			conn, stop, err = x.connectAndSend(worker, out)
			if err == nil {
				return worker, conn, stop, nil
			}
		}
		worker.Release()
		if errors.Is(err, errClientGone) || late {
			return nil, nil, nil, err
		}
		select {
		case <-x.r.Context().Done():
			return nil, nil, nil, errClientGone
		case <-time.After(workerExitGrace / 100):
		}
	}
}

// connectAndSend writes out.headersAndBodyStart to the worker over a pooled or a new connection. It retries only if a
// pooled connection accepted no byte. Until stop is called, conn is closed when the client disconnects, so
// that the worker notices the disconnect.
func (x *exchange) connectAndSend(worker Worker, out *workerRequest) (conn *workerConn, stop func() bool, err error) {
	for {
		conn, err := x.workerConn(worker)
		if err != nil {
			return nil, nil, errWorkerUnavailable.WithCause(err)
		}
		stop := context.AfterFunc(x.r.Context(), func() { conn.Close() })
		n, err := conn.Write(out.headersAndBodyStart)
		if err == nil || n > 0 || conn.epoch == 0 {
			// A worker may respond and close before it has read everything. If
			// it is on another node, the bytes may have arrived despite an error.
			return conn, stop, nil
		}
		stop()
		conn.Close()
		switch {
		case x.clientGone():
			return nil, nil, errClientGone
		case !conn.reused:
			return nil, nil, errWorkerUnavailable.WithCause(fmt.Errorf("write to worker: %w", err))
		}
		x.tenant.workerConns.closeIdle(time.Time{}) // the other pooled connections are probably broken too
	}
}

// workerConn returns a pooled connection to the worker or opens a new connection.
func (x *exchange) workerConn(worker Worker) (*workerConn, error) {
	epoch := worker.Epoch()
	l := x.tenant.workerConns.get(epoch)
	if l == nil {
		conn, err := worker.Dial(x.r.Context())
		if err != nil {
			return nil, fmt.Errorf("dial worker: %w", err)
		}
		x.g.metrics.workerConns.Add(1)
		l = &workerConn{Conn: conn, epoch: epoch, openConns: x.g.metrics.workerConns}
	}
	l.SetDeadline(time.Now().Add(x.g.cfg.TenantLimits.ResponseTimeout))
	return l, nil
}

// sendRemainingBody sends the part of the body that is not in out.headersAndBodyStart. If the worker stops
// reading, sendRemainingBody returns nil, because the worker's response tells the reason.
func (x *exchange) sendRemainingBody(conn *workerConn, out *workerRequest) error {
	if len(out.sentBody) > 0 { // Repeat the bytes that were sent over the failed connection.
		if _, err := conn.Write(out.sentBody); err != nil {
			return nil
		}
	}
	if !out.hasMoreBody {
		return nil
	}
	const lead, tail = 16, 2 // bytes reserved for a chunk's size line and for its final CRLF
	buf := x.g.buffers.get(copyBufferBytes)
	defer x.g.buffers.put(buf)
	for out.hasMoreBody {
		n, err := x.readBody(buf[lead : len(buf)-tail])
		if err != nil && !errors.Is(err, io.EOF) {
			conn.Close() // the worker sees an incomplete body
			return err
		}
		out.hasMoreBody = err == nil
		piece := buf[lead : lead+n]
		if out.chunked {
			piece = frameChunk(buf, lead, n, !out.hasMoreBody)
		}
		x.bufferForResend(out, piece)
		if _, werr := conn.Write(piece); werr != nil {
			if x.clientGone() {
				return errClientGone
			}
			return nil
		}
		conn.SetDeadline(time.Now().Add(x.g.cfg.TenantLimits.ResponseTimeout))
	}
	return nil
}

// frameChunk returns the n bytes at buf[lead:] with chunk framing around them. If last is
// set, the final empty chunk follows.
func frameChunk(buf []byte, lead, n int, last bool) []byte {
	b := buf[lead : lead+n]
	if n > 0 {
		var line [16]byte
		size := fmt.Appendf(line[:0], "%x\r\n", n)
		from := lead - len(size)
		copy(buf[from:], size)
		b = buf[from : lead+n]
		b = append(b, "\r\n"...)
	}
	if last {
		b = append(b, "0\r\n\r\n"...)
	}
	return b
}

// connectionLostError returns the error for a request whose connection to the worker failed after the
// request was sent: errClientGone if the client has disconnected, else errRequestOutcomeUnknown, which wraps
// err. It also resets the response headers.
func (x *exchange) connectionLostError(err error) error {
	clear(x.w.Header()) // may hold headers of the worker's response
	x.initHeader()
	if x.clientGone() {
		return errClientGone
	}
	return errRequestOutcomeUnknown.WithCause(err)
}

func (x *exchange) clientErrorForFailedAcquire(err error) error {
	if x.clientGone() {
		return errClientGone
	}
	e, ok := errors.AsType[*bulkhead.Error](err)
	if ok && (e.Kind == bulkhead.Unavailable || e.Kind == bulkhead.PermissionDenied || e.Kind == bulkhead.RateLimited) {
		return e
	}
	return errWorkerUnavailable.WithCause(err)
}

// fail sends err to a client that has not received a response yet, or aborts the request if err
// is errClientGone. It cannot use the request's context to detect a disconnect, because net/http
// also cancels that context when a body is malformed or too slow.
func (x *exchange) fail(err error) {
	if errors.Is(err, errClientGone) {
		x.result = resultCanceled
		x.abort()
	}
	e := bulkhead.AsError(err)
	if e.Err != nil {
		x.warn("worker did not respond", e.Err)
	}
	if x.http1Conn != nil && !x.body.fullyRead && x.r.Body != http.NoBody {
		x.w.Header().Set("Connection", "close")
	}
	x.reject(e)
}

func (x *exchange) warn(text string, err error) {
	x.g.cfg.Log.Warn(text, zap.String("request", string(x.id)), zap.String("tenant", string(x.tenant.id)), zap.Error(err))
}

// copyResponse copies the worker's response to the client as it arrives.
func (x *exchange) copyResponse(resp *workerResponse) {
	x.limitUnreadBodyDiscard()
	x.extendWriteDeadline()
	x.w.WriteHeader(resp.status)
	x.status = resp.status
	body := bodyWriter{x: x, isEventStream: resp.isEventStream, errorWriter: sse.ErrorWriter{Format: x.endpoint.Format, Request: x.id}}
	last := time.Now()
	for unflushed := true; ; {
		piece, err := resp.nextBodyPiece()
		if err != nil {
			x.endTruncatedResponse(&body, err)
			return
		}
		if len(piece) > 0 {
			body.write(piece)
			unflushed = true
			continue
		}
		if resp.bodyEnded() {
			body.end()
			return
		}
		if unflushed {
			body.flush()
			unflushed = false
		}
		if now := time.Now(); now.Sub(last) > x.g.cfg.TenantLimits.ResponseTimeout/4 {
			last = now
			resp.conn.SetDeadline(now.Add(x.g.cfg.TenantLimits.ResponseTimeout))
		}
		if err := x.readMoreResponseBody(resp); err != nil {
			x.endTruncatedResponse(&body, err)
			return
		}
	}
}

// readMoreResponseBody reads more of the worker's response. If the small buffer is full, it switches to a
// larger buffer, provided that the tenant's BufferedBytes allows it.
func (x *exchange) readMoreResponseBody(resp *workerResponse) error {
	full := resp.writeOffset == len(resp.buf)
	if full && len(resp.buf) == smallBufferBytes && tryAdd(&x.tenant.bufferedBytes, copyBufferBytes, x.g.cfg.TenantLimits.BufferedBytes) {
		x.reservedBufferBytes += copyBufferBytes
		resp.grow()
	}
	return resp.fill()
}

// endTruncatedResponse ends a response that the worker left incomplete: an event stream with an error
// event, any other response by aborting it.
func (x *exchange) endTruncatedResponse(body *bodyWriter, err error) {
	if x.clientGone() {
		x.result = resultCanceled
		x.abort()
	}
	x.warn("worker's response was truncated", err)
	x.result = resultTruncated
	if !body.isEventStream || !body.fail(errRequestOutcomeUnknown) {
		x.abort()
	}
}

// abortOnWriteError aborts a response that could not be written to the client. It does not
// return.
func (x *exchange) abortOnWriteError(err error) {
	x.result = resultCanceled
	if errors.Is(err, os.ErrDeadlineExceeded) {
		x.result = resultSlowClient
	}
	x.abort()
}
