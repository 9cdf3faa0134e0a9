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
func testConversations(t *testing.T, a provider.Adapter) {
	if !slices.Contains(a.Info().Endpoints, bulkhead.Messages) {
		t.Skip("the adapter does not serve the endpoint")
	}
	translated := 0
	for seed := range uint64(300) {
		s := &conversationGenerator{Rand: rand.New(rand.NewPCG(seed, 1))}
		body, err := json.Marshal(s.request())
		if err != nil {
			t.Fatal(err)
		}
		r, err := a.Request(testContext(t), &provider.Call{Endpoint: bulkhead.Messages, Model: "target-1", Body: body})
		var refused *bulkhead.Error
		if errors.As(err, &refused) && refused.Kind == bulkhead.InvalidRequest && refused.Param != "" {
			continue
		}
		if err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		translated++
		for _, word := range s.words {
			if !strings.Contains(string(r.Body), word) {
				t.Fatalf("%s is lost of %s in %s", word, body, r.Body)
			}
		}
	}
	if translated < 50 {
		t.Errorf("only %d of 300 conversations were translated", translated)
	}
}

// conversationGenerator generates random conversations in which every word is unique.
type conversationGenerator struct {
	*rand.Rand
	words []string
}

type object = map[string]any

// newWord returns a word that has not been used yet, and records it.
func (g *conversationGenerator) newWord() string {
	g.words = append(g.words, fmt.Sprintf("word%04d", len(g.words))) // also valid base64
	return g.words[len(g.words)-1]
}

func (g *conversationGenerator) textBlock() object {
	return object{"type": "text", "text": g.newWord()}
}

func (g *conversationGenerator) request() object {
	tool := object{"name": g.newWord(), "description": g.newWord(), "input_schema": object{"type": "object", "description": g.newWord()}}
	var messages []object
	var results []object
	for range 1 + g.IntN(4) {
		userContent := slices.Concat(results, []object{g.textBlock()})
		if g.IntN(4) == 0 {
			userContent = append(userContent, g.mediaBlock())
		}
		messages = append(messages, object{"role": "user", "content": userContent})
		assistantContent := []object{g.textBlock()}
		results = nil
		for range g.IntN(3) {
			id := "call_" + fmt.Sprint(len(g.words))
			assistantContent = append(assistantContent, object{
				"type":  "tool_use",
				"id":    id,
				"name":  tool["name"],
				"input": object{"a": g.newWord()},
			})
			content := []object{g.textBlock()}
			if g.IntN(16) == 0 {
				content = append(content, g.mediaBlock())
			}
			results = append(results, object{"type": "tool_result", "tool_use_id": id, "content": content, "is_error": g.IntN(2) == 0})
		}
		messages = append(messages, object{"role": "assistant", "content": assistantContent})
	}
	messages = append(messages, object{"role": "user", "content": append(results, g.textBlock())})
	return object{"model": "alias", "max_tokens": 100, "system": []object{g.textBlock()}, "messages": messages, "tools": []object{tool}}
}

// mediaBlock returns an image or document block. Most are inline, because few providers fetch URLs.
func (g *conversationGenerator) mediaBlock() object {
	kind := [...][2]string{{"image", "image/png"}, {"document", "application/pdf"}}[g.IntN(2)]
	if g.IntN(8) == 0 {
		return object{"type": kind[0], "source": object{"type": "url", "url": "https://example.com/" + g.newWord()}}
	}
	return object{"type": kind[0], "source": object{"type": "base64", "media_type": kind[1], "data": g.newWord()}}
}
