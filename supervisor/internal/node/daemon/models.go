package daemon

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/models"
)

// callModels is the call that asks a node for the hosted models that it runs for a tenant.
const callModels = "models/status"

// openModels sets up the servers of hosted models. Node.follow makes them.
func (n *Node) openModels() error {
	n.models = models.New(models.Config{
		Node: n.cfg.NodeID, State: func() *state.View { return n.cluster.State().View() },
		Slices: n.slices, Spawner: n.spawner, Weights: n.stocks.clones, Driver: n.gpu, Engines: n.cfg.Engines,
		DrainTimeout: n.cfg.Gateway.DrainTimeout, Log: n.log.Named("models"),
	})
	n.onClose(n.models.Close)
	return nil
}

// modelsQuery asks for a tenant's models, and for the output of the one named Output, if any.
type modelsQuery struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Output string            `json:"output"`
}

// hosting implements admin.Models: the node that runs a tenant's worker runs its models.
type hosting struct{ n *Node }

// Models implements admin.Models.
func (h hosting) Models(ctx context.Context, tenant bulkhead.TenantID, output string) (wire.HostedModels, error) {
	q, n := modelsQuery{tenant, output}, h.n
	t, ok := n.cluster.State().View().Tenant(tenant)
	if !ok || n.member == nil || t.Assigned == n.cfg.NodeID || t.Assigned == "" {
		return n.modelsHere(q), nil
	}
	var out wire.HostedModels
	if err := n.member.transport.Call(ctx, t.Assigned, callModels, q, &out); err != nil {
		return out, fmt.Errorf("ask %s for the models of %s: %w", t.Assigned, tenant, err)
	}
	return out, nil
}

// serveModels answers callModels.
func (n *Node) serveModels(_ context.Context, _ string, in json.RawMessage) (any, error) {
	var q modelsQuery
	if err := json.Unmarshal(in, &q); err != nil {
		return nil, fmt.Errorf("read the query for models: %w", err)
	}
	return n.modelsHere(q), nil
}

func (n *Node) modelsHere(q modelsQuery) wire.HostedModels {
	out := wire.HostedModels{Models: []wire.HostedModel{}}
	for _, s := range n.models.Status(q.Tenant) {
		out.Models = append(out.Models, wire.HostedModel{
			Model: s.Model, Node: n.cfg.NodeID, State: string(s.State), Reason: s.Reason, Since: s.Since, Requests: s.Requests, Waiting: s.Waiting,
		})
	}
	if q.Output != "" {
		out.Output = n.models.Output(q.Tenant, q.Output)
	}
	return out
}
