package e2e_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// twoTenants is a node with the tenants "red" and "blue", each with its own upstream. Tests disturb
// red, while blue has a stream open that stays blocked until checkBlueUnaffected.
type twoTenants struct {
	*node
	red, blue                 testbed.APIKey
	redUpstream, blueUpstream *testbed.Upstream
	blueStream                *stream // blue's open stream
}

func setUpTwoTenants(t *testing.T, n *node) *twoTenants {
	t.Helper()
	pair := &twoTenants{node: n, redUpstream: startUpstream(t), blueUpstream: startUpstream(t)}
	pair.red, pair.blue = n.createTenant("red", "{}", pair.redUpstream), n.createTenant("blue", "{}", pair.blueUpstream)
	pair.blueStream = n.openStream(pair.blue.Key, chatBody("[[up gate=slow chunks=20]]", `"stream":true`))
	if _, ok := pair.blueStream.nextEvent(); !ok {
		t.Fatal("no first event")
	}
	return pair
}

// checkBlueUnaffected requires that blue's requests are served, that its stream completes, and that
// its worker is still the process pid.
func (pair *twoTenants) checkBlueUnaffected(pid int) {
	pair.t.Helper()
	pair.chat(200, pair.blue.Key, chatBody("meanwhile"))
	pair.blueUpstream.Gate("slow").Release()
	pair.blueStream.requireComplete()
	if now := pair.requireSingleProcess(testbed.WorkerTitle + "blue"); now != pid {
		pair.t.Errorf("blue's worker is process %d, was %d", now, pid)
	}
}

// Killing a worker interrupts only its own tenant's requests, which are still billed. The next
// request starts a new worker.
func TestKilledWorkerAffectsOnlyItsTenant(t *testing.T) {
	t.Parallel()
	pair := setUpTwoTenants(t, startDevNode(t))
	pid := pair.requireSingleProcess(testbed.WorkerTitle + "blue")

	s := pair.openStream(pair.red.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	s.nextEvent()
	killProcess(t, pair.requireSingleProcess(testbed.WorkerTitle+"red"))
	for _, data := range s.readRemaining() {
		if data == "[DONE]" {
			t.Error("a broken stream contains [DONE]")
		}
	}
	pair.chat(200, pair.red.Key, chatBody("again"))
	pair.checkBlueUnaffected(pid)

	row := pair.waitForUsage("red", 2)
	if row.Served != 1 || row.Failed != 1 || row.Unknown != 1 {
		t.Errorf("usage is %+v", row)
	}
	if record := pair.waitForLogRecord("red", s.requestID()); record.Outcome != "failed" {
		t.Errorf("log record is %+v", record)
	}
	if row := pair.waitForUsage("blue", 2); row.Served != 2 {
		t.Errorf("usage is %+v", row)
	}
}

// Killing a plugin fails the request that it was handling. The worker starts a new plugin process
// for the next request.
func TestKilledPluginIsRestartedByItsWorker(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	n.mustRun("", "plugin", "add", "openai", programPath("bulkhead-provider-openai"))
	pair := setUpTwoTenants(t, n)
	pid := pair.requireSingleProcess(testbed.WorkerTitle + "blue")
	pair.addProvider("red", "up", pair.redUpstream, ", plugin: true")
	pair.chat(200, pair.red.Key, chatBody("first"))
	red := pair.requireSingleProcess(testbed.WorkerTitle + "red")

	s := pair.openStream(pair.red.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	s.nextEvent()
	killProcess(t, pair.requireSingleProcess("bulkhead-provider-openai tenant=red"))
	pair.redUpstream.Gate("slow").Release()
	for _, data := range s.readRemaining() {
		if data == "[DONE]" {
			t.Error("a broken stream contains [DONE]")
		}
	}
	eventually(t, "red is served again", func() error { return pair.tryChat(pair.red) })
	if now := pair.requireSingleProcess(testbed.WorkerTitle + "red"); now != red {
		t.Errorf("red's worker is process %d, was %d: a plugin's death must not end it", now, red)
	}
	pair.checkBlueUnaffected(pid)
	if row := pair.waitForUsage("blue", 2); row.Served != 2 {
		t.Errorf("usage is %+v", row)
	}
}

// A tenant whose journal (its write-ahead log of requests) has reached its disk quota gets 503, because its
// requests cannot be recorded. Another tenant has its own quota and is unaffected.
func TestTenantAtItsDiskQuotaGets503WhileOthersAreServed(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, `journal: {segment: 64KiB, quota: 1MiB, min_free: 0}`)
	pair := setUpTwoTenants(t, n)
	pid := pair.requireSingleProcess(testbed.WorkerTitle + "blue")

	// While this request runs, the journal cannot delete its record or any later one to free space.
	running := pair.openStream(pair.red.Key, chatBody("[[up gate=slow]]", `"stream":true`, `"max_tokens":100`))
	running.nextEvent()
	// Rejected requests fill the journal without calling the upstream.
	var full testbed.Response
	for i := range 20_000 {
		full = pair.post(pair.red.Key, "chat/completions", fmt.Sprintf(`{"model":"nowhere-%d"}`, i%3))
		if full.Status != 404 {
			break
		}
	}
	if full.Status != 503 || full.ErrorCode() != "log_unavailable" {
		t.Fatalf("the quota was not reached: %s", full)
	}
	before := len(pair.redUpstream.Calls())
	if resp := pair.chat(503, pair.red.Key, chatBody("x")); resp.ErrorCode() != "log_unavailable" || resp.Header.Get("Retry-After") == "" {
		t.Errorf("got %s %v", resp, resp.Header)
	}
	if len(pair.redUpstream.Calls()) != before {
		t.Error("a request that cannot be recorded went upstream")
	}
	pair.checkBlueUnaffected(pid)

	pair.redUpstream.Gate("slow").Release()
	running.requireComplete()
	for range 50 { // These requests need more journal space than the finished stream has freed.
		eventually(t, "the journal frees space", func() error { return pair.tryChat(pair.red) })
	}
}

// After SIGTERM, the node rejects new connections, lets a running stream finish, and exits with
// status 0. The stream's usage is there after the next start.
func TestShutdownLetsRunningStreamsFinish(t *testing.T) {
	longParallelTest(t)
	pair := setUpTwoTenants(t, startDevNode(t))
	pair.trackProcesses(pair.Process.Pid)
	done := make(chan struct{})
	go func() {
		defer close(done)
		pair.stop()
	}()
	testbed.Eventually(t, "the node to reject new requests", func() bool {
		_, err := pair.Send(context.Background(), pair.red.Key, "chat/completions", chatBody("late"))
		return err != nil
	})
	if !pair.Running() {
		t.Fatal("the node exited during a running stream")
	}
	pair.blueUpstream.Gate("slow").Release()
	pair.blueStream.requireComplete()
	<-done
	if code := pair.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit status %d", code)
	}
	pair.checkNoLeakedResources()
	pair.start()
	if row := pair.waitForUsage("blue", 1); row.Served != 1 {
		t.Errorf("usage is %+v", row)
	}
}
