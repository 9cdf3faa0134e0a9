package auditlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// An audit log is signed when its oldest unsigned record is maxRecordAgeBeforeCheckpoint old, or when it has
// maxRecordsBeforeCheckpoint unsigned records. Both conditions are checked every checkpointPollInterval.
const (
	checkpointPollInterval       = time.Second
	maxRecordAgeBeforeCheckpoint = time.Minute
	maxRecordsBeforeCheckpoint   = 256
)

// CheckpointerConfig configures a Checkpointer. All fields except Log are required.
type CheckpointerConfig struct {
	Cluster  string // name of the cluster, which is part of the signed text
	Signer   note.Signer
	Proposer Proposer
	View     func() *state.View
	IsLeader func() bool
	Log      *zap.Logger
}

// Checkpointer signs checkpoints (the size and Merkle root hash) of the audit logs that have grown, and stores them
// in the replicated state. It signs only committed records, so two leaders never sign contradictory checkpoints.
type Checkpointer struct {
	cfg           CheckpointerConfig
	unsignedSince map[string]time.Time // by log, the time at which unsigned records were first seen
}

// NewCheckpointer returns a Checkpointer, which does nothing until Run is called.
func NewCheckpointer(cfg CheckpointerConfig) (*Checkpointer, error) {
	if cfg.Cluster == "" || cfg.Signer == nil || cfg.Proposer == nil || cfg.View == nil || cfg.IsLeader == nil {
		return nil, errors.New("create audit checkpointer: Cluster, Signer, Proposer, View and IsLeader are required")
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Checkpointer{cfg: cfg, unsignedSince: map[string]time.Time{}}, nil
}

// Run signs checkpoints whenever this node is the leader, until ctx is canceled. It must be called only once.
func (c *Checkpointer) Run(ctx context.Context) {
	ticker := time.NewTicker(checkpointPollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}

		if !c.cfg.IsLeader() {
			clear(c.unsignedSince)
			continue
		}
		err := c.commitCheckpoints(ctx, c.logsDueForCheckpoint(time.Now()))
		if err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("sign audit checkpoints", zap.Error(err))
		}
	}
}

// logsDueForCheckpoint returns the audit logs that need a new checkpoint.
func (c *Checkpointer) logsDueForCheckpoint(now time.Time) []audit.Log {
	view := c.cfg.View()
	var due []audit.Log
	for _, log := range view.AuditLogs() {
		latest, _ := view.Anchor(log.Name)
		if log.Size <= latest.Size {
			delete(c.unsignedSince, log.Name)
			continue
		}
		if _, ok := c.unsignedSince[log.Name]; !ok {
			c.unsignedSince[log.Name] = now
		}
		if log.Size-latest.Size >= maxRecordsBeforeCheckpoint || now.Sub(c.unsignedSince[log.Name]) >= maxRecordAgeBeforeCheckpoint {
			due = append(due, log)
		}
	}
	return due
}

// commitCheckpoints signs a checkpoint of each audit log and commits them in as few commands as possible.
func (c *Checkpointer) commitCheckpoints(ctx context.Context, logs []audit.Log) error {
	for batch := range slices.Chunk(logs, command.MaxAuditEntries) {
		cmd := &command.AnchorAudit{}
		for _, log := range batch {
			signed, err := signCheckpoint(c.cfg.Cluster, c.cfg.Signer, log)
			if err != nil {
				return err
			}
			cmd.Anchors = append(cmd.Anchors, command.Anchor{Log: log.Name, Size: log.Size, Note: signed})
		}

		if _, err := c.cfg.Proposer.ProposeID(ctx, "checkpoint-"+randomID(), cmd); err != nil {
			return fmt.Errorf("commit checkpoints: %w", err)
		}
		for _, log := range batch {
			delete(c.unsignedSince, log.Name)
		}
	}
	return nil
}

func signCheckpoint(cluster string, signer note.Signer, log audit.Log) ([]byte, error) {
	root, err := log.Root()
	if err != nil {
		return nil, fmt.Errorf("sign checkpoint: %w", err)
	}
	return audit.SignCheckpoint(signer, audit.Origin(cluster, log.Name), log.Size, root)
}

// verifyAndParseCheckpoint verifies the signature of a checkpoint and that it belongs to log. It accepts any cluster
// name, because the cluster may have been renamed since.
func verifyAndParseCheckpoint(log string, signed []byte, key note.Verifier) (audit.Checkpoint, error) {
	checkpoint, err := audit.OpenCheckpoint(signed, key)
	if err != nil {
		return checkpoint, err
	}
	if !strings.HasSuffix(checkpoint.Origin, audit.Origin("", log)) {
		return checkpoint, fmt.Errorf("%w: it belongs to %.200q", audit.ErrCheckpoint, checkpoint.Origin)
	}
	return checkpoint, nil
}
