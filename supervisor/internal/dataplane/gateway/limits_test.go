package gateway

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// blockingWorker returns a handler that signals entered and then blocks until release is closed.
func blockingWorker(entered chan<- struct{}, release <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		entered <- struct{}{}
		select {
		case <-release:
		case <-r.Context().Done():
		}
	}
}

// Requests over the limit get 429 after the rejection delay. Other tenants are not affected.
func TestInFlightLimitIsEnforcedPerTenant(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.InFlight = 3 })
	entered, release := make(chan struct{}, 10), make(chan struct{})
	r.workers.start("acme", blockingWorker(entered, release))
	r.workers.start("globex", echo)
	var held []*clientConn
	for range 3 {
		w := r.dial(t)
		w.send(post("/v1/completions", "{}"))
		held = append(held, w)
		<-entered
	}
	start := time.Now()
	w := r.dial(t)
	for range 2 { // The connection stays open.
		w.send(post("/v1/completions", "{}"))
		res, body := w.readResponse()
		if res.StatusCode != 429 || !strings.Contains(body, "too_many_requests_in_flight") || res.Header.Get("Retry-After") != "1" || res.Close {
			t.Fatalf("%d close=%v %s", res.StatusCode, res.Close, body)
		}
	}
	if d := time.Since(start); d < 200*time.Millisecond {
		t.Errorf("two rejections were delayed by only %v", d)
	}
	w.send(strings.Replace(post("/v1/completions", "{}"), acmeKey, globexKey, 1))
	if res, body := w.readResponse(); res.StatusCode != 200 {
		t.Errorf("globex: %d %s", res.StatusCode, body)
	}
	close(release)
	for _, h := range held {
		if res, body := h.readResponse(); res.StatusCode != 200 {
			t.Errorf("held request: %d %s", res.StatusCode, body)
		}
	}
	testbed.Eventually(t, "all capacity to be released", func() bool {
		a := r.g.tenantOf("acme")
		return a.inFlight.Load() == 0 && a.bufferedBytes.Load() == 0 && r.workers.acquireCount.Load() == r.workers.releaseCount.Load()
	})
}

// Rejections beyond MaxDelayedRejections are sent immediately and close the connection.
func TestRateLimitResponsesSkipTheirDelayWhenTooManyAreAlreadyDelayed(t *testing.T) {
	r := newTestGateway(t, func(c *Config) {
		c.TenantLimits.InFlight = 1
		c.TenantLimits.MaxDelayedRejections = 2
		c.TenantLimits.RejectionDelay = time.Hour
	})
	entered, release := make(chan struct{}, 1), make(chan struct{})
	defer close(release)
	r.workers.start("acme", blockingWorker(entered, release))
	r.dial(t).send(post("/v1/completions", "{}"))
	<-entered
	delayed := []*clientConn{r.dial(t), r.dial(t)}
	for _, w := range delayed {
		w.send(get("/v1/models", "x-api-key: "+acmeKey)) // No body: net/http detects a disconnect only after the body is read.
	}
	tenant := r.g.tenantOf("acme")
	testbed.Eventually(t, "two delayed rejections", func() bool { return tenant.delayedRejections.Load() == 2 })
	w := r.dial(t)
	w.send(post("/v1/completions", "{}"))
	if res, body := w.readResponse(); res.StatusCode != 429 || !res.Close {
		t.Errorf("%d close=%v %s", res.StatusCode, res.Close, body)
	}
	w.expectClosed()
	for _, p := range delayed { // Disconnecting ends the delay.
		p.Close()
	}
	testbed.Eventually(t, "no delayed rejections", func() bool { return tenant.delayedRejections.Load() == 0 })
}

func TestConnectionLimitIsEnforcedPerTenant(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.Connections = 2; c.TenantLimits.RejectionDelay = time.Millisecond })
	r.workers.start("acme", echo)
	r.workers.start("globex", echo)
	acme, globex := get("/v1/models", "x-api-key: "+acmeKey), get("/v1/models", "x-api-key: "+globexKey)
	ask := func(w *clientConn, text string, want int) *http.Response {
		t.Helper()
		w.send(text)
		res, body := w.readResponse()
		if res.StatusCode != want {
			t.Fatalf("%d %s, want %d", res.StatusCode, body, want)
		}
		return res
	}
	a, b := r.dial(t), r.dial(t)
	c := r.dial(t)
	ask(a, acme, 200)
	ask(b, acme, 200)
	if res := ask(c, acme, 429); !res.Close {
		t.Error("a connection over the cap stays open")
	}
	ask(b, globex, 200) // The connection now counts against the connection limit of the tenant globex.
	ask(r.dial(t), acme, 200)
	ask(b, acme, 429)
	a.Close()
	testbed.Eventually(t, "the closed connection to be released", func() bool { return r.g.tenantOf("acme").connections.Load() == 1 })
}

func TestUnauthenticatedConnectionsAreLimitedPerAddress(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.ListenerLimits.PerIP = 3 })
	r.workers.start("acme", echo)
	known := r.dial(t)
	ask := func() {
		t.Helper()
		known.send(get("/v1/models", "x-api-key: "+acmeKey))
		if res, body := known.readResponse(); res.StatusCode != 200 {
			t.Fatalf("%d %s", res.StatusCode, body)
		}
	}
	ask() // Once authenticated, the connection no longer counts against the limit of its IP address.
	for range 3 {
		r.dial(t)
	}
	testbed.Eventually(t, "three unauthenticated connections", func() bool {
		r.g.ipLimiter.mu.Lock()
		defer r.g.ipLimiter.mu.Unlock()
		return r.g.ipLimiter.totalConns == 4
	})
	over := r.dial(t)
	if n, err := over.Read(make([]byte, 1)); n > 0 || err == nil {
		t.Errorf("connection over the cap got %d bytes, %v", n, err)
	}
	ask()
}

func TestBufferedBytesAreLimitedPerTenant(t *testing.T) {
	r := newTestGateway(t, func(c *Config) {
		c.TenantLimits.BufferedBytes = largeBufferBytes + 2*smallBufferBytes
		c.TenantLimits.RejectionDelay = time.Millisecond
	})
	entered, release := make(chan struct{}, 2), make(chan struct{})
	r.workers.start("acme", blockingWorker(entered, release))
	w := r.dial(t)
	w.send("POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Content-Length: 50000\r\n\r\nfirst")
	testbed.Eventually(t, "the body's buffer to be reserved", func() bool { return r.g.tenantOf("acme").bufferedBytes.Load() == largeBufferBytes+smallBufferBytes })
	res, body := r.roundTrip(t, post("/v1/responses", strings.Repeat("a", 10_000)))
	if res.StatusCode != 429 || !strings.Contains(body, "too_many_bytes_in_flight") {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	w.send(strings.Repeat("x", 50_000-5))
	<-entered
	// The body has been forwarded, so only the response's buffer stays reserved.
	testbed.Eventually(t, "the body's buffer to be released", func() bool { return r.g.tenantOf("acme").bufferedBytes.Load() == smallBufferBytes })
	close(release)
	w.readResponse()
}

// A client that stops sending gets status 408, whether it stops in the headers of a connection's first request, in
// those of a later request, or in a body.
func TestStalledRequestsGet408(t *testing.T) {
	t.Parallel()
	r := newTestGateway(t, func(c *Config) {
		c.ListenerLimits.HeaderTimeout = 300 * time.Millisecond
		c.TenantLimits.BodyGrace = 300 * time.Millisecond
	})
	r.workers.start("acme", echo)
	for _, row := range []struct{ name, send, code string }{
		{"first request", "POST /v1/resp", "header_timeout"},
		{"later request", post("/v1/responses", "{}") + "POST /v1/resp", "header_timeout"},
		{"silent body", "POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Content-Length: 9\r\n\r\n{", "body_too_slow"},
		{"silent large body", "POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Content-Length: 999999\r\n\r\n{", "body_too_slow"},
		{"silent chunked body", "POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n", "body_too_slow"},
	} {
		t.Run(row.name, func(t *testing.T) {
			w := r.dial(t)
			w.send(row.send)
			if row.name == "later request" {
				w.readResponse()
			}
			res, body := w.readResponse()
			if res.StatusCode != 408 || !strings.Contains(body, row.code) || !res.Close {
				t.Errorf("%d close=%v %s", res.StatusCode, res.Close, body)
			}
			w.expectClosed()
		})
	}
	if r.g.tenantOf("acme").inFlight.Load() != 0 {
		t.Error("a slow body still counts as in flight")
	}
}

func TestBodyBelowMinimumRateGets408(t *testing.T) {
	r := newTestGateway(t, func(c *Config) {
		c.TenantLimits.BodyGrace = 200 * time.Millisecond
		c.TenantLimits.MinBodyRate = 1 << 20
	})
	r.workers.start("acme", echo)
	w := r.dial(t)
	w.send("POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Content-Length: 1000000\r\n\r\n")
	var sender sync.WaitGroup
	sender.Go(func() {
		for tick := time.NewTicker(10 * time.Millisecond); ; <-tick.C {
			if _, err := io.WriteString(w.Conn, "x"); err != nil {
				return
			}
		}
	})
	if res, body := w.readResponse(); res.StatusCode != 408 || !strings.Contains(body, "body_too_slow") {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	w.Close()
	sender.Wait()
}

// The header and body deadlines must not end a request that is waiting for its response, even if
// the start of a pipelined request follows it.
func TestReadDeadlinesDoNotCancelRunningRequest(t *testing.T) {
	t.Parallel()
	r := newTestGateway(t, func(c *Config) {
		c.ListenerLimits.HeaderTimeout, c.TenantLimits.BodyGrace = time.Second, time.Second
	})
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) {
		io.Copy(io.Discard, req.Body)
		select {
		case <-time.After(2 * time.Second):
		case <-req.Context().Done():
			t.Error("the request was canceled")
		}
	})
	w := r.dial(t)
	text := post("/v1/responses", strings.Repeat("x", 10))
	w.send(text[:len(text)-3])
	w.send(text[len(text)-3:] + "POST /v1/resp")
	if res, body := w.readResponse(); res.StatusCode != 200 {
		t.Fatalf("%d %s", res.StatusCode, body)
	}
	if res, body := w.readResponse(); res.StatusCode != 408 {
		t.Fatalf("%d %s", res.StatusCode, body)
	}
}

// A client that stops reading its response is disconnected, and the connection to the worker is closed too.
func TestClientThatStopsReadingIsDisconnected(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.WriteTimeout = 300 * time.Millisecond })
	gone := make(chan error, 1)
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for {
			if _, err := io.WriteString(w, "data: "+strings.Repeat("x", 8000)+"\n\n"); err != nil {
				gone <- err
				return
			}
		}
	})
	w := r.dial(t)
	w.Conn.(*net.TCPConn).SetReadBuffer(4096)
	w.send(post("/v1/responses", "{}"))
	select {
	case <-gone:
	case <-time.After(20 * time.Second):
		t.Fatal("the worker still writes")
	}
	testbed.Eventually(t, "the result to be counted", func() bool { return r.countRequests("acme", resultSlowClient) == 1 })
	if n := r.g.tenantOf("acme").inFlight.Load(); n != 0 {
		t.Errorf("%d in flight", n)
	}
}

// Requests that wait for an unavailable worker fill the in-flight limit. The tenant is not at fault, so
// further requests get 503 instead of 429.
func TestInFlightLimitReturns503Not429WhileWorkerIsUnavailable(t *testing.T) {
	waits, release := make(chan struct{}, 2*outageWaitingRequestThreshold), make(chan struct{})
	gone := bulkhead.NewError(bulkhead.CodeTenantUnavailable, "Try again.")
	r := newTestGateway(t, func(c *Config) {
		c.TenantLimits.InFlight = outageWaitingRequestThreshold
		c.Workers = workersFunc(func(AcquireRequest) (Worker, error) {
			waits <- struct{}{}
			<-release
			return nil, gone
		})
	})
	var held []*clientConn
	for range outageWaitingRequestThreshold {
		w := r.dial(t)
		w.send(post("/v1/completions", "{}"))
		held = append(held, w)
		<-waits
	}
	res, body := r.roundTrip(t, post("/v1/completions", "{}"))
	if res.StatusCode != 503 || !strings.Contains(body, "tenant_unavailable") || res.Header.Get("Retry-After") != "1" {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	close(release)
	for _, h := range held {
		if res, body := h.readResponse(); res.StatusCode != 503 {
			t.Errorf("held request: %d %s", res.StatusCode, body)
		}
	}
}

// Requests that queued up during a worker outage still fill the limits for a moment afterwards.
func TestRequestOverLimitGets503Not429ShortlyAfterWorkerOutage(t *testing.T) {
	var acme tenant
	now := time.Now()
	overLimit := bulkhead.CodeTooManyRequestsInFlight.Err()
	limitError := func(waiting int64, after time.Duration) *bulkhead.Error {
		acme.waitingRequests.Store(waiting)
		return acme.limitError(overLimit, now.Add(after))
	}
	for _, c := range []struct {
		waiting int64
		after   time.Duration
		want    *bulkhead.Error
	}{
		{outageWaitingRequestThreshold - 1, 0, overLimit},
		{outageWaitingRequestThreshold, 0, errWorkerStarting},
		{0, postOutageBacklogWindow - 1, errWorkerStarting},
		{0, postOutageBacklogWindow, overLimit},
	} {
		if got := limitError(c.waiting, c.after); got != c.want {
			t.Errorf("%d wait, %v later: %v, want %v", c.waiting, c.after, got, c.want)
		}
	}
}
