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
		for _, word := range s.usedWords {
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
	usedWords []string
}

type jsonObject = map[string]any

// newWord returns a word that has not been used yet, and records it.
func (g *conversationGenerator) newWord() string {
	g.usedWords = append(g.usedWords, fmt.Sprintf("word%04d", len(g.usedWords))) // valid base64, so usable as media
	return g.usedWords[len(g.usedWords)-1]
}

func (g *conversationGenerator) textBlock() jsonObject {
	return jsonObject{"type": "text", "text": g.newWord()}
}

func (g *conversationGenerator) request() jsonObject {
	tool := jsonObject{
		"name":         g.newWord(),
		"description":  g.newWord(),
		"input_schema": jsonObject{"type": "object", "description": g.newWord()},
	}
	var messages []jsonObject
	var results []jsonObject
	for range 1 + g.IntN(4) {
		userContent := slices.Concat(results, []jsonObject{g.textBlock()})
		if g.IntN(4) == 0 {
			userContent = append(userContent, g.mediaBlock())
		}
		messages = append(messages, jsonObject{"role": "user", "content": userContent})
		assistantContent := []jsonObject{g.textBlock()}
		results = nil
		for range g.IntN(3) {
			id := "call_" + fmt.Sprint(len(g.usedWords))
			assistantContent = append(assistantContent, jsonObject{
				"type":  "tool_use",
				"id":    id,
				"name":  tool["name"],
				"input": jsonObject{"a": g.newWord()},
			})
			content := []jsonObject{g.textBlock()}
			if g.IntN(16) == 0 {
				content = append(content, g.mediaBlock())
			}
			results = append(results, jsonObject{"type": "tool_result", "tool_use_id": id, "content": content, "is_error": g.IntN(2) == 0})
		}
		messages = append(messages, jsonObject{"role": "assistant", "content": assistantContent})
	}
	messages = append(messages, jsonObject{"role": "user", "content": append(results, g.textBlock())})
	return jsonObject{
		"model":      "alias",
		"max_tokens": 100,
		"system":     []jsonObject{g.textBlock()},
		"messages":   messages,
		"tools":      []jsonObject{tool},
	}
}

// mediaBlock returns an image or document block. Most are inline, because few providers fetch URLs.
func (g *conversationGenerator) mediaBlock() jsonObject {
	kind := [...][2]string{{"image", "image/png"}, {"document", "application/pdf"}}[g.IntN(2)]
	if g.IntN(8) == 0 {
		return jsonObject{"type": kind[0], "source": jsonObject{"type": "url", "url": "https://example.com/" + g.newWord()}}
	}
	return jsonObject{"type": kind[0], "source": jsonObject{"type": "base64", "media_type": kind[1], "data": g.newWord()}}
}
