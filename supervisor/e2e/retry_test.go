package e2e_test

import (
	"context"
	"errors"
	"testing"
)

// TestRetryAfterNodeDied: between the answers and the clients' retries the node that gave
// them dies. Another one gives the same answers, and the provider is not asked again, nor
// for a request that was running: nobody knows what that one cost.
func TestRetryAfterNodeDied(t *testing.T) {
	long(t)
	f, up := startFleet(t, 3, ""), startUpstream(t)
	k := f.nodes[0].tenant("bank", "{}", up)
	requests := map[string]string{
		"plain": chat("[[up in=3 out=5]]"), "streamed": chat("[[up chunks=9]]", `"stream":true`), "running": chat("[[up gate=kill]]"),
	}
	first := map[string]answer{}
	for _, name := range []string{"plain", "streamed"} {
		first[name] = f.nodes[0].chat(200, k.Key, requests[name], "Idempotency-Key", name)
	}
	victim := f.owner("bank")
	next := f.others(victim)[0]
	go func() {
		_, _ = next.try(context.Background(), k.Key, "chat/completions", requests["running"], "Idempotency-Key", "running")
	}()
	<-up.gate("kill").entered
	victim.kill()
	for name, body := range requests {
		var again answer
		eventually(t, "the tenant is served by another node", func() (err error) {
			if again, err = next.try(t.Context(), k.Key, "chat/completions", body, "Idempotency-Key", name); err == nil && again.status >= 500 {
				err = errors.New(again.String())
			}
			return err
		})
		switch {
		case name == "running":
			if again.status != 409 || again.code() != "idempotency_key_consumed" {
				t.Errorf("a request that was running: %s", again)
			}
		case again.status != 200 || again.body != first[name].body || again.header.Get("Idempotent-Replayed") != "true":
			t.Errorf("%s: %s\nwant %s", name, again, first[name])
		}
	}
	if calls := up.record(); len(calls) != len(requests) {
		t.Errorf("%d calls of the provider, want %d", len(calls), len(requests))
	}
}
