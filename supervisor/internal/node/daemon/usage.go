package daemon

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// maxUsageFlushTimeout is the longest time that a usage report waits for workers to send their pending
// receipts; see Node.usageFlushTimeout.
const maxUsageFlushTimeout = 5 * time.Second

// flushingLedger implements admin.Usage. It flushes the workers' receipts before each query, so
// that a report includes the requests that completed before it.
type flushingLedger struct{ node *Node }

// Report implements admin.Usage.
func (l flushingLedger) Report(query ledger.Query) ([]ledger.Row, error) {
	l.node.flushUsage(queriedTenants(query))
	return l.node.ledger.Report(query)
}

// Explain implements admin.Usage.
func (l flushingLedger) Explain(query ledger.Query) ([]ledger.CostDriver, error) {
	l.node.flushUsage(queriedTenants(query))
	return l.node.ledger.Explain(query)
}

// queriedTenants returns the tenants that a query covers, or nil if it covers all.
func queriedTenants(query ledger.Query) []bulkhead.TenantID {
	if query.Tenant != "" {
		return []bulkhead.TenantID{query.Tenant}
	}
	return query.AllowedTenants
}

// usageFlushTimeout returns how long a usage report waits for workers to send their pending receipts. The report
// then waits as long again for the ledger to commit them.
func (n *Node) usageFlushTimeout() time.Duration {
	return min(n.cfg.Worker.ReceiptInterval/2, maxUsageFlushTimeout)
}

// flushUsage flushes the workers of the given tenants (nil means all) on every node, and waits until
// this node's ledger has their receipts. It does not wait for a worker or node that is late.
func (n *Node) flushUsage(ids []bulkhead.TenantID) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*n.usageFlushTimeout())
	defer cancel()

	var remote sync.WaitGroup
	defer remote.Wait()
	for _, node := range n.otherNodesRunningTenants(ids) {
		remote.Go(func() {
			var lastSeqs map[bulkhead.TenantID]uint64
			if err := n.transport.Call(ctx, node, callFlushUsage, ids, &lastSeqs); err == nil {
				n.waitForUsageInLedger(ctx, lastSeqs)
			}
		})
	}
	n.waitForUsageInLedger(ctx, n.flushUsageOfLocalWorkers(ids))
}

// otherNodesRunningTenants returns the other nodes to which any of the tenants (nil means all) is assigned.
func (n *Node) otherNodesRunningTenants(ids []bulkhead.TenantID) []string {
	if ids == nil {
		ids = n.view().Tenants()
	}
	var nodes []string
	for _, id := range ids {
		if node, remote := n.remoteNodeOf(id); remote && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// flushUsageOfLocalWorkers flushes the tenants' workers on this node and returns the sequence number of
// each worker's last receipt.
func (n *Node) flushUsageOfLocalWorkers(ids []bulkhead.TenantID) map[bulkhead.TenantID]uint64 {
	ctx, cancel := context.WithTimeout(context.Background(), n.usageFlushTimeout())
	defer cancel()
	return n.tenants.Flush(ctx, ids)
}

// handleUsageFlush handles callFlushUsage: it makes the tenants' workers on this node send their pending receipts,
// and returns the sequence number of each worker's last receipt.
func (n *Node) handleUsageFlush(_ context.Context, ids []bulkhead.TenantID) (map[bulkhead.TenantID]uint64, error) {
	return n.flushUsageOfLocalWorkers(ids), nil
}

// waitForUsageInLedger waits until the ledger includes each tenant's journal up to its sequence number in
// lastSeqs, or until ctx ends.
func (n *Node) waitForUsageInLedger(ctx context.Context, lastSeqs map[bulkhead.TenantID]uint64) {
	changed, stop := n.cluster.Watch()
	defer stop()
	for id, seq := range lastSeqs {
		for {
			if t, ok := n.view().Tenant(id); !ok || t.AppliedSeq >= seq {
				break
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}
