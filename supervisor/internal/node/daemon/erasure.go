package daemon

import (
	"context"
	"errors"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/erasure"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"
)

// tenantErasureTasks groups the node's components of tenant erasure.
type tenantErasureTasks struct {
	driver   *erasure.Driver   // advances erasures while this node is the leader
	agent    *erasure.Agent    // destroys the tenant's data on this node
	exporter *erasure.Exporter // exports the tenant's data before it is destroyed
}

// isLeaderFunc adapts a function to erasure.Leadership.
type isLeaderFunc func() bool

// Leading implements erasure.Leadership.
func (f isLeaderFunc) Leading() bool { return f() }

// openTenantErasure creates the components of tenant erasure.
func (n *Node) openTenantErasure() error {
	signer, verifierKey, err := n.signingKey()
	if err != nil {
		return err
	}
	log := n.log.Named("erasure")

	driver, err := erasure.NewDriver(erasure.DriverConfig{
		Node:       n.cfg.NodeID,
		Name:       n.cfg.Cluster.Name,
		Cluster:    n.cluster,
		Watch:      n.cluster,
		Leadership: isLeaderFunc(n.isLeader),
		Shares:     n.keyShares.store,
		Signer:     signer,
		Audit:      n.audit.recorder,
		Log:        log,
	})
	if err != nil {
		return err
	}
	agent, err := erasure.NewAgent(erasure.AgentConfig{
		Node:      n.cfg.NodeID,
		Cluster:   n.cluster,
		Watch:     n.cluster,
		Shares:    n.keyShares.store,
		Tenants:   tenantEraser{n.tenants, &n.blobs},
		Snapshots: n.cluster,
		Audit:     n.audit.recorder,
		Log:       log,
	})
	if err != nil {
		return err
	}
	exporter := erasure.NewExporter(erasure.ExporterConfig{
		Cluster:     n.cluster,
		Workers:     n.router,
		Usage:       n.ledger,
		Audit:       n.audit.store,
		VerifierKey: verifierKey,
	})
	n.erasure = &tenantErasureTasks{driver: driver, agent: agent, exporter: exporter}
	return nil
}

// tenantEraser implements erasure.Tenants. It deletes a tenant's blobs as well as its directory.
type tenantEraser struct {
	*tenants.Manager
	blobs *blobStores
}

// EraseFiles implements erasure.Tenants.
func (e tenantEraser) EraseFiles(ctx context.Context, id bulkhead.TenantID) error {
	// Call the tenant manager before deleting any blob, because it returns an error for a tenant that must not
	// be erased.
	if err := e.Manager.EraseFiles(ctx, id); err != nil {
		return err
	}
	return errors.Join(
		e.blobs.weights.DeleteOwner(weights.OwnerDir(id)),
		e.blobs.usage.DeleteOwner(string(id)),
		e.blobs.tenantWeightCopies.DeleteTenant(id),
	)
}
