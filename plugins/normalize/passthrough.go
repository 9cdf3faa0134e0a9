package normalize

import (
	"bytes"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// Passthrough forwards a response of OpenAI's Responses API or Anthropic's Messages API unchanged,
// and extracts its usage, its failure and its end on the way. It implements provider.Stream.
type Passthrough struct {
	usageReports      UsageReports
	estimator         provider.OutputEstimator
	generationStopped bool // the model has stopped; further events are held back until usage is recorded
	sawFinalEvent     bool // the final event has arrived
}

// lifecycleEvents is a read-only table of the event types that report an end or a failure instead
// of generated content. Only a final event completes a response.
var lifecycleEvents = map[string]struct{ fails, final bool }{
	"error":               {fails: true},
	"response.failed":     {fails: true},
	"response.completed":  {final: true},
	"response.incomplete": {final: true},
	"message_delta":       {},
	"message_stop":        {final: true},
}

// messageStop is the last event of a Messages stream. It is added if the provider omits it.
const messageStop = "event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n"

// NewPassthrough returns a Passthrough for the response to c.
func NewPassthrough(c *provider.Call) *Passthrough {
	return &Passthrough{
		usageReports: UsageReports{Endpoint: c.Endpoint, HourCache: bytes.Contains(c.Body, []byte(`"1h"`))},
		estimator:    provider.NewOutputEstimator(c),
	}
}

// Close implements provider.Stream.
func (*Passthrough) Close() {}

// Translate implements provider.Stream. It modifies batch in place to remove events without data.
func (s *Passthrough) Translate(batch []byte) (d provider.Delta, err error) {
	at, terminal := 0, 0
	for at < len(batch) && !s.sawFinalEvent {
		event, rest := sse.CutEvent(batch[at:])
		e := sse.ParseEvent(event)
		if !e.HasData && e.HasFields { // an event without data aborts the Node and Python SDKs
			batch = append(batch[:at], rest...)
			continue
		}
		if e.HasData {
			if d.Err = s.inspectEvent(e.Data); d.Err != nil {
				break
			}
		}
		at += len(event)
		if !s.generationStopped {
			terminal = at
		}
	}

	d.Data, d.Terminal = batch[:terminal:terminal], batch[terminal:at:at]
	if len(batch) == 0 && s.generationStopped && !s.sawFinalEvent {
		s.sawFinalEvent, d.Terminal = true, []byte(messageStop)
	}
	d.Usage, d.UsageInvalid = s.usageReports.Usage()
	d.Tier = s.usageReports.Tier()
	d.Output, d.Done = s.estimator.Output(), s.sawFinalEvent
	return d, nil
}

// Response extracts the usage or failure from a non-streaming response body.
func (s *Passthrough) Response(body []byte) *provider.Response {
	a := &provider.Response{Err: s.inspectEvent(body)}
	a.Usage, a.UsageInvalid = s.usageReports.Usage()
	a.Tier = s.usageReports.Tier()
	return a
}

// inspectEvent processes the data of one event, or a response body, and returns the failure in it, if any.
func (s *Passthrough) inspectEvent(data []byte) *provider.Failure {
	var kind string
	var response, delta, errorObject []byte
	err := rawjson.EachMember(data, func(key []byte, start, end int) bool {
		switch value := data[start:end]; string(key) {
		case "type":
			kind, _ = rawjson.String(value)
		case "response":
			response = value
		case "delta":
			delta = value
		case "error":
			errorObject = value
		default:
			s.usageReports.Add(key, value)
		}
		return true
	})
	if err != nil {
		return MarkUncharged(InvalidResponse(), s.estimator.Bytes(), &s.usageReports)
	}

	event, isLifecycle := lifecycleEvents[kind]
	if isLifecycle {
		s.usageReports.Add([]byte("usage"), rawjson.Find(response, "usage"))
		s.usageReports.Add([]byte("service_tier"), rawjson.Find(response, "service_tier"))
	}
	switch {
	case event.fails && response != nil:
		errorObject = rawjson.Find(response, "error")
	case event.fails && errorObject == nil:
		errorObject = data
	}
	if event.fails || len(errorObject) > len("null") {
		return MarkUncharged(ParseInlineFailure(errorObject), s.estimator.Bytes(), &s.usageReports)
	}

	text := rawjson.TextBytes(delta, "type", "signature", "citation")
	if !isLifecycle {
		s.estimator.Add(text)
	}
	if isLifecycle {
		s.generationStopped = true
	} else if text > 0 {
		s.generationStopped = false // content arrived after the stop reason
	}
	s.sawFinalEvent = event.final
	return nil
}
