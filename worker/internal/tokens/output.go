package tokens

import "github.com/bulkhead-ai/bulkhead/plugins/rawjson"

// FromBytes estimates the tokens in n bytes of text at four bytes per token, rounded up.
func FromBytes(n int64) int64 { return (n + 3) / 4 }

// InResponse estimates the generated tokens in a complete JSON response of any endpoint. A
// malformed response is counted up to the first syntax error.
func InResponse(body []byte) int64 {
	var textBytes int64
	_ = rawjson.EachMember(body, func(key []byte, start, end int) bool {
		switch string(key) {
		case "choices", "output", "content":
			textBytes += rawjson.TextBytes(body[start:end], "id", "type", "role", "status", "finish_reason", "logprobs")
		}
		return true
	})
	return FromBytes(textBytes)
}
