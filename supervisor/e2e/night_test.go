package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const oldKey = "8f1c0b6d2e7a4953c1d8e6f0a2b4c7d95e3f1a7b9c0d2e4f6a8b1c3d5e7f9012\n"

// machines are size new nodes with the cluster key of others: one alone, or a cluster.
func machines(t testing.TB, size int, key string) *cluster {
	t.Helper()
	f := newCluster(t, max(size, 1), "")
	writeFile(t, filepath.Join(f.nodes[0].Dir, "cluster.key"), key)
	if size == 0 {
		f.nodes[0].start()
		return f
	}
	f.start()
	return f
}

// TestRestores is the table of restores. Each ends in served requests and a bill that goes
// on from the backup, or from today where the journals still are; or it is refused before
// anything has changed.
func TestRestores(t *testing.T) {
	longParallelTest(t)
	up := startUpstream(t)
	for _, from := range []int{0, 1} { // a node alone, a cluster
		home := machines(t, from, oldKey).nodes[0]
		used, idle := home.createTenant("used", "{}", up), home.createTenant("idle", "{}", up)
		home.chat(200, used.Key, chatBody("x"))
		home.chat(200, used.Key, chatBody("x"))
		home.waitForUsage("used", 2)
		file := filepath.Join(home.Dir, "state.bhsnap")
		home.mustRun("", "cluster", "snapshot", "save", file)
		home.chat(200, used.Key, chatBody("x"))
		home.chat(200, idle.Key, chatBody("x"))
		home.waitForUsage("used", 3)
		home.waitForUsage("idle", 1)
		for _, to := range []struct {
			name       string
			node       *node
			used, idle int64 // requests on the bill
		}{
			{"itself", home, 3, 1},
			{"a new node", machines(t, 0, oldKey).nodes[0], 2, 0},
			{"three new nodes", machines(t, 3, oldKey).nodes[1], 2, 0},
		} {
			drill := to.node.mustRun("", "cluster", "snapshot", "drill", file)
			if lost := strings.Contains(drill, "begin new ones"); lost != (to.node != home) {
				t.Errorf("%d to %s: the drill says\n%s", from, to.name, drill)
			}
			if r := to.node.run("", "cluster", "snapshot", "restore", file, "--reason", "drill"); r.ExitCode != 2 || !strings.Contains(r.Stderr, "--yes") {
				t.Errorf("%d to %s: nobody was asked: %+v", from, to.name, r)
			}
			to.node.mustRun("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "drill")
			for _, k := range []testbed.APIKey{used, idle} {
				eventually(t, fmt.Sprintf("%d to %s: the tenants are served", from, to.name), func() error { return to.node.serves(k) })
			}
			to.node.waitForUsage("used", to.used+1)
			to.node.waitForUsage("idle", to.idle+1)
		}
		other := machines(t, 0, strings.Replace(oldKey, "8f1c", "0000", 1)).nodes[0]
		if r := other.run("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "drill"); r.ExitCode != 1 || !strings.Contains(r.Stderr, "nothing was restored") {
			t.Errorf("%d with another cluster key: %+v", from, r)
		}
		if list := other.mustRun("", "get", "tenants"); strings.Contains(list, "used") {
			t.Errorf("what was refused has changed the node:\n%s", list)
		}
	}
}

// TestRekey: the cluster key is changed on three nodes under requests, none of which fails;
// afterwards nothing needs the old one.
func TestRekey(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	first := f.nodes[0]
	k := first.createTenant("bank", "{}", up)
	tr := startTraffic(f.nodes, 1, k.Key, chatBody("x"))
	eventually(t, "requests flow", func() error { return atLeast(tr, 10) })

	next := first.mustRun("", "cluster", "rekey", "--next", first.ConfigPath)
	give := func(n *node, key string) { writeFile(t, filepath.Join(n.Dir, "cluster.key"), key) }
	give(first, next)
	if r := first.run("", "cluster", "rekey", "--reason", "yearly"); r.ExitCode != 1 || !strings.Contains(r.Stderr, "first line") {
		t.Errorf("while others have the old key alone: %+v", r)
	}
	for _, n := range f.nodes {
		give(n, next)
	}
	var done struct{ Secrets int }
	requireNoError(t, json.Unmarshal([]byte(f.nodes[1].mustRun("", "cluster", "rekey", "--reason", "yearly", "-o", "json")), &done))
	if done.Secrets < 2 { // the authority's and the tenant's at least
		t.Errorf("%d secrets were sealed anew", done.Secrets)
	}
	alone, _, _ := strings.Cut(next, "\n")
	for _, n := range f.nodes {
		give(n, alone+"\n")
	}
	requireNoError(t, json.Unmarshal([]byte(f.nodes[2].mustRun("", "cluster", "rekey", "--reason", "yearly", "-o", "json")), &done))
	if done.Secrets != 0 {
		t.Errorf("%d secrets still had the old key", done.Secrets)
	}
	first.mustRun("", "audit", "verify")
	before := tr.servedCount()
	eventually(t, "requests flow", func() error { return atLeast(tr, before+5) })
	tr.stop()
	if len(tr.other)+len(tr.unknown) > 0 {
		t.Errorf("requests failed meanwhile: %q %q", tr.other, tr.unknown)
	}
	owner := f.workerNode("bank")
	owner.stop()
	owner.start() // with the new key alone
	f.waitUntilHealthy()
	f.others(owner)[0].mustRun("", "cluster", "drain", f.others(owner)[0].memberID(), "--wait")
	f.others(owner)[0].mustRun("", "cluster", "drain", f.others(owner)[1].memberID(), "--wait")
	eventually(t, "the tenant is served with the new key alone", func() error { return owner.serves(k) })
	f.reconcile("bank", tr)
}

// TestRemovedNodeLeaves with the status that tells systemd to leave it alone, though nobody
// talks to it any more.
func TestRemovedNodeLeaves(t *testing.T) {
	longParallelTest(t)
	f := startCluster(t, 3, "")
	gone := f.follower()
	f.others(gone)[0].mustRun("", "cluster", "remove", gone.memberID(), "--reason", "test")
	eventually(t, "the node ends", func() error {
		if gone.Running() {
			return errors.New("it runs")
		}
		return nil
	})
	if status := gone.ProcessState.ExitCode(); status != 4 {
		t.Errorf("exit status %d, want 4", status)
	}
	if r := gone.run("", gone.Args...); r.ExitCode != 4 {
		t.Errorf("started again: exit status %d, want 4: %s", r.ExitCode, r.Stderr)
	}
}

// TestDamagedLog: the tenants' journals are damaged beyond repair. `tenant list` says so, one
// tenant goes on with a new log and its old bill, another is erased.
func TestDamagedLog(t *testing.T) {
	t.Parallel()
	n, up := startServer(t, ""), startUpstream(t)
	keys := map[string]testbed.APIKey{}
	for _, id := range []string{"stays", "leaves"} {
		keys[id] = n.createTenant(id, "{}", up)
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
	eventually(t, "the list says what is wrong", func() error {
		if list := n.mustRun("", "tenant", "list"); strings.Count(list, "failing") != 2 || !strings.Contains(list, "log_damaged") {
			return errors.New(list)
		}
		return nil
	})
	n.mustRun("", "tenant", "renew", "stays", "--reason", "the disk is broken", "--yes")
	eventually(t, "the tenant is served", func() error { return n.serves(keys["stays"]) })
	n.waitForUsage("stays", 2)
	if out := n.mustRun("", "tenant", "delete", "leaves", "--accept-loss", "--yes", "--reason", "CR-1"); !strings.Contains(out, "done") {
		t.Errorf("erased: %s", out)
	}
}

// TestNight: who runs the platform finds a failure of any tenant by its time, sees which model
// was asked for, and nothing of the people behind it.
func TestNight(t *testing.T) {
	t.Parallel()
	n, up := startServer(t, ""), startUpstream(t)
	var ids []string
	for _, id := range []string{"bank", "shop"} {
		k := n.createTenant(id, "{}", up)
		n.chat(200, k.Key, chatBody("x"))
		ids = append(ids, n.chat(404, k.Key, chatBodyFor("gtp-5", "x"), "X-Bulkhead-User", "canary").RequestID())
		n.waitForUsage(id, 2)
	}
	out := n.mustRun("", "logs", "--failed", "--since", "10m")
	if strings.Count(out, "gtp-5") != 2 || strings.Count(out, "model_not_found") != 2 || strings.Contains(out, " 200 ") || strings.Contains(out, "canary") {
		t.Errorf("failures:\n%s", out)
	}
	if card := n.mustRun("", "logs", "--request", ids[1][:20]); !strings.Contains(card, ids[1]) || !strings.Contains(card, "shop") || strings.Contains(card, ids[0]) {
		t.Errorf("card:\n%s", card)
	}
	if one := n.mustRun("", "logs", "--tenant", "bank", "--request", ids[0][:20]); !strings.Contains(one, ids[0]) || !strings.Contains(one, "gtp-5") {
		t.Errorf("of one tenant:\n%s", one)
	}
	if a := n.get("/admin/v1/logs?tenant=bank&request=foo", n.Token); a.Status != 400 {
		t.Errorf("no id: %s", a)
	}
}
