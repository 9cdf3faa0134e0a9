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

// started is a stream whose head the client has.
type started struct {
	*http.Response
	*bufio.Reader
}

func (s *shop) start(ctx context.Context, c ask) *started {
	s.t.Helper()
	resp, err := http.DefaultClient.Do(s.request(ctx, c))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { resp.Body.Close() })
	return &started{resp, bufio.NewReader(resp.Body)}
}

// event reads up to a blank line.
func (r *started) event(t testing.TB) string {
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

// TestStreamIsFaithful: the provider's bytes, but for the usage that only the
// gateway asked for.
func TestStreamIsFaithful(t *testing.T) {
	odd := "data:  {\"choices\":[{\"index\":0,\"delta\":{\"content\":\"\\u00e9\", \"x\":1.50}}]}\n\n"
	for name, c := range map[string]struct{ ask, sent, want string }{
		"usage hidden": {streamed, piece("a") + odd + finish + usage + done, piece("a") + odd + finish + done},
		"usage asked for": {
			strings.Replace(streamed, `"stream":true`, `"stream":true,"stream_options":{"include_usage":true}`, 1),
			piece("a") + finish + usage + done, piece("a") + finish + usage + done,
		},
		"no [DONE]": {streamed, piece("a") + finish, piece("a") + finish + done},
	} {
		t.Run(name, func(t *testing.T) {
			var asked seen
			s := newShop(t, setup{main: asked.then(events(c.sent))})
			a := s.do(ask{body: c.ask})
			if a.body != c.want || a.err != nil {
				t.Errorf("client got\n%q, %v, want\n%q", a.body, a.err, c.want)
			}
			if ct := a.header.Get("Content-Type"); ct != "text/event-stream; charset=utf-8" || a.header.Get("X-Bulkhead-Route") != "main/tiny" {
				t.Errorf("header %v", a.header)
			}
			r := s.last(1)
			if r.Outcome != bulkhead.Served || !r.Stream || strings.Contains(c.sent, "usage") && (r.Estimated || r.Usage.Total() != 12) {
				t.Errorf("receipt %s", describe(r))
			}
			if !strings.Contains(asked.bodies[0], `"include_usage":true`) {
				t.Errorf("the provider was not asked for usage: %s", asked.bodies[0])
			}
		})
	}
}

// TestTerminalBytesWaitForTheReceipt stalls the disk at the end of an answer:
// the client must not have the end before the receipt is synced.
func TestTerminalBytesWaitForTheReceipt(t *testing.T) {
	goOn := make(chan struct{})
	s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
		events(piece("a"))(w, r)
		<-goOn
		events(finish, usage, done)(w, r)
	}})
	resp := s.start(t.Context(), ask{body: streamed})
	if e := resp.event(t); e != piece("a") {
		t.Fatalf("first event %q", e)
	}
	asked, release := s.disk.StallSyncs()
	defer release()
	close(goOn)
	<-asked
	got := make(chan string, 1)
	go func() {
		rest, _ := io.ReadAll(resp)
		got <- string(rest)
	}()
	select {
	case rest := <-got:
		t.Fatalf("the client got %q before the receipt was synced", rest)
	case <-time.After(50 * time.Millisecond): // not a synchronisation: without the wait it is there at once
	}
	release()
	if rest := <-got; rest != finish+done {
		t.Errorf("the end is %q", rest)
	}
	if r := s.last(1); r.Outcome != bulkhead.Served {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestPlainAnswerWaitsForTheReceipt is the same for an answer in one piece.
func TestPlainAnswerWaitsForTheReceipt(t *testing.T) {
	asked := make(chan (<-chan struct{}), 1)
	var release func()
	var s *shop
	s = newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
		a, free := s.disk.StallSyncs()
		release = free
		asked <- a
		reply(200, completion(goodUsage))(w, r)
	}})
	got := make(chan answer, 1)
	go func() { got <- s.do(ask{body: solo}) }()
	<-<-asked
	select {
	case a := <-got:
		t.Errorf("the client got %d before the receipt was synced", a.status)
	case <-time.After(50 * time.Millisecond): // as above
	}
	release()
	if a := <-got; a.status != 200 {
		t.Errorf("%d %s", a.status, a.body)
	}
	s.last(1)
}

// TestUnrecordedIsNotDelivered: when the receipt cannot be written, the client
// must not hold a complete answer.
func TestUnrecordedIsNotDelivered(t *testing.T) {
	var s *shop
	fail := func(next http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { s.disk.FailSyncs(); next(w, r) }
	}
	s = newShop(t, setup{main: fail(reply(200, completion(goodUsage)))})
	if a := s.do(ask{body: solo}); a.status != 503 || a.code() != "log_unavailable" {
		t.Errorf("%d %s", a.status, a.body)
	}
	select {
	case <-s.books.Poisoned():
	default:
		t.Error("nobody is told that the journal is broken")
	}
	if a := s.do(ask{body: solo}); a.status != 503 || a.code() != "log_unavailable" {
		t.Errorf("afterwards: %d %s", a.status, a.body)
	}
	s = newShop(t, setup{main: fail(events(piece("a"), finish, usage, done))})
	if a := s.do(ask{body: streamed}); a.code() != "log_unavailable" || strings.Contains(a.body, "[DONE]") || strings.Contains(a.body, `"stop"`) {
		t.Errorf("stream: %s", a.body)
	}
}

// TestKeepAlive: comments before the first token. They are no answer: after them
// another target may serve, and an error is an event, not a status.
func TestKeepAlive(t *testing.T) {
	goOn := make(chan string, 1)
	s := newShop(t, setup{
		main: func(w http.ResponseWriter, r *http.Request) {
			events(": working\n\n")(w, r)
			var e string
			select {
			case e = <-goOn:
			case <-r.Context().Done():
			}
			if e != "" {
				events(e, finish, usage, done)(w, r)
				return
			}
			events("data: {\"error\":{}}\n\n")(w, r)
		},
		spare:  events(piece("b"), finish, usage, done),
		config: func(c *call.Config) { c.KeepAlive = 5 * time.Millisecond },
	})
	for i, c := range []struct{ model, next, want string }{
		{"solo", piece("a"), piece("a") + finish + done}, {"fast", "", piece("b") + finish + done}, {"solo", "", `data: {"error":{`},
	} {
		resp := s.start(t.Context(), ask{body: strings.Replace(streamed, "solo", c.model, 1)})
		for range 3 {
			if e := resp.event(t); e != ": keep-alive\n\n" {
				t.Fatalf("event %q", e)
			}
		}
		goOn <- c.next
		rest, err := io.ReadAll(resp)
		if text := strings.ReplaceAll(string(rest), ": keep-alive\n\n", ""); err != nil || !strings.HasPrefix(text, c.want) {
			t.Errorf("after the comments: %q, %v", text, err)
		}
		if r := s.last(i + 1); (r.Outcome == bulkhead.Served) != strings.HasSuffix(c.want, done) || r.Unknown {
			t.Errorf("receipt %s", describe(r))
		}
	}
}

// await returns when c is closed, or when the gateway has closed the connection of r.
func await(r *http.Request, c chan struct{}) {
	select {
	case <-c:
	case <-r.Context().Done():
	}
}

// TestSilentHead: events before the first text wait for it, but no longer than a comment
// would.
func TestSilentHead(t *testing.T) {
	goOn := make(chan struct{})
	s := newShop(t, setup{
		main: func(w http.ResponseWriter, r *http.Request) {
			events(piece(""))(w, r)
			await(r, goOn)
			events(piece("a"), finish, usage, done)(w, r)
		},
		config: func(c *call.Config) { c.KeepAlive = 20 * time.Millisecond },
	})
	resp := s.start(t.Context(), ask{body: streamed})
	for e := ": keep-alive\n\n"; e != piece(""); {
		if e = resp.event(t); e != piece("") && e != ": keep-alive\n\n" {
			t.Fatalf("event %q", e)
		}
	}
	close(goOn)
	rest, err := io.ReadAll(resp)
	if text := strings.ReplaceAll(string(rest), ": keep-alive\n\n", ""); err != nil || text != piece("a")+finish+done {
		t.Errorf("after the head: %q, %v", text, err)
	}
	s.last(1)
}

// TestHeldBackIsBounded: a provider that goes on and on behind the end of the text does
// not fill the memory.
func TestHeldBackIsBounded(t *testing.T) {
	goOn := make(chan struct{})
	long := ":" + strings.Repeat("x", 70<<10) + "\n\n"
	s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
		events(piece("a"), finish, long, ": last\n\n")(w, r)
		await(r, goOn)
		events(usage, done)(w, r)
	}})
	resp := s.start(t.Context(), ask{body: streamed})
	if got := resp.event(t) + resp.event(t); got != piece("a")+finish {
		t.Errorf("while the provider goes on: %q", got)
	}
	close(goOn)
	if rest, err := io.ReadAll(resp); err != nil || string(rest) != long+": last\n\n"+done {
		t.Errorf("the end is %.100q, %v", rest, err)
	}
	if r := s.last(1); r.Outcome != bulkhead.Served || r.Usage.Total() != 12 {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestEmptyPiecesAreBounded: a provider that sends pieces without text, on and on, does not
// fill the memory. A few are held back, for another target may still answer.
func TestEmptyPiecesAreBounded(t *testing.T) {
	t.Parallel()
	goOn, empty := make(chan struct{}), strings.Repeat(piece(""), 100)
	s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
		for range 20 {
			events(empty)(w, r)
		}
		await(r, goOn)
		events(piece("a"), finish, done)(w, r)
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	resp := s.start(ctx, ask{body: streamed})
	if got := resp.event(t); got != piece("") {
		t.Errorf("while the provider goes on: %q", got)
	}
	close(goOn)
	if rest, err := io.ReadAll(resp); err != nil || !strings.HasSuffix(string(rest), piece("a")+finish+done) {
		t.Errorf("%d bytes, %v", len(rest), err)
	}
}

// TestStreamFailures: an error event, no [DONE], and what was delivered is
// booked as an estimate; unknown only if nothing was heard.
func TestStreamFailures(t *testing.T) {
	broken := func(list ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			events(list...)(w, r)
			panic(http.ErrAbortHandler)
		}
	}
	silent := func(list ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			events(list...)(w, r)
			<-r.Context().Done()
		}
	}
	for _, c := range []struct {
		name string
		main http.HandlerFunc
		code string
		want string
	}{
		{"cut", broken(piece("one two"), piece("three")), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=false estimated=true suspect=false usage=23+3 attempt=1"},
		{"cut before the first event", broken("data: {\"cho"), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=true estimated=false suspect=false usage=0+0 attempt=1"},
		{"ends without an end", events(piece("a")), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"error event", events(piece("a"), "data: {\"error\":{\"message\":\"sk-secret\"}}\n\n"), "upstream_error", "failed/upstream_error/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"error event behind text in one write", events(piece("a") + "data: {\"error\":{\"message\":\"sk-secret\"}}\n\n"), "upstream_error", "failed/upstream_error/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"not JSON", events(piece("a"), "data: <html>\n\n"), "upstream_invalid_response", "failed/upstream_invalid_response/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"usage before the cut", broken(piece("a"), usage), "upstream_interrupted", "failed/upstream_interrupted/502 unknown=false estimated=true suspect=false usage=5+7 attempt=1"},
		{"endless line", events(piece("a"), "data: "+strings.Repeat("x", 33<<20)), "event_too_large", "failed/event_too_large/502 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
		{"silent in the middle", silent(piece("a")), "upstream_timeout", "timed_out/upstream_timeout/504 unknown=false estimated=true suspect=false usage=23+1 attempt=1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, setup{main: c.main, policy: func(p *control.TenantConfig) {
				if strings.HasPrefix(c.name, "silent") {
					p.Providers[0].Timeout = 3 * time.Second // the first event comes sooner, on a busy machine too
				}
			}})
			a := s.do(ask{body: streamed})
			if a.code() != c.code || strings.Contains(a.body, "[DONE]") || strings.Contains(a.body, "secret") || strings.Contains(a.body, `"stop"`) || a.err != nil {
				t.Errorf("client got %d %q, %v", a.status, a.body, a.err)
			}
			if !strings.HasSuffix(a.body, "\n\n") && a.status == 200 {
				t.Errorf("the last event has no end: %q", a.body)
			}
			if got := describe(s.last(1)); got != c.want {
				t.Errorf("receipt %s\nwant    %s", got, c.want)
			}
		})
	}
}

// TestResponseFails: a failure within a stream of the Responses API continues the
// response, with a code that agents know and none of the provider's words.
func TestResponseFails(t *testing.T) {
	running := "event: response.created\n" + `data: {"type":"response.created","sequence_number":0,"response":{"id":"resp_1","created_at":7,"model":"m1","status":"in_progress"}}` + "\n\n" +
		`data: {"type":"response.output_text.delta","sequence_number":1,"delta":"a"}` + "\n\n"
	for end, codes := range map[string][2]string{
		"": {"server_error", "upstream_interrupted"},
		`data: {"type":"response.failed","sequence_number":2,"response":{"id":"resp_1","error":{"code":"context_length_exceeded","message":"sk-secret"}}}` + "\n\n": {"context_length_exceeded", "context_length_exceeded"},
		`data: {"type":"response.failed","sequence_number":2,"response":{"id":"resp_1","error":{"code":"insufficient_quota","message":"sk-secret"}}}` + "\n\n":      {"insufficient_quota", "upstream_quota_exhausted"},
		`data: {"type":"error","sequence_number":2,"code":"rate_limit_exceeded","message":"sk-secret"}` + "\n\n":                                                    {"rate_limit_exceeded", "upstream_rate_limited"},
	} {
		s := newShop(t, setup{main: events(running, end)})
		a := s.do(ask{endpoint: "responses", body: `{"model":"solo","input":"hi","stream":true}`})
		a.body = unsealed(a.body)
		failed := `event: response.failed` + "\n" + `data: {"type":"response.failed","sequence_number":2,"response":{"id":"resp_1","object":"response","created_at":7,"status":"failed","error":{"code":"` + codes[0] + `",`
		if !strings.HasPrefix(a.body, running+failed) || !strings.Contains(a.body, "\n\nevent: error\n"+`data: {"type":"error","sequence_number":3,"code":"`+codes[1]+`",`) || strings.Contains(a.body, "secret") {
			t.Errorf("%s: %s", codes, a.body)
		}
	}
}

// TestStreamErrorBeforeTheFirstByte is an error with a status, and another
// target is tried.
func TestStreamErrorBeforeTheFirstByte(t *testing.T) {
	s := newShop(t, setup{main: reply(500, `{}`), spare: events(piece("a"), finish, usage, done)})
	if a := s.do(ask{body: strings.Replace(streamed, "solo", "fast", 1)}); a.body != piece("a")+finish+done || a.header.Get("X-Bulkhead-Attempts") != "2" {
		t.Errorf("%d %q", a.status, a.body)
	}
	if a := s.do(ask{body: streamed}); a.status != 502 || a.header.Get("Content-Type") != "application/json" || a.code() != "upstream_error" {
		t.Errorf("%d %q", a.status, a.body)
	}
	if all := s.ended(2); len(all) != 3 {
		t.Errorf("%d receipts", len(all))
	}
}

// TestClientLeaves after k of n events: the provider's connection is cut, and
// there is exactly one receipt.
func TestClientLeaves(t *testing.T) {
	const n = 6
	for _, k := range []int{0, 1, n / 2, n - 1, n} {
		t.Run(fmt.Sprint(k), func(t *testing.T) {
			t.Parallel()
			ended, sent := make(chan struct{}), make(chan struct{})
			s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
				defer close(ended)
				_, _ = io.Copy(io.Discard, r.Body)
				for range k {
					io.WriteString(w, piece("word"))
					w.(http.Flusher).Flush()
				}
				close(sent)
				if k == n {
					io.WriteString(w, finish+usage+done)
					return
				}
				<-r.Context().Done()
			}})
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			if k == 0 {
				go func() { <-sent; leave() }()
				if resp, err := http.DefaultClient.Do(s.request(ctx, ask{body: streamed})); err == nil {
					resp.Body.Close()
					t.Error("an answer without a byte")
				}
			} else {
				resp := s.start(ctx, ask{body: streamed})
				for range k {
					resp.event(t)
				}
				leave()
			}
			select {
			case <-ended:
			case <-time.After(30 * time.Second):
				t.Fatal("the provider's request was not cancelled")
			}
			r := s.last(1)
			switch {
			case k == n: // the race between the end and the leaving may go either way
				if r.Outcome != bulkhead.Served && r.Outcome != bulkhead.Canceled || r.Unknown {
					t.Errorf("receipt %s", describe(r))
				}
			case r.Outcome != bulkhead.Canceled || r.Status != 499 || r.Unknown != (k == 0) || r.Usage.OutputTokens() != int64(k):
				t.Errorf("receipt %s", describe(r))
			}
		})
	}
}

// TestClientLeavesPlain: nobody knows what the provider charged, the budget
// keeps the upper bound.
func TestClientLeavesPlain(t *testing.T) {
	arrived := make(chan struct{})
	s := newShop(t, setup{limits: tokensADay(1 << 20), main: func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		close(arrived)
		<-r.Context().Done()
	}})
	ctx, leave := context.WithCancel(t.Context())
	go func() { <-arrived; leave() }()
	if resp, err := http.DefaultClient.Do(s.request(ctx, ask{body: solo})); err == nil {
		resp.Body.Close()
	}
	if r := s.last(1); r.Outcome != bulkhead.Canceled || !r.Unknown || r.UpperBound <= 0 || r.Status != 499 {
		t.Errorf("receipt %s, upper bound %d", describe(r), r.UpperBound)
	}
}

// deaf is a client whose connection fails before its context ends.
type deaf struct{ *httptest.ResponseRecorder }

func (deaf) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// TestWriteFailsFirst: a failed write is a client that left, not a provider that
// failed.
func TestWriteFailsFirst(t *testing.T) {
	s := newShop(t, setup{main: events(piece("one"), piece("two"), finish, usage, done)})
	func() {
		defer func() {
			if p := recover(); p != http.ErrAbortHandler {
				t.Errorf("the handler ended with %v", p)
			}
		}()
		s.handler.ServeHTTP(deaf{httptest.NewRecorder()}, s.request(context.Background(), ask{body: streamed}))
	}()
	if r := s.last(1); r.Outcome != bulkhead.Canceled || r.Unknown {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestEventsWithoutTextAreBounded: events before the first text are held back for another
// target's sake, but not without end.
func TestEventsWithoutTextAreBounded(t *testing.T) {
	t.Parallel()
	event := `data: {"padding":"` + strings.Repeat("a", 4000) + `","choices":[{"index":0,"delta":{"role":"assistant"},"finish_reason":null}]}` + "\n\n"
	s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
		events(slices.Repeat([]string{event}, 50)...)(w, r)
		<-r.Context().Done()
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // far below KeepAlive
	defer cancel()
	resp, err := http.DefaultClient.Do(s.request(ctx, ask{body: streamed}))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.ReadFull(resp.Body, make([]byte, len(event))); err != nil {
		t.Error(err)
	}
}
