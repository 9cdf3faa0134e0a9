package translate

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// AddInstructions returns a copy of a request body in which text precedes the client's own system
// prompt. The text is a separate message or block where the API allows that. The body is returned
// unchanged for an endpoint that generates no text.
//
//	chat/completions    a first message with the role "system"
//	messages            the first block of "system"
//	responses           the beginning of "instructions"
//	completions         the beginning of each text prompt
func AddInstructions(endpoint bulkhead.Endpoint, body []byte, text string) []byte {
	switch endpoint {
	case bulkhead.ChatCompletions:
		message := `{"role":"system","content":` + rawjson.Quote(text) + `}`
		return rewriteField(body, "messages", func(messages []byte) string { return prependElement(message, messages) })
	case bulkhead.Messages, bulkhead.CountTokens:
		return rewriteField(body, "system", func(system []byte) string { return prependSystemBlock(text, system) })
	case bulkhead.Responses, bulkhead.Responses + "/input_tokens":
		return rewriteField(body, "instructions", func(instructions []byte) string { return prependText(text, instructions) })
	case bulkhead.Completions:
		return rewriteField(body, "prompt", func(prompt []byte) string { return prependToPrompts(text, prompt) })
	}
	return body
}

// rewriteField returns a copy of body in which the named field is replaced by the result of
// rewrite. If the field is absent, rewrite gets nil, and a non-empty result is inserted.
func rewriteField(body []byte, name string, rewrite func(value []byte) string) []byte {
	var edits []rawjson.Edit
	// The worker has validated the body, so there is no error.
	_ = rawjson.EachMember(body, func(key []byte, start, end int) bool {
		if string(key) == name {
			edits = []rawjson.Edit{{Start: start, End: end, Text: rewrite(body[start:end])}}
		}
		return edits == nil
	})
	if value := rewrite(nil); edits == nil && value != "" {
		edits = []rawjson.Edit{rawjson.InsertMember(body, name, value)}
	}
	return rawjson.Splice(body, edits)
}

// prependSystemBlock returns the "system" value of a Messages request, which may be absent, a string
// or an array, as an array that starts with a block of text.
func prependSystemBlock(text string, system []byte) string {
	block := `{"type":"text","text":` + rawjson.Quote(text) + `}`
	switch {
	case rawjson.IsNull(system) || string(system) == `""`:
		return "[" + block + "]"
	case system[0] == '"':
		return "[" + block + `,{"type":"text","text":` + string(system) + `}]`
	}
	return prependElement(block, system)
}

// prependToPrompts returns the "prompt" value of a Completions request, which may be a string or an
// array, with text in front of each string.
func prependToPrompts(text string, prompt []byte) string {
	if rawjson.IsNull(prompt) || prompt[0] != '[' {
		return prependText(text, prompt)
	}
	var edits []rawjson.Edit
	rawjson.EachText(prompt, func(_ []byte, start, end, depth int) {
		if depth == 1 && prompt[start] == '"' {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: prependText(text, prompt[start:end])})
		}
	})
	return string(rawjson.Splice(prompt, edits))
}

// prependElement returns the JSON array list with first as its first element. A value that is not
// an array is returned unchanged, for the provider to reject.
func prependElement(first string, list []byte) string {
	separator := ""
	err := rawjson.EachElement(list, func([]byte) bool {
		separator = ","
		return false
	})
	if err != nil {
		return string(list)
	}
	return "[" + first + separator + string(list[1:])
}

// prependText returns a JSON string that holds text, a blank line and the content of the JSON
// string raw. If raw is empty or not a string, the result holds only text.
func prependText(text string, raw []byte) string {
	if original, ok := rawjson.String(raw); ok && original != "" {
		text += "\n\n" + original
	}
	return rawjson.Quote(text)
}
