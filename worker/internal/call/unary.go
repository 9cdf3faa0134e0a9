package call

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/convert"
	"github.com/bulkhead-ai/bulkhead/worker/internal/tokens"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
)

const (
	// passThroughThresholdBytes is the size above which a response is passed on as it arrives, provided that
	// it needs no changes.
	passThroughThresholdBytes = 1 << 20
	// maxBufferedResponseBytes is the size of the largest response that is buffered in order to change it.
	maxBufferedResponseBytes = 32 << 20
	// maxErrorResponseBytes is how much of a provider's error response is read.
	maxErrorResponseBytes = 64 << 10
)

// unaryHandler is the responseHandler for everything but a stream of generated text. It normally buffers the whole
// response, so that the client receives nothing before the request's usage is recorded durably. Large JSON and raw
// media are passed through instead, and only their last part is withheld.
type unaryHandler struct {
	req        *request
	dispatcher *dispatcher
	exchange   *upstreamExchange

	// mediaType is the content type of raw media, and empty for JSON.
	mediaType     string
	eventSplitter *sse.Splitter          // set if the raw media is an event stream
	isErrorText   bool                   // the response is an error that is not a JSON object, so it ends with the body
	jsonScanner   convert.Document       // finds the end of a JSON response
	base64Encoder *convert.Base64Encoder // set if embeddings must be converted to base64

	unsent         []byte // the bytes that the client has not received yet
	sizeBytes      int    // size of the JSON response so far
	passingThrough bool   // the client has received part of the response

	// undeliveredResponseUsage is the usage of a response that the provider completed but the client does not get.
	undeliveredResponseUsage *meteredUsage
}

func newUnaryHandler(x *upstreamExchange) *unaryHandler {
	h := &unaryHandler{req: x.req, dispatcher: x.dispatcher, exchange: x}
	if x.dispatcher.wantsBase64Embeddings && h.isSuccess() {
		h.base64Encoder = new(convert.Base64Encoder)
	}
	if x.isUnparsedMediaResponse() {
		h.mediaType = x.header.Get("Content-Type")
		if strings.HasPrefix(h.mediaType, "text/event-stream") {
			h.eventSplitter = new(sse.Splitter)
		}
		if recorder := x.req.out.recorder; recorder != nil {
			recorder.discard() // only JSON and text streams are recorded for replay, not raw media
		}
	}
	return h
}

func (h *unaryHandler) isSuccess() bool { return h.exchange.status >= 200 && h.exchange.status <= 299 }

func (h *unaryHandler) write(ctx context.Context, data []byte) error {
	if h.mediaType != "" {
		return h.writeMedia(data)
	}
	if h.base64Encoder != nil {
		data = h.base64Encoder.Feed(data)
	}
	complete := false
	if !h.isErrorText {
		var n int
		n, complete = h.jsonScanner.Feed(data)
		data = data[:n]
	}
	h.sizeBytes += len(data)

	if !h.isSuccess() && h.sizeBytes > maxErrorResponseBytes {
		h.unsent = append(h.unsent, data[:maxErrorResponseBytes-len(h.unsent)]...)
		return errResponseComplete
	}
	if h.sizeBytes > passThroughThresholdBytes && !complete {
		if h.canPassThrough() {
			return h.passThrough(data)
		}
		if h.sizeBytes > maxBufferedResponseBytes {
			return errResponseTooLarge(maxBufferedResponseBytes)
		}
	}

	if needed := len(h.unsent) + len(data); needed > cap(h.unsent) {
		grown, err := h.req.memory.grow(ctx, h.unsent, max(needed, 2*cap(h.unsent)))
		if err != nil {
			return context.Cause(ctx)
		}
		h.unsent = grown
	}
	h.unsent = append(h.unsent, data...)
	if complete {
		return errResponseComplete
	}
	return nil
}

// canPassThrough reports whether the client gets the JSON response exactly as the provider sends it.
func (h *unaryHandler) canPassThrough() bool {
	needsUnmasking := h.req.maskingSession.InspectsResponses() && h.req.body.summary.Outputs() > 0
	return h.exchange.target.upstreamRequest.Verbatim && h.dispatcher.stream == nil && !h.req.usesResponsesAPI() && !needsUnmasking
}

// writeMedia passes raw media through, but always withholds the latest chunk or event.
func (h *unaryHandler) writeMedia(data []byte) error {
	withheldFrom := 0
	if h.eventSplitter != nil {
		events, err := h.eventSplitter.Feed(data)
		if err != nil {
			return errEventTooLarge.WithCause(err)
		}
		data, withheldFrom = events, lastEventOffset(events)
	}
	if len(data) == 0 {
		return nil
	}

	ready := h.unsent
	ready = append(ready, data[:withheldFrom]...)
	h.unsent = bytes.Clone(data[withheldFrom:])
	if len(ready) == 0 {
		return nil
	}
	return h.passThrough(ready)
}

// passThrough sends data, which must not be the end of the response, to the client. The first call
// also sends the headers and the JSON that has been buffered.
func (h *unaryHandler) passThrough(data []byte) error {
	if !h.passingThrough {
		if h.mediaType == "" {
			data = append(h.unsent, data...)
			h.unsent = nil
			// The body is not kept, so the adapter will read the token usage from an outline, which is a
			// shortened copy of the JSON.
			h.jsonScanner = convert.Document{KeepOutline: true}
			h.jsonScanner.Feed(data)
		}
		h.passingThrough = true
		h.exchange.markResponseStarted()
		h.dispatcher.writeUnaryHeader(h.exchange.target, h.mediaType)
	}
	if _, err := h.req.out.Write(data); err != nil {
		return errDisconnected
	}
	return nil
}

func (h *unaryHandler) abort() (responseStarted bool, usage *meteredUsage) {
	return h.passingThrough, h.undeliveredResponseUsage
}

func (h *unaryHandler) finish(ctx context.Context, transferErr error) error {
	x, d := h.exchange, h.dispatcher
	if transferErr != nil && h.isSuccess() { // for an error response, the status is enough
		return transferErr
	}

	t := x.target
	parsable := h.parsableBody()
	upstreamResponse := &provider.UpstreamResponse{Status: x.status, Header: upstream.AdapterHeaders(x.header), Body: parsable}
	translated, err := t.adapter.Response(ctx, &t.call, upstreamResponse)
	if err != nil {
		return adapterError(err)
	}
	t.reportedTier = translated.Tier
	if translated.Err != nil {
		if blocked := failureIfWebFilterPage(x.status, x.header); blocked != nil {
			blocked.ProviderMessage = translated.Err.ProviderMessage
			return &providerError{blocked, x.status}
		}
		if translated.Usage != nil {
			h.undeliveredResponseUsage = d.meterUsage(t, translated.Usage, translated.UsageInvalid, func() int64 { return 0 })
		}
		return &providerError{translated.Err, x.status}
	}

	usage := d.meterUsage(t, translated.Usage, translated.UsageInvalid, func() int64 { return tokens.InResponse(parsable) })
	body, err := h.clientBody(translated)
	if err != nil {
		h.undeliveredResponseUsage = usage
		return err
	}
	settlement, err := d.settleSuccess(t, time.Since(h.req.arrival), usage, body)
	if err != nil {
		return err
	}

	// The receipt is durable, so it no longer matters whether the client is still connected.
	switch {
	case h.passingThrough:
		_, _ = h.req.out.Write(body)
	case d.stream != nil:
		_ = d.stream.send(body)
	default:
		d.writeUnary(t, cmp.Or(translated.ContentType, h.mediaType), body, settlement)
	}
	return nil
}

// parsableBody returns the JSON from which the adapter reads the usage or the error.
func (h *unaryHandler) parsableBody() []byte {
	switch {
	case h.eventSplitter != nil:
		return sse.ParseEvent(h.unsent).Data // the last event reports the usage
	case h.mediaType != "":
		return []byte("{}")
	case h.passingThrough:
		return h.jsonScanner.Outline()
	}
	return h.unsent
}

// clientBody returns the bytes that complete the client's response. It replaces the provider's response IDs by the
// client-facing ones, restores masked sensitive values, and converts the result to events if the client requested
// a stream.
func (h *unaryHandler) clientBody(translated *provider.Response) (body []byte, err error) {
	req := h.req
	body = h.unsent
	if translated.Body != nil {
		body = translated.Body
	}
	if req.usesResponsesAPI() {
		body = req.mapResponseIDs(h.exchange.target, body, req.storedResponseRef.ids).apply(body)
	}

	isBufferedJSON := !h.passingThrough && h.mediaType == ""
	if isBufferedJSON && req.in.Endpoint != bulkhead.Embeddings {
		req.transcript.AddMasked(body, false)
		body, err = req.maskingSession.UnmaskResponse(body)
		if err != nil {
			return nil, err
		}
		req.transcript.AddUnmasked(body, false)
	}

	if h.dispatcher.stream == nil {
		return body, nil
	}
	body, err = convert.ToStream(req.in.Endpoint, body, req.body.summary.IncludeUsage)
	if err != nil {
		return nil, errInvalidResponse.WithCause(err)
	}
	return body, nil
}

// failureIfWebFilterPage returns a failure if the response is an HTML page that denies access, and nil
// otherwise. Provider APIs never send such pages, but proxies and web filters do.
func failureIfWebFilterPage(status int, header http.Header) *provider.Failure {
	denied := status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusProxyAuthRequired
	if !denied || !strings.HasPrefix(strings.ToLower(header.Get("Content-Type")), "text/html") {
		return nil
	}
	f := provider.NewFailure(bulkhead.CodeUpstreamUnreachable)
	f.Message = "A proxy or web filter blocks the provider: the response was a web page. Ask an administrator to check the egress path."
	f.Retryable, f.NotCharged = true, true
	return f
}

// writeUnary sends a whole unary response to the client. An empty contentType means JSON.
func (d *dispatcher) writeUnary(t *target, contentType string, body []byte, settlement *accounting.Settlement) {
	out := &d.req.out
	out.header["Content-Length"] = []string{strconv.Itoa(len(body))}
	if !settlement.Unpriced {
		out.header["X-Bulkhead-Cost"] = []string{settlement.Cost.String()}
	}
	d.writeUnaryHeader(t, contentType)
	_, _ = out.Write(body) // an error means that the client has disconnected
}

// writeUnaryHeader sends the headers of a successful unary response. An empty contentType means JSON.
func (d *dispatcher) writeUnaryHeader(t *target, contentType string) {
	d.req.setRouteHeaders(t, d.attempts)
	d.req.setRateLimitHeaders()
	out := &d.req.out
	out.header["Content-Type"] = []string{cmp.Or(contentType, contentTypeJSON)}
	out.WriteHeader(http.StatusOK, out.header)
}
