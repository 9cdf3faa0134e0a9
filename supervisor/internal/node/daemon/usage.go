package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// callFlush is the call that runs tenants.Manager.Flush on another node.
const callFlush = "usage/flush"

// freshUsage implements admin.Usage so that a report includes the requests that were answered before it.
type freshUsage struct{ n *Node }

func (u freshUsage) Report(q ledger.Query) ([]ledger.Row, error) {
	u.n.awaitUsage(q)
	return u.n.ledger.Report(q)
}

func (u freshUsage) Explain(q ledger.Query) ([]ledger.CostDriver, error) {
	u.n.awaitUsage(q)
	return u.n.ledger.Explain(q)
}

func (u freshUsage) flush() { u.n.awaitUsage(ledger.Query{}) }

// flushTime returns how long a report waits for workers, and again for the ledger.
func (n *Node) flushTime() time.Duration { return min(n.cfg.Worker.ReceiptInterval/2, 5*time.Second) }

// awaitUsage flushes the workers of q's tenants on all nodes, and waits until this node's ledger has
// their receipts. It gives up on a worker or node that is late.
func (n *Node) awaitUsage(q ledger.Query) {
	ids := q.AllowedTenants
	if q.Tenant != "" {
		ids = []bulkhead.TenantID{q.Tenant}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*n.flushTime())
	defer cancel()
	var others sync.WaitGroup
	defer others.Wait()
	asked, view, all := map[string]bool{"": true, n.cfg.NodeID: true}, n.view(), ids
	if all == nil && n.member != nil {
		all = view.Tenants()
	}
	for _, id := range all {
		if t, ok := view.Tenant(id); ok && n.member != nil && !asked[t.Assigned] {
			asked[t.Assigned] = true
			others.Go(func() {
				var last map[bulkhead.TenantID]uint64
				if n.member.transport.Call(ctx, t.Assigned, callFlush, ids, &last) == nil {
					n.awaitBooked(ctx, last)
				}
			})
		}
	}
	n.awaitBooked(ctx, n.flush(ids))
}

func (n *Node) flush(ids []bulkhead.TenantID) map[bulkhead.TenantID]uint64 {
	ctx, cancel := context.WithTimeout(context.Background(), n.flushTime())
	defer cancel()
	return n.manager.Flush(ctx, ids)
}

// serveFlush answers callFlush.
func (n *Node) serveFlush(_ context.Context, _ string, in json.RawMessage) (any, error) {
	var ids []bulkhead.TenantID
	if err := json.Unmarshal(in, &ids); err != nil {
		return nil, fmt.Errorf("read the tenants to flush: %w", err)
	}
	return n.flush(ids), nil
}

// awaitBooked waits until the ledger has booked each tenant's journal up to its record in last, or ctx ends.
func (n *Node) awaitBooked(ctx context.Context, last map[bulkhead.TenantID]uint64) {
	changed, stop := n.cluster.Watch()
	defer stop()
	for id, seq := range last {
		for t, ok := n.view().Tenant(id); ok && t.AppliedSeq < seq; t, ok = n.view().Tenant(id) {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}
