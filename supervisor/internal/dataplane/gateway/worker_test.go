package gateway

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

func TestUnreachableWorkerReturns503(t *testing.T) {
	r := newTestGateway(t, nil)
	check := func(name string, status int, code string) {
		t.Helper()
		res, body := r.roundTrip(t, post("/v1/completions", "{}"))
		missingRetryAfter := status == 503 && res.Header.Get("Retry-After") == ""
		if res.StatusCode != status || !strings.Contains(body, code) || missingRetryAfter {
			t.Errorf("%s: %d %s", name, res.StatusCode, body)
		}
		checkResponseHasRequestID(t, res, body)
	}
	check("no worker", 503, "worker_unavailable")
	w := r.workers.start("acme", echo)
	check("running", 200, "")
	w.server.Close() // The pooled connections are now stale, and dialing fails.
	check("crashed", 503, "worker_unavailable")
	r.workers.start("acme", echo)
	check("next epoch", 200, "")
	if n := r.countRequests("acme", resultNoWorker); n != 2 {
		t.Errorf("%v counted as no worker, want 2", n)
	}
}

// The worker has closed an idle connection. No byte was accepted on it, so the request is sent on
// a new connection.
func TestPooledConnectionClosedByWorkerIsReplacedWithNewOne(t *testing.T) {
	r := newTestGateway(t, nil)
	var seen atomic.Int64
	r.workers.startRaw("acme", func(c net.Conn, b *bufio.Reader) {
		req, err := http.ReadRequest(b)
		if err != nil {
			return
		}
		io.Copy(io.Discard, req.Body)
		seen.Add(1)
		// The connection then closes, although the response allows reuse.
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	})
	w := r.dial(t)
	for i := range 5 {
		w.send(post("/v1/completions", "{}"))
		if res, body := w.readResponse(); res.StatusCode != 200 {
			t.Fatalf("request %d: %d %s", i, res.StatusCode, body)
		}
		testbed.Eventually(t, "the worker to close the connection", func() bool { return idleConnsAreClosed(r.g.tenantOf("acme")) })
	}
	if seen.Load() != 5 {
		t.Errorf("worker saw %d requests, want 5", seen.Load())
	}
}

func idleConnsAreClosed(t *tenant) bool {
	t.workerConns.mu.Lock()
	defer t.workerConns.mu.Unlock()
	for _, l := range t.workerConns.idle {
		l.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, err := l.Read(make([]byte, 1)); !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
			return false
		}
	}
	return len(t.workerConns.idle) > 0
}

func TestWorkerLookupErrorsAreMappedToClientErrors(t *testing.T) {
	for name, row := range map[string]struct {
		err    error
		status int
		code   string
	}{
		"plain":       {errors.New("spawn /secret/path"), 503, "worker_unavailable"},
		"unavailable": {&bulkhead.Error{Kind: bulkhead.Unavailable, Code: "low_disk", Message: "No space."}, 503, "low_disk"},
		"denied":      {bulkhead.NewError(bulkhead.CodeTenantSuspended, "No."), 403, "tenant_suspended"},
		"wrong kind":  {&bulkhead.Error{Kind: bulkhead.Unauthenticated, Code: "x", Message: "y"}, 503, "worker_unavailable"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestGateway(t, func(c *Config) { c.Workers = failingWorkersFunc(func() error { return row.err }) })
			res, body := r.roundTrip(t, post("/v1/completions", "{}"))
			if res.StatusCode != row.status || !strings.Contains(body, row.code) || strings.Contains(body, "secret") {
				t.Errorf("%d %s", res.StatusCode, body)
			}
		})
	}
}

type failingWorkersFunc func() error

func (f failingWorkersFunc) Acquire(context.Context, AcquireRequest) (Worker, error) { return nil, f() }

// The request to the worker is canceled when the client disconnects, in whichever phase of the request that happens.
func TestClientDisconnectCancelsWorkerRequest(t *testing.T) {
	r := newTestGateway(t, nil)
	entered, gone := make(chan struct{}), make(chan struct{})
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) {
		entered <- struct{}{}
		if _, err := io.Copy(io.Discard, req.Body); err == nil {
			<-req.Context().Done()
		}
		gone <- struct{}{}
	})
	for name, text := range map[string]string{
		"waiting":     post("/v1/completions", "{}"),
		"large body":  post("/v1/completions", strings.Repeat("x", 100_000)),
		"within body": post("/v1/completions", strings.Repeat("x", 100_000))[:90_000],
	} {
		t.Run(name, func(t *testing.T) {
			before := r.countRequests("acme", resultCanceled)
			w := r.dial(t)
			w.send(text)
			<-entered
			w.Close()
			select {
			case <-gone:
			case <-time.After(20 * time.Second):
				t.Fatal("the worker's request was not canceled")
			}
			testbed.Eventually(t, "the result to be counted", func() bool { return r.countRequests("acme", resultCanceled) == before+1 })
		})
	}
	testbed.Eventually(t, "every worker to be released", func() bool { return r.workers.acquireCount.Load() == r.workers.releaseCount.Load() })
	if n := r.g.metrics.workerConns.Load(); n != 0 {
		t.Errorf("%d connections to the worker are still open", n)
	}
}

func TestBodiesLargerThanBufferLimitAreStreamed(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.BufferedBytes = 256 << 10; c.TenantLimits.MaxBody = 20 << 20 })
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		w.Write(body)
	})
	for _, size := range []int{maxSmallBodyBytes, maxSmallBodyBytes + 1, maxBufferedBody, maxBufferedBody + 1, 5 << 20} {
		want := strings.Repeat("0123456789abcdef", size/16+1)[:size]
		w := r.dial(t)
		go io.WriteString(w.Conn, post("/v1/responses", want)) // This returns when the test closes the connection.
		if res, got := w.readResponse(); res.StatusCode != 200 || got != want {
			t.Errorf("size %d: %d, %d bytes back", size, res.StatusCode, len(got))
		}
	}
}

func TestWorkerCanRespondBeforeReadingBody(t *testing.T) {
	r := newTestGateway(t, nil)
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) { http.Error(w, "no", http.StatusTeapot) })
	w := r.dial(t)
	go io.WriteString(w.Conn, post("/v1/responses", strings.Repeat("x", 8<<20)))
	res, err := http.ReadResponse(w.r, nil)
	if err != nil || res.StatusCode != http.StatusTeapot {
		t.Fatal(res, err)
	}
}

func TestHTTP100ContinueIsSentOnlyToAuthenticatedClients(t *testing.T) {
	r := newTestGateway(t, nil)
	r.workers.start("acme", echo)
	w := r.dial(t)
	w.send("POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Expect: 100-continue\r\nContent-Length: 2\r\n\r\n")
	if res, err := http.ReadResponse(w.r, nil); err != nil || res.StatusCode != 100 {
		t.Fatal(res, err)
	}
	w.send("{}")
	if res, body := w.readResponse(); res.StatusCode != 200 || !strings.HasSuffix(body, "\n{}") {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	// An unauthenticated client gets no 100 Continue.
	w = r.dial(t)
	w.send("POST /v1/responses HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
	if res, _ := w.readResponse(); res.StatusCode != 401 {
		t.Errorf("%d", res.StatusCode)
	}
}

func TestShutdownWaitsForRunningRequests(t *testing.T) {
	r := newTestGateway(t, nil)
	entered, release := make(chan struct{}, 1), make(chan struct{})
	r.workers.start("acme", blockingWorker(entered, release))
	idle, busy := r.dial(t), r.dial(t)
	idle.send(get("/v1/nothing", "x-api-key: "+acmeKey))
	idle.readResponse()
	busy.send(post("/v1/completions", "{}"))
	<-entered
	drained := make(chan error, 1)
	go func() { drained <- r.g.Shutdown(context.Background()) }()
	idle.expectClosed()
	testbed.Eventually(t, "the listener to close", func() bool {
		c, err := net.Dial("tcp", r.addr)
		if err == nil {
			c.Close()
		}
		return err != nil
	})
	select {
	case err := <-drained:
		t.Fatalf("drained with a request running: %v", err)
	default:
	}
	close(release)
	if res, body := busy.readResponse(); res.StatusCode != 200 || !res.Close {
		t.Errorf("%d close=%v %s", res.StatusCode, res.Close, body)
	}
	if err := <-drained; err != nil {
		t.Error(err)
	}
	if n := r.g.metrics.workerConns.Load(); n != 0 {
		t.Errorf("%d connections to workers are left", n)
	}
}

func TestShutdownClosesConnectionsAtDeadline(t *testing.T) {
	r := newTestGateway(t, nil)
	entered := make(chan struct{}, 1)
	r.workers.start("acme", blockingWorker(entered, nil))
	w := r.dial(t)
	w.send(post("/v1/completions", "{}"))
	<-entered
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := r.g.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("shutdown: %v", err)
	}
	w.expectClosed()
}
