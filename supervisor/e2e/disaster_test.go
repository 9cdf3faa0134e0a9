package e2e_test

import (
	"bytes"
	"encoding/json"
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

// follower is a node that does not lead.
func (f *cluster) follower() *node {
	f.t.Helper()
	var found *node
	eventually(f.t, "somebody leads", func() error {
		s, err := f.runningNode().CLI().ClusterStatus()
		if err != nil || s.Leader == "" {
			return fmt.Errorf("%+v, %v", s, err)
		}
		for _, n := range f.nodes {
			if n.Running() && n.memberID() != s.Leader {
				found = n
			}
		}
		return nil
	})
	return found
}

// also is traffic that counts for both.
func (tr *traffic) also(more ...*traffic) *traffic {
	sum := &traffic{}
	for _, t := range append(more, tr) {
		sum.served, sum.unknown, sum.other = append(sum.served, t.served...), append(sum.unknown, t.unknown...), append(sum.other, t.other...)
	}
	return sum
}

// restarts kills the tenant's worker several times under load.
func (f *cluster) restarts(tenant string, times int, tr *traffic) {
	f.t.Helper()
	for range times {
		owner := f.workerNode(tenant)
		pids := owner.findProcesses("bulkhead-worker tenant=" + tenant)
		before := tr.servedCount()
		killProcess(f.t, pids[0])
		eventually(f.t, "requests flow", func() error { return atLeast(tr, before+5) })
	}
}

// TestRestoredSnapshot: the state is put back, through a node that does not lead,
// to before many starts of a tenant's worker. The copies of the journal know newer
// epochs than the state; the tenant is served all the same, nothing of its journal
// is lost, and the ledger books again, once, what it has forgotten: also what a key
// used that the backup does not know.
func TestRestoredSnapshot(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	sleeper := f.nodes[0].createTenant("shop", "{}", up)
	old := startTraffic(f.nodes, 1, k.Key, chatBody("[[up in=3 out=5]]"))
	eventually(t, "requests flow", func() error { return atLeast(old, 20) })
	old.stop()
	f.nodes[1].chat(200, sleeper.Key, chatBody("x"))
	f.reconcile("bank", old)
	file := filepath.Join(f.nodes[1].Dir, "state.bhsnap")
	f.nodes[1].mustRun("", "cluster", "snapshot", "save", file)

	late := f.nodes[2].createKey("bank", "prod")
	tr, lt := startTraffic(f.nodes, 1, k.Key, chatBody("[[up in=3 out=5]]")), startTraffic(f.nodes[:1], 1, late.Key, chatBody("[[up in=3 out=5]]"))
	f.restarts("bank", 2, tr)
	home := f.workerNode("bank").memberID() // the backup says so, too
	f.runningNode().mustRun("", "cluster", "drain", home, "--wait")
	f.restarts("bank", 2, tr) // where it was knows nothing of these
	for range 15 {
		f.runningNode().mustRun("", "tenant", "suspend", "bank")
		f.runningNode().mustRun("", "tenant", "resume", "bank")
		before := tr.servedCount()
		eventually(t, "requests flow", func() error { return atLeast(tr, before+1) })
	}
	f.runningNode().mustRun("", "cluster", "drain", home, "--off")
	tr.stop()
	lt.stop()
	f.nodes[1].chat(200, sleeper.Key, chatBody("x"))
	f.nodes[1].waitForUsage("shop", 2)
	f.reconcile("bank", tr.also(old, lt))
	before := f.nodes[0].requestLog("bank")
	row := f.nodes[0].waitForUsage("bank", int64(len(before)))

	f.follower().mustRun("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "drill")
	eventually(t, "the late key is forgotten", func() error {
		for _, n := range f.nodes {
			if a, err := n.Send(t.Context(), late.Key, "chat/completions", chatBody("x")); err != nil || a.Status != 401 {
				return fmt.Errorf("%v, %v", a, err)
			}
		}
		return nil
	})
	// Nobody asks: the ledger follows by itself.
	after := f.nodes[2].waitForUsage("bank", row.Requests)
	if after != row {
		t.Errorf("booked again: %+v, before: %+v", after, row)
	}
	f.nodes[2].waitForUsage("shop", 2)
	again := startTraffic(f.nodes, 1, k.Key, chatBody("[[up in=3 out=5]]"))
	eventually(t, "the tenant is served", func() error { return atLeast(again, 20) })
	again.stop()
	f.reconcile("bank", again.also(old, tr, lt))
	now := map[string]bool{}
	for _, l := range f.nodes[0].requestLog("bank") {
		now[l.RequestID] = true
	}
	if slices.ContainsFunc(before, func(l testbed.LogRecord) bool { return !now[l.RequestID] }) {
		t.Error("a request is not in the log any more")
	}
	if len(lt.served) == 0 || len(old.served) == 0 {
		t.Error("the story told nothing")
	}
}

// TestLostQuorum: two of three nodes are gone for good. The one that is left goes
// on alone, by the operator's word; then two empty machines come, all is whole
// again, and any node may die.
func TestLostQuorum(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	tr := startTraffic(f.nodes, 1, k.Key, chatBody("x"))
	eventually(t, "requests flow", func() error { return atLeast(tr, 20) })
	tr.stop()
	f.reconcile("bank", tr)
	left := f.nodes[0]
	lost := f.nodes[1:]
	for _, n := range lost {
		n.kill()
		requireNoError(t, os.RemoveAll(n.DataDir))
	}
	left.stop()
	left.mustRun("", "cluster", "recover", "--config", left.ConfigPath, "--voter", left.memberID())
	left.start()
	f.nodes = []*node{left}

	eventually(t, "the first of the lost ones is removed", func() error { return left.remove(lost[0].memberID()) })
	err := left.remove(lost[1].memberID())
	if err == nil || !strings.Contains(err.Error(), "bank") || !strings.Contains(err.Error(), "no majority") {
		t.Errorf("the loss of journals was accepted by nobody: %v", err)
	}
	requireNoError(t, left.remove(lost[1].memberID(), "--accept-loss"))
	requireNoError(t, left.remove(lost[1].memberID(), "--accept-loss")) // may be repeated
	log, err := os.ReadFile(left.LogPath)
	requireNoError(t, err)
	if !bytes.Contains(log, []byte("gave up copies")) {
		t.Error("the log says nothing of what was given up")
	}
	eventually(t, "the tenant is served", func() error { return left.serves(k) })
	f.reconcile("bank", tr)
	if s, err := left.CLI().ClusterStatus(); err != nil || len(s.Nodes) != 1 {
		t.Errorf("%+v, %v", s, err)
	}

	for i := range 2 {
		fresh := newNode(t)
		fresh.configureMember(2+i, "") // the name of one that was lost, and
		if i == 0 {
			fresh.rename("node-9") // a new one
		}
		f.nodes = append(f.nodes, fresh)
		f.join(fresh)
	}
	f.waitUntilHealthy()
	f.copied()
	more := startTraffic(f.nodes, 1, k.Key, chatBody("x"))
	eventually(t, "requests flow", func() error { return atLeast(more, 20) })
	more.stop()
	left.kill() // the only one that has seen it all
	f.nodes = f.nodes[1:]
	eventually(t, "the tenant is served without the survivor", func() error { return f.nodes[0].serves(k) })
	f.reconcile("bank", more.also(tr))
}

func (n *node) remove(id string, more ...string) error {
	if r := n.run("", append([]string{"cluster", "remove", id, "--reason", "it is lost"}, more...)...); r.ExitCode != 0 {
		return fmt.Errorf("exit %d: %s", r.ExitCode, r.Stderr)
	}
	return nil
}

func (n *node) serves(k testbed.APIKey) error {
	a, err := n.Send(n.t.Context(), k.Key, "chat/completions", chatBody("x"))
	if err != nil || a.Status != 200 {
		return fmt.Errorf("%v, %v", a, err)
	}
	return nil
}

// rename changes the id of a node that has not joined yet.
func (n *node) rename(id string) {
	n.t.Helper()
	config, err := os.ReadFile(n.ConfigPath)
	requireNoError(n.t, err)
	writeFile(n.t, n.ConfigPath, strings.Replace(string(config), "node_id: "+n.memberID(), "node_id: "+id, 1))
}

// copied waits until every journal has all its copies, and each node one.
func (f *cluster) copied() {
	f.t.Helper()
	eventually(f.t, "the journals have their copies", func() error {
		s, err := f.runningNode().CLI().ClusterStatus()
		if err != nil || s.UnderReplicated > 0 {
			return fmt.Errorf("%+v, %v", s, err)
		}
		for _, n := range f.nodes {
			if n.replicas() == 0 {
				return fmt.Errorf("%s has no copy", n.memberID())
			}
		}
		return nil
	})
}

// TestSnapshotThroughAnyNode: a backup that is taken on one node holds what was
// acknowledged on another; one that is damaged or of another cluster is refused on
// any node and changes nothing.
func TestSnapshotThroughAnyNode(t *testing.T) {
	longParallelTest(t)
	f := startCluster(t, 3, "")
	foreign := startCluster(t, 1, "")
	k := f.nodes[0].createTenant("bank", "{}", nil)
	file := filepath.Join(f.nodes[0].Dir, "state.bhsnap")
	for i := range 9 { // each time a key more
		f.nodes[i%3].createKey("bank", "prod")
		var info struct{ Keys, Tenants int }
		requireNoError(t, json.Unmarshal([]byte(f.nodes[(i+1)%3].mustRun("", "cluster", "snapshot", "save", file, "-o", "json")), &info))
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
	good, other := save(f.nodes[0]), save(foreign.nodes[0])
	flipped := bytes.Clone(good)
	flipped[len(flipped)-9] ^= 1
	after := f.nodes[0].createKey("bank", "prod")
	for _, n := range f.nodes {
		for _, c := range []struct {
			name string
			file []byte
			want string
		}{
			{"flipped", flipped, "damaged"}, {"cut", good[:len(good)/2], "damaged"}, {"empty", nil, "damaged"},
			{"junk", make([]byte, 16<<20), "damaged"}, {"longer", append(bytes.Clone(good), 0), "damaged"}, {"foreign", other, "another cluster"},
		} {
			if a := n.restore(c.file); a.Status < 400 || a.Status >= 500 || !strings.Contains(a.Body, c.want) {
				t.Errorf("%s through %s: %s", c.name, n.memberID(), a)
			}
		}
	}
	for _, n := range f.nodes {
		for _, k := range []testbed.APIKey{k, after} { // no provider: but the key is known
			if a := n.post(k.Key, "models", ""); a.Status != 200 {
				t.Errorf("after what was refused: %s", a)
			}
		}
	}
	if a := f.follower().restore(good); a.Status != 200 {
		t.Errorf("the good one: %s", a)
	}
	for _, n := range f.nodes { // at once
		if a := n.post(after.Key, "models", ""); a.Status != 401 {
			t.Errorf("%s has not the older state: %s", n.memberID(), a)
		}
	}
	f.nodes[1].createKey("bank", "prod") // and goes on from it
}

// restore sends a file as the command line does not: unseen.
func (n *node) restore(file []byte) testbed.Response {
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
	return testbed.Response{resp.StatusCode, resp.Header, string(body)}
}

// TestTenantsYoungerThanTheBackup: a tenant that was first used after the backup, and
// one that was made after it, are served again after the restore, and what they used
// in between is on the bill.
func TestTenantsYoungerThanTheBackup(t *testing.T) {
	t.Parallel()
	n := startServer(t, "worker: {idle_timeout: 0s}")
	up := startUpstream(t)
	quiet := n.createTenant("quiet", "{}", up)
	file := filepath.Join(n.Dir, "state.bhsnap")
	n.mustRun("", "cluster", "snapshot", "save", file)
	n.chat(200, quiet.Key, chatBody("x"))
	young := n.createTenant("young", "{}", up)
	n.chat(200, young.Key, chatBody("x"))
	n.waitForUsage("quiet", 1)
	n.waitForUsage("young", 1)

	n.mustRun("", "cluster", "snapshot", "restore", file, "--yes", "--reason", "nonsense was applied")
	n.chat(200, quiet.Key, chatBody("x"))
	n.waitForUsage("quiet", 2)
	n.chat(401, young.Key, chatBody("x"))
	n.waitForUsage("young", 1)
	young = n.createTenant("young", "{}", up)
	n.chat(200, young.Key, chatBody("x"))
	n.waitForUsage("young", 2)
	if lines := n.requestLog("young"); len(lines) != 2 {
		t.Errorf("%d lines in the log, want 2", len(lines))
	}
}
