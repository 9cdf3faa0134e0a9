package anthropic_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

type jsonObject = map[string]any

func TestConversationIsUnchangedAfterTranslationToChatCompletionsAndBack(t *testing.T) {
	for seed := range uint64(testbed.Scale(500)) {
		body, err := json.Marshal(randomConversation(rand.New(rand.NewPCG(seed, 1))))
		if err != nil {
			t.Fatal(err)
		}
		first := provider.Call{Endpoint: bulkhead.Messages, Model: "claude-sonnet-4-5", Body: body}
		chat, err := openai.New().Request(t.Context(), &first)
		if err != nil {
			t.Fatalf("%v\n%s", err, body)
		}
		back, err := anthropic.New().Request(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Model: "claude-sonnet-4-5", Body: chat.Body})
		if err != nil {
			t.Fatalf("%v\n%s\n%s", err, body, chat.Body)
		}
		want, got := normalizedContent(t, body), normalizedContent(t, back.Body)
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d\n%s\n%s\n%s\ngot  %+v\nwant %+v", seed, body, chat.Body, back.Body, got, want)
		}
	}
}

// normalizedContent returns the content of a Messages request in a form that ignores equivalent
// spellings.
func normalizedContent(t *testing.T, body []byte) (out jsonObject) {
	t.Helper()
	turn, err := translate.ParseRequest(&provider.Call{Endpoint: bulkhead.Messages, Body: body})
	if err != nil {
		t.Fatalf("%v\n%s", err, body)
	}
	raw, err := json.Marshal(turn)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(raw, &out); err != nil {
		t.Fatal(err)
	}
	normalizeEquivalentJSON(out)
	return out
}

func normalizeEquivalentJSON(v any) {
	switch v := v.(type) {
	case []any:
		for _, e := range v {
			normalizeEquivalentJSON(e)
		}
	case map[string]any:
		delete(v, "Field")
		for _, e := range v {
			normalizeEquivalentJSON(e)
		}
	}
}

// randomConversation returns a random request that both APIs can express.
func randomConversation(r *rand.Rand) jsonObject {
	word := func() string { return fmt.Sprintf("w%d <é😀> \"%d\"\n", r.IntN(1000), r.IntN(9)) }
	text := func() jsonObject { return jsonObject{"type": "text", "text": word()} }
	var messages, results []jsonObject
	for i := range 1 + r.IntN(4) {
		if i > 0 {
			response := []jsonObject{text()}[:r.IntN(2)]
			results = nil
			for c := range r.IntN(3) {
				id := fmt.Sprintf("toolu_%d_%d", i, c)
				response = append(response, jsonObject{"type": "tool_use", "id": id, "name": "f_1", "input": jsonObject{"a": word(), "n": []int{1}}})
				results = append(results, jsonObject{"type": "tool_result", "tool_use_id": id, "content": []jsonObject{text()}})
			}
			if len(response) == 0 {
				response = []jsonObject{text()}
			}
			messages = append(messages, jsonObject{"role": "assistant", "content": response})
		}
		user := slices.Concat(results, []jsonObject{text()})
		if r.IntN(3) == 0 {
			user = append(user, jsonObject{"type": "image", "source": jsonObject{"type": "base64", "media_type": "image/png", "data": "aGk="}})
		}
		messages = append(messages, jsonObject{"role": "user", "content": user})
	}
	o := jsonObject{"model": "m", "max_tokens": 1 + r.IntN(5000), "messages": messages, "tools": []jsonObject{
		{"name": "f_1", "description": word(), "input_schema": jsonObject{"type": "object", "properties": jsonObject{"a": jsonObject{"$ref": "#/x"}}}},
		{"name": "g", "input_schema": jsonObject{"type": "object"}, "strict": true},
	}}
	sometimes := jsonObject{
		"system": []jsonObject{text()}, "temperature": 0.5, "top_p": 0.25, "top_k": 40, "stop_sequences": []string{"a", "b"},
		"metadata":      jsonObject{"user_id": "u"},
		"tool_choice":   []jsonObject{{"type": "any", "disable_parallel_tool_use": true}, {"type": "none"}, {"type": "auto", "disable_parallel_tool_use": true}}[r.IntN(3)],
		"output_config": jsonObject{"format": jsonObject{"type": "json_schema", "schema": jsonObject{"type": "object", "additionalProperties": false}}},
	}
	for name, value := range sometimes {
		if r.IntN(2) == 0 {
			o[name] = value
		}
	}
	return o
}
