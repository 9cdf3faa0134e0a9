package erasure

import (
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// waiting returns, for people, what a plan is waiting for, "" if it can advance. The
// state machine checks that again.
func (d *Driver) waiting(view *state.View, p *command.Erasure) string {
	switch p.Step {
	case command.StepDrain:
		return d.drainWaits(view, p)
	case command.StepExport:
		if p.Recipient == "" || len(p.ExportSHA256) > 0 || destroyed(d.cfg.Shares, p.Tenant, shareOf(view, p)) {
			return ""
		}
		return "the archive for " + p.Recipient + " has not been taken"
	case command.StepRetain:
		return d.retainWaits(view, p)
	case command.StepShred, command.StepSnapshots:
		return d.unconfirmed(view, p)
	}
	return ""
}

// drainFor is how long a plan waits for the last receipts if their loss is accepted. A
// working worker books them sooner.
const drainFor = 30 * time.Second

// drainWaits returns what StepDrain is waiting for. Only the tenant's current node must
// confirm: it has taken over the journals of all earlier ones. Other nodes may still
// run a fenced worker, which EraseFiles kills.
func (d *Driver) drainWaits(view *state.View, p *command.Erasure) string {
	t, ok := view.Tenant(p.Tenant)
	if !ok || t.Epoch == 0 || destroyed(d.cfg.Shares, p.Tenant, shareOf(view, p)) {
		return "" // nothing was ever served, or nothing of it can be read any more
	}
	if p.AcceptLoss && d.cfg.Now().Sub(time.UnixMilli(p.StepAt)) >= drainFor {
		return ""
	}
	owner := d.cfg.Node
	if _, clustered := view.Cluster(); clustered {
		owner = t.Assigned
	}
	switch {
	case owner == "":
		return "the tenant is assigned to no node that could book its last receipts"
	case !confirmed(p, command.StepDrain, owner):
		return "node " + owner + " has not ended the worker and booked its receipts (--accept-loss gives them up)"
	}
	return ""
}

// retainWaits returns what StepRetain is waiting for. Retention is over when the
// state's clock or this node's says so, since the state's clock stands still in an idle
// cluster.
func (d *Driver) retainWaits(view *state.View, p *command.Erasure) string {
	if reason, held := view.LegalHold(p.Tenant); held {
		return "legal hold: " + reason
	}
	if until := time.UnixMilli(p.NotBefore); p.NotBefore != 0 && view.Time().Before(until) && d.cfg.Now().Before(until) {
		return "retention until " + until.UTC().Format(time.RFC3339)
	}
	return ""
}

func (d *Driver) unconfirmed(view *state.View, p *command.Erasure) string {
	var missing []string
	for _, n := range members(view, d.cfg.Node) {
		if !confirmed(p, p.Step, n) {
			missing = append(missing, n)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return "not confirmed by " + strings.Join(missing, ", ")
}
