package pii

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// InspectsResponses reports whether the session must search or change the response.
func (s *Session) InspectsResponses() bool {
	return s != nil && (len(s.valueByPlaceholder) > 0 || s.masker.inspectsResponses || s.aiGeneratedLabel != "")
}

// HasMaskedValues reports whether the session has replaced a sensitive value with a placeholder. The
// unmasked response may then contain that value.
func (s *Session) HasMaskedValues() bool { return s != nil && len(s.valueByPlaceholder) > 0 }

// UnmaskResponse returns a complete JSON response with the request's sensitive values in place of their
// placeholders, and with the AI-generated label, if one is set. It masks new values if a policy requires
// that, and returns an error if a policy blocks one.
func (s *Session) UnmaskResponse(body []byte) ([]byte, error) {
	if !s.InspectsResponses() {
		return body, nil
	}
	body = rewriteJSON(body, topLevelDepth, func(text, field string) string { return s.restore(s.maskValuesNewInResponse(text, field)) })
	return s.addAIGeneratedNotice(body), s.blockError("response")
}

// maskValuesNewInResponse applies the policies' actions, such as masking, to sensitive values that first appear in the
// response text.
func (s *Session) maskValuesNewInResponse(text, field string) string {
	if !s.masker.inspectsResponses {
		return text
	}
	return s.maskText(text, field, inResponse)
}

// streamState is the state of a Session while it processes an event stream.
type streamState struct {
	texts map[streamedTextID]*streamedText // the streamed texts (such as message content) that are not complete yet

	// These fields are used only for Anthropic's API.
	numContentBlocks       int  // number of content blocks so far
	needsAIGeneratedNotice bool // the latest text block is prose and still needs the AI-generated label
}

// streamedTextID identifies one of the texts that a stream delivers in deltas.
type streamedTextID struct {
	// choiceAndItemIndexes holds the indexes that locate the text in the response: of its choice, output item or
	// tool call.
	choiceAndItemIndexes string
	field                string // name of the member that carries its deltas; empty in the zero streamedTextID
}

// UnmaskEvents is like UnmaskResponse for the next complete events of a stream. It may withhold the end
// of a text that could be the start of a placeholder or value, and deliver it with a later event.
func (s *Session) UnmaskEvents(events []byte) ([]byte, error) {
	if !s.InspectsResponses() {
		return events, nil
	}
	var out []byte
	for len(events) > 0 {
		var raw []byte
		raw, events = sse.CutEvent(events)
		switch event := sse.ParseEvent(raw); {
		case !event.HasData:
			out = append(out, raw...)
		case event.IsDone():
			out = append(s.flushWithheldTexts(out, streamedTextID{}), raw...)
		default:
			out = s.appendUnmaskedEvent(out, raw, &event)
		}
	}
	return out, s.blockError("response")
}

// EventText returns the concatenated text deltas in complete events.
func EventText(events []byte) (text []byte) {
	for len(events) > 0 {
		var raw []byte
		raw, events = sse.CutEvent(events)
		data := sse.ParseEvent(raw).Data
		eventType := eventTypeOf(data)
		rawjson.EachText(data, func(member []byte, start, end, _ int) {
			if delta, ok := rawjson.String(data[start:end]); ok && isDelta(eventType, string(member)) {
				text = append(text, delta...)
			}
		})
	}
	return text
}

// eventTypeOf returns the member "type" of an event's data. Chat completion chunks have none.
func eventTypeOf(data []byte) string {
	eventType, _ := rawjson.String(rawjson.Find(data, "type"))
	return eventType
}

// isDelta reports whether a member of an event carries the next part of a text, not a complete text.
func isDelta(eventType, field string) bool {
	if strings.HasPrefix(eventType, "response.") {
		return field == "delta"
	}
	switch field {
	case "content", "text", "reasoning_content", "reasoning", "refusal", "arguments", "partial_json", "thinking":
		return true
	}
	return false
}

// appendUnmaskedEvent restores the masked values in a stream event and appends the event to out. If the event ends
// a text whose last characters were held back as a possible placeholder, it appends those first. raw is the
// unparsed event.
func (s *Session) appendUnmaskedEvent(out, raw []byte, event *sse.Event) []byte {
	eventType := eventTypeOf(event.Data)
	if eventType == "content_block_start" {
		s.stream.numContentBlocks++
	}
	data, continued := s.unmaskEventData(event.Data, eventType)

	out = s.flushWithheldTexts(out, continued)
	if eventType == "message_delta" {
		out = s.appendAIGeneratedNoticeBlock(out, event.Data)
	}
	if strings.HasPrefix(eventType, "response.") && continued == (streamedTextID{}) {
		// These events repeat the complete text, which needs the AI-generated label too.
		data = s.addAIGeneratedNotice(data)
	}

	if bytes.Equal(data, event.Data) {
		return append(out, raw...)
	}
	return appendEvent(out, string(event.Name), data)
}

// unmaskEventData rewrites the strings in the data of an event. continued identifies the last text for
// which the event has a delta, and is zero if it has none.
func (s *Session) unmaskEventData(data []byte, eventType string) (unmasked []byte, continued streamedTextID) {
	position, finished := parseEventIndexes(data)
	var edits []rawjson.Edit
	rawjson.EachText(data, func(member []byte, start, end, _ int) {
		text, isString := rawjson.String(data[start:end])
		if !isString || text == "" || member == nil {
			return
		}

		var replacement string
		if field := string(member); isDelta(eventType, field) {
			continued = streamedTextID{position, field}
			t := s.streamedText(continued, eventType)
			t.withheldText += text
			replacement = s.releaseWithheldText(t, finished)
			if eventType == "content_block_delta" && field == "text" {
				s.stream.needsAIGeneratedNotice = !startsJSON(t.firstByte)
			}
			if t.withheldText != "" || s.aiGeneratedLabel != "" {
				t.template = deltaTemplate{data: bytes.Clone(data), start: start, end: end}
			}
		} else {
			replacement = s.restore(rewriteText(text, field, s.maskValuesNewInResponse))
		}

		if replacement != text {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: rawjson.Quote(replacement)})
		}
	})
	return rawjson.Splice(data, edits), continued
}

// parseEventIndexes returns the values of the index fields in a stream event's data, which tell to which choice,
// output item or tool call the event belongs. finished reports whether the event has a finish reason.
func parseEventIndexes(data []byte) (position string, finished bool) {
	rawjson.EachText(data, func(member []byte, start, end, _ int) {
		isString := data[start] == '"'
		if !isString && bytes.HasSuffix(member, []byte("index")) {
			position += string(data[start:end]) + ","
		}
		if isString && string(member) == "finish_reason" {
			finished = true
		}
	})
	return position, finished
}

// streamedText returns the state of the text with the given ID, and creates it if necessary.
func (s *Session) streamedText(id streamedTextID, eventType string) *streamedText {
	if t := s.stream.texts[id]; t != nil {
		return t
	}
	isCompletionText := id.field == "text" && eventType == ""
	isResponseText := id.field == "delta" && eventType == "response.output_text.delta"
	t := &streamedText{isUserFacing: id.field == "content" || isCompletionText || isResponseText}
	if id.field == "arguments" || id.field == "partial_json" || strings.Contains(eventType, "arguments") {
		t.jsonLexerState = &jsonState{}
	}

	if s.stream.texts == nil {
		s.stream.texts = map[streamedTextID]*streamedText{}
	}
	s.stream.texts[id] = t
	return t
}

// flushWithheldTexts ends streamed texts, such as a choice's content or a tool call's arguments. It appends the
// withheld end of each to out, in a copy of that text's latest event. If continued is zero, it ends all
// texts. Otherwise it ends only the other texts at the same position, because other choices and tool calls
// may still go on.
func (s *Session) flushWithheldTexts(out []byte, continued streamedTextID) []byte {
	ids := slices.SortedFunc(maps.Keys(s.stream.texts), func(a, b streamedTextID) int {
		return strings.Compare(a.choiceAndItemIndexes+a.field, b.choiceAndItemIndexes+b.field)
	})
	for _, id := range ids {
		if continued != (streamedTextID{}) && (id == continued || id.choiceAndItemIndexes != continued.choiceAndItemIndexes) {
			continue
		}
		t := s.stream.texts[id]
		if rest := s.releaseWithheldText(t, true); rest != "" {
			out = appendEvent(out, eventTypeOf(t.template.data), t.template.withDelta(rest))
		}
		delete(s.stream.texts, id)
	}
	return out
}

// appendEvent appends a server-sent event to out. name may be empty.
func appendEvent(out []byte, name string, data []byte) []byte {
	if name != "" {
		out = append(out, "event: "+name+"\n"...)
	}
	out = append(out, "data: "...)
	out = append(out, bytes.ReplaceAll(data, []byte("\n"), []byte(" "))...)
	return append(out, "\n\n"...)
}
