package call_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

// gulp reads a part of a large request and closes the connection.
func gulp(w http.ResponseWriter, r *http.Request) {
	_, _ = io.CopyN(io.Discard, r.Body, 1000)
	conn, _, err := w.(http.Hijacker).Hijack()
	if err == nil {
		conn.Close()
	}
}

func bigBodies(c *call.Config) { c.MaxBodyBytes, c.MaxMemoryBytes = 32<<20, 64<<20 }

// drop reads the request and closes the connection without an answer.
func drop(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	panic(http.ErrAbortHandler)
}

// brokenOff streams events and then closes the connection.
func brokenOff(list ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		events(list...)(w, r)
		panic(http.ErrAbortHandler)
	}
}

// TestChargeOfEveryEnd: a request that failed is charged with nothing if the provider
// cannot have processed it or refused it, else with an estimate of what it delivered or
// has reported so far, and else it is recorded as unknown, with an upper bound. In the
// last two cases the limits count all that was reserved.
func TestChargeOfEveryEnd(t *testing.T) {
	const limit = 64 << 20
	const nothing, estimate, unknown = "nothing", "estimate", "unknown"
	for _, c := range []struct {
		name          string
		main          http.HandlerFunc
		plain, stream string
	}{
		{"unreachable", nil, nothing, nothing},
		{"a part of the request was read", gulp, nothing, nothing},
		{"limited", reply(429, `{}`), nothing, nothing},
		{"overloaded", reply(503, `{}`), nothing, nothing},
		{"failed", reply(500, `{}`), nothing, nothing},
		{"rejected", reply(400, `{}`), nothing, nothing},
		{"silent", hang, unknown, unknown},
		{"closed without an answer", drop, unknown, unknown},
		{"broke off in the first bytes", cut, unknown, unknown},
		{"broke off after a part", brokenOff(piece("a"), piece("b")), estimate, estimate},
		{"broke off after a report, which may not be the last", brokenOff(piece("a"), usage), estimate, estimate},
		{"client left before the answer", hang, unknown, unknown},
	} {
		for kind, want := range map[string]string{"plain": c.plain, "stream": c.stream} {
			t.Run(kind+": "+c.name, func(t *testing.T) {
				t.Parallel()
				ceiling := int64(limit)
				o := setup{main: c.main, limits: &manifest.Limits{TokensPerMinute: &ceiling}}
				body := solo
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				switch c.name {
				case "silent":
					o.policy = shortTimeout
				case "client left before the answer":
					o.main = func(w http.ResponseWriter, r *http.Request) { cancel(); c.main(w, r) }
				case "a part of the request was read":
					o.config = bigBodies
					body = strings.Replace(solo, `"hi"`, `"`+strings.Repeat("x", 8<<20)+`"`, 1)
				}
				if kind == "stream" {
					body = strings.Replace(body, `"max_tokens":50`, `"max_tokens":50,"stream":true`, 1)
				}
				s := newShop(t, o)
				if resp, err := http.DefaultClient.Do(s.request(ctx, ask{body: body})); err == nil {
					_, _ = io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
				r := s.last(1)
				got := nothing
				switch {
				case r.Unknown:
					got = unknown
				case r.Estimated:
					got = estimate
				case r.Usage.Total() > 0:
					got = "what was reported"
				}
				if got != want {
					t.Errorf("charged: %s, want %s: %s", got, want, describe(r))
				}
				rate := s.books.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"})
				counted := rate.Tokens.Used + rate.Tokens.Reserved
				if whole := counted > r.Usage.Total(); whole != (want != nothing) || counted > 64<<10 {
					t.Errorf("the limits count %d tokens, the receipt has %d", counted, r.Usage.Total())
				}
			})
		}
	}
}

// TestReportsSoFar: a provider may report usage more than once, each time the sum so far. Of an answer
// that ends before the provider has said that it is complete, the last report is an estimate, in every
// shape and wherever the text ended.
func TestReportsSoFar(t *testing.T) {
	t.Parallel()
	running := func(n int) string {
		return fmt.Sprintf(`data: {"choices":[{"index":0,"delta":{"content":"a"}}],"usage":{"prompt_tokens":5,"completion_tokens":%d}}`+"\n\n", n)
	}
	const start = `data: {"type":"message_start","message":{"id":"m","type":"message","role":"assistant","content":[],"usage":{"input_tokens":5,"output_tokens":1}}}` + "\n\n" +
		`data: {"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"a"}}` + "\n\n"
	delta := func(n int) string {
		return fmt.Sprintf(`data: {"type":"message_delta","delta":{},"usage":{"output_tokens":%d}}`+"\n\n", n)
	}
	for _, c := range []struct {
		name, endpoint string
		events         []string // the last one says that the answer is complete
	}{
		{"chat", "chat/completions", []string{running(3), finish, usage, done}},
		{"messages", "messages", []string{start, delta(3), delta(7), "data: {\"type\":\"message_stop\"}\n\n"}},
	} {
		for n := 1; n <= len(c.events); n++ {
			for _, end := range []string{"the provider fails", "the connection breaks", "the client leaves"} {
				t.Run(fmt.Sprintf("%s, %s after %d events", c.name, end, n), func(t *testing.T) {
					t.Parallel()
					ctx, leave := context.WithCancel(t.Context())
					defer leave()
					sent, whole := events(c.events[:n]...), n == len(c.events)
					s := newShop(t, setup{adapters: map[string]provider.Adapter{"openai": map[string]provider.Adapter{"chat": openai.New(), "messages": anthropic.New()}[c.name]},
						main: func(w http.ResponseWriter, r *http.Request) {
							switch sent(w, r); end {
							case "the provider fails":
								events(`data: {"type":"error","error":{"message":"no"}}`+"\n\n")(w, r)
							case "the connection breaks":
								panic(http.ErrAbortHandler)
							case "the client leaves":
								<-r.Context().Done()
							}
						}})
					got := s.start(ctx, ask{endpoint: c.endpoint, body: streamed})
					if got.event(t); end == "the client leaves" && !whole {
						time.Sleep(20 * time.Millisecond) // no synchronisation: the sooner it leaves, the less the gateway has read
						leave()
					}
					_, _ = io.Copy(io.Discard, got)
					r := s.last(1)
					if r.Unknown || r.Estimated == whole || whole && r.Usage.Total() != 12 {
						t.Errorf("receipt %s", describe(r))
					}
				})
			}
		}
	}
}

// TestUsageOfABrokenAnswer: what a provider reports is booked, though its answer cannot take
// the form that was asked for.
func TestUsageOfABrokenAnswer(t *testing.T) {
	t.Parallel()
	s := newShop(t, setup{main: reply(200, strings.Replace(completion(goodUsage), `"content":"hello"`, `"tool_calls":[1]`, 1))})
	a := s.do(ask{body: streamed})
	if r := s.last(1); a.code() != "upstream_invalid_response" || r.Outcome != bulkhead.Failed || r.Unknown || r.Usage.Total() != 12 {
		t.Errorf("%d %s, receipt %s", a.status, a.body, describe(r))
	}
}
