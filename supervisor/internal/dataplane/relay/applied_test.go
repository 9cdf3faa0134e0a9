package relay

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// startWaitApplied calls WaitApplied on n1 in the background and returns a channel for its result.
func (c *cluster) startWaitApplied(ctx context.Context) <-chan error {
	done := make(chan error, 1)
	index := c.nodes["n1"].table.Index()
	go func() { done <- c.nodes["n1"].router.WaitApplied(ctx, index) }()
	return done
}

// expectPending fails the test if done receives a result within the time that WaitApplied needs for two retries.
func expectPending(t *testing.T, done <-chan error) {
	t.Helper()
	select {
	case err := <-done:
		t.Fatalf("WaitApplied returned too early: %v", err)
	case <-time.After(2 * waitAppliedRetryDelay):
	}
}

func TestConfigChangeIsConfirmedOnlyAfterLaggingNodeAppliesIt(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testWaitAppliedWaitsForLaggingNode)
}

func testWaitAppliedWaitsForLaggingNode(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	for _, id := range []string{"n1", "n2", "n3"} {
		c.nodes[id].roundTrip(t, post("acme", "x"), 200, "n1 ")
	}
	late := c.nodes["n3"]
	late.lagging.Store(true)
	key := c.st.View().Keys("acme")[0].ID
	c.apply(&command.RevokeKey{ID: key})
	done := c.startWaitApplied(t.Context())
	expectPending(t, done)
	late.lagging.Store(false)
	late.syncTable()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.nodes[id].roundTrip(t, post("acme", "x"), 401, "invalid_api_key")
	}
}

// WaitApplied returns only once the workers have applied the change, both on this node and on others.
func TestConfigChangeIsConfirmedOnlyAfterWorkersApplyIt(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), nil)
	for _, id := range []string{"n1", "n2"} {
		applied := make(chan struct{})
		w := c.nodes[id].workers
		w.mu.Lock()
		w.configApplied = map[bulkhead.TenantID]chan struct{}{"globex": applied}
		w.mu.Unlock()
		done := c.startWaitApplied(t.Context())
		if err := c.nodes["n1"].router.WaitAppliedFor(t.Context(), c.nodes["n1"].table.Index(), "acme"); err != nil {
			t.Errorf("waiting for another tenant's worker: %v", err)
		}
		expectPending(t, done)
		close(applied)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

// Waiting for a configuration change to take effect on an unreachable node ends when the node's lease (its
// time-limited right to serve tenants) expires, or when the node returns and confirms the change.
func TestConfigChangeWaitsUntilLeaseOfUnreachableNodeExpires(t *testing.T) {
	network := newPlainNetwork(t)
	c := newCluster(t, network, nil)
	network.disconnect("n3")
	done := c.startWaitApplied(t.Context())
	expectPending(t, done)
	close(c.nodes["n3"].leaseExpired)
	if err := <-done; err != nil {
		t.Fatal(err)
	}

	network.endpoints["n2"].HandleCall(MethodApplied, func(ctx context.Context, _ string, _ json.RawMessage) (any, error) {
		<-ctx.Done() // The node is frozen: its connections stay open, but it never responds.
		return nil, ctx.Err()
	})
	close(c.nodes["n2"].leaseExpired)
	if err := <-c.startWaitApplied(t.Context()); err != nil {
		t.Fatal(err)
	}
	network.endpoints["n2"].HandleCall(MethodApplied, c.nodes["n2"].router.ServeApplied)
	c.nodes["n2"].leaseExpired = make(chan struct{})

	network.disconnect("n2")
	done = c.startWaitApplied(t.Context())
	expectPending(t, done)
	network.reconnect("n2")
	if err := <-done; err != nil {
		t.Fatal(err)
	}

	network.disconnect("n2")
	ctx, cancel := context.WithCancel(t.Context())
	done = c.startWaitApplied(ctx)
	expectPending(t, done)
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "n2") {
		t.Errorf("canceled while a node's state is unknown: %v", err)
	}
}

func TestAdminQueryReachesWorkerFromAnyNode(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testQueryReachesWorker)
}

func testQueryReachesWorker(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	for _, id := range []string{"n1", "n2", "n3"} {
		client, release, err := c.nodes[id].router.Query(t.Context(), "acme")
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // Each query uses a new connection.
			res, err := client.Get("http://worker/logs?tenant=acme")
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(res.Body)
			res.Body.Close()
			if err != nil || res.StatusCode != http.StatusOK || string(body) != "log of acme at n1" {
				t.Errorf("through %s: %d %q %v", id, res.StatusCode, body, err)
			}
		}
		release()
	}
	unused, release, err := c.nodes["n2"].router.Query(t.Context(), "acme")
	if err != nil || unused == nil {
		t.Fatal(err)
	}
	release()
	if _, _, err := c.nodes["n2"].router.Query(t.Context(), "nobody"); bulkhead.AsError(err).Code != "tenant_not_found" {
		t.Errorf("unknown tenant: %v", err)
	}
}
