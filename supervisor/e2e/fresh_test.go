package e2e_test

import (
	"syscall"
	"testing"
)

// rarely makes workers send receipts by themselves so seldom that only a flush explains a report.
const rarely = "worker: {receipt_interval: 60s}"

// reportsAtOnce asks once for a report, which must have so many requests of the tenant.
func (n *node) reportsAtOnce(tenant string, requests int64, more ...string) {
	n.t.Helper()
	rows := n.usageReport("tenant", more...)
	for _, r := range rows {
		if r.Tenant == tenant && r.Requests == requests {
			return
		}
	}
	n.t.Fatalf("want %d requests of %s, the report has %+v", requests, tenant, rows)
}

// TestReportHasWhatWasAnswered: nobody has to wait between a request and its report, and a worker that
// hangs keeps nobody else's requests out of it.
func TestReportHasWhatWasAnswered(t *testing.T) {
	t.Parallel()
	n, up := startServer(t, rarely), startUpstream(t)
	k, other := n.createTenant("fresh", "{}", up), n.createTenant("frozen", "{}", up)
	n.chat(200, k.Key, chatBody("served"))
	n.reportsAtOnce("fresh", 1)
	n.chat(404, k.Key, chatBodyFor("none", "refused"))
	n.reportsAtOnce("fresh", 2, "--tenant", "fresh")

	n.chat(200, other.Key, chatBody("never sent"))
	pid := n.onlyProcess("bulkhead-worker tenant=frozen")
	requireNoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	defer syscall.Kill(pid, syscall.SIGCONT)
	n.chat(200, k.Key, chatBody("served"))
	n.reportsAtOnce("fresh", 3)
}

// TestReportAsksOtherNodes: the same holds on nodes that do not run the tenant's worker.
func TestReportAsksOtherNodes(t *testing.T) {
	longParallelTest(t)
	f := startCluster(t, 3, rarely)
	k := f.runningNode().createTenant("fresh", "{}", startUpstream(t))
	f.runningNode().chat(200, k.Key, chatBody("starts the worker"))
	for i, n := range f.others(f.workerNode("fresh")) {
		n.chat(200, k.Key, chatBody("served"))
		n.reportsAtOnce("fresh", int64(i+2), []string{"--tenant", "fresh"}[:2*i]...)
	}
}
