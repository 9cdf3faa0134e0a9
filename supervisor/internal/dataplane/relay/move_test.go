package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// waitForQueuedRequests blocks until exactly calls requests are waiting on the node.
func (n *node) waitForQueuedRequests(t *testing.T, calls int64) {
	t.Helper()
	testbed.Eventually(t, "requests to be waiting", func() bool { return n.router.metrics.waitingRequests.Load() == calls })
}

// While no node is assigned to run the tenant's worker, its requests wait. The node that is assigned next serves
// them all.
func TestRequestsWaitWhileTenantMovesToAnotherNode(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testRequestsWaitWhileTenantMoves)
}

func testRequestsWaitWhileTenantMoves(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	c.assign("acme", "")
	var clients []*client
	for _, id := range []string{"n1", "n2", "n3"} {
		client := c.nodes[id].dial(t)
		client.send(post("acme", id))
		clients = append(clients, client)
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.nodes[id].waitForQueuedRequests(t, 1)
	}
	c.nodes["n2"].roundTrip(t, post("globex", "unmoved"), 200, "n1 ") // Other tenants are not affected.
	c.assign("acme", "n3")
	for _, client := range clients {
		client.expect(200, "n3 ")
	}
	c.assign("acme", "n2")
	c.nodes["n3"].roundTrip(t, post("acme", ""), 200, "n2 ")
}

func TestRequestsWaitingForWorkerAreLimitedInTimeCountAndBytes(t *testing.T) {
	t.Run("time", func(t *testing.T) {
		c := newCluster(t, newPlainNetwork(t), func(cfg *Config) { cfg.MoveTimeout = 50 * time.Millisecond })
		c.assign("acme", "")
		res := c.nodes["n1"].roundTrip(t, post("acme", ""), 503, "tenant_unavailable")
		if res.Header.Get("Retry-After") == "" {
			t.Errorf("no Retry-After in %v", res.Header)
		}
		if n := c.nodes["n1"].counterValue(t, c.nodes["n1"].router.metrics.unavailableErrors); n != 1 {
			t.Errorf("%d counted", n)
		}
	})
	t.Run("number", func(t *testing.T) {
		c := newCluster(t, newPlainNetwork(t), func(cfg *Config) { cfg.MaxWaitingRequests = 1 })
		c.assign("acme", "")
		c.assign("globex", "")
		first, other := c.nodes["n2"].dial(t), c.nodes["n2"].dial(t)
		first.send(post("acme", ""))
		c.nodes["n2"].waitForQueuedRequests(t, 1)
		c.nodes["n2"].roundTrip(t, post("acme", ""), 503, "tenant_unavailable")
		other.send(post("globex", "")) // Each tenant has its own limit.
		c.nodes["n2"].waitForQueuedRequests(t, 2)
		c.assign("acme", "n1")
		c.assign("globex", "n1")
		first.expect(200, "n1 ")
		other.expect(200, "n1 ")
	})
	t.Run("bytes", func(t *testing.T) {
		c := newCluster(t, newPlainNetwork(t), func(cfg *Config) { cfg.MaxWaitingBytes = 10 << 10 })
		c.assign("acme", "")
		c.nodes["n2"].roundTrip(t, post("acme", strings.Repeat("x", 20<<10)), 503, "tenant_unavailable")
		small := c.nodes["n2"].dial(t)
		small.send(post("acme", "x"))
		c.nodes["n2"].waitForQueuedRequests(t, 1)
		c.assign("acme", "n3")
		small.expect(200, "n3 ")
	})
}

// The tenant's node dies while the worker is still starting, so the node that takes over serves the request
// exactly once.
func TestRequestIsRetriedIfTenantNodeDiesBeforeWorkerReceivesIt(t *testing.T) {
	network := newPlainNetwork(t)
	c := newCluster(t, network, nil)
	var seen [3]atomic.Int64
	for i, id := range []string{"n1", "n2", "n3"} {
		w := c.nodes[id].workers
		w.setHandler("acme", func(out http.ResponseWriter, r *http.Request) { seen[i].Add(1); w.echo(out, r) })
	}
	open := c.nodes["n1"].workers.blockStarts()
	client := c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	testbed.Eventually(t, "the stream to be opened", func() bool { return network.openStreams("n2", "n1") == 1 })
	network.disconnect("n1")
	c.nodes["n2"].waitForQueuedRequests(t, 1)
	c.assign("acme", "n3")
	client.expect(200, "n3 ")
	open()
	if seen[0].Load() != 0 || seen[1].Load() != 0 || seen[2].Load() != 1 {
		t.Errorf("requests at n1, n2, n3: %d %d %d", seen[0].Load(), seen[1].Load(), seen[2].Load())
	}
}

// The tenant's node stops responding. The request goes to another node as soon as the tenant is reassigned, or
// is retried after KeepaliveTimeout.
func TestRequestIsRetriedIfNodeHostingTenantStopsResponding(t *testing.T) {
	network := newPlainNetwork(t)
	c := newCluster(t, network, nil)
	asked := make(chan struct{}, 8)
	network.endpoints["n1"].HandleStream(ServiceTenant, func(ctx context.Context, _ string, conn net.Conn) {
		defer conn.Close()
		asked <- struct{}{}
		<-ctx.Done()
	})
	client := c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	<-asked
	c.assign("acme", "n3")
	client.expect(200, "n3 ")

	impatient := newPlainNetwork(t)
	c = newCluster(t, impatient, func(cfg *Config) { cfg.KeepaliveTimeout = 20 * time.Millisecond })
	var tries atomic.Int64
	serve := c.nodes["n1"].router.ServeTenant
	impatient.endpoints["n1"].HandleStream(ServiceTenant, func(ctx context.Context, peer string, conn net.Conn) {
		if tries.Add(1) == 1 {
			defer conn.Close()
			<-ctx.Done()
			return
		}
		serve(ctx, peer, conn)
	})
	c.nodes["n2"].roundTrip(t, post("acme", "x"), 200, "n1 ")
	if tries.Load() < 2 {
		t.Error("the request was not retried")
	}
}

// While the tenant's node is starting the worker, its keepalive messages extend the request's wait beyond
// MoveTimeout.
func TestRequestWaitsForSlowWorkerStart(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testSlowWorkerStart)
}

func testSlowWorkerStart(t *testing.T, network testNetwork) {
	t.Parallel() // The test mostly sleeps.
	const silence = 3 * time.Second
	c := newCluster(t, network, func(cfg *Config) {
		cfg.MoveTimeout, cfg.KeepaliveTimeout = silence, silence
		cfg.AcquireTimeout = time.Minute
		if cfg.Node == "n1" {
			cfg.KeepaliveTimeout = silence / 12 // Send 36 keepalives per timeout, to tolerate a busy machine.
		}
	})
	open := c.nodes["n1"].workers.blockStarts()
	client := c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	time.Sleep(silence + silence/10)
	open()
	client.expect(200, "n1 ")
}

// The wait ends at AcquireTimeout even if the worker never becomes ready, for example because too few nodes
// are up to replicate its journal. This holds for local and for relayed requests.
func TestRequestTimesOutIfWorkerNeverFinishesStarting(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testWorkerStartTimeout)
}

func testWorkerStartTimeout(t *testing.T, network testNetwork) {
	c := newCluster(t, network, func(cfg *Config) {
		cfg.MoveTimeout = 200 * time.Millisecond
		cfg.AcquireTimeout = 400 * time.Millisecond
		cfg.KeepaliveTimeout = 300 * time.Millisecond
	})
	defer c.nodes["n1"].workers.blockStarts()()
	for _, id := range []string{"n1", "n2"} {
		c.nodes[id].roundTrip(t, post("acme", "x"), 503, "tenant_unavailable")
	}
}

// The tenant's node dies after its worker has received the request. The node that takes over receives the
// request marked as resent.
func TestRequestIsResentIfTenantNodeDiesAfterWorkerReceivedIt(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testTenantNodeDiesDuringRequest)
}

func testTenantNodeDiesDuringRequest(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	entered := make(chan struct{})
	var seen atomic.Int64
	for _, id := range []string{"n1", "n3"} {
		c.nodes[id].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
			if d, err := control.ParseRequestMeta(r.Header); err != nil || d.Retried {
				fmt.Fprint(w, "looked up ", err)
				return
			}
			seen.Add(1)
			entered <- struct{}{}
			<-r.Context().Done()
		})
	}
	client := c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	<-entered
	c.assign("acme", "n3")
	network.disconnect("n1")
	client.expect(200, "looked up <nil>")
	if seen.Load() != 1 {
		t.Errorf("workers saw the request %d times", seen.Load())
	}
}

// The worker dies after it has received the request. The next worker on the same node receives the request
// marked as resent.
func TestRequestIsResentIfWorkerDiesAfterReceivingIt(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testWorkerDiesDuringRequest)
}

func testWorkerDiesDuringRequest(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	entered := make(chan struct{}, 1)
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		if d, err := control.ParseRequestMeta(r.Header); err != nil || d.Retried {
			fmt.Fprint(w, "looked up ", err)
			return
		}
		entered <- struct{}{}
		<-r.Context().Done()
	})
	client := c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	<-entered
	c.nodes["n1"].workers.kill("acme")
	client.expect(200, "looked up <nil>")
}

// An event stream ends with an error event, and any other response with an aborted connection.
func TestBrokenStreamEndsResponseWithError(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testBrokenStream)
}

func testBrokenStream(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	half := make(chan struct{}, 1)
	respondWith := func(kind string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", kind)
			w.Write([]byte("data: 1\n\n"))
			w.(http.Flusher).Flush()
			half <- struct{}{}
			<-r.Context().Done()
		}
	}
	c.nodes["n1"].workers.setHandler("acme", respondWith("text/event-stream"))
	c.nodes["n1"].workers.setHandler("globex", respondWith("application/json"))
	streaming, plain := c.nodes["n2"].dial(t), c.nodes["n2"].dial(t)
	streaming.send(post("acme", "x"))
	plain.send(post("globex", "x"))
	<-half
	<-half
	var bodies []io.Reader
	for _, client := range []*client{streaming, plain} {
		res, err := http.ReadResponse(client.r, nil)
		if err != nil || res.StatusCode != 200 {
			t.Fatal(res, err)
		}
		bodies = append(bodies, res.Body)
	}
	network.disconnect("n1")
	if body, err := io.ReadAll(bodies[0]); err != nil || !strings.Contains(string(body), "upstream_outcome_unknown") {
		t.Errorf("the broken stream ended with %q %v", body, err)
	}
	if body, err := io.ReadAll(bodies[1]); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the broken response ended with %q %v", body, err)
	}
}

// The network reports no failure, but another node has started a new worker for the tenant. That worker
// receives the request marked as resent.
func TestConnectionToOldWorkerIsClosedWhenTenantGetsNewWorker(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testStreamToReplacedWorker)
}

func testStreamToReplacedWorker(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	entered := make(chan struct{}, 1)
	c.nodes["n1"].workers.setHandler("acme", func(_ http.ResponseWriter, r *http.Request) {
		entered <- struct{}{}
		<-r.Context().Done()
	})
	client := c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	<-entered
	c.assign("acme", "n3")
	c.nodes["n3"].roundTrip(t, post("acme", "y"), 200, "n3 ") // This request starts a new worker for the tenant on n3.
	client.expect(200, "n3 ")
	if n := c.nodes["n2"].counterValue(t, c.nodes["n2"].router.metrics.staleStreamsClosed); n != 1 {
		t.Errorf("%d streams fenced", n)
	}
}

// noopCloseConn simulates a connection whose reader wakes up before Close takes effect.
type noopCloseConn struct{ net.Conn }

func (noopCloseConn) Close() error { return nil }

func TestReadOnClosedStreamIsNotATimeout(t *testing.T) {
	conn, peer := net.Pipe()
	defer peer.Close()
	s := &stream{Conn: noopCloseConn{conn}, router: &Router{}}
	s.Close()
	if _, err := s.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}

// The node that runs the tenant's worker has not applied a new API key yet, but the node that received the
// request has. The request waits until both know the key.
func TestRequestWithNewAPIKeyWaitsUntilTenantNodeKnowsTheKey(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), nil)
	owner := c.nodes["n1"]
	owner.lagging.Store(true)
	fresh := "bh_fresh_0123456789abcdefghijklmnopqrstuvwx"
	c.createKey("acme", fresh)
	client := c.nodes["n2"].dial(t)
	client.send(postWith(fresh, "x"))
	testbed.Eventually(t, "the owner to be idle", func() bool {
		return owner.router.metrics.inboundStreams.Load() == 0 && owner.workers.openHandles.Load() == 0
	})
	if owner.counterValue(t, owner.router.metrics.inboundRequests) != 0 {
		t.Fatal("served by an owner that does not have the key")
	}
	owner.lagging.Store(false)
	owner.syncTable()
	client.expect(200, "n1 ")
}

func TestRequestTimesOutIfTenantNodeNeverAppliesLatestConfig(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), func(cfg *Config) { cfg.MoveTimeout = 60 * time.Millisecond })
	c.nodes["n1"].lagging.Store(true)
	c.createKey("acme", "bh_fresh_0123456789abcdefghijklmnopqrstuvwx")
	c.nodes["n2"].roundTrip(t, postWith("bh_fresh_0123456789abcdefghijklmnopqrstuvwx", "x"), 503, "tenant_unavailable")
}

// A node without a lease (the time-limited right to serve tenants) runs no requests itself. It still relays
// requests with known keys to other nodes, and responds to unknown keys with 503 instead of 401.
func TestNodeWithExpiredLeaseSendsNoRequestsToItsOwnWorkers(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), nil)
	c.nodes["n1"].roundTrip(t, post("acme", "x"), 200, "n1 ")
	c.nodes["n1"].hasLease.Store(false)
	here, there := c.nodes["n1"].dial(t), c.nodes["n2"].dial(t)
	here.send(post("acme", "x"))
	there.send(post("acme", "x"))
	c.nodes["n1"].waitForQueuedRequests(t, 1)
	c.nodes["n2"].waitForQueuedRequests(t, 1)
	c.assign("acme", "n3")
	here.expect(200, "n3 ")
	there.expect(200, "n3 ")
	c.nodes["n1"].roundTrip(t, postWith("bh_unknown_0123456789abcdefghijklmnopqrstuv", "x"), 503, "cluster_unavailable")
}

// The node that receives the request does not know yet that the tenant has moved. The tenant's old node
// rejects the request, and the receiving node finds the new one once it has caught up.
func TestRequestSucceedsThroughNodeWithOutdatedTenantLocation(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), nil)
	ingress := c.nodes["n2"]
	ingress.lagging.Store(true)
	c.assign("acme", "n3")
	client := ingress.dial(t)
	client.send(post("acme", "x"))
	ingress.waitForQueuedRequests(t, 1)
	ingress.lagging.Store(false)
	ingress.syncTable()
	client.expect(200, "n3 ")
}

func TestEachRequestIsServedOnceWhileTenantKeepsChangingNodes(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testRepeatedTenantMoves)
}

func testRepeatedTenantMoves(t *testing.T, network testNetwork) {
	c := newCluster(t, network, func(cfg *Config) { cfg.FenceGrace = time.Minute })
	var seen sync.Map
	for id, n := range c.nodes {
		n.workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
			if _, twice := seen.LoadOrStore(r.Header.Get("Idempotency-Key"), id); twice {
				t.Errorf("request %s came twice", r.Header.Get("Idempotency-Key"))
			}
			n.workers.echo(w, r)
		})
	}
	var clients sync.WaitGroup
	stop := make(chan struct{})
	var completed atomic.Int64
	for i, id := range []string{"n1", "n2", "n3", "n1", "n2", "n3"} {
		client := c.nodes[id].dial(t)
		clients.Go(func() {
			for k := 0; ; k++ {
				select {
				case <-stop:
					return
				default:
				}
				request := strings.Replace(post("acme", "x"), "Host:", fmt.Sprintf("Idempotency-Key: %d-%d\r\nHost:", i, k), 1)
				client.Write([]byte(request))
				res, err := http.ReadResponse(client.r, nil)
				if err != nil || res.StatusCode != 200 {
					t.Errorf("request %d through %s: %v %v", k, id, res, err)
					return
				}
				if _, err := io.Copy(io.Discard, res.Body); err != nil {
					t.Errorf("request %d through %s: %v", k, id, err)
					return
				}
				completed.Add(1)
			}
		})
	}
	at := []string{"n1", "n2", "n3"}
	for i := range 12 {
		before := completed.Load()
		testbed.Eventually(t, "requests to complete", func() bool { return completed.Load() > before+5 })
		c.assign("acme", "")
		c.assign("acme", at[(i+1)%3])
	}
	close(stop)
	clients.Wait()
}
