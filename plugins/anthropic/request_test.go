package anthropic_test

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// translateCall returns the upstream request, or the name of the rejected field.
func translateCall(t *testing.T, c provider.Call) (r *provider.Request, rejectedField string) {
	t.Helper()
	r, err := anthropic.New().Request(t.Context(), &c)
	var e *bulkhead.Error
	if errors.As(err, &e) && e.Kind == bulkhead.InvalidRequest {
		return nil, e.Param
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, c.Body)
	}
	return r, ""
}

func TestMessagesRequestPassesThroughUnchanged(t *testing.T) {
	const body = ` {"model" : "m", "max_tokens":5000,"system":[{"type":"text","text":"\u00e9<b>","cache_control":{"type":"ephemeral"}}], "messages":[{"role":"user","content":[{"type":"new_block","x":1.50}]}],"thinking":{"type":"enabled","budget_tokens":2048},"context_management":{"edits":[]}}`
	for name, c := range map[string]struct {
		call    provider.Call
		change  []string // expected replacement in the body: old text, new text
		header  map[string]string
		changed []string
	}{
		"nothing": {change: nil, header: map[string]string{"Anthropic-Version": "2023-06-01"}},
		"future version and unknown betas": {
			call:   provider.Call{Header: map[string]string{"Anthropic-Version": "2030-01-01", "Anthropic-Beta": "a-2025-01-01, b-2099-01-01"}},
			header: map[string]string{"Anthropic-Version": "2030-01-01", "Anthropic-Beta": "a-2025-01-01,b-2099-01-01"},
		},
		"betas that the provider knows": {
			call:   provider.Call{Header: map[string]string{"Anthropic-Beta": "a-2025-01-01,b-2099-01-01"}, Options: map[string]string{"betas": "x, a-2025-01-01"}},
			header: map[string]string{"Anthropic-Version": "2023-06-01", "Anthropic-Beta": "a-2025-01-01"}, changed: []string{"b-2099-01-01"},
		},
		"no betas":                         {call: provider.Call{Options: map[string]string{"betas": "x"}}, header: map[string]string{"Anthropic-Version": "2023-06-01"}},
		"output limit above the request's": {call: provider.Call{MaxOutput: 6000}, header: map[string]string{"Anthropic-Version": "2023-06-01"}},
		"output limit":                     {call: provider.Call{MaxOutput: 3000}, change: []string{"5000", "3000"}, header: map[string]string{"Anthropic-Version": "2023-06-01"}},
		"output limit below the thinking": {
			call: provider.Call{MaxOutput: 2000}, change: []string{"5000", "2000", `{"type":"enabled","budget_tokens":2048}`, `{"type":"disabled"}`},
			header: map[string]string{"Anthropic-Version": "2023-06-01"}, changed: []string{"thinking"},
		},
	} {
		c.call.Endpoint, c.call.Model, c.call.Body = bulkhead.Messages, "claude-opus-4-7", []byte(body)
		r, _ := translateCall(t, c.call)
		want := strings.NewReplacer(append(c.change, `"m"`, `"claude-opus-4-7"`)...).Replace(body)
		if string(r.Body) != want || r.Path != "/v1/messages" || !maps.Equal(r.Header, c.header) || !slices.Equal(r.Changed, c.changed) || !r.Verbatim {
			t.Errorf("%s: %s %s\n%v %q", name, r.Path, r.Body, r.Header, r.Changed)
		}
	}
	r, _ := translateCall(t, provider.Call{Endpoint: bulkhead.Messages, Body: []byte(body), Options: map[string]string{"without": "x,context_management"}})
	if strings.Contains(string(r.Body), "context_management") || !slices.Equal(r.Changed, []string{"context_management"}) {
		t.Errorf("%s %q", r.Body, r.Changed)
	}
	r, _ = translateCall(t, provider.Call{Endpoint: bulkhead.Messages, Body: []byte(`{"model":"m"}`), MaxOutput: 7})
	if string(r.Body) != `{"max_tokens":7,"model":""}` {
		t.Errorf("without an output limit: %s", r.Body)
	}
	r, _ = translateCall(t, provider.Call{Endpoint: bulkhead.CountTokens, Model: "x", Body: []byte(`{"model":"m"}`)})
	if r.Path != "/v1/messages/count_tokens" || string(r.Body) != `{"model":"x"}` {
		t.Errorf("%s %s", r.Path, r.Body)
	}
}

// Each test case lists JSON fields that are added to a minimal chat request.
func TestOpenAIRequestIsTranslatedOrErrorNamesUnsupportedField(t *testing.T) {
	const hi, tools = `"messages":[{"role":"user","content":"hi"}]`, `,"tools":[{"type":"function","function":{"name":"a.b","parameters":{"type":"object","properties":{}}}},{"type":"function","function":{"name":"c"}}]`
	const declared = `"tools":[{"input_schema":{"type":"object","properties":{}},"name":"a_0x2Eb"},{"input_schema":{"type":"object"},"name":"c"}]`
	called := func(result string) string {
		return `"messages":[{"role":"user","content":"hi"},{"role":"assistant","content":null,"tool_calls":[{"id":"functions.f:0","type":"function","function":{"name":"f","arguments":""}}]},{"role":"tool","tool_call_id":"functions.f:0","content":` + result + `}]`
	}
	for _, c := range []struct{ name, model, body, want, refused string }{
		{"output limit", "claude-opus-4-7", hi, `"max_tokens":16384`, ""},
		{"both output limits", "claude-opus-4-7", hi + `,"max_tokens":9,"max_completion_tokens":8`, `"max_tokens":8`, ""},
		{"system in front and later", "claude-opus-4-7", `"messages":[{"role":"system","content":"a"},{"role":"developer","content":"b"},{"role":"user","content":"c"},{"role":"system","content":"d"}]`,
			`"messages":[{"content":[{"text":"c","type":"text"}],"role":"user"},{"content":[{"text":"d","type":"text"}],"role":"user"}],"model":"claude-opus-4-7","system":[{"text":"a","type":"text"},{"text":"b","type":"text"}]`, ""},
		{"blank content", "claude-opus-4-7", `"messages":[{"role":"user","content":""},{"role":"user","content":" "},{"role":"assistant","content":null},{"role":"user","content":"c"}]`, `"messages":[{"content":[{"text":"c","type":"text"}],"role":"user"}]`, ""},
		{"temperature, older", "claude-sonnet-4-5-20250929", hi + `,"temperature":0.7,"top_p":1`, `"temperature":0.7,"top_p":1`, ""},
		{"temperature, newer", "claude-opus-4-7", hi + `,"temperature":0.7`, "", "temperature"},
		{"default temperature, newer", "claude-opus-4-7", hi + `,"temperature":1`, `"temperature":1`, ""},
		{"temperature above 1", "claude-3-5-haiku-20241022", hi + `,"temperature":1.5`, "", "temperature"},
		{"top_k, newest", "claude-sonnet-5", hi + `,"top_k":40`, "", "top_k"},
		{"top_k, another model", "glm-5", hi + `,"top_k":40`, `"top_k":40`, ""},
		{"n", "claude-opus-4-7", hi + `,"n":2`, "", "n"},
		{"logprobs", "claude-opus-4-7", hi + `,"logprobs":true`, "", "logprobs"},
		{"penalty", "claude-opus-4-7", hi + `,"frequency_penalty":0.5`, "", "frequency_penalty"},
		{"bias", "claude-opus-4-7", hi + `,"logit_bias":{"5":1}`, "", "logit_bias"},
		{"seed", "claude-opus-4-7", hi + `,"seed":5`, `"model":"claude-opus-4-7"}`, ""},
		{"blank stop", "claude-opus-4-7", hi + `,"stop":["x","\n"]`, "", "stop"},
		{"no stop", "claude-opus-4-7", hi + `,"stop":""`, `"model":"claude-opus-4-7"}`, ""},
		{"JSON without a schema", "claude-opus-4-7", hi + `,"response_format":{"type":"json_object"}`, "", "response_format"},
		{"JSON schema", "claude-opus-4-7", hi + `,"response_format":{"type":"json_schema","json_schema":{"name":"x","schema":{"type":"object"}}}`, `"output_config":{"format":{"schema":{"type":"object"},"type":"json_schema"}}`, ""},
		{"sound", "claude-opus-4-7", `"messages":[{"role":"user","content":[{"type":"input_audio","input_audio":{"data":"aGk=","format":"wav"}}]}]`, "", "messages[0].content[0]"},
		{"another provider's file", "claude-opus-4-7", `"messages":[{"role":"user","content":[{"type":"file","file":{"file_id":"file-1"}}]}]`, "", "messages[0].content[0]"},
		{"address of a picture", "claude-opus-4-7", `"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://x/y.png"}}]}]`, `{"source":{"type":"url","url":"https://x/y.png"},"type":"image"}`, ""},
		{"tools", "claude-opus-4-7", hi + tools, `"tool_choice":{"type":"auto"},` + declared, ""},
		{"one call at a time", "claude-opus-4-7", hi + tools + `,"parallel_tool_calls":false`, `"tool_choice":{"disable_parallel_tool_use":true,"type":"auto"}`, ""},
		{"one call at a time, must", "claude-opus-4-7", hi + tools + `,"parallel_tool_calls":false,"tool_choice":"required"`, `"tool_choice":{"disable_parallel_tool_use":true,"type":"any"}`, ""},
		{"one tool", "claude-opus-4-7", hi + tools + `,"tool_choice":{"type":"function","function":{"name":"c"}}`, `"tool_choice":{"type":"any"},"tools":[{"input_schema":{"type":"object"},"name":"c"}]`, ""},
		{"thinks", "claude-opus-4-7", hi + `,"reasoning_effort":"minimal"`, `"output_config":{"effort":"low"},"thinking":{"display":"summarized","type":"adaptive"}`, ""},
		{"thinks or is sampled", "claude-opus-4-6", hi + `,"reasoning_effort":"low","temperature":0.2`, `"model":"claude-opus-4-6","temperature":0.2}`, ""},
		{"cached", "claude-opus-4-7", hi + `,"prompt_cache_key":"k"`, `"cache_control":{"type":"ephemeral"}`, ""},
		{"a result without text", "claude-opus-4-7", called(`""`), `{"content":[{"tool_use_id":"functions_0x2Ef_0x3A0","type":"tool_result"}],"role":"user"}`, ""},
		{"calls without tools", "claude-opus-4-7", called(`"ok"`), `[{"id":"functions_0x2Ef_0x3A0","input":{},"name":"f","type":"tool_use"}],"role":"assistant"},{"content":[{"content":[{"text":"ok","type":"text"}],"tool_use_id":"functions_0x2Ef_0x3A0","type":"tool_result"}],"role":"user"}],` +
			`"model":"claude-opus-4-7","tool_choice":{"type":"none"},"tools":[{"input_schema":{"type":"object"},"name":"none"}]`, ""},
		{"image in a result", "claude-opus-4-7", called(`[{"type":"image_url","image_url":{"url":"data:image/png;base64,aGk="}}]`), `"content":[{"source":{"data":"aGk=","media_type":"image/png","type":"base64"},"type":"image"}]`, ""},
	} {
		r, rejectedField := translateCall(t, provider.Call{Endpoint: bulkhead.ChatCompletions, Model: c.model, Body: []byte(`{"model":"m",` + c.body + `}`)})
		if rejectedField != c.refused {
			t.Errorf("%s: %q is refused, want %q", c.name, rejectedField, c.refused)
		} else if rejectedField == "" && (!strings.Contains(string(r.Body), c.want) || r.Verbatim) {
			t.Errorf("%s: %s\nlacks %s", c.name, r.Body, c.want)
		}
	}
}

func TestThinkingBlocksReturnToAnthropicUnchangedInNextTurn(t *testing.T) {
	const events = startEvent + thinkingEvents + `data: {"type":"content_block_start","index":1,"content_block":{"type":"redacted_thinking","data":"ZGF0YQ=="}}

data: {"type":"content_block_stop","index":1}

` + endEvents
	c := provider.Call{Endpoint: bulkhead.Responses, Model: "claude-opus-4-7", Body: []byte(`{"model":"m","input":"hi"}`)}
	s, err := anthropic.New().Stream(t.Context(), &c)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	d, err := s.Translate([]byte(events))
	if err != nil || !d.Done {
		t.Fatalf("%+v, %v", d, err)
	}
	completed := sse.ParseEvent(d.Terminal) // ParseEvent keeps the data of the last event
	output := string(rawjson.Find(rawjson.Find(completed.Data[strings.LastIndex(string(completed.Data), "\n")+1:], "response"), "output"))
	body := `{"model":"m","input":[{"role":"user","content":"hi"},{"type":"reasoning","summary":[],"encrypted_content":"gAAAA"},` + strings.Trim(output, "[]") + `,{"role":"user","content":"go on"}]}`
	r, rejectedField := translateCall(t, provider.Call{Endpoint: bulkhead.Responses, Model: "claude-opus-4-7", Body: []byte(body)})
	want := `{"signature":"EqQBCgIYAhIM1gbcDa9GJwZA2b3h","thinking":"The user wants the weather in San Francisco.","type":"thinking"},{"data":"ZGF0YQ==","type":"redacted_thinking"}`
	if rejectedField != "" || !strings.Contains(string(r.Body), want) || strings.Contains(string(r.Body), "gAAAA") {
		t.Errorf("%q %+v\nfrom %s", rejectedField, r, body)
	}
}

func TestToolNamesAreEscapedReversibly(t *testing.T) {
	taken := map[string]string{}
	for _, name := range []string{"a.b", "a_b", "a_0x2Eb", "a 0x2Eb", "a+b", "a%2Bb", "a~b", "_0x", "_0x5F0x", "%", "é😀", "a/b", "a:b", strings.Repeat("f", 65)} {
		quoted := rawjson.Quote(name)
		c := provider.Call{Endpoint: bulkhead.ChatCompletions, Model: "claude-opus-4-7", Body: []byte(`{"model":"m","messages":[{"role":"user","content":"hi"}],"tools":[{"type":"function","function":{"name":` + quoted + `}}]}`)}
		r, rejectedField := translateCall(t, c)
		if rejectedField != "" {
			t.Fatalf("%s: %s is refused", name, rejectedField)
		}
		var body struct{ Tools []struct{ Name string } }
		if err := json.Unmarshal(r.Body, &body); err != nil {
			t.Fatal(err)
		}
		theirs := body.Tools[0].Name
		if strings.Trim(theirs, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-") != "" || taken[theirs] != "" {
			t.Errorf("%q becomes %q, as %q", name, theirs, taken[theirs])
		}
		taken[theirs] = name
		a, err := anthropic.New().Response(t.Context(), &c, &provider.UpstreamResponse{Status: 200, Body: []byte(`{"type":"message","content":[{"type":"tool_use","id":"t","name":"` + theirs + `","input":{}}],"stop_reason":"tool_use"}`)})
		if err != nil || !strings.Contains(string(a.Body), `"name":`+quoted) {
			t.Errorf("%q comes back in %s, %v", name, a.Body, err)
		}
	}
}

func TestThinkingOfOtherProvidersIsRemoved(t *testing.T) {
	for _, space := range []string{"", " "} {
		body := strings.ReplaceAll(`{"messages":~[{"role":~"assistant","content":~[{"type":~"thinking","thinking":~"x","signature":~"gemini_a"},{"type":~"text","text":~"hi"}]}]}`, "~", space)
		if r, _ := translateCall(t, provider.Call{Endpoint: bulkhead.Messages, Body: []byte(body)}); strings.Contains(string(r.Body), "gemini_") || !strings.Contains(string(r.Body), "hi") {
			t.Errorf("%s", r.Body)
		}
	}
}
