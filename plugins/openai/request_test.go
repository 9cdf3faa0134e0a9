package openai

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

func TestRewritingModelAndLimitsLeavesOtherRequestBytesUnchanged(t *testing.T) {
	big := map[string]string{"max_tokens_field": "max_completion_tokens"}
	for _, c := range []struct {
		name     string
		endpoint bulkhead.Endpoint
		stream   bool
		max      int64
		options  map[string]string
		in, out  string
	}{
		{"model only", "chat/completions", false, 0, nil, `{ "model" : "fast" , "x":1.50}`, `{ "model" : "m" , "x":1.50}`},
		{"no model", "chat/completions", false, 0, nil, `{"x":1}`, `{"model":"m","x":1}`},
		{"escaped key", "chat/completions", false, 0, nil, `{"mod\u0065l":"fast"}`, `{"mod\u0065l":"m"}`},
		{"only the top level", "chat/completions", false, 5, nil, `{"a":{"model":"x","max_tokens":9},"model":"fast","max_tokens":3}`, `{"a":{"model":"x","max_tokens":9},"model":"m","max_tokens":3}`},
		{"usage added", "chat/completions", true, 0, nil, `{"model":"f"}`, `{"stream_options":{"include_usage":true},"model":"m"}`},
		{"usage turned on", "completions", true, 0, nil, `{"model":"f","stream_options":{"include_usage": false ,"x":1}}`, `{"model":"m","stream_options":{"include_usage":true,"x":1}}`},
		{"usage into options", "chat/completions", true, 0, nil, `{"stream_options":{"x":1},"model":"f"}`, `{"stream_options":{"include_usage":true,"x":1},"model":"m"}`},
		{"usage for null", "chat/completions", true, 0, nil, `{"stream_options":null,"model":"f"}`, `{"stream_options":{"include_usage":true},"model":"m"}`},
		{"usage off", "chat/completions", true, 0, map[string]string{"stream_usage": "off"}, `{"model":"f"}`, `{"model":"m"}`},
		{"responses say it anyway", "responses", true, 0, nil, `{"model":"f"}`, `{"model":"m"}`},
		{"output limit added", "chat/completions", false, 7, nil, `{"model":"f"}`, `{"max_tokens":7,"model":"m"}`},
		{"other output limit added", "chat/completions", false, 7, big, `{"model":"f"}`, `{"max_completion_tokens":7,"model":"m"}`},
		{"completions know one", "completions", false, 7, big, `{"model":"f"}`, `{"max_tokens":7,"model":"m"}`},
		{"output limit of responses", "responses", false, 7, nil, `{"model":"f","max_output_tokens":100}`, `{"model":"m","max_output_tokens":7}`},
		{"output limit of responses added", "responses", false, 7, nil, `{"model":"f"}`, `{"max_output_tokens":7,"model":"m"}`},
		{"lower stays", "chat/completions", false, 7, nil, `{"model":"f","max_completion_tokens":3}`, `{"model":"m","max_completion_tokens":3}`},
		{"both clamped", "chat/completions", false, 7, nil, `{"max_tokens":8,"model":"f","max_completion_tokens":9}`, `{"max_tokens":7,"model":"m","max_completion_tokens":7}`},
		{"unlimited clamped", "chat/completions", false, 7, nil, `{"model":"f","max_tokens":-1}`, `{"model":"m","max_tokens":7}`},
		{"null output limit", "chat/completions", false, 7, nil, `{"model":"f","max_tokens":null}`, `{"model":"m","max_tokens":7}`},
		{"llama.cpp's own", "chat/completions", false, 7, nil, `{"model":"f","n_predict":500}`, `{"max_tokens":7,"model":"m","n_predict":7}`},
		{"of several servers", "completions", false, 7, nil, `{"model":"f","max_tokens":5,"num_predict":-2,"max_new_tokens":9}`, `{"model":"m","max_tokens":5,"num_predict":7,"max_new_tokens":7}`},
		{"Ollama's own", "chat/completions", false, 7, nil, `{"options":{"num_predict": 500,"x":[1]},"model":"f"}`, `{"max_tokens":7,"options":{"num_predict": 7,"x":[1]},"model":"m"}`},
		{"another API's bounds nothing", "responses", false, 7, nil, `{"model":"f","max_tokens":3}`, `{"max_output_tokens":7,"model":"m","max_tokens":3}`},
		{"reasoning", "chat/completions", false, 7, nil, `{"model":"f","reasoning_effort":"low"}`, `{"max_completion_tokens":7,"model":"m","reasoning_effort":"low"}`},
		{"reasoning, but the provider differs", "chat/completions", false, 7, map[string]string{"max_tokens_field": "max_tokens"},
			`{"model":"f","reasoning_effort":"low"}`, `{"max_tokens":7,"model":"m","reasoning_effort":"low"}`},
		{"the client's field", "chat/completions", false, 7, nil, `{"model":"f","max_completion_tokens":null}`, `{"model":"m","max_completion_tokens":7}`},
		{"only ids are shortened", "chat/completions", false, 0, nil, `{"model":"f","tools":[{"function":{"name":"gemini_search"}}],"messages":[{"tool_call_id": "gemini_x"}]}`,
			`{"model":"m","tools":[{"function":{"name":"gemini_search"}}],"messages":[{"tool_call_id": "call_d5c5c00dd0019f3216dcd938cae8d5b5"}]}`},
		{"embeddings have none", "embeddings", false, 7, nil, `{"model":"f"}`, `{"model":"m"}`},
	} {
		r, err := New().Request(t.Context(), &provider.Call{
			Endpoint: c.endpoint, Model: "m", Body: []byte(c.in), Stream: c.stream, MaxOutput: c.max, Options: c.options,
		})
		if err != nil || string(r.Body) != c.out || !json.Valid(r.Body) {
			t.Errorf("%s: %s, %v; want %s", c.name, r.Body, err, c.out)
		}
	}
}

func TestReasoningModelsAreRecognizedByName(t *testing.T) {
	for name, want := range map[string]bool{
		"o1": true, "o4-mini": true, "openai/o3": true, "gpt-5.1": true, "gpt-5-mini": true,
		"gpt-4o": false, "gpt-35-turbo": false, "gpt-oss-20b": false, "olmo-2": false, "o": false, "gpt-": false, "": false, "qwen3": false,
	} {
		if isReasoningModel(name) != want {
			t.Errorf("%q: %v", name, !want)
		}
	}
}

func TestRequestFieldsOfWrongJSONTypeAreRejected(t *testing.T) {
	for body, param := range map[string]string{
		`{"max_tokens":"100"}`: "max_tokens", `{"max_completion_tokens":1e9}`: "max_completion_tokens", `{"stream_options":[]}`: "stream_options",
		`{"max_tokens":99999999999999999999}`: "max_tokens",
	} {
		_, err := New().Request(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Body: []byte(body), Stream: true, MaxOutput: 5})
		if e := bulkhead.AsError(err); e.Kind != bulkhead.InvalidRequest || e.Param != param {
			t.Errorf("%s: %v", body, err)
		}
	}
	parseErr := &provider.Call{Endpoint: bulkhead.ChatCompletions, Body: []byte(`{}`), Options: map[string]string{"organization": "a\r\nHost: evil"}}
	if r, err := New().Request(t.Context(), parseErr); err == nil {
		t.Errorf("a header with line ends: %v", r.Header)
	}
}

// sampleBody returns a request body of 1 KB.
func sampleBody() []byte {
	return []byte(`{"model":"fast","messages":[{"role":"system","content":"` + strings.Repeat("s", 300) + `"},{"role":"user","content":"` +
		strings.Repeat("lorem \\\"ipsum\\\" ", 36) + `"}],"temperature":0.2,"max_tokens":100,"stream":true}`)
}

func BenchmarkRequest(b *testing.B) {
	c := &provider.Call{Endpoint: bulkhead.ChatCompletions, Model: "gpt-4o-mini", Body: sampleBody(), Stream: true, MaxOutput: 50}
	b.SetBytes(int64(len(c.Body)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := New().Request(b.Context(), c); err != nil {
			b.Fatal(err)
		}
	}
}

func TestResponsesRequestWithNonOpenAIReasoningIsSentAsChatCompletion(t *testing.T) {
	for _, member := range []string{`"encrypted_content":"gemini_a"`, `"encrypted_content": "gemini_a"`} {
		c := provider.Call{Endpoint: bulkhead.Responses, Model: "m", Body: []byte(`{"input":[{"type":"reasoning","summary":[],` + member + `},{"role":"user","content":"hi"}]}`)}
		if r, err := New().Request(t.Context(), &c); err != nil || r.Path != "/chat/completions" {
			t.Errorf("%s: %+v, %v", member, r, err)
		}
	}
}
