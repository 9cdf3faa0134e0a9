package openai

import (
	"bytes"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// chunks translates the streams of chat/completions and completions.
//
// The answer is complete with [DONE], or when the stream ends after every choice
// had a finish_reason. The event with the last finish_reason and all that follows
// is terminal. If text follows all the same, the finish_reasons of this stream say
// nothing about its end, and only [DONE] is terminal.
type chunks struct {
	call     *provider.Call
	meter    provider.OutputEstimator
	want     int      // choices that the request asks for
	choices  []choice // that have begun
	head     []byte   // members of the first chunk that every chunk repeats, such as its id
	reports  normalize.UsageReports
	early    bool // text followed the last finish_reason
	terminal bool
	done     bool
	data     out
	tail     out
}

// choice is what is known of one choice of a stream.
type choice struct {
	index    int64
	finished bool               // it has a finish_reason, and no text came after it
	tools    bool               // it calls tools
	calls    map[int64]numbered // by the provider's index
	next     int64              // index that no call has yet
}

// numbered is a call of a tool and the index that the client gets.
type numbered struct {
	id    string
	index int64
}

func newChunks(c *provider.Call) *chunks {
	n, meter := choices(c), provider.NewOutputEstimator(c)
	meter.MaxTokens *= int64(n)
	return &chunks{call: c, want: n, meter: meter, reports: normalize.UsageReports{Endpoint: c.Endpoint}}
}

// Close implements provider.Stream.
func (*chunks) Close() {}

// Translate implements provider.Stream.
func (s *chunks) Translate(events []byte) (provider.Delta, error) {
	s.data.reset(events)
	s.tail.reset(events)
	var fail *provider.Failure
	for at := 0; at < len(events) && !s.done && fail == nil; {
		event, _ := sse.CutEvent(events[at:])
		fail = s.event(event, at)
		at += len(event)
	}
	if len(events) == 0 && !s.done && s.finished() >= s.want {
		s.done = true
		s.tail.put([]byte(endMarker))
	}
	usage, suspect := s.reports.Usage()
	return provider.Delta{
		Data: s.data.bytes(), Terminal: s.tail.bytes(), Usage: usage, UsageInvalid: suspect, Tier: s.reports.Tier(),
		Output: s.meter.Output(), Done: s.done, Err: fail,
	}, nil
}

const endMarker = "data: [DONE]\n\n"

func (s *chunks) event(raw []byte, at int) *provider.Failure {
	e := sse.ParseEvent(raw)
	switch {
	case !e.HasData:
		if !e.HasFields { // comments and blank lines are harmless, a bare "event:" ends Node's and Python's streams
			s.keep(at, at+len(raw))
		}
		return nil
	case e.IsDone():
		if len(s.choices) == 0 {
			if f := emptyAnswer(&s.reports); f != nil {
				return f
			}
		}
		s.terminal, s.done = true, true
		s.finish()
		s.put(endMarker)
		return nil
	}
	c, err := s.parse(e.Data)
	if err != nil {
		return normalize.MarkUncharged(normalize.InvalidResponse(), s.meter.Bytes(), &s.reports)
	}
	s.account(&c)
	if !isBlank(c.fault) || string(e.Name) == "error" || c.fault != nil && c.choices < 0 && rawjson.IsNull(c.usage) {
		if isBlank(c.fault) {
			c.fault = e.Data
		}
		return normalize.MarkUncharged(normalize.ParseInlineFailure(c.fault), s.meter.Bytes(), &s.reports)
	}
	if c.choices <= 0 && !rawjson.IsNull(c.usage) && !s.call.IncludeUsage {
		return nil // the usage that only the gateway asked for
	}
	if len(c.edits) == 0 && c.fault == nil && len(raw) == len("data: \n\n")+len(e.Data) { // else it has other fields or line ends
		s.keep(at, at+len(raw))
		return nil
	}
	data := rawjson.Splice(e.Data, c.edits)
	if c.fault != nil {
		data = rawjson.RemoveMember(data, "error") // openai-go ends a stream on it
	}
	s.put("data: " + string(bytes.ReplaceAll(data, []byte("\n"), nil)) + "\n\n")
	return nil
}

func (s *chunks) account(c *chunk) {
	s.meter.Add(c.text)
	if s.terminal && c.text > 0 {
		s.early, s.terminal = true, false
		if held := s.tail.bytes(); held != nil {
			s.data.put(held)
			s.tail.reset(s.tail.src)
		}
	}
	s.terminal = s.terminal || !s.early && s.finished() >= s.want
}

// finished returns the number of choices that have their finish_reason.
func (s *chunks) finished() (n int) {
	for i := range s.choices {
		if s.choices[i].finished {
			n++
		}
	}
	return n
}

// finish adds the finish_reasons that the provider left out. SDKs take an answer
// without one for broken.
func (s *chunks) finish() {
	for _, c := range s.choices {
		if c.finished {
			continue
		}
		reason, content := "stop", `"delta":{}`
		if c.tools {
			reason = "tool_calls"
		}
		if s.call.Endpoint == bulkhead.Completions {
			content = `"text":""`
		}
		s.put("data: {" + string(s.head) + `"choices":[{"index":` + strconv.FormatInt(c.index, 10) + `,` + content + `,"finish_reason":"` + reason + `"}]}` + "\n\n")
	}
}

func (s *chunks) keep(start, end int) {
	if s.terminal {
		s.tail.keep(start, end)
	} else {
		s.data.keep(start, end)
	}
}

func (s *chunks) put(event string) {
	if s.terminal {
		s.tail.put([]byte(event))
	} else {
		s.data.put([]byte(event))
	}
}

// chunk is what the adapter needs of one event's data.
type chunk struct {
	choices int   // elements of choices; -1 = no such member
	text    int64 // bytes of generated text
	usage   []byte
	fault   []byte         // of the whole or of a choice; nil = no member "error"
	edits   []rawjson.Edit // of the data, for clients that need what is missing
}

func (s *chunks) parse(data []byte) (c chunk, err error) {
	c.choices = -1
	var list span
	var bad error
	err = rawjson.EachMember(data, func(key []byte, start, end int) bool {
		s.reports.Add(key, data[start:end])
		switch string(key) {
		case "choices":
			list = span{start, end}
			bad = s.parseChoices(&c, data, data[start:end])
		case "usage":
			c.usage = data[start:end]
		case "error":
			if isBlank(c.fault) {
				c.fault = data[start:end]
			}
		}
		return bad == nil
	})
	if err == nil {
		err = bad
	}
	switch {
	case err != nil:
	case c.choices < 0 && list.end > 0:
		c.edits = append(c.edits, rawjson.Edit{Start: list.start, End: list.end, Text: "[]"})
	case c.choices < 0:
		c.edits = append(c.edits, rawjson.InsertMember(data, "choices", "[]"))
	case c.choices > 0 && s.head == nil:
		s.head = repeated(data)
	}
	return c, err
}

func (s *chunks) parseChoices(c *chunk, data, raw []byte) error {
	if rawjson.IsNull(raw) {
		return nil
	}
	c.choices = 0
	var bad error
	err := rawjson.EachElement(raw, func(choice []byte) bool {
		c.choices++
		bad = s.parseChoice(c, cap(data)-cap(choice), choice)
		return bad == nil
	})
	if err != nil {
		return err
	}
	return bad
}

// parseChoice reads a choice that starts at the given place of the event's data.
func (s *chunks) parseChoice(c *chunk, at int, raw []byte) error {
	var index, finish []byte
	var delta, reason span
	var text int64
	var tools bool
	err := rawjson.EachMember(raw, func(key []byte, start, end int) bool {
		value := raw[start:end]
		s.reports.Add(key, value)
		switch string(key) {
		case "index":
			index = value
		case "delta":
			delta = span{start, end}
			text += rawjson.TextBytes(value, "role", "id", "type")
			tools = bytes.Contains(value, toolCalls) && !isBlank(rawjson.Find(value, "tool_calls"))
		case "text":
			text += rawjson.TextBytes(value)
		case "finish_reason":
			finish, reason = value, span{start, end}
		case "error":
			if !isBlank(value) {
				c.fault = value
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	c.text += text
	state, begins := s.choice(index)
	switch {
	case !isBlank(finish):
		state.finished = true
	case text > 0:
		state.finished = false
	}
	if finish != nil && !rawjson.IsNull(finish) && isBlank(finish) {
		c.edits = append(c.edits, rawjson.Edit{Start: at + reason.start, End: at + reason.end, Text: "null"})
	}
	if s.call.Endpoint == bulkhead.ChatCompletions {
		if state.tools = state.tools || tools; tools {
			state.number(c, at+delta.start, delta.in(raw))
		}
		c.repair(at, raw, delta, begins)
	}
	return nil
}

// choice returns the state of the choice with a raw index, and whether it begins now.
// Those that nobody asked for share one state.
func (s *chunks) choice(index []byte) (c *choice, begins bool) {
	n, _ := rawjson.TokenCount(index) // without an index it is the first
	for i := range s.choices {
		if s.choices[i].index == n {
			return &s.choices[i], false
		}
	}
	if len(s.choices) > s.want {
		return &s.choices[s.want], false
	}
	s.choices = append(s.choices, choice{index: n})
	return &s.choices[len(s.choices)-1], true
}

var toolCalls = []byte(`"tool_calls"`)

// repair gives a choice of a chat the delta that clients read without asking, and
// the first delta the role, without which SDKs refuse the answer.
func (c *chunk) repair(at int, raw []byte, delta span, begins bool) {
	value := delta.in(raw)
	missing, role := rawjson.IsNull(value), `"role":"assistant"`
	if !begins {
		role = ""
	}
	switch {
	case missing && delta.end > 0:
		c.edits = append(c.edits, rawjson.Edit{Start: at + delta.start, End: at + delta.end, Text: "{" + role + "}"})
	case missing:
		e := rawjson.InsertMember(raw, "delta", "{"+role+"}")
		c.edits = append(c.edits, rawjson.Edit{Start: at + e.Start, End: at + e.End, Text: e.Text})
	case begins && value[0] == '{' && rawjson.Find(value, "role") == nil:
		e := rawjson.InsertMember(value, "role", `"assistant"`)
		c.edits = append(c.edits, rawjson.Edit{Start: at + delta.start + e.Start, End: at + delta.start + e.End, Text: e.Text})
	}
}

// maxCalls is how many calls of a choice are told apart, at least.
const maxCalls = 1 << 10

// number gives each call in a delta an index of its own: some servers have one for all, or none.
func (s *choice) number(c *chunk, at int, delta []byte) {
	// The calls are valid: they are part of data that was parsed.
	_ = rawjson.EachElement(rawjson.Find(delta, "tool_calls"), func(call []byte) bool {
		raw, id := rawjson.Find(call, "index"), rawjson.Find(call, "id")
		given, _ := rawjson.TokenCount(raw)
		own, begun := s.calls[given]
		if !begun || !isBlank(id) && string(id) != own.id && !isBlank(rawjson.Find(rawjson.Find(call, "function"), "name")) {
			own = numbered{string(id), max(given, s.next)}
			if s.next = own.index + 1; s.calls == nil || len(s.calls) > maxCalls {
				s.calls = map[int64]numbered{}
			}
			s.calls[given] = own
		}
		e := rawjson.InsertMember(call, "index", strconv.FormatInt(own.index, 10))
		if raw != nil {
			e = rawjson.Edit{Start: cap(call) - cap(raw), End: cap(call) - cap(raw) + len(raw), Text: strconv.FormatInt(own.index, 10)}
		}
		if own.index != given || raw == nil {
			e.Start, e.End = e.Start+at+cap(delta)-cap(call), e.End+at+cap(delta)-cap(call)
			c.edits = append(c.edits, e)
		}
		return true
	})
}

// repeated returns the members of a chunk that its stream's other chunks have too,
// each with a comma behind it.
func repeated(data []byte) []byte {
	out := []byte{}
	// data was parsed before.
	_ = rawjson.EachMember(data, func(key []byte, start, end int) bool {
		switch string(key) {
		case "id", "object", "created", "model":
			out = append(append(out, rawjson.Quote(string(key))...), ':')
			out = append(append(out, data[start:end]...), ',')
		}
		return true
	})
	return out
}

// isBlank reports whether a raw value is absent or says nothing: null, false, 0, "",
// {} or [].
func isBlank(raw []byte) bool {
	switch string(raw) {
	case "", "null", "false", "0", `""`:
		return true
	}
	return (raw[0] == '{' || raw[0] == '[') && len(bytes.TrimSpace(raw[1:])) == 1
}
