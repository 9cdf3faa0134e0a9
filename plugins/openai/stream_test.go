package openai

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

func openStream(t testing.TB, body string, e bulkhead.Endpoint, limit int64) provider.Stream {
	t.Helper()
	s, err := New().Stream(t.Context(), &provider.Call{Endpoint: e, Body: []byte(body), Stream: true, MaxOutput: limit})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func mustTranslate(t *testing.T, s provider.Stream, events string) provider.Delta {
	t.Helper()
	d, err := s.Translate([]byte(events))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

const (
	textEvent   = "data: {\"choices\":[{\"index\":0,\"delta\":{\"role\":\"assistant\",\"content\":\"hello\"},\"finish_reason\":null}]}\n\n"
	finishEvent = "data: {\"choices\":[{\"index\":0,\"delta\":{},\"finish_reason\":\"stop\"}]}\n\n"
	usageEvent  = "data: {\"choices\":[],\"usage\":{\"prompt_tokens\":1,\"completion_tokens\":2}}\n\n"
	doneLine    = "data: [DONE]\n\n"
)

func TestStreamWithMoreChoicesThanRequestedUsesBoundedMemory(t *testing.T) {
	s := openStream(t, `{}`, bulkhead.ChatCompletions, 0)
	for i := range 100 {
		mustTranslate(t, s, strings.Replace(textEvent, `"index":0`, fmt.Sprintf(`"index":%d`, i), 1))
	}
	if n := len(s.(*chunkStream).choices); n > 2 {
		t.Errorf("%d choices are kept, one was asked for", n)
	}
	if d := mustTranslate(t, s, finishEvent+doneLine); !d.Done {
		t.Error("the response does not end")
	}
}

func TestParallelToolCallsGetUniqueIndexes(t *testing.T) {
	// calls lists the index, ID and name of each tool call delta; want lists the indexes that clients get.
	for name, c := range map[string]struct{ calls, want string }{
		"as it should be":         {"0 a f,0 - -,1 b f,0 - -,1 - -", "00101"},
		"one for all":             {"0 a f,0 - -,0 b f,0 - -,0 b -,0 c g", "001112"},
		"none":                    {"- a f,- - -,- b f", "001"},
		"an id for every piece":   {"0 a f,0 b -,0 c -", "000"},
		"the second one first":    {"1 a f,0 b f,1 - -,0 - -", "1212"},
		"one for all, no ids":     {"0 - f,0 - -", "00"},
		"from one, then the same": {"1 a f,1 b f,1 - -", "122"},
	} {
		s, got := openStream(t, `{}`, bulkhead.ChatCompletions, 0), ""
		for call := range strings.SplitSeq(c.calls, ",") {
			var index int
			var id, f string
			numbered := ""
			if n, _ := fmt.Sscan(call, &index, &id, &f); n == 3 {
				numbered = fmt.Sprintf(`"index": %d ,`, index)
			} else {
				_, _ = fmt.Sscan(call[1:], &id, &f)
			}
			piece := fmt.Sprintf(`{%s"id":"%s","function":{"name":"%s","arguments":"x"}}`, numbered, strings.Trim(id, "-"), strings.Trim(f, "-"))
			d := mustTranslate(t, s, `data: {"choices":[{"index":0,"delta":{"tool_calls":[`+piece+`]}}]}`+"\n\n")
			var chunk struct {
				Choices []struct {
					Delta struct {
						Calls []struct{ Index *int } `json:"tool_calls"`
					}
				}
			}
			if err := json.Unmarshal(sse.ParseEvent(d.Data).Data, &chunk); err != nil || chunk.Choices[0].Delta.Calls[0].Index == nil {
				t.Fatalf("%s: %v in %s", name, err, d.Data)
			}
			got += fmt.Sprint(*chunk.Choices[0].Delta.Calls[0].Index)
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestStreamEventsAreHeldBackOnceEveryChoiceHasFinished(t *testing.T) {
	for _, c := range []struct {
		name, body string
		endpoint   bulkhead.Endpoint
		finishes   int
	}{
		{"one choice", `{}`, bulkhead.ChatCompletions, 1},
		{"n", `{"n":3}`, bulkhead.ChatCompletions, 3},
		{"prompts", `{"prompt":["a","b"],"n":2}`, bulkhead.Completions, 4},
		{"token numbers are one prompt", `{"prompt":[1,2,3]}`, bulkhead.Completions, 1},
	} {
		s := openStream(t, c.body, c.endpoint, 0)
		for i := range c.finishes {
			index := fmt.Sprintf(`"index":%d`, i)
			text, finish := strings.Replace(textEvent, `"index":0`, index, 1), strings.Replace(finishEvent, `"index":0`, index, 1)
			d := mustTranslate(t, s, text+finish)
			last := i == c.finishes-1
			if last && (string(d.Data) != text || string(d.Terminal) != finish) || !last && (string(d.Data) != text+finish || d.Terminal != nil) {
				t.Errorf("%s, finish %d: data %q, terminal %q", c.name, i+1, d.Data, d.Terminal)
			}
		}
		d := mustTranslate(t, s, usageEvent+": late\n\n"+doneLine+textEvent)
		if d.Data != nil || string(d.Terminal) != ": late\n\n"+doneLine || !d.Done || *d.Usage != (bulkhead.Usage{Input: 1, Output: 2}) {
			t.Errorf("%s, end: %+v", c.name, d)
		}
	}
}

func TestEndOfStreamIsDetectedAndMissingFinalEventsAreAdded(t *testing.T) {
	const (
		head  = `data: {"id":"c1","object":"chat.completion.chunk","created":1,"model":"m","choices":[`
		again = `data: {"choices":[{"index":0,"delta":{"content":"on"},"finish_reason":null}]}` + "\n\n"
		blank = `data: {"choices":[{"index":0,"delta":{"role":"assistant","content":"w"},"finish_reason":""}]}` + "\n\n"
		null  = `data: {"choices":[{"index":0,"delta":{"role":"assistant","content":"w"},"finish_reason":null}]}` + "\n\n"
		stop  = `data: {"choices":[{"index":0,"delta":{"content":"w"},"finish_reason":"stop"}]}` + "\n\n"
		call  = head + `{"index":0,"delta":{"role":"assistant", "tool_calls": [{"index":0,"id":"a","function":{"name":"f","arguments":"{}"}}]},"finish_reason":null}]}` + "\n\n"
		bare  = `data: {"choices":[{"index":0,"delta":{"content":"w"}}],"error":{}}` + "\n\n"
		fixed = `data: {"choices":[{"index":0,"delta":{"role":"assistant","content":"w"}}]}` + "\n\n"
	)
	for _, c := range []struct {
		name     string
		endpoint bulkhead.Endpoint
		in       string
		data     string // events that must go to the client at once (Delta.Data)
		terminal string
		done     bool
	}{
		{"whole", bulkhead.ChatCompletions, textEvent + finishEvent + doneLine, textEvent, finishEvent + doneLine, true},
		{"without [DONE]", bulkhead.ChatCompletions, textEvent + finishEvent, textEvent, finishEvent + doneLine, true},
		{"without a finish_reason", bulkhead.ChatCompletions, textEvent + doneLine, textEvent, finishEvent + doneLine, true},
		{"without a finish_reason, tools", bulkhead.ChatCompletions, call + doneLine, call, head + `{"index":0,"delta":{},"finish_reason":"tool_calls"}]}` + "\n\n" + doneLine, true},
		{"cut", bulkhead.ChatCompletions, textEvent + textEvent, textEvent + textEvent, "", false},
		{"blank finish_reasons, cut", bulkhead.ChatCompletions, blank + blank, null + null, "", false},
		{"text behind a finish_reason", bulkhead.ChatCompletions, textEvent + finishEvent + again + finishEvent + doneLine, textEvent + finishEvent + again + finishEvent, doneLine, true},
		{"text behind a finish_reason, cut", bulkhead.ChatCompletions, textEvent + finishEvent + again, textEvent + finishEvent + again, "", false},
		{"a finish_reason in each", bulkhead.ChatCompletions, textEvent + stop + stop + stop, textEvent + stop + stop + stop, doneLine, true},
		{"no role, a blank error", bulkhead.ChatCompletions, bare + finishEvent, fixed, finishEvent + doneLine, true},
		{"no delta", bulkhead.ChatCompletions, textEvent + `data: {"choices":[{"index":0,"finish_reason":"stop"}]}` + "\n\n", textEvent, `data: {"choices":[{"delta":{},"index":0,"finish_reason":"stop"}]}` + "\n\n" + doneLine, true},
		{"no choices", bulkhead.ChatCompletions, `data: {"id":"c1"}` + "\n\n" + textEvent, `data: {"choices":[],"id":"c1"}` + "\n\n" + textEvent, "", false},
		{"completion without a finish_reason", bulkhead.Completions, `data: {"choices":[{"index":0,"text":"a"}]}` + "\n\n" + doneLine, `data: {"choices":[{"index":0,"text":"a"}]}` + "\n\n", `data: {"choices":[{"index":0,"text":"","finish_reason":"stop"}]}` + "\n\n" + doneLine, true},
		{"response", bulkhead.Responses, "data: {\"type\":\"response.completed\",\"response\":{}}\n\n" + doneLine, "", "data: {\"type\":\"response.completed\",\"response\":{}}\n\n", true},
		{"response, cut", bulkhead.Responses, "data: {\"type\":\"response.output_text.done\"}\n\n", "data: {\"type\":\"response.output_text.done\"}\n\n", "", false},
	} {
		for _, batch := range []int{1, 2, 9} {
			s := openStream(t, `{}`, c.endpoint, 0)
			var data, held string
			var last provider.Delta
			for rest := []byte(c.in); !last.Done; {
				var events []byte
				for i := 0; i < batch && len(rest) > 0; i++ {
					var one []byte
					one, rest = sse.CutEvent(rest)
					events = append(events, one...)
				}
				last = mustTranslate(t, s, string(events))
				if last.Data != nil {
					data, held = data+held+string(last.Data), ""
				}
				if held += string(last.Terminal); len(events) == 0 {
					break
				}
			}
			if data != c.data || held != c.terminal || last.Done != c.done || last.Err != nil {
				t.Errorf("%s, %d at once: done %v, %+v\n%q | %q\nwant\n%q | %q", c.name, batch, last.Done, last.Err, data, held, c.data, c.terminal)
			}
		}
	}
}

func TestUnchangedEventsAreForwardedWithoutCopy(t *testing.T) {
	s := openStream(t, `{}`, bulkhead.ChatCompletions, 0)
	in := []byte(textEvent + textEvent)
	d, err := s.Translate(in)
	if err != nil || len(d.Data) != len(in) || &d.Data[0] != &in[0] {
		t.Errorf("%q, %v", d.Data, err)
	}
}

func TestErrorEventInStreamIsReportedAsProviderError(t *testing.T) {
	for name, c := range map[string]struct {
		endpoint bulkhead.Endpoint
		event    string
		kind     bulkhead.Kind
	}{
		"error":           {bulkhead.ChatCompletions, `data: {"error":{"message":"sk-secret","code":500}}`, bulkhead.Upstream},
		"error text":      {bulkhead.ChatCompletions, `data: {"error":"boom"}`, bulkhead.Upstream},
		"rate limit":      {bulkhead.ChatCompletions, `data: {"error":{"type":"rate_limit_error"}}`, bulkhead.RateLimited},
		"named":           {bulkhead.ChatCompletions, "event: error\ndata: {\"message\":\"x\"}", bulkhead.Upstream},
		"not json":        {bulkhead.ChatCompletions, `data: <html>`, bulkhead.Upstream},
		"response failed": {bulkhead.Responses, `data: {"type":"response.failed","response":{"error":{"code":"server_error"},"usage":{"input_tokens":3,"output_tokens":1}}}`, bulkhead.Upstream},
		"response error":  {bulkhead.Responses, `data: {"type":"error","code":"rate_limit_exceeded","message":"x"}`, bulkhead.RateLimited},
		"response done":   {bulkhead.Responses, `data: [DONE]`, bulkhead.Upstream},
	} {
		s := openStream(t, `{}`, c.endpoint, 0)
		d := mustTranslate(t, s, c.event+"\n\n")
		if d.Err == nil || d.Err.Kind != c.kind || d.Err.NotCharged != (d.Usage == nil) || d.Done || strings.Contains(string(d.Data)+d.Err.Message, "secret") {
			t.Errorf("%s: %+v, %+v", name, d, d.Err)
		}
	}
	s := openStream(t, `{}`, bulkhead.ChatCompletions, 0)
	if d := mustTranslate(t, s, textEvent+"data: {\"error\":{}}\n\n"+textEvent); string(d.Data) != textEvent || d.Err == nil || d.Err.NotCharged {
		t.Errorf("what came before an error: %+v", d)
	}
}

func TestEstimatedOutputTokensAreCappedByMaxTokens(t *testing.T) {
	s := openStream(t, `{}`, bulkhead.ChatCompletions, 0)
	if d := mustTranslate(t, s, textEvent+textEvent); d.Output != 3 {
		t.Errorf("without an output limit: %d, want a quarter of the bytes", d.Output)
	}
	s = openStream(t, `{"max_tokens":4}`, bulkhead.ChatCompletions, 0)
	if d := mustTranslate(t, s, textEvent+textEvent); d.Output != 3 {
		t.Errorf("below the output limit: %d", d.Output)
	}
	if d := mustTranslate(t, s, strings.Repeat(textEvent, 4)); d.Output != 6 {
		t.Errorf("a provider that passes its output limit: %d, want the chunks", d.Output)
	}
	s = openStream(t, `{"max_tokens":4}`, bulkhead.ChatCompletions, 2)
	long := strings.Replace(textEvent, "hello", strings.Repeat("x", 1600), 1)
	if d := mustTranslate(t, s, long); d.Output != 100 {
		t.Errorf("a provider that passes its output limit in one chunk: %d", d.Output)
	}
	s = openStream(t, `{"n":2}`, bulkhead.ChatCompletions, 3)
	if d := mustTranslate(t, s, strings.Replace(textEvent, "hello", strings.Repeat("x", 40), 1)); d.Output != 6 {
		t.Errorf("two choices of three: %d", d.Output)
	}
}

// translateInChunks translates a stream that arrives in chunks of size bytes. It returns the client's
// events, with a separator before those that end the response, and the last Delta. If clean is true, the
// transfer ends normally.
func translateInChunks(t *testing.T, in []byte, size int, e bulkhead.Endpoint, clean bool) (string, provider.Delta) {
	var events sse.Splitter
	var data, held string
	var d provider.Delta
	s := openStream(t, `{}`, e, 0)
	next := func(batch []byte) {
		d = mustTranslate(t, s, string(batch))
		if len(d.Data) > 0 {
			data, held = data+held+string(d.Data), ""
		}
		held += string(d.Terminal)
	}
	for len(in) > 0 && !d.Done && d.Err == nil {
		n := min(size, len(in))
		batch, err := events.Feed(bytes.Clone(in[:n]))
		if err != nil {
			t.Skip("an event of 32 MiB")
		}
		if in = in[n:]; len(batch) > 0 {
			next(batch)
		}
	}
	if clean && !d.Done && d.Err == nil {
		if last := events.Flush(); last != nil {
			next(last)
		}
	}
	if !d.Done && d.Err == nil {
		next(nil)
	}
	return data + "|" + held, d
}

// The test truncates the streams of every endpoint after every byte. The final event needs its blank
// line only if the transfer was aborted.
func TestTruncatedStreamIsCompleteOnlyAfterFinalEvent(t *testing.T) {
	const (
		word      = "data: {\"choices\":[{\"index\":0,\"text\":\"hello\"}]}\n\n"
		last      = "data: {\"choices\":[{\"index\":0,\"text\":\"\",\"finish_reason\":\"stop\"}]}\n\n"
		delta     = "event: response.output_text.delta\ndata: {\"type\":\"response.output_text.delta\",\"delta\":\"hello\"}\n\n"
		completed = "event: response.completed\ndata: {\"type\":\"response.completed\",\"response\":{\"usage\":{\"input_tokens\":1,\"output_tokens\":2}}}\n\n"
	)
	for _, c := range []struct {
		endpoint            bulkhead.Endpoint
		before, ends, after string
	}{
		{bulkhead.ChatCompletions, textEvent, finishEvent, usageEvent + doneLine},
		{bulkhead.ChatCompletions, textEvent + usageEvent, doneLine, textEvent},
		{bulkhead.Completions, word, last, usageEvent + doneLine},
		{bulkhead.Responses, delta, completed, doneLine},
	} {
		for _, eol := range []string{"\n", "\r\n"} {
			lines := func(s string) string { return strings.ReplaceAll(s, "\n", eol) }
			in := lines(c.before + c.ends + c.after)
			whole := len(lines(c.before + c.ends))
			for _, clean := range []bool{true, false} {
				complete := whole
				if clean {
					complete -= 2 * len(eol)
				}
				for n := range len(in) + 1 {
					got, d := translateInChunks(t, []byte(in[:n]), 64, c.endpoint, clean)
					if d.Done != (n >= complete) || d.Err != nil || n >= len(lines(c.before)) && strings.Count(got, "hello") != 1 {
						t.Fatalf("%s, clean %v, cut after %q: done %v, %+v, %q", c.endpoint, clean, in[:n], d.Done, d.Err, got)
					}
				}
			}
		}
	}
}

// FuzzStream checks that the chunking of a stream affects neither the client's events nor the usage.
func FuzzStream(f *testing.F) {
	f.Add([]byte(textEvent+finishEvent+usageEvent+doneLine), uint8(2), uint16(7))
	f.Add([]byte("\xef\xbb\xbf"+strings.ReplaceAll(textEvent+textEvent+finishEvent+textEvent+usageEvent, "\n", "\r\n")+": c\n\ndata: [DONE]"), uint8(0), uint16(1))
	f.Add([]byte("data: {\"type\":\"response.completed\",\"response\":{\"usage\":{\"input_tokens\":1,\"output_tokens\":2}}}\n"), uint8(2), uint16(30))
	f.Fuzz(func(t *testing.T, in []byte, e uint8, size uint16) {
		endpoint := []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Responses}[int(e)%3]
		whole, want := translateInChunks(t, in, len(in)+1, endpoint, true)
		got, d := translateInChunks(t, in, int(size)+1, endpoint, true)
		if got != whole || d.Done != want.Done || (d.Err == nil) != (want.Err == nil) || d.Output != want.Output || d.UsageInvalid != want.UsageInvalid || !reflect.DeepEqual(d.Usage, want.Usage) {
			t.Fatalf("pieces of %d: %q, %+v\nwhole: %q, %+v", int(size)+1, got, d, whole, want)
		}
		if d.Output < 0 || d.Usage != nil && !d.Usage.Valid() || len(got) > 7*len(in)+len(doneLine)+1 {
			t.Fatalf("%q, %+v from %q", got, d, in)
		}
	})
}

func BenchmarkStreamChunk(b *testing.B) {
	event := []byte(`data: {"id":"chatcmpl-B9MBs8CjcvOU2jLn4n570S5qMJKcT","object":"chat.completion.chunk","created":1741569952,"model":"gpt-4o-mini","service_tier":"default","system_fingerprint":"fp_44709d6fcb","choices":[{"index":0,"delta":{"content":"Hello"},"logprobs":null,"finish_reason":null}],"usage":null}` + "\n\n")
	s := openStream(b, `{}`, bulkhead.ChatCompletions, 0)
	b.SetBytes(int64(len(event)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.Translate(event); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkResponse(b *testing.B) {
	upstream := []byte(`{"id":"chatcmpl-1","object":"chat.completion","created":1,"model":"gpt-4o","choices":[{"index":0,"message":{"role":"assistant","content":"` +
		strings.Repeat("lorem ", 150) + `"},"finish_reason":"stop"}],"usage":{"prompt_tokens":100,"completion_tokens":30,"total_tokens":130,"prompt_tokens_details":{"cached_tokens":64}}}`)
	c := &provider.Call{Endpoint: bulkhead.ChatCompletions}
	b.SetBytes(int64(len(upstream)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := New().Response(b.Context(), c, &provider.UpstreamResponse{Status: 200, Body: upstream}); err != nil {
			b.Fatal(err)
		}
	}
}
