package anthropic_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

func openStream(t testing.TB, e bulkhead.Endpoint, body string) provider.Stream {
	t.Helper()
	s, err := anthropic.New().Stream(t.Context(), &provider.Call{Endpoint: e, Model: "claude-opus-4-7", Body: []byte(body), Stream: true, IncludeUsage: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func event(data string) string { return "event: x\ndata: " + data + "\n\n" }

// deltaEvent returns a delta event for block 0.
func deltaEvent(kind, field, text string) string {
	return event(fmt.Sprintf(`{"type":"content_block_delta","index":0,"delta":{"type":%q,%q:%q}}`, kind, field, text))
}

func TestAnthropicStreamIsForwardedUnchangedAndItsTokenUsageIsExtracted(t *testing.T) {
	const unknown = "event: new\r\ndata: {\"type\":\"new\",\"x\" : 1}\r\n\r\n"
	const stop = "event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n"
	overloaded := event(`{"type":"error","error":{"type":"overloaded_error","message":"Overloaded"}}`)
	long := deltaEvent("text_delta", "text", strings.Repeat("word ", 100))
	partial := strings.TrimSuffix(endEvents, stop)
	for _, c := range []struct {
		name, in, data, terminal string
		usage                    *bulkhead.Usage
		output                   int64
		done                     bool
		code                     bulkhead.Code
	}{
		{"whole, with what nobody knows", startEvent + unknown + thinkingEvents + endEvents, startEvent + unknown + thinkingEvents, endEvents, &bulkhead.Usage{Input: 472, Output: 30}, 11, true, ""},
		{"cut behind the start: its output tokens count nothing", startEvent + long, startEvent + long, "", &bulkhead.Usage{Input: 472}, 125, false, ""},
		{"text behind a message_delta", startEvent + partial + long, startEvent + partial + long, "", &bulkhead.Usage{Input: 472, Output: 30}, 125, false, ""},
		{"no message_stop", startEvent + long + partial, startEvent + long, partial + stop, &bulkhead.Usage{Input: 472, Output: 30}, 125, true, ""},
		{"a name without data", "event: ping\n\n" + startEvent + "event: ping\n\n: comment\n\n" + endEvents, startEvent + ": comment\n\n", endEvents, &bulkhead.Usage{Input: 472, Output: 30}, 0, true, ""},
		{"overloaded", startEvent + long + overloaded, startEvent + long, "", &bulkhead.Usage{Input: 472}, 125, false, bulkhead.CodeUpstreamOverloaded},
	} {
		s := openStream(t, bulkhead.Messages, `{"max_tokens":1000}`)
		d, err := s.Translate([]byte(c.in))
		data, terminal := string(d.Data), string(d.Terminal)
		if !d.Done && d.Err == nil {
			d, err = s.Translate(nil)
			terminal += string(d.Terminal)
		}
		code := bulkhead.Code("")
		if d.Err != nil {
			code = d.Err.Code
		}
		if err != nil || data != c.data || terminal != c.terminal || *d.Usage != *c.usage || d.Output != c.output || d.Done != c.done || code != c.code {
			t.Errorf("%s: %+v, %v\n%q | %q\nwant\n%q | %q", c.name, d, err, data, terminal, c.data, c.terminal)
		}
	}
}

func TestStreamIsTranslatedToChatChunks(t *testing.T) {
	tool := event(`{"type":"content_block_start","index":0,"content_block":{"type":"tool_use","id":"t","name":"a_0x2Eb","input":{}}}`)
	block := event(`{"type":"content_block_stop","index":0}`)
	for _, c := range []struct{ name, in, text, arguments, finish string }{
		{"a tool without input", tool + block, "", "{}", "tool_calls"},
		{"input cut within an escape", tool + deltaEvent("input_json_delta", "partial_json", `{"a":"\u00`) + deltaEvent("input_json_delta", "partial_json", `e9"}`) + block, "", `{"a":"\u00e9"}`, "tool_calls"},
		{"text between pings", deltaEvent("text_delta", "text", "a") + event(`{"type":"ping"}`) + deltaEvent("text_delta", "text", "b") + block, "ab", "", "stop"},
		{"an unknown block", event(`{"type":"content_block_start","index":0,"content_block":{"type":"new","x":1}}`) + block + deltaEvent("text_delta", "text", "b"), "b", "", "stop"},
	} {
		s := openStream(t, bulkhead.ChatCompletions, `{"model":"m","messages":[]}`)
		d, err := s.Translate([]byte(startEvent + c.in + strings.Replace(endEvents, "tool_use", "end_turn", 1)))
		if err != nil || !d.Done || *d.Usage != (bulkhead.Usage{Input: 472, Output: 30}) {
			t.Fatalf("%s: %+v, %v", c.name, d, err)
		}
		var text, arguments, name, finish string
		for rest := slices.Concat(d.Data, d.Terminal); len(rest) > 0; {
			var one []byte
			one, rest = sse.CutEvent(rest)
			e := sse.ParseEvent(one)
			_ = rawjson.EachElement(rawjson.Find(e.Data, "choices"), func(choice []byte) bool {
				delta := rawjson.Find(choice, "delta")
				piece, _ := rawjson.String(rawjson.Find(delta, "content"))
				text += piece
				if reason, ok := rawjson.String(rawjson.Find(choice, "finish_reason")); ok {
					finish = reason
				}
				_ = rawjson.EachElement(rawjson.Find(delta, "tool_calls"), func(call []byte) bool {
					function := rawjson.Find(call, "function")
					piece, _ := rawjson.String(rawjson.Find(function, "arguments"))
					arguments += piece
					if n, ok := rawjson.String(rawjson.Find(function, "name")); ok {
						name = n
					}
					return true
				})
				return true
			})
		}
		if text != c.text || arguments != c.arguments || finish != c.finish || arguments != "" && name != "a.b" {
			t.Errorf("%s: %q, %s(%s), %s\n%s%s", c.name, text, name, arguments, finish, d.Data, d.Terminal)
		}
	}
}
