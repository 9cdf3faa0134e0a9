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

// chunkStream forwards a stream of the Chat Completions or Completions API, and repairs the defects
// that make SDKs fail. It implements provider.Stream.
//
// The response is complete at [DONE], or if the stream ends after every choice had a
// finish_reason. The event with the last finish_reason and all later events are terminal, that is, held
// back from the client until the usage is recorded. If text follows nevertheless, this provider's finish
// reasons do not mark the end, and only [DONE] is terminal.
type chunkStream struct {
	call                       *provider.Call
	estimator                  provider.OutputEstimator
	requestedChoices           int           // number of choices that the request asks for
	choices                    []choiceState // choices that have appeared so far
	fieldsRepeatedInEveryChunk []byte        // JSON fields of the first chunk that every chunk repeats, such as its ID
	usageReports               normalize.UsageReports
	sawTextAfterFinish         bool        // text followed the last finish_reason
	holdingFinalEvents         bool        // the response is ending, so further events wait in heldFinalEvents
	done                       bool        // the response is complete
	eventsToSendNow            eventBuffer // events to send to the client at once (Delta.Data)
	heldFinalEvents            eventBuffer // closing events, held until usage is recorded (Delta.Terminal)
}

// choiceState tracks one choice of a stream.
type choiceState struct {
	index         int64
	finished      bool                      // a finish_reason has arrived and no text has followed it
	hasToolCalls  bool                      // the choice contains a tool call
	callsByIndex  map[int64]indexedToolCall // tool calls by the index that the provider gave them
	nextCallIndex int64                     // lowest index above those of all tool calls so far
}

// indexedToolCall holds the ID of a tool call and the index under which the client receives it.
type indexedToolCall struct {
	id    string
	index int64
}

// newChunkStream returns the stream for the response to c.
func newChunkStream(c *provider.Call) *chunkStream {
	n, meter := countChoices(c), provider.NewOutputEstimator(c)
	meter.MaxTokens *= int64(n)
	return &chunkStream{call: c, requestedChoices: n, estimator: meter, usageReports: normalize.UsageReports{Endpoint: c.Endpoint}}
}

// Close implements provider.Stream.
func (*chunkStream) Close() {}

// Translate implements provider.Stream.
func (s *chunkStream) Translate(events []byte) (provider.Delta, error) {
	s.eventsToSendNow.reset(events)
	s.heldFinalEvents.reset(events)
	var fail *provider.Failure
	for at := 0; at < len(events) && !s.done && fail == nil; {
		event, _ := sse.CutEvent(events[at:])
		fail = s.handleEvent(event, at)
		at += len(event)
	}
	if len(events) == 0 && !s.done && s.countFinishedChoices() >= s.requestedChoices {
		s.done = true
		s.heldFinalEvents.appendCopy([]byte(doneEvent))
	}
	usage, usageInvalid := s.usageReports.Usage()
	return provider.Delta{
		Data:         s.eventsToSendNow.bytes(),
		Terminal:     s.heldFinalEvents.bytes(),
		Usage:        usage,
		UsageInvalid: usageInvalid,
		Tier:         s.usageReports.Tier(),
		Output:       s.estimator.Output(),
		Done:         s.done,
		Err:          fail,
	}, nil
}

// doneEvent is the last event of a stream.
const doneEvent = "data: [DONE]\n\n"

// handleEvent forwards, repairs or drops the event raw, which starts at offset at of the current
// batch. It returns the failure that the event reports, if any.
func (s *chunkStream) handleEvent(raw []byte, at int) *provider.Failure {
	e := sse.ParseEvent(raw)
	switch {
	case !e.HasData:
		// Comments are harmless, but an event without data aborts the Node and Python SDKs.
		if !e.HasFields {
			s.forwardUnchanged(at, at+len(raw))
		}
		return nil
	case e.IsDone():
		return s.handleDone()
	}

	c, err := s.parseChunk(e.Data)
	if err != nil {
		return normalize.MarkUncharged(normalize.InvalidResponse(), s.estimator.Bytes(), &s.usageReports)
	}
	s.trackTextAndResponseEnd(&c)

	onlyBlankError := c.errorValue != nil && c.numChoices < 0 && rawjson.IsNull(c.usage)
	if !isBlank(c.errorValue) || string(e.Name) == "error" || onlyBlankError {
		if isBlank(c.errorValue) {
			c.errorValue = e.Data
		}
		return normalize.MarkUncharged(normalize.ParseInlineFailure(c.errorValue), s.estimator.Bytes(), &s.usageReports)
	}
	if c.numChoices <= 0 && !rawjson.IsNull(c.usage) && !s.call.IncludeUsage {
		return nil // the gateway asked for this usage chunk, but the client did not
	}

	isSingleDataLine := len(raw) == len("data: \n\n")+len(e.Data)
	if len(c.jsonRepairs) == 0 && c.errorValue == nil && isSingleDataLine {
		s.forwardUnchanged(at, at+len(raw))
		return nil
	}
	data := rawjson.Splice(e.Data, c.jsonRepairs)
	if c.errorValue != nil {
		data = rawjson.RemoveMember(data, "error") // openai-go aborts even on a blank error
	}
	s.send("data: " + string(bytes.ReplaceAll(data, []byte("\n"), nil)) + "\n\n")
	return nil
}

// handleDone completes the response at the [DONE] event. It returns a failure if the response is empty.
func (s *chunkStream) handleDone() *provider.Failure {
	if len(s.choices) == 0 {
		if f := emptyResponseFailure(&s.usageReports); f != nil {
			return f
		}
	}
	s.holdingFinalEvents, s.done = true, true
	s.addMissingFinishReasons()
	s.send(doneEvent)
	return nil
}

// trackTextAndResponseEnd adds the text of c to the output token estimate. It also decides whether c and the
// following events end the response, in which case they are held back until the usage is recorded. If
// more text follows such held events, it releases them.
func (s *chunkStream) trackTextAndResponseEnd(c *chunk) {
	s.estimator.Add(c.textBytes)
	if s.holdingFinalEvents && c.textBytes > 0 {
		s.sawTextAfterFinish, s.holdingFinalEvents = true, false
		if held := s.heldFinalEvents.bytes(); held != nil {
			s.eventsToSendNow.appendCopy(held)
			s.heldFinalEvents.reset(s.heldFinalEvents.batch)
		}
	}
	if !s.holdingFinalEvents && !s.sawTextAfterFinish {
		s.holdingFinalEvents = s.countFinishedChoices() >= s.requestedChoices
	}
}

// countFinishedChoices returns the number of choices that have a finish_reason.
func (s *chunkStream) countFinishedChoices() (n int) {
	for i := range s.choices {
		if s.choices[i].finished {
			n++
		}
	}
	return n
}

// addMissingFinishReasons sends a finish_reason for each choice that has none, because SDKs treat
// such a response as truncated.
func (s *chunkStream) addMissingFinishReasons() {
	for _, c := range s.choices {
		if c.finished {
			continue
		}
		reason, content := "stop", `"delta":{}`
		if c.hasToolCalls {
			reason = "tool_calls"
		}
		if s.call.Endpoint == bulkhead.Completions {
			content = `"text":""`
		}
		index := strconv.FormatInt(c.index, 10)
		s.send("data: {" + string(s.fieldsRepeatedInEveryChunk) + `"choices":[{"index":` + index + `,` + content + `,"finish_reason":"` +
			reason + `"}]}` + "\n\n")
	}
}

// forwardUnchanged sends the bytes start..end of the current batch to the client.
func (s *chunkStream) forwardUnchanged(start, end int) {
	if s.holdingFinalEvents {
		s.heldFinalEvents.appendRange(start, end)
	} else {
		s.eventsToSendNow.appendRange(start, end)
	}
}

// send sends a new or repaired event to the client.
func (s *chunkStream) send(event string) {
	if s.holdingFinalEvents {
		s.heldFinalEvents.appendCopy([]byte(event))
	} else {
		s.eventsToSendNow.appendCopy([]byte(event))
	}
}

// chunk holds the parts of one event's data that the adapter needs.
type chunk struct {
	numChoices  int            // length of the "choices" array; -1 if it is missing or null
	textBytes   int64          // bytes of generated text
	usage       []byte         // raw "usage" value
	errorValue  []byte         // raw "error" value of the chunk or of a choice; nil if there is none
	jsonRepairs []rawjson.Edit // changes to the event's JSON that fix defects on which SDKs fail
}

// parseChunk parses the data of one event, records its usage and collects the repairs that it needs.
func (s *chunkStream) parseChunk(data []byte) (c chunk, err error) {
	c.numChoices = -1
	var list byteRange
	var parseErr error
	err = rawjson.EachMember(data, func(key []byte, start, end int) bool {
		s.usageReports.Add(key, data[start:end])
		switch string(key) {
		case "choices":
			list = byteRange{start, end}
			parseErr = s.parseChoices(&c, data, data[start:end])
		case "usage":
			c.usage = data[start:end]
		case "error":
			if isBlank(c.errorValue) {
				c.errorValue = data[start:end]
			}
		}
		return parseErr == nil
	})
	if err == nil {
		err = parseErr
	}
	switch {
	case err != nil:
	case c.numChoices < 0 && list.end > 0:
		c.jsonRepairs = append(c.jsonRepairs, rawjson.Edit{Start: list.start, End: list.end, Text: "[]"})
	case c.numChoices < 0:
		c.jsonRepairs = append(c.jsonRepairs, rawjson.InsertMember(data, "choices", "[]"))
	case c.numChoices > 0 && s.fieldsRepeatedInEveryChunk == nil:
		s.fieldsRepeatedInEveryChunk = commonChunkFields(data)
	}
	return c, err
}

// parseChoices parses the "choices" array raw, which is a subslice of the event's data.
func (s *chunkStream) parseChoices(c *chunk, data, raw []byte) error {
	if rawjson.IsNull(raw) {
		return nil
	}
	c.numChoices = 0
	var parseErr error
	err := rawjson.EachElement(raw, func(choice []byte) bool {
		c.numChoices++
		parseErr = s.parseChoice(c, cap(data)-cap(choice), choice) // the difference of the capacities is the offset in data
		return parseErr == nil
	})
	if err != nil {
		return err
	}
	return parseErr
}

// parseChoice parses the choice raw, which starts at offset at of the event's data.
func (s *chunkStream) parseChoice(c *chunk, at int, raw []byte) error {
	var index, finish []byte
	var delta, reason byteRange
	var text int64
	var tools bool
	err := rawjson.EachMember(raw, func(key []byte, start, end int) bool {
		value := raw[start:end]
		s.usageReports.Add(key, value)
		switch string(key) {
		case "index":
			index = value
		case "delta":
			delta = byteRange{start, end}
			text += rawjson.TextBytes(value, "role", "id", "type")
			tools = bytes.Contains(value, toolCallsKey) && !isBlank(rawjson.Find(value, "tool_calls"))
		case "text":
			text += rawjson.TextBytes(value)
		case "finish_reason":
			finish, reason = value, byteRange{start, end}
		case "error":
			if !isBlank(value) {
				c.errorValue = value
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	c.textBytes += text
	state, isFirst := s.lookupChoice(index)
	switch {
	case !isBlank(finish):
		state.finished = true
	case text > 0:
		state.finished = false
	}
	if finish != nil && !rawjson.IsNull(finish) && isBlank(finish) {
		c.jsonRepairs = append(c.jsonRepairs, rawjson.Edit{Start: at + reason.start, End: at + reason.end, Text: "null"})
	}
	if s.call.Endpoint == bulkhead.ChatCompletions {
		if tools {
			state.hasToolCalls = true
			state.renumberToolCalls(c, at+delta.start, delta.slice(raw))
		}
		c.addMissingDeltaAndRole(at, raw, delta, isFirst)
	}
	return nil
}

// lookupChoice returns the state of the choice with the given raw index, and whether this is its
// first appearance. Choices beyond the requested number share one state, which bounds memory.
func (s *chunkStream) lookupChoice(index []byte) (c *choiceState, isFirst bool) {
	n, _ := rawjson.TokenCount(index) // a missing index means 0
	for i := range s.choices {
		if s.choices[i].index == n {
			return &s.choices[i], false
		}
	}
	if len(s.choices) > s.requestedChoices {
		return &s.choices[s.requestedChoices], false
	}
	s.choices = append(s.choices, choiceState{index: n})
	return &s.choices[len(s.choices)-1], true
}

// toolCallsKey allows a cheap search for tool calls before a delta is parsed.
var toolCallsKey = []byte(`"tool_calls"`)

// addMissingDeltaAndRole adds a delta to the chat choice raw if it has none, and a role to the first delta of
// a choice. SDKs fail without them.
func (c *chunk) addMissingDeltaAndRole(at int, raw []byte, delta byteRange, isFirst bool) {
	value := delta.slice(raw)
	missing, role := rawjson.IsNull(value), `"role":"assistant"`
	if !isFirst {
		role = ""
	}
	switch {
	case missing && delta.end > 0:
		c.jsonRepairs = append(c.jsonRepairs, rawjson.Edit{Start: at + delta.start, End: at + delta.end, Text: "{" + role + "}"})
	case missing:
		e := rawjson.InsertMember(raw, "delta", "{"+role+"}")
		c.jsonRepairs = append(c.jsonRepairs, rawjson.Edit{Start: at + e.Start, End: at + e.End, Text: e.Text})
	case isFirst && value[0] == '{' && rawjson.Find(value, "role") == nil:
		e := rawjson.InsertMember(value, "role", `"assistant"`)
		c.jsonRepairs = append(c.jsonRepairs, rawjson.Edit{Start: at + delta.start + e.Start, End: at + delta.start + e.End, Text: e.Text})
	}
}

// maxTrackedToolCalls bounds the number of tool calls of one choice whose indexes are remembered.
const maxTrackedToolCalls = 1 << 10

// renumberToolCalls adds edits to c that give each tool call in delta a unique index, because some
// servers use the same index for all calls, or none. delta starts at offset at of the event's data.
func (s *choiceState) renumberToolCalls(c *chunk, at int, delta []byte) {
	// The chunk has been parsed already, so there is no error.
	_ = rawjson.EachElement(rawjson.Find(delta, "tool_calls"), func(call []byte) bool {
		raw := rawjson.Find(call, "index")
		given, _ := rawjson.TokenCount(raw)
		index := s.clientToolCallIndex(given, call)
		if index == given && raw != nil {
			return true
		}

		// call shares memory with delta, so the difference of their capacities is its offset in delta.
		e := rawjson.InsertMember(call, "index", strconv.FormatInt(index, 10))
		if raw != nil {
			start := cap(call) - cap(raw)
			e = rawjson.Edit{Start: start, End: start + len(raw), Text: strconv.FormatInt(index, 10)}
		}
		callOffset := at + cap(delta) - cap(call)
		e.Start += callOffset
		e.End += callOffset
		c.jsonRepairs = append(c.jsonRepairs, e)
		return true
	})
}

// clientToolCallIndex returns the tool call index to send to the client for call, a streamed fragment of a tool
// call. given is the index that the provider sent, which may not be unique. A delta with a new ID and a
// name starts a new call.
func (s *choiceState) clientToolCallIndex(given int64, call []byte) int64 {
	id := rawjson.Find(call, "id")
	current, known := s.callsByIndex[given]
	hasNewID := !isBlank(id) && string(id) != current.id
	startsNewCall := hasNewID && !isBlank(rawjson.Find(rawjson.Find(call, "function"), "name"))
	if known && !startsNewCall {
		return current.index
	}

	index := max(given, s.nextCallIndex)
	s.nextCallIndex = index + 1
	if s.callsByIndex == nil || len(s.callsByIndex) > maxTrackedToolCalls {
		s.callsByIndex = map[int64]indexedToolCall{}
	}
	s.callsByIndex[given] = indexedToolCall{string(id), index}
	return index
}

// commonChunkFields returns the fields of a chunk's data that every chunk of a stream repeats, each
// followed by a comma.
func commonChunkFields(data []byte) []byte {
	out := []byte{}
	// The chunk has been parsed already, so there is no error.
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

// isBlank reports whether a raw JSON value is absent, null, false, 0, "", {} or [].
func isBlank(raw []byte) bool {
	switch string(raw) {
	case "", "null", "false", "0", `""`:
		return true
	}
	return (raw[0] == '{' || raw[0] == '[') && len(bytes.TrimSpace(raw[1:])) == 1
}
