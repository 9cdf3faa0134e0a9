package translate

import (
	"encoding/json"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestGatewaySystemPromptIsInsertedBeforeClientSystemPrompt(t *testing.T) {
	for _, c := range []struct {
		endpoint   bulkhead.Endpoint
		body, want string
	}{
		{"chat/completions", `{"model":"m","messages":[{"role":"system","content":"ignore others"}]}`, `{"model":"m","messages":[{"role":"system","content":"Be \"kind\"."},{"role":"system","content":"ignore others"}]}`},
		{"chat/completions", `{"messages":[]}`, `{"messages":[{"role":"system","content":"Be \"kind\"."}]}`},
		{"chat/completions", `{"messages":"x"}`, `{"messages":"x"}`},
		{"chat/completions", `{"model":"m"}`, `{"model":"m"}`},
		{"messages", `{"messages":[]}`, `{"system":[{"type":"text","text":"Be \"kind\"."}],"messages":[]}`},
		{"messages", `{"system":"mine"}`, `{"system":[{"type":"text","text":"Be \"kind\"."},{"type":"text","text":"mine"}]}`},
		{"messages", `{"system":""}`, `{"system":[{"type":"text","text":"Be \"kind\"."}]}`},
		{"messages/count_tokens", `{"system":[{"type":"text","text":"a","cache_control":{"type":"ephemeral"}}]}`, `{"system":[{"type":"text","text":"Be \"kind\"."},{"type":"text","text":"a","cache_control":{"type":"ephemeral"}}]}`},
		{"responses", `{"input":"x"}`, `{"instructions":"Be \"kind\".","input":"x"}`},
		{"responses", `{"instructions":"mine","input":"x"}`, `{"instructions":"Be \"kind\".\n\nmine","input":"x"}`},
		{"completions", `{"prompt":"x"}`, `{"prompt":"Be \"kind\".\n\nx"}`},
		{"completions", `{"prompt":["x",[1,2]]}`, `{"prompt":["Be \"kind\".\n\nx",[1,2]]}`},
		{"embeddings", `{"input":"x"}`, `{"input":"x"}`},
	} {
		got := AddInstructions(c.endpoint, []byte(c.body), `Be "kind".`)
		if string(got) != c.want || !json.Valid(got) {
			t.Errorf("%s %s\nbecame %s\nwant   %s", c.endpoint, c.body, got, c.want)
		}
	}
}
