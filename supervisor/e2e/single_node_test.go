package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// A provider is renamed while the worker still holds receipts that it has not sent to the ledger. They
// must be billed under the old name, whatever the size of the cluster.
func TestUsageKeepsTheNameOfADeletedProvider(t *testing.T) {
	check := func(t *testing.T, n *node) {
		upstream := startUpstream(t)
		key := n.createTenant("bank", "{}", upstream)
		for range 5 {
			n.chat(200, key.Key, chatBody("x"))
		}
		renamed := testbed.Tenant{Name: "bank"}.Manifests() + "---\n" + providerManifests("bank", "renamed", upstream, "")
		n.mustRun(renamed, "apply", "-f", "-", "--prune", "--yes")

		n.waitForUsage("bank", 5)
		rows := decode[[]struct {
			Provider string
			Served   int
		}](t, n.mustRun("", "usage", "report", "--by", "provider", "-o", "json"))
		if len(rows) != 1 || rows[0].Provider != "up" || rows[0].Served != 5 {
			t.Errorf("got %+v, want 5 requests under the provider \"up\"", rows)
		}
	}
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		check(t, startServer(t, delayedUsageFlushConfig))
	})
	t.Run("three nodes", func(t *testing.T) {
		longParallelTest(t)
		check(t, startCluster(t, 3, delayedUsageFlushConfig).runningNode())
	})
}

func TestSingleNodeIsItsOwnRaftLeaderAndOpensNoPortForPeers(t *testing.T) {
	t.Parallel()
	n := startDevNode(t)
	eventually(t, "the node is the only voter", func() error {
		status, err := n.CLI().ClusterStatus()
		if err != nil || status.Leader != "dev" || len(status.LiveVoters()) != 1 {
			return fmt.Errorf("status %+v: %w", status, err)
		}
		return nil
	})

	if ports := countListeningPorts(t, n.Process.Pid); ports != 2 {
		t.Errorf("the node listens on %d TCP ports, want the data port and the admin port", ports)
	}
	n.expectFailure(1, "cluster.advertise", "cluster", "token")
}

// countListeningPorts returns the number of TCP sockets on which a process listens.
func countListeningPorts(t *testing.T, pid int) (count int) {
	t.Helper()
	descriptors, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	requireNoError(t, err)
	open := map[string]bool{}
	for _, descriptor := range descriptors {
		target, _ := os.Readlink(descriptor)
		open[target] = true
	}

	const stateColumn, inodeColumn, stateListen = 3, 9, "0A"
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, _ := os.ReadFile(table) // tcp6 is missing without IPv6
		for line := range strings.Lines(string(text)) {
			fields := strings.Fields(line)
			if len(fields) > inodeColumn && fields[stateColumn] == stateListen && open["socket:["+fields[inodeColumn]+"]"] {
				count++
			}
		}
	}
	return count
}

func TestSingleNodeKeepsItsWorkerProcessesAfterBeingPaused(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "")
	key := n.createTenant("bank", "{}", startUpstream(t))
	n.chat(200, key.Key, chatBody("before"))
	n.waitForUsage("bank", 1)
	worker := n.requireSingleProcess(testbed.WorkerTitle + "bank")

	n.signalAll(syscall.SIGSTOP)
	// The processes stay stopped for longer than a node's lease lasts.
	time.Sleep(lease.TTL + lease.Margin + time.Second)
	n.signalAll(syscall.SIGCONT)

	n.chat(200, key.Key, chatBody("after"))
	if now := n.requireSingleProcess(testbed.WorkerTitle + "bank"); now != worker {
		t.Errorf("the worker was replaced: process %d, was %d", now, worker)
	}
}

// A worker that started on a single node does not replicate its journal. It must be replaced when
// other nodes join, so that its earlier records survive the loss of the first node.
func TestSingleNodeGrowsToThreeUnderLoad(t *testing.T) {
	longParallelTest(t)
	c := newCluster(t, 3, "")
	first := c.nodes[0]
	writeFile(t, filepath.Join(first.Dir, "cluster.key"), strings.Repeat("0123456789abcdef", 4))
	first.start()
	key := first.createTenant("bank", "{}", startUpstream(t))
	early := first.chat(200, key.Key, chatBody("on one node"))

	traffic := startTraffic([]*node{first}, 1, key.Key, chatBody("x"))
	c.join(c.nodes[1])
	c.join(c.nodes[2])
	c.waitUntilHealthy()
	eventually(t, "the journal has three replicas", func() error {
		status, err := first.CLI().ClusterStatus()
		if err != nil || status.UnderReplicated > 0 {
			return fmt.Errorf("status %+v: %w", status, err)
		}
		return nil
	})
	traffic.stop()
	if len(traffic.otherFailures)+len(traffic.unknownOutcomeRequestIDs) > 0 {
		t.Errorf("requests failed while the cluster grew: %q %q", traffic.otherFailures, traffic.unknownOutcomeRequestIDs)
	}

	first.kill()
	survivor := c.nodes[1]
	testbed.Eventually(t, "another node to serve the tenant", func() bool {
		return survivor.post(key.Key, "chat/completions", chatBody("x")).Status == 200
	})
	survivor.waitForLogRecord("bank", early.RequestID())
	survivor.waitForUsage("bank", int64(traffic.servedCount())+2)
}
