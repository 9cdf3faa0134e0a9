package gemini_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// The conversation is that of ai.google.dev/gemini-api/docs/thought-signatures, with a client that
// keeps only the ID, name and arguments of a call.
func TestThoughtSignatureIsRecoveredFromToolCallIDInNextTurn(t *testing.T) {
	first := `{"candidates":[{"content":{"role":"model","parts":[` +
		`{"functionCall":{"name":"check_flight","args":{"flight":"AA100"}},"thoughtSignature":"<Signature A+/=>"},` +
		`{"functionCall":{"name":"book_taxi","args":{"time":"10 AM"}}}]},"finishReason":"STOP"}]}`
	c := provider.Call{Endpoint: bulkhead.ChatCompletions, Model: "gemini-3-pro", Body: []byte("{" + minimalMessages + "}")}
	a, err := gemini.New().Response(t.Context(), &c, &provider.UpstreamResponse{Status: 200, Body: []byte(first)})
	if err != nil || a.Err != nil {
		t.Fatalf("%+v, %v", a, err)
	}
	var response struct {
		Choices []struct {
			Message struct {
				Calls []struct {
					ID       string `json:"id"`
					Type     string `json:"type"`
					Function struct {
						Name      string `json:"name"`
						Arguments string `json:"arguments"`
					} `json:"function"`
				} `json:"tool_calls"`
			}
		}
	}
	if err := json.Unmarshal(a.Body, &response); err != nil {
		t.Fatal(err)
	}
	calls := response.Choices[0].Message.Calls
	send := func() (string, error) {
		messages := []any{
			map[string]any{"role": "user", "content": "hi"},
			map[string]any{"role": "assistant", "tool_calls": calls},
			map[string]any{"role": "tool", "tool_call_id": calls[0].ID, "content": "delayed"},
			map[string]any{"role": "tool", "tool_call_id": calls[1].ID, "content": "booked"},
		}
		c.Body, err = json.Marshal(map[string]any{"model": "alias", "messages": messages})
		if err != nil {
			t.Fatal(err)
		}
		r, err := gemini.New().Request(t.Context(), &c)
		if err != nil {
			return "", err
		}
		return string(r.Body), nil
	}
	body, err := send()
	if want, _ := json.Marshal("<Signature A+/=>"); err != nil || strings.Count(body, `"thoughtSignature":`+string(want)) != 1 || strings.Count(body, "thoughtSignature") != 1 {
		t.Errorf("%s, %v", body, err)
	}
	own := calls[0]
	for name, forge := range map[string]func(){
		"one letter":   func() { calls[0].ID = own.ID[:len(own.ID)/2] + "x" + own.ID[len(own.ID)/2+1:] },
		"cut":          func() { calls[0].ID = own.ID[:12] },
		"another tool": func() { calls[0].Function.Name = "book_taxi" },
	} {
		calls[0] = own
		forge()
		var refused *bulkhead.Error
		if body, err := send(); !errors.As(err, &refused) || refused.Status() != 400 || refused.Param != "messages[1].tool_calls[0]" {
			t.Errorf("%s: %s, %v", name, body, err)
		}
	}
}

func TestThoughtSignatureOnTextIsPreserved(t *testing.T) {
	c := provider.Call{Endpoint: bulkhead.Messages, Model: "gemini-3-pro", Body: []byte(`{"max_tokens":9,` + minimalMessages + "}")}
	a, err := gemini.New().Response(t.Context(), &c, &provider.UpstreamResponse{Status: 200, Body: []byte(
		`{"candidates":[{"content":{"parts":[{"text":"so","thought":true},{"text":"a","thoughtSignature":"s1"},{"text":"","thoughtSignature":"s2"}]},"finishReason":"STOP"}]}`)})
	if err != nil || a.Err != nil {
		t.Fatalf("%+v, %v", a, err)
	}
	c.Body = []byte(`{"max_tokens":9,"messages":[{"role":"user","content":"hi"},{"role":"assistant","content":[{"type":"thinking","thinking":"hm","signature":"of another model"},{"type":"text","text":"b"}]},` +
		`{"role":"assistant","content":` + string(rawjson.Find(a.Body, "content")) + `},{"role":"user","content":"go"}]}`)
	r, err := gemini.New().Request(t.Context(), &c)
	if want := `{"parts":[{"text":"b"},{"text":"a","thoughtSignature":"s1"},{"text":"","thoughtSignature":"s2"}],"role":"model"}`; err != nil || !strings.Contains(string(r.Body), want) {
		t.Errorf("%+v, %v, want %s", r, err, want)
	}
}
