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

// long makes the prompt of a body about n bytes long.
func long(body string, n int) string {
	return strings.Replace(body, "hi", strings.Repeat("word ", n/5), 1)
}

// littleMemory holds one of the tests' long bodies, or none.
func littleMemory(c *call.Config) {
	c.MaxMemoryBytes, c.MaxBodyBytes, c.QueueTimeout = 256<<10, 2<<20, 20*time.Second
}

// TestLongBodiesDoNotBlock: while the answers to long requests last, their bodies take
// no memory that other requests of the tenant wait for, whatever the route and however
// the bodies came.
func TestLongBodiesDoNotBlock(t *testing.T) {
	t.Parallel()
	endless := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !strings.Contains(string(body), `"stream":true`) {
			io.WriteString(w, completion(goodUsage))
			return
		}
		events(piece("a"))(w, r)
		<-r.Context().Done()
	}
	s := newShop(t, setup{main: endless, spare: endless, config: littleMemory})
	for _, model := range []string{"solo", "fast"} { // one target, two targets
		for _, length := range []int64{0, -1} { // known, unknown
			body := long(strings.Replace(streamed, "solo", model, 1), 1<<20)
			r := s.request(t.Context(), ask{body: body})
			r.ContentLength += length * (r.ContentLength + 1)
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if first := make([]byte, len(piece("a"))); resp.StatusCode != 200 {
				t.Fatalf("%s, length %d: %s", model, r.ContentLength, resp.Status)
			} else if _, err := io.ReadFull(resp.Body, first); err != nil || string(first) != piece("a") {
				t.Fatalf("%s, length %d: %s %v", model, r.ContentLength, first, err)
			}
			if a := s.do(ask{body: solo}); a.status != 200 {
				t.Errorf("a short request beside it: %d %s", a.status, a.body)
			}
		}
	}
}

// TestLongAnswersTakeTurns: answers that do not fit into the memory together all arrive.
func TestLongAnswersTakeTurns(t *testing.T) {
	t.Parallel()
	want := strings.Replace(completion(goodUsage), "hello", strings.Repeat("word ", 1<<18), 1)
	s := newShop(t, setup{main: reply(200, want), config: littleMemory})
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if a := s.do(ask{body: long(solo, 200_000)}); a.status != 200 || a.body != want {
				t.Errorf("%d, %d bytes, %v", a.status, len(a.body), a.err)
			}
		})
	}
	all.Wait()
}

// TestBodyBounds: a body as long as Config.MaxBodyBytes passes whole, one byte more does not.
func TestBodyBounds(t *testing.T) {
	t.Parallel()
	asked := new(seen)
	s := newShop(t, setup{main: asked.then(reply(200, completion(goodUsage))), config: littleMemory})
	most := solo + strings.Repeat(" ", 2<<20-len(solo))
	for _, length := range []int64{0, -1} { // known, unknown
		for body, want := range map[string]int{most: 200, most + " ": 413} {
			r := s.request(t.Context(), ask{body: body})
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
		if len(body) != len(most) { // the provider's model has a name of the same length
			t.Errorf("the provider got %d bytes", len(body))
		}
	}
}

// TestNoMemory: beside a request that holds more than the limit, a long body that finds
// no memory in time is told to come again, and all others pass.
func TestNoMemory(t *testing.T) {
	t.Parallel()
	s := newShop(t, setup{main: reply(200, completion(goodUsage)), config: littleMemory})
	impatient := newShop(t, setup{config: func(c *call.Config) { littleMemory(c); c.QueueTimeout = 20 * time.Millisecond }})
	s.calls.TakeMemoryExemption()
	impatient.calls.TakeMemoryExemption()
	if a := impatient.do(ask{body: long(solo, 1<<20)}); a.status != 429 || a.code() != "body_memory_exhausted" || a.header.Get("Retry-After") == "" {
		t.Errorf("long: %d %s %v", a.status, a.body, a.header)
	}
	for _, body := range []string{solo, long(solo, 100_000)} {
		if a := s.do(ask{body: body}); a.status != 200 {
			t.Errorf("%d bytes: %d %s", len(body), a.status, a.body)
		}
	}
}

// TestCompressedBodies: a gzip body is served as what is in it, whose length is what
// Config.MaxBodyBytes bounds. The person's tag keeps its letters.
func TestCompressedBodies(t *testing.T) {
	t.Parallel()
	asked := new(seen)
	s := newShop(t, setup{main: asked.then(reply(200, completion(goodUsage))), config: littleMemory})
	pack := func(body string) string {
		var b strings.Builder
		z := gzip.NewWriter(&b)
		io.WriteString(z, body)
		z.Close()
		return b.String()
	}
	whole := pack(solo)
	for _, row := range []struct {
		name, body string
		status     int
		code       string
	}{
		{"whole", whole, 200, ""},
		{"bomb", pack(solo + strings.Repeat(" ", 8<<20)), 413, "request_too_large"},
		{"cut", whole[:len(whole)-9], 400, "body_incomplete"},
		{"plain", solo, 400, "body_incomplete"},
	} {
		a := s.do(ask{body: row.body, header: map[string]string{"Content-Encoding": "gzip", "X-Bulkhead-User": "jörg@bank.example"}})
		if a.status != row.status || a.code() != row.code {
			t.Errorf("%s: %d %s", row.name, a.status, a.body)
		}
	}
	if asked.count() != 1 || !strings.Contains(asked.bodies[0], `"content":"hi"`) {
		t.Errorf("the provider was asked %q", asked.bodies)
	}
	if r := s.last(4); r.User != "jörg@bank.example" {
		t.Errorf("user %q", r.User)
	}
}

// TestAskedAfterARestart: where the gateway could not keep a body, compressed or not, the
// client learns that its request was not carried out, and sends it again.
func TestAskedAfterARestart(t *testing.T) {
	t.Parallel()
	s := newShop(t, setup{})
	for _, encoding := range []string{"", "gzip"} {
		r := s.request(t.Context(), ask{header: map[string]string{"Content-Encoding": encoding}})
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

// TestTranslationOfLongRequests: a tool that takes a text gets one, however long the request is.
func TestTranslationOfLongRequests(t *testing.T) {
	call := `data: {"choices":[{"index":0,"delta":{"tool_calls":[{"index":0,"id":"c","type":"function","function":{"name":"patch","arguments":"{\"input\":\"x\"}"}}]},"finish_reason":"tool_calls"}]}` + "\n\n"
	s := newShop(t, setup{main: events(call, done), policy: func(p *control.TenantConfig) { p.Providers[0].Options = map[string]string{"responses": "off"} }})
	body := `{"model":"solo","stream":true,"input":"hi","tools":[{"type":"custom","name":"patch","description":"` + strings.Repeat("word ", 1000) + `"}]}`
	for _, body := range []string{body, long(body, 100_000)} {
		if a := s.do(ask{endpoint: "responses", body: body}); !strings.Contains(a.body, `"type":"custom_tool_call"`) || !strings.Contains(a.body, `"input":"x"`) {
			t.Errorf("%d bytes: %d %s", len(body), a.status, a.body)
		}
	}
}

// TestCacheOfLongRequests: where the provider does not say for how long it has cached a prompt, the
// request does, however long it is.
func TestCacheOfLongRequests(t *testing.T) {
	s := newShop(t, setup{adapters: map[string]provider.Adapter{"openai": anthropic.New()}, main: events(
		`data: {"type":"message_start","message":{"usage":{"input_tokens":5,"cache_creation_input_tokens":100,"output_tokens":1}}}`+"\n\n",
		`data: {"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"a"}}`+"\n\n",
		`data: {"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":7}}`+"\n\n", `data: {"type":"message_stop"}`+"\n\n")})
	body := `{"model":"solo","max_tokens":9,"stream":true,"messages":[{"role":"user","content":[{"type":"text","text":"hi","cache_control":{"type":"ephemeral","ttl":"1h"}}]}]}`
	for i, body := range []string{body, long(body, 100_000)} {
		if a := s.do(ask{endpoint: "messages", body: body}); a.status != 200 || s.last(i+1).Usage.CacheWriteHour != 100 {
			t.Errorf("%d bytes: %d %s\nreceipt %+v", len(body), a.status, a.body, s.last(i+1).Usage)
		}
	}
}
