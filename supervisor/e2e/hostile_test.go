package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// TestHostileWorkers: workers in foreign hands take no more of the node than theirs, whatever they make
// of their bounds, and a calm tenant beside them is served all the time.
func TestHostileWorkers(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.Program = filepath.Join(n.Dir, "bin", "bulkhead")
	requireNoError(t, os.Chmod(n.Dir, 0o755)) // workers have uids of their own
	requireNoError(t, os.Mkdir(filepath.Dir(n.Program), 0o755))
	own, err := os.ReadFile(program("bulkhead"))
	requireNoError(t, err)
	requireNoError(t, os.WriteFile(n.Program, own, 0o755))
	requireNoError(t, testbed.Build(filepath.Join("..", ".."), filepath.Join(n.Dir, "bin", "bulkhead-worker"), "./worker/internal/daemon/testdata/hostile"))
	n.configure("journal: {quota: 128MiB}") // the calm tenant writes megabytes a second
	n.start()
	up := startUpstream(t)
	calm := n.createTenant("calm", "{}", up)
	served := startTraffic([]*node{n}, 1, calm.Key, chatBody("x"))
	for name, says := range map[string]string{"disk": "more of the disk than journal.quota allows", "inodes": "more of the disk than journal.quota allows", "lines": "dropped_before"} {
		k := n.createTenant(name, "{}", up)
		n.chat(200, k.Key, chatBody("x"))
		eventually(t, name+" meets its bound", func() error {
			log, err := os.ReadFile(n.LogPath)
			for line := range strings.Lines(string(log)) {
				if strings.Contains(line, `"tenant":"`+name+`"`) && strings.Contains(line, says) {
					return nil
				}
			}
			return fmt.Errorf("%v, %d bytes of log", err, len(log))
		})
	}
	served.stop()
	if bad := append(served.unknown, served.other...); len(bad) > 0 {
		t.Errorf("calm: %d of %d requests failed: %s", len(bad), len(bad)+len(served.served), bad[0])
	}
}
