package erasure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// Leadership tells whether this node leads the cluster.
type Leadership interface {
	// Leading reports whether this node leads the cluster. It is always true on a
	// standalone node. A wrong result only causes refused proposals.
	Leading() bool
}

// DriverConfig configures a Driver. All fields but Now, Trail and Log are required.
type DriverConfig struct {
	Node       string // this node's id
	Name       string // of the cluster, for the certificate
	Cluster    Cluster
	Watch      Watcher
	Leadership Leadership
	Shares     Shares
	Signer     note.Signer      // of certificates
	Now        func() time.Time // the clock that retention ends by; default time.Now
	Audit      AuditRecorder    // nil = no audit trail
	Log        *zap.Logger      // default: none
}

// Driver advances erasures while its node leads.
type Driver struct{ cfg DriverConfig }

// NewDriver returns a Driver. It becomes active with Run.
func NewDriver(cfg DriverConfig) (*Driver, error) {
	if cfg.Node == "" || cfg.Cluster == nil || cfg.Watch == nil || cfg.Leadership == nil || cfg.Shares == nil || cfg.Signer == nil {
		return nil, errors.New("erasure: node, cluster, watch, leads, shares and signer are required")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Driver{cfg}, nil
}

// Run advances plans until ctx ends. It may be called once.
func (d *Driver) Run(ctx context.Context) { watch(ctx, d.cfg.Watch, d.look) }

// look advances every plan as far as possible.
func (d *Driver) look(ctx context.Context) {
	for _, p := range d.cfg.Cluster.State().View().Erasures() {
		for running(&p) && ctx.Err() == nil && d.cfg.Leadership.Leading() {
			moved, err := d.move(ctx, &p)
			if err != nil && !settled(err) {
				d.cfg.Log.Warn("advance an erasure", zap.String("tenant", string(p.Tenant)), zap.String("step", p.Step), zap.Error(err))
			}
			next, ok := d.cfg.Cluster.State().View().Erasure(p.Tenant)
			if err != nil || !moved || !ok || next.ID != p.ID {
				break
			}
			p = next
		}
	}
}

// move advances a plan to its next step, or stores what the plan is waiting for. moved
// reports whether it proposed the next step.
func (d *Driver) move(ctx context.Context, p *command.Erasure) (moved bool, err error) {
	view := d.cfg.Cluster.State().View()
	cmd := command.AdvanceErasure{Tenant: p.Tenant, ID: p.ID, Step: p.Step}
	if cmd.Waiting = d.waiting(view, p); cmd.Waiting != "" {
		if cmd.Waiting == p.Waiting {
			return false, nil
		}
		return false, propose(ctx, d.cfg.Cluster, &cmd)
	}
	switch p.Step {
	case command.StepDrain:
		cmd.Next = command.StepExport
	case command.StepExport:
		cmd.Next = command.StepRetain
		cmd.ExportLost = p.Recipient != "" && len(p.ExportSHA256) == 0 // waiting let it pass: the share is destroyed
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
		if cmd.Certificate, err = d.certify(view, p); err != nil {
			return false, err
		}
	default:
		return false, fmt.Errorf("step %q is unknown to this build", p.Step)
	}
	return true, d.advance(ctx, p, &cmd)
}

// advance proposes the next step. If the step cannot be undone, the intent is recorded
// in the tenant's audit log first.
func (d *Driver) advance(ctx context.Context, p *command.Erasure, cmd *command.AdvanceErasure) error {
	final := cmd.Next == command.StepShred || cmd.Next == command.StepSnapshots || cmd.Next == command.StepDone
	e := nodeEvent(p, d.cfg.Node, ActionErased)
	e.Op += "/" + cmd.Next
	e.Before, e.After = stepDetail(cmd.Step), stepDetail(cmd.Next)
	if final {
		e.Phase, e.Result = audit.Intent, audit.Pending
		if err := record(ctx, d.cfg.Audit, audit.TenantLog(p.Tenant), e); err != nil {
			return fmt.Errorf("record the intent: %w", err)
		}
	}
	err := propose(ctx, d.cfg.Cluster, cmd)
	if !final {
		return err
	}
	e.Phase, e.Result = audit.Outcome, audit.Done
	switch {
	case settled(err):
		e.Result = audit.Failed
	case err != nil:
		e.Result = audit.Unknown
	}
	if note := record(ctx, d.cfg.Audit, audit.TenantLog(p.Tenant), e); note != nil {
		d.cfg.Log.Warn("record the outcome of an erasure's step", zap.String("tenant", string(p.Tenant)), zap.Error(note))
	}
	return err
}

// stepDetail never fails: a step is a plain word.
func stepDetail(step string) json.RawMessage { return json.RawMessage(`{"step":"` + step + `"}`) }

// nodeEvent returns an event about a plan with this node as the actor.
func nodeEvent(p *command.Erasure, node, action string) audit.Event {
	return audit.Event{
		Op: p.ID, Action: action, Tenant: p.Tenant, Actor: audit.Actor{Subject: "node/" + node, Method: "node"},
		Object: "Tenant " + string(p.Tenant), Reason: clip(p.Reason), Node: node,
	}
}

func clip(s string) string {
	if len(s) <= audit.MaxText {
		return s
	}
	s = s[:audit.MaxText]
	for len(s) > 0 && s[len(s)-1]&0xc0 == 0x80 { // do not end within a character
		s = s[:len(s)-1]
	}
	return s[:max(len(s)-1, 0)]
}

// certify returns the signed certificate of a plan.
func (d *Driver) certify(view *state.View, p *command.Erasure) ([]byte, error) {
	c, err := certificateOf(view, p, d.cfg.Name)
	if err != nil {
		return nil, err
	}
	raw, err := note.Sign(&note.Note{Text: c.Text()}, d.cfg.Signer)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of %s: %w", p.Tenant, err)
	}
	return raw, nil
}
