package e2e_test

import (
	"fmt"
	"testing"
	"time"
)

// TestClaimsFollowTheirTenant: a claim has its slice on the node that runs the tenant. When
// the tenant moves, the claim is bound anew there, and what it held before is on the bill,
// too, once.
func TestClaimsFollowTheirTenant(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("bank", "{}", up)
	f.nodes[0].chat(200, k.Key, chatBody("x"))
	began := time.Now()
	f.nodes[0].apply(`{kind: SliceClaim, metadata: {name: scoring, tenant: bank}, spec: {cpu: 1, memory: 64MiB}}`)
	var held time.Duration // at least
	for range 2 {
		home := f.workerNode("bank").memberID()
		f.sliceOn(home)
		since := time.Now()
		time.Sleep(time.Second) // to have something to pay for
		held += time.Since(since)
		f.runningNode().mustRun("", "cluster", "drain", home, "--wait")
		f.nodes[0].chat(200, k.Key, chatBody("y"))
		f.runningNode().mustRun("", "cluster", "drain", home, "--off")
	}
	f.sliceOn(f.workerNode("bank").memberID())
	f.runningNode().mustRun("", "delete", "sliceclaim", "scoring", "--tenant", "bank")
	longest := time.Since(began).Milliseconds()
	eventually(t, "the time on all nodes is on the bill", func() error {
		var total int64
		for _, r := range decode[[]heldRow](t, f.runningNode().mustRun("", "usage", "report", "--by", "project,profile", "--tenant", "bank", "-o", "json")) {
			total += r.HeldMS
		}
		if total > longest {
			t.Fatalf("%d ms on the bill; the claim was there for %d", total, longest)
		}
		if total < held.Milliseconds() {
			return fmt.Errorf("%d ms of at least %d", total, held.Milliseconds())
		}
		return nil
	})
}

// sliceOn waits until the only claim has its slice on this node.
func (f *cluster) sliceOn(node string) {
	f.t.Helper()
	eventually(f.t, "the slice is ready on "+node, func() error {
		list := decode[struct {
			Slices []struct{ State, Node string }
		}](f.t, f.runningNode().mustRun("", "gpu", "slices", "-o", "json"))
		if len(list.Slices) != 1 || list.Slices[0].State != "ready" || list.Slices[0].Node != node {
			return fmt.Errorf("%+v", list)
		}
		return nil
	})
}
