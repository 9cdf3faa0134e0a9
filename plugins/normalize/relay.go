package normalize

import (
	"bytes"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// MessagesRelay passes an answer of OpenAI's Responses or Anthropic's Messages on, byte for byte, and
// reads what it says of usage, failures and its end. It implements provider.Stream.
type MessagesRelay struct {
	reports UsageReports
	meter   provider.OutputEstimator
	stopped bool // the model has: what follows is terminal
	done    bool
}

// ends is a read-only table of the events that say more than what the model generates, by
// their type. Only those that are final complete an answer.
var ends = map[string]struct{ fails, final bool }{
	"error":               {fails: true},
	"response.failed":     {fails: true},
	"response.completed":  {final: true},
	"response.incomplete": {final: true},
	"message_delta":       {},
	"message_stop":        {final: true},
}

const messageStop = "event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n"

// NewMessagesRelay returns the relay for one answer.
func NewMessagesRelay(c *provider.Call) *MessagesRelay {
	return &MessagesRelay{reports: UsageReports{Endpoint: c.Endpoint, HourCache: bytes.Contains(c.Body, []byte(`"1h"`))}, meter: provider.NewOutputEstimator(c)}
}

// Close implements provider.Stream.
func (*MessagesRelay) Close() {}

// Translate implements provider.Stream. It changes batch where it leaves events out.
func (s *MessagesRelay) Translate(batch []byte) (d provider.Delta, err error) {
	at, terminal := 0, 0
	for at < len(batch) && !s.done {
		event, rest := sse.CutEvent(batch[at:])
		e := sse.ParseEvent(event)
		if !e.HasData && e.HasFields { // a bare "event:" ends the streams of Node's and Python's clients
			batch = append(batch[:at], rest...)
			continue
		}
		if e.HasData {
			if d.Err = s.read(e.Data); d.Err != nil {
				break
			}
		}
		if at += len(event); !s.stopped {
			terminal = at
		}
	}
	d.Data, d.Terminal = batch[:terminal:terminal], batch[terminal:at:at]
	if len(batch) == 0 && s.stopped && !s.done {
		s.done, d.Terminal = true, []byte(messageStop)
	}
	d.Usage, d.UsageInvalid = s.reports.Usage()
	d.Tier = s.reports.Tier()
	d.Output, d.Done = s.meter.Output(), s.done
	return d, nil
}

// Answer reads a plain answer.
func (s *MessagesRelay) Answer(body []byte) *provider.Response {
	a := &provider.Response{Err: s.read(body)}
	a.Usage, a.UsageInvalid = s.reports.Usage()
	a.Tier = s.reports.Tier()
	return a
}

// read takes the data of an event, or a plain answer. It returns the failure that it reports.
func (s *MessagesRelay) read(data []byte) *provider.Failure {
	var kind string
	var response, delta, fault []byte
	err := rawjson.EachMember(data, func(key []byte, start, end int) bool {
		switch value := data[start:end]; string(key) {
		case "type":
			kind, _ = rawjson.String(value)
		case "response":
			response = value
		case "delta":
			delta = value
		case "error":
			fault = value
		default:
			s.reports.Add(key, value)
		}
		return true
	})
	if err != nil {
		return MarkUncharged(InvalidResponse(), s.meter.Bytes(), &s.reports)
	}
	means, special := ends[kind]
	if special {
		s.reports.Add([]byte("usage"), rawjson.Find(response, "usage"))
		s.reports.Add([]byte("service_tier"), rawjson.Find(response, "service_tier"))
	}
	switch {
	case means.fails && response != nil:
		fault = rawjson.Find(response, "error")
	case means.fails && fault == nil:
		fault = data
	}
	if means.fails || len(fault) > len("null") {
		return MarkUncharged(ParseInlineFailure(fault), s.meter.Bytes(), &s.reports)
	}
	text := rawjson.TextBytes(delta, "type", "signature", "citation")
	if !special {
		s.meter.Add(text)
	}
	s.stopped, s.done = special || s.stopped && text == 0, means.final
	return nil
}
