package convert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// object is a JSON object.
type object = map[string]any

// FromStream returns the plain answer that a complete event stream of the endpoint makes up.
// events are whole events. Many small values take ten times their size of memory.
func FromStream(e bulkhead.Endpoint, events []byte) ([]byte, error) {
	answer := object{}
	for len(events) > 0 {
		var one []byte
		one, events = sse.CutEvent(events)
		event := sse.ParseEvent(one)
		if !event.HasData || event.IsDone() {
			continue
		}
		var chunk object
		if err := json.Unmarshal(event.Data, &chunk); err != nil {
			return nil, fmt.Errorf("read event: %w", err)
		}
		if e != bulkhead.Responses {
			for _, c := range objects(chunk["choices"]) {
				if c["index"] == nil { // it is the only one
					c["index"] = 0.0
				}
			}
			join("", answer, chunk)
		} else if chunk["type"] == "response.completed" || chunk["type"] == "response.incomplete" {
			if response := rawjson.Find(event.Data, "response"); !rawjson.IsNull(response) {
				return response, nil
			}
		}
	}
	choices := objects(answer["choices"])
	if len(choices) == 0 {
		return nil, errForm
	}
	slices.SortStableFunc(choices, func(a, b object) int { return cmp.Compare(index(a), index(b)) })
	answer["choices"] = choices
	if e == bulkhead.ChatCompletions {
		answer["object"] = "chat.completion"
		for _, c := range choices {
			message, _ := c["delta"].(object)
			c["message"] = join("", object{"role": "assistant", "content": nil}, message)
			delete(c, "delta")
		}
	}
	return json.Marshal(answer)
}

// objects returns the objects in the array v.
func objects(v any) (out []object) {
	list, _ := v.([]any)
	for _, e := range list {
		if o, ok := e.(object); ok {
			out = append(out, o)
		}
	}
	return out
}

// index returns the place of an element among those of its list; -1 = behind the others.
func index(element any) float64 {
	o, _ := element.(object)
	if n, ok := o["index"].(float64); ok {
		return n
	}
	return -1
}

// join returns old with a later piece: texts grow, the members of objects and elements
// with the same index join, all else is replaced. name is that of the member.
func join(name string, old, piece any) any {
	switch p := piece.(type) {
	case nil:
		return old
	case string:
		switch name {
		case "content", "text", "refusal", "arguments", "reasoning", "reasoning_content", "data", "transcript":
			before, _ := old.(string)
			return before + p
		}
	case object:
		o, ok := old.(object)
		if !ok {
			o = object{}
		}
		for k, v := range p {
			o[k] = join(k, o[k], v)
		}
		return o
	case []any:
		list, _ := old.([]any)
		for _, e := range p {
			i := slices.IndexFunc(list, func(other any) bool { return index(e) >= 0 && index(other) == index(e) })
			if i < 0 {
				i, list = len(list), append(list, nil)
			}
			list[i] = join("", list[i], e)
		}
		return list
	}
	return piece
}
