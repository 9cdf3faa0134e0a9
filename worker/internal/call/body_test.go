package call_test

import (
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
)

// withLongPrompt replaces the prompt "hi" in body with about n bytes of text.
func withLongPrompt(body string, n int) string {
	return strings.Replace(body, "hi", strings.Repeat("word ", n/5), 1)
}

// withSmallMemoryLimit lowers the memory limit so that at most one large test body fits.
func withSmallMemoryLimit(c *call.Config) {
	c.MaxMemoryBytes = 256 << 10
	c.MaxBodyBytes = 2 << 20
	c.QueueTimeout = 20 * time.Second
}

func TestMemoryOfLargeRequestBodyIsFreedWhileResponseStreams(t *testing.T) {
	t.Parallel()
	endless := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !strings.Contains(string(body), `"stream":true`) {
			io.WriteString(w, chatCompletionJSON(validUsageJSON))
			return
		}
		streamEvents(textEvent("a"))(w, r)
		<-r.Context().Done()
	}
	f := newFixture(t, fixtureOptions{main: endless, spare: endless, editConfig: withSmallMemoryLimit})
	for _, model := range []string{"solo", "fast"} { // a route without and a route with a fallback target
		for _, length := range []int64{0, -1} { // with and without Content-Length
			body := withLongPrompt(strings.Replace(streamBody, "solo", model, 1), 1<<20)
			r := f.newHTTPRequest(t.Context(), testRequest{body: body})
			r.ContentLength += length * (r.ContentLength + 1)
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if first := make([]byte, len(textEvent("a"))); resp.StatusCode != 200 {
				t.Fatalf("%s, length %d: %s", model, r.ContentLength, resp.Status)
			} else if _, err := io.ReadFull(resp.Body, first); err != nil || string(first) != textEvent("a") {
				t.Fatalf("%s, length %d: %s %v", model, r.ContentLength, first, err)
			}
			if resp := f.do(testRequest{body: chatBody}); resp.status != 200 {
				t.Errorf("a concurrent short request: %d %s", resp.status, resp.body)
			}
		}
	}
}

func TestResponsesThatTogetherExceedTheMemoryLimitAllArrive(t *testing.T) {
	t.Parallel()
	want := strings.Replace(chatCompletionJSON(validUsageJSON), "hello", strings.Repeat("word ", 1<<18), 1)
	f := newFixture(t, fixtureOptions{main: providerReplying(200, want), editConfig: withSmallMemoryLimit})
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if resp := f.do(testRequest{body: withLongPrompt(chatBody, 200_000)}); resp.status != 200 || resp.body != want {
				t.Errorf("%d, %d bytes, %v", resp.status, len(resp.body), resp.err)
			}
		})
	}
	all.Wait()
}

func TestBodyOneByteOverTheMaximumIsRejected(t *testing.T) {
	t.Parallel()
	asked := new(requestRecorder)
	f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editConfig: withSmallMemoryLimit})
	most := chatBody + strings.Repeat(" ", 2<<20-len(chatBody))
	for _, length := range []int64{0, -1} { // with and without Content-Length
		for body, want := range map[string]int{most: 200, most + " ": 413} {
			r := f.newHTTPRequest(t.Context(), testRequest{body: body})
			r.ContentLength += length * (r.ContentLength + 1)
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("%d bytes, length %d: %s", len(body), r.ContentLength, resp.Status)
			}
		}
	}
	for _, body := range asked.bodies {
		// The model names "solo" and "tiny" have the same length, so swapping them keeps the body's size.
		if len(body) != len(most) {
			t.Errorf("the provider got %d bytes", len(body))
		}
	}
}

func TestOnlyLargeBodiesAreRefusedWhenMemoryIsExhausted(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editConfig: withSmallMemoryLimit})
	impatient := newFixture(t, fixtureOptions{editConfig: func(c *call.Config) { withSmallMemoryLimit(c); c.QueueTimeout = 20 * time.Millisecond }})
	f.caller.TakeMemoryExemption()
	impatient.caller.TakeMemoryExemption()
	if resp := impatient.do(testRequest{body: withLongPrompt(chatBody, 1<<20)}); resp.status != 429 || resp.errorCode() != "body_memory_exhausted" || resp.header.Get("Retry-After") == "" {
		t.Errorf("long: %d %s %v", resp.status, resp.body, resp.header)
	}
	for _, body := range []string{chatBody, withLongPrompt(chatBody, 100_000)} {
		if resp := f.do(testRequest{body: body}); resp.status != 200 {
			t.Errorf("%d bytes: %d %s", len(body), resp.status, resp.body)
		}
	}
}

// The test also checks that a non-ASCII user tag reaches the receipt unchanged.
func TestGzipBodyIsDecompressedAndLimitedByItsPlainSize(t *testing.T) {
	t.Parallel()
	asked := new(requestRecorder)
	f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editConfig: withSmallMemoryLimit})
	pack := func(body string) string {
		var b strings.Builder
		z := gzip.NewWriter(&b)
		io.WriteString(z, body)
		z.Close()
		return b.String()
	}
	whole := pack(chatBody)
	for _, row := range []struct {
		name, body string
		status     int
		code       string
	}{
		{"whole", whole, 200, ""},
		{"bomb", pack(chatBody + strings.Repeat(" ", 8<<20)), 413, "request_too_large"},
		{"cut", whole[:len(whole)-9], 400, "body_incomplete"},
		{"plain", chatBody, 400, "body_incomplete"},
	} {
		resp := f.do(testRequest{body: row.body, header: map[string]string{"Content-Encoding": "gzip", "X-Bulkhead-User": "jörg@bank.example"}})
		if resp.status != row.status || resp.errorCode() != row.code {
			t.Errorf("%s: %d %s", row.name, resp.status, resp.body)
		}
	}
	if asked.count() != 1 || !strings.Contains(asked.bodies[0], `"content":"hi"`) {
		t.Errorf("the provider received %q", asked.bodies)
	}
	if r := f.lastReceipt(4); r.User != "jörg@bank.example" {
		t.Errorf("user %q", r.User)
	}
}

// After a worker restart, the gateway resends a request without its body if it could not buffer the
// body.
func TestRequestResentByGatewayWithoutItsBodyTellsClientToRetry(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{})
	for _, encoding := range []string{"", "gzip"} {
		r := f.newHTTPRequest(t.Context(), testRequest{header: map[string]string{"Content-Encoding": encoding}})
		r.Header[control.HeaderRetried] = r.Header[control.HeaderRequest]
		delete(r.Header, control.HeaderRequest)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" {
			t.Errorf("encoding %q: %s", encoding, resp.Status)
		}
	}
}

func TestCustomToolCallIsTranslatedForRequestsOfAnySize(t *testing.T) {
	call := `data: {"choices":[{"index":0,"delta":{"tool_calls":[{"index":0,"id":"c","type":"function","function":{"name":"patch","arguments":"{\"input\":\"x\"}"}}]},"finish_reason":"tool_calls"}]}` + "\n\n"
	f := newFixture(t, fixtureOptions{main: streamEvents(call, doneEvent), editTenant: func(cfg *control.TenantConfig) { cfg.Providers[0].Options = map[string]string{"responses": "off"} }})
	body := `{"model":"solo","stream":true,"input":"hi","tools":[{"type":"custom","name":"patch","description":"` + strings.Repeat("word ", 1000) + `"}]}`
	for _, body := range []string{body, withLongPrompt(body, 100_000)} {
		if resp := f.do(testRequest{endpoint: "responses", body: body}); !strings.Contains(resp.body, `"type":"custom_tool_call"`) || !strings.Contains(resp.body, `"input":"x"`) {
			t.Errorf("%d bytes: %d %s", len(body), resp.status, resp.body)
		}
	}
}

// If the provider does not report the lifetime of a cache write, the request's cache_control decides
// its price.
func TestCacheTTLIsTakenFromRequestsOfAnySize(t *testing.T) {
	f := newFixture(t, fixtureOptions{adapters: map[string]provider.Adapter{"openai": anthropic.New()}, main: streamEvents(
		`data: {"type":"message_start","message":{"usage":{"input_tokens":5,"cache_creation_input_tokens":100,"output_tokens":1}}}`+"\n\n",
		`data: {"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"a"}}`+"\n\n",
		`data: {"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":7}}`+"\n\n", `data: {"type":"message_stop"}`+"\n\n")})
	body := `{"model":"solo","max_tokens":9,"stream":true,"messages":[{"role":"user","content":[{"type":"text","text":"hi","cache_control":{"type":"ephemeral","ttl":"1h"}}]}]}`
	for i, body := range []string{body, withLongPrompt(body, 100_000)} {
		if resp := f.do(testRequest{endpoint: "messages", body: body}); resp.status != 200 || f.lastReceipt(i+1).Usage.CacheWriteHour != 100 {
			t.Errorf("%d bytes: %d %s\nreceipt %+v", len(body), resp.status, resp.body, f.lastReceipt(i+1).Usage)
		}
	}
}
