package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// nextBuild builds this tree with one file changed, as the release after this one
// might have it: it knows one more feature level, and join tokens need that.
func nextBuild(t testing.TB) string {
	t.Helper()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	requireNoError(t, err)
	file := filepath.Join(root, "cluster", "state", "commands.go")
	source, err := os.ReadFile(file)
	requireNoError(t, err)
	const row = "{9, 1, do((*tx).createJoinToken)"
	changed := fmt.Sprintf("{9, %d, do((*tx).createJoinToken)", state.Level()+1)
	if strings.Count(string(source), row) != 1 {
		t.Fatalf("%s does not say %q", file, row)
	}
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "commands.go"), strings.Replace(string(source), row, changed, 1))
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {file: filepath.Join(dir, "commands.go")}})
	requireNoError(t, err)
	writeFile(t, filepath.Join(dir, "overlay.json"), string(overlay))
	// Beside the worker and the plugins, which are the same.
	to := program("bulkhead-next")
	requireNoError(t, testbed.Build(root, to, "./supervisor/bulkhead", "-overlay", filepath.Join(dir, "overlay.json")))
	return to
}

// TestRollingUpgrade: node after node gets the next release, under load. No
// request fails; the way back is open until the last node has it; only then does
// the cluster use what only the new build knows, and an old build is refused.
func TestRollingUpgrade(t *testing.T) {
	longParallelTest(t)
	f, up, next := startCluster(t, 3, ""), startUpstream(t), nextBuild(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	f.change(f.nodes[0], next, k.Key)
	f.change(f.nodes[0], "", k.Key) // back
	for i, n := range f.nodes {
		if level := f.level(); level != state.Level() {
			t.Errorf("feature level %d with %d of 3 nodes on the next release", level, i)
		}
		f.change(n, next, k.Key)
		if r := n.run("", "cluster", "token"); i < 2 && (r.ExitCode == 0 || !strings.Contains(r.Stderr, "Finish the upgrade first")) {
			t.Errorf("what only the next release knows, with %d of 3 nodes on it: exit %d, %s%s", i+1, r.ExitCode, r.Stdout, r.Stderr)
		}
	}
	eventually(t, "the feature level is raised", func() error {
		if level := f.level(); level != state.Level()+1 {
			return fmt.Errorf("it is %d", level)
		}
		return nil
	})
	f.nodes[0].mustRun("", "cluster", "token")
	last := f.nodes[2]
	last.stop()
	if r := last.run("", last.Args...); r.ExitCode != 4 || !strings.Contains(r.Stderr, "build_too_old") {
		t.Errorf("the old build afterwards: exit %d, says %s", r.ExitCode, r.Stderr)
	}
	last.start()
	f.waitUntilHealthy()
	last.chat(200, k.Key, chatBody("x"))
}

// change drains a node, restarts it with another program ("" = that of this tree)
// and lets it serve again, as an operator does; not one request fails.
func (f *cluster) change(n *node, to, key string) {
	f.t.Helper()
	id := n.memberID()
	tr := startTraffic(f.others(n), 2, key, chatBody("x"))
	f.others(n)[0].mustRun("", "cluster", "drain", id, "--wait")
	before := tr.servedCount()
	eventually(f.t, "requests flow", func() error { return atLeast(tr, before+10) })
	n.stop()
	n.Program = to
	n.start()
	f.others(n)[0].mustRun("", "cluster", "drain", id, "--off")
	f.waitUntilHealthy()
	tr.stop()
	if bad := append(tr.unknown, tr.other...); len(bad) > 0 {
		f.t.Errorf("%d of %d requests failed while %s restarted: %v", len(bad), len(bad)+len(tr.served), id, bad[:1])
	}
}

func (f *cluster) level() uint32 {
	f.t.Helper()
	s, err := f.runningNode().CLI().ClusterStatus()
	requireNoError(f.t, err)
	return s.Level
}
