package daemon

import (
	"context"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/erasure"

	"golang.org/x/sync/errgroup"
)

// ending contains the node's parts of tenant erasure: the driver of the plan, the agent
// that destroys this node's data, and the exporter.
type ending struct {
	driver   *erasure.Driver
	agent    *erasure.Agent
	exporter *erasure.Exporter
}

type leadership struct{ leading func() bool }

func (l leadership) Leading() bool { return l.leading() }

func (n *Node) openErasure() error {
	log := n.log.Named("erasure")
	signer, err := n.box.AuditSigner(n.cfg.Cluster.Name)
	if err != nil {
		return err
	}
	key, err := n.box.AuditVerifier(n.cfg.Cluster.Name)
	if err != nil {
		return err
	}
	e := &ending{exporter: erasure.NewExporter(erasure.ExporterConfig{
		Cluster: n.cluster, Workers: n.router, Usage: n.ledger, Audit: n.trail.store, VerifierKey: key,
	})}
	if e.driver, err = erasure.NewDriver(erasure.DriverConfig{
		Node: n.cfg.NodeID, Name: n.cfg.Cluster.Name, Cluster: n.cluster, Watch: n.cluster, Leadership: leadership{n.leading},
		Shares: n.shares.store, Signer: signer, Audit: n.trail.recorder, Log: log,
	}); err != nil {
		return err
	}
	e.agent, err = erasure.NewAgent(erasure.AgentConfig{
		Node: n.cfg.NodeID, Cluster: n.cluster, Watch: n.cluster, Shares: n.shares.store, Tenants: tenantFiles{n.manager, &n.stocks},
		Snapshots: n.cluster, Audit: n.trail.recorder, Log: log,
	})
	n.ending = e
	return err
}

func (e *ending) run(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { e.driver.Run(ctx); return nil })
	g.Go(func() error { e.agent.Run(ctx); return nil })
}
