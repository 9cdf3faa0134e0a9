package anthropic

import (
	"bytes"
	"regexp"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// native returns a request of Messages without the thinking of other providers, which Anthropic
// refuses, since it has not signed it.
func native(body []byte) []byte {
	if !foreign.Match(body) {
		return body
	}
	return filter(body, "messages", func(message []byte) []byte {
		message = filter(message, "content", func(block []byte) []byte {
			if kind, _ := rawjson.String(rawjson.Find(block, "type")); kind == "thinking" && foreign.Match(block) {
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

// foreign finds signatures of other providers.
var foreign = regexp.MustCompile(`"signature"\s*:\s*"(?:"|gemini_)`)

// filter returns an object with what f makes of each element of the list in a member; nil is left
// out.
func filter(object []byte, name string, f func([]byte) []byte) []byte {
	var kept [][]byte
	list := rawjson.Find(object, name)
	if rawjson.EachElement(list, func(v []byte) bool {
		if v = f(v); v != nil {
			kept = append(kept, v)
		}
		return true
	}) != nil {
		return object // a text
	}
	at := cap(object) - cap(list)
	return rawjson.Splice(object, []rawjson.Edit{{Start: at, End: at + len(list), Text: "[" + string(bytes.Join(kept, []byte(","))) + "]"}})
}
