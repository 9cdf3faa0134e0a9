package scan

import "bytes"

// item is what was seen of one element of the prompt's list, as far as it decides
// whether the provider has to look the element up by its id.
type item struct{ id, reasoning, sealed, content bool }

// itemDepth is the depth of such an element's own keys: body, list, element.
const itemDepth = 3

// refer notes that a field names something that the provider stores.
func (s *scanner) refer(field []byte) {
	if s.doc.StoredObjectField == "" {
		s.doc.StoredObjectField = printable(field)
	}
}

// reference looks at a key below the top level, whose value comes next.
func (s *scanner) reference(key []byte) {
	if s.blank() {
		return
	}
	id := string(key) == "id"
	if isStoredID(key) || id && s.inside == inOptions || string(key) == "container" && s.at('"') {
		s.refer(key)
	}
	if s.inside != inPrompt || s.depth != itemDepth {
		return
	}
	switch string(key) {
	case "id":
		s.item.id = true
	case "encrypted_content":
		s.item.sealed, s.item.content = true, true
	case "type", "role", "status", "summary", "revised_prompt": // of a picture, which is the result
	default:
		s.item.content = true
	}
}

// endItem judges a whole element. One with an id and no content of its own stands
// for what the provider stored under the id, whatever its type. Reasoning is
// looked up unless it comes encrypted.
func (s *scanner) endItem() {
	if i := s.item; i.id && (!i.content || i.reasoning && !i.sealed) {
		s.refer([]byte("input"))
	}
	s.item = item{}
}

// blank reports whether the next value is null, "" or [].
func (s *scanner) blank() bool {
	rest := s.b[s.i:]
	if len(rest) > 0 && rest[0] == '[' {
		return bytes.HasPrefix(bytes.TrimLeft(rest[1:], " \t\r\n"), []byte("]"))
	}
	return bytes.HasPrefix(rest, []byte("null")) || bytes.HasPrefix(rest, []byte(`""`))
}

// isStoredID reports whether a key holds ids of things that a provider stores.
// Those that are not known are taken for such; the exceptions tie parts of one
// conversation together, or mean something to the client only.
func isStoredID(key []byte) bool {
	switch string(key) {
	case "call_id", "tool_call_id", "tool_use_id", "caller_id", "tool_id", "approval_request_id", "user_id", "download_id", "tab_id":
		return false
	case "cached_content": // Gemini
		return true
	}
	n := len(key)
	return n > 3 && bytes.EqualFold(key[n-3:], []byte("_id")) || n > 4 && bytes.EqualFold(key[n-4:], []byte("_ids"))
}

// isFreeform reports whether a key holds JSON of the client's own making: what a
// tool was called with, a schema.
func isFreeform(key []byte) bool {
	switch string(key) {
	case "input", "arguments", "parameters", "input_schema", "output_schema", "input_examples", "schema", "metadata", "headers":
		return true
	}
	return false
}
