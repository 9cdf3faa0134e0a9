package scan

import "bytes"

// promptItem describes an element of the prompt's array, as far as necessary to tell whether the
// provider has to look the element up by its ID.
type promptItem struct {
	hasID       bool
	hasContent  bool // the element has JSON members other than metadata such as its ID and type
	isReasoning bool
	isEncrypted bool // it has encrypted_content
}

// promptItemDepth is the JSON nesting depth of the keys of an element of the prompt's array: body, array, element.
const promptItemDepth = 3

// recordProviderObjectReference records that a field refers to an object that the provider stores.
func (s *scanner) recordProviderObjectReference(field []byte) {
	if s.summary.StoredObjectField == "" {
		s.summary.StoredObjectField = printableKey(field)
	}
}

// detectStoredObjectReference records whether a nested key, whose value comes next, refers to an object that the
// provider stores, such as a file.
func (s *scanner) detectStoredObjectReference(key []byte) {
	if s.atEmptyValue() {
		return
	}
	isOptionID := string(key) == "id" && s.region == inOptions
	isContainerID := string(key) == "container" && s.at('"')
	if isStoredObjectIDKey(key) || isOptionID || isContainerID {
		s.recordProviderObjectReference(key)
	}

	if s.region != inPrompt || s.depth != promptItemDepth {
		return
	}
	switch string(key) {
	case "id":
		s.currentPromptItem.hasID = true
	case "encrypted_content":
		s.currentPromptItem.isEncrypted, s.currentPromptItem.hasContent = true, true
	case "type", "role", "status", "summary", "revised_prompt":
		// These keys are metadata, not content. That includes the revised prompt of a generated
		// image, whose content is the image itself.
	default:
		s.currentPromptItem.hasContent = true
	}
}

// finishPromptItem evaluates a complete element of the prompt. An element with an ID and no content stands for an
// object stored at the provider, whatever its type. So does a reasoning item, unless it has encrypted content.
func (s *scanner) finishPromptItem() {
	isStoredReasoning := s.currentPromptItem.isReasoning && !s.currentPromptItem.isEncrypted
	if s.currentPromptItem.hasID && (!s.currentPromptItem.hasContent || isStoredReasoning) {
		s.recordProviderObjectReference([]byte("input"))
	}
	s.currentPromptItem = promptItem{}
}

// atEmptyValue reports whether the next value is null, "" or [].
func (s *scanner) atEmptyValue() bool {
	rest := s.body[s.pos:]
	if len(rest) > 0 && rest[0] == '[' {
		return bytes.HasPrefix(bytes.TrimLeft(rest[1:], " \t\r\n"), []byte("]"))
	}
	return bytes.HasPrefix(rest, []byte("null")) || bytes.HasPrefix(rest, []byte(`""`))
}

// isStoredObjectIDKey reports whether a key holds IDs of objects that a provider stores. Unknown keys that
// end in _id or _ids count as such. The exceptions link parts of one conversation, or have meaning
// only to the client.
func isStoredObjectIDKey(key []byte) bool {
	switch string(key) {
	case "call_id", "tool_call_id", "tool_use_id", "caller_id", "tool_id", "approval_request_id", "user_id", "download_id", "tab_id":
		return false
	case "cached_content": // Gemini
		return true
	}
	return hasSuffixFold(key, "_id") || hasSuffixFold(key, "_ids")
}

// hasSuffixFold reports whether key is longer than suffix and ends with it, ignoring case.
func hasSuffixFold(key []byte, suffix string) bool {
	return len(key) > len(suffix) && bytes.EqualFold(key[len(key)-len(suffix):], []byte(suffix))
}

// isClientDefinedJSONKey reports whether a key holds JSON whose structure the client defines, such as the
// arguments of a tool call or a schema.
func isClientDefinedJSONKey(key []byte) bool {
	switch string(key) {
	case "input", "arguments", "parameters", "input_schema", "output_schema", "input_examples", "schema", "metadata", "headers":
		return true
	}
	return false
}
