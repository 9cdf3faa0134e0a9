package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"golang.org/x/mod/sumdb/note"
)

// openArchive sets up the closing of days and months, and lets reports include them.
func (n *Node) openArchive() error {
	signer, err := n.box.AuditSigner(n.cfg.Cluster.Name)
	if err != nil {
		return err
	}
	n.archive = archive.New(archive.Config{
		Cluster: n.cluster, Files: n.stocks.usage, Keys: n.box, ClusterName: n.cfg.Cluster.Name, Signer: signer,
		IsLeader: n.leading, Log: n.log.Named("archive"),
		ReplicationCheck: func(ctx context.Context) func(*command.ArchiveUsage) bool {
			held := n.held(ctx)
			return func(c *command.ArchiveUsage) bool { return held(c.RegisteredAt, wire.UsageItem(c.Tenant, c.Month)) }
		},
	})
	n.ledger.Archive = n.archive
	vkey, err := n.box.AuditVerifier(n.cfg.Cluster.Name)
	if err != nil {
		return err
	}
	key, err := note.NewVerifier(vkey)
	if err != nil {
		return fmt.Errorf("read the cluster's key: %w", err)
	}
	n.prover = &proof.Prover{Cluster: n.cluster, Files: n.stocks.usage, ReplicationCheck: n.held, Statements: n.archive, Signer: signer, Key: key}
	return nil
}

// toldWithin is how long the nodes may take to tell that they lack a file.
const toldWithin = 10 * time.Second

// held returns a function that reports whether a majority of the nodes has all files of some names,
// which are those of wire.NodeStatus. since are the Unix milliseconds at which the state began to
// name them.
func (n *Node) held(ctx context.Context) func(since int64, names ...string) bool {
	if n.member == nil {
		return func(int64, ...string) bool { return true }
	}
	nodes := n.member.steward.Status(ctx).Nodes
	return func(since int64, names ...string) bool {
		have := 0
		for i := range nodes {
			if !slices.ContainsFunc(names, func(name string) bool { return !nodes[i].Holds(name) }) {
				have++
			}
		}
		return have > len(nodes)/2 && time.Since(time.UnixMilli(since)) > toldWithin
	}
}
