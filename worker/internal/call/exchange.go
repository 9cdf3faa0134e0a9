package call

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
)

// leadingSpaceChars holds the bytes that may precede a response: whitespace and a byte order mark.
const leadingSpaceChars = " \t\r\n\xef\xbb\xbf"

// errResponseComplete is returned by a responseHandler that needs no more data.
var errResponseComplete = errors.New("response is complete")

// responseHandler processes the body of a provider's response.
type responseHandler interface {
	// write processes the next bytes. It returns errResponseComplete when it needs no more.
	write(ctx context.Context, data []byte) error

	// finish is called after the last byte. It records the request's final usage and completes the client's
	// response. transferErr is the error that ended the transfer early, if any; a response that is complete
	// nevertheless is served.
	finish(ctx context.Context, transferErr error) error

	// abort is called when the exchange has failed. It reports whether the handler has written part
	// of a unary response to the client, and returns the usage so far, or nil if that is unknown.
	abort() (responseStarted bool, usage *meteredUsage)
}

// upstreamExchange is the state of one upstream request and its response.
type upstreamExchange struct {
	req        *request
	dispatcher *dispatcher
	target     *target
	watchdog   *upstreamWatchdog

	// These fields are set when the provider responds.
	status int
	header http.Header
	// bearerToken is the token with which the request was authorized, if any. It may come from a token exchange, in
	// which case the provider's configuration does not have it.
	bearerToken string
	handler     responseHandler // nil until the first byte of the body has arrived
}

// send sends the request to t once, with maxOutput as the limit on output tokens if it is positive. It returns nil
// if the request was served and its usage was recorded.
func (d *dispatcher) send(t *target, maxOutput int64) *attemptFailure {
	req := d.req
	if t.upstreamRequest == nil || t.call.MaxOutput != maxOutput {
		if err := req.translate(t, maxOutput); err != nil {
			return &attemptFailure{err: bulkhead.AsError(err), outcome: bulkhead.Failed, retryable: true}
		}
	}
	if d.stream != nil {
		d.stream.setRouteHeaders(t, d.attempts)
	}
	req.transcript.ResetResponse()

	ctx, cancel := context.WithCancelCause(req.ctx)
	defer cancel(nil)
	x := &upstreamExchange{
		req:        req,
		dispatcher: d,
		target:     t,
		watchdog:   newWatchdog(cancel, idleTimeout(t.provider, req.body.summary.Stream), d.attemptDeadline(t)),
	}
	defer x.close()

	var err error
	if responder, ok := t.adapter.(provider.Responder); ok && t.adapterInfo.Local {
		err = x.runLocalAdapter(ctx, responder)
	} else {
		err = x.callRemoteProvider(ctx)
	}
	if err != nil {
		return x.classifyError(ctx, err)
	}
	return nil
}

// runLocalAdapter gets the response from an adapter that generates it without a provider.
func (x *upstreamExchange) runLocalAdapter(ctx context.Context, responder provider.Responder) error {
	err := responder.Respond(ctx, &x.target.call, x.target.upstreamRequest, func(status int, data []byte) error {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		x.watchdog.stop() // time spent waiting for the client is not the provider's idle time
		defer x.watchdog.restart()
		x.status = status
		return x.write(ctx, data)
	})
	x.watchdog.stop()
	if err != nil && !errors.Is(err, errResponseComplete) {
		return err
	}
	return x.finish(ctx, nil)
}

// callRemoteProvider sends the request to the provider and processes its response.
func (x *upstreamExchange) callRemoteProvider(ctx context.Context) error {
	d, t := x.dispatcher, x.target
	pool := x.req.caller.cfg.Upstreams

	x.req.propagateTrace(t)
	resp, err := pool.Send(ctx, upstream.Request{
		Provider:       t.provider,
		Credential:     t.routing.Credential,
		Info:           t.adapterInfo,
		HTTP:           t.upstreamRequest,
		ID:             string(x.req.in.Meta.Request) + "-" + strconv.Itoa(d.attempts),
		ConnectTimeout: d.connectTimeout(t),
	})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	x.status, x.header = resp.StatusCode, resp.Header
	if token, ok := strings.CutPrefix(resp.Request.Header.Get("Authorization"), "Bearer "); ok {
		x.bearerToken = token
	}

	// The request body is still needed to interpret an error, or if it may be sent again.
	mayResend := len(d.remainingTargets()) > 0 || len(t.provider.Credentials) > 1 || d.isOutputLimitedOnlyByGateway(t)
	if x.status == http.StatusOK && !mayResend {
		d.releaseBody()
	}

	x.watchdog.restart()
	transferErr, err := copyBody(ctx, resp.Body, x.watchdog, x.write)
	x.watchdog.stop()
	if errors.Is(err, errResponseComplete) {
		pool.Release(resp)
	} else if err != nil {
		return err
	}
	return x.finish(ctx, transferErr)
}

// copyBuffer is a buffer for reading response bodies.
type copyBuffer [32 << 10]byte

var copyBuffers = sync.Pool{New: func() any { return new(copyBuffer) }}

// copyBody passes body to write until it ends or write fails. transferErr is the error that ended
// the body early, and writeErr is the error from write. At most one of them is set.
func copyBody(ctx context.Context, body io.Reader, w *upstreamWatchdog,
	write func(context.Context, []byte) error) (transferErr, writeErr error) {
	buf := copyBuffers.Get().(*copyBuffer)
	defer copyBuffers.Put(buf)
	for {
		n, readErr := body.Read(buf[:])
		if n > 0 {
			w.stop() // time spent waiting for the client is not the provider's idle time
			w.recordData(buf[:n])
			if err := write(ctx, buf[:n]); err != nil {
				return nil, err
			}
			w.restart()
		}
		if readErr == io.EOF {
			return nil, nil
		}
		if readErr != nil {
			return readErr, nil
		}
	}
}

// write passes the next bytes of the response to the handler, and creates the handler first if
// necessary. The first byte tells an event stream from JSON. Neither the request nor the content
// type does, because some servers respond in the only form that they support.
func (x *upstreamExchange) write(ctx context.Context, data []byte) error {
	if x.handler == nil && x.isUnparsedMediaResponse() {
		x.handler = newUnaryHandler(x)
	}
	if x.handler == nil {
		data = trimLeadingSpace(data)
		if len(data) == 0 {
			return nil
		}
		if err := x.chooseHandler(data[0]); err != nil {
			return err
		}
	}
	return x.handler.write(ctx, data)
}

func trimLeadingSpace(data []byte) []byte {
	for len(data) > 0 && strings.IndexByte(leadingSpaceChars, data[0]) >= 0 {
		data = data[1:]
	}
	return data
}

// isUnparsedMediaResponse reports whether the response is passed on without being parsed: audio, subtitles, or
// the events of a transcription or an image generation.
func (x *upstreamExchange) isUnparsedMediaResponse() bool {
	if x.req.endpointSpec.Unit == 0 || x.status != http.StatusOK {
		return false
	}
	contentType := x.header.Get("Content-Type")
	return contentType != "" && !strings.Contains(contentType, "json") && !strings.Contains(contentType, "html")
}

// chooseHandler sets the handler for a body that starts with the byte first.
func (x *upstreamExchange) chooseHandler(first byte) error {
	// A server-sent event starts with "data", "event", "id", "retry", or ":" for a comment.
	startsEvent := strings.IndexByte("deir:", first) >= 0
	if x.status != http.StatusOK || !startsEvent {
		unary := newUnaryHandler(x)
		unary.isErrorText = !unary.isSuccess() && first != '{'
		x.handler = unary
		return nil
	}
	handler, err := newStreamHandler(x)
	if err != nil {
		return adapterError(err)
	}
	x.handler = handler
	return nil
}

// finish completes the response after its last byte; see responseHandler.finish.
func (x *upstreamExchange) finish(ctx context.Context, transferErr error) error {
	if x.handler == nil {
		if transferErr != nil {
			return transferErr
		}
		x.handler = newUnaryHandler(x) // the body is empty
	}
	return x.handler.finish(ctx, transferErr)
}

// markResponseStarted extends the deadline once the response has begun. The limit on the time to the first
// token no longer applies, and the attempt may also use the time that was kept for a failover.
func (x *upstreamExchange) markResponseStarted() { x.watchdog.deadline = x.dispatcher.deadline(true) }

// close releases the resources of the exchange.
func (x *upstreamExchange) close() {
	if handler, ok := x.handler.(*streamHandler); ok {
		handler.translator.Close()
	}
	x.watchdog.stop()
}
