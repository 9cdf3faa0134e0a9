package erasure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// Leadership reports whether this node is the cluster leader.
type Leadership interface {
	// Leading reports whether this node is the leader. A stale result only causes rejected proposals.
	Leading() bool
}

// DriverConfig configures a Driver. All fields except Now, Audit and Log are required.
type DriverConfig struct {
	Node       string // ID of the local node
	Name       string // name of the cluster, which appears in certificates
	Cluster    Cluster
	Watch      Watcher
	Leadership Leadership
	Shares     Shares
	Signer     note.Signer      // signs certificates
	Now        func() time.Time // clock that decides when the wait before data is destroyed ends; defaults to time.Now
	Audit      AuditRecorder    // nil disables audit records
	Log        *zap.Logger      // nil disables logging
}

// Driver advances the erasures (permanent deletions) of tenants from step to step while its node is the leader.
type Driver struct{ cfg DriverConfig }

// NewDriver returns a Driver. Call Run to start it.
func NewDriver(cfg DriverConfig) (*Driver, error) {
	if cfg.Node == "" || cfg.Cluster == nil || cfg.Watch == nil || cfg.Leadership == nil || cfg.Shares == nil || cfg.Signer == nil {
		return nil, errors.New("erasure: Node, Cluster, Watch, Leadership, Shares and Signer are required")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Driver{cfg}, nil
}

// Run advances erasures until ctx is canceled. It must be called at most once.
func (d *Driver) Run(ctx context.Context) { reconcileOnChange(ctx, d.cfg.Watch, d.reconcile) }

// reconcile advances every erasure as far as possible.
func (d *Driver) reconcile(ctx context.Context) {
	for _, erasure := range d.cfg.Cluster.State().View().Erasures() {
		for inProgress(&erasure) && ctx.Err() == nil && d.cfg.Leadership.Leading() {
			advanced, err := d.tryAdvance(ctx, &erasure)
			if err != nil && !isStateConflict(err) {
				d.cfg.Log.Warn("failed to advance an erasure", zap.String("tenant", string(erasure.Tenant)),
					zap.String("step", erasure.Step), zap.Error(err))
			}
			next, ok := d.cfg.Cluster.State().View().Erasure(erasure.Tenant)
			if err != nil || !advanced || !ok || next.ID != erasure.ID {
				break
			}
			erasure = next
		}
	}
}

// tryAdvance proposes the erasure's next step, or stores the reason why the erasure is blocked. advanced
// reports whether it proposed the next step.
func (d *Driver) tryAdvance(ctx context.Context, erasure *command.Erasure) (advanced bool, err error) {
	view := d.cfg.Cluster.State().View()
	cmd := command.AdvanceErasure{Tenant: erasure.Tenant, ID: erasure.ID, Step: erasure.Step}
	cmd.Waiting = d.blockedReason(view, erasure)
	if cmd.Waiting != "" {
		if cmd.Waiting == erasure.Waiting {
			return false, nil
		}
		return false, propose(ctx, d.cfg.Cluster, &cmd)
	}
	switch erasure.Step {
	case command.StepDrain:
		cmd.Next = command.StepExport
	case command.StepExport:
		cmd.Next = command.StepRetain
		// The erasure can pass this step without the requested export only if the tenant's key share is already
		// destroyed.
		cmd.ExportLost = erasure.Recipient != "" && len(erasure.ExportSHA256) == 0
	case command.StepRetain:
		cmd.Next = command.StepShred
	case command.StepShred:
		cmd.Next = command.StepDeleteState
	case command.StepDeleteState:
		cmd.Next = command.StepSnapshots
	case command.StepSnapshots:
		cmd.Next = command.StepCertify
	case command.StepCertify:
		cmd.Next = command.StepDone
		if cmd.Certificate, err = d.signCertificate(view, erasure); err != nil {
			return false, err
		}
	default:
		return false, fmt.Errorf("step %q is unknown to this build", erasure.Step)
	}
	return true, d.proposeStep(ctx, erasure, &cmd)
}

// proposeStep proposes the next step. If the step cannot be undone, it records the intent in the tenant's
// audit log before and the outcome after the proposal.
func (d *Driver) proposeStep(ctx context.Context, erasure *command.Erasure, cmd *command.AdvanceErasure) error {
	irreversible := cmd.Next == command.StepShred || cmd.Next == command.StepSnapshots || cmd.Next == command.StepDone
	event := newErasureAuditEvent(erasure, d.cfg.Node, ActionErased)
	event.Op += "/" + cmd.Next
	event.Before, event.After = stepAuditDetail(cmd.Step), stepAuditDetail(cmd.Next)
	if irreversible {
		event.Phase, event.Result = audit.Intent, audit.Pending
		if err := recordEvent(ctx, d.cfg.Audit, audit.TenantLog(erasure.Tenant), event); err != nil {
			return fmt.Errorf("record the intent: %w", err)
		}
	}
	err := propose(ctx, d.cfg.Cluster, cmd)
	if !irreversible {
		return err
	}
	event.Phase, event.Result = audit.Outcome, audit.Done
	switch {
	case isStateConflict(err):
		event.Result = audit.Failed
	case err != nil:
		event.Result = audit.Unknown
	}
	if auditErr := recordEvent(ctx, d.cfg.Audit, audit.TenantLog(erasure.Tenant), event); auditErr != nil {
		d.cfg.Log.Warn("failed to record the outcome of an erasure step", zap.String("tenant", string(erasure.Tenant)), zap.Error(auditErr))
	}
	return err
}

// stepAuditDetail returns the JSON detail of an audit event for a step. Step names need no escaping.
func stepAuditDetail(step string) json.RawMessage { return json.RawMessage(`{"step":"` + step + `"}`) }

// newErasureAuditEvent returns an audit event about an erasure, with the node as the actor.
func newErasureAuditEvent(erasure *command.Erasure, node, action string) audit.Event {
	return audit.Event{
		Op: erasure.ID, Action: action, Tenant: erasure.Tenant, Actor: audit.Actor{Subject: "node/" + node, Method: "node"},
		Object: "Tenant " + string(erasure.Tenant), Reason: truncateReason(erasure.Reason), Node: node,
	}
}

// truncateReason shortens s to at most audit.MaxText bytes without splitting a UTF-8 sequence.
func truncateReason(s string) string {
	if len(s) <= audit.MaxText {
		return s
	}
	end := audit.MaxText
	for end > 0 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}

// signCertificate builds and signs the certificate of an erasure.
func (d *Driver) signCertificate(view *state.View, erasure *command.Erasure) ([]byte, error) {
	c, err := buildCertificate(view, erasure, d.cfg.Name)
	if err != nil {
		return nil, err
	}
	raw, err := note.Sign(&note.Note{Text: c.Text()}, d.cfg.Signer)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of %s: %w", erasure.Tenant, err)
	}
	return raw, nil
}
