package daemon

import (
	"context"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/relay"
)

// openEdge creates the router, which forwards requests to the node that owns their
// tenant.
func (n *Node) openEdge() error {
	cfg := relay.Config{
		Node: n.cfg.NodeID, Table: n.table, Workers: relay.Local{Manager: n.manager},
		Metrics: n.metrics, Log: n.log.Named("relay"),
	}
	m := n.member
	if m != nil {
		cfg.Dialer, cfg.Caller, cfg.Members = m.streams, m.transport, n.members
		cfg.HoldsLease = func() bool { return m.agent.Lease().Held() }
		cfg.WaitLeaseExpired = func(ctx context.Context, node string) error { return m.steward.WaitLeaseExpired(ctx, node) }
		cfg.AdmitRemote = func(t bulkhead.TenantID) (func(), error) { return n.gateway.AdmitRemote(t) }
	}
	router, err := relay.New(cfg)
	if err != nil {
		return fmt.Errorf("set up the edge: %w", err)
	}
	n.router = router
	return nil
}

// serveOthers registers the handlers for calls and streams of other members. It must be
// called after all parts of the node are open.
func (n *Node) serveOthers() {
	if n.member != nil {
		calls, streams := n.member.transport, n.member.streams
		n.router.Register(streams, calls)
		n.stocks.plugins.Register()
		n.stocks.weights.Register()
		n.stocks.usage.Register()
		n.stocks.audit.Register()
		n.shares.exchange.Register(calls)
		calls.HandleBody(callRestore, n.takeSnapshot)
		calls.HandleCall(callReadKey, n.readKey)
		calls.HandleCall(callFlush, n.serveFlush)
		calls.HandleCall(callModels, n.serveModels)
		calls.HandleCall(callWorker, n.serveWorker)
		streams.HandleStream(serviceReplica, n.member.keeper.HandleStream)
	}
}

// members returns the ids of the cluster's nodes.
func (n *Node) members() []string {
	var ids []string
	for _, m := range n.cluster.State().View().Nodes() {
		ids = append(ids, m.ID)
	}
	return ids
}
