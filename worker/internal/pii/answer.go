package pii

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// InspectsResponses reports whether answers must be changed or looked at.
func (m *Session) InspectsResponses() bool {
	return m != nil && (len(m.values) > 0 || m.guard.answers || m.label != "")
}

// HasMaskedValues reports whether the request had values that were masked: its answer may have them.
func (m *Session) HasMaskedValues() bool { return m != nil && len(m.values) > 0 }

// UnmaskResponse returns a whole JSON answer with the request's values in place of their masks. Other
// values are masked if the policy says so; it fails if a policy blocks one.
func (m *Session) UnmaskResponse(body []byte) ([]byte, error) {
	if !m.InspectsResponses() {
		return body, nil
	}
	body = rewrite(body, 1, func(text, key string) string { return m.restore(m.answered(text, key)) })
	return m.sign(body), m.err("answer")
}

func (m *Session) answered(text, key string) string {
	if !m.guard.answers {
		return text
	}
	return m.replace(text, key, answers)
}

// tail is the end of a text that comes in events, as long as it may be the beginning of a mask or value.
type tail struct {
	text   string
	before string // the text in front, for detectors that need its words
	data   []byte // of the last event with the text
	start  int    // of the text in data
	end    int
	json   *jsonState // nil = the text is not JSON
	speech bool       // people read it
	first  byte       // of the text, without space; 0 = nothing came yet
	ended  bool
}

const (
	maxMask  = 96 // bytes of a mask
	maxValue = 96 // bytes that a stream holds back for a value
	context  = 48 // bytes of tail.before
)

// UnmaskEvents is Answer for the next events of a stream. The end of a text may come with later ones.
func (m *Session) UnmaskEvents(events []byte) ([]byte, error) {
	if !m.InspectsResponses() {
		return events, nil
	}
	var out []byte
	for len(events) > 0 {
		var event []byte
		event, events = sse.CutEvent(events)
		e := sse.ParseEvent(event)
		switch {
		case !e.HasData:
			out = append(out, event...)
		case e.IsDone():
			out = append(m.flush(out, ""), event...)
		default:
			out = m.event(out, event, &e)
		}
	}
	return out, m.err("answer")
}

// EventText returns the texts in events, put together.
func EventText(events []byte) (text []byte) {
	for len(events) > 0 {
		var event []byte
		event, events = sse.CutEvent(events)
		data := sse.ParseEvent(event).Data
		kind, _ := rawjson.String(rawjson.Find(data, "type"))
		rawjson.EachText(data, func(member []byte, start, end, _ int) {
			if s, ok := rawjson.String(data[start:end]); ok && piece(kind, string(member)) {
				text = append(text, s...)
			}
		})
	}
	return text
}

// event appends an event to out, with the texts that it completes.
func (m *Session) event(out, event []byte, e *sse.Event) []byte {
	kind, _ := rawjson.String(rawjson.Find(e.Data, "type"))
	if kind == "content_block_start" {
		m.blocks++
	}
	place, ended := "", false
	rawjson.EachText(e.Data, func(member []byte, start, end, _ int) {
		if strings.HasSuffix(string(member), "index") && e.Data[start] != '"' {
			place += string(e.Data[start:end]) + ","
		}
		ended = ended || string(member) == "finish_reason" && e.Data[start] == '"'
	})
	var edits []rawjson.Edit
	current := ""
	rawjson.EachText(e.Data, func(member []byte, start, end, depth int) {
		text, isString := rawjson.String(e.Data[start:end])
		name := string(member)
		if !isString || text == "" || member == nil {
			return
		}
		if !piece(kind, name) {
			if next := m.restore(changed(text, name, m.answered)); next != text {
				edits = append(edits, rawjson.Edit{Start: start, End: end, Text: rawjson.Quote(next)})
			}
			return
		}
		current = place + name
		t := m.streams[current]
		if t == nil {
			t = &tail{speech: speech(kind, "text", name) || name == "text" && kind == ""}
			if name == "arguments" || name == "partial_json" || strings.Contains(kind, "arguments") {
				t.json = &jsonState{}
			}
		}
		t.text += text
		ready := m.advance(t, ended)
		if kind == "content_block_delta" && name == "text" {
			m.prose = t.first != '{' && t.first != '['
		}
		if t.text != "" || m.label != "" {
			t.data, t.start, t.end = bytes.Clone(e.Data), start, end
		}
		if ready != text {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: rawjson.Quote(ready)})
		}
		if m.streams == nil {
			m.streams = map[string]*tail{}
		}
		m.streams[current] = t
	})
	out = m.flush(out, current)
	if kind == "message_delta" {
		out = m.block(out, e)
	}
	data := rawjson.Splice(e.Data, edits)
	if strings.HasPrefix(kind, "response.") && current == "" {
		data = m.sign(data)
	}
	if bytes.Equal(data, e.Data) {
		return append(out, event...)
	}
	return appendEvent(out, e.Name, data)
}

// piece reports whether a member of an event has the next piece of a text, and not a whole one.
func piece(kind, member string) bool {
	if strings.HasPrefix(kind, "response.") {
		return member == "delta"
	}
	switch member {
	case "content", "text", "reasoning_content", "reasoning", "refusal", "arguments", "partial_json", "thinking":
		return true
	}
	return false
}

func appendEvent(out, name, data []byte) []byte {
	if len(name) > 0 {
		out = append(append(append(out, "event: "...), name...), '\n')
	}
	out = append(out, "data: "...)
	out = append(out, bytes.ReplaceAll(data, []byte("\n"), []byte(" "))...)
	return append(out, "\n\n"...)
}

// flush appends what is held of all texts but the current one, each in a copy of its last event.
func (m *Session) flush(out []byte, current string) []byte {
	for _, name := range slices.Sorted(maps.Keys(m.streams)) {
		t := m.streams[name]
		if name == current || current != "" && strings.TrimRight(name, "abcdefghijklmnopqrstuvwxyz_") != strings.TrimRight(current, "abcdefghijklmnopqrstuvwxyz_") {
			continue // other choices and calls of tools go on
		}
		if rest := m.advance(t, true); rest != "" {
			kind, _ := rawjson.String(rawjson.Find(t.data, "type"))
			out = appendEvent(out, []byte(kind), rawjson.Splice(t.data, []rawjson.Edit{{Start: t.start, End: t.end, Text: rawjson.Quote(rest)}}))
		}
		delete(m.streams, name)
	}
	return out
}

// advance returns the part of the text that is certain by now, as the client gets it.
func (m *Session) advance(t *tail, ended bool) string {
	cut := len(t.text)
	if !ended {
		cut = m.certain(t)
	}
	text := t.text[:cut]
	t.text = t.text[cut:]
	next := m.answered(text, t.before)
	if m.guard.answers {
		t.before += text
		t.before = t.before[max(0, len(t.before)-context):]
	}
	if t.json != nil {
		return m.restoreJSON(next, t.json)
	}
	if start := strings.TrimLeft(text, " \n\t"); t.first == 0 && start != "" {
		t.first = start[0]
	}
	next = m.restore(next)
	if ended && !t.ended && t.speech && m.label != "" && t.first != 0 && t.first != '{' && t.first != '[' {
		next += "\n\n" + m.label
	}
	t.ended = ended
	return next
}

// certain returns how much of the text is neither the beginning of a mask nor of a value.
func (m *Session) certain(t *tail) int {
	s := t.text
	cut := len(s)
	if open := strings.LastIndexByte(s, '['); open >= 0 && len(s)-open < maxMask && strings.Trim(s[open+1:], "ABCDEFGHIJKLMNOPQRSTUVWXYZ_-0123456789") == "" {
		cut = open
	}
	if !m.guard.answers {
		return cut
	}
	least := max(0, len(s)-maxValue)
	for cut > least && valuable(s, cut-1) {
		cut--
	}
	if m.guard.own {
		cut = min(cut, least)
	}
	for cut > 0 && cut < len(s) && !utf8.RuneStart(s[cut]) {
		cut--
	}
	for _, h := range slices.Backward(m.guard.find(s, t.before)) {
		if h.start < cut && h.end > cut {
			cut = h.start
		}
	}
	return cut
}

// valuable reports whether the character at i may be inside a value: a space only between groups
// of digits or capitals.
func valuable(s string, i int) bool {
	c := s[i]
	if c != ' ' {
		return isWord(c) || c >= utf8.RuneSelf || strings.IndexByte("@.+-%:/()'", c) >= 0
	}
	group := func(c byte) bool { return isDigit(c) || c >= 'A' && c <= 'Z' || c == '(' || c == ')' }
	return i > 0 && group(s[i-1]) && (i+1 == len(s) || group(s[i+1]))
}

// jsonState is where in JSON a text that comes in pieces is.
type jsonState struct{ inside, escaped bool }

// restoreJSON is restore for a piece of JSON, which stays valid: a value gets escapes, and quotes
// where it stands alone.
func (m *Session) restoreJSON(text string, at *jsonState) string {
	var b strings.Builder
	for i := 0; i < len(text); i++ {
		c := text[i]
		if value, n := m.valueAt(text[i:]); c == '[' && n > 0 {
			if value = rawjson.Quote(value); at.inside {
				value = value[1 : len(value)-1]
			}
			b.WriteString(value)
			i += n - 1
			continue
		}
		switch {
		case at.escaped:
			at.escaped = false
		case c == '\\':
			at.escaped = true
		case c == '"':
			at.inside = !at.inside
		}
		b.WriteByte(c)
	}
	return b.String()
}
