package normalize

import (
	"bytes"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// Relay passes an answer of OpenAI's Responses or Anthropic's Messages on, byte for byte, and
// reads what it says of usage, failures and its end. It implements provider.Stream.
type Relay struct {
	reports Reports
	meter   provider.Meter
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

// NewRelay returns the relay for one answer.
func NewRelay(c *provider.Call) *Relay {
	return &Relay{reports: Reports{Endpoint: c.Endpoint, Hour: bytes.Contains(c.Body, []byte(`"1h"`))}, meter: provider.NewMeter(c)}
}

// Close implements provider.Stream.
func (*Relay) Close() {}

// Translate implements provider.Stream. It changes batch where it leaves events out.
func (s *Relay) Translate(batch []byte) (d provider.Delta, err error) {
	at, terminal := 0, 0
	for at < len(batch) && !s.done {
		event, rest := provider.CutEvent(batch[at:])
		e := provider.ParseEvent(event)
		if !e.HasData && e.Fields { // a bare "event:" ends the streams of Node's and Python's clients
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
	d.Usage, d.Suspect = s.reports.Usage()
	d.Tier = s.reports.Tier()
	d.Output, d.Done = s.meter.Output(), s.done
	return d, nil
}

// Answer reads a plain answer.
func (s *Relay) Answer(body []byte) *provider.Answer {
	a := &provider.Answer{Err: s.read(body)}
	a.Usage, a.Suspect = s.reports.Usage()
	a.Tier = s.reports.Tier()
	return a
}

// read takes the data of an event, or a plain answer. It returns the failure that it reports.
func (s *Relay) read(data []byte) *provider.Failure {
	var kind string
	var response, delta, fault []byte
	err := provider.EachMember(data, func(key []byte, start, end int) bool {
		switch value := data[start:end]; string(key) {
		case "type":
			kind, _ = provider.String(value)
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
		return Uncharged(Invalid(), s.meter.Bytes(), &s.reports)
	}
	means, special := ends[kind]
	if special {
		s.reports.Add([]byte("usage"), provider.Find(response, "usage"))
		s.reports.Add([]byte("service_tier"), provider.Find(response, "service_tier"))
	}
	switch {
	case means.fails && response != nil:
		fault = provider.Find(response, "error")
	case means.fails && fault == nil:
		fault = data
	}
	if means.fails || len(fault) > len("null") {
		return Uncharged(FailureIn(fault), s.meter.Bytes(), &s.reports)
	}
	text := provider.TextBytes(delta, "type", "signature", "citation")
	if !special {
		s.meter.Add(text)
	}
	s.stopped, s.done = special || s.stopped && text == 0, means.final
	return nil
}
