package openai

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// finishReasons is a read-only table of the API's finish reasons. Any other reason maps to
// translate.Stopped.
var finishReasons = map[string]translate.FinishReason{
	"length":         translate.Length,
	"tool_calls":     translate.ToolCalls,
	"content_filter": translate.Filtered,
}

// maxContentPartNestingDepth is how deeply arrays of content parts may be nested.
const maxContentPartNestingDepth = 2

// chatReader passes one chat completion to a translate.Writer. It maps the raw index of each tool
// call to the call's ID. Both are needed to tell parallel calls apart, because some servers omit
// one of them.
type chatReader map[string]string

// findFields returns the raw values of up to five named fields of a JSON object, in the order of
// names. A missing field is nil.
func findFields(object []byte, names ...string) (values [5][]byte, err error) {
	err = rawjson.EachMember(object, func(key []byte, start, end int) bool {
		if i := slices.Index(names, string(key)); i >= 0 {
			values[i] = object[start:end]
		}
		return true
	})
	return values, err
}

// read passes a chat completion, or one chunk of its stream, to w.
func (r chatReader) read(e *sse.Event, w *translate.Writer) error {
	if e.IsDone() {
		w.Done()
		return nil
	}
	fields, err := findFields(e.Data, "choices", "usage", "error", "service_tier")
	choices, errorValue := fields[0], fields[2]
	w.AddUsageReport("usage", fields[1])
	w.AddUsageReport("service_tier", fields[3])

	// A chunk without an array of choices has no content, so that error is ignored.
	_ = rawjson.EachElement(choices, func(choice []byte) bool {
		choiceFields, choiceErr := findFields(choice, "message", "delta", "finish_reason", "error")
		if isBlank(errorValue) {
			errorValue = choiceFields[3]
		}
		r.readMessage(choiceFields[0], w)
		r.readMessage(choiceFields[1], w)
		if reason, _ := rawjson.String(choiceFields[2]); reason != "" {
			w.Finish(finishReasons[reason], "")
		}
		err = cmp.Or(err, choiceErr)
		return err == nil
	})
	if err == nil && (!isBlank(errorValue) || string(e.Name) == "error") {
		return &translate.ProviderError{Failure: normalize.ParseInlineFailure(errorValue)}
	}
	return err
}

// readMessage passes a chat message or delta, which may be nil, to w.
func (r chatReader) readMessage(message []byte, w *translate.Writer) {
	fields, _ := findFields(message, "reasoning_content", "reasoning", "content", "refusal", "tool_calls")
	reasoning := fields[0]
	if isBlank(reasoning) { // some servers send the same reasoning under both names
		reasoning = fields[1]
	}
	readContent(reasoning, w.Thinking, w, maxContentPartNestingDepth)
	readContent(fields[2], w.Text, w, maxContentPartNestingDepth)
	readContent(fields[3], w.Text, w, maxContentPartNestingDepth)
	_ = rawjson.EachElement(fields[4], func(call []byte) bool {
		r.readToolCall(call, w)
		return true
	})
}

// readToolCall passes a tool call, or a delta of it, to w.
func (r chatReader) readToolCall(call []byte, w *translate.Writer) {
	fields, _ := findFields(call, "index", "id", "function")
	function, _ := findFields(fields[2], "name", "arguments")
	index := string(fields[0])
	givenID, _ := rawjson.String(fields[1])

	id, known := r[index]
	hasNewID := givenID != "" && givenID != id
	if !known || hasNewID {
		id = givenID
		r[index] = id
		name, _ := rawjson.String(function[0])
		w.ToolCall(index+id, id, name)
	}

	arguments, ok := rawjson.String(function[1])
	if !ok {
		arguments = string(bytes.TrimSpace(function[1])) // Ollama sends an object instead of a string
	}
	w.Arguments(index+id, arguments)
}

// readContent passes the content raw to text if it is a string. Mistral sends an array of text and
// thinking parts instead, which is followed up to depth levels.
func readContent(raw []byte, text func(string), w *translate.Writer, depth int) {
	if s, ok := rawjson.String(raw); ok {
		text(s)
	}
	if depth == 0 {
		return
	}
	_ = rawjson.EachElement(raw, func(part []byte) bool {
		readContent(rawjson.Find(part, "text"), text, w, depth-1)
		readContent(rawjson.Find(part, "thinking"), w.Thinking, w, depth-1)
		return true
	})
}
