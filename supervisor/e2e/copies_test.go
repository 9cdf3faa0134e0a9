package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// shareFile is the file of a tenant's key share on a node.
func (n *node) shareFile(tenant string) string {
	n.t.Helper()
	file, err := n.findShare(tenant)
	requireNoError(n.t, err)
	return file
}

func (n *node) findShare(tenant string) (string, error) {
	found, err := filepath.Glob(filepath.Join(n.DataDir, "shares", tenant+".*.share"))
	if err == nil && len(found) != 1 {
		err = fmt.Errorf("%s has the shares %v of %s", n.memberID(), found, tenant)
	}
	return strings.Join(found, ""), err
}

// sharesAgree waits until nodes have the same share of the tenant as a good one.
func sharesAgree(t testing.TB, tenant string, good []byte, nodes ...*node) {
	t.Helper()
	eventually(t, "the key share is whole on every node", func() error {
		for _, n := range nodes {
			file, err := n.findShare(tenant)
			if err != nil {
				return err
			}
			if b, err := os.ReadFile(file); err != nil || string(b) != string(good) {
				return fmt.Errorf("%s has another one (%v)", n.memberID(), err)
			}
		}
		return nil
	})
}

// TestDamagedKeyShares: the key share of a tenant is damaged on two of three nodes.
// They repair it before anybody needs it, and the third one may be lost.
func TestDamagedKeyShares(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	eventually(t, "the tenant is served", func() error { return f.nodes[0].serves(k) })
	owner := f.workerNode("bank")
	good, err := os.ReadFile(owner.shareFile("bank"))
	requireNoError(t, err)
	others := f.others(owner)
	sharesAgree(t, "bank", good, others...)
	for _, n := range others {
		n.stop()
		bad := []byte(string(good))
		bad[40] ^= 3
		requireNoError(t, os.WriteFile(n.shareFile("bank"), bad, 0o600))
		n.start()
		f.waitUntilHealthy()
	}
	sharesAgree(t, "bank", good, others...)
	f.copied()
	owner.kill()
	eventually(t, "the tenant is served by the others", func() error { return others[0].serves(k) })
}

// TestLastKeyShare: nodes are replaced one after the other, and the new ones cannot
// take a tenant's key share. The cluster says so, and keeps the last node that has it.
func TestLastKeyShare(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	eventually(t, "the tenant is served", func() error { return f.nodes[0].serves(k) })
	last := f.nodes[0]
	file := last.shareFile("bank")
	good, err := os.ReadFile(file)
	requireNoError(t, err)
	sharesAgree(t, "bank", good, f.nodes...)
	var blocked []string
	for i, old := range f.nodes[1:] {
		old.kill()
		eventually(t, "the node is removed", func() error { return last.remove(old.memberID()) })
		fresh := newNode(t)
		fresh.configureMember(4+i, "")
		block := filepath.Join(fresh.DataDir, "shares", filepath.Base(file))
		f.nodes[1+i] = fresh
		f.admit(fresh)
		requireNoError(t, os.MkdirAll(block, 0o700)) // a folder: nothing can be stored in its place
		fresh.start()
		blocked = append(blocked, block)
		eventually(t, "the new node has all but the share", func() error {
			s, err := last.CLI().ClusterStatus()
			if err != nil || len(s.Nodes) != 3 || s.UnderReplicated != 1 || s.FailureTolerance != 1-i {
				return fmt.Errorf("%+v, %v", s, err)
			}
			for _, n := range s.Nodes {
				if !n.Voter || !n.Alive || n.ID == fresh.memberID() && !slices.Equal(n.Lacks, []string{"share/bank"}) {
					return fmt.Errorf("%+v", n)
				}
			}
			return nil
		})
	}
	if err := f.nodes[1].remove(last.memberID()); err == nil || !strings.Contains(err.Error(), "share/bank") {
		t.Fatalf("the last node with the key share was removed: %v", err)
	}
	for _, dir := range blocked {
		requireNoError(t, os.Remove(dir))
	}
	sharesAgree(t, "bank", good, f.nodes[1:]...)
	f.waitUntilHealthy()
	f.copied()
	last.kill()
	eventually(t, "the last of the old ones is removed", func() error { return f.nodes[1].remove(last.memberID()) })
	f.nodes = f.nodes[1:]
	eventually(t, "the tenant is served by new nodes alone", func() error { return f.nodes[0].serves(k) })
}
