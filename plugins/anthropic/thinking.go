package anthropic

import (
	"bytes"
	"regexp"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// removeOtherProvidersThinking returns a Messages request without the thinking blocks of other providers.
// Anthropic rejects thinking that it has not signed.
func removeOtherProvidersThinking(body []byte) []byte {
	if !nonAnthropicSignaturePattern.Match(body) {
		return body
	}
	return mapArrayField(body, "messages", func(message []byte) []byte {
		message = mapArrayField(message, "content", func(block []byte) []byte {
			if kind, _ := rawjson.String(rawjson.Find(block, "type")); kind == "thinking" && nonAnthropicSignaturePattern.Match(block) {
				return nil
			}
			return block
		})
		if string(rawjson.Find(message, "content")) == "[]" {
			return nil
		}
		return message
	})
}

// nonAnthropicSignaturePattern matches a thinking signature that is empty or comes from the Gemini adapter.
var nonAnthropicSignaturePattern = regexp.MustCompile(`"signature"\s*:\s*"(?:"|gemini_)`)

// mapArrayField returns a copy of object in which each element of the named array is replaced by
// the result of f, or removed if that is nil. If the field is not an array, object is returned as is.
func mapArrayField(object []byte, name string, f func([]byte) []byte) []byte {
	var kept [][]byte
	array := rawjson.Find(object, name)
	err := rawjson.EachElement(array, func(v []byte) bool {
		if v = f(v); v != nil {
			kept = append(kept, v)
		}
		return true
	})
	if err != nil {
		return object
	}
	at := cap(object) - cap(array) // offset of array within object, whose memory it shares
	text := "[" + string(bytes.Join(kept, []byte(","))) + "]"
	return rawjson.Splice(object, []rawjson.Edit{{Start: at, End: at + len(array), Text: text}})
}
