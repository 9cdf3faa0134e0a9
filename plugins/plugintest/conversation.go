package plugintest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// testConversations sends random conversations in Anthropic's API. Every word of a conversation must
// appear in the upstream request, unless the adapter rejects a field by name.
func conversations(t *testing.T, a provider.Adapter) {
	if !slices.Contains(a.Info().Endpoints, bulkhead.Messages) {
		t.Skip("the adapter does not serve the endpoint")
	}
	carried := 0
	for seed := range uint64(300) {
		s := &speaker{Rand: rand.New(rand.NewPCG(seed, 1))}
		body, err := json.Marshal(s.request())
		if err != nil {
			t.Fatal(err)
		}
		r, err := a.Request(ctx(t), &provider.Call{Endpoint: bulkhead.Messages, Model: "target-1", Body: body})
		var refused *bulkhead.Error
		if errors.As(err, &refused) && refused.Kind == bulkhead.InvalidRequest && refused.Param != "" {
			continue
		}
		if err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		carried++
		for _, word := range s.said {
			if !strings.Contains(string(r.Body), word) {
				t.Fatalf("%s is lost of %s in %s", word, body, r.Body)
			}
		}
	}
	if carried < 50 {
		t.Errorf("only %d of 300 conversations were translated", carried)
	}
}

// conversationGenerator generates random conversations in which every word is unique.
type speaker struct {
	*rand.Rand
	said []string
}

type object = map[string]any

// newWord returns a word that has not been used yet, and records it.
func (s *speaker) word() string {
	s.said = append(s.said, fmt.Sprintf("word%04d", len(s.said))) // also valid base64
	return s.said[len(s.said)-1]
}

func (s *speaker) text() object { return object{"type": "text", "text": s.word()} }

func (s *speaker) request() object {
	tool := object{"name": s.word(), "description": s.word(), "input_schema": object{"type": "object", "description": s.word()}}
	var messages []object
	var results []object
	for range 1 + s.IntN(4) {
		said := slices.Concat(results, []object{s.text()})
		if s.IntN(4) == 0 {
			said = append(said, s.file())
		}
		messages = append(messages, object{"role": "user", "content": said})
		answer := []object{s.text()}
		results = nil
		for range s.IntN(3) {
			id := "call_" + fmt.Sprint(len(s.said))
			answer = append(answer, object{"type": "tool_use", "id": id, "name": tool["name"], "input": object{"a": s.word()}})
			content := []object{s.text()}
			if s.IntN(16) == 0 {
				content = append(content, s.file())
			}
			results = append(results, object{"type": "tool_result", "tool_use_id": id, "content": content, "is_error": s.IntN(2) == 0})
		}
		messages = append(messages, object{"role": "assistant", "content": answer})
	}
	messages = append(messages, object{"role": "user", "content": append(results, s.text())})
	return object{"model": "alias", "max_tokens": 100, "system": []object{s.text()}, "messages": messages, "tools": []object{tool}}
}

// mediaBlock returns an image or document block. Most are inline, because few providers fetch URLs.
func (s *speaker) file() object {
	kind := [...][2]string{{"image", "image/png"}, {"document", "application/pdf"}}[s.IntN(2)]
	if s.IntN(8) == 0 {
		return object{"type": kind[0], "source": object{"type": "url", "url": "https://example.com/" + s.word()}}
	}
	return object{"type": kind[0], "source": object{"type": "base64", "media_type": kind[1], "data": s.word()}}
}
