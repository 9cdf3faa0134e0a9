package echo

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// runCall runs c through the echo adapter. It returns the HTTP status and the pieces of the response as
// the client would receive them: a whole body, or the translation of each stream event.
func runCall(ctx context.Context, c *provider.Call) (status int, responses []string, err error) {
	stream, err := New().Stream(ctx, c)
	if err != nil {
		return 0, nil, err
	}
	defer stream.Close()
	err = New().Respond(ctx, c, nil, func(s int, data []byte) error {
		if status = s; c.Stream && s == 200 {
			d, err := stream.Translate(data)
			responses = append(responses, string(d.Data)+string(d.Terminal))
			return err
		}
		a, err := New().Response(ctx, c, &provider.UpstreamResponse{Status: s, Body: data})
		if err == nil && a.Body != nil {
			data = a.Body
		}
		responses = append(responses, string(data))
		return err
	})
	return status, responses, err
}

func chatCall(text string, stream bool) *provider.Call {
	return &provider.Call{
		Endpoint: bulkhead.ChatCompletions, Model: "m", Stream: stream, Options: map[string]string{"directives": "true"},
		Body: []byte(`{"messages":[{"role":"user","content":` + rawjson.Quote(text) + `}]}`),
	}
}

func TestOptionsEmbeddedInPromptControlEchoResponse(t *testing.T) {
	for _, c := range []struct {
		text   string
		stream bool
		status int
		events int
		err    error
		holds  string
	}{
		{"a b c", false, 200, 1, nil, `"content":"a b c"`},
		{"a b c", true, 200, 4, nil, `"content":" c"`}, // one chunk per word, plus a final one
		{"abcdef [[echo chunks=3]]", true, 200, 4, nil, `"content":"cd"`},
		{"a b [[echo tokens=5]]", false, 200, 1, nil, `"a b a b a"`},
		{"[[echo tokens=2]]", false, 200, 1, nil, `"echo echo"`},
		{"a [[echo fail=503]]", true, 503, 1, nil, `"error"`},
		{"a b c d [[echo cut=2]]", true, 200, 2, ErrCut, ""},
		{"a b c d [[echo cut=2]]", false, 0, 0, ErrCut, ""},
		{"a [[echo unclosed", false, 200, 1, nil, "unclosed"},
	} {
		status, events, err := runCall(t.Context(), chatCall(c.text, c.stream))
		if status != c.status || len(events) != c.events || !errors.Is(err, c.err) || !strings.Contains(strings.Join(events, ""), c.holds) {
			t.Errorf("%q: status %d, %d events, %v: %q", c.text, status, len(events), err, events)
		}
	}
}

func TestInvalidOptionsEmbeddedInPromptAreRejected(t *testing.T) {
	for _, text := range []string{"[[echo nonsense=1]]", "[[echo latency=-1s]]", "[[echo chunks=x]]", "[[echo fail=200]]", "[[echo tokens=99999999]]"} {
		if _, err := New().Request(t.Context(), chatCall(text, false)); bulkhead.AsError(err).Kind != bulkhead.InvalidRequest {
			t.Errorf("%s: %v", text, err)
		}
	}
	c := chatCall("a", false)
	c.Options = map[string]string{"latency": "soon"}
	if _, err := New().Request(t.Context(), c); err == nil || bulkhead.AsError(err).Kind == bulkhead.InvalidRequest {
		t.Errorf("a wrong option is the operator's: %v", err)
	}
}

func TestOptionsEmbeddedInPromptAreIgnoredUnlessEnabled(t *testing.T) {
	c := chatCall("a [[echo fail=503]]", false)
	c.Options = nil
	if status, events, err := runCall(t.Context(), c); status != 200 || err != nil || !strings.Contains(events[0], "[[echo fail=503]]") {
		t.Errorf("%d, %v, %q", status, err, events)
	}
}

func TestEchoWaitsForConfiguredInitialLatencyAndDelayBetweenChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		_, _, err := runCall(t.Context(), chatCall("a b c d [[echo latency=1s delay=10ms]]", true))
		if d := time.Since(begun); err != nil || d != time.Second+30*time.Millisecond {
			t.Errorf("%v, %v", d, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		begun = time.Now()
		_, events, err := runCall(ctx, chatCall("a b c d [[echo hang=2]]", true))
		if d := time.Since(begun); !errors.Is(err, context.DeadlineExceeded) || d != time.Minute || len(events) != 2 {
			t.Errorf("hang: %v, %v, %d events", d, err, len(events))
		}
	})
}

func TestEchoResponseIsTruncatedAtMaxTokensDeterministically(t *testing.T) {
	bodies := map[bulkhead.Endpoint]string{
		bulkhead.ChatCompletions: `{"messages":[{"role":"user","content":[{"type":"text","text":"a b"},{"type":"text","text":"c  d"}]}]}`,
		bulkhead.Completions:     `{"prompt":"a b c  d"}`,
		bulkhead.Responses:       `{"input":"a b c  d"}`,
		bulkhead.Messages:        `{"messages":[{"role":"user","content":"a b c  d"}]}`,
	}
	for _, limit := range []int64{0, 1, 3, 4, 9} {
		for e, body := range bodies {
			c := &provider.Call{Endpoint: e, Model: "m", MaxOutput: limit, Body: []byte(body)}
			_, one, err := runCall(t.Context(), c)
			_, two, _ := runCall(t.Context(), c)
			if err != nil || one[0] != two[0] || !json.Valid([]byte(one[0])) {
				t.Fatalf("%s: %v, %q, %q", e, err, one, two)
			}
			for _, c.Stream = range []bool{false, true} {
				want := bulkhead.Usage{Input: 4, Output: 4}
				if limit > 0 {
					want.Output = min(limit, 4)
				}
				if u := usageOf(t, c); u == nil || *u != want {
					t.Errorf("%s, stream %t, output limit %d: %+v", e, c.Stream, limit, u)
				}
			}
		}
	}
}

// usageOf returns the usage of the response to c.
func usageOf(t *testing.T, c *provider.Call) (u *bulkhead.Usage) {
	stream, err := New().Stream(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if err := New().Respond(t.Context(), c, nil, func(_ int, data []byte) error {
		if c.Stream {
			d, err := stream.Translate(data)
			u = d.Usage
			return err
		}
		a, err := New().Response(t.Context(), c, &provider.UpstreamResponse{Status: 200, Body: data})
		u = a.Usage
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return u
}

func TestToolResultIsEchoed(t *testing.T) {
	c := &provider.Call{Endpoint: bulkhead.Messages, Options: map[string]string{"tool": "1"}}
	ask1 := `{"tools":[{"name":"f"}],"messages":[{"role":"user","content":"a b"}`
	for body, want := range map[string]string{
		ask1 + `]}`: `"input":{"text":"a b"}`,
		ask1 + `,{"role":"assistant","content":[{"type":"tool_use","id":"1","name":"f","input":{}}]},{"role":"user","content":[{"type":"tool_result","tool_use_id":"1","content":"c"}]}]}`: `"text":"c"`,
	} {
		c.Body = []byte(body)
		if _, responses, err := runCall(t.Context(), c); err != nil || !strings.Contains(responses[0], want) {
			t.Errorf("%s: %s, %v", body, responses, err)
		}
	}
}

func TestResponseMatchesRequestedSchema(t *testing.T) {
	const schema = `{"type":"object","properties":{"a":{"type":"string"},"n":{"type":["integer","null"],"minimum":3},"e":{"enum":["x","y"]},` +
		`"l":{"type":"array","items":{"$ref":"#/$defs/item"},"minItems":2},"c":{"anyOf":[{"const":false},{"type":"null"}]}},"$defs":{"item":{"type":"string"}}}`
	const tree = `{"$ref":"#/$defs/t","$defs":{"t":{"type":"object","properties":{"next":{"anyOf":[{"$ref":"#/$defs/t"},{"type":"null"}]},"all":{"type":"array","items":{"$ref":"#"}}}}}}`
	for _, c := range []struct{ format, want string }{
		{`{"type":"text"}`, `hi`},
		{`{"type":"json_object"}`, `{"text":"hi"}`},
		{`{"type":"json_schema","schema":` + schema + `,"json_schema":{"schema":` + schema + `}}`, `{"a":"hi","n":3,"e":"x","l":["echo","echo"],"c":false}`},
		{`{"type":"json_schema","schema":` + tree + `,"json_schema":{"schema":` + tree + `}}`, ""},
	} {
		for endpoint, body := range map[bulkhead.Endpoint]string{
			bulkhead.ChatCompletions: `{"messages":[{"role":"user","content":"hi"}],"response_format":` + c.format + `}`,
			bulkhead.Responses:       `{"input":"hi","text":{"format":` + c.format + `}}`,
		} {
			req, err := parseRequest(&provider.Call{Endpoint: endpoint, Body: []byte(body)})
			if err != nil {
				t.Fatal(err)
			}
			got := newResponse(&provider.Call{Endpoint: endpoint}, req).text
			if c.want != "" && got != c.want || c.want == "" && !json.Valid([]byte(got)) {
				t.Errorf("%s, %s: %.500s", endpoint, c.format, got)
			}
		}
	}
}

func TestStreamedChunksConcatenateToOriginalText(t *testing.T) {
	for _, text := range []string{"", " ", "a", "  a  b\n", "é ö ü", "one two three four five"} {
		for chunks := range 9 {
			r := &response{text: text}
			p := r.splitText(chunks)
			if strings.Join(p, "") != text || slices.Contains(p, "") || chunks > 0 && utf8.RuneCountInString(text) >= 2*chunks && len(p) != chunks {
				t.Errorf("%q in %d: %q", text, chunks, p)
			}
		}
	}
}

func TestEmbeddingsAcceptEveryInputForm(t *testing.T) {
	var vectors [2][]float32
	for i, format := range []string{"float", "base64"} {
		c := &provider.Call{Endpoint: bulkhead.Embeddings, Model: "m", Body: []byte(`{"input":"x","dimensions":5,"encoding_format":"` + format + `"}`)}
		_, out, err := runCall(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		var v struct {
			Data []struct {
				Embedding json.RawMessage
			}
		}
		if err := json.Unmarshal([]byte(out[0]), &v); err != nil {
			t.Fatal(err)
		}
		vectors[i] = decodeVector(t, v.Data[0].Embedding)
	}
	for i := range 5 {
		if vectors[0][i] != vectors[1][i] {
			t.Errorf("floats %v, base64 %v", vectors[0], vectors[1])
		}
	}
}

func decodeVector(t *testing.T, raw json.RawMessage) (out []float32) {
	t.Helper()
	s, ok := rawjson.String(raw)
	if !ok {
		if err := json.Unmarshal(raw, &out); err != nil {
			t.Fatal(err)
		}
		return out
	}
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	for ; len(b) > 0; b = b[4:] {
		out = append(out, math.Float32frombits(binary.LittleEndian.Uint32(b)))
	}
	return out
}
