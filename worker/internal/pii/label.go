package pii

import (
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// SetLabel makes every prose text of the response end with the given line, which marks it as
// AI-generated. JSON output and tool calls get no label.
func (s *Session) SetLabel(line string) { s.aiGeneratedLabel = line }

// firstNonSpace returns the first byte of text that is not whitespace, or 0.
func firstNonSpace(text string) byte {
	text = strings.TrimLeft(text, " \n\t")
	if text == "" {
		return 0
	}
	return text[0]
}

// startsNonJSONText reports whether a text is neither empty nor JSON. c is its first byte other than whitespace,
// or 0 if it has none.
func startsNonJSONText(c byte) bool { return c != 0 && !startsJSON(c) }

// isOutputText reports whether a string member of an OpenAI response is text for the user. objectType is
// the type of the object that contains it.
func isOutputText(objectType, field string) bool {
	if field == "text" {
		return objectType == "" || objectType == "output_text" || objectType == "response.output_text.done"
	}
	return field == "content"
}

// endsAnthropicTurn reports whether a message with this stop reason is complete and is not a tool call.
func endsAnthropicTurn(stopReason string) bool { return stopReason != "" && stopReason != "tool_use" }

// addAIGeneratedNotice appends the label, a line that marks text as AI-generated, to the complete texts in a
// response, or in a stream event that repeats them. In Anthropic's API the label becomes a content block of its own.
func (s *Session) addAIGeneratedNotice(response []byte) []byte {
	if s.aiGeneratedLabel == "" {
		return response
	}

	var edits []rawjson.Edit
	var objectType, stopReason string
	rawjson.EachText(response, func(member []byte, start, end, _ int) {
		text, _ := rawjson.String(response[start:end])
		switch field := string(member); {
		case field == "type":
			objectType = text
		case field == "stop_reason":
			stopReason = text
		case isOutputText(objectType, field) && startsNonJSONText(firstNonSpace(text)):
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: rawjson.Quote(text + "\n\n" + s.aiGeneratedLabel)})
		}
	})

	if endsAnthropicTurn(stopReason) {
		_ = rawjson.EachMember(response, func(key []byte, start, end int) bool { // the adapter has validated the syntax
			if string(key) == "content" && endsWithNonJSONTextBlock(response[start:end]) {
				block := `,{"type":"text","text":` + rawjson.Quote(s.aiGeneratedLabel) + `}`
				edits = append(edits, rawjson.Edit{Start: end - 1, End: end - 1, Text: block})
			}
			return true
		})
	}
	return rawjson.Splice(response, edits)
}

// endsWithNonJSONTextBlock reports whether blocks is a JSON array of Anthropic content blocks whose last block is
// natural-language text, as opposed to JSON or a tool call.
func endsWithNonJSONTextBlock(blocks []byte) bool {
	var last []byte
	_ = rawjson.EachElement(blocks, func(block []byte) bool { // fails for a non-array, which has no blocks
		last = block
		return true
	})
	text, _ := rawjson.String(rawjson.Find(last, "text"))
	return startsNonJSONText(firstNonSpace(text))
}

// appendAIGeneratedNoticeBlock appends to out the events of a content block with the AI-generated label, for a
// stream of Anthropic's API. It does so only if messageDelta, the data of the next event, ends a message of
// natural-language text.
func (s *Session) appendAIGeneratedNoticeBlock(out, messageDelta []byte) []byte {
	stopReason, _ := rawjson.String(rawjson.Find(rawjson.Find(messageDelta, "delta"), "stop_reason"))
	if s.aiGeneratedLabel == "" || !s.stream.needsAIGeneratedNotice || !endsAnthropicTurn(stopReason) {
		return out
	}
	s.stream.needsAIGeneratedNotice = false

	index := strconv.Itoa(s.stream.numContentBlocks)
	for _, event := range []struct{ name, members string }{
		{"content_block_start", `,"content_block":{"type":"text","text":""}`},
		{"content_block_delta", `,"delta":{"type":"text_delta","text":` + rawjson.Quote(s.aiGeneratedLabel) + `}`},
		{"content_block_stop", ""},
	} {
		out = appendEvent(out, event.name, []byte(`{"type":"`+event.name+`","index":`+index+event.members+`}`))
	}
	return out
}
