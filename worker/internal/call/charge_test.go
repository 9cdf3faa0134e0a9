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

// closeDuringRequest is a provider that reads part of a large request and closes the connection.
func closeDuringRequest(w http.ResponseWriter, r *http.Request) {
	_, _ = io.CopyN(io.Discard, r.Body, 1000)
	conn, _, err := w.(http.Hijacker).Hijack()
	if err == nil {
		conn.Close()
	}
}

func withLargeBodyLimit(c *call.Config) { c.MaxBodyBytes, c.MaxMemoryBytes = 32<<20, 64<<20 }

// closeWithoutResponse is a provider that reads the request and closes the connection.
func closeWithoutResponse(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	panic(http.ErrAbortHandler)
}

// abortedStream returns a provider that streams the events and then closes the connection.
func abortedStream(list ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		streamEvents(list...)(w, r)
		panic(http.ErrAbortHandler)
	}
}

// A failed request is free if the provider refused it or cannot have processed it. It is estimated if
// the provider delivered or reported something. Otherwise its charge is unknown and has an upper
// bound. In the last two cases the whole reservation counts against the limits.
func TestChargeOfFailedRequestIsZeroEstimatedOrUnknownDependingOnProgress(t *testing.T) {
	const limit = 64 << 20
	const nothing, estimate, unknown = "nothing", "estimate", "unknown"
	for _, tc := range []struct {
		name          string
		main          http.HandlerFunc
		plain, stream string
	}{
		{"unreachable", nil, nothing, nothing},
		{"a part of the request was read", closeDuringRequest, nothing, nothing},
		{"rate limited", providerReplying(429, `{}`), nothing, nothing},
		{"overloaded", providerReplying(503, `{}`), nothing, nothing},
		{"failed", providerReplying(500, `{}`), nothing, nothing},
		{"rejected", providerReplying(400, `{}`), nothing, nothing},
		{"silent", neverRespond, unknown, unknown},
		{"closed without a response", closeWithoutResponse, unknown, unknown},
		{"interrupted in the first bytes", truncatedResponse, unknown, unknown},
		{"interrupted after a part", abortedStream(textEvent("a"), textEvent("b")), estimate, estimate},
		{"interrupted after a report, which may not be the last", abortedStream(textEvent("a"), usageEvent), estimate, estimate},
		{"client left before the response", neverRespond, unknown, unknown},
	} {
		for kind, want := range map[string]string{"plain": tc.plain, "stream": tc.stream} {
			t.Run(kind+": "+tc.name, func(t *testing.T) {
				t.Parallel()
				maxTokens := int64(limit)
				opts := fixtureOptions{main: tc.main, limits: &manifest.Limits{TokensPerMinute: &maxTokens}}
				body := chatBody
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				switch tc.name {
				case "silent":
					opts.editTenant = withShortTimeout
				case "client left before the response":
					opts.main = func(w http.ResponseWriter, r *http.Request) { cancel(); tc.main(w, r) }
				case "a part of the request was read":
					opts.editConfig = withLargeBodyLimit
					body = strings.Replace(chatBody, `"hi"`, `"`+strings.Repeat("x", 8<<20)+`"`, 1)
				}
				if kind == "stream" {
					body = strings.Replace(body, `"max_tokens":50`, `"max_tokens":50,"stream":true`, 1)
				}
				f := newFixture(t, opts)
				if resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, testRequest{body: body})); err == nil {
					_, _ = io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
				r := f.lastReceipt(1)
				got := nothing
				switch {
				case r.Unknown:
					got = unknown
				case r.Estimated:
					got = estimate
				case r.Usage.Total() > 0:
					got = "reported usage"
				}
				if got != want {
					t.Errorf("charged: %s, want %s: %s", got, want, describeReceipt(r))
				}
				rate := f.accountant.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"})
				counted := rate.Tokens.Used + rate.Tokens.Reserved
				if whole := counted > r.Usage.Total(); whole != (want != nothing) || counted > 64<<10 {
					t.Errorf("the limits count %d tokens, the receipt has %d", counted, r.Usage.Total())
				}
			})
		}
	}
}

// A provider may report cumulative usage several times, so the last report is exact only if the stream
// is complete.
func TestUsageReportOfIncompleteStreamIsAnEstimate(t *testing.T) {
	t.Parallel()
	running := func(n int) string {
		return fmt.Sprintf(`data: {"choices":[{"index":0,"delta":{"content":"a"}}],"usage":{"prompt_tokens":5,"completion_tokens":%d}}`+"\n\n", n)
	}
	const start = `data: {"type":"message_start","message":{"id":"m","type":"message","role":"assistant","content":[],"usage":{"input_tokens":5,"output_tokens":1}}}` + "\n\n" +
		`data: {"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"a"}}` + "\n\n"
	delta := func(n int) string {
		return fmt.Sprintf(`data: {"type":"message_delta","delta":{},"usage":{"output_tokens":%d}}`+"\n\n", n)
	}
	for _, tc := range []struct {
		name, endpoint string
		events         []string // the last event marks the response as complete
	}{
		{"chat", "chat/completions", []string{running(3), finishEvent, usageEvent, doneEvent}},
		{"messages", "messages", []string{start, delta(3), delta(7), "data: {\"type\":\"message_stop\"}\n\n"}},
	} {
		for n := 1; n <= len(tc.events); n++ {
			for _, end := range []string{"the provider fails", "the connection breaks", "the client leaves"} {
				t.Run(fmt.Sprintf("%s, %s after %d events", tc.name, end, n), func(t *testing.T) {
					t.Parallel()
					ctx, disconnect := context.WithCancel(t.Context())
					defer disconnect()
					sent, whole := streamEvents(tc.events[:n]...), n == len(tc.events)
					f := newFixture(t, fixtureOptions{adapters: map[string]provider.Adapter{"openai": map[string]provider.Adapter{"chat": openai.New(), "messages": anthropic.New()}[tc.name]},
						main: func(w http.ResponseWriter, r *http.Request) {
							switch sent(w, r); end {
							case "the provider fails":
								streamEvents(`data: {"type":"error","error":{"message":"no"}}`+"\n\n")(w, r)
							case "the connection breaks":
								panic(http.ErrAbortHandler)
							case "the client leaves":
								<-r.Context().Done()
							}
						}})
					got := f.startStream(ctx, testRequest{endpoint: tc.endpoint, body: streamBody})
					got.nextEvent(t)
					if end == "the client leaves" && !whole {
						time.Sleep(20 * time.Millisecond) // lets the worker read more events; the test passes either way
						disconnect()
					}
					_, _ = io.Copy(io.Discard, got)
					r := f.lastReceipt(1)
					if r.Unknown || r.Estimated == whole || (whole && r.Usage.Total() != 12) {
						t.Errorf("receipt %s", describeReceipt(r))
					}
				})
			}
		}
	}
}

func TestResponseThatCannotBeConvertedForClientIsStillCharged(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{main: providerReplying(200, strings.Replace(chatCompletionJSON(validUsageJSON), `"content":"hello"`, `"tool_calls":[1]`, 1))})
	resp := f.do(testRequest{body: streamBody})
	if r := f.lastReceipt(1); resp.errorCode() != "upstream_invalid_response" || r.Outcome != bulkhead.Failed || r.Unknown || r.Usage.Total() != 12 {
		t.Errorf("%d %s, receipt %s", resp.status, resp.body, describeReceipt(r))
	}
}
