package translate_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// failoverProviders lists providers, each with a response that has thinking and a tool call, and the
// call IDs that it accepts.
var failoverProviders = []struct {
	name, model string
	adapter     provider.Adapter
	reply       string
	id          string // regular expression for the call IDs that the provider accepts
	signature   string // thinking signature that must be sent back to this provider
}{
	{"gemini", "gemini-3-pro", gemini.New(), `{"candidates":[{"content":{"parts":[{"text":"hm","thought":true},{"text":"w1_","thoughtSignature":"c2lnbmF0dXJlIG9mIGEgdGV4dA=="},` +
		`{"functionCall":{"name":"f","args":{"a":"w2_"}},"thoughtSignature":"c2lnbmF0dXJlIG9mIGEgY2FsbA=="},{"functionCall":{"name":"f","args":{"a":"w3_"}}}]},"finishReason":"STOP"}]}`, `.+`, "c2lnbmF0dXJlIG9mIGEgdGV4dA=="},
	{"claude", "claude-opus-4-5", anthropic.New(), `{"id":"msg_1","type":"message","role":"assistant","content":[{"type":"thinking","thinking":"hm","signature":"RXE4Q0Nrb="},{"type":"text","text":"w1_"},` +
		`{"type":"tool_use","id":"toolu_1","name":"f","input":{"a":"w2_"}},{"type":"tool_use","id":"toolu_2","name":"f","input":{"a":"w3_"}}],"stop_reason":"tool_use","usage":{"input_tokens":5,"output_tokens":5}}`, `[a-zA-Z0-9_-]+`, "RXE4Q0Nrb="},
	{"nova", "amazon.nova-pro-v1:0", bedrock.New(), `{"output":{"message":{"role":"assistant","content":[{"reasoningContent":{"reasoningText":{"text":"hm"}}},{"text":"w1_"},` +
		`{"toolUse":{"toolUseId":"tooluse_1","name":"f","input":{"a":"w2_"}}},{"toolUse":{"toolUseId":"tooluse_2","name":"f","input":{"a":"w3_"}}}]}},"stopReason":"tool_use","usage":{"inputTokens":5,"outputTokens":5,"totalTokens":10}}`, `[a-zA-Z0-9_-]{1,64}`, ""},
	{"openai", "gpt-5", openai.New(), `{"choices":[{"index":0,"message":{"role":"assistant","content":"w1_","tool_calls":[{"id":"call_1","type":"function","function":{"name":"f","arguments":"{\"a\":\"w2_\"}"}},{"id":"call_2","type":"function","function":{"name":"f","arguments":"{\"a\":\"w3_\"}"}}]},"finish_reason":"tool_calls"}]}`,
		`.{1,40}`, ""},
}

// Thinking signatures must return to the provider that made them, and reach no other.
func TestConversationWithThinkingAndToolCallsCanSwitchProviders(t *testing.T) {
	for _, from := range failoverProviders {
		for _, to := range failoverProviders {
			for _, e := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Messages, bulkhead.Responses} {
				if from.name == "openai" && e == bulkhead.Responses {
					continue // the provider speaks the client's API, so nothing is translated
				}
				c := provider.Call{Endpoint: e, Model: from.model, Body: []byte(`{"model":"m","max_tokens":999,"messages":[{"role":"user","content":"hi"}]}`)}
				if e == bulkhead.Responses {
					c.Body = []byte(`{"model":"m","input":"hi"}`)
				}
				a, err := from.adapter.Response(t.Context(), &c, &provider.UpstreamResponse{Status: 200, Body: []byte(from.reply)})
				if err != nil || a.Err != nil {
					t.Errorf("%s %s: %+v, %v", from.name, e, a, err)
					continue
				}
				if a.Body == nil {
					a.Body = []byte(from.reply)
				}
				c.Model, c.Body = to.model, followUpRequest(t, e, a.Body)
				r, err := to.adapter.Request(t.Context(), &c)
				if err != nil {
					t.Errorf("%s to %s, %s: %v", from.name, to.name, e, err)
					continue
				}
				for _, id := range callIDPattern.FindAllStringSubmatch(string(r.Body), -1) {
					if !regexp.MustCompile("^" + to.id + "$").MatchString(id[1]) {
						t.Errorf("%s to %s, %s: id %s", from.name, to.name, e, id[1])
					}
				}
				if markers, calls := tracerWordOrCacheBreakpointPattern.FindAllString(string(r.Body), -1), callIDPattern.FindAllStringSubmatch(string(r.Body), -1); !slices.Equal(markers, []string{"w1_", "w2_", "w3_", "w4_", "w5_"}) ||
					len(calls) != 4 || calls[0][1] != calls[2][1] || calls[1][1] != calls[3][1] || calls[0][1] == calls[1][1] {
					t.Errorf("%s to %s, %s: %s of calls %s in %s", from.name, to.name, e, markers, calls, r.Body)
				}
				if from.name == to.name && e != bulkhead.ChatCompletions && !strings.Contains(string(r.Body), from.signature) {
					t.Errorf("%s, %s: the signature does not come back in %s", from.name, e, r.Body)
				}
				if from.name != to.name && strings.Contains(string(r.Body), "c2lnbmF0dXJl") || strings.Contains(string(r.Body), `"signature":""`) || strings.Contains(string(r.Body), "encrypted_content") {
					t.Errorf("%s to %s, %s: a foreign signature in %s", from.name, to.name, e, r.Body)
				}
			}
		}
	}
}

// followUpRequest returns the request that a client sends after running the tool call in a response.
func followUpRequest(t *testing.T, e bulkhead.Endpoint, response []byte) []byte {
	var a struct {
		Choices []struct {
			Message json.RawMessage
		}
		Content json.RawMessage
		Output  json.RawMessage
	}
	if err := json.Unmarshal(response, &a); err != nil {
		t.Fatal(err)
	}
	id := regexp.MustCompile(`"(?:call_id":"([^"]*)"|id":"([^"]*)","(?:type":"function"|name"|input"))`).FindAllSubmatch(response, -1)
	if len(id) != 2 {
		t.Fatalf("not two calls in %s", response)
	}
	results := func(form string) string {
		return fmt.Sprintf(form+","+form, slices.Concat(id[0][1:]...), "w4_", slices.Concat(id[1][1:]...), "w5_") // only one capture group of each match is set
	}
	switch e {
	case bulkhead.Responses:
		return fmt.Appendf(nil, `{"model":"m","input":[{"role":"user","content":"hi"},%s,%s]}`, bytes.Trim(a.Output, "[]"), results(`{"type":"function_call_output","call_id":"%s","output":"%s"}`))
	case bulkhead.Messages:
		return fmt.Appendf(nil, `{"model":"m","max_tokens":999,"messages":[{"role":"user","content":"hi"},{"role":"assistant","content":%s},{"role":"user","content":[%s]}]}`,
			a.Content, results(`{"type":"tool_result","tool_use_id":"%s","content":"%s"}`))
	}
	return fmt.Appendf(nil, `{"model":"m","max_tokens":999,"messages":[{"role":"user","content":"hi"},%s,%s]}`, a.Choices[0].Message, results(`{"role":"tool","tool_call_id":"%s","content":"%s"}`))
}
