package bedrock_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

const (
	minimalMessages = `"messages":[{"role":"user","content":"hi"}]`
	toolCallHistory = `{"role":"user","content":"hi"},{"role":"assistant","content":null,"tool_calls":[{"id":"a","type":"function","function":{"name":"f","arguments":"{\"x\":1}"}},{"id":"b","type":"function","function":{"name":"f","arguments":""}}]},` +
		`{"role":"tool","tool_call_id":"b","content":"2"},{"role":"tool","tool_call_id":"a","content":"1"}`
	expectedToolResults = `{"content":[{"toolResult":{"content":[{"text":"1"}],"toolUseId":"a"}},{"toolResult":{"content":[{"text":"2"}],"toolUseId":"b"}}`
)

func toolDefinition(name string) string {
	return `,"tools":[{"type":"function","function":{"name":"` + name + `","parameters":{"type":"object","properties":{"a":{"$ref":"#"}}}}}]`
}

func TestRequestIsTranslatedToConverseOrErrorNamesUnsupportedField(t *testing.T) {
	for _, c := range []struct {
		name     string
		endpoint bulkhead.Endpoint
		body     string // fields of the client's request, without the braces
		want     string // a fragment of the upstream request, or the rejected field
	}{
		{"limits", "", minimalMessages + `,"max_tokens":9,"temperature":0.5,"top_p":0.5,"stop":["x"]`, `"inferenceConfig":{"maxTokens":9,"stopSequences":["x"],"temperature":0.5,"topP":0.5}`},
		{"top_k", bulkhead.Messages, minimalMessages + `,"max_tokens":9,"top_k":5`, `"additionalModelRequestFields":{"inferenceConfig":{"topK":5}}`},
		{"turns", "", `"messages":[{"role":"system","content":"a"},{"role":"user","content":"b"},{"role":"user","content":"c"},{"role":"system","content":"d"},{"role":"user","content":""},{"role":"user","content":"e"}]`,
			`"messages":[{"content":[{"text":"b"},{"text":"c"},{"text":"d"},{"text":"e"}],"role":"user"}],"system":[{"text":"a"}]`},
		{"first the assistant", "", `"messages":[{"role":"assistant","content":"hello"},{"role":"user","content":"hi"}]`,
			`"messages":[{"content":[{"text":"Please continue."}],"role":"user"},{"content":[{"text":"hello"}],"role":"assistant"},{"content":[{"text":"hi"}],"role":"user"}]`},
		{"results together", "", `"messages":[` + toolCallHistory + `]` + toolDefinition("f"), expectedToolResults + `],"role":"user"}`},
		{"id with a signature", "", strings.ReplaceAll(`"messages":[`+toolCallHistory+`]`, `"a"`, `"`+strings.Repeat("a", 65)+`"`) + toolDefinition("f"), `"toolUseId":"635361c48bb9eab14198e76ea8ab7f1a41685d6ad62aa9146d301d4f17eb0ae0"`}, // SHA-256
		{"calls of the past need a tool", "", `"messages":[` + toolCallHistory + `,{"role":"user","content":"go"}]`, expectedToolResults + `,{"text":"go"}],"role":"user"}],"toolConfig":{"tools":[{`},
		{"no call wanted", "", `"messages":[` + toolCallHistory + `],"tool_choice":"none"` + toolDefinition("f"), `"toolConfig":{"tools":[{"toolSpec":{"description":"Never call this."`},
		{"no call wanted, none made", "", minimalMessages + `,"tool_choice":"none"` + toolDefinition("f"), `{"messages":[{"content":[{"text":"hi"}],"role":"user"}]}`},
		{"schema as it is", "", minimalMessages + toolDefinition("f"), `"inputSchema":{"json":{"type":"object","properties":{"a":{"$ref":"#"}}}}`},
		{"one tool", "", minimalMessages + `,"tool_choice":{"type":"function","function":{"name":"f"}}` + toolDefinition("f"), `"toolChoice":{"tool":{"name":"f"}}`},
		{"schema of the response", "", minimalMessages + `,"response_format":{"type":"json_schema","json_schema":{"name":"n","schema":{"type":"object"}}}`,
			`"textFormat":{"structure":{"jsonSchema":{"name":"n","schema":"{\"type\":\"object\"}"}},"type":"json_schema"}`},
		{"document", bulkhead.Messages, `"max_tokens":9,"messages":[{"role":"user","content":[{"type":"document","source":{"type":"text","media_type":"text/plain","data":"abc"}},{"type":"text","text":"sum up"}]}]`,
			`{"document":{"format":"txt","name":"document 1","source":{"bytes":"YWJj"}}}`},

		{"long name of a tool", "", minimalMessages + toolDefinition(strings.Repeat("f", 65)), "tools[0]"},
		{"dot in the name of a tool", "", minimalMessages + toolDefinition("a.b"), "tools[0]"},
		{"picture at an address", "", `"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://example.com/a.png"}}]}]`, "messages[0].content[0]"},
		{"any JSON object", "", minimalMessages + `,"response_format":{"type":"json_object"}`, "response_format"},
		{"temperature above 1", "", minimalMessages + `,"temperature":1.5`, "temperature"},
		{"two responses", "", minimalMessages + `,"n":2`, "n"},
	} {
		if c.endpoint == "" {
			c.endpoint = bulkhead.ChatCompletions
		}
		r, err := bedrock.New().Request(t.Context(), &provider.Call{Endpoint: c.endpoint, Model: "amazon.nova-pro-v1:0", Body: []byte("{" + c.body + "}")})
		var refused *bulkhead.Error
		if errors.As(err, &refused) && refused.Kind == bulkhead.InvalidRequest && refused.Param == c.want {
			continue
		}
		if err != nil || !strings.Contains(string(r.Body), c.want) {
			t.Errorf("%s: %+v, %v, want %s", c.name, r, err, c.want)
		}
	}
}

func TestReasoningSettingIsSentInTheFieldThatTheModelVendorExpects(t *testing.T) {
	for _, c := range [][3]string{ // model, extra request fields, expected additionalModelRequestFields
		{"global.amazon.nova-2-lite-v1:0", `"reasoning_effort":"xhigh"`, `{"reasoningConfig":{"maxReasoningEffort":"high","type":"enabled"}}`},
		{"global.amazon.nova-2-lite-v1:0", `"reasoning_effort":"high","max_tokens":9`, `{"reasoningConfig":{"maxReasoningEffort":"medium","type":"enabled"}}`},
		{"amazon.nova-pro-v1:0", `"reasoning_effort":"high"`, ""},
		{"openai.gpt-oss-120b-1:0", `"reasoning_effort":"minimal"`, `{"reasoning_effort":"low"}`},
		{"us.openai.gpt-5.6-luna", `"reasoning_effort":"high"`, `{"reasoning":{"effort":"high"}}`},
		{"meta.llama4-scout-17b-instruct-v1:0", `"reasoning_effort":"high"`, ""},
		{"global.amazon.nova-2-lite-v1:0", `"reasoning_effort":"none"`, ""},
	} {
		r, err := bedrock.New().Request(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Model: c[0], Body: []byte("{" + minimalMessages + "," + c[1] + "}")})
		if err != nil {
			t.Fatal(c, err)
		}
		if got := string(rawjson.Find(r.Body, "additionalModelRequestFields")); got != c[2] {
			t.Errorf("%s with %s: %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestModelIDIsEscapedInPath(t *testing.T) {
	for model, want := range map[string]string{
		"amazon.nova-pro-v1:0": "/model/amazon.nova-pro-v1%3A0/converse-stream",
		"arn:aws:bedrock:eu-west-1:1:application-inference-profile/a": "/model/arn%3Aaws%3Abedrock%3Aeu-west-1%3A1%3Aapplication-inference-profile%2Fa/converse-stream",
	} {
		r, err := bedrock.New().Request(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Model: model, Stream: true, Body: []byte("{" + minimalMessages + "}")})
		if err != nil || r.Path != want {
			t.Errorf("%+v, %v, want %s", r, err, want)
		}
	}
}

func TestBedrockStreamIsIncompleteUntilItsMetadataEventArrives(t *testing.T) {
	s, err := bedrock.New().Stream(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Stream: true, Body: []byte("{" + minimalMessages + "}")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if d, err := s.Translate([]byte(formatEvents("contentBlockDelta", `{"contentBlockIndex":0,"delta":{"text":"a"}}`, "messageStop", `{"stopReason":"max_tokens"}`))); err != nil || d.Done || d.Usage != nil {
		t.Errorf("%+v, %v", d, err)
	}
	d, err := s.Translate([]byte(formatEvents("metadata", `{"usage":{"inputTokens":7,"outputTokens":1,"totalTokens":8}}`)))
	if err != nil || !d.Done || *d.Usage != (bulkhead.Usage{Input: 7, Output: 1}) {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestBedrockExceptionIsMappedToGatewayError(t *testing.T) {
	for name, want := range map[string]bulkhead.Code{
		"throttlingException": "upstream_rate_limited", "serviceUnavailableException": "upstream_overloaded", "modelStreamErrorException": "upstream_error",
		"validationException": "upstream_invalid_request", "modelTimeoutException": "upstream_timeout", "tomorrowException": "upstream_error",
	} {
		s, err := bedrock.New().Stream(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Stream: true, Body: []byte("{" + minimalMessages + "}")})
		if err != nil {
			t.Fatal(err)
		}
		d, err := s.Translate([]byte(formatEvents("contentBlockDelta", `{"contentBlockIndex":0,"delta":{"text":"a"}}`, name, `{"message":"at 10.0.0.1"}`)))
		if err != nil || d.Err == nil || d.Err.Code != want || d.Err.NotCharged || d.Output == 0 || strings.Contains(d.Err.Message, "10.0.0.1") {
			t.Errorf("%s: %+v, %+v, %v, want %s", name, d, d.Err, err, want)
		}
		s.Close()
	}
	a, err := bedrock.New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions}, &provider.UpstreamResponse{
		Status: 400, Body: []byte(`{"message":"x"}`), Header: map[string]string{"x-amzn-errortype": "ServiceQuotaExceededException:http://internal.amazon.com/coral/"}})
	if err != nil || a.Err == nil || a.Err.Code != "upstream_quota_exhausted" {
		t.Errorf("%+v, %v", a.Err, err)
	}
}
