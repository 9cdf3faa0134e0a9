package e2e_test

import (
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

// A key created through one node works on all nodes at once. A key revoked through one node is
// rejected by all nodes before the command returns.
func TestCreatingOrRevokingAPIKeyTakesEffectOnEveryNode(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	for _, n := range c.nodes {
		n.chat(200, key.Key, chatBody("x"))
	}
	for round := range 5 {
		key := c.nodes[round%3].createKey("bank", "prod")
		for _, n := range c.nodes {
			n.chat(200, key.Key, chatBody("x"))
		}
		c.nodes[(round+1)%3].mustRun("", "key", "revoke", key.ID)
		for _, n := range c.nodes {
			n.chat(401, key.Key, chatBody("x"))
		}
	}
	for _, n := range c.nodes {
		if resp := n.adminGet("/metrics", ""); !strings.Contains(resp.Body, "\nbulkhead_cluster_failure_tolerance 1\n") {
			t.Errorf("the failure tolerance metric is missing: %d %.200s", resp.Status, resp.Body)
		}
	}
	if row := c.nodes[2].waitForUsage("bank", 18); row.Served != 18 {
		t.Errorf("usage is %+v", row)
	}
	if lines := c.nodes[1].requestLog("bank"); len(lines) != 18 {
		t.Errorf("%d records in the log", len(lines))
	}
}

// After the node of a tenant's worker is killed, another node serves the tenant, other tenants are
// unaffected, and every complete response is billed exactly once.
func TestTenantFailsOverWhenItsNodeDies(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	victim := c.workerNode("bank")
	survivors := c.otherNodes(victim)
	other := ""
	for i := 0; other == ""; i++ { // Find a tenant that runs on another node.
		name := fmt.Sprintf("shop%d", i)
		n := c.nodes[0].createTenant(name, "{}", upstream)
		c.nodes[0].chat(200, n.Key, chatBody("x"))
		if c.workerNode(name) != victim {
			other = n.Key
		}
	}
	s := survivors[0].openStream(other, chatBody("[[up gate=neighbor chunks=3]]", `"stream":true`))
	s.nextEvent()
	tr := startTraffic(survivors, 2, key.Key, chatBody("[[up in=3 out=5]]"))
	tr.waitForServed(t, 20)
	victim.kill()
	before := tr.servedCount()
	began := time.Now()
	tr.waitForServed(t, before+1)
	t.Logf("served again %s after the kill", time.Since(began).Round(10*time.Millisecond))
	tr.waitForServed(t, before+20)
	tr.stop()
	upstream.Gate("neighbor").Release()
	s.requireComplete()
	for _, o := range tr.otherFailures {
		if !strings.HasPrefix(o, "503 ") {
			t.Errorf("unexpected outcome %s", o)
		}
	}
	victim.start()
	c.waitUntilHealthy()
	c.checkRequestsLoggedAndBilledOnce("bank", tr)
}

// waitForServed waits until at least count requests have been served.
func (tr *traffic) waitForServed(t testing.TB, count int) {
	t.Helper()
	testbed.Eventually(t, fmt.Sprintf("%d served requests", count), func() bool { return tr.servedCount() >= count })
}

// checkRequestsLoggedAndBilledOnce checks that every request that succeeded for the background clients in tr is in
// the tenant's log exactly once, and that the usage report counts as many requests as the log.
func (c *cluster) checkRequestsLoggedAndBilledOnce(tenant string, tr *traffic) {
	c.t.Helper()
	n := c.runningNode()
	var lines []testbed.LogRecord
	eventually(c.t, "the report has every line of the log", func() error {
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
	for _, id := range tr.servedRequestIDs {
		if seen[id] != 1 {
			c.t.Errorf("request %s was served and is logged %d times", id, seen[id])
		}
	}
}

func TestRollingRestartFailsNoRequest(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	for _, n := range c.nodes {
		c.restartUnderLoad(n, programPath("bulkhead"), key.Key)
	}
}

// Each node in turn, including the leader, restarts with a new cluster address while the old
// address accepts connections and never responds.
func TestNodesRejoinWithNewAddresses(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	for _, n := range c.nodes {
		n.stop()
		n.changeClusterAddress()
		n.start()
		c.waitUntilHealthy()
		n.chat(200, key.Key, chatBody("x"))
	}
}

// Requests through several nodes use up a limit exactly, even if the tenant's node dies halfway.
func TestTenantRequestLimitIsEnforcedExactlyAcrossNodesAndFailover(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{daily: {requests: 60}}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	victim := c.workerNode("bank")
	tr := startTraffic(c.otherNodes(victim), 3, key.Key, chatBody("x"))
	tr.waitForServed(t, 20)
	victim.kill()
	eventually(t, "the limit is reached", func() error {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		if !slices.ContainsFunc(tr.otherFailures, func(o string) bool { return strings.HasPrefix(o, "429 ") }) {
			return fmt.Errorf("%d requests were served", len(tr.servedRequestIDs))
		}
		return nil
	})
	tr.stop()
	served := len(tr.servedRequestIDs) + 1 // The 1 is the request that was sent before the background clients started.
	if served > 60 || served+len(tr.unknownOutcomeRequestIDs) < 60 {
		t.Errorf("%d served and %d unknown, the limit is 60", served, len(tr.unknownOutcomeRequestIDs))
	}
	if calls, _, _ := upstream.Charged(); calls > 60 {
		t.Errorf("the upstream was called %d times", calls)
	}
}

// A node is paused for longer than its lease, its time-limited right to serve tenants. When it resumes, it
// must neither call a provider nor write a record for the tenant that another node has taken over.
func TestPausedNodeStopsServingTenantThatAnotherNodeTookOver(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	victim := c.workerNode("bank")
	tr := startTraffic(c.otherNodes(victim), 2, key.Key, chatBody("[[up out=5]]"))
	tr.waitForServed(t, 20)
	victim.signalAll(syscall.SIGSTOP)
	before := tr.servedCount()
	tr.waitForServed(t, before+20)
	tr.stop()
	calls, _, _ := upstream.Charged()
	victim.signalAll(syscall.SIGCONT)
	testbed.Eventually(t, "the resumed node to stop its worker", func() bool { return len(victim.findProcesses(testbed.WorkerTitle+"bank")) == 0 })
	if now, _, _ := upstream.Charged(); now != calls {
		t.Errorf("%d upstream calls by the old epoch", now-calls)
	}
	c.waitUntilHealthy()
	victim.chat(200, key.Key, chatBody("x"))
	c.checkRequestsLoggedAndBilledOnce("bank", tr)
}

// The other nodes die. Until its lease expires, the tenant's node keeps calling the provider, but cannot
// replicate its records of those calls. It then dies too, and the others restart and take over. When it
// returns, each of those calls is billed exactly once, even though the tenant is idle and has no running
// worker.
func TestProviderCallsKnownOnlyToDeadNodeAreBilledWhenItReturns(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	owner := c.workerNode("bank")
	survivors := c.otherNodes(owner)
	for _, n := range survivors {
		n.kill()
	}
	var tasks sync.WaitGroup
	for range 5 {
		tasks.Go(func() { owner.Send(t.Context(), key.Key, "chat/completions", chatBody("[[up gate=never]]")) })
		<-upstream.Gate("never").Entered
	}
	owner.kill()
	tasks.Wait()
	for _, n := range survivors {
		tasks.Go(n.start) // Neither node becomes ready without the other.
	}
	tasks.Wait()
	eventually(t, "another node serves", func() error { return survivors[0].tryChat(key) })
	if lines := survivors[0].requestLog("bank"); len(lines) >= len(upstream.Calls()) {
		t.Fatalf("the log has %d records, so no intent was left unreplicated", len(lines))
	}
	survivors[0].apply("kind: Tenant\nmetadata: {name: bank}\nspec: {owner: owner@bank.example, cost_center: CC-1, idle_timeout: 4s}")
	testbed.Eventually(t, "the worker to hibernate", func() bool {
		return !slices.ContainsFunc(survivors, func(n *node) bool { return n.RunsWorker("bank") })
	})

	owner.start()
	c.waitUntilHealthy()
	calls := len(upstream.Calls())
	if row := survivors[0].waitForUsage("bank", int64(calls)); row.Unknown != 5 {
		t.Errorf("the ledger has %d calls of unknown outcome, want 5", row.Unknown)
	}
	if lines := owner.requestLog("bank"); len(lines) != calls {
		t.Errorf("%d records in the log, the provider was called %d times", len(lines), calls)
	}
}

// After an empty machine has replaced a lost node, the cluster survives the loss of another node.
func TestReplacementNodeRestoresFaultTolerance(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	tr := startTraffic(c.nodes[:1], 2, key.Key, chatBody("x"))
	tr.waitForServed(t, 20)
	tr.stop()
	lost := c.nodes[2]
	lost.kill()
	c.nodes[0].mustRun("", "cluster", "remove", lost.ID, "--reason", "its disk is lost")
	fresh := newNode(t)
	fresh.configureMember(3, "")
	c.nodes[2] = fresh
	c.join(fresh)
	c.waitUntilHealthy()
	testbed.Eventually(t, "the new node to replicate the journal", func() bool { return fresh.journalSegmentCount() > 0 })

	c.workerNode("bank").kill()
	eventually(t, "the tenant is served", func() error { return c.runningNode().tryChat(key) })
	c.checkRequestsLoggedAndBilledOnce("bank", tr)
}

// journalSegmentCount returns the number of files (segments) on the node that make up journals, the tenants'
// write-ahead logs of requests.
func (n *node) journalSegmentCount() int {
	found, _ := filepath.Glob(filepath.Join(n.DataDir, "tenants", "*", "data", "journal", "*.seg"))
	return len(found)
}

func TestNodeWithRolledBackDiskRefusesToStart(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	victim := c.nodes[2]
	victim.stop()
	image := victim.DataDir + ".backup"
	copyTree(t, victim.DataDir, image)
	victim.start()
	c.waitUntilHealthy()
	for i := range 20 {
		c.nodes[0].mustRun("", "key", "revoke", c.nodes[0].createKey("bank", "prod").ID)
		c.nodes[i%3].chat(200, key.Key, chatBody("x"))
	}
	victim.kill()
	copyTree(t, image, victim.DataDir)
	result := victim.run("", victim.Args...)
	if result.ExitCode != 4 || !strings.Contains(result.Stderr, "disk_rolled_back") {
		t.Errorf("exit %d: %s", result.ExitCode, result.Stderr)
	}
	c.nodes[0].chat(200, key.Key, chatBody("x"))
}

// `bulkhead dev --nodes 3` starts a cluster on loopback in which every node serves requests.
func TestDevClusterSurvivesLossOfANode(t *testing.T) {
	longParallelTest(t)
	n := newNode(t)
	n.ConfigureDev("--nodes", "3")
	n.start()
	urls := strings.Split(n.DevEnv["BULKHEAD_URLS"], ",")
	if len(urls) != 3 || urls[0] != n.URL {
		t.Fatalf("BULKHEAD_URLS %q, BULKHEAD_URL %q", urls, n.URL)
	}
	ask := func(url string) error {
		resp, err := newClientOnlyNode(t, url).Send(t.Context(), n.DevEnv["ACME_PROD_KEY"], "chat/completions", echoBody("x"))
		if err != nil || resp.Status != 200 {
			return unexpectedResult(resp, err)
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
		eventually(t, "a surviving node serves", func() error { return ask(url) })
	}
}
