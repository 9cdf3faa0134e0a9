package translate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

const (
	chatAPI      = bulkhead.ChatCompletions
	responsesAPI = bulkhead.Responses
	messagesAPI  = bulkhead.Messages
)

// summarize formats a Request compactly, without field paths.
func summarize(t *Request) string {
	var b strings.Builder
	for _, p := range t.System {
		fmt.Fprintf(&b, "system %s\n", summarizePart(p))
	}
	for _, m := range t.Messages {
		b.WriteString([...]string{"user", "assistant", "late system"}[m.Role])
		for _, p := range m.Parts {
			b.WriteString(" " + summarizePart(p))
		}
		b.WriteString("\n")
	}
	for _, tool := range t.Tools {
		fmt.Fprintf(&b, "tool %s %q %s strict=%t%s\n", tool.Name, tool.Description, tool.Schema, tool.Strict, summarizeCacheBreakpoint(tool.Cache))
	}
	if c := t.ToolChoice; c.None || c.Required || c.Only != nil || t.NoParallelCalls {
		fmt.Fprintf(&b, "choice none=%t must=%t only=%v one=%t\n", c.None, c.Required, c.Only, t.NoParallelCalls)
	}
	if t.MaxOutput > 0 || t.Temperature+t.TopP+t.TopK != "" || t.Stop != nil || t.User != "" {
		fmt.Fprintf(&b, "max=%d temperature=%s top_p=%s top_k=%s stop=%q user=%s\n", t.MaxOutput, t.Temperature, t.TopP, t.TopK, t.Stop, t.User)
	}
	if f := t.Format; f != nil {
		fmt.Fprintf(&b, "format %s %s strict=%t\n", f.Name, f.Schema, f.Strict)
	}
	if r := t.Reasoning; r != nil {
		fmt.Fprintf(&b, "reasoning off=%t effort=%s budget=%d\n", r.Off, r.Effort, r.Budget)
	}
	return b.String()
}

func summarizePart(p Part) string {
	switch p.Kind {
	case Text:
		return fmt.Sprintf("%q", p.Text) + summarizeCacheBreakpoint(p.Cache)
	case Thinking:
		return fmt.Sprintf("thinking(%q %s)", p.Text, p.Signature)
	case ToolCall:
		return fmt.Sprintf("call(%s %s %s)", p.ID, p.Name, p.Arguments) + summarizeCacheBreakpoint(p.Cache)
	case ToolResult:
		inner := ""
		for _, p := range p.Parts {
			inner += " " + summarizePart(p)
		}
		return fmt.Sprintf("result(%s %s failed=%t%s)", p.ID, p.Name, p.Failed, inner) + summarizeCacheBreakpoint(p.Cache)
	}
	m := p.Media
	return fmt.Sprintf("%s(%s %s%s%s %s)", [...]string{Image: "image", Document: "document", Audio: "audio"}[p.Kind], m.Type, m.Data, m.URL, m.ID, m.Name) + summarizeCacheBreakpoint(p.Cache)
}

func summarizeCacheBreakpoint(mark string) string {
	if mark == "" {
		return ""
	}
	return "/" + mark
}

func TestParseRequestHandlesEachClientAPI(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		endpoint bulkhead.Endpoint
		body     string
		want     string
	}{
		{"text", chatAPI, `{"model":"m","messages":[{"role":"user","content":"hi"}]}`, `user "hi"`},
		{"text", responsesAPI, `{"model":"m","input":"hi"}`, `user "hi"`},
		{"text", messagesAPI, `{"model":"m","max_tokens":9,"messages":[{"role":"user","content":"hi"}]}`, "user \"hi\"\nmax=9 temperature= top_p= top_k= stop=[] user="},

		{"instructions in front and late", chatAPI, `{"messages":[{"role":"system","content":"a"},{"role":"developer","content":[{"type":"text","text":"b"}]},
			{"role":"user","content":"c"},{"role":"system","content":"d"},{"role":"user","content":"e"}]}`,
			"system \"a\"\nsystem \"b\"\nuser \"c\"\nlate system \"d\"\nuser \"e\""},
		{"instructions in front and late", responsesAPI, `{"instructions":"a","input":[{"role":"developer","content":"b"},
			{"type":"message","role":"user","content":[{"type":"input_text","text":"c"}]},{"role":"system","content":"d"},{"role":"user","content":"e"}]}`,
			"system \"a\"\nsystem \"b\"\nuser \"c\"\nlate system \"d\"\nuser \"e\""},
		{"blocks with marks", messagesAPI, `{"system":[{"type":"text","text":"a"},{"type":"text","text":"b","cache_control":{"type":"ephemeral","ttl":"1h"}}],"cache_control":{"type":"ephemeral"},
			"messages":[{"role":"user","content":"c"},{"role":"system","content":"d"},{"role":"user","content":[{"type":"text","text":"e"},{"type":"text","text":"f"}]}]}`,
			"system \"a\"\nsystem \"b\"/1h\nuser \"c\"\nlate system \"d\"\nuser \"e\" \"f\"/5m"},

		{"messages with marks", chatAPI, `{"messages":[{"role":"system","content":"a","cache_control":{"type":"ephemeral"}},{"role":"user","content":[{"type":"text","text":"b"},{"type":"text","text":"c"}],"cache_control":{"type":"ephemeral","ttl":"1h"}},
			{"role":"assistant","content":"d","tool_calls":[{"id":"1","type":"function","function":{"name":"f","arguments":""}}],"cache_control":{"type":"ephemeral"}},
			{"role":"tool","tool_call_id":"1","content":"e","cache_control":{"type":"ephemeral"}}]}`,
			"system \"a\"/5m\nuser \"b\" \"c\"/1h\nassistant \"d\" call(1 f {})/5m\nuser result(1 f failed=false \"e\")/5m"},

		{"neighbours join, empty texts vanish", chatAPI, `{"messages":[{"role":"user","content":"a"},{"role":"assistant","content":""},{"role":"assistant","content":null},
			{"role":"user","content":[{"type":"text","text":""},{"type":"text","text":"b"}]},{"role":"assistant","refusal":"no"}]}`,
			"user \"a\" \"b\"\nassistant \"no\""},

		{"calls and results", chatAPI, `{"messages":[{"role":"user","content":"q"},
			{"role":"assistant","reasoning_content":"hm","content":"so","tool_calls":[{"index":0,"id":"1","type":"function","function":{"name":"f","arguments":""}},
				{"id":"2","type":"function","function":{"name":"g","arguments":" {\"x\":1} "}},{"id":"3","type":"custom","custom":{"name":"h","input":"a\"b"}}]},
			{"role":"tool","tool_call_id":"2","content":"two"},{"role":"system","content":"s"},{"role":"user","content":"t"},
			{"role":"tool","tool_call_id":"1","content":[{"type":"text","text":"one"}]},{"role":"tool","tool_call_id":"3","content":""}]}`,
			"user \"q\"\nassistant thinking(\"hm\" ) \"so\" call(1 f {}) call(2 g {\"x\":1}) call(3 h {\"input\":\"a\\\"b\"})\n" +
				"user result(1 f failed=false \"one\") result(2 g failed=false \"two\") result(3 h failed=false)\nlate system \"s\"\nuser \"t\""},
		{"calls and results", responsesAPI, `{"input":[{"role":"user","content":"q"},
			{"type":"reasoning","id":"rs_1","summary":[{"type":"summary_text","text":"a"},{"type":"summary_text","text":"b"}],"encrypted_content":"sig"},
			{"type":"reasoning","id":"rs_2","summary":[],"encrypted_content":"hidden"},{"type":"reasoning","id":"rs_3","summary":[]},
			{"type":"function_call","id":"fc_1","call_id":"1","name":"f","namespace":"n","arguments":"null","status":"completed"},
			{"type":"function_call_output","call_id":"1","output":[{"type":"input_text","text":"see"},{"type":"input_image","image_url":"data:image/png;base64,AAAA"}]},
			{"type":"custom_tool_call","call_id":"1","name":"patch","input":"***"},{"type":"custom_tool_call_output","call_id":"1","output":"done"}]}`,
			"user \"q\"\nassistant thinking(\"a\\n\\nb\" sig) thinking(\"\" hidden) call(1 n__-__f {})\nuser result(1 n__-__f failed=false \"see\" image(image/png AAAA ))\n" +
				"assistant call(1 patch {\"input\":\"***\"})\nuser result(1 patch failed=false \"done\")"},
		{"calls and results", messagesAPI, `{"messages":[{"role":"user","content":"q"},
			{"role":"assistant","content":[{"type":"thinking","thinking":"","signature":"s"},{"type":"redacted_thinking","data":"d"},{"type":"tool_use","id":"1","name":"f","input":{}}]},
			{"role":"user","content":[{"type":"text","text":"t"},{"type":"tool_result","tool_use_id":"1","is_error":true,"content":"bad","cache_control":{"type":"ephemeral"}}]}]}`,
			"user \"q\"\nassistant thinking(\"\" s) thinking(\"\" d) call(1 f {})\nuser result(1 f failed=true \"bad\")/5m \"t\""},
		{"tools found by a search", messagesAPI, `{"messages":[{"role":"user","content":"q"},{"role":"assistant","content":[{"type":"tool_use","id":"1","name":"ToolSearch","input":{}}]},
			{"role":"user","content":[{"type":"tool_result","tool_use_id":"1","content":[{"type":"tool_reference","tool_name":"f"}]}]}],"tools":[{"name":"f","input_schema":{},"defer_loading":true}]}`,
			"user \"q\"\nassistant call(1 ToolSearch {})\nuser result(1 ToolSearch failed=false \"f\")\ntool f \"\" {} strict=false"},

		{"media", chatAPI, `{"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA","detail":"high"}},{"type":"image_url","image_url":{"url":"https://a/b"}},
			{"type":"input_audio","input_audio":{"data":"BBBB","format":"wav"}},{"type":"file","file":{"filename":"x.pdf","file_data":"data:application/pdf;base64,CCCC"}},{"type":"file","file":{"file_id":"file-1"}}]}]}`,
			"user image(image/png AAAA ) image( https://a/b ) audio(audio/wav BBBB ) document(application/pdf CCCC x.pdf) document( file-1 )"},
		{"media", responsesAPI, `{"input":[{"role":"user","content":[{"type":"input_image","image_url":"https://a/b","detail":"auto"},{"type":"input_image","file_id":"file-1"},{"type":"input_file","file_url":"https://a/c"},
			{"type":"input_file","filename":"x.pdf","file_data":"data:application/pdf;base64,CCCC"}]}]}`,
			"user image( https://a/b ) image( file-1 ) document( https://a/c ) document(application/pdf CCCC x.pdf)"},
		{"media", messagesAPI, `{"messages":[{"role":"user","content":[{"type":"image","source":{"type":"base64","media_type":"image/png","data":"AAAA"}},{"type":"image","source":{"type":"url","url":"https://a/b"}},
			{"type":"document","title":"x","source":{"type":"text","media_type":"text/plain","data":"hi!"},"citations":{"enabled":false}},{"type":"document","source":{"type":"file","file_id":"file_1"}}]}]}`,
			"user image(image/png AAAA ) image( https://a/b ) document(text/plain aGkh x) document( file_1 )"},

		{"tools", chatAPI, `{"messages":[{"role":"user","content":"q"}],"tools":[{"type":"function","function":{"name":"f","description":"d","parameters":{"type":"object"},"strict":true}},
			{"type":"custom","custom":{"name":"p","description":"d","format":{"type":"grammar","grammar":{"syntax":"lark","definition":"start: X"}}}}],
			"tool_choice":{"type":"function","function":{"name":"f"}},"parallel_tool_calls":false}`,
			"user \"q\"\ntool f \"d\" {\"type\":\"object\"} strict=true\n" +
				`tool p "d\n\nThe input follows this grammar (lark):\nstart: X" {"type":"object","properties":{"input":{"type":"string"}},"required":["input"],"additionalProperties":false} strict=false` +
				"\nchoice none=false must=true only=[f] one=true"},
		{"tools", responsesAPI, `{"input":"q","tools":[{"type":"function","name":"f","parameters":null},{"type":"namespace","name":"n","description":"d","tools":[{"type":"function","name":"g"}]}],
			"tool_choice":{"type":"allowed_tools","mode":"required","tools":[{"type":"function","name":"f"}]},"parallel_tool_calls":true}`,
			"system \"The tools n__-__*: d\"\nuser \"q\"\ntool f \"\"  strict=false\ntool n__-__g \"\"  strict=false\nchoice none=false must=true only=[f] one=false"},
		{"tools", messagesAPI, `{"messages":[{"role":"user","content":"q"}],"tools":[{"type":"custom","name":"f","input_schema":{"type":"object"},"cache_control":{"type":"ephemeral"}}],
			"tool_choice":{"type":"auto","disable_parallel_tool_use":true}}`,
			"user \"q\"\ntool f \"\" {\"type\":\"object\"} strict=false/5m\nchoice none=false must=false only=[] one=true"},
		{"allowed tools", chatAPI, `{"messages":[{"role":"user","content":"q"}],"tool_choice":{"type":"allowed_tools","allowed_tools":{"mode":"auto","tools":[{"type":"function","function":{"name":"f"}}]}}}`,
			"user \"q\"\nchoice none=false must=false only=[f] one=false"},
		{"no tools", responsesAPI, `{"input":"q","tool_choice":"none"}`, "user \"q\"\nchoice none=true must=false only=[] one=false"},

		{"options", chatAPI, `{"messages":[{"role":"user","content":"q"}],"max_tokens":9,"max_completion_tokens":7,"temperature":1.50,"top_p":0.1,"stop":"x","safety_identifier":"u","user":"v",
			"response_format":{"type":"json_schema","json_schema":{"name":"n","schema":{"a":1}}},"reasoning_effort":"xhigh"}`,
			"user \"q\"\nmax=7 temperature=1.50 top_p=0.1 top_k= stop=[\"x\"] user=u\nformat n {\"a\":1} strict=false\nreasoning off=false effort=xhigh budget=0"},
		{"options", responsesAPI, `{"input":"q","max_output_tokens":16,"text":{"format":{"type":"json_schema","name":"n","strict":true,"schema":{"a":1}},"verbosity":"low"},"reasoning":{"effort":"none","summary":"auto"},"metadata":{"user_id":"u"}}`,
			"user \"q\"\nmax=16 temperature= top_p= top_k= stop=[] user=u\nformat n {\"a\":1} strict=true\nreasoning off=true effort= budget=0"},
		{"options", messagesAPI, `{"messages":[{"role":"user","content":"q"}],"max_tokens":4000,"top_k":5,"stop_sequences":["x","y"],"metadata":{"user_id":"u"},"thinking":{"type":"enabled","budget_tokens":1024},
			"output_config":{"format":{"type":"json_schema","schema":{"a":1}},"effort":"max"}}`,
			"user \"q\"\nmax=4000 temperature= top_p= top_k=5 stop=[\"x\" \"y\"] user=u\nformat  {\"a\":1} strict=true\nreasoning off=false effort=max budget=1024"},
		{"any object", chatAPI, `{"messages":[{"role":"user","content":"q"}],"response_format":{"type":"json_object"}}`, "user \"q\"\nformat   strict=false"},
		{"thinking as the model likes", messagesAPI, `{"messages":[{"role":"user","content":"q"}],"thinking":{"type":"adaptive"}}`, "user \"q\"\nreasoning off=false effort= budget=0"},
		{"thinking that a provider would store", responsesAPI, `{"input":[{"role":"user","content":"q"},{"type":"item_reference","id":"rs_1"}]}`, `user "q"`},
		{"no thinking", messagesAPI, `{"messages":[{"role":"user","content":"q"}],"thinking":{"type":"disabled"}}`, "user \"q\"\nreasoning off=true effort= budget=0"},
	} {
		turn, err := ParseRequest(&provider.Call{Endpoint: c.endpoint, Body: []byte(c.body)})
		if err != nil {
			t.Errorf("%s, %s: %v", c.endpoint, c.name, err)
			continue
		}
		if got := strings.TrimSpace(summarize(turn)); got != c.want {
			t.Errorf("%s, %s:\n%s\nwant\n%s", c.endpoint, c.name, got, c.want)
		}
		if _, err := turn.CheckRemaining(); err != nil {
			t.Errorf("%s, %s: %v", c.endpoint, c.name, err)
		}
	}
}

func TestLowestOfSeveralMaxTokensLimitsIsUsed(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]int64{{0, 0, 0}, {5, 0, 5}, {0, 7, 7}, {5, 7, 5}, {7, 5, 5}} {
		body := `{"input":"q","max_output_tokens":` + fmt.Sprint(c[0]) + `}`
		if c[0] == 0 {
			body = `{"input":"q"}`
		}
		if turn, err := ParseRequest(&provider.Call{Endpoint: responsesAPI, Body: []byte(body), MaxOutput: c[1]}); err != nil || turn.MaxOutput != c[2] {
			t.Errorf("%v: %+v, %v", c, turn, err)
		}
	}
}

func TestInvalidAndUnsupportedFieldsAreRejectedByName(t *testing.T) {
	t.Parallel()
	user := `{"role":"user","content":"q"}`
	for _, c := range []struct{ body, param, says string }{
		{`[]`, "", "object"},
		{`{}`, "messages", "conversation"},
		{`{"messages":[{"role":"system","content":"a"}]}`, "messages", "conversation"},
		{`{"messages":"hi"}`, "messages", "list"},
		{`{"messages":["hi"]}`, "messages[0]", "object"},
		{`{"messages":[{"role":"function","content":"a"}]}`, "messages[0].role", "assistant"},
		{`{"messages":[` + user + `,{"role":"user","content":[{"type":"text","text":"a"},{"type":"video_url","video_url":{}}]}]}`, "messages[1].content[1].type", "video_url"},
		{`{"messages":[{"role":"user","content":[{"type":"text","text":5}]}]}`, "messages[0].content[0].text", "string"},
		{`{"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"file:///etc/passwd"}}]}]}`, "messages[0].content[0].image_url.url", "address"},
		{`{"messages":[{"role":"user","content":[{"type":"image"}]}]}`, "messages[0].content[0]", "data"},
		{`{"messages":[{"role":"system","content":[{"type":"image_url","image_url":{"url":"https://a/b"}}]}]}`, "messages[0].content[0]", "text"},
		{`{"messages":[` + user + `,{"role":"tool","tool_call_id":"call_7","content":"a"}]}`, "messages[1]", "call_7"},
		{`{"messages":[` + user + `,{"role":"assistant","tool_calls":[{"id":"call_7","function":{"name":"f"}}]},` + user + `]}`, "messages[1].tool_calls[0]", "call_7"},
		{`{"messages":[` + user + `,{"role":"assistant","tool_calls":[{"id":"1","function":{"name":"f","arguments":"[1]"}}]}]}`, "messages[1].tool_calls[0].function.arguments", "object"},
		{`{"input":[{"type":"item_reference","id":"msg_1"}]}`, "input[0]", "set store to false"},
		{`{"input":"q","tools":[{"type":"function","name":"f"},{"type":"web_search"}]}`, "tools[1].type", "web_search"},
		{`{"input":"q","tools":[{"type":"function"}]}`, "tools[0].name", "name"},
		{`{"input":"q","tool_choice":{"type":"web_search"}}`, "tool_choice", "web_search"},
		{`{"input":"q","temperature":"hot"}`, "temperature", "number"},
		{`{"input":"q","parallel_tool_calls":0}`, "parallel_tool_calls", "does not support"},
		{`{"input":"q","max_output_tokens":0}`, "max_output_tokens", "1"},
		{`{"input":"q","max_output_tokens":-1}`, "max_output_tokens", "1"},
		{`{"input":"q","max_output_tokens":1.5}`, "max_output_tokens", "integer"},
		{`{"input":"q","stop":[1]}`, "stop", "strings"},
		{`{"input":"q","reasoning":{"effort":"huge"}}`, "reasoning.effort", "high"},
		{`{"input":"q","text":{"format":{"type":"xml"}}}`, "text.format.type", "json_schema"},

		{`{"input":"q","previous_response_id":"resp_1"}`, "previous_response_id", "does not support"},
		{`{"input":"q","background":true}`, "background", "does not support"},
		{`{"input":"q","n":2}`, "n", "does not support"},
		{`{"input":"q","logit_bias":{"5":1}}`, "logit_bias", "does not support"},
		{`{"input":"q","service_tier":"priority"}`, "service_tier", "does not support"},
		{`{"input":"q","chat_template_kwargs":{"id":1}}`, "chat_template_kwargs", "does not support"},
		{`{"messages":[{"role":"user","content":[{"type":"document","source":{"type":"url","url":"https://a/b"},"citations":{"enabled":true}}]}]}`, "messages[0].content[0].citations", "does not support"},
		{`{"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"detail":"low"}}]}],"messages[0].content[0].image_url.url":"https://a/b"}`, "messages[0].content[0]", "data"},
		{`{"input":"q","seed.x":1}`, `"seed.x"`, "does not support"},
	} {
		turn, err := ParseRequest(&provider.Call{Endpoint: chatAPI, Body: []byte(c.body)})
		if err == nil {
			_, err = turn.CheckRemaining()
		}
		if e := bulkhead.AsError(err); err == nil || e.Status() != 400 || e.Param != c.param || !strings.Contains(e.Message, c.says) {
			t.Errorf("%s: %v, field %q; want %q and %q", c.body, err, e.Param, c.param, c.says)
		}
	}
}

func TestUnknownAnthropicVersionIsRejected(t *testing.T) {
	t.Parallel()
	for version, known := range map[string]bool{"": true, "2023-06-01": true, "2026-10-21": true, "2030-01-01": false, "2023-06-01,2026-10-21": false} {
		_, err := ParseRequest(&provider.Call{Endpoint: messagesAPI, Header: map[string]string{"Anthropic-Version": version}, Body: []byte(`{"messages":[{"role":"user","content":"q"}]}`)})
		if e := bulkhead.AsError(err); (err == nil) != known || err != nil && (e.Status() != 400 || e.Param != "anthropic-version") {
			t.Errorf("%q: %v", version, err)
		}
	}
}

func TestHarmlessFieldsThatRealClientsSendByDefaultAreDroppedNotRejected(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, body, dropped string }{
		{"nothing", `{"input":"q","store":null}`, ""},
		{"Codex", `{"input":"q","store":false,"include":["reasoning.encrypted_content"],"prompt_cache_key":"k","client_metadata":{"a":"b"},"service_tier":"auto","reasoning":{"summary":"auto"},"parallel_tool_calls":true}`,
			"client_metadata include parallel_tool_calls prompt_cache_key service_tier store summary"},
		{"Claude Code", `{"messages":[{"role":"user","content":"q"}],"thinking":{"type":"adaptive","display":"omitted"},"output_config":{"effort":"high"},"context_management":{"edits":[{"type":"clear_thinking_20251015","keep":"all"}]}}`,
			"context_management display"},
		{"LangChain", `{"input":"q","response_format":{"type":"json_schema","json_schema":{"name":"n","description":"d","schema":{},"strict":true}}}`, "description"},
		{"thinking by its id", `{"input":[{"role":"user","content":"q"},{"type":"item_reference","id":"rs_1"}]}`, "input[1]"},
		{"defaults spelled out", `{"messages":[{"role":"user","content":"q","name":"Ann"}],"n":1,"frequency_penalty":0,"presence_penalty":0.0,"logprobs":false,"logit_bias":{},"modalities":["text"],"stream_options":{"include_usage":true}}`,
			"frequency_penalty logit_bias logprobs modalities n name presence_penalty stream_options"},
	} {
		turn, err := ParseRequest(&provider.Call{Endpoint: chatAPI, Body: []byte(c.body)})
		if err != nil {
			t.Fatal(err)
		}
		if dropped, err := turn.CheckRemaining(); err != nil || strings.Join(append(turn.Changed, dropped...), " ") != c.dropped {
			t.Errorf("%s: %q, %v", c.name, dropped, err)
		}
	}
}

func TestFieldConsumedByAdapterIsNotReportedAsUnsupported(t *testing.T) {
	t.Parallel()
	turn, err := ParseRequest(&provider.Call{Endpoint: chatAPI, Body: []byte(`{"input":"q","seed":7,"n":2,"text":{"verbosity":"low"}}`)})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"n": "2", "seed": "7", "text.verbosity": `"low"`, "logprobs": ""} {
		if got := turn.TakeField(name); string(got) != want {
			t.Errorf("%s: %s", name, got)
		}
	}
	if dropped, err := turn.CheckRemaining(); len(dropped) > 0 || err != nil {
		t.Errorf("%q, %v", dropped, err)
	}
}
