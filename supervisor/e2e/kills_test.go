package e2e_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// kills is how often TestKillsCostNobodyWhoWaited kills a worker. To kill 200:
//
//	go test ./supervisor/e2e -run KillsCost -count 20
const kills = 10

// apart is between two kills. One that ends each worker at once is taken for a crash loop.
const apart = 150 * time.Millisecond

// TestKillsCostNobodyWhoWaited kills a tenant's worker while requests arrive. Whoever had
// not reached the provider is served all the same, and no request reaches it twice.
func TestKillsCostNobodyWhoWaited(t *testing.T) {
	t.Parallel()
	n, up := startDev(t), startUpstream(t)
	k := n.createTenant("bank", "{}", up)
	n.chat(200, k.Key, chatBody("first"))
	large := strings.Repeat("a long prompt ", 10_000)
	var wg sync.WaitGroup
	var mu sync.Mutex
	status := map[string]testbed.Response{}
	send := func(name, text string) {
		wg.Go(func() {
			a := n.post(k.Key, "chat/completions", chatBody("<"+name+">"+text))
			mu.Lock()
			defer mu.Unlock()
			status["<"+name+">"] = a
		})
	}
	for i := range kills {
		pid := n.onlyProcess("bulkhead-worker tenant=bank")
		send(fmt.Sprint(i, " before"), "")
		time.Sleep(time.Duration(i) * 100 * time.Microsecond) // the kill meets each step of the request
		killProcess(t, pid)
		send(fmt.Sprint(i, " after"), "")
		send(fmt.Sprint(i, " after, large"), large)
		wg.Wait()
		time.Sleep(apart)
	}
	sent := map[string]int{}
	for _, c := range up.Calls() {
		from := bytes.IndexByte(c.Body, '<')
		if to := bytes.IndexByte(c.Body, '>'); from >= 0 && to > from {
			sent[string(c.Body[from:to+1])]++
		}
	}
	unknown := 0
	for name, a := range status {
		switch {
		case sent[name] > 1:
			t.Errorf("request %s reached the provider %d times", name, sent[name])
		case a.Status == 502 && a.ErrorCode() == "upstream_outcome_unknown" && strings.Contains(name, "before"):
			unknown++ // it had an intent
		case a.Status != 200 || sent[name] != 1:
			t.Errorf("request %s reached the provider %d times: %s", name, sent[name], a)
		}
	}
	t.Logf("%d requests of %d were cut off while they ran", unknown, len(status))
}
