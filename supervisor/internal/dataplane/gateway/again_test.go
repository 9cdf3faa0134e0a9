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

// TestWorkerDiesBeforeItAnswers: the next worker gets the same request, marked as sent
// before, if the gateway could keep it, and otherwise a question without a body.
func TestWorkerDiesBeforeItAnswers(t *testing.T) {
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
			r := newRig(t, nil)
			died := make(chan struct{})
			r.fleet.raw("acme", func(_ net.Conn, b *bufio.Reader) {
				q, err := http.ReadRequest(b)
				if err != nil {
					return
				}
				if len(q.Header[control.HeaderRetried]) > 0 {
					t.Error("sent again to the worker that has died")
					return
				}
				io.Copy(io.Discard, q.Body)
				go func() {
					defer close(died)
					for r.fleet.acquired.Load() < 3 { // the dead one is still reported as serving
						time.Sleep(time.Millisecond)
					}
					r.fleet.start("acme", func(w http.ResponseWriter, q *http.Request) {
						d, err := control.ParseRequestMeta(q.Header)
						n, _ := io.Copy(io.Discard, q.Body)
						fmt.Fprintf(w, "%v %v %d", err, d.Retried, n)
					})
				}()
			})
			body := strings.Repeat("x", row.size)
			text := post("/v1/completions", body)
			if row.chunked {
				text = "POST /v1/completions HTTP/1.1\r\nHost: h\r\n" + auth + "Transfer-Encoding: chunked\r\n\r\n" +
					fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
			}
			want := "<nil> true 0"
			if row.kept {
				want = fmt.Sprintf("<nil> true %d", row.size)
			}
			res, got := r.ask(t, text)
			if res.StatusCode != 200 || got != want {
				t.Errorf("%d %s, want %s", res.StatusCode, got, want)
			}
			<-died
		})
	}
}

// TestNoWorkerAfterADeath: where nobody can say what became of a request, the client is not
// told to send it again.
func TestNoWorkerAfterADeath(t *testing.T) {
	r := newRig(t, nil)
	r.fleet.raw("acme", func(_ net.Conn, b *bufio.Reader) {
		_, _ = http.ReadRequest(b)
		r.fleet.mu.Lock()
		defer r.fleet.mu.Unlock()
		delete(r.fleet.workers, "acme")
	})
	if res, body := r.ask(t, post("/v1/completions", "{}")); res.StatusCode != 502 || !strings.Contains(body, "upstream_outcome_unknown") {
		t.Errorf("%d %s", res.StatusCode, body)
	}
}

// TestRequestThatKillsWorkers: a request that ends each worker that reads it gets two of
// them, and is then only asked about.
func TestRequestThatKillsWorkers(t *testing.T) {
	r := newRig(t, nil)
	seen := make(chan int64, maxTries+1)
	r.fleet.raw("acme", func(_ net.Conn, b *bufio.Reader) {
		if q, err := http.ReadRequest(b); err == nil {
			n, _ := io.Copy(io.Discard, q.Body)
			seen <- n
		}
	})
	res, body := r.ask(t, post("/v1/completions", "{}"))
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
