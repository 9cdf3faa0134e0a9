package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const clusterSize = 3

// recoveryTimeout bounds the wait for a cluster to become healthy after a fault. It detects hangs
// and is no performance requirement.
const recoveryTimeout = 10 * time.Minute

// cluster is a set of servers that share a cluster key and an admin token. It is formed with the
// operator's commands: `cluster init`, `cluster token` and `cluster join`.
type cluster struct {
	nodes           []*node
	cliPath         string // the bulkhead program that serves as the CLI
	keyFile         string
	tokenFile       string
	adminToken      string
	lastNodeNumber  int // number in the newest node's ID; only grows, so that IDs are never reused
	unexpectedExits int // how often waitUntilHealthy had to restart a node
}

// newCluster writes the shared secrets of a cluster that has no nodes yet.
func (h *harness) newCluster() (*cluster, error) {
	c := &cluster{
		cliPath:    filepath.Join(h.binDir, "bulkhead"),
		keyFile:    filepath.Join(h.dir, "cluster.key"),
		tokenFile:  filepath.Join(h.dir, "admin.token"),
		adminToken: "bha_" + strings.ToLower(rand.Text()+rand.Text()),
	}
	var key [32]byte
	rand.Read(key[:])
	return c, errors.Join(
		os.WriteFile(c.keyFile, fmt.Appendf(nil, "%x\n", key), 0o600),
		os.WriteFile(c.tokenFile, []byte(c.adminToken+"\n"), 0o600))
}

// configureNode gives n a new node ID and writes its configuration with additional YAML sections. The
// label "seat" holds the ID, so that a tenant can be pinned to the node.
func (c *cluster) configureNode(n *node, extraConfig string) error {
	c.lastNodeNumber++
	id := fmt.Sprintf("node-%d", c.lastNodeNumber)
	n.Token = c.adminToken
	return n.ConfigureServer(testbed.ServerConfig{
		ID:          id,
		ClusterName: "systemtest",
		KeyFile:     c.keyFile,
		TokenFile:   c.tokenFile,
		Extra:       fmt.Sprintf("allow_plain: true\nnode: {labels: {seat: %s}}\n%s", id, extraConfig),
	})
}

// enrollNode configures an empty node, makes it a member (or the founder) of the cluster, and starts it.
func (c *cluster) enrollNode(n *node, extraConfig string) error {
	if err := c.configureNode(n, extraConfig); err != nil {
		return err
	}
	var err error
	if c.lastNodeNumber == 1 {
		err = n.InitCluster()
	} else {
		err = n.JoinCluster(c.cli())
	}
	if err != nil {
		return fmt.Errorf("enroll %s: %w", n.ID, err)
	}
	return n.start()
}

// shuffledNodes returns the nodes in random order. It is safe for concurrent use.
func (c *cluster) shuffledNodes() []*node {
	nodes := slices.Clone(c.nodes)
	mathrand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}

// otherNodes returns all nodes except the given one.
func (c *cluster) otherNodes(except *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == except })
}

// cli returns a CLI that tries all nodes in a new random order, including nodes that are down.
func (c *cluster) cli() testbed.CLI {
	var urls []string
	for _, n := range c.shuffledNodes() {
		urls = append(urls, n.AdminURL)
	}
	return testbed.CLI{Program: c.cliPath, AdminURL: strings.Join(urls, ","), Token: c.adminToken}
}

// runClusterCommand runs `bulkhead cluster ARGS`. It retries failures, because a new leader
// rejects commands until it has heard from the other voters.
func (c *cluster) runClusterCommand(args ...string) error {
	return testbed.Retry(testbed.Timeout, func() error {
		_, err := c.cli().Run("", append([]string{"cluster"}, args...)...)
		return err
	})
}

// shutDown stops all nodes in parallel.
func (c *cluster) shutDown() {
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		wg.Go(n.shutDown)
	}
	wg.Wait()
}

// waitUntilHealthy restarts nodes that have exited by themselves, and waits until the cluster can
// tolerate the loss of a node again. maxLag is the number of journal records by which a node's
// replicas may lag.
func (c *cluster) waitUntilHealthy(maxLag int64) error {
	return testbed.Retry(recoveryTimeout, func() error {
		for _, n := range c.nodes {
			if n.shouldRun && !n.Running() {
				c.unexpectedExits++
				if err := n.start(); err != nil {
					return err
				}
			}
		}
		status, err := c.cli().ClusterStatus()
		if err != nil {
			return err
		}
		if err := c.checkHealth(status, maxLag); err != nil {
			return fmt.Errorf("%w: %+v", err, status)
		}
		return nil
	})
}

// checkHealth requires a leader, every running node to be a live voter, every tenant to be placed,
// and every journal to be fully replicated.
func (c *cluster) checkHealth(status testbed.ClusterStatus, maxLag int64) error {
	// Being a Raft voter is not enough: while a node's journal copies are being repaired, the cluster cannot
	// yet tolerate the loss of another node.
	for _, member := range status.Nodes {
		if member.ReplicaLag > maxLag {
			return fmt.Errorf("the replicas on %s lag by %d records", member.ID, member.ReplicaLag)
		}
	}
	voters := status.LiveVoters()
	for _, n := range c.nodes {
		if n.Running() && !slices.Contains(voters, n.ID) {
			return fmt.Errorf("%s is not a live voter", n.ID)
		}
		if n.shouldRun && !n.Running() {
			return fmt.Errorf("%s has exited", n.ID)
		}
	}

	switch {
	case status.Leader == "":
		return errors.New("there is no leader")
	case len(status.Unassigned) > 0:
		return fmt.Errorf("%d tenants have no node", len(status.Unassigned))
	case status.UnderReplicated > 0:
		return fmt.Errorf("%d journals are under-replicated", status.UnderReplicated)
	}
	return nil
}

// workerNode starts the tenant's worker if necessary and returns the node that runs it.
func (c *cluster) workerNode(tenant, key string) (*node, error) {
	index := -1
	err := testbed.Retry(testbed.Timeout, func() error {
		if err := c.nodes[0].startWorker(key); err != nil {
			return err
		}
		index = slices.IndexFunc(c.nodes, func(n *node) bool { return n.RunsWorker(tenant) })
		if index < 0 {
			return fmt.Errorf("no node runs the worker of %s", tenant)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return c.nodes[index], nil
}

// loadTargetWithCPUMeasurement returns the chat endpoint of via, and measures the CPU time of all nodes.
func (c *cluster) loadTargetWithCPUMeasurement(via *node, key string) loadTarget {
	var pids []string
	for _, n := range c.nodes {
		pids = append(pids, fmt.Sprint(n.Process.Pid))
	}
	return loadTarget{url: via.URL + chatPath, apiKey: key, measuredPIDs: strings.Join(pids, ",")}
}
