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

// pauseBetweenWorkerKills keeps the supervisor from treating the kills as a crash loop.
const pauseBetweenWorkerKills = 150 * time.Millisecond

// A tenant's worker is killed while requests arrive. Requests that had not reached the provider are
// served anyway, and none reaches it twice. Use -count for more kills.
func TestQueuedRequestsSurviveWorkerKills(t *testing.T) {
	longParallelTest(t)
	kills := 10
	if testing.Short() {
		kills = 3
	}
	n, upstream := startDevNode(t), startUpstream(t)
	key := n.createTenant("bank", "{}", upstream)
	n.chat(200, key.Key, chatBody("first"))
	large := strings.Repeat("a long prompt ", 10_000)
	var wg sync.WaitGroup
	var mu sync.Mutex
	status := map[string]testbed.Response{}
	send := func(name, text string) {
		wg.Go(func() {
			resp := n.post(key.Key, "chat/completions", chatBody("<"+name+">"+text))
			mu.Lock()
			defer mu.Unlock()
			status["<"+name+">"] = resp
		})
	}
	for i := range kills {
		pid := n.requireSingleProcess(testbed.WorkerTitle + "bank")
		send(fmt.Sprint(i, " before"), "")
		// Each round kills the worker a little later in the request.
		time.Sleep(time.Duration(i) * 100 * time.Microsecond)
		killProcess(t, pid)
		send(fmt.Sprint(i, " after"), "")
		send(fmt.Sprint(i, " after, large"), large)
		wg.Wait()
		time.Sleep(pauseBetweenWorkerKills)
	}
	sent := map[string]int{}
	for _, c := range upstream.Calls() {
		from := bytes.IndexByte(c.Body, '<')
		if to := bytes.IndexByte(c.Body, '>'); from >= 0 && to > from {
			sent[string(c.Body[from:to+1])]++
		}
	}
	unknown := 0
	for name, resp := range status {
		switch {
		case sent[name] > 1:
			t.Errorf("request %s reached the provider %d times", name, sent[name])
		case resp.Status == 502 && resp.ErrorCode() == "upstream_outcome_unknown" && strings.Contains(name, "before"):
			unknown++ // The worker had already recorded that it was about to call the provider.
		case resp.Status != 200 || sent[name] != 1:
			t.Errorf("request %s reached the provider %d times: %s", name, sent[name], resp)
		}
	}
	t.Logf("%d of %d requests were interrupted", unknown, len(status))
}
