package state

import (
	"crypto/sha256"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	maxExportPublicKeyLen = 256      // maximum length of an age public key in bytes
	maxErasureCertBytes   = 16 << 10 // maximum size of an erasure certificate in bytes
)

// erasure is a stored erasure with the index of the command that began it. The index
// orders the erasures of tenants with the same name.
type erasure struct {
	command.Erasure
	Index uint64 `json:"index"`
}

// legalHold prevents the destruction of a tenant's data for as long as it exists.
type legalHold struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Reason string            `json:"reason"`
	By     string            `json:"by"`
	At     int64             `json:"at"` // Unix milliseconds
}

// erasureSteps returns the steps of an erasure in order.
func erasureSteps() []string {
	return []string{
		command.StepDrain, command.StepExport, command.StepRetain, command.StepShred,
		command.StepDeleteState, command.StepSnapshots, command.StepCertify, command.StepDone,
	}
}

func isErasureStep(step string) bool { return slices.Contains(erasureSteps(), step) }

// erasureStepPrecedes reports whether step comes before other in an erasure.
func erasureStepPrecedes(step, other string) bool {
	return slices.Index(erasureSteps(), step) < slices.Index(erasureSteps(), other)
}

// beginErasure revokes the tenant's keys, marks the tenant as being erased and stores the erasure.
// All of this happens in one command, so that there is no window in which the tenant is still
// accessible.
func (t *tx) beginErasure(cmd *command.BeginErasure) (e command.Erasure, err error) {
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return e, err
	}
	if old, ok := t.runningErasure(cmd.Tenant); ok {
		record := *old
		if cmd.AcceptLoss && !record.AcceptLoss {
			record.AcceptLoss = true
			t.putErasure(&record)
			t.markTenantChanged(cmd.Tenant)
		}
		return record.Erasure, nil
	}
	if err := t.checkNoLegalHold(cmd.Tenant); err != nil {
		return e, err
	}
	if cmd.IfDigest != "" && cmd.IfDigest != t.InventoryDigest(cmd.Tenant) {
		return e, PlanChangedError()
	}
	record := erasure{Index: t.appliedIndex, Erasure: command.Erasure{
		ID: cmd.ID, Tenant: cmd.Tenant, Reason: cmd.Reason, By: cmd.By,
		Recipient: cmd.Recipient, NotBefore: cmd.NotBefore, AcceptLoss: cmd.AcceptLoss,
		Step: command.StepDrain, StartedAt: t.nowMillis, StepAt: t.nowMillis, ShareID: rec.ShareID,
	}}
	if err := checkErasure(&record.Erasure); err != nil {
		return e, err
	}
	t.rangeTenantKeys(cmd.Tenant, func(old *command.Key) bool {
		if old.RevokedAt == 0 {
			k := *old
			k.RevokedAt = max(t.nowMillis, 1)
			t.putKey(&k)
			record.KeysRevoked++
		}
		return true
	})
	rec.Erasing = true
	t.storeTenantAndBumpRev(cmd.Tenant, &rec)
	t.putErasure(&record)
	return record.Erasure, nil
}

func checkErasure(e *command.Erasure) error {
	switch {
	case !validRandomID(e.ID):
		return invalidCommandError("id", "The ID of an erasure must have 1 to 64 printable ASCII characters.")
	case e.Reason == "" || len(e.Reason) > audit.MaxText:
		return invalidCommandError("reason", "An erasure must have a reason of 1 to 512 bytes.")
	case e.By == "" || len(e.By) > maxTextFieldBytes:
		return invalidCommandError("by", "An erasure must name its requester in 1 to 256 bytes.")
	case !isPrintableASCII(e.Recipient, maxExportPublicKeyLen):
		return invalidCommandError("recipient", "The recipient of the export must be an age public key.")
	case e.NotBefore < 0 || e.StartedAt < 0 || e.StepAt < 0 || e.FinishedAt < 0 || e.KeysRevoked < 0:
		return invalidCommandError("not_before", "Times must not be negative.")
	}
	return nil
}

// advanceErasure records the reported progress and, if the command names a next step, moves the
// erasure to it. It returns an error if the conditions for that step are not met.
func (t *tx) advanceErasure(cmd *command.AdvanceErasure) (e command.Erasure, err error) {
	old, ok := t.lastErasure(cmd.Tenant)
	if !ok || old.ID != cmd.ID {
		return e, erasureNotFoundError(cmd.Tenant)
	}
	if old.Step != cmd.Step || old.Step == command.StepDone {
		return e, bulkhead.NewError(bulkhead.CodeErasureStepMismatch,
			"The erasure of tenant "+quoteTruncated(string(cmd.Tenant))+" is at step "+old.Step+".")
	}
	record := *old
	if err := t.recordErasureProgress(&record.Erasure, cmd); err != nil {
		return e, err
	}
	if cmd.Next != "" {
		if err := t.checkErasureStepTransition(&record.Erasure, cmd.Next); err != nil {
			return e, err
		}
		record.Passed = append(slices.Clip(record.Passed), command.Confirmation{Step: record.Step, At: t.nowMillis})
		if cmd.Next == command.StepShred {
			t.recordKeysToDestroy(&record.Erasure)
		}
		record.Step, record.StepAt = cmd.Next, t.nowMillis
		record.Waiting = cmd.Waiting
		if cmd.Next == command.StepSnapshots {
			if err := t.deleteErasedTenant(cmd.Tenant); err != nil {
				return e, err
			}
		}
		if cmd.Next == command.StepDone {
			record.FinishedAt = t.nowMillis
		}
	}
	t.putErasure(&record)
	t.markTenantChanged(cmd.Tenant)
	return record.Erasure, nil
}

// recordKeysToDestroy records in e which encryption key of the tenant will be destroyed, and which key
// share, the secret that is needed to decrypt that key. They are final only when StepShred begins, because
// until then a worker that starts for the export can create the tenant's first data key.
func (t *tx) recordKeysToDestroy(e *command.Erasure) {
	rec, ok := t.tenants.get(string(e.Tenant))
	if !ok || len(rec.DataKey) == 0 {
		return
	}
	sum := sha256.Sum256(rec.DataKey)
	e.ShareID, e.DataKeySHA = rec.ShareID, sum[:]
}

// recordErasureProgress copies what the command reports about the erasure's current step, such as a node's
// confirmation, into the erasure e.
func (t *tx) recordErasureProgress(e *command.Erasure, cmd *command.AdvanceErasure) error {
	switch {
	case len(cmd.Waiting) > audit.MaxText:
		return invalidCommandError("waiting", "The reason for waiting can have at most 512 bytes.")
	case len(cmd.ExportSHA256) != 0 && (len(cmd.ExportSHA256) != 32 || e.Step != command.StepExport):
		return invalidCommandError("export_sha256", "The archive's SHA-256 must have 32 bytes and is allowed only in the export step.")
	case len(cmd.Certificate) > maxErasureCertBytes || (len(cmd.Certificate) != 0 && e.Step != command.StepCertify):
		return invalidCommandError("certificate", "A certificate can have at most 16384 bytes and is allowed only in the certify step.")
	}
	if cmd.ExportLost && e.Step != command.StepExport {
		return invalidCommandError("export_lost", "export_lost is allowed only in the export step.")
	}
	e.Waiting, e.ExportLost = cmd.Waiting, e.ExportLost || cmd.ExportLost
	if len(cmd.ExportSHA256) != 0 {
		e.ExportSHA256 = cmd.ExportSHA256
	}
	if len(cmd.Certificate) != 0 {
		e.Certificate = cmd.Certificate
	}
	if cmd.Node == "" || isConfirmedBy(e, cmd.Node) {
		return nil
	}
	needsConfirmation := e.Step == command.StepDrain || e.Step == command.StepShred || e.Step == command.StepSnapshots
	if len(cmd.Node) > maxNodeIDLen || !needsConfirmation {
		return invalidCommandError("node", "Nodes can confirm only the steps drain, shred and snapshots.")
	}
	if _, err := t.member(cmd.Node); err != nil {
		return err
	}
	e.Confirmed = append(slices.Clip(e.Confirmed), command.Confirmation{Step: e.Step, Node: cmd.Node, At: t.nowMillis})
	return nil
}

// isConfirmedBy reports whether the node has confirmed the erasure's current step. An empty node
// matches any node.
func isConfirmedBy(e *command.Erasure, node string) bool {
	return slices.ContainsFunc(e.Confirmed, func(c command.Confirmation) bool {
		return c.Step == e.Step && (node == "" || c.Node == node)
	})
}

// checkErasureStepTransition returns an error if the erasure cannot move to the step next yet. A step that
// destroys data cannot be skipped, and a step that retains data cannot be left early.
func (t *tx) checkErasureStepTransition(e *command.Erasure, next string) error {
	if !isErasureStep(next) || !erasureStepPrecedes(e.Step, next) {
		return invalidCommandError("next", "The next step must come after the current step.")
	}
	for _, s := range [...]string{command.StepShred, command.StepDeleteState, command.StepSnapshots, command.StepCertify} {
		if erasureStepPrecedes(e.Step, s) && erasureStepPrecedes(s, next) {
			return invalidCommandError("next", "The step "+s+" cannot be skipped.")
		}
	}
	if erasureStepPrecedes(e.Step, command.StepShred) && next == command.StepShred {
		if err := t.checkDataMayBeDestroyed(e); err != nil {
			return err
		}
	}
	switch e.Step {
	case command.StepShred, command.StepSnapshots:
		if missing := t.nodeYetToConfirmErasureStep(e); missing != "" {
			return bulkhead.NewError(bulkhead.CodeErasureUnconfirmed, missing+" has not confirmed the step "+e.Step+" yet.")
		}
	case command.StepCertify:
		if len(e.Certificate) == 0 {
			return bulkhead.NewError(bulkhead.CodeErasureUncertified, "There is no certificate yet.")
		}
	}
	return nil
}

// checkDataMayBeDestroyed returns an error if the data must still be kept: during a legal hold, before
// NotBefore, or until the requested export has been downloaded.
func (t *tx) checkDataMayBeDestroyed(e *command.Erasure) error {
	if err := t.checkNoLegalHold(e.Tenant); err != nil {
		return err
	}
	if t.nowMillis < e.NotBefore {
		return bulkhead.NewError(bulkhead.CodeErasureRetained, "The data is retained until the end of the erasure's retention period.")
	}
	if e.Recipient != "" && len(e.ExportSHA256) == 0 && !e.ExportLost {
		return bulkhead.NewError(bulkhead.CodeErasureNotExported, "The requested export has not been downloaded yet.")
	}
	return nil
}

// nodeYetToConfirmErasureStep describes a member that has not confirmed the current step, for an error message.
// It returns "" if all have.
func (t *tx) nodeYetToConfirmErasureStep(e *command.Erasure) (missing string) {
	if !isConfirmedBy(e, "") {
		return "Every node"
	}
	t.nodes.scan("", func(id string, _ *command.Node) bool {
		if !isConfirmedBy(e, id) {
			missing = "Node " + quoteTruncated(id)
		}
		return missing == ""
	})
	return missing
}

func (t *tx) cancelErasure(cmd *command.CancelErasure) error {
	record, ok := t.runningErasure(cmd.Tenant)
	if !ok || record.ID != cmd.ID {
		return erasureNotFoundError(cmd.Tenant)
	}
	if !erasureStepPrecedes(record.Step, command.StepShred) {
		return erasureInProgressError(cmd.Tenant)
	}
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return err
	}
	t.erasures = t.erasures.del(erasureKey(cmd.Tenant, record.Index))
	rec.Erasing = false
	t.storeTenantAndBumpRev(cmd.Tenant, &rec)
	return nil
}

// setLegalHold places or lifts a legal hold. A hold cannot be placed once the destruction of the
// tenant's data has begun.
func (t *tx) setLegalHold(cmd *command.SetLegalHold) error {
	if _, err := t.liveTenant(cmd.Tenant); err != nil {
		return err
	}
	t.bumpTenantRev(cmd.Tenant) // a hold suspends the retention limits of the tenant's request log
	if !cmd.Hold {
		t.legalHolds = t.legalHolds.del(string(cmd.Tenant))
		return nil
	}
	h := legalHold{Tenant: cmd.Tenant, Reason: cmd.Reason, By: cmd.By, At: t.nowMillis}
	if err := checkLegalHold(&h); err != nil {
		return err
	}
	if record, ok := t.runningErasure(cmd.Tenant); ok && !erasureStepPrecedes(record.Step, command.StepShred) {
		return erasureInProgressError(cmd.Tenant)
	}
	t.legalHolds = t.legalHolds.put(string(cmd.Tenant), &h)
	return nil
}

func checkLegalHold(h *legalHold) error {
	if h.Reason == "" || len(h.Reason) > audit.MaxText || h.By == "" || len(h.By) > maxTextFieldBytes {
		return invalidCommandError("reason", "A legal hold must have a reason of 1 to 512 bytes and an author of 1 to 256 bytes.")
	}
	return nil
}

func (t *tx) checkNoLegalHold(tenant bulkhead.TenantID) error {
	if _, held := t.legalHolds.get(string(tenant)); held {
		return bulkhead.CodeLegalHold.Errorf("Tenant %s is under legal hold.", quoteTruncated(string(tenant)))
	}
	return nil
}

// checkTenantUsable returns an error if the tenant does not exist or is being erased.
func (t *tx) checkTenantUsable(id bulkhead.TenantID) error {
	rec, err := t.liveTenant(id)
	if err == nil && rec.Erasing {
		return tenantErasingError(id)
	}
	return err
}

// checkDataDestructionNotStarted returns an error if the destruction of the tenant's data has begun. Before
// that, a worker may still run to produce the export.
func (t *tx) checkDataDestructionNotStarted(id bulkhead.TenantID) error {
	if record, ok := t.runningErasure(id); ok && !erasureStepPrecedes(record.Step, command.StepShred) {
		return tenantErasingError(id)
	}
	return nil
}

func tenantErasingError(id bulkhead.TenantID) error {
	return bulkhead.CodeTenantErasing.Errorf("Tenant %s is being erased.", quoteTruncated(string(id)))
}

func erasureInProgressError(id bulkhead.TenantID) error {
	return bulkhead.NewError(bulkhead.CodeErasureInProgress,
		"The data of tenant "+quoteTruncated(string(id))+" is already being destroyed.")
}

func erasureNotFoundError(id bulkhead.TenantID) error {
	return bulkhead.NewError(bulkhead.CodeErasureNotFound, "Tenant "+quoteTruncated(string(id))+" has no erasure with this ID.")
}
