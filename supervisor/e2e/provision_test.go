package e2e_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// newProvisionedCluster returns three stopped nodes with the files of `bulkhead config init`. The nodes use
// the standard ports on random loopback addresses.
func newProvisionedCluster(t *testing.T) *cluster {
	t.Helper()
	dir, err := os.MkdirTemp("", "e2e-")
	requireNoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	var network [2]byte
	rand.Read(network[:])

	c := &cluster{t: t}
	args := []string{"config", "init", "--dir", dir}
	for i := 1; i <= 3; i++ {
		n := newNode(t)
		n.ID = fmt.Sprint("n", i)
		host := fmt.Sprintf("127.%d.%d.%d", network[0]|1, network[1], i)
		n.URL = "https://" + host + ":8080"
		n.AdminURL = "https://" + host + ":8081"
		n.DataDir = filepath.Join(dir, n.ID, "data")
		n.ConfigPath = filepath.Join(dir, n.ID, "server.yaml")
		n.Args = []string{"server", "-c", n.ConfigPath}
		n.CLIEnv = []string{"BULKHEAD_CA_FILE=" + filepath.Join(dir, "ca.crt")}
		c.nodes = append(c.nodes, n)
		args = append(args, n.ID+"="+host)
	}
	c.nodes[0].mustRun("", args...)

	token, err := os.ReadFile(filepath.Join(dir, "admin.token"))
	requireNoError(t, err)
	for _, n := range c.nodes {
		n.Token = strings.TrimSpace(string(token))
	}
	return c
}

func (n *node) adminTokenFile() string {
	return filepath.Join(filepath.Dir(n.ConfigPath), "admin.token")
}

// waitUntilReady waits with `bulkhead health`.
func (n *node) waitUntilReady() {
	n.t.Helper()
	if result := n.run("", "health", "--wait", testbed.Timeout.String()); result.ExitCode != 0 {
		n.t.Fatalf("%s is not ready: %+v\n%s", n.ID, result, n.LogTail())
	}
}

// The subtests follow docs/operate/rotation.md and docs/operate/disaster-recovery.md.
func TestProvisionedNodesFormClusterWithTLSInAnyOrder(t *testing.T) {
	longParallelTest(t)
	c := newProvisionedCluster(t)
	first, last := c.nodes[0], c.nodes[2]
	requireNoError(t, last.Start())
	testbed.Eventually(t, "the last node to wait for the cluster", func() bool { return strings.Contains(last.LogTail(), "will retry") })
	requireNoError(t, c.nodes[1].Start())
	requireNoError(t, first.Start())
	c.waitUntilHealthy()

	t.Run("replacing the admin token on every node revokes the old one", func(t *testing.T) {
		oldToken := first.Token
		newToken := rand.Text() + rand.Text()
		for _, n := range c.nodes {
			writeFile(t, n.adminTokenFile(), newToken+"\n")
			n.stop()
			requireNoError(t, n.Start())
			n.waitUntilReady()
		}
		for _, n := range c.nodes {
			n.Token = oldToken
			n.forSubtest(t).expectFailure(1, "admin token", "whoami")
			n.Token = newToken
			n.forSubtest(t).mustRun("", "whoami")
		}
		c.waitUntilHealthy()
	})

	t.Run("a node with a new disk joins only after it was removed", func(t *testing.T) {
		last.stop()
		requireNoError(t, os.RemoveAll(last.DataDir))
		last.forSubtest(t).expectFailure(2, "already a member", last.Args...)

		eventually(t, "the node is removed", func() error {
			_, err := first.CLI().Run("", "cluster", "remove", last.ID, "--reason", "disk failed")
			return err
		})
		tokenFile := last.adminTokenFile()
		writeFile(t, tokenFile, strings.Repeat("x", 32))
		last.forSubtest(t).expectFailure(2, "admin.token_file", last.Args...)

		writeFile(t, tokenFile, last.Token)
		requireNoError(t, last.Start())
		c.waitUntilHealthy()
	})
}
