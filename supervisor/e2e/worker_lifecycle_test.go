package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

func TestStoppingIdleWorkerPreservesLimitCountersAndRequestLog(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "worker: {idle_timeout: 200ms}")
	upstream := startUpstream(t)
	n.createTenant("bank", "{daily: {requests: 3}}", upstream)
	n.apply("kind: Tenant\nmetadata: {name: bank}\nspec: {owner: owner@bank.example, cost_center: CC-1, limits: {daily: {requests: 3}}}\n")
	key := n.createKey("bank", "prod")
	for i := range 3 {
		n.chat(200, key.Key, chatBody("x"))
		testbed.Eventually(t, fmt.Sprint("the worker to hibernate after request ", i+1), func() bool { return !n.RunsWorker("bank") })
	}
	if resp := n.chat(429, key.Key, chatBody("x")); resp.ErrorCode() != "daily_requests_exceeded" {
		t.Errorf("the limit's counter was lost during hibernation: %s", resp)
	}
	if row := n.waitForUsage("bank", 4); row.Served != 3 || row.RefusedLimit != 1 {
		t.Errorf("usage is %+v", row)
	}
	if lines := n.requestLog("bank"); len(lines) != 4 {
		t.Errorf("%d records in the log", len(lines))
	}
}

// Killing the supervisor also ends the helper process that starts workers, the workers and the plugins. The next
// start removes their cgroups, bills the interrupted request, and still has every request whose response a client
// received.
func TestKillingSupervisorEndsAllItsProcesses(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	n.mustRun("", "plugin", "add", "openai", programPath("bulkhead-provider-openai"))
	key := n.createTenant("bank", "{}", nil)
	n.addProvider("bank", "up", upstream, ", plugin: true")
	n.chat(200, key.Key, chatBody("acknowledged"))
	s := n.openStream(key.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	s.nextEvent()
	n.requireSingleProcess("bulkhead-provider-openai tenant=bank")
	before := cgroupsOf(testbed.ProcessTree(n.Process.Pid)[1:])

	n.kill()
	n.checkNoLeakedResources()
	n.start()
	// The worker may notice the broken client connection before it dies. The request then counts as
	// canceled and is charged by estimate.
	if row := n.waitForUsage("bank", 2); row.Served != 1 || row.Failed+row.Cancelled != 1 || row.Failed != row.Unknown {
		t.Errorf("usage is %+v", row)
	}
	n.chat(200, key.Key, chatBody("again"))
	n.stop()
	eventually(t, "the cgroups are gone", func() error {
		for dir := range before {
			if _, err := os.Stat(dir); err == nil {
				return errors.New(dir)
			}
		}
		return nil
	})
}

// cgroupsOf returns the directories of the Bulkhead cgroups that contain the processes.
func cgroupsOf(family []testbed.ProcessInfo) map[string]bool {
	out := map[string]bool{}
	for _, p := range family {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.PID))
		for line := range strings.Lines(string(b)) {
			f := strings.SplitN(strings.TrimSpace(line), ":", 3)
			if len(f) == 3 && strings.Contains(f[2], "/bulkhead/") {
				for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified", filepath.Join("/sys/fs/cgroup", f[1])} {
					if dir := filepath.Join(root, f[2]); pathExists(dir) {
						out[dir] = true
					}
				}
			}
		}
	}
	return out
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
