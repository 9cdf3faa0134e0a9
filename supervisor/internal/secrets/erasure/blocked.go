package erasure

import (
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// blockedReason returns a human-readable reason why the erasure cannot advance, or "" if it can. The state
// machine checks the preconditions of destructive steps again.
func (d *Driver) blockedReason(view *state.View, erasure *command.Erasure) string {
	switch erasure.Step {
	case command.StepDrain:
		return d.drainBlockedReason(view, erasure)
	case command.StepExport:
		if erasure.Recipient == "" || len(erasure.ExportSHA256) > 0 ||
			hasTombstone(d.cfg.Shares, erasure.Tenant, shareIDOf(view, erasure)) {
			return ""
		}
		return "the archive for " + erasure.Recipient + " has not been downloaded"
	case command.StepRetain:
		return d.retentionBlockedReason(view, erasure)
	case command.StepShred, command.StepSnapshots:
		return d.missingConfirmationsReason(view, erasure)
	}
	return ""
}

// finalUsageRecordsGracePeriod is how long an erasure still waits for the tenant's last receipts, from the
// start of StepDrain, if the operator has agreed to proceed without them. A healthy worker commits them sooner.
const finalUsageRecordsGracePeriod = 30 * time.Second

// drainBlockedReason returns why the step that stops the tenant's worker and collects its last receipts (StepDrain)
// cannot complete, or "" if it can. Only the tenant's current node must confirm the step, because it has taken over
// the journals of all nodes that hosted the tenant before. Those nodes may still run a fenced worker,
// which EraseFiles kills later.
func (d *Driver) drainBlockedReason(view *state.View, erasure *command.Erasure) string {
	t, ok := view.Tenant(erasure.Tenant)
	if !ok || t.Epoch == 0 || hasTombstone(d.cfg.Shares, erasure.Tenant, shareIDOf(view, erasure)) {
		return "" // the tenant has no receipts, or they can no longer be decrypted
	}
	if erasure.AcceptLoss && d.cfg.Now().Sub(time.UnixMilli(erasure.StepAt)) >= finalUsageRecordsGracePeriod {
		return ""
	}
	switch {
	case t.Assigned == "":
		return "the tenant is not assigned to a node that could commit its last receipts"
	case !isConfirmedBy(erasure, command.StepDrain, t.Assigned):
		return "node " + t.Assigned + " has not stopped the worker and committed its receipts (--accept-loss discards them)"
	}
	return ""
}

// retentionBlockedReason returns why the step that waits for the retention period and any legal hold (StepRetain)
// cannot complete, or "". The retention period is over once either the replicated state's clock (the time of the
// last applied command) or the local clock has passed it, because the state's clock does not advance in an idle
// cluster.
func (d *Driver) retentionBlockedReason(view *state.View, erasure *command.Erasure) string {
	if reason, held := view.LegalHold(erasure.Tenant); held {
		return "legal hold: " + reason
	}
	if until := time.UnixMilli(erasure.NotBefore); erasure.NotBefore != 0 && view.Time().Before(until) && d.cfg.Now().Before(until) {
		return "retention until " + until.UTC().Format(time.RFC3339)
	}
	return ""
}

// missingConfirmationsReason names the cluster members that have not confirmed the current step, or returns "" if
// all have.
func (d *Driver) missingConfirmationsReason(view *state.View, erasure *command.Erasure) string {
	var missing []string
	for _, node := range view.Nodes() {
		if !isConfirmedBy(erasure, erasure.Step, node.ID) {
			missing = append(missing, node.ID)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return "not confirmed by " + strings.Join(missing, ", ")
}
