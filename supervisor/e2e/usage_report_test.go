package e2e_test

import (
	"syscall"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// delayedUsageFlushConfig makes workers send their receipts so rarely that only an explicit flush gets them
// into a report.
const delayedUsageFlushConfig = "worker: {receipt_interval: 60s}"

// requireUsageWithoutWaiting requests one usage report, which must already have the tenant's requests.
func (n *node) requireUsageWithoutWaiting(tenant string, requests int64, more ...string) {
	n.t.Helper()
	rows := n.usageReport("tenant", more...)
	for _, r := range rows {
		if r.Tenant == tenant && r.Requests == requests {
			return
		}
	}
	n.t.Fatalf("want %d requests of %s, the report has %+v", requests, tenant, rows)
}

// Requesting a usage report makes the workers send their pending receipts. One hanging worker does not
// hold back the receipts of other workers.
func TestUsageReportIncludesLatestRequests(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, delayedUsageFlushConfig), startUpstream(t)
	key, other := n.createTenant("fresh", "{}", upstream), n.createTenant("frozen", "{}", upstream)
	n.chat(200, key.Key, chatBody("served"))
	n.requireUsageWithoutWaiting("fresh", 1)
	n.chat(404, key.Key, chatBodyFor("none", "refused"))
	n.requireUsageWithoutWaiting("fresh", 2, "--tenant", "fresh")

	n.chat(200, other.Key, chatBody("never sent"))
	pid := n.requireSingleProcess(testbed.WorkerTitle + "frozen")
	requireNoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	defer syscall.Kill(pid, syscall.SIGCONT)
	n.chat(200, key.Key, chatBody("served"))
	n.requireUsageWithoutWaiting("fresh", 3)
}

func TestUsageReportIncludesRequestsJustServedByOtherNodes(t *testing.T) {
	longParallelTest(t)
	c := startCluster(t, 3, delayedUsageFlushConfig)
	key := c.runningNode().createTenant("fresh", "{}", startUpstream(t))
	c.runningNode().chat(200, key.Key, chatBody("starts the worker"))
	for i, n := range c.otherNodes(c.workerNode("fresh")) {
		n.chat(200, key.Key, chatBody("served"))
		n.requireUsageWithoutWaiting("fresh", int64(i+2), []string{"--tenant", "fresh"}[:2*i]...)
	}
}
