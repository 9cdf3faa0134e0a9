package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Compromised workers that try to exhaust disk space, inodes or the node's log are stopped at their
// quotas, while another tenant is served without errors.
func TestCompromisedWorkersCannotExceedTheirDiskAndLogQuotas(t *testing.T) {
	longParallelTest(t)
	n := newNode(t)
	n.Program = filepath.Join(n.Dir, "bin", "bulkhead")
	requireNoError(t, os.Chmod(n.Dir, 0o755)) // Workers run under their own user IDs.
	requireNoError(t, os.Mkdir(filepath.Dir(n.Program), 0o755))
	own, err := os.ReadFile(programPath("bulkhead"))
	requireNoError(t, err)
	requireNoError(t, os.WriteFile(n.Program, own, 0o755))
	worker := filepath.Join(n.Dir, "bin", "bulkhead-worker")
	requireNoError(t, testbed.Build(filepath.Join("..", ".."), worker, "./worker/internal/daemon/testdata/hostile"))
	n.configure("journal: {quota: 128MiB}") // The well-behaved tenant writes megabytes per second.
	n.start()
	upstream := startUpstream(t)
	unaffected := n.createTenant("calm", "{}", upstream)
	served := startTraffic([]*node{n}, 1, unaffected.Key, chatBody("x"))
	for name, message := range map[string]string{"disk": "more of the disk than journal.quota allows", "inodes": "more of the disk than journal.quota allows", "lines": "dropped_before"} {
		key := n.createTenant(name, "{}", upstream)
		n.chat(200, key.Key, chatBody("x"))
		eventually(t, name+" reaches its quota", func() error {
			log, err := os.ReadFile(n.LogPath)
			for line := range strings.Lines(string(log)) {
				if strings.Contains(line, `"tenant":"`+name+`"`) && strings.Contains(line, message) {
					return nil
				}
			}
			return unexpectedResult(fmt.Sprintf("%d bytes of log", len(log)), err)
		})
	}
	served.stop()
	if bad := served.failures(); len(bad) > 0 {
		t.Errorf("calm: %d of %d requests failed: %s", len(bad), len(bad)+len(served.servedRequestIDs), bad[0])
	}
}
