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

// buildNextRelease simulates a future release. It builds a supervisor that supports the next feature level
// (the cluster-wide version number that enables new features) and requires that level for join tokens. It
// returns the program's path.
func buildNextRelease(t testing.TB) string {
	t.Helper()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	requireNoError(t, err)
	file := filepath.Join(root, "cluster", "state", "commands.go")
	source, err := os.ReadFile(file)
	requireNoError(t, err)
	const row = "{9, 1, withoutResult((*tx).createJoinToken)"
	changed := fmt.Sprintf("{9, %d, withoutResult((*tx).createJoinToken)", state.Level()+1)
	if strings.Count(string(source), row) != 1 {
		t.Fatalf("%s must contain %q exactly once", file, row)
	}
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "commands.go"), strings.Replace(string(source), row, changed, 1))
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {file: filepath.Join(dir, "commands.go")}})
	requireNoError(t, err)
	writeFile(t, filepath.Join(dir, "overlay.json"), string(overlay))
	to := filepath.Join(programDir(), "bulkhead-next") // It uses the worker in the same directory.
	requireNoError(t, testbed.Build(root, to, "./supervisor/bulkhead", "-overlay", filepath.Join(dir, "overlay.json")))
	return to
}

// Nodes are upgraded one by one under load, without a failed request. A downgrade is possible until
// the last node is upgraded. Only then is the new feature enabled and the old build rejected.
func TestRollingUpgradeEnablesNewFeaturesOnlyAfterLastNode(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	next := buildNextRelease(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	c.restartUnderLoad(c.nodes[0], next, key.Key)
	c.restartUnderLoad(c.nodes[0], programPath("bulkhead"), key.Key)
	for i, n := range c.nodes {
		if level := c.featureLevel(); level != state.Level() {
			t.Errorf("feature level %d with %d of 3 nodes on the next release", level, i)
		}
		c.restartUnderLoad(n, next, key.Key)
		result := n.run("", "cluster", "token")
		if i < 2 && (result.ExitCode == 0 || !strings.Contains(result.Stderr, "Finish the upgrade first")) {
			t.Errorf("the new feature with %d of 3 nodes upgraded: exit %d, %s%s", i+1, result.ExitCode, result.Stdout, result.Stderr)
		}
	}
	eventually(t, "the feature level is raised", func() error {
		if level := c.featureLevel(); level != state.Level()+1 {
			return fmt.Errorf("it is %d", level)
		}
		return nil
	})
	c.nodes[0].mustRun("", "cluster", "token")
	last := c.nodes[2]
	last.stop()
	last.expectFailure(4, "build_too_old", last.Args...)
	last.start()
	c.waitUntilHealthy()
	last.chat(200, key.Key, chatBody("x"))
}

// restartUnderLoad drains a node, restarts it with the program to, and puts it back into service.
// No request with key may fail meanwhile.
func (c *cluster) restartUnderLoad(n *node, to, key string) {
	c.t.Helper()
	id := n.ID
	tr := startTraffic(c.otherNodes(n), 2, key, chatBody("x"))
	c.otherNodes(n)[0].mustRun("", "cluster", "drain", id, "--wait")
	before := tr.servedCount()
	tr.waitForServed(c.t, before+10)
	n.stop()
	n.Program = to
	n.start()
	c.otherNodes(n)[0].mustRun("", "cluster", "drain", id, "--off")
	c.waitUntilHealthy()
	tr.stop()
	if bad := tr.failures(); len(bad) > 0 {
		c.t.Errorf("%d of %d requests failed while %s restarted: %v", len(bad), len(bad)+len(tr.servedRequestIDs), id, bad[:1])
	}
}

func (c *cluster) featureLevel() uint32 {
	c.t.Helper()
	s, err := c.runningNode().CLI().ClusterStatus()
	requireNoError(c.t, err)
	return s.Level
}
