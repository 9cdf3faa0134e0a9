package call_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
)

// openStream is a streamed response whose headers have arrived.
type openStream struct {
	*http.Response
	*bufio.Reader
}

// startStream sends a request and returns as soon as the response headers arrive.
func (f *fixture) startStream(ctx context.Context, req testRequest) *openStream {
	f.t.Helper()
	resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, req))
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { resp.Body.Close() })
	return &openStream{resp, bufio.NewReader(resp.Body)}
}

// nextEvent reads one event, including its terminating blank line.
func (r *openStream) nextEvent(t testing.TB) string {
	t.Helper()
	var out strings.Builder
	for {
		line, err := r.ReadString('\n')
		out.WriteString(line)
		if err != nil {
			t.Fatalf("after %q: %v", out.String(), err)
		}
		if line == "\n" {
			return out.String()
		}
	}
}

func TestStreamIsRelayedUnchangedExceptForUnrequestedUsage(t *testing.T) {
	odd := "data:  {\"choices\":[{\"index\":0,\"delta\":{\"content\":\"\\u00e9\", \"x\":1.50}}]}\n\n"
	for name, tc := range map[string]struct{ ask, sent, want string }{
		"usage hidden": {streamBody, textEvent("a") + odd + finishEvent + usageEvent + doneEvent, textEvent("a") + odd + finishEvent + doneEvent},
		"usage asked for": {
			strings.Replace(streamBody, `"stream":true`, `"stream":true,"stream_options":{"include_usage":true}`, 1),
			textEvent("a") + finishEvent + usageEvent + doneEvent, textEvent("a") + finishEvent + usageEvent + doneEvent,
		},
		"no [DONE]": {streamBody, textEvent("a") + finishEvent, textEvent("a") + finishEvent + doneEvent},
	} {
		t.Run(name, func(t *testing.T) {
			var asked requestRecorder
			f := newFixture(t, fixtureOptions{main: asked.wrap(streamEvents(tc.sent))})
			resp := f.do(testRequest{body: tc.ask})
			if resp.body != tc.want || resp.err != nil {
				t.Errorf("client got\n%q, %v, want\n%q", resp.body, resp.err, tc.want)
			}
			if ct := resp.header.Get("Content-Type"); ct != "text/event-stream; charset=utf-8" || resp.header.Get("X-Bulkhead-Route") != "main/tiny" {
				t.Errorf("header %v", resp.header)
			}
			r := f.lastReceipt(1)
			billedAsReported := !r.Estimated && r.Usage.Total() == 12
			if r.Outcome != bulkhead.Served || !r.Stream || (strings.Contains(tc.sent, "usage") && !billedAsReported) {
				t.Errorf("receipt %s", describeReceipt(r))
			}
			if !strings.Contains(asked.bodies[0], `"include_usage":true`) {
				t.Errorf("usage was not requested from the provider: %s", asked.bodies[0])
			}
		})
	}
}

func TestEndOfStreamIsWithheldUntilUsageIsSyncedToDisk(t *testing.T) {
	resume := make(chan struct{})
	f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
		streamEvents(textEvent("a"))(w, r)
		<-resume
		streamEvents(finishEvent, usageEvent, doneEvent)(w, r)
	}})
	resp := f.startStream(t.Context(), testRequest{body: streamBody})
	if e := resp.nextEvent(t); e != textEvent("a") {
		t.Fatalf("first event %q", e)
	}
	asked, release := f.disk.StallSyncs()
	defer release()
	close(resume)
	<-asked
	got := make(chan string, 1)
	go func() {
		rest, _ := io.ReadAll(resp)
		got <- string(rest)
	}()
	select {
	case rest := <-got:
		t.Fatalf("the client got %q before the receipt was synced", rest)
	case <-time.After(50 * time.Millisecond): // without the wait, the end would arrive immediately
	}
	release()
	if rest := <-got; rest != finishEvent+doneEvent {
		t.Errorf("the end is %q", rest)
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestNonStreamedResponseIsWithheldUntilUsageIsSyncedToDisk(t *testing.T) {
	asked := make(chan (<-chan struct{}), 1)
	var release func()
	var f *fixture
	f = newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
		resp, free := f.disk.StallSyncs()
		release = free
		asked <- resp
		providerReplying(200, chatCompletionJSON(validUsageJSON))(w, r)
	}})
	got := make(chan testResponse, 1)
	go func() { got <- f.do(testRequest{body: chatBody}) }()
	<-<-asked
	select {
	case resp := <-got:
		t.Errorf("the client got %d before the receipt was synced", resp.status)
	case <-time.After(50 * time.Millisecond): // without the wait, the response would arrive immediately
	}
	release()
	if resp := <-got; resp.status != 200 {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	f.lastReceipt(1)
}

func TestClientDoesNotGetCompleteResponseIfUsageCannotBeRecorded(t *testing.T) {
	var f *fixture
	fail := func(next http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { f.disk.FailSyncs(); next(w, r) }
	}
	f = newFixture(t, fixtureOptions{main: fail(providerReplying(200, chatCompletionJSON(validUsageJSON)))})
	if resp := f.do(testRequest{body: chatBody}); resp.status != 503 || resp.errorCode() != "log_unavailable" {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	select {
	case <-f.accountant.Poisoned():
	default:
		t.Error("the journal is not reported as poisoned")
	}
	if resp := f.do(testRequest{body: chatBody}); resp.status != 503 || resp.errorCode() != "log_unavailable" {
		t.Errorf("afterwards: %d %s", resp.status, resp.body)
	}
	f = newFixture(t, fixtureOptions{main: fail(streamEvents(textEvent("a"), finishEvent, usageEvent, doneEvent))})
	if resp := f.do(testRequest{body: streamBody}); resp.errorCode() != "log_unavailable" || strings.Contains(resp.body, "[DONE]") || strings.Contains(resp.body, `"stop"`) {
		t.Errorf("stream: %s", resp.body)
	}
}

// After a keep-alive comment, an error is sent as an event instead of a status.
func TestStreamCanFallBackToAnotherProviderAfterKeepAliveCommentsWereSent(t *testing.T) {
	resume := make(chan string, 1)
	f := newFixture(t, fixtureOptions{
		main: func(w http.ResponseWriter, r *http.Request) {
			streamEvents(": working\n\n")(w, r)
			var e string
			select {
			case e = <-resume:
			case <-r.Context().Done():
			}
			if e != "" {
				streamEvents(e, finishEvent, usageEvent, doneEvent)(w, r)
				return
			}
			streamEvents("data: {\"error\":{}}\n\n")(w, r)
		},
		spare:      streamEvents(textEvent("b"), finishEvent, usageEvent, doneEvent),
		editConfig: func(c *call.Config) { c.KeepAlive = 5 * time.Millisecond },
	})
	for i, c := range []struct{ model, next, want string }{
		{"solo", textEvent("a"), textEvent("a") + finishEvent + doneEvent}, {"fast", "", textEvent("b") + finishEvent + doneEvent}, {"solo", "", `data: {"error":{`},
	} {
		resp := f.startStream(t.Context(), testRequest{body: strings.Replace(streamBody, "solo", c.model, 1)})
		for range 3 {
			if e := resp.nextEvent(t); e != ": keep-alive\n\n" {
				t.Fatalf("event %q", e)
			}
		}
		resume <- c.next
		rest, err := io.ReadAll(resp)
		if text := strings.ReplaceAll(string(rest), ": keep-alive\n\n", ""); err != nil || !strings.HasPrefix(text, c.want) {
			t.Errorf("after the comments: %q, %v", text, err)
		}
		if r := f.lastReceipt(i + 1); (r.Outcome == bulkhead.Served) != strings.HasSuffix(c.want, doneEvent) || r.Unknown {
			t.Errorf("receipt %s", describeReceipt(r))
		}
	}
}

// waitOrDisconnect returns when c is closed or the worker closes the connection of r.
func waitOrDisconnect(r *http.Request, c chan struct{}) {
	select {
	case <-c:
	case <-r.Context().Done():
	}
}

func TestStreamEventsWithoutTextAreBufferedOnlyUntilKeepAliveIsDue(t *testing.T) {
	resume := make(chan struct{})
	f := newFixture(t, fixtureOptions{
		main: func(w http.ResponseWriter, r *http.Request) {
			streamEvents(textEvent(""))(w, r)
			waitOrDisconnect(r, resume)
			streamEvents(textEvent("a"), finishEvent, usageEvent, doneEvent)(w, r)
		},
		editConfig: func(c *call.Config) { c.KeepAlive = 20 * time.Millisecond },
	})
	resp := f.startStream(t.Context(), testRequest{body: streamBody})
	for e := ": keep-alive\n\n"; e != textEvent(""); {
		if e = resp.nextEvent(t); e != textEvent("") && e != ": keep-alive\n\n" {
			t.Fatalf("event %q", e)
		}
	}
	close(resume)
	rest, err := io.ReadAll(resp)
	if text := strings.ReplaceAll(string(rest), ": keep-alive\n\n", ""); err != nil || text != textEvent("a")+finishEvent+doneEvent {
		t.Errorf("after the head: %q, %v", text, err)
	}
	f.lastReceipt(1)
}

func TestBufferForStreamEventsAfterFinishReasonIsBounded(t *testing.T) {
	resume := make(chan struct{})
	long := ":" + strings.Repeat("x", 70<<10) + "\n\n"
	f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
		streamEvents(textEvent("a"), finishEvent, long, ": last\n\n")(w, r)
		waitOrDisconnect(r, resume)
		streamEvents(usageEvent, doneEvent)(w, r)
	}})
	resp := f.startStream(t.Context(), testRequest{body: streamBody})
	if got := resp.nextEvent(t) + resp.nextEvent(t); got != textEvent("a")+finishEvent {
		t.Errorf("while the provider goes on: %q", got)
	}
	close(resume)
	if rest, err := io.ReadAll(resp); err != nil || string(rest) != long+": last\n\n"+doneEvent {
		t.Errorf("the end is %.100q, %v", rest, err)
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Served || r.Usage.Total() != 12 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

// Stream events without text are held back so that a fallback to another provider remains possible, but only up to
// a size limit.
func TestBufferForManyStreamEventsWithoutTextIsBounded(t *testing.T) {
	t.Parallel()
	resume, empty := make(chan struct{}), strings.Repeat(textEvent(""), 100)
	f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
		for range 20 {
			streamEvents(empty)(w, r)
		}
		waitOrDisconnect(r, resume)
		streamEvents(textEvent("a"), finishEvent, doneEvent)(w, r)
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	resp := f.startStream(ctx, testRequest{body: streamBody})
	if got := resp.nextEvent(t); got != textEvent("") {
		t.Errorf("while the provider goes on: %q", got)
	}
	close(resume)
	if rest, err := io.ReadAll(resp); err != nil || !strings.HasSuffix(string(rest), textEvent("a")+finishEvent+doneEvent) {
		t.Errorf("%d bytes, %v", len(rest), err)
	}
}

// The provider's charge is recorded as unknown, instead of estimated, only if no event arrived.
func TestFailedStreamEndsWithErrorEventAndItsUsageIsEstimated(t *testing.T) {
	silent := func(list ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			streamEvents(list...)(w, r)
			<-r.Context().Done()
		}
	}
	for _, tc := range []struct {
		name string
		main http.HandlerFunc
		code string
		want string
	}{
		{"cut", abortedStream(textEvent("one two"), textEvent("three")), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=false estimated=true suspect=false usage=23+3 attempt=1"},
		{"cut before the first event", abortedStream("data: {\"cho"), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=true estimated=false suspect=false usage=0+0 attempt=1"},
		{"ends without an end", streamEvents(textEvent("a")), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"error event", streamEvents(textEvent("a"), "data: {\"error\":{\"message\":\"sk-secret\"}}\n\n"), "upstream_error", "failed/upstream_error/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"error event behind text in one write", streamEvents(textEvent("a") + "data: {\"error\":{\"message\":\"sk-secret\"}}\n\n"), "upstream_error", "failed/upstream_error/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"not JSON", streamEvents(textEvent("a"), "data: <html>\n\n"), "upstream_invalid_response", "failed/upstream_invalid_response/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"usage before the cut", abortedStream(textEvent("a"), usageEvent), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=false estimated=true suspect=false usage=5+7 attempt=1"},
		{"endless line", streamEvents(textEvent("a"), "data: "+strings.Repeat("x", 33<<20)), "event_too_large", "failed/event_too_large/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"silent in the middle", silent(textEvent("a")), "upstream_timeout", "timed_out/upstream_timeout/504 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if testing.Short() && (tc.code == "event_too_large" || tc.code == "upstream_timeout") {
				t.Skip("needs 33 MB or 3 s")
			}
			t.Parallel()
			f := newFixture(t, fixtureOptions{main: tc.main, editTenant: func(cfg *control.TenantConfig) {
				if strings.HasPrefix(tc.name, "silent") {
					cfg.Providers[0].Timeout = 3 * time.Second // leaves a busy machine time for the first event
				}
			}})
			resp := f.do(testRequest{body: streamBody})
			if resp.errorCode() != tc.code || strings.Contains(resp.body, "[DONE]") || strings.Contains(resp.body, "secret") || strings.Contains(resp.body, `"stop"`) || resp.err != nil {
				t.Errorf("client got %d %q, %v", resp.status, resp.body, resp.err)
			}
			if !strings.HasSuffix(resp.body, "\n\n") && resp.status == 200 {
				t.Errorf("the last event has no end: %q", resp.body)
			}
			if got := describeReceipt(f.lastReceipt(1)); got != tc.want {
				t.Errorf("receipt %s\nwant    %s", got, tc.want)
			}
		})
	}
}

// The response.failed event has an error code that coding agents recognize, and none of the provider's error text.
func TestFailedResponsesAPIStreamEndsWithResponseFailedEvent(t *testing.T) {
	running := "event: response.created\n" + `data: {"type":"response.created","sequence_number":0,"response":{"id":"resp_1","created_at":7,"model":"m1","status":"in_progress"}}` + "\n\n" +
		`data: {"type":"response.output_text.delta","sequence_number":1,"delta":"a"}` + "\n\n"
	for end, codes := range map[string][2]string{
		"": {"server_error", "upstream_interrupted"},
		`data: {"type":"response.failed","sequence_number":2,"response":{"id":"resp_1","error":{"code":"context_length_exceeded","message":"sk-secret"}}}` + "\n\n": {"context_length_exceeded", "context_length_exceeded"},
		`data: {"type":"response.failed","sequence_number":2,"response":{"id":"resp_1","error":{"code":"insufficient_quota","message":"sk-secret"}}}` + "\n\n":      {"insufficient_quota", "upstream_quota_exhausted"},
		`data: {"type":"error","sequence_number":2,"code":"rate_limit_exceeded","message":"sk-secret"}` + "\n\n":                                                    {"rate_limit_exceeded", "upstream_rate_limited"},
	} {
		f := newFixture(t, fixtureOptions{main: streamEvents(running, end)})
		resp := f.do(testRequest{endpoint: "responses", body: `{"model":"solo","input":"hi","stream":true}`})
		resp.body = normalizeResponseIDs(resp.body)
		failed := `event: response.failed` + "\n" + `data: {"type":"response.failed","sequence_number":2,"response":{"id":"resp_1","object":"response","created_at":7,"status":"failed","error":{"code":"` + codes[0] + `",`
		if !strings.HasPrefix(resp.body, running+failed) || !strings.Contains(resp.body, "\n\nevent: error\n"+`data: {"type":"error","sequence_number":3,"code":"`+codes[1]+`",`) || strings.Contains(resp.body, "secret") {
			t.Errorf("%s: %s", codes, resp.body)
		}
	}
}

func TestStreamErrorBeforeFirstByteFallsBackOrReturnsStatus(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(500, `{}`), spare: streamEvents(textEvent("a"), finishEvent, usageEvent, doneEvent)})
	if resp := f.do(testRequest{body: strings.Replace(streamBody, "solo", "fast", 1)}); resp.body != textEvent("a")+finishEvent+doneEvent || resp.header.Get("X-Bulkhead-Attempts") != "2" {
		t.Errorf("%d %q", resp.status, resp.body)
	}
	if resp := f.do(testRequest{body: streamBody}); resp.status != 502 || resp.header.Get("Content-Type") != "application/json" || resp.errorCode() != "upstream_error" {
		t.Errorf("%d %q", resp.status, resp.body)
	}
	if all := f.waitForReceipts(2); len(all) != 3 {
		t.Errorf("%d receipts", len(all))
	}
}

func TestDisconnectDuringStreamCancelsProviderCallAndRecordsUsageOnce(t *testing.T) {
	const n = 6
	for _, k := range []int{0, 1, n / 2, n - 1, n} {
		t.Run(fmt.Sprint(k), func(t *testing.T) {
			t.Parallel()
			ended, sent := make(chan struct{}), make(chan struct{})
			f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
				defer close(ended)
				_, _ = io.Copy(io.Discard, r.Body)
				for range k {
					io.WriteString(w, textEvent("word"))
					w.(http.Flusher).Flush()
				}
				close(sent)
				if k == n {
					io.WriteString(w, finishEvent+usageEvent+doneEvent)
					return
				}
				<-r.Context().Done()
			}})
			ctx, disconnect := context.WithCancel(t.Context())
			defer disconnect()
			if k == 0 {
				go func() { <-sent; disconnect() }()
				if resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, testRequest{body: streamBody})); err == nil {
					resp.Body.Close()
					t.Error("got a response although the provider sent nothing")
				}
			} else {
				resp := f.startStream(ctx, testRequest{body: streamBody})
				for range k {
					resp.nextEvent(t)
				}
				disconnect()
			}
			select {
			case <-ended:
			case <-time.After(30 * time.Second):
				t.Fatal("the provider's request was not canceled")
			}
			r := f.lastReceipt(1)
			switch {
			case k == n: // the disconnect races with the end of the stream
				if (r.Outcome != bulkhead.Served && r.Outcome != bulkhead.Canceled) || r.Unknown {
					t.Errorf("receipt %s", describeReceipt(r))
				}
			case r.Outcome != bulkhead.Canceled || r.Status != 499 || r.Unknown != (k == 0) || r.Usage.OutputTokens() != int64(k):
				t.Errorf("receipt %s", describeReceipt(r))
			}
		})
	}
}

func TestDisconnectBeforeResponseRecordsUnknownCharge(t *testing.T) {
	arrived := make(chan struct{})
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(1 << 20), main: func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		close(arrived)
		<-r.Context().Done()
	}})
	ctx, disconnect := context.WithCancel(t.Context())
	go func() { <-arrived; disconnect() }()
	if resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, testRequest{body: chatBody})); err == nil {
		resp.Body.Close()
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Canceled || !r.Unknown || r.UpperBound <= 0 || r.Status != 499 {
		t.Errorf("receipt %s, upper bound %d", describeReceipt(r), r.UpperBound)
	}
}

// failingWriter is a client connection whose writes fail before its context is canceled.
type failingWriter struct{ *httptest.ResponseRecorder }

func (failingWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestFailedWriteCountsAsClientDisconnect(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: streamEvents(textEvent("one"), textEvent("two"), finishEvent, usageEvent, doneEvent)})
	if !serveUntilAborted(f.handler, failingWriter{httptest.NewRecorder()}, f.newHTTPRequest(t.Context(), testRequest{body: streamBody})) {
		t.Error("the handler did not abort the response")
	}
	if r := f.lastReceipt(1); r.Outcome != bulkhead.Canceled || r.Unknown {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestBufferForLargeStreamEventsWithoutTextIsBounded(t *testing.T) {
	t.Parallel()
	event := `data: {"padding":"` + strings.Repeat("a", 4000) + `","choices":[{"index":0,"delta":{"role":"assistant"},"finish_reason":null}]}` + "\n\n"
	f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
		streamEvents(slices.Repeat([]string{event}, 50)...)(w, r)
		<-r.Context().Done()
	}})
	// The timeout is far below the keep-alive interval, so no keep-alive can flush the buffered events.
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, testRequest{body: streamBody}))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.ReadFull(resp.Body, make([]byte, len(event))); err != nil {
		t.Error(err)
	}
}
