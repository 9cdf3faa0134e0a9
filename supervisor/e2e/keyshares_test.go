package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// keySharePath returns the path of the file in which the node stores the tenant's key share, a secret that is
// needed to decrypt the tenant's data.
func (n *node) keySharePath(tenant string) string {
	n.t.Helper()
	file, err := n.findKeyShareFile(tenant)
	requireNoError(n.t, err)
	return file
}

func (n *node) findKeyShareFile(tenant string) (string, error) {
	found, err := filepath.Glob(filepath.Join(n.DataDir, "shares", tenant+".*.share"))
	if err == nil && len(found) != 1 {
		err = fmt.Errorf("%s has the shares %v of %s", n.ID, found, tenant)
	}
	return strings.Join(found, ""), err
}

// waitForKeyShareContent waits until, on all given nodes, the file with the tenant's key share (a secret that is needed
// to decrypt its data) contains exactly the bytes in good.
func waitForKeyShareContent(t testing.TB, tenant string, good []byte, nodes ...*node) {
	t.Helper()
	eventually(t, "the key share is intact on every node", func() error {
		for _, n := range nodes {
			file, err := n.findKeyShareFile(tenant)
			if err != nil {
				return err
			}
			share, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			if string(share) != string(good) {
				return fmt.Errorf("%s has a different share", n.ID)
			}
		}
		return nil
	})
}

// Two of three nodes have a damaged copy of a tenant's key share, a secret that is needed to decrypt its data.
// They repair their copies in the background, so the third node may then be lost.
func TestDamagedEncryptionKeySharesAreRestoredFromOtherNodes(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	eventually(t, "the tenant is served", func() error { return c.nodes[0].tryChat(key) })
	owner := c.workerNode("bank")
	good, err := os.ReadFile(owner.keySharePath("bank"))
	requireNoError(t, err)
	others := c.otherNodes(owner)
	waitForKeyShareContent(t, "bank", good, others...)
	for _, n := range others {
		n.stop()
		bad := slices.Clone(good)
		bad[40] ^= 3
		requireNoError(t, os.WriteFile(n.keySharePath("bank"), bad, 0o600))
		n.start()
		c.waitUntilHealthy()
	}
	waitForKeyShareContent(t, "bank", good, others...)
	c.waitUntilReplicated()
	owner.kill()
	eventually(t, "the tenant is served by the others", func() error { return others[0].tryChat(key) })
}

// Nodes are replaced one by one, but the new nodes cannot store a tenant's key share, a secret that is needed
// to decrypt its data. The cluster reports that, and refuses to remove the last node that has the share.
func TestLastNodeHoldingTenantEncryptionKeyShareCannotBeRemoved(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	eventually(t, "the tenant is served", func() error { return c.nodes[0].tryChat(key) })
	last := c.nodes[0]
	file := last.keySharePath("bank")
	good, err := os.ReadFile(file)
	requireNoError(t, err)
	waitForKeyShareContent(t, "bank", good, c.nodes...)
	var blocked []string
	for i, old := range c.nodes[1:] {
		old.kill()
		eventually(t, "the node is removed", func() error { return last.removeMember(old.ID) })
		fresh := newNode(t)
		fresh.configureMember(4+i, "")
		block := filepath.Join(fresh.DataDir, "shares", filepath.Base(file))
		c.nodes[1+i] = fresh
		c.addWithoutStarting(fresh)
		// A directory at this path keeps the node from writing the key share file.
		requireNoError(t, os.MkdirAll(block, 0o700))
		fresh.start()
		blocked = append(blocked, block)
		eventually(t, "the new node has everything except the share", func() error {
			s, err := last.CLI().ClusterStatus()
			if err != nil || len(s.Nodes) != 3 || s.UnderReplicated != 1 || s.FailureTolerance != 1-i {
				return unexpectedResult(s, err)
			}
			for _, n := range s.Nodes {
				reportsShare := n.ID != fresh.ID || slices.Equal(n.Missing, []string{"share/bank"})
				if !n.Voter || !n.Alive || !reportsShare {
					return fmt.Errorf("%+v", n)
				}
			}
			return nil
		})
	}
	if err := c.nodes[1].removeMember(last.ID); err == nil || !strings.Contains(err.Error(), "share/bank") {
		t.Fatalf("the last node with the key share was removed: %v", err)
	}
	for _, dir := range blocked {
		requireNoError(t, os.Remove(dir))
	}
	waitForKeyShareContent(t, "bank", good, c.nodes[1:]...)
	c.waitUntilHealthy()
	c.waitUntilReplicated()
	last.kill()
	eventually(t, "the last original node is removed", func() error { return c.nodes[1].removeMember(last.ID) })
	c.nodes = c.nodes[1:]
	eventually(t, "the new nodes serve the tenant", func() error { return c.nodes[0].tryChat(key) })
}
