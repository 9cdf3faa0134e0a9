package translate_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

var clientEndpoints = []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Messages, bulkhead.Responses}

// writerStep is a call of a Writer's method.
type writerStep func(*translate.Writer)

func newCall(e bulkhead.Endpoint, showUsage bool) *provider.Call {
	return &provider.Call{Endpoint: e, Model: "upstream", Body: []byte(`{"model":"m \"1\"","tools":[{"type":"function","function":{"name":"f"}},` +
		`{"type":"custom","name":"patch"},{"type":"custom","custom":{"name":"edit"}},{"type":"namespace","name":"files"}]}`), IncludeUsage: showUsage}
}

// eventsFor returns a fake provider stream with one server-sent event for each scripted Writer call in
// steps, and SSE comment lines between the events.
func eventsFor(steps []writerStep) (out []byte) {
	for i := range steps {
		out = fmt.Appendf(out, ": ping\n\ndata: %d\n\n", i)
	}
	return out
}

func replaySteps(steps []writerStep) func(*sse.Event, *translate.Writer) error {
	return func(e *sse.Event, w *translate.Writer) error {
		i, err := strconv.Atoi(string(e.Data))
		if err == nil {
			steps[i](w)
		}
		return err
	}
}

// stream runs the scripted Writer calls in steps as a streamed response, batch events at a time, and then
// ends the stream. It returns the events that the client receives and the last Delta.
func stream(t *testing.T, c *provider.Call, steps []writerStep, batch int) (data []byte, last provider.Delta) {
	t.Helper()
	s := translate.NewStream(context.Background(), c, replaySteps(steps))
	defer s.Close()
	var terminal bool
	rest := eventsFor(steps)
	for more := true; more && !last.Done && last.Err == nil; {
		var some []byte
		for range 2 * batch {
			var one []byte
			if len(rest) > 0 {
				one, rest = sse.CutEvent(rest)
				some = append(some, one...)
			}
		}
		d, err := s.Translate(some)
		if err != nil || terminal && len(d.Data) > 0 || d.Output < last.Output {
			t.Fatalf("%+v, %v: data behind the end, or an estimate that shrinks", d, err)
		}
		terminal = terminal || len(d.Terminal) > 0
		data = append(append(data, d.Data...), d.Terminal...)
		last, more = d, len(some) > 0
	}
	return data, last
}

// responseScript is a random response: the Writer calls that produce it, and the result that clients must see.
type responseScript struct {
	steps    []writerStep
	want     parsedResponse
	reason   translate.FinishReason
	hasUsage bool // the provider has reported usage
}

func (s *responseScript) addStep(f writerStep) { s.steps = append(s.steps, f) }

const trickyCharacters = "ab \"\\\n\u2028<é你😀\x00/{}[]"

func randomText(r *rand.Rand) string {
	var b strings.Builder
	b.WriteString([]string{"x", " x", "\n😀"}[r.IntN(3)])
	for range r.IntN(12) {
		runes := []rune(trickyCharacters)
		b.WriteRune(runes[r.IntN(len(runes))])
	}
	return b.String()
}

// splitRandomly splits text at random bytes, also inside a character.
func splitRandomly(r *rand.Rand, text string) (out []string) {
	for text != "" {
		n := 1 + r.IntN(len(text))
		out, text = append(out, text[:n]), text[n:]
	}
	return append(out, "")
}

func newScript(r *rand.Rand) *responseScript {
	s := &responseScript{}
	used := bulkhead.Usage{Input: 1 + r.Int64N(9), CacheRead: r.Int64N(9), CacheWrite: r.Int64N(9), Output: 1 + r.Int64N(9), Reasoning: r.Int64N(9)}
	if r.IntN(2) == 0 {
		s.addStep(func(w *translate.Writer) { w.Usage(bulkhead.Usage{Input: 7}) })
	}
	last, calls := "", 0
	for range r.IntN(5) {
		kind := []string{"text", "thinking", "call"}[r.IntN(3)]
		if kind != last && kind != "text" && last != "text" && r.IntN(4) == 0 {
			s.addStep(func(w *translate.Writer) { w.Text("\n ") })
		}
		switch kind {
		case last:
			continue
		case "call":
			calls += s.addParallelCalls(r, calls)
			last = kind
		case "text":
			text := randomText(r)
			for _, p := range splitRandomly(r, text) {
				s.addStep(func(w *translate.Writer) { w.Text(p) })
			}
			s.want.Parts = append(s.want.Parts, part{Kind: kind, Text: text})
			last = kind
		default:
			last = s.addThinking(r)
		}
	}
	s.reason = translate.FinishReason(r.IntN(5))
	if s.reason == translate.Stopped && r.IntN(2) == 0 {
		s.want.Sequence = "END"
	}
	s.addStep(func(w *translate.Writer) { w.Finish(s.reason, s.want.Sequence) })
	if calls > 0 && s.reason == translate.Stopped {
		s.reason = translate.ToolCalls
	} else if calls == 0 && s.reason == translate.ToolCalls {
		s.reason = translate.Stopped
	}
	if s.hasUsage = r.IntN(4) > 0; s.hasUsage {
		s.want.Usage = used
		s.addStep(func(w *translate.Writer) { w.Usage(used) })
	}
	if r.IntN(2) == 0 {
		s.addStep(func(w *translate.Writer) { w.Done() })
	}
	return s
}

func (s *responseScript) addThinking(r *rand.Rand) string {
	text := randomText(r)
	if r.IntN(3) == 0 {
		text = ""
	}
	for _, p := range splitRandomly(r, text) {
		s.addStep(func(w *translate.Writer) { w.Thinking(p) })
	}
	signature := ""
	if text == "" || r.IntN(2) == 0 {
		signature = randomText(r)
		s.addStep(func(w *translate.Writer) { w.Signature(signature) })
	}
	s.want.Parts = append(s.want.Parts, part{Kind: "thinking", Text: text, Signature: signature})
	return "thinking"
}

func jsonObject(members map[string]any) string {
	raw, err := json.Marshal(members)
	if err != nil {
		panic(err)
	}
	return string(raw)
}

// addParallelCalls adds interleaved tool calls.
func (s *responseScript) addParallelCalls(r *rand.Rand, before int) int {
	var open [][]writerStep
	n := 1 + r.IntN(3)
	for i := range n {
		key, id, kind := strconv.Itoa(i), fmt.Sprintf("id-%d", before+i), "function"
		name, arguments := []string{"f", "files__-__f"}[r.IntN(2)], jsonObject(map[string]any{randomText(r): randomText(r), "n": r.IntN(9)})
		if r.IntN(3) == 0 {
			id = ""
		}
		want := arguments
		if r.IntN(4) == 0 {
			kind, name, want = "custom", []string{"patch", "edit"}[r.IntN(2)], randomText(r)
			arguments = jsonObject(map[string]any{"input": want})
		} else if r.IntN(4) == 0 {
			want, arguments = "{}", []string{"", " ", "null", "{}"}[r.IntN(4)]
		}
		call := []writerStep{func(w *translate.Writer) { w.ToolCall(key, id, name) }}
		cut := splitRandomly(r, arguments)
		if arguments == "null" {
			cut = []string{arguments}
		}
		for _, p := range cut {
			call = append(call, func(w *translate.Writer) { w.Arguments(key, p) })
		}
		open = append(open, call)
		s.want.Parts = append(s.want.Parts, part{Kind: kind, Text: want, ID: id, Name: name})
	}
	done, left := make([]int, n), 0
	for _, call := range open {
		left += len(call)
	}
	for left > 0 {
		i := r.IntN(n)
		if i > 0 && done[i-1] == 0 || done[i] == len(open[i]) {
			continue // calls must begin in order
		}
		s.addStep(open[i][done[i]])
		done[i]++
		left--
	}
	return n
}

// expectedFor returns the result that a client of the given API must see.
func (s *responseScript) expectedFor(e bulkhead.Endpoint) *parsedResponse {
	out := s.want
	out.FinishReason = map[bulkhead.Endpoint][]string{
		bulkhead.ChatCompletions: {"stop", "length", "tool_calls", "content_filter", "length"},
		bulkhead.Messages:        {"end_turn", "max_tokens", "tool_use", "refusal", "pause_turn"},
		bulkhead.Responses:       {"completed", "max_output_tokens", "completed", "content_filter", "max_output_tokens"},
	}[e][s.reason]
	switch {
	case e != bulkhead.Messages || s.reason != translate.Stopped:
		out.Sequence = ""
	case out.Sequence != "":
		out.FinishReason = "stop_sequence"
	}
	if e == bulkhead.Messages {
		out.Usage.Output, out.Usage.Reasoning = out.Usage.OutputTokens(), 0
		out.Parts = slices.Clone(out.Parts)
		for i, p := range out.Parts {
			if p.Kind == "custom" { // the Messages API has no custom tools
				out.Parts[i].Kind, out.Parts[i].Text = "function", jsonObject(map[string]any{"input": p.Text})
			}
		}
	}
	if e != bulkhead.ChatCompletions {
		return &out
	}
	text, thinking, calls := part{Kind: "text"}, part{Kind: "thinking"}, []part(nil)
	for _, p := range s.want.Parts {
		switch p.Kind {
		case "text":
			text.Text += p.Text
		case "thinking":
			thinking.Text += p.Text
		default:
			calls = append(calls, p)
		}
	}
	out.Parts = nil
	for _, p := range []part{thinking, text} {
		if p.Text != "" {
			out.Parts = append(out.Parts, p)
		}
	}
	out.Parts = append(out.Parts, calls...)
	return &out
}

// checkEqual compares a parsed response with the expected one.
func checkEqual(t *testing.T, got, want *parsedResponse, known bool) {
	t.Helper()
	ids := map[string]bool{}
	for i := range got.Parts {
		p := &got.Parts[i]
		if call := p.Kind == "function" || p.Kind == "custom"; call && (p.ID == "" || ids[p.ID]) {
			t.Errorf("calls without ids of their own: %+v", got.Parts)
		}
		ids[p.ID] = true
		if i < len(want.Parts) && want.Parts[i].ID == "" {
			p.ID = ""
		}
		if p.Kind == "function" {
			p.Text = strings.TrimSpace(p.Text)
		}
	}
	if !known {
		if got.Usage.InputTokens() > 0 && got.Usage.OutputTokens() == 0 && len(got.Parts) > 0 && got.Parts[0].Text != "" {
			t.Errorf("no estimate of the output: %+v", got.Usage)
		}
		got.Usage = want.Usage
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestTranslatedResponseIsValidAndKeepsAllContentInEveryClientAPI(t *testing.T) {
	for seed := range uint64(testbed.Scale(500)) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := newScript(r)
		for _, e := range clientEndpoints {
			shown := e != bulkhead.ChatCompletions || r.IntN(2) == 0
			want := s.expectedFor(e)
			a, err := translate.BuildResponse(newCall(e, true), func(w *translate.Writer) error {
				for _, f := range s.steps {
					f(w)
				}
				return nil
			})
			if err != nil || a.Err != nil {
				t.Fatalf("seed %d, %s: %+v, %v", seed, e, a.Err, err)
			}
			got, err := newClient(e, true).parseBody(a.Body)
			if err != nil {
				t.Fatalf("seed %d, %s: %v in %s", seed, e, err, a.Body)
			}
			checkEqual(t, got, want, s.hasUsage)

			data, last := stream(t, newCall(e, shown), s.steps, 1+r.IntN(5))
			if got, err = readStream(newClient(e, shown), data); err != nil || !last.Done || last.Err != nil {
				t.Fatalf("seed %d, %s: %v, %+v in\n%s", seed, e, err, last.Err, data)
			}
			checkEqual(t, got, want, s.hasUsage && shown)
			if t.Failed() {
				t.Fatalf("seed %d, %s: %s\n%s", seed, e, a.Body, data)
			}
		}
	}
}

var updateGolden = flag.Bool("update", false, "rewrite the golden files")

func TestTranslatedResponsesMatchGoldenFiles(t *testing.T) {
	for name, say := range map[string]writerStep{
		"text": func(w *translate.Writer) {
			w.Text("Hello ")
			w.Text("there.")
			w.Finish(translate.Stopped, "")
		},
		"thinking": func(w *translate.Writer) {
			w.Thinking("Short is best.")
			w.Signature("c2lnbmVk")
			w.Text("Yes")
			w.Finish(translate.Length, "")
		},
		"tools": func(w *translate.Writer) {
			w.Text("I look.")
			w.ToolCall("a", "", "weather")
			w.ToolCall("b", "call_7", "time")
			w.Arguments("a", `{"city":`)
			w.Arguments("a", `"Bern"}`)
			w.Finish(translate.Stopped, "")
		},
	} {
		tell := func(w *translate.Writer) error {
			w.ID, w.Created = "1", 1700000000
			w.Usage(bulkhead.Usage{Input: 9, CacheRead: 4, Output: 5, Reasoning: 2})
			say(w)
			w.Done()
			return nil
		}
		for _, e := range clientEndpoints {
			a, err := translate.BuildResponse(newCall(e, true), tell)
			if err != nil || a.Err != nil {
				t.Fatal(a, err)
			}
			events, _ := stream(t, newCall(e, true), []writerStep{func(w *translate.Writer) { _ = tell(w) }}, 1)
			got := string(a.Body) + "\n\n" + string(events)
			file := "testdata/" + strings.ReplaceAll(string(e), "/", "-") + "-" + name + ".txt"
			if *updateGolden {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(file)
			if err != nil || got != string(want) {
				t.Errorf("%s: %v\n%s", file, err, got)
			}
		}
	}
}

func TestFailedResponseIsBilledOnlyIfProviderSentOutputOrUsage(t *testing.T) {
	overloaded := &translate.ProviderError{Failure: provider.NewFailure(bulkhead.CodeUpstreamOverloaded)}
	for name, c := range map[string]struct {
		say  func(w *translate.Writer) error
		code bulkhead.Code
		free bool
	}{
		"error first":       {func(*translate.Writer) error { return overloaded }, bulkhead.CodeUpstreamOverloaded, true},
		"error after text":  {func(w *translate.Writer) error { w.Text("a"); return fmt.Errorf("read: %w", overloaded) }, bulkhead.CodeUpstreamOverloaded, false},
		"error after usage": {func(w *translate.Writer) error { w.Usage(bulkhead.Usage{Input: 1}); return overloaded }, bulkhead.CodeUpstreamOverloaded, false},
		"not understood":    {func(*translate.Writer) error { return errors.New("bad JSON") }, normalize.InvalidResponse().Code, true},
		"too long": {func(w *translate.Writer) error {
			for range 33 {
				w.Thinking(strings.Repeat("a", 1<<20))
			}
			return nil
		}, normalize.InvalidResponse().Code, false},
		"too many calls": {func(w *translate.Writer) error {
			for i := range 20_000 {
				w.ToolCall("", strconv.Itoa(i), "f")
			}
			return nil
		}, normalize.InvalidResponse().Code, true},
		"too many turns": {func(w *translate.Writer) error {
			for range 20_000 {
				w.Text("a")
				w.Thinking("b")
				w.Signature("c")
			}
			return nil
		}, normalize.InvalidResponse().Code, false},
		"nothing":                  {func(w *translate.Writer) error { w.Done(); return nil }, normalize.InvalidResponse().Code, true},
		"arguments without a call": {func(w *translate.Writer) error { w.Text("a"); w.Arguments("x", "{"); return nil }, normalize.InvalidResponse().Code, false},
		"arguments no object":      {func(w *translate.Writer) error { w.ToolCall("", "", "f"); w.Arguments("", "[1]"); w.Done(); return nil }, normalize.InvalidResponse().Code, false},
		"arguments cut": {func(w *translate.Writer) error {
			w.ToolCall("", "", "f")
			w.Arguments("", `{"a`)
			w.Finish(translate.ToolCalls, "")
			return nil
		}, normalize.InvalidResponse().Code, false},
	} {
		for _, e := range clientEndpoints {
			a, err := translate.BuildResponse(newCall(e, true), c.say)
			if err != nil || a.Err == nil || a.Err.Code != c.code || a.Err.NotCharged != c.free || a.Body != nil {
				t.Errorf("%s, %s: %+v, %v", name, e, a.Err, err)
			}
			s := translate.NewStream(context.Background(), newCall(e, true), func(_ *sse.Event, w *translate.Writer) error { return c.say(w) })
			d, err := s.Translate([]byte("data: x\n\ndata: y\n\n"))
			if err != nil || d.Done || d.Err == nil || d.Err.Code != c.code || d.Err.NotCharged != c.free {
				t.Errorf("%s, %s streamed: %+v, %v", name, e, d, err)
			}
		}
	}
}

func TestStreamWithoutFinishReasonIsIncomplete(t *testing.T) {
	for _, e := range clientEndpoints {
		steps := []writerStep{func(w *translate.Writer) { w.Text("a") }, func(w *translate.Writer) { w.Usage(bulkhead.Usage{Input: 1, Output: 1}) }}
		if data, d := stream(t, newCall(e, true), steps, 1); d.Done || d.Err != nil || len(data) == 0 {
			t.Errorf("%s: %+v", e, d)
		}
		steps = append(steps, func(w *translate.Writer) { w.Finish(translate.Stopped, "") })
		if a, err := translate.BuildResponse(newCall(e, true), func(w *translate.Writer) error { steps[1](w); return nil }); err != nil || a.Err != nil {
			t.Errorf("%s: a response without text that was charged: %+v", e, a.Err)
		}
		if _, d := stream(t, newCall(e, true), steps, 1); !d.Done {
			t.Errorf("%s: %+v", e, d)
		}
	}
}

func TestToolCallsAreStreamedWithoutDelay(t *testing.T) {
	steps := []writerStep{
		func(w *translate.Writer) { w.ToolCall("a", "", "f"); w.Arguments("a", "{}"); w.ToolCall("b", "", "g") },
		func(w *translate.Writer) { w.Arguments("b", `{"x":`) },
	}
	for _, e := range clientEndpoints {
		s := translate.NewStream(context.Background(), newCall(e, true), replaySteps(steps))
		for i, want := range []string{`"name":"g"`, `{\"x\":`} {
			if d, err := s.Translate(fmt.Appendf(nil, "data: %d\n\n", i)); err != nil || !bytes.Contains(d.Data, []byte(want)) {
				t.Errorf("%s: no %s in %+v", e, want, d)
			}
		}
	}
}

func TestToolCallArgumentsCutOffByMaxTokensAreAccepted(t *testing.T) {
	say := func(w *translate.Writer) error {
		w.ToolCall("", "", "f")
		w.Arguments("", `{"city":"B`)
		w.Finish(translate.Length, "")
		return nil
	}
	for e, want := range map[bulkhead.Endpoint]string{bulkhead.ChatCompletions: `{"city":"B`, bulkhead.Responses: `{"city":"B`, bulkhead.Messages: `{}`} {
		a, err := translate.BuildResponse(newCall(e, true), say)
		if err != nil || a.Err != nil {
			t.Fatal(e, a.Err, err)
		}
		if got, err := newClient(e, true).parseBody(a.Body); err != nil || got.Parts[0].Text != want {
			t.Errorf("%s: %+v, %v", e, got, err)
		}
	}
}

func TestEstimatedOutputTokensAreCappedByMaxTokens(t *testing.T) {
	long := []writerStep{func(w *translate.Writer) { w.Text(strings.Repeat("incomprehensible", 3)) }}
	for _, c := range []struct {
		body      string
		maxOutput int64 // output limit that the gateway imposes
		want      int64
	}{{`{}`, 0, 12}, {`{}`, 5, 5}, {`{"max_tokens":4}`, 5, 4}, {`{"max_tokens":9}`, 5, 5}, {`{"max_tokens":1}`, 0, 3}} {
		call := &provider.Call{Endpoint: bulkhead.Messages, Model: "m", Body: []byte(c.body), MaxOutput: c.maxOutput}
		if _, d := stream(t, call, long, 1); d.Output != c.want {
			t.Errorf("%+v: %d", c, d.Output)
		}
	}
}

func TestOnlyFirstToolCallIsSentIfParallelToolCallsAreDisabled(t *testing.T) {
	for e, body := range map[bulkhead.Endpoint]string{
		bulkhead.ChatCompletions: `{"model":"m \"1\"","parallel_tool_calls":false}`,
		bulkhead.Responses:       `{"model":"m \"1\"","parallel_tool_calls":false}`,
		bulkhead.Messages:        `{"model":"m \"1\"","tool_choice":{"type":"auto","disable_parallel_tool_use":true}}`,
	} {
		c := newCall(e, true)
		c.Body = []byte(body)
		a, err := translate.BuildResponse(c, func(w *translate.Writer) error {
			for _, key := range []string{"1", "2"} {
				w.ToolCall(key, "", "f"+key)
				w.Arguments(key, "{}")
			}
			return nil
		})
		if err != nil || a.Err != nil {
			t.Fatal(e, a.Err, err)
		}
		if got, err := newClient(e, true).parseBody(a.Body); err != nil || len(got.Parts) != 1 || got.Parts[0].Name != "f1" {
			t.Errorf("%s: %+v, %v", e, got, err)
		}
	}
}

func TestEndlessWhitespaceIsCountedAsOutputAndEndlessToolCallsFail(t *testing.T) {
	const rounds = 5000
	var blanks, calls []writerStep
	for range rounds {
		blanks = append(blanks, func(w *translate.Writer) { w.Text("\n") })
		calls = append(calls, func(w *translate.Writer) { w.ToolCall("", "", "f"); w.Arguments("", "{}") })
	}
	for _, e := range clientEndpoints {
		if _, d := stream(t, newCall(e, true), blanks, rounds); d.Output < rounds/2 {
			t.Errorf("%s: %d tokens for blanks", e, d.Output)
		}
		if _, d := stream(t, newCall(e, true), calls, rounds); d.Err == nil {
			t.Errorf("%s: the calls were taken", e)
		}
	}
}
