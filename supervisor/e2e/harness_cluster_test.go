package e2e_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// cluster is a set of nodes on loopback that is formed with the operator's commands:
// `cluster init`, `cluster token` and `cluster join`.
type cluster struct {
	t     testing.TB
	nodes []*node
}

// startCluster starts a cluster and waits until every node is a voter, so that any single node
// may fail.
func startCluster(t testing.TB, size int, config string) *cluster {
	t.Helper()
	c := newCluster(t, size, config)
	c.start()
	return c
}

// newCluster configures the nodes of a cluster without starting them.
func newCluster(t testing.TB, size int, config string) *cluster {
	t.Helper()
	c := &cluster{t: t}
	for i := range size {
		n := newNode(t)
		n.configureMember(i, config)
		c.nodes = append(c.nodes, n)
	}
	return c
}

func (c *cluster) start() {
	c.t.Helper()
	first := c.nodes[0]
	requireNoError(c.t, first.InitCluster())
	first.start()
	for _, n := range c.nodes[1:] {
		c.join(n)
	}
	c.waitUntilHealthy()
}

// configureMember writes the configuration of the future cluster member "node-<index+1>".
func (n *node) configureMember(index int, config string) {
	n.t.Helper()
	n.ClusterAddr = fmt.Sprint("127.0.0.1:", freePort(n.t))
	requireNoError(n.t, n.ConfigureServer(testbed.ServerConfig{
		ID:          fmt.Sprint("node-", index+1),
		ClusterName: "e2e",
		KeyFile:     filepath.Join(n.Dir, "cluster.key"),
		Extra:       debugLogConfig + config,
	}))
}

// changeClusterAddress gives a stopped node a new cluster port. The old port accepts connections
// but never responds.
func (n *node) changeClusterAddress() {
	n.t.Helper()
	config, err := os.ReadFile(n.ConfigPath)
	requireNoError(n.t, err)
	oldAddr := n.ClusterAddr
	n.ClusterAddr = fmt.Sprint("127.0.0.1:", freePort(n.t))
	writeFile(n.t, n.ConfigPath, strings.Replace(string(config), oldAddr, n.ClusterAddr, 1))

	blackHole, err := net.Listen("tcp", oldAddr)
	requireNoError(n.t, err)
	n.t.Cleanup(func() { blackHole.Close() })
}

// join adds an empty node to the cluster and starts it.
func (c *cluster) join(n *node) {
	c.t.Helper()
	c.addWithoutStarting(n)
	n.start()
}

// addWithoutStarting adds an empty node to the cluster without starting it.
func (c *cluster) addWithoutStarting(n *node) {
	c.t.Helper()
	requireNoError(c.t, n.JoinCluster(c.runningNode().CLI()))
}

// runningNode returns the first node that is running.
func (c *cluster) runningNode() *node {
	for _, n := range c.nodes {
		if n.Running() {
			return n
		}
	}
	c.t.Fatal("no node is running")
	return nil
}

// waitUntilHealthy waits until every node is a live voter.
func (c *cluster) waitUntilHealthy() {
	c.t.Helper()
	eventually(c.t, "the cluster is healthy", func() error {
		status, err := c.runningNode().CLI().ClusterStatus()
		if err != nil {
			return err
		}
		if len(status.LiveVoters()) != len(c.nodes) || status.FailureTolerance != (len(c.nodes)-1)/2 {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
}

// workerNode waits until the tenant's worker is running and returns its node.
func (c *cluster) workerNode(tenant string) *node {
	c.t.Helper()
	index := -1
	testbed.Eventually(c.t, "the worker of "+tenant+" to run", func() bool {
		index = slices.IndexFunc(c.nodes, func(n *node) bool { return n.RunsWorker(tenant) })
		return index >= 0
	})
	return c.nodes[index]
}

// otherNodes returns all nodes except the given one.
func (c *cluster) otherNodes(except *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == except })
}

// traffic is a set of background clients that send one request after another and record the
// outcomes.
type traffic struct {
	mu                       sync.Mutex
	servedRequestIDs         []string // IDs of requests with a complete 200 response
	unknownOutcomeRequestIDs []string // IDs of requests with status 502, whose upstream outcome is unknown
	otherFailures            []string // descriptions of all other outcomes
	stopped                  chan struct{}
	clients                  sync.WaitGroup
}

// failures lists the requests that were not served. The clients must have stopped.
func (tr *traffic) failures() []string {
	return slices.Concat(tr.unknownOutcomeRequestIDs, tr.otherFailures)
}

// startTraffic starts clientsPerNode clients for each of the nodes.
func startTraffic(nodes []*node, clientsPerNode int, key, body string) *traffic {
	tr := &traffic{stopped: make(chan struct{})}
	for _, via := range nodes {
		for range clientsPerNode {
			tr.clients.Go(func() { tr.runClient(via, key, body) })
		}
	}
	return tr
}

func (tr *traffic) runClient(via *node, key, body string) {
	for {
		select {
		case <-tr.stopped:
			return
		case <-via.t.Context().Done():
			return
		default:
		}

		resp, err := via.Send(via.t.Context(), key, "chat/completions", body)
		tr.mu.Lock()
		switch {
		case err != nil:
			tr.otherFailures = append(tr.otherFailures, err.Error())
		case resp.Status == http.StatusOK:
			tr.servedRequestIDs = append(tr.servedRequestIDs, resp.RequestID())
		case resp.Status == http.StatusBadGateway:
			tr.unknownOutcomeRequestIDs = append(tr.unknownOutcomeRequestIDs, resp.RequestID())
		default:
			tr.otherFailures = append(tr.otherFailures, resp.String())
		}
		tr.mu.Unlock()
	}
}

// stop waits for the requests in flight and stops the clients.
func (tr *traffic) stop() {
	close(tr.stopped)
	tr.clients.Wait()
}

func (tr *traffic) servedCount() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.servedRequestIDs)
}
