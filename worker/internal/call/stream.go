package call

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/internal/convert"
	"github.com/bulkhead-ai/bulkhead/worker/internal/tokens"
)

const (
	// maxWithheldEventBytes limits the total size of the events that are withheld before the first output of a
	// stream, and of those withheld at its end, not counting the very last event.
	maxWithheldEventBytes = 64 << 10
	// maxCollectedEventBytes limits the total size of the stream events that are merged into one non-streaming
	// response.
	maxCollectedEventBytes = 8 << 20
)

// errMissingFinalEvent means that the provider ended its stream before the response was complete.
var errMissingFinalEvent = errors.New("the stream ended before its final event")

// sseDataPrefix starts the payload of a server-sent event.
var sseDataPrefix = []byte("data:")

// streamHandler is the responseHandler for a stream of generated text. It forwards events as they arrive, but
// withholds the final events until the request's usage is recorded durably. If the client asked for a
// non-streaming response, it collects the events and merges them at the end.
type streamHandler struct {
	req        *request
	dispatcher *dispatcher
	exchange   *upstreamExchange
	translator provider.Stream
	splitter   sse.Splitter

	// terminalEvents may be the last events of the response. They are withheld until the usage is recorded.
	terminalEvents  []byte
	collectedEvents []byte // events to merge, if the client asked for a non-streaming response
	memoryBytes     int    // bytes taken from the memory pool for large events and collectedEvents

	// hasResponseIDs is true if the provider's response IDs must be replaced by encrypted IDs for the client.
	hasResponseIDs     bool
	responseID         string             // the provider's ID of the response, once an event has named it
	responseIDMappings responseIDMappings // pairs of provider and client response IDs to replace in the events

	outputTokens  int64           // estimate of the output tokens so far
	reportedUsage *bulkhead.Usage // the token counts that the provider reported last, or nil
	usageInvalid  bool            // a token count that the provider reported was implausible

	providerSentEvent bool // the provider has sent an event other than an SSE comment
	responseComplete  bool // the adapter considers the response complete
	interrupted       bool // the transfer ended before the last event, which may have reported more usage
}

func newStreamHandler(x *upstreamExchange) (*streamHandler, error) {
	translator, err := x.target.adapter.Stream(x.req.ctx, &x.target.call)
	if err != nil {
		return nil, err
	}
	return &streamHandler{
		req:                x.req,
		dispatcher:         x.dispatcher,
		exchange:           x,
		translator:         translator,
		hasResponseIDs:     x.req.usesResponsesAPI(),
		responseIDMappings: x.req.storedResponseRef.ids,
	}, nil
}

func (h *streamHandler) write(ctx context.Context, data []byte) error {
	if h.req.isKeyRevoked() {
		return errKeyRevoked // data arrived after the revocation
	}
	if err := h.acquireMemory(ctx, h.splitter.Buffered()+len(data)+len(h.collectedEvents)); err != nil {
		return err
	}
	events, err := h.splitter.Feed(data)
	if err != nil {
		return errEventTooLarge.WithCause(err)
	}
	if len(events) == 0 {
		return nil
	}

	admission := h.dispatcher.admission
	for len(events) > 0 {
		batch := events
		if admission.Bounded() && h.outputTokens+tokens.FromBytes(int64(len(events))) > admission.ReservedOutput() {
			// A token limit or budget may run out within these events, so process them one at a time.
			batch, _ = sse.CutEvent(events)
		}
		if err := h.translate(ctx, batch); err != nil {
			return err
		}
		events = events[len(batch):]
	}

	h.releaseMemory()
	if h.responseComplete {
		return errResponseComplete
	}
	return nil
}

// acquireMemory makes sure that the request holds memory for n bytes of events, unless n is small.
func (h *streamHandler) acquireMemory(ctx context.Context, n int) error {
	if n <= max(h.memoryBytes, unthrottledBytesPerRequest) {
		return nil
	}
	n = max(n, 2*h.memoryBytes)
	if err := h.req.memory.acquire(ctx, int64(n-h.memoryBytes)); err != nil {
		return context.Cause(ctx)
	}
	h.memoryBytes = n
	return nil
}

// releaseMemory returns the memory of large events that have been forwarded.
func (h *streamHandler) releaseMemory() {
	if h.memoryBytes > 0 && h.dispatcher.stream != nil && h.splitter.Buffered() <= unthrottledBytesPerRequest {
		h.memoryBytes = 0
		h.req.memory.shrinkTo(int64(cap(h.req.body.data)))
	}
}

// translate passes complete events to the adapter and forwards the result. Nil events tell the
// adapter that the stream has ended.
func (h *streamHandler) translate(ctx context.Context, events []byte) error {
	delta, err := h.translator.Translate(events)
	if err != nil {
		return adapterError(err)
	}
	if delta.Usage != nil {
		usage := *delta.Usage // the adapter may reuse its value
		h.reportedUsage = &usage
	}
	h.usageInvalid = h.usageInvalid || delta.UsageInvalid
	h.outputTokens = max(h.outputTokens, delta.Output)
	h.responseComplete = delta.Done
	h.exchange.target.reportedTier = delta.Tier

	if err := h.forward(delta.Data, delta.Terminal); err != nil {
		return err
	}
	if delta.Err != nil {
		return &providerError{delta.Err, http.StatusOK}
	}
	if !h.responseComplete && !h.dispatcher.admission.EnsureOutput(ctx, h.outputTokens) {
		return errLimitReached
	}
	return nil
}

// forward sends the translated stream events in data to the client. It withholds those in terminal, which may end
// the response, until the usage is recorded.
func (h *streamHandler) forward(data, terminal []byte) error {
	data, err := h.rewriteForClient(data)
	if err == nil {
		terminal, err = h.rewriteForClient(terminal)
	}
	if err != nil {
		// A policy blocked the output, but the provider did generate it and will charge for it.
		h.providerSentEvent = true
		return err
	}

	if !h.providerSentEvent && !bytes.Contains(data, sseDataPrefix) {
		data = nil // drop leading comments; the clientStream sends its own keep-alives
	}
	if len(data)+len(terminal) > 0 {
		h.providerSentEvent = true
	}
	return h.deliver(h.withholdFinalEvents(data, terminal))
}

// rewriteForClient maps the response IDs in events, restores masked values and logs the text. It
// returns an error if a policy blocks a value.
func (h *streamHandler) rewriteForClient(events []byte) ([]byte, error) {
	if h.hasResponseIDs {
		events = h.mapResponseIDs(events)
	}
	h.req.transcript.AddMasked(events, true)
	events, err := h.req.maskingSession.UnmaskEvents(events)
	if err != nil {
		return nil, err
	}
	h.req.transcript.AddUnmasked(events, true)
	return events, nil
}

// mapResponseIDs returns events with the client's response IDs. The first event that contains a response
// object determines the mappings.
func (h *streamHandler) mapResponseIDs(events []byte) []byte {
	for rest := events; h.responseID == "" && len(rest) > 0; {
		var event []byte
		event, rest = sse.CutEvent(rest)
		if response := rawjson.Find(sse.ParseEvent(event).Data, "response"); response != nil {
			h.responseID, _ = rawjson.String(rawjson.Find(response, "id"))
			h.responseIDMappings = h.req.mapResponseIDs(h.exchange.target, response, h.responseIDMappings)
		}
	}
	return h.responseIDMappings.apply(events)
}

// withholdFinalEvents keeps back terminal, the events that may end the response, and returns the events that can be
// sent to the client now: data, and earlier withheld events that turned out not to be the end.
func (h *streamHandler) withholdFinalEvents(data, terminal []byte) []byte {
	if len(data) > 0 && len(h.terminalEvents) > 0 { // the withheld events were not the end after all
		data = append(h.terminalEvents, data...)
		h.terminalEvents = nil
	}

	h.terminalEvents = append(h.terminalEvents, terminal...)
	if len(h.terminalEvents) > maxWithheldEventBytes && !h.responseComplete {
		last := lastEventOffset(h.terminalEvents)
		data = append(bytes.Clone(data), h.terminalEvents[:last]...)
		h.terminalEvents = bytes.Clone(h.terminalEvents[last:])
	}
	h.exchange.watchdog.streamMayBeComplete = len(h.terminalEvents) > 0
	return data
}

// deliver sends events to the client, or collects them if the client asked for a unary response.
func (h *streamHandler) deliver(events []byte) error {
	if len(events) == 0 {
		return nil
	}
	stream := h.dispatcher.stream
	if stream == nil {
		if len(h.collectedEvents)+len(events) > maxCollectedEventBytes {
			return errResponseTooLarge(maxCollectedEventBytes)
		}
		h.collectedEvents = append(h.collectedEvents, events...)
		return nil
	}

	if h.outputTokens == 0 && stream.bufferEvents(events) {
		return nil
	}
	if err := stream.send(events); err != nil {
		return err
	}
	h.exchange.markResponseStarted()
	h.dispatcher.releaseBody()
	return nil
}

// lastEventOffset returns the start of the last event in a sequence of complete events.
func lastEventOffset(events []byte) int {
	offset := 0
	for {
		event, rest := sse.CutEvent(events[offset:])
		if len(rest) == 0 {
			return offset
		}
		offset += len(event)
	}
}

// abort implements responseHandler and returns the usage so far. responseStarted is always false, because
// the clientStream tracks what the client has received.
func (h *streamHandler) abort() (responseStarted bool, usage *meteredUsage) {
	if h.reportedUsage == nil && !h.providerSentEvent {
		return false, nil
	}
	if h.responseComplete {
		return false, h.usage()
	}

	// The provider may have generated more than it has reported, even after the end of the text.
	if h.reportedUsage != nil && h.reportedUsage.Total() == 0 {
		h.reportedUsage = nil
	}
	usage = h.usage()
	usage.estimated = true
	// A count this far below the estimate was reported before most of the text was generated, so it is outdated.
	if usage.counts.OutputTokens() < h.outputTokens/4 {
		usage.counts.Output = h.dispatcher.capAtReservation(h.outputTokens)
	}
	return false, usage
}

// usage returns the usage of the stream so far.
func (h *streamHandler) usage() *meteredUsage {
	usage := h.dispatcher.meterUsage(h.exchange.target, h.reportedUsage, h.usageInvalid, func() int64 { return h.outputTokens })
	usage.estimated = usage.estimated || h.interrupted
	return usage
}

func (h *streamHandler) finish(ctx context.Context, transferErr error) error {
	if err := h.drain(ctx, transferErr); err != nil {
		return err
	}
	stream := h.dispatcher.stream
	if stream == nil {
		return h.finishUnary()
	}

	usage := h.usage()
	if h.responseID != "" {
		h.req.caller.tokenEstimator.ObserveConversation(h.responseID, usage.counts.Total())
	}
	if _, err := h.dispatcher.settleSuccess(h.exchange.target, stream.timeToFirstEvent(), usage, h.terminalEvents); err != nil {
		return err
	}
	_ = stream.send(h.terminalEvents) // the usage is already recorded durably, so a disconnect no longer matters
	return nil
}

// drain processes the end of the transfer. It returns an error unless the response is complete.
func (h *streamHandler) drain(ctx context.Context, transferErr error) error {
	if !h.responseComplete && transferErr == nil {
		if unterminated := h.splitter.Flush(); unterminated != nil {
			if err := h.translate(ctx, unterminated); err != nil {
				return err
			}
		}
	}
	if h.responseComplete {
		return nil
	}

	h.interrupted = transferErr != nil
	if err := h.translate(ctx, nil); err != nil {
		return cmp.Or(transferErr, err)
	}
	if !h.responseComplete {
		return cmp.Or(transferErr, errMissingFinalEvent)
	}
	return nil
}

// finishUnary merges the collected events into a unary response and sends it.
func (h *streamHandler) finishUnary() error {
	body, err := convert.FromStream(h.req.in.Endpoint, append(h.collectedEvents, h.terminalEvents...))
	if err != nil {
		return errInvalidResponse.WithCause(err)
	}
	t := h.exchange.target
	settlement, err := h.dispatcher.settleSuccess(t, time.Since(h.req.arrival), h.usage(), body)
	if err != nil {
		return err
	}
	h.dispatcher.writeUnary(t, "", body, settlement)
	return nil
}
