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

// finishes is a read-only table of why a model stopped. Any other reason means that it was done.
var finishes = map[string]translate.FinishReason{"length": translate.Length, "tool_calls": translate.ToolCalls, "content_filter": translate.Filtered}

// calls has the ids of the calls of tools that have begun, by index. Calls side by side have
// an index each, or an id each: some servers leave one of them out.
type calls map[string]string

// members returns the raw values of the named members of an object, in the order of the names.
func members(object []byte, names ...string) (values [5][]byte, err error) {
	err = rawjson.EachMember(object, func(key []byte, start, end int) bool {
		if i := slices.Index(names, string(key)); i >= 0 {
			values[i] = object[start:end]
		}
		return true
	})
	return values, err
}

// read tells w what a chat completion says, or an event of its stream.
func (r calls) read(e *sse.Event, w *translate.Writer) error {
	if e.IsDone() {
		w.Done()
		return nil
	}
	a, err := members(e.Data, "choices", "usage", "error", "service_tier")
	fault := a[2]
	w.AddUsageReport("usage", a[1])
	w.AddUsageReport("service_tier", a[3])
	// What is no list of objects says nothing.
	_ = rawjson.EachElement(a[0], func(choice []byte) bool {
		c, bad := members(choice, "message", "delta", "finish_reason", "error")
		if isBlank(fault) {
			fault = c[3]
		}
		r.tell(c[0], w)
		r.tell(c[1], w)
		if reason, _ := rawjson.String(c[2]); reason != "" {
			w.Finish(finishes[reason], "")
		}
		err = cmp.Or(err, bad)
		return err == nil
	})
	if err == nil && (!isBlank(fault) || string(e.Name) == "error") {
		return &translate.ProviderError{Failure: normalize.ParseInlineFailure(fault)}
	}
	return err
}

// tell takes a message, or a piece of one. Servers have two names for thinking; some use both.
func (r calls) tell(message []byte, w *translate.Writer) {
	m, _ := members(message, "reasoning_content", "reasoning", "content", "refusal", "tool_calls") // nil says nothing
	if isBlank(m[0]) {
		m[0] = m[1]
	}
	say(m[0], w.Thinking, w, 2)
	say(m[2], w.Text, w, 2)
	say(m[3], w.Text, w, 2)
	_ = rawjson.EachElement(m[4], func(call []byte) bool {
		c, _ := members(call, "index", "id", "function")
		f, _ := members(c[2], "name", "arguments")
		given, _ := rawjson.String(c[1])
		id, begun := r[string(c[0])]
		if !begun || given != "" && given != id {
			id = given
			r[string(c[0])] = id
			name, _ := rawjson.String(f[0])
			w.ToolCall(string(c[0])+id, id, name)
		}
		arguments, ok := rawjson.String(f[1])
		if !ok {
			arguments = string(bytes.TrimSpace(f[1])) // an object: Ollama
		}
		w.Arguments(string(c[0])+id, arguments)
		return true
	})
}

// say passes a text on, or a list of texts and thinking: Mistral. Lists lie up to depth deep inside
// each other.
func say(raw []byte, text func(string), w *translate.Writer, depth int) {
	if s, ok := rawjson.String(raw); ok {
		text(s)
	}
	if depth == 0 {
		return
	}
	_ = rawjson.EachElement(raw, func(part []byte) bool {
		say(rawjson.Find(part, "text"), text, w, depth-1)
		say(rawjson.Find(part, "thinking"), w.Thinking, w, depth-1)
		return true
	})
}
