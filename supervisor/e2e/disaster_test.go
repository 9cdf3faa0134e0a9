package e2e_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// follower waits for a leader and returns a running node other than it.
func (c *cluster) follower() *node {
	c.t.Helper()
	var found *node
	eventually(c.t, "there is a leader", func() error {
		s, err := c.runningNode().CLI().ClusterStatus()
		if err != nil || s.Leader == "" {
			return unexpectedResult(s, err)
		}
		for _, n := range c.nodes {
			if n.Running() && n.ID != s.Leader {
				found = n
			}
		}
		return nil
	})
	return found
}

// mergedWith returns the request outcomes of tr combined with those of more. All their clients must have
// stopped.
func (tr *traffic) mergedWith(more ...*traffic) *traffic {
	sum := &traffic{}
	for _, t := range append(more, tr) {
		sum.servedRequestIDs = append(sum.servedRequestIDs, t.servedRequestIDs...)
		sum.unknownOutcomeRequestIDs = append(sum.unknownOutcomeRequestIDs, t.unknownOutcomeRequestIDs...)
		sum.otherFailures = append(sum.otherFailures, t.otherFailures...)
	}
	return sum
}

// killWorkerRepeatedly kills the tenant's worker the given number of times. After each kill, it waits until
// the background clients in tr get responses again.
func (c *cluster) killWorkerRepeatedly(tenant string, times int, tr *traffic) {
	c.t.Helper()
	for range times {
		owner := c.workerNode(tenant)
		pids := owner.findProcesses(testbed.WorkerTitle + tenant)
		before := tr.servedCount()
		killProcess(c.t, pids[0])
		tr.waitForServed(c.t, before+5)
	}
}

// A snapshot that was saved many worker restarts ago is restored through a Raft follower. The copies of the
// tenant's journal are then from newer worker generations (epochs) than the cluster state knows. The tenant is
// served anyway and loses no record. Usage since the snapshot is billed again exactly once, including that of
// an API key that the snapshot does not contain.
func TestRestoringOldSnapshotLosesNoUsage(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	sleeper := c.nodes[0].createTenant("shop", "{}", upstream)
	old := startTraffic(c.nodes, 1, key.Key, chatBody("[[up in=3 out=5]]"))
	old.waitForServed(t, 20)
	old.stop()
	c.nodes[1].chat(200, sleeper.Key, chatBody("x"))
	c.checkRequestsLoggedAndBilledOnce("bank", old)
	file := filepath.Join(c.nodes[1].Dir, "state.bhsnap")
	c.nodes[1].mustRun("", "cluster", "snapshot", "save", file)

	late := c.nodes[2].createKey("bank", "prod")
	tr := startTraffic(c.nodes, 1, key.Key, chatBody("[[up in=3 out=5]]"))
	lateTraffic := startTraffic(c.nodes[:1], 1, late.Key, chatBody("[[up in=3 out=5]]"))
	c.killWorkerRepeatedly("bank", 2, tr)
	origin := c.workerNode("bank").ID // The snapshot also assigns the tenant to this node.
	c.runningNode().mustRun("", "cluster", "drain", origin, "--wait")
	c.killWorkerRepeatedly("bank", 2, tr) // The tenant's original node does not learn of these worker restarts.
	for range 15 {
		c.runningNode().mustRun("", "tenant", "suspend", "bank")
		c.runningNode().mustRun("", "tenant", "resume", "bank")
		before := tr.servedCount()
		tr.waitForServed(t, before+1)
	}
	c.runningNode().mustRun("", "cluster", "drain", origin, "--off")
	tr.stop()
	lateTraffic.stop()
	c.nodes[1].chat(200, sleeper.Key, chatBody("x"))
	c.nodes[1].waitForUsage("shop", 2)
	c.checkRequestsLoggedAndBilledOnce("bank", tr.mergedWith(old, lateTraffic))
	before := c.nodes[0].requestLog("bank")
	row := c.nodes[0].waitForUsage("bank", int64(len(before)))

	c.follower().mustRun("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "drill")
	eventually(t, "the newer key is rejected", func() error {
		for _, n := range c.nodes {
			if resp, err := n.Send(t.Context(), late.Key, "chat/completions", chatBody("x")); err != nil || resp.Status != 401 {
				return unexpectedResult(resp, err)
			}
		}
		return nil
	})
	// The restored billing ledger regains the usage since the snapshot, although no client sends a request.
	after := c.nodes[2].waitForUsage("bank", row.Requests)
	if after != row {
		t.Errorf("usage after the restore is %+v, before it was %+v", after, row)
	}
	c.nodes[2].waitForUsage("shop", 2)
	again := startTraffic(c.nodes, 1, key.Key, chatBody("[[up in=3 out=5]]"))
	again.waitForServed(t, 20)
	again.stop()
	c.checkRequestsLoggedAndBilledOnce("bank", again.mergedWith(old, tr, lateTraffic))
	now := map[string]bool{}
	for _, l := range c.nodes[0].requestLog("bank") {
		now[l.RequestID] = true
	}
	if slices.ContainsFunc(before, func(l testbed.LogRecord) bool { return !now[l.RequestID] }) {
		t.Error("a request is not in the log any more")
	}
	if len(lateTraffic.servedRequestIDs) == 0 || len(old.servedRequestIDs) == 0 {
		t.Error("no request was served, so the test proves nothing")
	}
}

// After two of three nodes are lost for good, the operator recovers the survivor as a cluster of
// one. Two empty machines then join, after which the cluster survives the loss of any node.
func TestClusterRecoversFromLostQuorum(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	tr := startTraffic(c.nodes, 1, key.Key, chatBody("x"))
	tr.waitForServed(t, 20)
	tr.stop()
	c.checkRequestsLoggedAndBilledOnce("bank", tr)
	left := c.nodes[0]
	lost := c.nodes[1:]
	for _, n := range lost {
		n.kill()
		requireNoError(t, os.RemoveAll(n.DataDir))
	}
	left.stop()
	left.mustRun("", "cluster", "recover", "--config", left.ConfigPath, "--voter", left.ID)
	left.start()
	c.nodes = []*node{left}

	eventually(t, "the first lost node is removed", func() error { return left.removeMember(lost[0].ID) })
	err := left.removeMember(lost[1].ID)
	if err == nil || !strings.Contains(err.Error(), "bank") || !strings.Contains(err.Error(), "lose the majority") {
		t.Errorf("removal without --accept-loss: %v", err)
	}
	requireNoError(t, left.removeMember(lost[1].ID, "--accept-loss"))
	requireNoError(t, left.removeMember(lost[1].ID, "--accept-loss")) // The command is idempotent.
	log, err := os.ReadFile(left.LogPath)
	requireNoError(t, err)
	if !bytes.Contains(log, []byte("dropped replicas")) {
		t.Error("the node did not log the abandoned replicas")
	}
	eventually(t, "the tenant is served", func() error { return left.tryChat(key) })
	c.checkRequestsLoggedAndBilledOnce("bank", tr)
	if s, err := left.CLI().ClusterStatus(); err != nil || len(s.Nodes) != 1 {
		t.Errorf("%+v, %v", s, err)
	}

	for i := range 2 {
		fresh := newNode(t)
		fresh.configureMember([]int{8, 2}[i], "") // A new ID, then the ID of a lost node.
		c.nodes = append(c.nodes, fresh)
		c.join(fresh)
	}
	c.waitUntilHealthy()
	c.waitUntilReplicated()
	more := startTraffic(c.nodes, 1, key.Key, chatBody("x"))
	more.waitForServed(t, 20)
	more.stop()
	left.kill() // The only node that was present from the start.
	c.nodes = c.nodes[1:]
	eventually(t, "the tenant is served without the survivor", func() error { return c.nodes[0].tryChat(key) })
	c.checkRequestsLoggedAndBilledOnce("bank", more.mergedWith(tr))
}

// removeMember runs `cluster remove` for a node ID through n.
func (n *node) removeMember(id string, more ...string) error {
	if result := n.run("", append([]string{"cluster", "remove", id, "--reason", "it is lost"}, more...)...); result.ExitCode != 0 {
		return fmt.Errorf("exit %d: %s", result.ExitCode, result.Stderr)
	}
	return nil
}

// tryChat sends one chat request and returns an error unless it is served.
func (n *node) tryChat(key testbed.APIKey) error {
	resp, err := n.Send(n.t.Context(), key.Key, "chat/completions", chatBody("x"))
	if err != nil || resp.Status != 200 {
		return unexpectedResult(resp, err)
	}
	return nil
}

// waitUntilReplicated waits until every tenant's journal (its write-ahead log of requests) has enough copies and
// every node stores a copy.
func (c *cluster) waitUntilReplicated() {
	c.t.Helper()
	eventually(c.t, "all journals are replicated", func() error {
		s, err := c.runningNode().CLI().ClusterStatus()
		if err != nil || s.UnderReplicated > 0 {
			return unexpectedResult(s, err)
		}
		for _, n := range c.nodes {
			if n.journalSegmentCount() == 0 {
				return fmt.Errorf("%s has no replica", n.ID)
			}
		}
		return nil
	})
}

// A snapshot saved through one node contains the writes acknowledged by another. Every node rejects
// a damaged snapshot, or one from another cluster, without changing anything.
func TestSnapshotIsSavedAndValidatedOnAnyNode(t *testing.T) {
	longParallelTest(t)
	cl := startCluster(t, 3, "")
	foreign := startCluster(t, 1, "")
	key := cl.nodes[0].createTenant("bank", "{}", nil)
	file := filepath.Join(cl.nodes[0].Dir, "state.bhsnap")
	for i := range 9 { // Each round adds one key.
		cl.nodes[i%3].createKey("bank", "prod")
		var info struct{ Keys, Tenants int }
		requireNoError(t, cl.nodes[(i+1)%3].CLI().RunJSON(&info, "cluster", "snapshot", "save", file))
		if info.Keys != i+2 || info.Tenants != 1 {
			t.Errorf("the backup holds %+v after %d keys", info, i+2)
		}
		requireNoError(t, os.Remove(file))
	}
	save := func(n *node) []byte {
		n.mustRun("", "cluster", "snapshot", "save", file)
		raw, err := os.ReadFile(file)
		requireNoError(t, err)
		requireNoError(t, os.Remove(file))
		return raw
	}
	good, other := save(cl.nodes[0]), save(foreign.nodes[0])
	flipped := bytes.Clone(good)
	flipped[len(flipped)-9] ^= 1
	after := cl.nodes[0].createKey("bank", "prod")
	for _, n := range cl.nodes {
		for _, c := range []struct {
			name string
			file []byte
			want string
		}{
			{"flipped", flipped, "damaged"},
			{"truncated", good[:len(good)/2], "damaged"},
			{"empty", nil, "damaged"},
			{"junk", make([]byte, 16<<20), "damaged"},
			{"longer", append(bytes.Clone(good), 0), "damaged"},
			{"foreign", other, "another cluster"},
		} {
			if resp := n.uploadSnapshot(c.file); resp.Status < 400 || resp.Status >= 500 || !strings.Contains(resp.Body, c.want) {
				t.Errorf("%s through %s: %s", c.name, n.ID, resp)
			}
		}
	}
	for _, n := range cl.nodes {
		for _, key := range []testbed.APIKey{key, after} { // Listing models needs a valid key but no provider.
			if resp := n.post(key.Key, "models", ""); resp.Status != 200 {
				t.Errorf("after the rejected restores: %s", resp)
			}
		}
	}
	if resp := cl.follower().uploadSnapshot(good); resp.Status != 200 {
		t.Errorf("restoring the intact snapshot: %s", resp)
	}
	for _, n := range cl.nodes { // The restore is in effect everywhere when it returns.
		if resp := n.post(after.Key, "models", ""); resp.Status != 401 {
			t.Errorf("%s does not have the restored state: %s", n.ID, resp)
		}
	}
	cl.nodes[1].createKey("bank", "prod") // The restored state accepts writes.
}

// uploadSnapshot restores a snapshot through the admin API, bypassing the CLI's own validation.
func (n *node) uploadSnapshot(file []byte) testbed.Response {
	n.t.Helper()
	r, err := http.NewRequest(http.MethodPut, n.AdminURL+"/admin/v1/cluster/snapshot", bytes.NewReader(file))
	requireNoError(n.t, err)
	r.Header.Set("Authorization", "Bearer "+n.Token)
	r.Header.Set("Content-Type", "application/octet-stream")
	r.Header.Set("X-Bulkhead-Reason", "drill")
	resp, err := testbed.HTTPClient.Do(r)
	requireNoError(n.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	requireNoError(n.t, err)
	return testbed.Response{Status: resp.StatusCode, Header: resp.Header, Body: string(body)}
}

// One tenant is first used after the snapshot, and another is created after it. Both can be served
// after the restore, and their usage in between remains billed.
func TestUsageAfterSnapshotSurvivesRestore(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "worker: {idle_timeout: 0s}")
	upstream := startUpstream(t)
	quiet := n.createTenant("quiet", "{}", upstream)
	file := filepath.Join(n.Dir, "state.bhsnap")
	n.mustRun("", "cluster", "snapshot", "save", file)
	n.chat(200, quiet.Key, chatBody("x"))
	young := n.createTenant("young", "{}", upstream)
	n.chat(200, young.Key, chatBody("x"))
	n.waitForUsage("quiet", 1)
	n.waitForUsage("young", 1)

	n.mustRun("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "nonsense was applied")
	n.chat(200, quiet.Key, chatBody("x"))
	n.waitForUsage("quiet", 2)
	n.chat(401, young.Key, chatBody("x"))
	n.waitForUsage("young", 1)
	young = n.createTenant("young", "{}", upstream)
	n.chat(200, young.Key, chatBody("x"))
	n.waitForUsage("young", 2)
	if lines := n.requestLog("young"); len(lines) != 2 {
		t.Errorf("%d records in the log, want 2", len(lines))
	}
}
