package gemini_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

const (
	minimalMessages = `"messages":[{"role":"user","content":"hi"}]`
	toolCallMessage = `{"role":"assistant","tool_calls":[{"id":"a","type":"function","function":{"name":"f","arguments":"{\"x\":1}"}},{"id":"b","type":"function","function":{"name":"g","arguments":""}}]}`
)

func TestRequestIsTranslatedOrErrorNamesUnsupportedField(t *testing.T) {
	for _, c := range []struct {
		name, model string
		endpoint    bulkhead.Endpoint
		body        string // fields of the client's request, without the braces
		want        string // space-separated fragments of the request, or the rejected field
	}{
		{"limits", "gemini-2.5-flash", "", minimalMessages + `,"max_tokens":9,"temperature":1.5,"top_p":0.5,"stop":"x","seed":3,"presence_penalty":0.5`,
			`"maxOutputTokens":9 "temperature":1.5 "topP":0.5 "stopSequences":["x"] "seed":3 "presencePenalty":0.5`},
		{"system and developer", "gemini-2.5-flash", "", `"messages":[{"role":"system","content":"a"},{"role":"developer","content":"b"},{"role":"user","content":"c"},{"role":"system","content":"d"}]`,
			`"systemInstruction":{"parts":[{"text":"a"},{"text":"b"}]} [{"parts":[{"text":"c"},{"text":"d"}],"role":"user"}]`},
		{"schema as it is", "gemini-2.5-flash", "", minimalMessages + `,"tools":[{"type":"function","function":{"name":"f","parameters":{"$ref":"#/$defs/a","$defs":{"a":{"const":1}},"additionalProperties":false}}}],"tool_choice":"required"`,
			`"parametersJsonSchema":{"$ref":"#/$defs/a","$defs":{"a":{"const":1}},"additionalProperties":false} "mode":"ANY"`},
		{"results by name, in the order of the calls", "gemini-2.5-flash", "", `"messages":[{"role":"user","content":"hi"},` + toolCallMessage + `,{"role":"tool","tool_call_id":"b","content":"2"},{"role":"tool","tool_call_id":"a","content":"1"}]`,
			`{"functionCall":{"args":{"x":1},"id":"a","name":"f"}} "args":{} [{"functionResponse":{"id":"a","name":"f","response":{"output":"1"}}},{"functionResponse":{"id":"b","name":"g","response":{"output":"2"}}}]`},
		{"results apart from words", "gemini-2.5-flash", "", `"messages":[{"role":"user","content":"hi"},` + toolCallMessage + `,{"role":"tool","tool_call_id":"b","content":"2"},{"role":"tool","tool_call_id":"a","content":"1"},{"role":"user","content":"go"}]`,
			`"response":{"output":"2"}}}],"role":"user"},{"parts":[{"text":"go"}],"role":"user"}]`},
		{"calls of another provider", "gemini-3-pro", "", `"messages":[{"role":"user","content":"hi"},` + toolCallMessage + `,{"role":"tool","tool_call_id":"b","content":"2"},{"role":"tool","tool_call_id":"a","content":"1"}]`,
			`"name":"f"},"thoughtSignature":"skip_thought_signature_validator"},{"functionCall":{"args":{},"id":"b","name":"g"}}]`},
		{"effort in levels", "gemini-3-pro", "", minimalMessages + `,"reasoning_effort":"medium"`, `"thinkingConfig":{"includeThoughts":true,"thinkingLevel":"medium"}`},
		{"effort in tokens", "gemini-2.5-pro", "", minimalMessages + `,"reasoning_effort":"medium"`, `"thinkingConfig":{"includeThoughts":true,"thinkingBudget":8192}`},
		{"thinking off", "gemini-2.5-flash", bulkhead.Messages, minimalMessages + `,"max_tokens":9,"thinking":{"type":"disabled"}`, `"thinkingConfig":{"includeThoughts":false,"thinkingBudget":0}`},
		{"thinking off where it cannot be", "gemini-2.5-pro", "", minimalMessages + `,"reasoning_effort":"none"`, `"thinkingBudget":128`},
		{"schema of the response", "gemini-3-pro", bulkhead.Responses, `"input":"hi","text":{"format":{"type":"json_schema","name":"n","schema":{"type":"object"}}}`,
			`"responseJsonSchema":{"type":"object"},"responseMimeType":"application/json"`},
		{"embeddings", "gemini-embedding-001", bulkhead.Embeddings, `"input":["a","b"],"dimensions":8`,
			`{"requests":[{"content":{"parts":[{"text":"a"}]},"model":"models/gemini-embedding-001","outputDimensionality":8},{"content":{"parts":[{"text":"b"}]}`},

		{"picture at an address", "gemini-3-pro", "", `"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"http://169.254.169.254/"}}]}]`, `messages[0].content[0]`},
		{"image in a result", "gemini-2.5-pro", bulkhead.Messages, `"max_tokens":9,"messages":[{"role":"user","content":"hi"},{"role":"assistant","content":[{"type":"tool_use","id":"a","name":"f","input":{}}]},` +
			`{"role":"user","content":[{"type":"tool_result","tool_use_id":"a","content":[{"type":"image","source":{"type":"base64","media_type":"image/png","data":"AAAA"}}]}]}]`, `messages[2].content[0].content[0]`},
		{"two responses", "gemini-3-pro", "", minimalMessages + `,"n":2`, "n"},
		{"odds of tokens", "gemini-3-pro", "", minimalMessages + `,"logprobs":true`, "logprobs"},
		{"bias", "gemini-3-pro", "", minimalMessages + `,"logit_bias":{"5":1}`, "logit_bias"},
		{"embeddings of tokens", "gemini-embedding-001", bulkhead.Embeddings, `"input":[[1,2]]`, "input"},
	} {
		if c.endpoint == "" {
			c.endpoint = bulkhead.ChatCompletions
		}
		r, err := gemini.New().Request(t.Context(), &provider.Call{Endpoint: c.endpoint, Model: c.model, Body: []byte("{" + c.body + "}")})
		var refused *bulkhead.Error
		if errors.As(err, &refused) && refused.Kind == bulkhead.InvalidRequest && refused.Param == c.want {
			continue
		}
		if err != nil {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
			continue
		}
		for piece := range strings.SplitSeq(c.want, " ") {
			if !strings.Contains(string(r.Body), piece) {
				t.Errorf("%s: %s\nlacks %s", c.name, r.Body, piece)
			}
		}
	}
}

func TestRequestURLPathDiffersBetweenVertexAIAndGeminiAPI(t *testing.T) {
	c := provider.Call{Endpoint: bulkhead.ChatCompletions, Model: "gemini-3-pro", Body: []byte("{" + minimalMessages + "}"), Stream: true}
	r, err := gemini.New().Request(t.Context(), &c)
	if err != nil || r.Path != "/models/gemini-3-pro:streamGenerateContent" || r.Query != "alt=sse" {
		t.Errorf("%+v, %v", r, err)
	}
	c.Stream, c.Options = false, map[string]string{"vertex": "my-project/europe-west4"}
	r, err = gemini.New().Request(t.Context(), &c)
	if err != nil || r.Path != "/projects/my-project/locations/europe-west4/publishers/google/models/gemini-3-pro:generateContent" || strings.Contains(string(r.Body), "store") {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestGeminiResponseIsTranslatedOrReportedAsProviderError(t *testing.T) {
	for _, c := range []struct {
		name, reply, want string // want is a fragment of the response, or the failure's code
		usage             bulkhead.Usage
	}{
		{"each class", `{"candidates":[{"content":{"parts":[{"text":"a"}]},"finishReason":"MAX_TOKENS"}],"usageMetadata":{"promptTokenCount":100,"cachedContentTokenCount":40,"toolUsePromptTokenCount":7,` +
			`"candidatesTokenCount":10,"thoughtsTokenCount":5,"totalTokenCount":122,"promptTokensDetails":[{"modality":"TEXT","tokenCount":20},{"modality":"AUDIO","tokenCount":50},{"modality":"IMAGE","tokenCount":30}],` +
			`"cacheTokensDetails":[{"modality":"AUDIO","tokenCount":40}],"candidatesTokensDetails":[{"modality":"TEXT","tokenCount":10}]}}`,
			`"finish_reason":"length"`, bulkhead.Usage{Input: 27, AudioInput: 10, ImageInput: 30, CacheRead: 40, Output: 10, Reasoning: 5}},
		{"blocked prompt", `{"promptFeedback":{"blockReason":"PROHIBITED_CONTENT"},"usageMetadata":{"promptTokenCount":8,"promptTokensDetails":null,"totalTokenCount":8}}`, `"finish_reason":"content_filter"`, bulkhead.Usage{Input: 8}},
		{"blocked response", `{"candidates":[{"finishReason":"SAFETY"}],"usageMetadata":{"promptTokenCount":8,"totalTokenCount":8}}`, `"finish_reason":"content_filter"`, bulkhead.Usage{Input: 8}},
		{"wrong call", `{"candidates":[{"finishReason":"MALFORMED_FUNCTION_CALL"}],"usageMetadata":{"promptTokenCount":8,"totalTokenCount":8}}`, "upstream_invalid_response", bulkhead.Usage{Input: 8}},
		{"word of tomorrow", `{"candidates":[{"content":{"parts":[{"text":"a"}]},"finishReason":"CONTINUATION"}],"usageMetadata":{"promptTokenCount":8,"candidatesTokenCount":1,"totalTokenCount":9}}`, "upstream_invalid_response", bulkhead.Usage{Input: 8, Output: 1}},
		{"call", `{"candidates":[{"content":{"parts":[{"functionCall":{"id":"q1","name":"f"}}]},"finishReason":"STOP"}],"usageMetadata":{"promptTokenCount":8,"candidatesTokenCount":1,"totalTokenCount":9}}`,
			`"tool_calls":[{"id":"q1","type":"function","function":{"name":"f","arguments":"{}"}}]},"logprobs":null,"finish_reason":"tool_calls"`, bulkhead.Usage{Input: 8, Output: 1}},
	} {
		a, err := gemini.New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Body: []byte("{" + minimalMessages + "}")}, &provider.UpstreamResponse{Status: 200, Body: []byte(c.reply)})
		if err != nil || a.Usage == nil || *a.Usage != c.usage || a.UsageInvalid {
			t.Errorf("%s: %+v, %v, want %+v", c.name, a.Usage, err, c.usage)
		}
		if got := string(a.Body); !strings.Contains(got, c.want) && (a.Err == nil || string(a.Err.Code) != c.want || a.Err.NotCharged) {
			t.Errorf("%s: %s, %+v, want %s", c.name, got, a.Err, c.want)
		}
	}
}

func TestEmbeddingsAreTranslated(t *testing.T) {
	c := provider.Call{Endpoint: bulkhead.Embeddings, Model: "m", Body: []byte(`{"model":"alias","input":"a","encoding_format":"base64"}`)}
	for upstream, want := range map[string]string{
		`{"embeddings":[{"values":[0.5,-1.25]}]}`: `{"embedding":"AAAAPwAAoL8=","index":0,"object":"embedding"}],"model":"alias"`, // 0x3f000000 and 0xbfa00000, the last byte first
		`{"embeddings":[{"values":["x"]}]}`:       "",
		`{"embeddings":[{}]}`:                     "",
		`{"embeddings":[]}`:                       "",
	} {
		a, err := gemini.New().Response(t.Context(), &c, &provider.UpstreamResponse{Status: 200, Body: []byte(upstream)})
		if err != nil || !strings.Contains(string(a.Body), want) || (a.Err != nil) != (want == "") {
			t.Errorf("%s: %s, %+v, %v", upstream, a.Body, a.Err, err)
		}
	}
}
