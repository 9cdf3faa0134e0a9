package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"golang.org/x/mod/sumdb/note"
)

// maxMissingFileReportDelay is how long a node may take to tell the leader that it lacks a newly registered file.
// Only after this time does the absence of such a report mean that the node has the file.
const maxMissingFileReportDelay = 10 * time.Second

// openUsageArchive sets up the archiving of past usage and receipts, and lets reports read the archive.
func (n *Node) openUsageArchive() error {
	signer, verifierKey, err := n.signingKey()
	if err != nil {
		return err
	}
	verifier, err := note.NewVerifier(verifierKey)
	if err != nil {
		return fmt.Errorf("parse the cluster's verifier key: %w", err)
	}

	n.usageArchive = archive.New(archive.Config{
		Cluster:     n.cluster,
		Files:       n.blobs.usage,
		Keys:        n.secretBox,
		ClusterName: n.cfg.Cluster.Name,
		Signer:      signer,
		IsLeader:    n.isLeader,
		Log:         n.log.Named("archive"),
		ReplicationCheck: func(ctx context.Context) func(*command.ArchiveUsage) bool {
			onMajority := n.newMajorityReplicationCheck(ctx)
			return func(usage *command.ArchiveUsage) bool {
				return onMajority(usage.RegisteredAt, wire.UsageItem(usage.Tenant, usage.Month))
			}
		},
	})
	n.ledger.Archive = n.usageArchive
	n.receiptProver = &proof.Prover{
		Cluster:          n.cluster,
		Files:            n.blobs.usage,
		ReplicationCheck: n.newMajorityReplicationCheck,
		Statements:       n.usageArchive,
		Signer:           signer,
		Key:              verifier,
	}
	return nil
}

// newMajorityReplicationCheck fetches the cluster status and returns a function that reports whether a
// majority of the nodes holds all the items; see wire.NodeStatus for their names. registeredAt is
// the time in Unix milliseconds at which the items were added to the state.
func (n *Node) newMajorityReplicationCheck(ctx context.Context) func(registeredAt int64, items ...string) bool {
	if n.isSoleMember() {
		return func(int64, ...string) bool { return true } // with a single node, the local copy already is a majority
	}

	nodes := n.controller.Status(ctx).Nodes
	return func(registeredAt int64, items ...string) bool {
		holders := 0
		for i := range nodes {
			isMissing := func(item string) bool { return !nodes[i].Holds(item) }
			if !slices.ContainsFunc(items, isMissing) {
				holders++
			}
		}
		return holders > len(nodes)/2 && time.Since(time.UnixMilli(registeredAt)) > maxMissingFileReportDelay
	}
}

// openAlerting sets up the alerts about usage.
func (n *Node) openAlerting() error {
	n.alerts = alerting.New(alerting.Config{
		Cluster:        n.cluster,
		Usage:          n.ledger,
		RecordAudit:    n.audit.recorder.Record,
		OpenCredential: n.secretBox.OpenCredential,
		IsLeader:       n.isLeader,
		Log:            n.log.Named("alerting"),
		Egress:         egressConfig(&n.cfg.Egress),
		Limits: func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error) {
			return admin.QueryLimits(ctx, n.router, tenant, nil)
		},
		KeyNetworks: func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error) {
			return admin.QueryKeyNetworks(ctx, n.router, tenant)
		},
	})
	return nil
}
