package call

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/internal/convert"
)

// stream is the sink of an event stream. It sends events to the client as they arrive,
// but holds back the events that complete the response until the entry is settled. For
// a client that asked for a plain answer it collects them.
type stream struct {
	*attempts
	target *target
	watch  *watchdog
	tr     provider.Stream
	events sse.Splitter

	output    int64 // estimate of output tokens delivered
	heard     bool  // the provider has begun to answer
	usage     *bulkhead.Usage
	suspect   bool // a part of the reported usage is not believable
	terminal  []byte
	done      bool
	cut       bool   // the transfer broke off before the provider's last event, which may have reported more usage
	collected []byte // for a client without reply: all events
	held      int    // bytes of memory taken for long events
	names     names  // of responses, for the client
	id        string // of the response, the provider's; "" = it names none yet
}

const (
	maxHeld      = 64 << 10 // bytes of events that a stream holds back, before its first text and behind its last, beside the last event
	maxCollected = 8 << 20  // bytes of events that become a plain answer
)

func newStream(in *incoming) (*stream, error) {
	tr, err := in.target.adapter.Stream(in.ctx, &in.target.call)
	if err != nil {
		return nil, err
	}
	return &stream{attempts: in.attempts, target: in.target, watch: in.watch, tr: tr, names: slices.Clip(in.names)}, nil
}

func (s *stream) data(ctx context.Context, b []byte) error {
	if s.gone() == errKeyRevoked {
		return errKeyRevoked // b arrived after the key was revoked
	}
	if err := s.room(ctx, s.events.Buffered()+len(b)+len(s.collected)); err != nil {
		return err
	}
	whole, err := s.events.Feed(b)
	if err != nil {
		return bulkhead.NewError(bulkhead.CodeEventTooLarge, "The provider sent an event that is too large.").WithCause(err)
	}
	if len(whole) == 0 {
		return nil
	}
	for len(whole) > 0 {
		next := whole
		if s.entry.Bounded() && s.output+bytesToTokens(len(whole)) > s.entry.ReservedOutput() {
			next, _ = sse.CutEvent(whole) // the limit may be reached inside whole
		}
		if err := s.translate(ctx, next); err != nil {
			return err
		}
		whole = whole[len(next):]
	}
	if s.held > 0 && s.reply != nil && s.events.Buffered() <= little {
		s.held = 0
		s.memory.keep(int64(cap(s.body)))
	}
	if s.done {
		return errComplete
	}
	return nil
}

// room takes memory for n bytes of events, if they are more than usual.
func (s *stream) room(ctx context.Context, n int) error {
	if n <= max(s.held, little) {
		return nil
	}
	n = max(n, 2*s.held)
	if err := s.memory.take(ctx, int64(n-s.held)); err != nil {
		return context.Cause(ctx)
	}
	s.held = n
	return nil
}

// translate passes events to the adapter, and what they became to the client.
func (s *stream) translate(ctx context.Context, events []byte) error {
	d, err := s.tr.Translate(events)
	if err != nil {
		return adapterError(err)
	}
	if d.Usage != nil {
		u := *d.Usage
		s.usage = &u
	}
	s.suspect, s.target.tier = s.suspect || d.UsageInvalid, d.Tier
	s.output = max(s.output, d.Output)
	s.done = d.Done
	if err := s.pass(d.Data, d.Terminal); err != nil {
		return err
	}
	if d.Err != nil {
		return &providerError{d.Err, http.StatusOK}
	}
	if !s.done && !s.entry.EnsureOutput(ctx, s.output) {
		return errLimitReached
	}
	return nil
}

// pass sends data to the client and holds terminal back.
func (s *stream) pass(data, terminal []byte) error {
	if s.responses {
		data, terminal = s.own(data), s.own(terminal)
	}
	s.hear(data, true, false)
	s.hear(terminal, true, false)
	var err error
	if data, err = s.masks.UnmaskEvents(data); err == nil {
		terminal, err = s.masks.UnmaskEvents(terminal)
	}
	if err != nil {
		s.heard = true // a policy blocks what has come
		return err
	}
	s.hear(data, true, true)
	s.hear(terminal, true, true)
	if !s.heard && !bytes.Contains(data, dataField) {
		data = nil // comments are no answer; the client gets those of reply
	}
	s.heard = s.heard || len(data)+len(terminal) > 0
	if len(data) > 0 && len(s.terminal) > 0 { // the answer goes on
		data = append(s.terminal, data...)
		s.terminal = nil
	}
	if s.terminal = append(s.terminal, terminal...); len(s.terminal) > maxHeld && !s.done {
		last := lastEvent(s.terminal)
		data = append(bytes.Clone(data), s.terminal[:last]...)
		s.terminal = bytes.Clone(s.terminal[last:])
	}
	s.watch.ending = len(s.terminal) > 0
	switch {
	case len(data) == 0:
		return nil
	case s.reply == nil:
		if len(s.collected)+len(data) > maxCollected {
			return errAnswerTooLarge
		}
		s.collected = append(s.collected, data...)
		return nil
	case s.output == 0 && s.reply.hold(data):
		return nil
	}
	if err := s.reply.send(data); err != nil {
		return err
	}
	s.until = s.due(true)
	s.unload()
	return nil
}

// own returns whole events with the client's ids of responses. The first event that holds a
// response names it.
func (s *stream) own(events []byte) []byte {
	for rest := events; s.id == "" && len(rest) > 0; {
		var event []byte
		event, rest = sse.CutEvent(rest)
		if response := rawjson.Find(sse.ParseEvent(event).Data, "response"); response != nil {
			s.id, _ = rawjson.String(rawjson.Find(response, "id"))
			s.names.own(s.attempts, s.target, response)
		}
	}
	return s.names.in(events)
}

var dataField = []byte("data:")

// lastEvent returns where the last event of p begins, which holds whole events.
func lastEvent(p []byte) int {
	for at := 0; ; {
		event, rest := sse.CutEvent(p[at:])
		if len(rest) == 0 {
			return at
		}
		at += len(event)
	}
}

// errLimitReached ends a stream whose output exceeds its reservation, when the limits
// leave nothing to extend the reservation.
var errLimitReached = bulkhead.NewError(bulkhead.CodeLimitReached, "The stream was terminated because a limit was reached.")

func (s *stream) end() (bool, *metered) {
	if s.usage == nil && !s.heard {
		return false, nil
	}
	if s.done {
		return false, s.used()
	}
	// The provider may have generated more than it has reported so far, behind the end of the text too.
	if s.usage != nil && s.usage.Total() == 0 {
		s.usage = nil
	}
	used := s.used()
	used.estimated = true
	if n := s.output; used.OutputTokens() < n/4 { // the report was made before the text
		used.Output = s.covered(n)
	}
	return false, used
}

// used returns what the stream has cost so far.
func (s *stream) used() *metered {
	m := s.meter(s.target, s.usage, s.suspect, func() int64 { return s.output })
	m.estimated = m.estimated || s.cut
	return m
}

func (s *stream) finish(ctx context.Context, broke error) error {
	if !s.done && broke == nil {
		if last := s.events.Flush(); last != nil {
			if err := s.translate(ctx, last); err != nil {
				return err
			}
		}
	}
	if !s.done {
		s.cut = broke != nil
		if err := s.translate(ctx, nil); err != nil {
			return cmp.Or(broke, err)
		}
	}
	if !s.done {
		return cmp.Or(broke, error(bulkhead.NewError(bulkhead.CodeUpstreamInterrupted, "The provider's stream broke off.")))
	}
	if s.reply == nil {
		return s.finishPlain()
	}
	used := s.used()
	if s.id != "" {
		s.h.learned.answered(s.id, used.Total())
	}
	if _, err := s.served(s.target, s.reply.first, used, s.terminal); err != nil {
		return err
	}
	// The receipt is durable, so a write error (the client has disconnected) is ignored.
	_ = s.reply.send(s.terminal)
	return nil
}

// finishPlain sends the collected events as a plain answer.
func (s *stream) finishPlain() error {
	body, err := convert.FromStream(s.endpoint, append(s.collected, s.terminal...))
	if err != nil {
		return bulkhead.NewError(bulkhead.CodeUpstreamInvalidResponse, "The provider's response is not valid.").WithCause(err)
	}
	line, err := s.served(s.target, time.Since(s.start), s.used(), body)
	if err != nil {
		return err
	}
	s.write(s.target, "", body, line)
	return nil
}
