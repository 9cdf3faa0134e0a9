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

// outgoing is a request in the form in which it is sent to the worker. It is kept until
// the response begins, so that it can be sent again if the worker dies.
type outgoing struct {
	buf     []byte // pooled
	first   []byte // head and the part of the body that was read; uses buf unless buf is too small
	rest    bool   // a part of the body is still to be read and sent
	chunked bool   // the body is sent with chunked encoding

	later   []byte         // what followed first
	dropped bool           // the request was too large to keep
	lost    bulkhead.Epoch // of this node's worker that did not respond; 0 = none
	tries   int            // connections that were lost without a response
}

// forward sends the admitted request to the tenant's worker and the worker's response
// to the client.
func (x *exchange) forward() {
	x.g.contention.seen(x.tenant, time.Now())
	entered, err := x.tenant.admission.enter(x.r.Context(), x.g.cfg.TenantLimits.AdmissionSlotTimeout)
	if err != nil {
		x.fail(errLeft)
		return
	}
	defer entered()
	var out outgoing
	defer x.drop(&out)
	if err = x.prepare(&out); err == nil {
		err = x.try(&out, entered)
	}
	for errors.Is(err, errNoAnswer) && x.again(&out, err) {
		err = x.try(&out, entered)
	}
	if err != nil {
		x.fail(err)
	}
}

// try sends the request once. If the response begins, it is copied to the client, and try
// returns nil. After errNoAnswer the request may be sent again.
func (x *exchange) try(out *outgoing, entered func()) error {
	worker, l, stop, err := x.reach(out)
	if err != nil && out.tries > 0 {
		return x.lost(err) // nobody can tell what became of the first try
	}
	if err != nil {
		return err
	}
	defer worker.Release()
	a := answer{link: l, pool: &x.g.buffers}
	clean := false
	defer func() {
		if stop() && clean {
			x.tenant.pool.put(l)
		} else {
			l.Close()
		}
	}()
	if err := x.sendRest(l, out); err != nil {
		return err
	}
	if x.tenant.buffered.Load() > x.g.cfg.TenantLimits.BufferedBytes/2 {
		x.drop(out) // other requests need the memory
	}
	a.buf = x.g.buffers.get(smallBuffer)
	defer a.close()
	err = a.readHead(x.w.Header())
	entered()
	if err != nil {
		out.lost = l.epoch
		return x.lost(err)
	}
	x.drop(out)
	x.copyAnswer(&a)
	clean = a.reusable()
	return nil
}

// prepare writes the head for the worker to out.first, and the body too if it has at
// most wholeBody bytes.
func (x *exchange) prepare(out *outgoing) error {
	n := x.r.ContentLength
	size := smallBuffer
	if n < 0 || n > smallBody && n <= wholeBody {
		size = largeBuffer
	}
	out.buf = x.g.buffers.get(size)
	b, refusal := x.appendHead(out.buf[:0])
	if refusal != nil {
		return refusal
	}
	if n < 0 {
		return x.prepareChunked(out, b)
	}
	b = appendFraming(b, n)
	if n > wholeBody {
		out.first, out.rest = b, true
		return nil
	}
	end := len(b) + int(n)
	if end > cap(b) {
		b = append(make([]byte, 0, end), b...)
	}
	b, _, err := x.readWhole(b[:len(b):end], len(b))
	out.first = b
	return err
}

// prepareChunked completes out for a request body of unknown length. A short body gets
// a Content-Length; only a longer body stays chunked.
func (x *exchange) prepareChunked(out *outgoing, head []byte) error {
	const room = 64 // bytes for the framing headers, which depend on the body
	body := make([]byte, 0, wholeBody)
	if at := len(head) + room; at+wholeBody <= cap(head) {
		body = head[at : at : at+wholeBody]
	}
	body, whole, err := x.readWhole(body, 0)
	if err != nil {
		return err
	}
	if whole {
		out.first = append(appendFraming(head, int64(len(body))), body...)
		return nil
	}
	out.first = appendFraming(head, -1)
	out.first = fmt.Appendf(out.first, "%x\r\n", len(body))
	out.first = append(append(out.first, body...), "\r\n"...)
	out.rest, out.chunked = true, true
	return nil
}

// deathNotice is how long a request retries while the tenant's worker accepts no
// connection. Within this time the supervisor notices that the worker has died.
const deathNotice = time.Second

// reach acquires the tenant's worker and writes out.first to it. If the worker accepts
// no connection, reach retries for deathNotice: a worker that was just killed is still
// reported as serving, and nothing was sent to it. For the same time it avoids the worker
// of this node that lost the request. The caller must release worker. For stop see connect.
func (x *exchange) reach(out *outgoing) (worker Worker, l *link, stop func() bool, err error) {
	for began := time.Now(); ; {
		x.tenant.waiting.Add(1)
		worker, err = x.g.cfg.Workers.Acquire(x.r.Context(), AcquireRequest{
			Tenant: x.tenant.id, Request: x.id, Rev: x.grant.Rev, Bytes: int64(len(out.first) + len(out.later)),
		})
		x.tenant.waiting.Add(-1)
		if err != nil {
			return nil, nil, nil, x.acquireError(err)
		}
		late := time.Since(began) >= deathNotice
		if err = errWorker; late || out.lost == 0 || worker.Epoch() != out.lost {
			if l, stop, err = x.connect(worker, out); err == nil {
				return worker, l, stop, nil
			}
		}
		worker.Release()
		if err == errLeft || late {
			return nil, nil, nil, err
		}
		select {
		case <-x.r.Context().Done():
			return nil, nil, nil, errLeft
		case <-time.After(deathNotice / 100):
		}
	}
}

// connect writes out.first to the worker over a pooled or a new connection. It retries
// only if a pooled connection accepted no byte. Until stop is called, l is closed when
// the client disconnects, so that the worker notices the disconnect.
func (x *exchange) connect(worker Worker, out *outgoing) (l *link, stop func() bool, err error) {
	for {
		l, err := x.link(worker)
		if err != nil {
			return nil, nil, errWorker.WithCause(err)
		}
		stop := context.AfterFunc(x.r.Context(), func() { l.Close() })
		n, err := l.Write(out.first)
		if err == nil || n > 0 || l.epoch == 0 {
			// A worker may respond and close before it has read everything. If
			// it is on another node, the bytes may have arrived despite an error.
			return l, stop, nil
		}
		stop()
		l.Close()
		switch {
		case x.clientLeft():
			return nil, nil, errLeft
		case !l.reused:
			return nil, nil, errWorker.WithCause(fmt.Errorf("write to worker: %w", err))
		}
		x.tenant.pool.sweep(time.Time{}) // the other pooled connections are probably broken too
	}
}

// link returns a pooled connection to the worker or opens a new connection.
func (x *exchange) link(worker Worker) (*link, error) {
	epoch := worker.Epoch()
	l := x.tenant.pool.get(epoch)
	if l == nil {
		conn, err := worker.Dial(x.r.Context())
		if err != nil {
			return nil, fmt.Errorf("dial worker: %w", err)
		}
		x.g.metrics.links.Add(1)
		l = &link{Conn: conn, epoch: epoch, open: x.g.metrics.links}
	}
	l.SetDeadline(time.Now().Add(x.g.cfg.TenantLimits.ResponseTimeout))
	return l, nil
}

// sendRest sends the part of the body that is not in out.first. If the worker stops
// reading, sendRest returns nil, because the worker's response tells the reason.
func (x *exchange) sendRest(l *link, out *outgoing) error {
	if len(out.later) > 0 { // sent before, over a connection that was lost
		if _, err := l.Write(out.later); err != nil {
			return nil
		}
	}
	if !out.rest {
		return nil
	}
	const lead, tail = 16, 2 // room for a chunk's size line and its end
	buf := x.g.buffers.get(copyBuffer)
	defer x.g.buffers.put(buf)
	for out.rest {
		n, err := x.readBody(buf[lead : len(buf)-tail])
		if err != nil && err != io.EOF {
			l.Close() // the worker sees an incomplete body
			return err
		}
		out.rest = err == nil
		piece := buf[lead : lead+n]
		if out.chunked {
			piece = chunk(buf, lead, n, !out.rest)
		}
		x.keep(out, piece)
		if _, werr := l.Write(piece); werr != nil {
			if x.clientLeft() {
				return errLeft
			}
			return nil
		}
		l.SetDeadline(time.Now().Add(x.g.cfg.TenantLimits.ResponseTimeout))
	}
	return nil
}

// chunk returns the n bytes at buf[lead:] with chunk framing around them. If last is
// set, the final empty chunk follows.
func chunk(buf []byte, lead, n int, last bool) []byte {
	b := buf[lead : lead+n]
	if n > 0 {
		var line [16]byte
		size := fmt.Appendf(line[:0], "%x\r\n", n)
		from := lead - len(size)
		copy(buf[from:], size)
		b = append(buf[from:lead+n], "\r\n"...)
	}
	if last {
		b = append(b, "0\r\n\r\n"...)
	}
	return b
}

// lost returns the error for a request whose connection to the worker failed after the
// request was sent: errLeft if the client has disconnected, else errUnknown, which wraps
// err. It also resets the response headers.
func (x *exchange) lost(err error) error {
	clear(x.w.Header()) // may hold headers of the worker's response
	x.initHeader()
	if x.clientLeft() {
		return errLeft
	}
	return errUnknown.WithCause(err)
}

func (x *exchange) acquireError(err error) error {
	if x.clientLeft() {
		return errLeft
	}
	e, ok := errors.AsType[*bulkhead.Error](err)
	if ok && (e.Kind == bulkhead.Unavailable || e.Kind == bulkhead.PermissionDenied || e.Kind == bulkhead.RateLimited) {
		return e
	}
	return errWorker.WithCause(err)
}

// fail refuses a request that has no response yet with err, or aborts it if err is
// errLeft. It cannot use the request's context to detect a disconnect, because net/http
// also cancels that context for a refused or late body.
func (x *exchange) fail(err error) {
	if err == errLeft {
		x.result = cancelled
		x.abort()
	}
	e := bulkhead.AsError(err)
	if e.Err != nil {
		x.warn("worker does not answer", e.Err)
	}
	if x.h1 != nil && !x.body.ended && x.r.Body != http.NoBody {
		x.w.Header().Set("Connection", "close")
	}
	x.refuse(e)
}

func (x *exchange) warn(text string, err error) {
	x.g.cfg.Log.Warn(text, zap.String("request", string(x.id)), zap.String("tenant", string(x.tenant.id)), zap.Error(err))
}

// copyAnswer copies the worker's response to the client as it arrives.
func (x *exchange) copyAnswer(a *answer) {
	x.limitDiscard()
	x.armWrite()
	x.w.WriteHeader(a.status)
	x.status = a.status
	body := bodyWriter{x: x, sse: a.sse, started: sse.ErrorWriter{Format: x.endpoint.Format, Request: x.id}}
	last := time.Now()
	for unflushed := true; ; {
		piece, err := a.next()
		if err != nil {
			x.broken(&body, err)
			return
		}
		if len(piece) > 0 {
			body.write(piece)
			unflushed = true
			continue
		}
		if a.ended() {
			body.end()
			return
		}
		if unflushed {
			body.flush()
			unflushed = false
		}
		if now := time.Now(); now.Sub(last) > x.g.cfg.TenantLimits.ResponseTimeout/4 {
			last = now
			a.link.SetDeadline(now.Add(x.g.cfg.TenantLimits.ResponseTimeout))
		}
		if err := x.fillBody(a); err != nil {
			x.broken(&body, err)
			return
		}
	}
}

// fillBody reads more of the worker's response. If the small buffer is full, a larger
// buffer replaces it as far as the tenant's Caps.BufferedBytes allows.
func (x *exchange) fillBody(a *answer) error {
	full := a.w == len(a.buf)
	if full && len(a.buf) == smallBuffer && take(&x.tenant.buffered, copyBuffer, x.g.cfg.TenantLimits.BufferedBytes) {
		x.charged += copyBuffer
		a.grow()
	}
	return a.fill()
}

// broken ends a response that the worker left incomplete: an event stream with an error
// event, any other response by aborting it.
func (x *exchange) broken(body *bodyWriter, err error) {
	if x.clientLeft() {
		x.result = cancelled
		x.abort()
	}
	x.warn("worker broke off within its answer", err)
	x.result = cut
	if !body.sse || !body.fail(errUnknown) {
		x.abort()
	}
}

// writeFailed aborts a response that could not be written to the client. It does not
// return.
func (x *exchange) writeFailed(err error) {
	x.result = cancelled
	if errors.Is(err, os.ErrDeadlineExceeded) {
		x.result = slowClient
	}
	x.abort()
}
