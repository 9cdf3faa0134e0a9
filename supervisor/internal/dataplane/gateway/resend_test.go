package gateway

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// After a worker dies, its replacement receives the request with a header that marks it as a retry: with its body
// if the gateway could buffer it, and without a body otherwise.
func TestRequestIsResentIfWorkerDiesBeforeResponding(t *testing.T) {
	for name, row := range map[string]struct {
		size    int
		chunked bool
		kept    bool
	}{
		"small":           {100, false, true},
		"whole":           {maxBufferedBody, false, true},
		"streamed":        {maxBufferedBody + 1, false, true},
		"large":           {maxResendBytes, false, true},
		"too large":       {maxResendBytes + 1, false, false},
		"chunked small":   {100, true, true},
		"chunked":         {3 * maxBufferedBody, true, true},
		"chunked, larger": {2 * maxResendBytes, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newTestGateway(t, nil)
			died := make(chan struct{})
			r.workers.startRaw("acme", func(_ net.Conn, b *bufio.Reader) {
				req, err := http.ReadRequest(b)
				if err != nil {
					return
				}
				if len(req.Header[control.HeaderRetried]) > 0 {
					t.Error("sent again to the worker that has died")
					return
				}
				io.Copy(io.Discard, req.Body)
				go func() {
					defer close(died)
					for r.workers.acquireCount.Load() < 3 { // The dead worker is still reported as serving.
						time.Sleep(time.Millisecond)
					}
					r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) {
						d, err := control.ParseRequestMeta(req.Header)
						n, _ := io.Copy(io.Discard, req.Body)
						fmt.Fprintf(w, "%v %v %d", err, d.Retried, n)
					})
				}()
			})
			body := strings.Repeat("x", row.size)
			text := post("/v1/completions", body)
			if row.chunked {
				text = "POST /v1/completions HTTP/1.1\r\nHost: h\r\n" + authHeader + "Transfer-Encoding: chunked\r\n\r\n" +
					fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
			}
			want := "<nil> true 0"
			if row.kept {
				want = fmt.Sprintf("<nil> true %d", row.size)
			}
			res, got := r.roundTrip(t, text)
			if res.StatusCode != 200 || got != want {
				t.Errorf("%d %s, want %s", res.StatusCode, got, want)
			}
			<-died
		})
	}
}

// The request may have been executed, so the client gets 502 and not a retryable 503.
func TestClientGets502IfWorkerDiesAndNoOtherIsAvailable(t *testing.T) {
	r := newTestGateway(t, nil)
	r.workers.startRaw("acme", func(_ net.Conn, b *bufio.Reader) {
		_, _ = http.ReadRequest(b)
		r.workers.mu.Lock()
		defer r.workers.mu.Unlock()
		delete(r.workers.workers, "acme")
	})
	if res, body := r.roundTrip(t, post("/v1/completions", "{}")); res.StatusCode != 502 || !strings.Contains(body, "upstream_outcome_unknown") {
		t.Errorf("%d %s", res.StatusCode, body)
	}
}

// The request crashes every worker that reads it. The third try therefore has no body.
func TestBodyOfRequestThatCrashesWorkersIsSentAtMostTwice(t *testing.T) {
	r := newTestGateway(t, nil)
	seen := make(chan int64, maxWorkerAttempts+1)
	r.workers.startRaw("acme", func(_ net.Conn, b *bufio.Reader) {
		if req, err := http.ReadRequest(b); err == nil {
			n, _ := io.Copy(io.Discard, req.Body)
			seen <- n
		}
	})
	res, body := r.roundTrip(t, post("/v1/completions", "{}"))
	if res.StatusCode != 502 || !strings.Contains(body, "upstream_outcome_unknown") {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	for i, want := range []int64{2, 2, 0} {
		if n := <-seen; n != want {
			t.Errorf("request %d has a body of %d bytes, want %d", i, n, want)
		}
	}
	if len(seen) > 0 {
		t.Error("one more request")
	}
}
