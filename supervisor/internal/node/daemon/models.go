package daemon

import (
	"context"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/models"
)

// openHostedModelManager creates the manager of hosted models. Node.propagateStateChanges makes it start their servers.
func (n *Node) openHostedModelManager() error {
	n.models = models.New(models.Config{
		Node:         n.cfg.NodeID,
		State:        n.view,
		Slices:       n.gpuSliceManager,
		Spawner:      n.spawner,
		Weights:      n.blobs.tenantWeightCopies,
		Driver:       n.gpu,
		Engines:      n.cfg.Engines,
		DrainTimeout: n.cfg.Gateway.DrainTimeout,
		Log:          n.log.Named("models"),
	})
	n.onClose(n.models.Close)
	return nil
}

// modelStatusRequest asks a node for the status of a tenant's hosted models; see callModelStatus.
type modelStatusRequest struct {
	Tenant   bulkhead.TenantID `json:"tenant"`
	OutputOf string            `json:"output_of"` // model whose server output to include; may be empty
}

// hostedModels implements admin.Models. A tenant's models run on the node that runs its worker.
type hostedModels struct{ node *Node }

// Models implements admin.Models.
func (h hostedModels) Models(ctx context.Context, tenant bulkhead.TenantID, outputOf string) (wire.HostedModels, error) {
	req := modelStatusRequest{Tenant: tenant, OutputOf: outputOf}
	node, remote := h.node.remoteNodeOf(tenant)
	if !remote {
		return h.node.localModelStatus(ctx, req)
	}
	var result wire.HostedModels
	if err := h.node.transport.Call(ctx, node, callModelStatus, req, &result); err != nil {
		return result, fmt.Errorf("query %s for the models of %s: %w", node, tenant, err)
	}
	return result, nil
}

// localModelStatus returns the status of a tenant's models on this node. It handles callModelStatus.
func (n *Node) localModelStatus(_ context.Context, req modelStatusRequest) (wire.HostedModels, error) {
	result := wire.HostedModels{Models: []wire.HostedModel{}}
	for _, status := range n.models.Status(req.Tenant) {
		result.Models = append(result.Models, wire.HostedModel{
			Model:    status.Model,
			Node:     n.cfg.NodeID,
			State:    string(status.State),
			Reason:   status.Reason,
			Since:    status.Since,
			Requests: status.Requests,
			Waiting:  status.Waiting,
		})
	}
	if req.OutputOf != "" {
		result.Output = n.models.Output(req.Tenant, req.OutputOf)
	}
	return result, nil
}
