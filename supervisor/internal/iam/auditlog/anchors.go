package auditlog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// CheckpointerConfig configures an Anchors.
type CheckpointerConfig struct {
	Cluster  string      // its name, part of what is signed
	Signer   note.Signer // required
	Proposer Proposer
	View     func() *state.View
	IsLeader func() bool // only the leader signs; nil = this node is alone
	Log      *zap.Logger // nil = none
}

const (
	anchorTick    = time.Second
	anchorAge     = time.Minute // oldest record without a checkpoint
	anchorRecords = 256         // most records without one, give or take a tick
)

// Checkpointer signs checkpoints of the logs. Each log with new records gets one per minute,
// or after 256 records. It signs committed records only, so two leaders never sign
// contradictory checkpoints.
type Checkpointer struct {
	cfg   CheckpointerConfig
	since map[string]time.Time // when a log was first seen with records that no checkpoint covers
}

// NewCheckpointer returns an Anchors. It becomes active with Run.
func NewCheckpointer(cfg CheckpointerConfig) (*Checkpointer, error) {
	if cfg.Signer == nil || cfg.Proposer == nil || cfg.View == nil || cfg.Cluster == "" {
		return nil, errors.New("anchor audit logs: cluster, signer, proposer and state are required")
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Checkpointer{cfg: cfg, since: map[string]time.Time{}}, nil
}

// Run signs checkpoints while this node leads, until ctx ends. It may be called once.
func (a *Checkpointer) Run(ctx context.Context) {
	tick := time.NewTicker(anchorTick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if a.cfg.IsLeader != nil && !a.cfg.IsLeader() {
			clear(a.since)
			continue
		}
		if err := a.anchor(ctx, a.due(time.Now())); err != nil && ctx.Err() == nil {
			a.cfg.Log.Warn("anchor audit logs", zap.Error(err))
		}
	}
}

// due returns the logs that need a new checkpoint.
func (a *Checkpointer) due(now time.Time) []audit.Log {
	view := a.cfg.View()
	var out []audit.Log
	for _, l := range view.AuditLogs() {
		kept, _ := view.Anchor(l.Name)
		if l.Size <= kept.Size {
			delete(a.since, l.Name)
			continue
		}
		since, known := a.since[l.Name]
		if !known {
			a.since[l.Name], since = now, now
		}
		if l.Size-kept.Size >= anchorRecords || now.Sub(since) >= anchorAge {
			out = append(out, l)
		}
	}
	return out
}

// anchor signs checkpoints of the logs and stores them in the replicated state.
func (a *Checkpointer) anchor(ctx context.Context, logs []audit.Log) error {
	for len(logs) > 0 {
		n := min(len(logs), command.MaxAuditEntries)
		cmd := &command.AnchorAudit{}
		for _, l := range logs[:n] {
			signed, err := sign(a.cfg.Cluster, a.cfg.Signer, l)
			if err != nil {
				return err
			}
			cmd.Anchors = append(cmd.Anchors, command.Anchor{Log: l.Name, Size: l.Size, Note: signed})
		}
		if _, err := a.cfg.Proposer.ProposeID(ctx, "anchor-"+strings.ToLower(rand.Text()), cmd); err != nil {
			return fmt.Errorf("keep checkpoints: %w", err)
		}
		for _, l := range logs[:n] {
			delete(a.since, l.Name)
		}
		logs = logs[n:]
	}
	return nil
}

// sign returns a signed checkpoint of the log.
func sign(cluster string, signer note.Signer, l audit.Log) ([]byte, error) {
	root, err := l.Root()
	if err != nil {
		return nil, fmt.Errorf("sign checkpoint: %w", err)
	}
	return audit.SignCheckpoint(signer, audit.Origin(cluster, l.Name), l.Size, root)
}
