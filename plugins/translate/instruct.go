package translate

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// AddInstructions returns a request's body with text where the API has what the operator tells the model:
// above the client's own system text, and apart from it where the API can hold two. An endpoint
// that generates no text gets none.
//
//	chat/completions    a first message of the role system
//	messages            the first block of system
//	responses           the beginning of instructions
//	completions         the beginning of each prompt in text
func AddInstructions(e bulkhead.Endpoint, body []byte, text string) []byte {
	quoted := rawjson.Quote(text)
	switch e {
	case bulkhead.ChatCompletions:
		return above(body, "messages", func(list []byte) string { return element(`{"role":"system","content":`+quoted+`}`, list) })
	case bulkhead.Messages, bulkhead.CountTokens:
		ours := `{"type":"text","text":` + quoted + `}`
		return above(body, "system", func(theirs []byte) string {
			if rawjson.IsNull(theirs) || theirs[0] == '"' && len(theirs) == len(`""`) {
				return "[" + ours + "]"
			}
			if theirs[0] == '"' {
				return "[" + ours + `,{"type":"text","text":` + string(theirs) + `}]`
			}
			return element(ours, theirs)
		})
	case bulkhead.Responses, bulkhead.Responses + "/input_tokens":
		return above(body, "instructions", func(theirs []byte) string { return before(text, theirs) })
	case bulkhead.Completions:
		return above(body, "prompt", func(theirs []byte) string {
			if rawjson.IsNull(theirs) || theirs[0] != '[' {
				return before(text, theirs)
			}
			var edits []rawjson.Edit
			rawjson.EachText(theirs, func(_ []byte, start, end, depth int) {
				if depth == 1 && theirs[start] == '"' {
					edits = append(edits, rawjson.Edit{Start: start, End: end, Text: before(text, theirs[start:end])})
				}
			})
			return string(rawjson.Splice(theirs, edits))
		})
	}
	return body
}

// above returns body with the member name as change makes it of the present value; nil = it is absent.
func above(body []byte, name string, change func(value []byte) string) []byte {
	var edits []rawjson.Edit
	// The body was scanned.
	_ = rawjson.EachMember(body, func(key []byte, start, end int) bool {
		if string(key) == name {
			edits = []rawjson.Edit{{Start: start, End: end, Text: change(body[start:end])}}
		}
		return edits == nil
	})
	if value := change(nil); edits == nil && value != "" {
		edits = []rawjson.Edit{rawjson.InsertMember(body, name, value)}
	}
	return rawjson.Splice(body, edits)
}

// element returns a JSON array with first in front of the elements of list, which may be no array:
// then the provider refuses the request.
func element(first string, list []byte) string {
	if len(list) == 0 || list[0] != '[' {
		return string(list)
	}
	if rawjson.EachElement(list, func([]byte) bool { first += ","; return false }) != nil {
		return string(list)
	}
	return "[" + first + string(list[1:])
}

// before returns text and the JSON string theirs as one.
func before(text string, theirs []byte) string {
	if own, ok := rawjson.String(theirs); ok && own != "" {
		text += "\n\n" + own
	}
	return rawjson.Quote(text)
}
