package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// TestAnyNodeServes: a client may talk to any node; a key that was made through
// one works on all at once, and one that was revoked through one is dead on all
// before the command returns.
func TestAnyNodeServes(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	for _, n := range f.nodes {
		n.chat(200, k.Key, chatBody("x"))
	}
	for round := range 5 {
		k := f.nodes[round%3].createKey("bank", "prod")
		for _, n := range f.nodes {
			n.chat(200, k.Key, chatBody("x"))
		}
		f.nodes[(round+1)%3].mustRun("", "key", "revoke", k.ID)
		for _, n := range f.nodes {
			n.chat(401, k.Key, chatBody("x"))
		}
	}
	for _, n := range f.nodes {
		if a := n.get("/metrics", ""); !strings.Contains(a.Body, "\nbulkhead_cluster_failure_tolerance 1\n") {
			t.Errorf("no alarm metrics: %d %.200s", a.Status, a.Body)
		}
	}
	if row := f.nodes[2].waitForUsage("bank", 18); row.Served != 18 {
		t.Errorf("booked %+v", row)
	}
	if lines := f.nodes[1].requestLog("bank"); len(lines) != 18 {
		t.Errorf("%d lines in the log", len(lines))
	}
}

// TestNodeDies: kill -9 of the node that runs a tenant's worker. The tenant is
// served by another one, the others notice nothing, and every answer that a
// client received whole is on the bill exactly once.
func TestNodeDies(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	victim := f.workerNode("bank")
	survivors := f.others(victim)
	other := ""
	for i := 0; other == ""; i++ { // a neighbour that lives elsewhere
		name := fmt.Sprintf("shop%d", i)
		n := f.nodes[0].createTenant(name, "{}", up)
		f.nodes[0].chat(200, n.Key, chatBody("x"))
		if f.workerNode(name) != victim {
			other = n.Key
		}
	}
	s := survivors[0].openStream(other, chatBody("[[up gate=neighbour chunks=3]]", `"stream":true`))
	s.next()
	tr := startTraffic(survivors, 2, k.Key, chatBody("[[up in=3 out=5]]"))
	eventually(t, "requests flow", func() error { return atLeast(tr, 20) })
	victim.kill()
	before := tr.servedCount()
	began := time.Now()
	eventually(t, "the tenant is served by another node", func() error { return atLeast(tr, before+1) })
	t.Logf("served again %s after the kill", time.Since(began).Round(10*time.Millisecond))
	eventually(t, "requests flow", func() error { return atLeast(tr, before+20) })
	tr.stop()
	up.Gate("neighbour").Release()
	s.requireComplete()
	for _, o := range tr.other {
		if !strings.HasPrefix(o, "503 ") {
			t.Errorf("answered %s", o)
		}
	}
	victim.start()
	f.waitUntilHealthy()
	f.reconcile("bank", tr)
}

func atLeast(tr *traffic, n int) error {
	if have := tr.servedCount(); have < n {
		return fmt.Errorf("%d of %d answers", have, n)
	}
	return nil
}

// reconcile holds the clients' answers against the log: each that was received
// whole is there exactly once, as served, and the report counts the same.
func (f *cluster) reconcile(tenant string, tr *traffic) {
	f.t.Helper()
	n := f.runningNode()
	var lines []testbed.LogRecord
	eventually(f.t, "the report has every line of the log", func() error {
		lines = n.requestLog(tenant)
		rows := n.usageReport("tenant")
		i := slices.IndexFunc(rows, func(r testbed.UsageRow) bool { return r.Tenant == tenant })
		if i < 0 || rows[i].Requests != int64(len(lines)) {
			return fmt.Errorf("%d lines, report %+v", len(lines), rows)
		}
		return nil
	})
	seen := map[string]int{}
	for _, l := range lines {
		seen[l.RequestID]++
	}
	for _, id := range tr.served {
		if seen[id] != 1 {
			f.t.Errorf("request %s was answered and is %d times in the log", id, seen[id])
		}
	}
}

// TestRollingRestart: drain, stop, start, one node after the other, under load:
// not one request fails.
func TestRollingRestart(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	for _, n := range f.nodes {
		f.change(n, "", k.Key)
	}
}

// TestNodeMoves: nodes come back with another address, one after the other, whoever leads, though
// nothing answers at the old one.
func TestNodeMoves(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	for _, n := range f.nodes {
		n.stop()
		n.changeClusterAddress()
		n.start()
		f.waitUntilHealthy()
		n.chat(200, k.Key, chatBody("x"))
	}
}

// memberID is the node's id in the cluster.
func (n *node) memberID() string {
	n.t.Helper()
	config, err := os.ReadFile(n.ConfigPath)
	requireNoError(n.t, err)
	for line := range strings.Lines(string(config)) {
		if id, ok := strings.CutPrefix(line, "node_id: "); ok {
			return strings.TrimSpace(id)
		}
	}
	n.t.Fatal("no node id")
	return ""
}

// TestLimitAcrossNodes: requests through all nodes at once against one limit:
// never one more, and never fewer than fit, also when the owner dies half-way.
func TestLimitAcrossNodes(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{daily: {requests: 60}}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	victim := f.workerNode("bank")
	tr := startTraffic(f.others(victim), 3, k.Key, chatBody("x"))
	eventually(t, "requests flow", func() error { return atLeast(tr, 20) })
	victim.kill()
	eventually(t, "the limit is reached", func() error {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		if !slices.ContainsFunc(tr.other, func(o string) bool { return strings.HasPrefix(o, "429 ") }) {
			return fmt.Errorf("%d answers", len(tr.served))
		}
		return nil
	})
	tr.stop()
	served := len(tr.served) + 1 // and the first
	if served > 60 || served+len(tr.unknown) < 60 {
		t.Errorf("%d served and %d unknown, the limit is 60", served, len(tr.unknown))
	}
	if calls, _, _ := up.Charged(); calls > 60 {
		t.Errorf("the upstream was called %d times", calls)
	}
}

// TestFrozenNode: a whole node stops for longer than its lease and comes back:
// no upstream call and no record of the old epoch.
func TestFrozenNode(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	victim := f.workerNode("bank")
	tr := startTraffic(f.others(victim), 2, k.Key, chatBody("[[up out=5]]"))
	eventually(t, "requests flow", func() error { return atLeast(tr, 20) })
	victim.signalAll(syscall.SIGSTOP)
	before := tr.servedCount()
	eventually(t, "another node serves", func() error { return atLeast(tr, before+20) })
	tr.stop()
	calls, _, _ := up.Charged()
	victim.signalAll(syscall.SIGCONT)
	eventually(t, "the frozen node gave its worker up", func() error {
		if pids := victim.findProcesses("bulkhead-worker tenant=bank"); len(pids) > 0 {
			return fmt.Errorf("%v", pids)
		}
		return nil
	})
	if now, _, _ := up.Charged(); now != calls {
		t.Errorf("%d upstream calls by the old epoch", now-calls)
	}
	f.waitUntilHealthy()
	victim.chat(200, k.Key, chatBody("x"))
	f.reconcile("bank", tr)
}

// TestOwnerCutOff: the owner's lease outlasts the other nodes, so it still calls the
// provider, and what it writes about that reaches nobody before it dies. The others
// take over without it, and then nobody needs the tenant's worker any more. Once the
// first node is back, each call is on the bill, once.
func TestOwnerCutOff(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	owner := f.workerNode("bank")
	survivors := f.others(owner)
	for _, n := range survivors {
		n.kill()
	}
	var tasks sync.WaitGroup
	for range 5 {
		tasks.Go(func() { owner.Send(t.Context(), k.Key, "chat/completions", chatBody("[[up gate=never]]")) })
		<-up.Gate("never").Entered
	}
	owner.kill()
	tasks.Wait()
	for _, n := range survivors {
		tasks.Go(n.start) // none is ready before the other runs
	}
	tasks.Wait()
	eventually(t, "another node serves", func() error { return survivors[0].serves(k) })
	if lines := survivors[0].requestLog("bank"); len(lines) >= len(up.Calls()) {
		t.Fatalf("%d lines in the log: nothing was cut off", len(lines))
	}
	survivors[0].apply("kind: Tenant\nmetadata: {name: bank}\nspec: {owner: owner@bank.example, cost_center: CC-1, idle_timeout: 4s}")
	eventually(t, "the tenant's worker sleeps", func() error {
		for _, n := range survivors {
			if pids := n.findProcesses("bulkhead-worker tenant=bank"); len(pids) > 0 {
				return fmt.Errorf("%v", pids)
			}
		}
		return nil
	})
	owner.start()
	f.waitUntilHealthy()
	calls := len(up.Calls())
	if row := survivors[0].waitForUsage("bank", int64(calls)); row.Unknown != 5 {
		t.Errorf("%d calls of unknown outcome are booked, want 5", row.Unknown)
	}
	if lines := owner.requestLog("bank"); len(lines) != calls {
		t.Errorf("%d lines in the log, the provider was called %d times", len(lines), calls)
	}
}

// TestEmptyMachine: a node's disk is gone for good; an empty machine takes its
// place, and then another node may die.
func TestEmptyMachine(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	tr := startTraffic(f.nodes[:1], 2, k.Key, chatBody("x"))
	eventually(t, "requests flow", func() error { return atLeast(tr, 20) })
	tr.stop()
	lost := f.nodes[2]
	lost.kill()
	f.nodes[0].mustRun("", "cluster", "remove", lost.memberID(), "--reason", "its disk is lost")
	fresh := newNode(t)
	fresh.configureMember(3, "")
	f.nodes[2] = fresh
	f.join(fresh)
	f.waitUntilHealthy()
	eventually(t, "the new machine keeps the tenant's journal", func() error {
		if fresh.replicas() == 0 {
			return errors.New("no copy")
		}
		return nil
	})
	f.workerNode("bank").kill()
	eventually(t, "the tenant is served", func() error {
		a, err := f.runningNode().Send(t.Context(), k.Key, "chat/completions", chatBody("x"))
		if err != nil || a.Status != 200 {
			return fmt.Errorf("%d %s %v", a.Status, a.Body, err)
		}
		return nil
	})
	f.reconcile("bank", tr)
}

// replicas counts the segment files that a node keeps.
func (n *node) replicas() int {
	found, _ := filepath.Glob(filepath.Join(n.DataDir, "tenants", "*", "data", "journal", "*.seg"))
	return len(found)
}

// TestYesterdaysImage: a node whose disk was put back to an earlier state says
// so, does not come up, and does no harm.
func TestYesterdaysImage(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	victim := f.nodes[2]
	victim.stop()
	image := victim.DataDir + ".yesterday"
	copyTree(t, victim.DataDir, image)
	victim.start()
	f.waitUntilHealthy()
	for i := range 20 {
		f.nodes[0].mustRun("", "key", "revoke", f.nodes[0].createKey("bank", "prod").ID)
		f.nodes[i%3].chat(200, k.Key, chatBody("x"))
	}
	victim.kill()
	copyTree(t, image, victim.DataDir)
	r := victim.run("", victim.Args...)
	if r.ExitCode != 4 || !strings.Contains(r.Stderr, "disk_rolled_back") {
		t.Errorf("exit %d, says %s", r.ExitCode, r.Stderr)
	}
	f.nodes[0].chat(200, k.Key, chatBody("x"))
}

// TestDevNodes: `bulkhead dev --nodes 3` is a cluster on loopback; any of its nodes
// answers, and one of them may be killed.
func TestDevNodes(t *testing.T) {
	longParallelTest(t)
	n := newNode(t)
	n.ConfigureDev("--nodes", "3")
	n.start()
	urls := strings.Split(n.DevEnv["BULKHEAD_URLS"], ",")
	if len(urls) != 3 || urls[0] != n.URL {
		t.Fatalf("BULKHEAD_URLS %q, BULKHEAD_URL %q", urls, n.URL)
	}
	ask := func(url string) error {
		n.URL = url
		a, err := n.Send(t.Context(), n.DevEnv["ACME_PROD_KEY"], "chat/completions", `{"model":"echo","messages":[{"role":"user","content":"x"}]}`)
		if err != nil || a.Status != 200 {
			return fmt.Errorf("%d %s %v", a.Status, a.Body, err)
		}
		return nil
	}
	for _, url := range urls {
		requireNoError(t, ask(url))
	}
	pid, err := os.ReadFile(filepath.Join(n.DataDir, "node3", "supervisor.pid"))
	requireNoError(t, err)
	id, err := strconv.Atoi(strings.TrimSpace(string(pid)))
	requireNoError(t, err)
	n.trackProcesses(id)
	requireNoError(t, syscall.Kill(id, syscall.SIGKILL))
	for _, url := range urls[:2] {
		eventually(t, "another node answers", func() error { return ask(url) })
	}
}
