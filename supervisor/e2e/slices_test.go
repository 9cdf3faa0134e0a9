package e2e_test

import (
	"fmt"
	"testing"
	"time"
)

// A tenant's reserved share of a GPU or CPU (its slice) is on the node that runs the tenant. When the tenant
// moves, it gets a slice on the new node, and the time on each node is billed exactly once.
func TestComputeReservationFollowsItsTenantToAnotherNode(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("bank", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody("x"))
	began := time.Now()
	c.nodes[0].apply(`{kind: SliceClaim, metadata: {name: scoring, tenant: bank}, spec: {cpu: 1, memory: 64MiB}}`)
	var held time.Duration // lower bound of the billable time
	for range 2 {
		origin := c.workerNode("bank").ID
		c.waitForComputeSliceOnNode(origin)
		since := time.Now()
		time.Sleep(time.Second) // Accumulate billable time.
		held += time.Since(since)
		c.runningNode().mustRun("", "cluster", "drain", origin, "--wait")
		c.nodes[0].chat(200, key.Key, chatBody("y"))
		c.runningNode().mustRun("", "cluster", "drain", origin, "--off")
	}
	c.waitForComputeSliceOnNode(c.workerNode("bank").ID)
	c.runningNode().mustRun("", "delete", "sliceclaim", "scoring", "--tenant", "bank")
	longest := time.Since(began).Milliseconds()
	eventually(t, "the time on all nodes is on the bill", func() error {
		var total int64
		for _, r := range c.runningNode().reservedComputeUsage("bank", "project,profile") {
			total += r.HeldMS
		}
		if total > longest {
			t.Fatalf("%d ms are billed, but the claim existed for %d ms", total, longest)
		}
		if total < held.Milliseconds() {
			return fmt.Errorf("%d ms of at least %d", total, held.Milliseconds())
		}
		return nil
	})
}

// waitForComputeSliceOnNode waits until the cluster's only slice, a reserved share of a GPU or CPU, is ready
// on the given node.
func (c *cluster) waitForComputeSliceOnNode(node string) {
	c.t.Helper()
	eventually(c.t, "the slice is ready on "+node, func() error {
		list := decode[struct {
			Slices []struct{ State, Node string }
		}](c.t, c.runningNode().mustRun("", "gpu", "slices", "-o", "json"))
		if len(list.Slices) != 1 || list.Slices[0].State != "ready" || list.Slices[0].Node != node {
			return fmt.Errorf("%+v", list)
		}
		return nil
	})
}
