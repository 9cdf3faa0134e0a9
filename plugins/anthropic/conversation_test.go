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

type object = map[string]any

func TestConversationSurvivesRoundTripThroughChat(t *testing.T) {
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
func normalizedContent(t *testing.T, body []byte) (out object) {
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
	stripEquivalentFields(out)
	return out
}

func stripEquivalentFields(v any) {
	switch v := v.(type) {
	case []any:
		for _, e := range v {
			stripEquivalentFields(e)
		}
	case map[string]any:
		delete(v, "Field")
		for _, e := range v {
			stripEquivalentFields(e)
		}
	}
}

// randomConversation returns a random request that both APIs can express.
func randomConversation(r *rand.Rand) object {
	word := func() string { return fmt.Sprintf("w%d <é😀> \"%d\"\n", r.IntN(1000), r.IntN(9)) }
	text := func() object { return object{"type": "text", "text": word()} }
	var messages, results []object
	for i := range 1 + r.IntN(4) {
		if i > 0 {
			response := []object{text()}[:r.IntN(2)]
			results = nil
			for c := range r.IntN(3) {
				id := fmt.Sprintf("toolu_%d_%d", i, c)
				response = append(response, object{"type": "tool_use", "id": id, "name": "f_1", "input": object{"a": word(), "n": []int{1}}})
				results = append(results, object{"type": "tool_result", "tool_use_id": id, "content": []object{text()}})
			}
			if len(response) == 0 {
				response = []object{text()}
			}
			messages = append(messages, object{"role": "assistant", "content": response})
		}
		user := slices.Concat(results, []object{text()})
		if r.IntN(3) == 0 {
			user = append(user, object{"type": "image", "source": object{"type": "base64", "media_type": "image/png", "data": "aGk="}})
		}
		messages = append(messages, object{"role": "user", "content": user})
	}
	o := object{"model": "m", "max_tokens": 1 + r.IntN(5000), "messages": messages, "tools": []object{
		{"name": "f_1", "description": word(), "input_schema": object{"type": "object", "properties": object{"a": object{"$ref": "#/x"}}}},
		{"name": "g", "input_schema": object{"type": "object"}, "strict": true},
	}}
	sometimes := object{
		"system": []object{text()}, "temperature": 0.5, "top_p": 0.25, "top_k": 40, "stop_sequences": []string{"a", "b"},
		"metadata":      object{"user_id": "u"},
		"tool_choice":   []object{{"type": "any", "disable_parallel_tool_use": true}, {"type": "none"}, {"type": "auto", "disable_parallel_tool_use": true}}[r.IntN(3)],
		"output_config": object{"format": object{"type": "json_schema", "schema": object{"type": "object", "additionalProperties": false}}},
	}
	for name, value := range sometimes {
		if r.IntN(2) == 0 {
			o[name] = value
		}
	}
	return o
}
