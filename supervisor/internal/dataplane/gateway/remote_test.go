package gateway

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// fakeRemoteWorker is a worker on another node: it reports the generation number (epoch) 0, which marks a worker
// as remote, and has one connection per request.
type fakeRemoteWorker struct {
	owner *fakeWorkers
	dial  func() (net.Conn, error)
}

func (w *fakeRemoteWorker) Epoch() bulkhead.Epoch                  { return 0 }
func (w *fakeRemoteWorker) Dial(context.Context) (net.Conn, error) { return w.dial() }
func (w *fakeRemoteWorker) Release()                               { w.owner.releaseCount.Add(1) }

type workersFunc func(AcquireRequest) (Worker, error)

func (f workersFunc) Acquire(_ context.Context, c AcquireRequest) (Worker, error) { return f(c) }

func TestConnectionsToWorkersOnOtherNodesAreNotReused(t *testing.T) {
	var calls atomic.Int64
	var r *testGateway
	r = newTestGateway(t, func(c *Config) {
		c.Workers = workersFunc(func(call AcquireRequest) (Worker, error) {
			if call.Tenant != "acme" || call.Rev != 7 || call.Request == "" || call.Bytes < 100 || call.Bytes > 4<<10 {
				t.Errorf("call %+v", call)
			}
			calls.Add(1)
			w, err := r.workers.Acquire(context.Background(), call)
			if err != nil {
				return nil, err
			}
			return &fakeRemoteWorker{r.workers, func() (net.Conn, error) { return w.Dial(context.Background()) }}, nil
		})
	})
	w := r.workers.start("acme", echo)
	client := r.dial(t)
	for range 3 {
		client.send(post("/v1/completions", "{}"))
		if res, body := client.readResponse(); res.StatusCode != 200 {
			t.Fatalf("%d %s", res.StatusCode, body)
		}
	}
	if calls.Load() != 3 || w.dials.Load() != 3 {
		t.Errorf("%d calls, %d connections, want 3", calls.Load(), w.dials.Load())
	}
	testbed.Eventually(t, "the connections to be closed", func() bool { return r.g.metrics.workerConns.Load() == 0 })
}

// unwritableConn fails every Write without accepting a byte.
type unwritableConn struct{ net.Conn }

var errSessionBroken = errors.New("session is broken")

func (unwritableConn) Write([]byte) (int, error) { return 0, errSessionBroken }

// Bytes may have reached another node even if Write reports none, so each failure counts as a try
// with an unknown outcome.
func TestFailedWriteToRemoteWorkerCountsAsPossiblyExecuted(t *testing.T) {
	var calls atomic.Int64
	var r *testGateway
	r = newTestGateway(t, func(c *Config) {
		c.Workers = workersFunc(func(AcquireRequest) (Worker, error) {
			calls.Add(1)
			r.workers.acquireCount.Add(1)
			return &fakeRemoteWorker{r.workers, func() (net.Conn, error) {
				ours, theirs := net.Pipe()
				theirs.Close()
				return unwritableConn{ours}, nil
			}}, nil
		})
	})
	res, body := r.roundTrip(t, post("/v1/completions", "{}"))
	if res.StatusCode != 502 || !strings.Contains(body, "upstream_outcome_unknown") || calls.Load() != maxWorkerAttempts {
		t.Errorf("%d %s after %d calls", res.StatusCode, body, calls.Load())
	}
}

func TestRequestsFromOtherNodesCountAgainstTenantInFlightLimit(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.InFlight = 2 })
	entered, release := make(chan struct{}, 1), make(chan struct{})
	r.workers.start("acme", blockingWorker(entered, release))
	r.workers.start("globex", echo)
	busy := r.dial(t)
	busy.send(post("/v1/completions", "{}"))
	<-entered
	leave, err := r.g.AdmitRemote("acme")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.g.AdmitRemote("acme"); bulkhead.AsError(err).Kind != bulkhead.RateLimited {
		t.Errorf("third of two: %v", err)
	}
	if res, body := r.roundTrip(t, post("/v1/completions", "{}")); res.StatusCode != 429 {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	if other, err := r.g.AdmitRemote("globex"); err != nil {
		t.Error(err)
	} else {
		other()
	}
	leave()
	close(release)
	if res, body := busy.readResponse(); res.StatusCode != 200 {
		t.Errorf("%d %s", res.StatusCode, body)
	}
	if res, body := r.roundTrip(t, post("/v1/completions", "{}")); res.StatusCode != 200 {
		t.Errorf("%d %s", res.StatusCode, body)
	}
}

func TestLimitExceededOnAnotherNodeReachesClientAs429(t *testing.T) {
	r := newTestGateway(t, func(c *Config) {
		c.Workers = workersFunc(func(AcquireRequest) (Worker, error) {
			return nil, bulkhead.CodeTooManyRequestsInFlight.Err().WithRetryAfter(time.Second)
		})
	})
	res, body := r.roundTrip(t, post("/v1/completions", "{}"))
	if res.StatusCode != http.StatusTooManyRequests || !strings.Contains(body, "too_many_requests_in_flight") || r.countRequests("acme", resultRefusedLimit) != 1 {
		t.Errorf("%d %s", res.StatusCode, body)
	}
}
