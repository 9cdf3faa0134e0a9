package e2e_test

import (
	"context"
	"errors"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// TestRetryAfterNodeDied: between the answers and the clients' retries the node that gave
// them dies. Another one gives the same answers, and the provider is not asked again, nor
// for a request that was running: nobody knows what that one cost.
func TestRetryAfterNodeDied(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	requests := map[string]string{
		"plain": chatBody("[[up in=3 out=5]]"), "streamed": chatBody("[[up chunks=9]]", `"stream":true`), "running": chatBody("[[up gate=kill]]"),
	}
	first := map[string]testbed.Response{}
	for _, name := range []string{"plain", "streamed"} {
		first[name] = f.nodes[0].chat(200, k.Key, requests[name], "Idempotency-Key", name)
	}
	victim := f.workerNode("bank")
	next := f.others(victim)[0]
	go func() {
		_, _ = next.Send(context.Background(), k.Key, "chat/completions", requests["running"], "Idempotency-Key", "running")
	}()
	<-up.Gate("kill").Entered
	victim.kill()
	for name, body := range requests {
		var again testbed.Response
		eventually(t, "the tenant is served by another node", func() (err error) {
			if again, err = next.Send(t.Context(), k.Key, "chat/completions", body, "Idempotency-Key", name); err == nil && again.Status >= 500 {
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
	if calls := up.Calls(); len(calls) != len(requests) {
		t.Errorf("%d calls of the provider, want %d", len(calls), len(requests))
	}
}
