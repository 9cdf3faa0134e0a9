package e2e_test

import (
	"context"
	"errors"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Clients retry with their idempotency keys after the tenant's node has died. Another node replays
// the stored responses. A request that was in flight is not repeated, because its cost is unknown.
func TestRetryWithIdempotencyKeyGetsStoredResponseAfterNodeFailover(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	requests := map[string]string{
		"plain":    chatBody("[[up in=3 out=5]]"),
		"streamed": chatBody("[[up chunks=9]]", `"stream":true`),
		"running":  chatBody("[[up gate=kill]]"),
	}
	first := map[string]testbed.Response{}
	for _, name := range []string{"plain", "streamed"} {
		first[name] = c.nodes[0].chat(200, key.Key, requests[name], "Idempotency-Key", name)
	}
	victim := c.workerNode("bank")
	next := c.otherNodes(victim)[0]
	go func() {
		_, _ = next.Send(context.Background(), key.Key, "chat/completions", requests["running"], "Idempotency-Key", "running")
	}()
	<-upstream.Gate("kill").Entered
	victim.kill()
	for name, body := range requests {
		var again testbed.Response
		eventually(t, "the tenant is served by another node", func() (err error) {
			again, err = next.Send(t.Context(), key.Key, "chat/completions", body, "Idempotency-Key", name)
			if err == nil && again.Status >= 500 {
				err = errors.New(again.String())
			}
			return err
		})
		switch {
		case name == "running":
			if again.Status != 409 || again.ErrorCode() != "idempotency_key_consumed" {
				t.Errorf("a request that was running: %s", again)
			}
		case again.Status != 200 || again.Body != first[name].Body || again.Header.Get("Idempotent-Replayed") != "true":
			t.Errorf("%s: %s\nwant %s", name, again, first[name])
		}
	}
	if calls := upstream.Calls(); len(calls) != len(requests) {
		t.Errorf("%d calls of the provider, want %d", len(calls), len(requests))
	}
}
