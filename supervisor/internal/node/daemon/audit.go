package daemon

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

const (
	auditStartEventRetryDelay = 5 * time.Second // pause before recording the node's start is retried
	// Time limit for the audit event about a plugin binary with a wrong SHA-256.
	auditDigestMismatchTimeout = 5 * time.Second
	// Time limit for the audit event of a shutdown; short, because there may be no quorum.
	auditStopEventTimeout = time.Second
)

// auditLog groups the node's components of the audit log.
type auditLog struct {
	store        *auditlog.Store
	recorder     *auditlog.Recorder
	authFailures *auditlog.AuthFailures
	checkpointer *auditlog.Checkpointer
	log          *zap.Logger

	reportedBadPluginDigests sync.Map // set of the plugin digests that recordPluginDigestMismatch has recorded
}

// signingKey returns the cluster's signer for log checkpoints, billing statements and erasure certificates, and the
// matching verifier key.
func (n *Node) signingKey() (signer note.Signer, verifierKey string, err error) {
	signer, err = n.secretBox.AuditSigner(n.cfg.Cluster.Name)
	if err != nil {
		return nil, "", err
	}
	verifierKey, err = n.secretBox.AuditVerifier(n.cfg.Cluster.Name)
	return signer, verifierKey, err
}

// openAuditLog opens the audit log. It must be called before any component that records events.
func (n *Node) openAuditLog() error {
	signer, verifierKey, err := n.signingKey()
	if err != nil {
		return err
	}
	log := n.log.Named("audit")
	n.audit = &auditLog{authFailures: auditlog.NewAuthFailures(log), log: log}
	n.openAuditBlobs()

	n.audit.store, err = auditlog.OpenStore(auditlog.StoreConfig{
		Dir:          filepath.Join(n.cfg.DataDir, auditBlobClass),
		Files:        n.blobs.audit,
		Proposer:     n.cluster,
		View:         n.view,
		IsCurrent:    n.canServe,
		IsLeader:     n.isLeader,
		IsReplicated: n.areAuditFilesReplicated,
		Node:         n.cfg.NodeID,
		Cluster:      n.cfg.Cluster.Name,
		Signer:       signer,
		Key:          verifierKey,
		Log:          log,
	})
	if err != nil {
		return fmt.Errorf("open the audit log: %w", err)
	}

	n.audit.recorder = auditlog.NewRecorder(auditlog.RecorderConfig{
		Node:     n.cfg.NodeID,
		Proposer: n.cluster,
		Store:    n.audit.store,
		Log:      log,
	})
	n.onClose(func() { n.audit.recorder.Close() })

	n.audit.checkpointer, err = auditlog.NewCheckpointer(auditlog.CheckpointerConfig{
		Cluster:  n.cfg.Cluster.Name,
		Signer:   signer,
		Proposer: n.cluster,
		View:     n.view,
		IsLeader: n.isLeader,
		Log:      log,
	})
	return err
}

// areAuditFilesReplicated reports whether a majority of the nodes holds all the files.
func (n *Node) areAuditFilesReplicated(ctx context.Context, files []command.AuditFile) bool {
	var items []string
	for _, file := range files {
		items = append(items, wire.AuditFileItem(file.SHA256))
	}
	// A registration time of 0 skips the delay in which nodes can report the files as missing, because the audit
	// store has already waited for that.
	return n.newMajorityReplicationCheck(ctx)(0, items...)
}

// authFailureCounter returns a function that counts invalid credentials by client address. port is
// "admin" or "data".
func (n *Node) authFailureCounter(port string) func(netip.Addr) {
	return func(client netip.Addr) { n.audit.authFailures.Add(port, client) }
}

// start starts the background tasks of the audit log.
func (a *auditLog) start(tasks taskGroup) {
	tasks.start(
		func(ctx context.Context) { a.store.Run(ctx, a.recorder) },
		func(ctx context.Context) { a.authFailures.Run(ctx, a.recorder) },
		a.checkpointer.Run,
		a.recordNodeStart,
	)
}

// recordNodeStart records that the node has started. It retries until it succeeds or ctx ends.
func (a *auditLog) recordNodeStart(ctx context.Context) {
	for {
		err := a.recordNodeEvent(ctx, audit.Event{Action: auditlog.ActionStart, Result: audit.Done})
		if err == nil || ctx.Err() != nil {
			return
		}
		a.log.Warn("recording the start of the node failed; will retry", zap.Error(err))
		select {
		case <-time.After(auditStartEventRetryDelay):
		case <-ctx.Done():
		}
	}
}

// recordNodeStop records that the node is stopping. It gives up after auditStopEventTimeout.
func (a *auditLog) recordNodeStop() {
	ctx, cancel := context.WithTimeout(context.Background(), auditStopEventTimeout)
	defer cancel()
	if err := a.recordNodeEvent(ctx, audit.Event{Action: auditlog.ActionStop, Result: audit.Done}); err != nil {
		a.log.Warn("recording the stop of the node failed", zap.Error(err))
	}
}

// recordPluginDigestMismatch records, once per digest, that a plugin's binary is not the registered one.
func (a *auditLog) recordPluginDigestMismatch(adapter, digest string) {
	if _, recorded := a.reportedBadPluginDigests.LoadOrStore(digest, true); recorded {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), auditDigestMismatchTimeout)
	defer cancel()
	event := audit.Event{Action: auditlog.ActionForged, Object: adapter + " " + digest, Result: audit.Denied}
	if err := a.recordNodeEvent(ctx, event); err != nil {
		// Forget the digest, so that the next start of the plugin retries recording the event.
		a.reportedBadPluginDigests.Delete(digest)
	}
}

// recordNodeEvent records an event in the platform's log, with this node as the actor.
func (a *auditLog) recordNodeEvent(ctx context.Context, event audit.Event) error {
	event.Phase = audit.Single
	event.Actor = audit.Actor{Method: "node"}
	return a.recorder.Record(ctx, audit.Platform, event)
}

// collectors returns the metrics on which the audit log's alerts are based.
func (a *auditLog) collectors() []prometheus.Collector {
	damaged := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "bulkhead_audit_damaged_logs",
		Help: "Number of audit logs that fail verification on this node.",
	}, func() float64 { return float64(a.store.Damaged()) })

	unwritable := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "bulkhead_audit_unwritable",
		Help: "1 if this node cannot write the audit log and therefore refuses audited operations.",
	}, func() float64 {
		if a.store.Ready() != nil {
			return 1
		}
		return 0
	})
	return []prometheus.Collector{damaged, unwritable}
}
