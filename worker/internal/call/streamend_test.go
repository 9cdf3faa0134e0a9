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

// connectionEnd is the way in which a provider ends its connection after the last byte.
type connectionEnd int

const (
	endClean   connectionEnd = iota // the transfer ends with the terminating chunk
	endAborted                      // the connection closes without the last chunk
	endNever                        // the connection stays open
)

// scriptedResponse describes a response with status 200: its content type, its chunks and the way its
// connection ends.
type scriptedResponse struct {
	contentType string
	chunks      []string
	end         connectionEnd
}

func scriptedStream(end connectionEnd, pieces ...string) scriptedResponse {
	return scriptedResponse{"text/event-stream", pieces, end}
}

// serve writes the response directly to the connection.
func (s scriptedResponse) serve(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	conn, _, err := w.(http.Hijacker).Hijack()
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	// Without "Connection: close", the worker could send its next request on the closing connection.
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: %s\r\nTransfer-Encoding: chunked\r\n\r\n", s.contentType)
	for _, p := range s.chunks {
		if p != "" {
			fmt.Fprintf(conn, "%x\r\n%s\r\n", len(p), p)
		}
	}
	switch s.end {
	case endClean:
		io.WriteString(conn, "0\r\n\r\n")
	case endNever:
		_, _ = io.Copy(io.Discard, conn) // until the worker closes it
	}
}

// streamSummary is the content of an event stream according to parseStream.
type streamSummary struct {
	text        string
	complete    bool
	totalTokens int64 // total tokens of the last usage report; 0 if there is none
}

// parseStream is a reference parser for a stream with one choice, following the WHATWG standard and
// OpenAI's protocol. The last event may lack its blank line only if the transfer ends cleanly.
func parseStream(in string, end connectionEnd) (v streamSummary) {
	in = strings.ReplaceAll(strings.TrimPrefix(in, "\ufeff"), "\r\n", "\n")
	events := strings.Split(in, "\n\n")
	last := len(events) - 1
	if end != endClean {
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
				panic("randomStream generated an event that is not JSON: " + event)
			}
			continue
		}
		if chunk.Usage.Total > 0 {
			v.totalTokens = chunk.Usage.Total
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

// randomStream generates an event stream with the irregularities of real servers.
func randomStream(r *rand.Rand) string {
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
	usual := reason[r.IntN(3)/2*r.IntN(3)] // the finish_reason is null in most cases
	for range 1 + r.IntN(4) {
		b.WriteString(text(usual))
		maybe(10, "event: ping\n\n")
		maybe(10, usage())
		maybe(10, ": working\n\n")
	}
	maybe(80, finishEvent)
	maybe(10, text("null"))
	maybe(10, strings.Replace(finishEvent, `}]}`, `}],"usage":`+validUsageJSON+`}`, 1))
	maybe(60, usage())
	maybe(80, doneEvent)
	maybe(10, usage())
	s := b.String()
	if r.IntN(4) == 0 {
		s = strings.ReplaceAll(s, "\n", "\r\n")
	}
	return s
}

func TestRandomTruncatedStreamsMatchReferenceParser(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	var now scriptedResponse
	f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) { now.serve(w, r) }})
	complete := 0
	streams := countForTestMode(60, 200)
	for i := range streams {
		in, end := randomStream(r), connectionEnd(r.IntN(3))
		switch r.IntN(4) {
		case 0:
			in = in[:r.IntN(len(in))+1]
		case 1:
			in = strings.TrimRight(in, "\r\n") + []string{"", "\n", "\r\n"}[r.IntN(3)]
		}
		if end == endNever && !strings.Contains(in, "[DONE]\n\n") && !strings.Contains(in, "[DONE]\r\n\r\n") {
			// If the connection stayed open, the worker would correctly keep waiting for the rest of the stream.
			end = endAborted
		}
		want := parseStream(in, end)
		now = scriptedStream(end)
		for rest := in; rest != ""; {
			n := 1 + r.IntN(len(rest))
			now.chunks, rest = append(now.chunks, rest[:n]), rest[n:]
		}
		resp := f.do(testRequest{body: streamBody})
		got := parseStream(resp.body, endClean)
		rec := f.lastReceipt(i + 1)
		ok := got.text == want.text && strings.HasSuffix(resp.body, doneEvent) == want.complete && (resp.errorCode() == "") == want.complete &&
			(rec.Outcome == bulkhead.Served) == want.complete && resp.err == nil
		if want.totalTokens > 0 {
			ok = ok && rec.Usage.Total() == want.totalTokens
		}
		if !ok {
			t.Fatalf("seed %d, end %d: %q\nwant %+v\ngot  %+v, %q, %v\nreceipt %s", seed, end, in, want, got, resp.body, resp.err, describeReceipt(rec))
		}
		if want.complete {
			complete++
		}
	}
	if complete < streams/5 || complete > streams*19/20 {
		t.Errorf("%d of %d streams are complete; the generator must produce both kinds", complete, streams)
	}
}

func TestConnectionEndAfterCompleteResponseIsIgnored(t *testing.T) {
	t.Parallel()
	const response = `{"id":"r","object":"response","status":"completed","output":[],"usage":{"input_tokens":5,"output_tokens":7,"total_tokens":12}}`
	for _, tc := range []struct {
		name, endpoint, body, kind, answer string
	}{
		{"chat stream", "chat/completions", streamBody, "text/event-stream", textEvent("a") + finishEvent + usageEvent + doneEvent},
		{"response stream", "responses", `{"model":"solo","input":"hi","stream":true}`, "text/event-stream",
			"event: response.completed\ndata: {\"type\":\"response.completed\",\"response\":" + response + "}\n\n"},
		{"chat", "chat/completions", chatBody, "application/json", chatCompletionJSON(validUsageJSON)},
		{"response", "responses", `{"model":"solo","input":"hi"}`, "application/json", response},
	} {
		var now scriptedResponse
		f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) { now.serve(w, r) }})
		var bodies [3]string
		for end := range bodies {
			now = scriptedResponse{tc.kind, []string{tc.answer}, connectionEnd(end)}
			resp := f.do(testRequest{endpoint: tc.endpoint, body: tc.body})
			resp.body = normalizeResponseIDs(resp.body)
			bodies[end] = resp.body
			if r := f.lastReceipt(end + 1); r.Outcome != bulkhead.Served || r.Usage.Total() != 12 || r.Estimated || resp.status != 200 || resp.err != nil || resp.body != bodies[0] {
				t.Errorf("%s, end %d: %d %q, %v, receipt %s", tc.name, end, resp.status, resp.body, resp.err, describeReceipt(r))
			}
		}
		for _, end := range []connectionEnd{endClean, endAborted} {
			now = scriptedResponse{tc.kind, []string{tc.answer[:len(tc.answer)/3]}, end}
			resp := f.do(testRequest{endpoint: tc.endpoint, body: tc.body})
			if r := f.committedReceipts[len(f.waitForReceipts(4+int(end)))-1]; r.Outcome != bulkhead.Failed || resp.errorCode() == "" {
				t.Errorf("%s, cut, end %d: %d %q, receipt %s", tc.name, end, resp.status, resp.body, describeReceipt(r))
			}
		}
	}
}

func TestClientGetsStreamOrJSONAsRequestedWhicheverProviderSends(t *testing.T) {
	t.Parallel()
	wantsUsage := strings.Replace(streamBody, `"stream":true`, `"stream":true,"stream_options":{"include_usage":true}`, 1)
	for _, tc := range []struct {
		name, ask string
		script    scriptedResponse
		want      string // substring of the client's response
		stream    bool
	}{
		{"JSON for a stream", streamBody, scriptedResponse{"application/json", []string{chatCompletionJSON(validUsageJSON)}, endClean}, `"delta":{"role":"assistant","content":"hello"}`, true},
		{"JSON for a stream with usage", wantsUsage, scriptedResponse{"application/json", []string{chatCompletionJSON(validUsageJSON)}, endClean}, `"choices":[],"usage":` + validUsageJSON, true},
		{"events for a JSON response", chatBody, scriptedStream(endClean, textEvent("he"), textEvent("llo")+finishEvent+usageEvent+doneEvent), `"message":{"content":"hello","role":"assistant"}}],"object":"chat.completion","usage":{"completion_tokens":7,`, false},
		{"events named JSON", streamBody, scriptedResponse{"application/json", []string{"\n", textEvent("hello") + finishEvent + usageEvent + doneEvent}, endClean}, `"content":"hello"`, true},
		{"JSON named events", chatBody, scriptedStream(endClean, "\xef\xbb", "\xbf"+chatCompletionJSON(validUsageJSON)), `"content":"hello"`, false},
	} {
		f := newFixture(t, fixtureOptions{main: tc.script.serve})
		resp := f.do(testRequest{body: tc.ask})
		hasRequestedFormat := strings.HasSuffix(resp.body, doneEvent) == tc.stream && (tc.stream || json.Valid([]byte(resp.body)))
		if resp.status != 200 || !strings.Contains(resp.body, tc.want) || !hasRequestedFormat {
			t.Errorf("%s: %d %s", tc.name, resp.status, resp.body)
		}
		if got := strings.HasPrefix(resp.header.Get("Content-Type"), "text/event-stream"); got != tc.stream {
			t.Errorf("%s: content type %q", tc.name, resp.header.Get("Content-Type"))
		}
		if r := f.lastReceipt(1); r.Outcome != bulkhead.Served || r.Usage.Total() != 12 || r.Estimated {
			t.Errorf("%s: receipt %s", tc.name, describeReceipt(r))
		}
	}
}

func TestStreamCanFallBackToAnotherProviderUntilFirstTextIsSent(t *testing.T) {
	t.Parallel()
	role := `data: {"choices":[{"index":0,"delta":{"role":"assistant","content":""},"finish_reason":null}]}` + "\n\n"
	fault := "data: {\"error\":{\"message\":\"overloaded\"}}\n\n"
	for _, tc := range []struct {
		name string
		main http.HandlerFunc
		want int // number of attempts
	}{
		{"error at once", streamEvents(fault), 2},
		{"error after the role", streamEvents(": hi\n\n", role, fault), 2},
		{"nothing but [DONE]", streamEvents(doneEvent), 2},
		{"JSON without choices", providerReplying(200, `{"choices":[]}`), 2},
		{"empty body", providerReplying(200, ``), 2},
		{"error after text", streamEvents(textEvent("a"), fault), 1},
	} {
		for _, body := range []string{chatBodyWithFallback, strings.Replace(chatBodyWithFallback, "{", `{"stream":true,`, 1)} {
			f := newFixture(t, fixtureOptions{main: tc.main, spare: streamEvents(textEvent("hello"), finishEvent, usageEvent, doneEvent)})
			resp := f.do(testRequest{body: body})
			all := f.waitForReceipts(1)
			if r := all[len(all)-1]; len(all) != tc.want || (r.Outcome == bulkhead.Served) != (tc.want == 2) || strings.Contains(resp.body, "hello") != (tc.want == 2) {
				t.Errorf("%s: %d %q after %d attempts, receipt %s", tc.name, resp.status, resp.body, len(all), describeReceipt(r))
			}
		}
	}
}

func TestLargeResponsesAreRelayedAndBilledOrFailVisibly(t *testing.T) {
	t.Parallel()
	vector := `{"object":"embedding","index":0,"embedding":[` + strings.Repeat("-0.0069292834,", 3071) + `0]},`
	embeddings := `{"object":"list","data":[` + strings.Repeat(vector, 100) + `{}],"usage":{"prompt_tokens":5,"total_tokens":5}}`
	image := strings.Repeat("A", 3<<20)
	for _, tc := range []struct {
		name, endpoint, ask string
		script              scriptedResponse
		want                string
		code                string
	}{
		{"embeddings", "embeddings", `{"model":"solo","input":["a"]}`, scriptedResponse{"application/json", []string{embeddings}, endAborted}, embeddings, ""},
		{"embeddings in base64", "embeddings", `{"model":"solo","input":["a"],"encoding_format":"base64"}`,
			scriptedResponse{"application/json", []string{`{"data":[{"embedding":[0.5]}],"usage":{"prompt_tokens":5}}`}, endClean}, `{"data":[{"embedding":"AAAAPw=="}],"usage":{"prompt_tokens":5}}`, ""},
		{"embeddings, cut", "embeddings", `{"model":"solo","input":["a"]}`, scriptedResponse{"application/json", []string{embeddings[:3<<20]}, endAborted}, "", "upstream_interrupted"},
		{"an image in an event", "chat/completions", streamBody, scriptedStream(endClean, textEvent(image), textEvent("b"), finishEvent+usageEvent+doneEvent), textEvent(image) + textEvent("b") + finishEvent + doneEvent, ""},
		{"an image in JSON", "chat/completions", chatBody, scriptedResponse{"application/json", []string{strings.Replace(chatCompletionJSON(validUsageJSON), "hello", image, 1)}, endClean}, strings.Replace(chatCompletionJSON(validUsageJSON), "hello", image, 1), ""},
		{"too large to be collected", "chat/completions", chatBody, scriptedStream(endClean, textEvent(image), textEvent(image), textEvent(image), finishEvent+usageEvent+doneEvent), "", "response_too_large"},
		{"too large to be converted", "chat/completions", streamBody, scriptedResponse{"application/json", []string{strings.Replace(chatCompletionJSON(validUsageJSON), "hello", strings.Repeat(image, 11), 1)}, endClean}, "", "response_too_large"},
	} {
		if testing.Short() && tc.code == "response_too_large" {
			continue // skip the cases with large responses, which need up to 33 MB
		}
		f := newFixture(t, fixtureOptions{main: tc.script.serve})
		resp := f.do(testRequest{endpoint: tc.endpoint, body: tc.ask})
		ok := resp.body == tc.want && resp.err == nil
		if tc.want == "" {
			ok = resp.err != nil || resp.errorCode() == tc.code
		}
		if !ok {
			t.Errorf("%s: %d, %d bytes %.300q, %v", tc.name, resp.status, len(resp.body), resp.body, resp.err)
		}
		r := f.lastReceipt(1)
		billedAsReported := !r.Estimated && r.Usage.InputTokens() == 5
		if r.Code != tc.code || (tc.code == "" && !billedAsReported) {
			t.Errorf("%s: receipt %s", tc.name, describeReceipt(r))
		}
	}
}
