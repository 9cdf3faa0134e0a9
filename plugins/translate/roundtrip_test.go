package translate

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

type (
	jsonMap   = map[string]any
	jsonArray = []any
)

func TestRandomRequestsSurviveEncodingAndParsing(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testbed.Scale(300)) {
		for endpoint, write := range Encoders {
			r := rand.New(rand.NewPCG(seed, 1))
			want := RandomRequest(r)
			body, err := json.Marshal(write(want))
			if err != nil {
				t.Fatal(err)
			}
			got, err := ParseRequest(&provider.Call{Endpoint: endpoint, Body: body})
			if err != nil {
				t.Fatalf("seed %d, %s: %v\n%s", seed, endpoint, err, body)
			}
			if rest, err := got.CheckRemaining(); summarize(got) != summarize(want) || len(rest) > 0 || err != nil {
				t.Fatalf("seed %d, %s: %s\n%s\nwant\n%s\nrest %q, %v", seed, endpoint, body, summarize(got), summarize(want), rest, err)
			}
		}
	}
}

// Encoders encode a Request in each client API. They also remove from the Request the parts that the
// API cannot express.
var Encoders = map[bulkhead.Endpoint]func(*Request) jsonMap{chatAPI: writeChat, responsesAPI: writeResponses, messagesAPI: writeMessages}

func RandomRequest(r *rand.Rand) *Request {
	n := 0
	mark := func(prefix string) string { n++; return fmt.Sprint(prefix, n, "_") } // unique markers, which tracerWordOrCacheBreakpointPattern matches
	word := func() string {
		return [...]string{"a", "b c", "é\n", `"\`, "{}", "null"}[r.IntN(6)] + [...]string{"", mark(" w"), mark("\nw")}[r.IntN(3)]
	}
	cached := func() string { return [...]string{"", "", "5m", "1h"}[r.IntN(4)] }
	t := &Request{MaxOutput: 1 + r.Int64N(9999), Temperature: "0.5", User: "u", NoParallelCalls: r.IntN(2) == 0}
	for range r.IntN(3) {
		t.System = append(t.System, Part{Text: word()})
	}
	for i := range r.IntN(3) {
		t.Tools = append(t.Tools, Tool{Name: fmt.Sprint("f", i), Description: word(), Schema: json.RawMessage(`{"type":"object"}`), Strict: r.IntN(2) == 0})
		t.ToolChoice = [...]ToolChoice{{}, {None: true}, {Required: true}, {Required: true, Only: []string{"f0"}}}[r.IntN(4)]
	}
	if r.IntN(2) == 0 {
		t.Format = &Format{Name: "n", Schema: json.RawMessage(`{"type":"object"}`), Strict: true}
	}
	if effort := [...]string{"", "low", "high"}[r.IntN(3)]; effort != "" {
		t.Reasoning = &Reasoning{Effort: effort}
	}
	userPart := func() Part {
		return [...]Part{
			{Text: word(), Cache: cached()},
			{Kind: Image, Media: &Media{Type: "image/png", Data: "AAAA"}},
			{Kind: Image, Media: &Media{URL: "https://example.com/a"}},
		}[r.IntN(3)]
	}
	t.appendParts(User, userPart())
	for range r.IntN(5) {
		if r.IntN(4) == 0 {
			t.appendParts(System, Part{Text: word()})
		}
		if r.IntN(2) == 0 {
			t.appendParts(Assistant, Part{Kind: Thinking, Text: mark("k"), Signature: mark("g")})
		}
		t.appendParts(Assistant, Part{Text: word()})
		for i := range r.IntN(3) {
			t.appendParts(Assistant, Part{Kind: ToolCall, ID: fmt.Sprint(i), Name: "f", Arguments: [...]string{"{}", `{"x":"\"é` + mark(" w") + `"}`}[r.IntN(2)]})
		}
		for _, p := range t.Messages[len(t.Messages)-1].Parts {
			if p.Kind == ToolCall {
				t.appendParts(User, Part{Kind: ToolResult, ID: p.ID, Name: "f", Parts: []Part{{Text: word()}, userPart()}, Cache: cached(), Failed: r.IntN(4) == 0})
			}
		}
		t.appendParts(User, userPart())
	}
	return t
}

// withCacheControl adds the cache breakpoint of p, if any, to the encoded part o.
func withCacheControl(p Part, o jsonMap) jsonMap {
	if p.Cache != "" {
		o["cache_control"] = jsonMap{"type": "ephemeral", "ttl": p.Cache}
	}
	return o
}

func writeChat(t *Request) jsonMap {
	out := jsonMap{"model": "m", "max_completion_tokens": t.MaxOutput, "temperature": t.Temperature, "user": t.User}
	content := func(parts []Part) (all jsonArray) {
		for _, p := range parts {
			if p.Kind == Text {
				all = append(all, withCacheControl(p, jsonMap{"type": "text", "text": p.Text}))
			} else {
				all = append(all, jsonMap{"type": "image_url", "image_url": jsonMap{"url": mediaURL(p.Media)}})
			}
		}
		return all
	}
	var messages jsonArray
	for _, p := range t.System {
		messages = append(messages, jsonMap{"role": "system", "content": p.Text})
	}
	for _, m := range t.Messages {
		var plain []Part
		message := jsonMap{"role": [...]string{"user", "assistant", "developer"}[m.Role]}
		var calls jsonArray
		for i := range m.Parts {
			switch p := &m.Parts[i]; p.Kind {
			case Thinking:
				message["reasoning_content"] = p.Text
				p.Signature = "" // Chat Completions has no field for a thinking signature
			case ToolCall:
				calls = append(calls, jsonMap{"id": p.ID, "type": "function", "function": jsonMap{"name": p.Name, "arguments": p.Arguments}})
			case ToolResult:
				p.Failed = false // Chat Completions cannot mark a tool result as failed
				messages = append(messages, withCacheControl(*p, jsonMap{"role": "tool", "tool_call_id": p.ID, "content": content(p.Parts)}))
			default:
				plain = append(plain, *p)
			}
		}
		message["content"] = content(plain)
		if calls != nil {
			message["tool_calls"] = calls
		}
		messages = append(messages, message)
	}
	out["messages"] = messages
	var tools jsonArray
	for _, tool := range t.Tools {
		tools = append(tools, jsonMap{"type": "function", "function": jsonMap{"name": tool.Name, "description": tool.Description, "parameters": tool.Schema, "strict": tool.Strict}})
	}
	if f := t.Format; f != nil {
		out["response_format"] = jsonMap{"type": "json_schema", "json_schema": jsonMap{"name": f.Name, "schema": f.Schema, "strict": f.Strict}}
	}
	if t.Reasoning != nil {
		out["reasoning_effort"] = t.Reasoning.Effort
	}
	out["tools"], out["tool_choice"] = tools, encodeOpenAIToolChoice(t, jsonMap{"type": "function", "function": jsonMap{"name": "f0"}})
	if t.NoParallelCalls {
		out["parallel_tool_calls"] = false
	}
	return out
}

func encodeOpenAIToolChoice(t *Request, named jsonMap) any {
	switch {
	case t.ToolChoice.None:
		return "none"
	case t.ToolChoice.Only != nil:
		return named
	case t.ToolChoice.Required:
		return "required"
	}
	return "auto"
}

func mediaURL(m *Media) string {
	if m.URL != "" {
		return m.URL
	}
	return "data:" + m.Type + ";base64," + m.Data
}

func writeResponses(t *Request) jsonMap {
	out := jsonMap{"model": "m", "max_output_tokens": t.MaxOutput, "temperature": t.Temperature, "safety_identifier": t.User}
	content := func(role Role, parts ...Part) (all jsonArray) {
		for _, p := range parts {
			switch {
			case p.Kind == Image:
				all = append(all, jsonMap{"type": "input_image", "image_url": mediaURL(p.Media)})
			case role == Assistant:
				all = append(all, jsonMap{"type": "output_text", "text": p.Text, "annotations": nil})
			default:
				all = append(all, withCacheControl(p, jsonMap{"type": "input_text", "text": p.Text}))
			}
		}
		return all
	}
	var items jsonArray
	for _, p := range t.System {
		items = append(items, jsonMap{"role": "developer", "content": p.Text})
	}
	for _, m := range t.Messages {
		for i, p := range m.Parts {
			m.Parts[i].Failed = false // the Responses API cannot mark a tool result as failed
			switch p.Kind {
			case Thinking:
				items = append(items, jsonMap{"type": "reasoning", "summary": jsonArray{jsonMap{"type": "summary_text", "text": p.Text}}, "encrypted_content": p.Signature})
			case ToolCall:
				items = append(items, jsonMap{"type": "function_call", "call_id": p.ID, "name": p.Name, "arguments": p.Arguments})
			case ToolResult:
				items = append(items, withCacheControl(p, jsonMap{"type": "function_call_output", "call_id": p.ID, "output": content(User, p.Parts...)}))
			default:
				items = append(items, jsonMap{"type": "message", "role": [...]string{"user", "assistant", "system"}[m.Role], "content": content(m.Role, p)})
			}
		}
	}
	var tools jsonArray
	for _, tool := range t.Tools {
		tools = append(tools, jsonMap{"type": "function", "name": tool.Name, "description": tool.Description, "parameters": tool.Schema, "strict": tool.Strict})
	}
	if f := t.Format; f != nil {
		out["text"] = jsonMap{"format": jsonMap{"type": "json_schema", "name": f.Name, "schema": f.Schema, "strict": f.Strict}}
	}
	if t.Reasoning != nil {
		out["reasoning"] = jsonMap{"effort": t.Reasoning.Effort}
	}
	out["input"], out["tools"], out["tool_choice"] = items, tools, encodeOpenAIToolChoice(t, jsonMap{"type": "function", "name": "f0"})
	if t.NoParallelCalls {
		out["parallel_tool_calls"] = false
	}
	return out
}

func writeMessages(t *Request) jsonMap {
	out := jsonMap{"model": "m", "max_tokens": t.MaxOutput, "temperature": t.Temperature, "metadata": jsonMap{"user_id": t.User}}
	var content func(parts []Part) jsonArray
	content = func(parts []Part) (all jsonArray) {
		for _, p := range parts {
			switch {
			case p.Kind == Text:
				all = append(all, withCacheControl(p, jsonMap{"type": "text", "text": p.Text}))
			case p.Kind == Thinking:
				all = append(all, jsonMap{"type": "thinking", "thinking": p.Text, "signature": p.Signature})
			case p.Kind == ToolCall:
				all = append(all, jsonMap{"type": "tool_use", "id": p.ID, "name": p.Name, "input": json.RawMessage(p.Arguments)})
			case p.Kind == ToolResult:
				all = append(all, withCacheControl(p, jsonMap{"type": "tool_result", "tool_use_id": p.ID, "content": content(p.Parts), "is_error": p.Failed}))
			case p.Media.URL != "":
				all = append(all, jsonMap{"type": "image", "source": jsonMap{"type": "url", "url": p.Media.URL}})
			default:
				all = append(all, jsonMap{"type": "image", "source": jsonMap{"type": "base64", "media_type": p.Media.Type, "data": p.Media.Data}})
			}
		}
		return all
	}
	var messages, tools jsonArray
	for _, m := range t.Messages {
		messages = append(messages, jsonMap{"role": [...]string{"user", "assistant", "system"}[m.Role], "content": content(m.Parts)})
	}
	for _, tool := range t.Tools {
		tools = append(tools, jsonMap{"name": tool.Name, "description": tool.Description, "input_schema": tool.Schema, "strict": tool.Strict})
	}
	config := jsonMap{}
	if t.Format != nil {
		t.Format.Name = "" // the Messages API has no field for a format's name
		config["format"] = jsonMap{"type": "json_schema", "schema": t.Format.Schema}
	}
	if t.Reasoning != nil {
		config["effort"] = t.Reasoning.Effort
	}
	choice := jsonMap{"type": "auto", "disable_parallel_tool_use": t.NoParallelCalls}
	switch {
	case t.ToolChoice.None:
		choice["type"] = "none"
	case t.ToolChoice.Only != nil:
		choice["type"], choice["name"] = "tool", "f0"
	case t.ToolChoice.Required:
		choice["type"] = "any"
	}
	out["system"], out["messages"], out["tools"], out["output_config"], out["tool_choice"] = content(t.System), messages, tools, config, choice
	return out
}

func BenchmarkParseRequest(b *testing.B) {
	body, err := json.Marshal(writeChat(RandomRequest(rand.New(rand.NewPCG(7, 1)))))
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(len(body)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := ParseRequest(&provider.Call{Endpoint: chatAPI, Body: body}); err != nil {
			b.Fatal(err)
		}
	}
}
