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

// object is a decoded JSON object.
type object = map[string]any

// FromStream merges a complete event stream of the endpoint into a unary response. A stream of many
// small values needs up to ten times its size in memory.
func FromStream(endpoint bulkhead.Endpoint, events []byte) ([]byte, error) {
	completion := object{}
	for len(events) > 0 {
		var raw []byte
		raw, events = sse.CutEvent(events)
		event := sse.ParseEvent(raw)
		if !event.HasData || event.IsDone() {
			continue
		}
		var chunk object
		if err := json.Unmarshal(event.Data, &chunk); err != nil {
			return nil, fmt.Errorf("decode event: %w", err)
		}

		if endpoint != bulkhead.Responses {
			mergeChunk(completion, chunk)
			continue
		}
		// The final event of the Responses API contains the whole response.
		isFinal := chunk["type"] == "response.completed" || chunk["type"] == "response.incomplete"
		if response := rawjson.Find(event.Data, "response"); isFinal && !rawjson.IsNull(response) {
			return response, nil
		}
	}
	return encodeCompletion(endpoint, completion)
}

// mergeChunk adds the next chunk of a stream to completion.
func mergeChunk(completion, chunk object) {
	for _, choice := range objectsIn(chunk["choices"]) {
		if choice["index"] == nil { // some servers omit the index of a single choice
			choice["index"] = 0.0
		}
	}
	mergeMember("", completion, chunk)
}

// encodeCompletion returns the merged chunks as a unary response.
func encodeCompletion(endpoint bulkhead.Endpoint, completion object) ([]byte, error) {
	choices := objectsIn(completion["choices"])
	if len(choices) == 0 {
		return nil, errInvalidResponse
	}
	slices.SortStableFunc(choices, func(a, b object) int { return cmp.Compare(indexMemberOf(a), indexMemberOf(b)) })
	completion["choices"] = choices

	if endpoint == bulkhead.ChatCompletions {
		completion["object"] = "chat.completion"
		for _, choice := range choices {
			delta, _ := choice["delta"].(object)
			choice["message"] = mergeMember("", object{"role": "assistant", "content": nil}, delta)
			delete(choice, "delta")
		}
	}
	return json.Marshal(completion)
}

// objectsIn returns the elements of a decoded JSON array that are objects.
func objectsIn(array any) (objects []object) {
	elements, _ := array.([]any)
	for _, element := range elements {
		if o, ok := element.(object); ok {
			objects = append(objects, o)
		}
	}
	return objects
}

// indexMemberOf returns the member "index" of an array element, or -1 if it has none.
func indexMemberOf(element any) float64 {
	o, _ := element.(object)
	if index, ok := o["index"].(float64); ok {
		return index
	}
	return -1
}

// mergeMember returns the value of the named member after a delta has been applied to it. Text members
// are concatenated, objects are merged by key, arrays by the index of their elements, and all other
// values are replaced. It may modify old.
func mergeMember(name string, old, delta any) any {
	switch delta := delta.(type) {
	case nil:
		return old
	case string:
		switch name {
		case "content", "text", "refusal", "arguments", "reasoning", "reasoning_content", "data", "transcript":
			prefix, _ := old.(string)
			return prefix + delta
		}
	case object:
		merged, ok := old.(object)
		if !ok {
			merged = object{}
		}
		for key, value := range delta {
			merged[key] = mergeMember(key, merged[key], value)
		}
		return merged
	case []any:
		merged, _ := old.([]any)
		return mergeArray(merged, delta)
	}
	return delta
}

// mergeArray merges each element of delta into the element of old with the same index, and appends
// it if there is no such element.
func mergeArray(old, delta []any) []any {
	for _, element := range delta {
		index := indexMemberOf(element)
		i := slices.IndexFunc(old, func(other any) bool { return index >= 0 && indexMemberOf(other) == index })
		if i < 0 {
			i = len(old)
			old = append(old, nil)
		}
		old[i] = mergeMember("", old[i], element)
	}
	return old
}
