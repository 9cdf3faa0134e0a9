package openai

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// Each test case lists JSON fields that are added to a minimal request or replace its fields.
func TestAnthropicRequestIsTranslatedOrErrorNamesUnsupportedField(t *testing.T) {
	const hi = `"messages":[{"role":"user","content":"hi"}]`
	const tools = `,"tools":[{"name":"f","input_schema":{"type":"object"}},{"name":"g","input_schema":{"type":"object"}}]`
	history := func(block string) string {
		return `"messages":[{"role":"user","content":"hi"},{"role":"assistant","content":[{"type":"thinking","thinking":"hm","signature":"s"},{"type":"text","text":"well"},{"type":"tool_use","id":"t","name":"f","input":{"a":1}}]},` +
			`{"role":"user","content":[{"type":"tool_result","tool_use_id":"t","content":[{"type":"text","text":"ok"}` + block + `]},{"type":"text","text":"go on"}]}]`
	}
	picture := `{"type":"image","source":{"type":"base64","media_type":"image/png","data":"aGk="}}`
	for _, c := range []struct{ name, model, option, body, want, refused string }{
		{"output limit", "qwen3", "", hi, `"max_tokens":500`, ""},
		{"output limit, reasons", "gpt-5", "", hi, `"max_completion_tokens":500`, ""},
		{"stream", "qwen3", "", hi + `,"stream":true`, `"stream_options":{"include_usage":true}`, ""},
		{"system", "qwen3", "", hi + `,"system":[{"type":"text","text":"a","cache_control":{"type":"ephemeral"}},{"type":"text","text":"b"}]`, `"messages":[{"content":"a\n\nb","role":"system"},{"content":"hi","role":"user"}]`, ""},
		{"calls and results", "qwen3", "", history(""), `{"content":"well","role":"assistant","tool_calls":[{"function":{"arguments":"{\"a\":1}","name":"f"},"id":"t","type":"function"}]},` +
			`{"content":"ok","role":"tool","tool_call_id":"t"},{"content":"go on","role":"user"}]`, ""},
		{"thinking goes back", "deepseek-v4", "thinking_field=reasoning_content", history(""), `"reasoning_content":"hm"`, ""},
		{"image in a result", "qwen3", "", history("," + picture), `{"content":"ok","role":"tool","tool_call_id":"t"},{"content":[{"image_url":{"url":"data:image/png;base64,aGk="},"type":"image_url"},{"text":"go on","type":"text"}],"role":"user"}`, ""},
		{"document", "gpt-5", "", `"messages":[{"role":"user","content":[{"type":"document","source":{"type":"base64","media_type":"application/pdf","data":"aGk="}}]}]`, `{"file":{"file_data":"data:application/pdf;base64,aGk=","filename":"document.pdf"},"type":"file"}`, ""},
		{"document elsewhere", "gpt-5", "", `"messages":[{"role":"user","content":[{"type":"document","source":{"type":"url","url":"https://x/y.pdf"}}]}]`, "", "messages[0].content[0]"},
		{"another provider's file", "gpt-5", "", `"messages":[{"role":"user","content":[{"type":"image","source":{"type":"file","file_id":"file_1"}}]}]`, "", "messages[0].content[0]"},
		{"a block that no chat has", "gpt-5", "", `"messages":[{"role":"user","content":[{"type":"search_result"}]}]`, "", "messages[0].content[0].type"},
		{"hosted tool", "gpt-5", "", hi + `,"tools":[{"type":"web_search_20250305","name":"web_search"}]`, "", "tools[0].type"},
		{"must call one of them", "qwen3", "", hi + tools + `,"tool_choice":{"type":"tool","name":"g","disable_parallel_tool_use":true}`, `"parallel_tool_calls":false,"tool_choice":"required","tools":[{"function":{"name":"g","parameters":{"type":"object"}},"type":"function"}]`, ""},
		{"effort", "gpt-5", "", hi + `,"thinking":{"type":"adaptive"},"output_config":{"effort":"max"}`, `"reasoning_effort":"xhigh"`, ""},
		{"effort of a model that has none", "qwen3", "", hi + `,"thinking":{"type":"adaptive"},"output_config":{"effort":"high"}`, `"messages":[{"content":"hi","role":"user"}]}`, ""},
		{"effort of gpt-oss", "gpt-oss-120b", "effort=on", hi + `,"output_config":{"effort":"high"}`, `"reasoning_effort":"high"`, ""},
	} {
		name, value, _ := strings.Cut(c.option, "=")
		call := provider.Call{Endpoint: bulkhead.Messages, Model: c.model, Options: map[string]string{name: value}, Body: []byte(`{"model":"m","max_tokens":500,` + c.body + `}`), Stream: strings.Contains(c.body, `"stream":true`)}
		r, err := New().Request(t.Context(), &call)
		var e *bulkhead.Error
		if errors.As(err, &e) && e.Kind == bulkhead.InvalidRequest && c.refused != "" {
			if e.Param != c.refused {
				t.Errorf("%s: %s is refused, want %s", c.name, e.Param, c.refused)
			}
		} else if err != nil || !json.Valid(r.Body) || !strings.Contains(string(r.Body), c.want) || r.Path != "/chat/completions" || r.Verbatim {
			t.Errorf("%s: %v, %+v\nlacks %s", c.name, err, r, c.want)
		} else if changed := strings.Join(r.Changed, ","); (changed == "reasoning") != (c.name == "effort of a model that has none") {
			t.Errorf("%s: changed: %s", c.name, changed)
		}
	}
}

func TestChatStreamIsTranslatedToNonOverlappingAnthropicContentBlocks(t *testing.T) {
	chunk := func(delta string) string { return `data: {"choices":[{"index":0,"delta":` + delta + `}]}` + "\n\n" }
	call := func(head, arguments string) string {
		return chunk(`{"tool_calls":[{` + head + `"function":{"name":"f","arguments":` + arguments + `}}]}`)
	}
	for _, c := range []struct{ name, in, want, stop string }{
		{"text", textEvent + finishEvent + usageEvent + doneLine, `text "hello"`, "end_turn"},
		{"no finish_reason", textEvent + doneLine, `text "hello"`, "end_turn"},
		{"no end", textEvent + finishEvent, `text "hello"`, "end_turn"},
		{"thinking, in either field", chunk(`{"reasoning_content":"a","content":null}`) + chunk(`{"reasoning":"b"}`) + textEvent + finishEvent + doneLine, `thinking "ab", text "hello"`, "end_turn"},
		{"lists: Mistral", chunk(`{"content":[{"type":"thinking","thinking":[{"type":"text","text":"a"}]}]}`) + chunk(`{"content":[{"type":"text","text":"b"}]}`) + finishEvent + doneLine, `thinking "a", text "b"`, "end_turn"},
		{"calls side by side", call(`"index":0,"id":"a",`, `""`) + call(`"index":1,"id":"b",`, `"{\"n\":"`) + call(`"index":0,`, `"{\"m\":1}"`) + call(`"index":1,`, `"2}"`) + finishEvent + doneLine, `f {"m":1}, f {"n":2}`, "tool_use"},
		{"calls with one index", call(`"index":0,"id":"a",`, `"{\"m\":1}"`) + call(`"index":0,"id":"b",`, `"{\"n\":"`) + call(`"index":0,`, `"2}"`) + finishEvent + doneLine, `f {"m":1}, f {"n":2}`, "tool_use"},
		{"arguments as an object: Ollama", call(`"id":"a",`, `{"m":1}`) + finishEvent + doneLine, `f {"m":1}`, "tool_use"},
		{"no arguments", call(`"id":"a",`, `""`) + finishEvent + doneLine, `f {}`, "tool_use"},
		{"text, call, text", textEvent + call(`"id":"a",`, `"null"`) + textEvent + finishEvent + doneLine, `text "hello", f {}, text "hello"`, "tool_use"},
		{"too long", textEvent + strings.Replace(finishEvent, "stop", "length", 1) + doneLine, `text "hello"`, "max_tokens"},
		{"without choices: Azure", `data: {"choices":[],"prompt_filter_results":[]}` + "\n\n" + textEvent + finishEvent + doneLine, `text "hello"`, "end_turn"},
	} {
		s, err := New().Stream(t.Context(), &provider.Call{Endpoint: bulkhead.Messages, Body: []byte(`{"model":"m","max_tokens":9}`), Stream: true})
		if err != nil {
			t.Fatal(err)
		}
		d := mustTranslate(t, s, c.in)
		got := string(d.Data) + string(d.Terminal)
		if !d.Done {
			d = mustTranslate(t, s, "")
			got += string(d.Terminal)
		}
		if blocks, stop := parseMessagesStream(t, got); blocks != c.want || stop != c.stop || !d.Done {
			t.Errorf("%s: %s, %s; want %s, %s\n%s", c.name, blocks, stop, c.want, c.stop, got)
		}
		s.Close()
	}
}

// parseMessagesStream returns the content blocks and the stop reason of a Messages stream.
func parseMessagesStream(t *testing.T, stream string) (blocks, stop string) {
	t.Helper()
	for rest := []byte(stream); len(rest) > 0; {
		var one []byte
		one, rest = sse.CutEvent(rest)
		var e struct {
			Type  string
			Block struct{ Type, Name string } `json:"content_block"`
			Delta struct {
				Text, Thinking *string
				Partial        *string `json:"partial_json"`
				Stop           string  `json:"stop_reason"`
			}
		}
		event := sse.ParseEvent(one)
		if err := json.Unmarshal(event.Data, &e); err != nil {
			t.Fatalf("%v in %s", err, one)
		}
		switch e.Type {
		case "content_block_start":
			blocks += ", " + e.Block.Type + ` "`
			if e.Block.Name != "" {
				blocks = strings.TrimSuffix(blocks, `tool_use "`) + e.Block.Name + " "
			}
		case "content_block_delta":
			for _, piece := range []*string{e.Delta.Text, e.Delta.Thinking, e.Delta.Partial} {
				if piece != nil {
					blocks += *piece
				}
			}
		case "content_block_stop":
			if !strings.HasSuffix(blocks, "}") {
				blocks += `"`
			}
		case "message_delta":
			stop = e.Delta.Stop
		}
	}
	return strings.TrimPrefix(blocks, ", "), stop
}

func TestDeeplyNestedMessageContentIsParsedOnlyToDepthLimit(t *testing.T) {
	deep := strings.Repeat(`[{"text":`, 200_000) + `"x"` + strings.Repeat(`}]`, 200_000)
	a, err := New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.Messages, Body: []byte(`{"model":"m"}`)},
		&provider.UpstreamResponse{Status: 200, Body: []byte(`{"choices":[{"message":{"content":` + deep + `},"finish_reason":"stop"}]}`)})
	if err != nil || strings.Contains(string(a.Body), `"x"`) {
		t.Errorf("%.300s, %v", a.Body, err)
	}
}

func TestCodexRequestIsTranslatedToChat(t *testing.T) {
	c := provider.Call{Endpoint: bulkhead.Responses, Model: "qwen3-coder", Stream: true, Options: map[string]string{"responses": "off"}, Body: []byte(`{"model":"m","instructions":"You are Codex.",
		"input":[{"type":"message","role":"developer","content":[{"type":"input_text","text":"rules"}]},{"type":"message","role":"user","content":[{"type":"input_text","text":"list files"}]},
		{"type":"reasoning","summary":[],"encrypted_content":"x"},{"type":"function_call","name":"shell","arguments":"{\"command\":[\"ls\"]}","call_id":"c1"},{"type":"function_call_output","call_id":"c1","output":"a.go"}],
		"tools":[{"type":"function","name":"shell","strict":false,"parameters":{"type":"object"}}],"tool_choice":"auto","parallel_tool_calls":true,"reasoning":{"effort":"medium","summary":"auto"},
		"store":false,"stream":true,"include":["reasoning.encrypted_content"],"prompt_cache_key":"k"}`)}
	r, err := New().Request(t.Context(), &c)
	if err != nil {
		t.Fatal(err)
	}
	const want = `"messages":[{"content":"You are Codex.\n\nrules","role":"system"},{"content":"list files","role":"user"},` +
		`{"content":"","role":"assistant","tool_calls":[{"function":{"arguments":"{\"command\":[\"ls\"]}","name":"shell"},"id":"c1","type":"function"}]},{"content":"a.go","role":"tool","tool_call_id":"c1"}]`
	if r.Path != "/chat/completions" || !strings.Contains(string(r.Body), want) {
		t.Errorf("%s %s", r.Path, r.Body)
	}
	s, err := New().Stream(t.Context(), &c)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if d := mustTranslate(t, s, textEvent+finishEvent+usageEvent+doneLine); !d.Done || !strings.Contains(string(d.Terminal), `"type":"response.completed"`) || *d.Usage != (bulkhead.Usage{Input: 1, Output: 2}) {
		t.Errorf("%+v\n%s", d, d.Terminal)
	}
}

// BenchmarkTranslated measures the translation of a 1 KB request, its response and one stream event.
func BenchmarkTranslated(b *testing.B) {
	c := &provider.Call{Endpoint: bulkhead.Messages, Model: "gpt-4o-mini", Body: sampleBody(), Stream: true}
	b.Run("request", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := New().Request(b.Context(), c); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("response", func(b *testing.B) {
		upstream := &provider.UpstreamResponse{Status: 200, Body: []byte(`{"choices":[{"index":0,"message":{"role":"assistant","content":"` + strings.Repeat("lorem ", 150) + `"},"finish_reason":"stop"}],"usage":{"prompt_tokens":100,"completion_tokens":30,"total_tokens":130}}`)}
		b.ReportAllocs()
		for b.Loop() {
			if a, err := New().Response(b.Context(), c, upstream); err != nil || a.Err != nil {
				b.Fatal(err, a.Err)
			}
		}
	})
	b.Run("event", func(b *testing.B) {
		s, err := New().Stream(b.Context(), c)
		if err != nil {
			b.Fatal(err)
		}
		event := []byte(`data: {"id":"chatcmpl-B9MBs8CjcvOU2jLn4n570S5qMJKcT","object":"chat.completion.chunk","created":1741569952,"model":"gpt-4o-mini","service_tier":"default","system_fingerprint":"fp_44709d6fcb","choices":[{"index":0,"delta":{"content":"Hello"},"logprobs":null,"finish_reason":null}],"usage":null}` + "\n\n")
		b.ReportAllocs()
		for b.Loop() {
			if d, err := s.Translate(event); err != nil || d.Err != nil {
				b.Fatal(err, d.Err)
			}
		}
	})
}
