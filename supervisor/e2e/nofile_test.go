package e2e_test

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

func TestWorkerGetsConfiguredOpenFileLimit(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "worker: {nofile: 777}")
	key := n.createTenant("acme", "{}", startUpstream(t))
	n.chat(200, key.Key, chatBody("x"))

	limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", n.requireSingleProcess(testbed.WorkerTitle+"acme")))
	if err != nil {
		t.Skipf("cannot read the worker's limits: %v", err)
	}
	if !regexp.MustCompile(`Max open files +777 +777 `).Match(limits) {
		t.Errorf("worker.nofile is 777, but the worker has these limits:\n%s", limits)
	}
}
