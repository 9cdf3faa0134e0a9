package call

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

var keepAliveComment = []byte(": keep-alive\n\n")

// clientStream is the event stream to a client that requested streaming. It spans all attempts,
// because the request can fail over until the client has received an event. A timer sends
// keep-alive comments while the stream is idle, so all methods lock mu.
type clientStream struct {
	req *request

	mu             sync.Mutex // also guards req.out until the stream is closed
	keepAliveTimer *time.Timer
	// errorWriter tracks the events sent so far, so that it can end the stream with an error event that is valid
	// in the client's API.
	errorWriter sse.ErrorWriter
	// heldEvents are the events before the first generated output. They are not sent yet, so that the request can
	// still fail over to another provider.
	heldEvents        []byte
	headerSent        bool
	eventSent         bool
	closed            bool          // the stream is ending, so no more keep-alive comments are sent
	firstEventLatency time.Duration // time from the request's arrival to the first event
}

func newClientStream(req *request) *clientStream {
	s := &clientStream{req: req, errorWriter: sse.ErrorWriter{Format: req.endpointSpec.Format, Request: req.in.Meta.Request}}
	s.mu.Lock() // the timer may fire before it is assigned
	defer s.mu.Unlock()
	s.keepAliveTimer = time.AfterFunc(req.caller.cfg.KeepAlive, s.sendKeepAlive)
	return s
}

// sendKeepAlive sends the held events or, if there are none, a comment. It ignores write errors,
// because a disconnect also cancels the request's context.
func (s *clientStream) sendKeepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	if len(s.heldEvents) > 0 {
		_ = s.sendLocked(nil)
		return
	}
	s.sendHeaderLocked()
	_, _ = s.req.out.writeWithoutRecording(keepAliveComment)
	s.keepAliveTimer.Reset(s.req.caller.cfg.KeepAlive)
}

// sendHeaderLocked sends the response headers if they have not been sent.
func (s *clientStream) sendHeaderLocked() {
	if s.headerSent {
		return
	}
	s.headerSent = true
	s.req.setRateLimitHeaders()

	out := &s.req.out
	out.header["Content-Type"] = []string{contentTypeEventStream}
	out.header["Cache-Control"] = []string{"no-cache"}
	out.header["X-Accel-Buffering"] = []string{"no"}
	out.WriteHeader(http.StatusOK, out.header)
}

// setRouteHeaders names the provider and model of the next attempt in the response headers, unless those
// have already been sent.
func (s *clientStream) setRouteHeaders(t *target, attempts int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.headerSent {
		s.req.setRouteHeaders(t, attempts)
	}
}

// bufferEvents buffers complete stream events instead of sending them to the client; the next send or keep-alive
// delivers them. It returns false, and buffers nothing, if the buffer would exceed maxWithheldEventBytes.
func (s *clientStream) bufferEvents(events []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.heldEvents)+len(events) > maxWithheldEventBytes {
		return false
	}
	s.heldEvents = append(s.heldEvents, events...)
	return true
}

// prependHeldEvents returns the withheld events followed by events, which is what send(events) would write.
func (s *clientStream) prependHeldEvents(events []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Concat(s.heldEvents, events)
}

// discardHeldEvents drops the held events of a failed attempt. It reports whether the client has received
// any event.
func (s *clientStream) discardHeldEvents() (eventSent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heldEvents = nil
	return s.eventSent
}

// send writes the held events and then the given complete events to the client.
func (s *clientStream) send(events []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sendLocked(events)
}

func (s *clientStream) sendLocked(events []byte) error {
	if len(s.heldEvents) > 0 {
		events = append(s.heldEvents, events...)
		s.heldEvents = nil
	}
	s.sendHeaderLocked()
	s.eventSent = true
	if _, err := s.req.out.Write(events); err != nil {
		return errDisconnected
	}

	s.errorWriter.Observe(events)
	if s.firstEventLatency == 0 {
		s.firstEventLatency = time.Since(s.req.arrival)
	}
	s.keepAliveTimer.Reset(s.req.caller.cfg.KeepAlive)
	return nil
}

// close stops the keep-alives; send still works afterwards. It reports whether the response headers
// have been sent.
func (s *clientStream) close() (headerSent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.keepAliveTimer.Stop()
	return s.headerSent
}

// timeToFirstEvent returns the time from the request's arrival to the first event, or 0 if no event
// has been sent.
func (s *clientStream) timeToFirstEvent() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.firstEventLatency
}
