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

const sampleClusterKey = "8f1c0b6d2e7a4953c1d8e6f0a2b4c7d95e3f1a7b9c0d2e4f6a8b1c3d5e7f9012\n"

// startWithClusterKey starts a new cluster with the given cluster key. Size 0 starts a single node
// without `cluster init`.
func startWithClusterKey(t testing.TB, size int, key string) *cluster {
	t.Helper()
	c := newCluster(t, max(size, 1), "")
	writeFile(t, filepath.Join(c.nodes[0].Dir, "cluster.key"), key)
	if size == 0 {
		c.nodes[0].start()
		return c
	}
	c.start()
	return c
}

// A snapshot is restored on the node that saved it, on a new node and on a new cluster. Tenants are
// served afterwards, and the bill continues from the snapshot, or from the journals if they still
// exist. A node with another cluster key rejects the snapshot and stays unchanged.
func TestSnapshotRestoresOnSameAndNewNodes(t *testing.T) {
	longParallelTest(t)
	upstream := startUpstream(t)
	for _, from := range []int{0, 1} { // 0 is a standalone node; 1 is a one-node cluster made with `cluster init`.
		origin := startWithClusterKey(t, from, sampleClusterKey).nodes[0]
		used, idle := origin.createTenant("used", "{}", upstream), origin.createTenant("idle", "{}", upstream)
		origin.chat(200, used.Key, chatBody("x"))
		origin.chat(200, used.Key, chatBody("x"))
		origin.waitForUsage("used", 2)
		file := filepath.Join(origin.Dir, "state.bhsnap")
		origin.mustRun("", "cluster", "snapshot", "save", file)
		origin.chat(200, used.Key, chatBody("x"))
		origin.chat(200, idle.Key, chatBody("x"))
		origin.waitForUsage("used", 3)
		origin.waitForUsage("idle", 1)
		for _, to := range []struct {
			name       string
			node       *node
			used, idle int64 // expected billed requests of the used and of the idle tenant after the restore
		}{
			{"itself", origin, 3, 1},
			{"a new node", startWithClusterKey(t, 0, sampleClusterKey).nodes[0], 2, 0},
			{"three new nodes", startWithClusterKey(t, 3, sampleClusterKey).nodes[1], 2, 0},
		} {
			drill := to.node.mustRun("", "cluster", "snapshot", "drill", file)
			if lost := strings.Contains(drill, "will start new logs"); lost != (to.node != origin) {
				t.Errorf("%d to %s: the drill printed\n%s", from, to.name, drill)
			}
			to.node.expectFailure(2, "--yes", "cluster", "snapshot", "restore", file, "--reason", "drill")
			to.node.mustRun("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "drill")
			for _, key := range []testbed.APIKey{used, idle} {
				eventually(t, fmt.Sprintf("%d to %s: the tenants are served", from, to.name), func() error { return to.node.tryChat(key) })
			}
			to.node.waitForUsage("used", to.used+1)
			to.node.waitForUsage("idle", to.idle+1)
		}
		other := startWithClusterKey(t, 0, strings.Replace(sampleClusterKey, "8f1c", "0000", 1)).nodes[0]
		result := other.run("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "drill")
		if result.ExitCode != 1 || !strings.Contains(result.Stderr, "nothing was restored") {
			t.Errorf("%d with another cluster key: %+v", from, result)
		}
		if list := other.mustRun("", "get", "tenants"); strings.Contains(list, "used") {
			t.Errorf("the rejected restore changed the node:\n%s", list)
		}
	}
}

// The cluster key is rotated on three nodes without a failed request. Afterwards the old key is no
// longer needed.
func TestClusterEncryptionKeyRotatesWithoutFailingRequests(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	first := c.nodes[0]
	key := first.createTenant("bank", "{}", upstream)
	tr := startTraffic(c.nodes, 1, key.Key, chatBody("x"))
	tr.waitForServed(t, 10)

	next := first.mustRun("", "cluster", "rekey", "--next", first.ConfigPath)
	give := func(n *node, key string) { writeFile(t, filepath.Join(n.Dir, "cluster.key"), key) }
	give(first, next)
	first.expectFailure(1, "first line", "cluster", "rekey", "--reason", "yearly")
	for _, n := range c.nodes {
		give(n, next)
	}
	var done struct{ Secrets int }
	requireNoError(t, c.nodes[1].CLI().RunJSON(&done, "cluster", "rekey", "--reason", "yearly"))
	if done.Secrets < 2 { // At least the certificate authority's key and the tenant's data key.
		t.Errorf("only %d secrets were resealed", done.Secrets)
	}
	newKey, _, _ := strings.Cut(next, "\n")
	for _, n := range c.nodes {
		give(n, newKey+"\n")
	}
	requireNoError(t, c.nodes[2].CLI().RunJSON(&done, "cluster", "rekey", "--reason", "yearly"))
	if done.Secrets != 0 {
		t.Errorf("%d secrets still had the old key", done.Secrets)
	}
	first.mustRun("", "audit", "verify")
	before := tr.servedCount()
	tr.waitForServed(t, before+5)
	tr.stop()
	if len(tr.otherFailures)+len(tr.unknownOutcomeRequestIDs) > 0 {
		t.Errorf("requests failed meanwhile: %q %q", tr.otherFailures, tr.unknownOutcomeRequestIDs)
	}
	owner := c.workerNode("bank")
	owner.stop()
	owner.start() // The restarted node has only the new cluster key.
	c.waitUntilHealthy()
	c.otherNodes(owner)[0].mustRun("", "cluster", "drain", c.otherNodes(owner)[0].ID, "--wait")
	c.otherNodes(owner)[0].mustRun("", "cluster", "drain", c.otherNodes(owner)[1].ID, "--wait")
	eventually(t, "the tenant is served with only the new key", func() error { return owner.tryChat(key) })
	c.checkRequestsLoggedAndBilledOnce("bank", tr)
}

// A removed node finds out by itself and exits with status 4, which tells systemd not to restart it.
func TestRemovedNodeExitsPermanently(t *testing.T) {
	longParallelTest(t)
	c := startCluster(t, 3, "")
	gone := c.follower()
	c.otherNodes(gone)[0].mustRun("", "cluster", "remove", gone.ID, "--reason", "test")
	testbed.Eventually(t, "the removed node to exit", func() bool { return !gone.Running() })
	if status := gone.ProcessState.ExitCode(); status != 4 {
		t.Errorf("exit status %d, want 4", status)
	}
	gone.expectFailure(4, "", gone.Args...)
}

// Two tenants' journals are damaged beyond repair, which `tenant list` reports. After `tenant renew`, one
// tenant continues with an empty journal and keeps its billed usage. The other tenant is deleted.
func TestTenantWithCorruptWriteAheadLogCanStartAnEmptyLogOrBeDeleted(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	keys := map[string]testbed.APIKey{}
	for _, id := range []string{"stays", "leaves"} {
		keys[id] = n.createTenant(id, "{}", upstream)
		n.chat(200, keys[id].Key, chatBody("x"))
		n.waitForUsage(id, 1)
	}
	n.stop()
	for id := range keys {
		files, err := filepath.Glob(filepath.Join(n.DataDir, "tenants", id, "data", "journal", "*.seg"))
		requireNoError(t, err)
		if len(files) == 0 {
			t.Fatal("no journal")
		}
		for _, f := range files {
			requireNoError(t, os.WriteFile(f, make([]byte, 4096), 0o600))
		}
	}
	n.start()
	n.chat(503, keys["stays"].Key, chatBody("x"))
	n.chat(503, keys["leaves"].Key, chatBody("x"))
	eventually(t, "the tenant list reports the damage", func() error {
		if list := n.mustRun("", "tenant", "list"); strings.Count(list, "failing") != 2 || !strings.Contains(list, "log_damaged") {
			return errors.New(list)
		}
		return nil
	})
	n.mustRun("", "tenant", "renew", "stays", "--reason", "the disk is broken", "--yes")
	eventually(t, "the tenant is served", func() error { return n.tryChat(keys["stays"]) })
	n.waitForUsage("stays", 2)
	if out := n.mustRun("", "tenant", "delete", "leaves", "--accept-loss", "--yes", "--reason", "CR-1"); !strings.Contains(out, "done") {
		t.Errorf("erased: %s", out)
	}
}

// An operator can list the failed requests of all tenants, with the requested model but without
// the end user's identity.
func TestOperatorFindsFailedRequestsAcrossTenants(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	var ids []string
	for _, id := range []string{"bank", "shop"} {
		key := n.createTenant(id, "{}", upstream)
		n.chat(200, key.Key, chatBody("x"))
		ids = append(ids, n.chat(404, key.Key, chatBodyFor("gtp-5", "x"), "X-Bulkhead-User", "canary").RequestID())
		n.waitForUsage(id, 2)
	}
	out := n.mustRun("", "logs", "--failed", "--since", "10m")
	if strings.Count(out, "gtp-5") != 2 || strings.Count(out, "model_not_found") != 2 ||
		strings.Contains(out, " 200 ") || strings.Contains(out, "canary") {
		t.Errorf("failures:\n%s", out)
	}
	details := n.mustRun("", "logs", "--request", ids[1][:20])
	if !strings.Contains(details, ids[1]) || !strings.Contains(details, "shop") || strings.Contains(details, ids[0]) {
		t.Errorf("request details:\n%s", details)
	}
	one := n.mustRun("", "logs", "--tenant", "bank", "--request", ids[0][:20])
	if !strings.Contains(one, ids[0]) || !strings.Contains(one, "gtp-5") {
		t.Errorf("of one tenant:\n%s", one)
	}
	if resp := n.adminGet("/admin/v1/logs?tenant=bank&request=foo", n.Token); resp.Status != 400 {
		t.Errorf("malformed request ID: %s", resp)
	}
}
