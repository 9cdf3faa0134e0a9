package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Implausible usage from a provider is never billed below zero or above the request's maximum.
// Missing usage is estimated. A stream's usage is billed even if the client did not request it.
func TestImplausibleProviderTokenCountsAreBilledWithinBounds(t *testing.T) {
	longParallelTest(t)
	n, tenant := sharedDevNode(t)
	upstream := startUpstream(t)
	usages := []string{
		`{"prompt_tokens":1000000000000000000,"completion_tokens":1}`,
		`{"prompt_tokens":-5,"completion_tokens":-5}`,
		`{"prompt_tokens":1.5,"completion_tokens":2}`,
		`{"prompt_tokens":"3","completion_tokens":5}`,
		`{"prompt_tokens":1e400,"completion_tokens":5}`,
		`{"prompt_tokens":3,"completion_tokens":5,"prompt_tokens_details":{"cached_tokens":300}}`,
		`null`, `{}`, `7`,
	}
	if testing.Short() {
		usages = usages[:1]
	}

	for i, usage := range usages {
		for _, stream := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s stream=%t", usage, stream), func(t *testing.T) {
				n := n.forSubtest(t)
				name := fmt.Sprintf("%s-%d-%t", tenant, i, stream)
				key := n.createTenant(name, "{daily: {tokens: 2000}}", upstream)
				resp := n.chat(200, key.Key, chatBody("[[up usage="+usage+"]]", `"max_tokens":50`, streamJSONField(stream)))
				record := n.waitForLogRecord(name, resp.RequestID())
				if record.Outcome != "served" || record.InputTokens < 0 || record.OutputTokens < 0 ||
					record.InputTokens+record.OutputTokens > 2000 || record.OutputTokens > 50 {
					t.Errorf("log record is %+v", record)
				}
				if !strings.Contains(usage, "-5") && record.InputTokens+record.OutputTokens == 0 {
					t.Errorf("the response was not charged: %+v", record)
				}
			})
		}
	}

	key := n.createTenant(tenant, "{}", upstream)
	for _, more := range []string{`"stream":true`, `"stream":true,"stream_options":{"include_usage":false}`, `"stream":true,"stream_options":null`} {
		resp := n.chat(200, key.Key, chatBody("[[up in=21 out=9]]", more))
		if record := n.waitForLogRecord(tenant, resp.RequestID()); record.InputTokens != 21 || record.OutputTokens != 9 {
			t.Errorf("%s: logged %+v", more, record)
		}
		if strings.Contains(resp.Body, "prompt_tokens") {
			t.Errorf("%s: the client received usage that it did not request: %s", more, resp)
		}
	}
}

// An oversized or meaningless upstream response fails only its own request.
func TestOversizedUpstreamResponsesFailOnlyTheirRequest(t *testing.T) {
	longParallelTest(t)
	n, good := startDevNode(t), startUpstream(t)
	key := n.createTenant("bank", "{}", good)
	big := strings.Repeat("y", 1<<20)
	for name, serve := range map[string]http.HandlerFunc{
		"endless error": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(500)
			for range 200 {
				if _, err := io.WriteString(w, big); err != nil {
					return
				}
			}
		},
		"long line": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, `data: {"x":"`)
			for range 64 {
				if _, err := io.WriteString(w, big); err != nil {
					return
				}
			}
			io.WriteString(w, "\"}\n\n")
		},
		"endless headers": func(w http.ResponseWriter, _ *http.Request) {
			for i := range 2000 {
				w.Header().Set(fmt.Sprintf("X-%d", i), strings.Repeat("v", 100))
			}
		},
		"no json": func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, "<html>"+testbed.UpstreamErrorText+"</html>")
		},
		"nothing": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		for _, stream := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s stream=%t", name, stream), func(t *testing.T) {
				n := n.forSubtest(t)
				s := httptest.NewServer(serve)
				defer s.Close()
				defer s.CloseClientConnections()
				model := strings.ReplaceAll(name, " ", "-") + fmt.Sprint(stream)
				n.addProvider("bank", model, &testbed.Upstream{URL: s.URL}, "")
				resp := n.chatExpectingUpstreamError(key, chatBodyFor(model, "x", streamJSONField(stream)))
				if strings.Contains(resp.Body, "[DONE]") || strings.Contains(resp.Body, "upstream-secret") || len(resp.Body) > 8<<20 {
					t.Errorf("%d bytes: %.300s", len(resp.Body), resp)
				}
				if record := n.waitForLogRecord("bank", resp.RequestID()); record.Outcome != "failed" {
					t.Errorf("log record is %+v", record)
				}
				n.chat(200, key.Key, chatBody("x"))
			})
		}
	}
}

// chatExpectingUpstreamError requires status 502, or an error event in a stream that has started.
func (n *node) chatExpectingUpstreamError(key testbed.APIKey, body string) testbed.Response {
	n.t.Helper()
	resp := n.post(key.Key, "chat/completions", body)
	errorInStream := resp.Status == 200 && strings.Contains(resp.Body, `"error"`)
	if resp.Status != 502 && !errorInStream {
		n.t.Errorf("got %.300s", resp)
	}
	return resp
}

// Identical requests of different tenants each reach the upstream, and under load every client
// receives the response to its own request.
func TestResponsesAreNotMixedBetweenClients(t *testing.T) {
	longParallelTest(t)
	n, name := sharedDevNode(t)
	upstream := startUpstream(t)
	red, blue := n.createTenant(name+"-red", "{}", upstream), n.createTenant(name+"-blue", "{}", upstream)
	for _, key := range []testbed.APIKey{red, blue, red} {
		n.chat(200, key.Key, chatBody("the same question"))
	}
	if calls := len(upstream.Calls()); calls != 3 {
		t.Errorf("the upstream was called %d times, want 3", calls)
	}
	var wg sync.WaitGroup
	for i := range 16 {
		tenant := []string{"acme", "globex"}[i%2]
		key := n.DevEnv[strings.ToUpper(tenant)+"_PROD_KEY"]
		wg.Go(func() {
			for j := range 25 {
				nonce := fmt.Sprintf("%s-%d-%d", tenant, i, j)
				resp, err := n.Open(t.Context(), key, "chat/completions", echoBody(nonce))
				if err != nil {
					t.Errorf("%s: %v", nonce, err)
					return
				}
				var got struct {
					Choices []struct{ Message struct{ Content string } }
				}
				err = json.NewDecoder(resp.Body).Decode(&got)
				resp.Body.Close()
				if err != nil || len(got.Choices) != 1 || got.Choices[0].Message.Content != nonce {
					t.Errorf("sent %s, got %+v, %v", nonce, got, err)
				}
			}
		})
	}
	wg.Wait()
}

// A client that disconnects during a stream is charged once for the output so far, and the upstream
// request is canceled.
func TestCanceledStreamIsBilledAndCancelsTheProviderRequest(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	upstream := startUpstream(t)
	key := n.createTenant(tenant, "{}", upstream)
	ids := []string{}
	for events := range 3 {
		name := fmt.Sprintf("k%d", events)
		s := n.openStream(key.Key, chatBody("[[up in=50 chunks=3 gate="+name+"]]", `"stream":true`))
		ids = append(ids, s.requestID())
		if events > 0 {
			s.nextEvent()
		}
		<-upstream.Gate(name).Entered
		s.cancel()
	}
	testbed.Eventually(t, "all upstream requests to be canceled", func() bool {
		return !slices.ContainsFunc(upstream.Calls(), func(c testbed.UpstreamCall) bool { return !c.Disconnected })
	})
	for _, id := range ids {
		record := n.waitForLogRecord(tenant, id)
		if record.Outcome != "cancelled" || record.Status != 499 || record.InputTokens+record.OutputTokens == 0 {
			t.Errorf("log record is %+v", record)
		}
	}
	if r := n.waitForUsage(tenant, 3); r.Cancelled != 3 {
		t.Errorf("usage is %+v", r)
	}
}
