package pii

import (
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// SetLabel makes answers in text end with a line. JSON and calls of tools get none.
func (m *Session) SetLabel(line string) { m.label = line }

// signed returns a whole text with the line, if it is prose.
func (m *Session) signed(text string) string {
	if start := strings.TrimLeft(text, " \n\t"); m.label == "" || start == "" || start[0] == '{' || start[0] == '[' {
		return text
	}
	return text + "\n\n" + m.label
}

// speech reports whether a member of an answer, or of an event of a kind, is what the client reads as
// the text; is the type that the object with the member names. Anthropic's blocks are not among them:
// there the line is a block of its own.
func speech(kind, is, member string) bool {
	switch member {
	case "content":
		return true
	case "text":
		return is == "" || is == "output_text" || is == "response.output_text.done"
	}
	return member == "delta" && kind == "response.output_text.delta"
}

// sign adds the line to the whole texts in an answer, or in an event that repeats them.
func (m *Session) sign(answer []byte) []byte {
	if m.label == "" {
		return answer
	}
	var edits []rawjson.Edit
	is, stop := "", ""
	rawjson.EachText(answer, func(member []byte, start, end, _ int) {
		switch text, _ := rawjson.String(answer[start:end]); {
		case string(member) == "type":
			is = text
		case string(member) == "stop_reason":
			stop = text
		case member != nil && answer[start] == '"' && speech("", is, string(member)):
			if next := m.signed(text); next != text {
				edits = append(edits, rawjson.Edit{Start: start, End: end, Text: rawjson.Quote(next)})
			}
		}
	})
	// The answer was read before.
	_ = rawjson.EachMember(answer, func(key []byte, start, end int) bool {
		if string(key) == "content" && answer[start] == '[' && stop != "" && stop != "tool_use" { // Anthropic's
			text, _ := rawjson.String(rawjson.Find(lastOf(answer[start:end]), "text"))
			if m.signed(text) != text {
				edits = append(edits, rawjson.Edit{Start: end - 1, End: end - 1, Text: `,{"type":"text","text":` + rawjson.Quote(m.label) + `}`})
			}
		}
		return true
	})
	return rawjson.Splice(answer, edits)
}

func lastOf(list []byte) (last []byte) {
	_ = rawjson.EachElement(list, func(v []byte) bool { last = v; return true }) // as above
	return last
}

// block appends the line as a block of its own to a stream of Anthropic's API, in front of the event
// that ends the message.
func (m *Session) block(out []byte, e *sse.Event) []byte {
	stop, _ := rawjson.String(rawjson.Find(rawjson.Find(e.Data, "delta"), "stop_reason"))
	if m.label == "" || !m.prose || stop == "" || stop == "tool_use" {
		return out
	}
	m.prose = false
	at := `"index":` + strconv.Itoa(m.blocks)
	out = appendEvent(out, []byte("content_block_start"), []byte(`{"type":"content_block_start",`+at+`,"content_block":{"type":"text","text":""}}`))
	out = appendEvent(out, []byte("content_block_delta"), []byte(`{"type":"content_block_delta",`+at+`,"delta":{"type":"text_delta","text":`+rawjson.Quote(m.label)+`}}`))
	return appendEvent(out, []byte("content_block_stop"), []byte(`{"type":"content_block_stop",`+at+`}`))
}
