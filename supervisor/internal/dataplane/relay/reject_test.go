package relay

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Errors from the node that runs the tenant's worker reach the client. Unexpected kinds become 503, and
// transient errors are retried.
func TestErrorsFromRemoteTenantNodeReachClient(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), func(cfg *Config) { cfg.MoveTimeout = time.Second })
	owner := c.nodes["n1"].workers
	for _, row := range []struct {
		err    error
		status int
		code   string
	}{
		{&bulkhead.Error{Kind: bulkhead.Unavailable, Code: "low_disk", Message: "No space."}, 503, "low_disk"},
		{bulkhead.NewError(bulkhead.CodeTenantSuspended, "No."), 403, "tenant_suspended"},
		{&bulkhead.Error{Kind: bulkhead.Unauthenticated, Code: "bad_key", Message: "No."}, 503, "tenant_unavailable"},
		{&bulkhead.Error{Kind: bulkhead.NotFound, Code: "nothing", Message: "No."}, 503, "tenant_unavailable"},
		{errors.New("spawn /secret/path"), 503, "worker_unavailable"},
		{
			&bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerRestarting, Message: "m", RetryAfter: time.Hour},
			503, "tenant_unavailable",
		},
	} {
		owner.mu.Lock()
		owner.acquireErr = row.err
		owner.mu.Unlock()
		c.nodes["n2"].roundTrip(t, post("acme", "x"), row.status, row.code)
	}
	for _, passes := range []error{
		bulkhead.NewError(bulkhead.CodeShuttingDown, "m"),
		&bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerRestarting, Message: "m", RetryAfter: time.Millisecond},
	} {
		owner.mu.Lock()
		owner.acquireErr = passes
		owner.mu.Unlock()
		for _, id := range []string{"n1", "n2"} {
			client := c.nodes[id].dial(t)
			client.send(post("acme", "x"))
			c.nodes[id].waitForQueuedRequests(t, 1)
			owner.mu.Lock()
			owner.acquireErr = nil
			owner.mu.Unlock()
			client.expect(200, "n1 ")
			owner.mu.Lock()
			owner.acquireErr = passes
			owner.mu.Unlock()
		}
	}
	c.apply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	c.nodes["n2"].roundTrip(t, post("acme", "x"), 403, "tenant_suspended")
}

func TestTenantInFlightLimitCountsRequestsEnteringThroughAllNodes(t *testing.T) {
	const most = 3
	var left atomic.Int64
	left.Store(most)
	full := &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeTooManyRequestsInFlight, Message: "m", RetryAfter: time.Second}
	c := newCluster(t, newPlainNetwork(t), func(cfg *Config) {
		cfg.AdmitRemote = func(bulkhead.TenantID) (func(), error) {
			if left.Add(-1) < 0 {
				left.Add(1)
				return nil, full
			}
			return func() { left.Add(1) }, nil
		}
	})
	entered, release := make(chan struct{}, most), make(chan struct{})
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		entered <- struct{}{}
		<-release
	})
	var clients []*client
	for i := range most {
		client := c.nodes[[]string{"n2", "n3"}[i%2]].dial(t)
		client.send(post("acme", "x"))
		<-entered
		clients = append(clients, client)
	}
	for _, id := range []string{"n2", "n3"} {
		c.nodes[id].roundTrip(t, post("acme", "x"), 429, "too_many_requests_in_flight")
	}
	close(release)
	for _, client := range clients {
		client.expect(200, "")
	}
	testbed.Eventually(t, "all requests to be released", func() bool { return left.Load() == most })
}

func TestLocalAndRelayedRequestsShareInFlightLimit(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), nil)
	var leaves []func()
	for {
		leave, err := c.nodes["n1"].gateway.AdmitRemote("acme")
		if err != nil {
			break
		}
		leaves = append(leaves, leave)
	}
	c.nodes["n1"].roundTrip(t, post("acme", "x"), 429, "too_many_requests_in_flight")
	c.nodes["n2"].roundTrip(t, post("acme", "x"), 429, "too_many_requests_in_flight")
	c.nodes["n2"].roundTrip(t, post("globex", "x"), 200, "n1 ")
	for _, leave := range leaves {
		leave()
	}
	c.nodes["n2"].roundTrip(t, post("acme", "x"), 200, "n1 ")
}
