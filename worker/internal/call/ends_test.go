package call_test

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

// wireEnd is what a provider does with its connection after the last byte.
type wireEnd int

const (
	clean  wireEnd = iota // the transfer ends as HTTP says
	broken                // the connection closes without the last chunk
	silent                // the connection stays open
)

// script is an answer with status 200: its content type, its pieces and its end.
type script struct {
	kind   string
	pieces []string
	end    wireEnd
}

func sse(end wireEnd, pieces ...string) script { return script{"text/event-stream", pieces, end} }

// serve writes the answer with full control of the connection.
func (s script) serve(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	conn, _, err := w.(http.Hijacker).Hijack()
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Type: %s\r\nTransfer-Encoding: chunked\r\n\r\n", s.kind)
	for _, p := range s.pieces {
		if p != "" {
			fmt.Fprintf(conn, "%x\r\n%s\r\n", len(p), p)
		}
	}
	switch s.end {
	case clean:
		io.WriteString(conn, "0\r\n\r\n")
	case silent:
		_, _ = io.Copy(io.Discard, conn) // until the gateway closes it
	}
}

// verdict is what an answer means by the standards.
type verdict struct {
	text     string
	complete bool
	usage    int64 // tokens in the last report; 0 = none
}

// judge reads a stream of one choice as the WHATWG standard and OpenAI's protocol say. Only
// a proper end of the transfer ends the last event in the place of its blank line.
func judge(in string, end wireEnd) (v verdict) {
	in = strings.ReplaceAll(strings.TrimPrefix(in, "\ufeff"), "\r\n", "\n")
	events := strings.Split(in, "\n\n")
	last := len(events) - 1
	if end != clean {
		events = events[:last]
	}
	for i, event := range events {
		var data []string
		for line := range strings.SplitSeq(event, "\n") {
			if value, ok := strings.CutPrefix(line, "data:"); ok {
				data = append(data, strings.TrimPrefix(value, " "))
			}
		}
		text := strings.TrimSuffix(strings.Join(data, "\n"), "\r")
		if text == "[DONE]" {
			v.complete = true
			return v
		}
		var chunk struct {
			Choices []struct {
				Delta  struct{ Content string }
				Finish string `json:"finish_reason"`
			}
			Usage struct {
				Total int64 `json:"total_tokens"`
			}
		}
		if len(data) == 0 || json.Unmarshal([]byte(text), &chunk) != nil {
			if i != last && len(data) > 0 {
				panic("the generator made an event that is not JSON: " + event)
			}
			continue
		}
		if chunk.Usage.Total > 0 {
			v.usage = chunk.Usage.Total
		}
		for _, c := range chunk.Choices {
			v.text += c.Delta.Content
			if c.Delta.Content != "" {
				v.complete = false
			}
			v.complete = v.complete || c.Finish != ""
		}
	}
	return v
}

// invent makes a stream as servers send them, good and bad.
func invent(r *rand.Rand) string {
	var b strings.Builder
	maybe := func(percent int, s string) {
		if r.IntN(100) < percent {
			b.WriteString(s)
		}
	}
	reason := []string{`null`, `""`, `"stop"`}
	text := func(reason string) string {
		return fmt.Sprintf(`data: {"choices":[{"index":0,"delta":{"content":"%c "},"finish_reason":%s}]}`+"\n\n", 'a'+r.IntN(26), reason)
	}
	usage := func() string {
		return fmt.Sprintf(`data: {"choices":[],"usage":{"prompt_tokens":5,"completion_tokens":%d,"total_tokens":%[2]d}}`+"\n\n", 7, 12)
	}
	maybe(10, "\ufeff")
	maybe(20, ": hello\n\n")
	usual := reason[r.IntN(3)/2*r.IntN(3)] // mostly null
	for range 1 + r.IntN(4) {
		b.WriteString(text(usual))
		maybe(10, "event: ping\n\n")
		maybe(10, usage())
		maybe(10, ": working\n\n")
	}
	maybe(80, finish)
	maybe(10, text("null"))
	maybe(10, strings.Replace(finish, `}]}`, `}],"usage":`+goodUsage+`}`, 1))
	maybe(60, usage())
	maybe(80, done)
	maybe(10, usage())
	s := b.String()
	if r.IntN(4) == 0 {
		s = strings.ReplaceAll(s, "\n", "\r\n")
	}
	return s
}

// TestAnswerEndsWhereItsProtocolSays compares what client and books get of invented
// streams, which are cut anywhere, with what the standards say of them.
func TestAnswerEndsWhereItsProtocolSays(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	var now script
	s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) { now.serve(w, r) }})
	complete := 0
	for i := range 200 {
		in, end := invent(r), wireEnd(r.IntN(3))
		switch r.IntN(4) {
		case 0:
			in = in[:r.IntN(len(in))+1]
		case 1:
			in = strings.TrimRight(in, "\r\n") + []string{"", "\n", "\r\n"}[r.IntN(3)]
		}
		if end == silent && !strings.Contains(in, "[DONE]\n\n") && !strings.Contains(in, "[DONE]\r\n\r\n") {
			end = broken // else the gateway waits, rightly
		}
		want := judge(in, end)
		now = sse(end)
		for rest := in; rest != ""; {
			n := 1 + r.IntN(len(rest))
			now.pieces, rest = append(now.pieces, rest[:n]), rest[n:]
		}
		a := s.do(ask{body: streamed})
		got := judge(a.body, clean)
		rec := s.last(i + 1)
		ok := got.text == want.text && strings.HasSuffix(a.body, done) == want.complete && (a.code() == "") == want.complete &&
			(rec.Outcome == bulkhead.Served) == want.complete && a.err == nil
		if want.usage > 0 {
			ok = ok && rec.Usage.Total() == want.usage
		}
		if !ok {
			t.Fatalf("seed %d, end %d: %q\nwant %+v\ngot  %+v, %q, %v\nreceipt %s", seed, end, in, want, got, a.body, a.err, describe(rec))
		}
		if want.complete {
			complete++
		}
	}
	if complete < 40 || complete > 190 {
		t.Errorf("%d of 200 streams are complete: the generator says little", complete)
	}
}

// TestCompleteIsComplete: what the connection does after the end of an answer changes
// nothing, in any form, and nobody waits for it.
func TestCompleteIsComplete(t *testing.T) {
	t.Parallel()
	const response = `{"id":"r","object":"response","status":"completed","output":[],"usage":{"input_tokens":5,"output_tokens":7,"total_tokens":12}}`
	for _, c := range []struct {
		name, endpoint, body, kind, answer string
	}{
		{"chat stream", "chat/completions", streamed, "text/event-stream", piece("a") + finish + usage + done},
		{"response stream", "responses", `{"model":"solo","input":"hi","stream":true}`, "text/event-stream",
			"event: response.completed\ndata: {\"type\":\"response.completed\",\"response\":" + response + "}\n\n"},
		{"chat", "chat/completions", solo, "application/json", completion(goodUsage)},
		{"response", "responses", `{"model":"solo","input":"hi"}`, "application/json", response},
	} {
		var now script
		s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) { now.serve(w, r) }})
		var bodies [3]string
		for end := range bodies {
			now = script{c.kind, []string{c.answer}, wireEnd(end)}
			a := s.do(ask{endpoint: c.endpoint, body: c.body})
			a.body = unsealed(a.body)
			bodies[end] = a.body
			if r := s.last(end + 1); r.Outcome != bulkhead.Served || r.Usage.Total() != 12 || r.Estimated || a.status != 200 || a.err != nil || a.body != bodies[0] {
				t.Errorf("%s, end %d: %d %q, %v, receipt %s", c.name, end, a.status, a.body, a.err, describe(r))
			}
		}
		for _, end := range []wireEnd{clean, broken} {
			now = script{c.kind, []string{c.answer[:len(c.answer)/3]}, end}
			a := s.do(ask{endpoint: c.endpoint, body: c.body})
			if r := s.booked[len(s.ended(4+int(end)))-1]; r.Outcome != bulkhead.Failed || a.code() == "" {
				t.Errorf("%s, cut, end %d: %d %q, receipt %s", c.name, end, a.status, a.body, describe(r))
			}
		}
	}
}

// TestFormOfTheAnswer: the client gets the form that it asked for, and the bill is the
// provider's, whatever form the provider chose and however it names it.
func TestFormOfTheAnswer(t *testing.T) {
	t.Parallel()
	wantsUsage := strings.Replace(streamed, `"stream":true`, `"stream":true,"stream_options":{"include_usage":true}`, 1)
	for _, c := range []struct {
		name, ask string
		script    script
		want      string // part of what the client gets
		stream    bool
	}{
		{"JSON for a stream", streamed, script{"application/json", []string{completion(goodUsage)}, clean}, `"delta":{"role":"assistant","content":"hello"}`, true},
		{"JSON for a stream with usage", wantsUsage, script{"application/json", []string{completion(goodUsage)}, clean}, `"choices":[],"usage":` + goodUsage, true},
		{"events for a plain answer", solo, sse(clean, piece("he"), piece("llo")+finish+usage+done), `"message":{"content":"hello","role":"assistant"}}],"object":"chat.completion","usage":{"completion_tokens":7,`, false},
		{"events named JSON", streamed, script{"application/json", []string{"\n", piece("hello") + finish + usage + done}, clean}, `"content":"hello"`, true},
		{"JSON named events", solo, sse(clean, "\xef\xbb", "\xbf"+completion(goodUsage)), `"content":"hello"`, false},
	} {
		s := newShop(t, setup{main: c.script.serve})
		a := s.do(ask{body: c.ask})
		if a.status != 200 || !strings.Contains(a.body, c.want) || strings.HasSuffix(a.body, done) != c.stream || !c.stream && !json.Valid([]byte(a.body)) {
			t.Errorf("%s: %d %s", c.name, a.status, a.body)
		}
		if got := strings.HasPrefix(a.header.Get("Content-Type"), "text/event-stream"); got != c.stream {
			t.Errorf("%s: content type %q", c.name, a.header.Get("Content-Type"))
		}
		if r := s.last(1); r.Outcome != bulkhead.Served || r.Usage.Total() != 12 || r.Estimated {
			t.Errorf("%s: receipt %s", c.name, describe(r))
		}
	}
}

// TestFailoverUntilTheFirstEvent: comments and events without text are no answer yet, so
// another target serves the request.
func TestFailoverUntilTheFirstEvent(t *testing.T) {
	t.Parallel()
	role := `data: {"choices":[{"index":0,"delta":{"role":"assistant","content":""},"finish_reason":null}]}` + "\n\n"
	fault := "data: {\"error\":{\"message\":\"overloaded\"}}\n\n"
	for _, c := range []struct {
		name string
		main http.HandlerFunc
		want int // targets asked
	}{
		{"error at once", events(fault), 2},
		{"error after the role", events(": hi\n\n", role, fault), 2},
		{"nothing but [DONE]", events(done), 2},
		{"JSON without choices", reply(200, `{"choices":[]}`), 2},
		{"empty body", reply(200, ``), 2},
		{"error after text", events(piece("a"), fault), 1},
	} {
		for _, body := range []string{chat, strings.Replace(chat, "{", `{"stream":true,`, 1)} {
			s := newShop(t, setup{main: c.main, spare: events(piece("hello"), finish, usage, done)})
			a := s.do(ask{body: body})
			all := s.ended(1)
			if r := all[len(all)-1]; len(all) != c.want || (r.Outcome == bulkhead.Served) != (c.want == 2) || strings.Contains(a.body, "hello") != (c.want == 2) {
				t.Errorf("%s: %d %q after %d attempts, receipt %s", c.name, a.status, a.body, len(all), describe(r))
			}
		}
	}
}

// TestLargeAnswers: an answer of any length passes, billed by the usage at its end, and a
// cut one does not look whole.
func TestLargeAnswers(t *testing.T) {
	t.Parallel()
	vector := `{"object":"embedding","index":0,"embedding":[` + strings.Repeat("-0.0069292834,", 3071) + `0]},`
	embeddings := `{"object":"list","data":[` + strings.Repeat(vector, 100) + `{}],"usage":{"prompt_tokens":5,"total_tokens":5}}`
	picture := strings.Repeat("A", 3<<20)
	for _, c := range []struct {
		name, endpoint, ask string
		script              script
		want                string
		code                string
	}{
		{"embeddings", "embeddings", `{"model":"solo","input":["a"]}`, script{"application/json", []string{embeddings}, broken}, embeddings, ""},
		{"embeddings in base64", "embeddings", `{"model":"solo","input":["a"],"encoding_format":"base64"}`,
			script{"application/json", []string{`{"data":[{"embedding":[0.5]}],"usage":{"prompt_tokens":5}}`}, clean}, `{"data":[{"embedding":"AAAAPw=="}],"usage":{"prompt_tokens":5}}`, ""},
		{"embeddings, cut", "embeddings", `{"model":"solo","input":["a"]}`, script{"application/json", []string{embeddings[:3<<20]}, broken}, "", "upstream_interrupted"},
		{"a picture in an event", "chat/completions", streamed, sse(clean, piece(picture), piece("b"), finish+usage+done), piece(picture) + piece("b") + finish + done, ""},
		{"a picture in JSON", "chat/completions", solo, script{"application/json", []string{strings.Replace(completion(goodUsage), "hello", picture, 1)}, clean}, strings.Replace(completion(goodUsage), "hello", picture, 1), ""},
		{"too large to be collected", "chat/completions", solo, sse(clean, piece(picture), piece(picture), piece(picture), finish+usage+done), "", "response_too_large"},
		{"too large to be changed", "chat/completions", streamed, script{"application/json", []string{strings.Replace(completion(goodUsage), "hello", strings.Repeat(picture, 11), 1)}, clean}, "", "response_too_large"},
	} {
		s := newShop(t, setup{main: c.script.serve})
		a := s.do(ask{endpoint: c.endpoint, body: c.ask})
		if c.want != "" && (a.body != c.want || a.err != nil) || c.want == "" && a.err == nil && a.code() != c.code {
			t.Errorf("%s: %d, %d bytes %.300q, %v", c.name, a.status, len(a.body), a.body, a.err)
		}
		if r := s.last(1); r.Code != c.code || c.code == "" && (r.Estimated || r.Usage.InputTokens() != 5) {
			t.Errorf("%s: receipt %s", c.name, describe(r))
		}
	}
}
