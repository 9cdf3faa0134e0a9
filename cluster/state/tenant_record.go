package state

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	maxWrappedDataKeyBytes = 4 << 10 // maximum size of a wrapped data key in bytes
	maxNodeIDLen           = 128     // maximum length of a node ID in bytes

	maxEpochIncrease = 1 << 32 // largest jump of a tenant's epoch in one command, as needed after restoring an old backup
)

// tenant is the stored record of a tenant, separate from its manifest object. The record of a deleted tenant
// is kept without its data key. Its last usage records can thus still be billed, and a later tenant with the
// same name never reuses its epochs (fencing tokens) or the Unix user ID of its worker.
type tenant struct {
	Deleted   bool           `json:"deleted,omitempty"`
	Suspended bool           `json:"suspended,omitempty"`
	Erasing   bool           `json:"erasing,omitempty"`
	Rev       uint64         `json:"rev"`
	Slot      uint32         `json:"slot"`
	Log       uint32         `json:"log,omitempty"` // number of times the tenant's journal has been reset
	Epoch     bulkhead.Epoch `json:"epoch,omitempty"`
	Node      string         `json:"node,omitempty"`
	// ID of the node that may run the tenant; empty if there is none
	Assigned  string `json:"assigned,omitempty"`
	PublicKey []byte `json:"public_key,omitempty"`
	DataKey   []byte `json:"data_key,omitempty"`
	// SHA-256 of the secret needed to decrypt DataKey; set only together with it
	ShareID    []byte `json:"share_id,omitempty"`
	AppliedSeq uint64 `json:"applied_seq,omitempty"`
	TreeSize   uint64 `json:"tree_size,omitempty"`
	TreeRoot   []byte `json:"tree_root,omitempty"`
	// encoded right edge (receipt.Frontier) of the Merkle tree of the tenant's usage receipts
	Frontier []byte `json:"frontier"`

	RowsDay int64 `json:"rows_day,omitempty"` // the latest day with new usage rows, in days since 1970
	// number of usage rows created on RowsDay, including those over the daily limit
	Rows       int      `json:"rows,omitempty"`
	Currencies []string `json:"currencies,omitempty"`

	// classes of all environments that the tenant has ever had; the map is replaced, never modified
	EnvironmentClasses manifest.EnvironmentClasses `json:"environment_classes,omitempty"`

	Voters   []command.Replica `json:"voters,omitempty"` // voting replicas of the tenant's journal, sorted by node
	Learners []command.Replica `json:"learners,omitempty"`
}

// clearPlacement removes the tenant's node assignment and journal replicas from the record.
func (t *tenant) clearPlacement() {
	t.Assigned = ""
	t.Voters, t.Learners = nil, nil
}

// createTenant creates the record of a new tenant, which has no usage yet. The tenant gets the next
// Tenant.Slot, a unique number from which the Unix user ID of its worker process is derived. If a deleted
// tenant had the same name, the new one continues that tenant's epoch (fencing token), so that the old workers
// stay locked out. The deleted tenant's usage is then refiled under the name "(NAME)", so that the new tenant
// is not charged for it.
func (t *tx) createTenant(id bulkhead.TenantID) error {
	frontier, err := new(receipt.Frontier).MarshalBinary()
	if err != nil {
		return fmt.Errorf("tree of tenant %s: %w", id, err)
	}
	rec := tenant{Slot: t.createdTenantCount, Frontier: frontier}
	if old, ok := t.tenants.get(string(id)); ok {
		rec.Epoch = old.Epoch
		t.detachUsageOfDeletedTenant(id)
		t.moveAndAnonymizeCorrections(id, "("+string(id)+")")
	}
	t.createdTenantCount++
	t.storeTenantAndBumpRev(id, &rec)
	return nil
}

// dropTenant marks the tenant's record as deleted and deletes the stored key that encrypts the tenant's data.
// Without that key the tenant's journal can never be decrypted.
func (t *tx) dropTenant(id bulkhead.TenantID) {
	rec, _ := t.tenants.get(string(id))
	next := *rec
	next.Deleted, next.Erasing = true, false
	next.DataKey, next.ShareID = nil, nil
	next.EnvironmentClasses = nil
	next.clearPlacement()
	t.storeTenantAndBumpRev(id, &next)
	t.releaseGPUSlices(id, "")
	t.alerts = t.alerts.delPrefix(alertKey(id, ""))
}

// storeTenantAndBumpRev stores a record and sets its configuration revision (Rev) to this command's log index.
func (t *tx) storeTenantAndBumpRev(id bulkhead.TenantID, rec *tenant) {
	rec.Rev = t.appliedIndex
	t.storeTenantKeepingRev(id, rec)
}

// markTenantChanged adds the tenant to this command's entry in the change feed.
func (t *tx) markTenantChanged(id bulkhead.TenantID) {
	if n := len(t.change.tenants); n == 0 || t.change.tenants[n-1] != id {
		t.change.tenants = append(t.change.tenants, id)
	}
}

// bumpTenantRev raises the tenant's configuration revision (Rev) after a change that affects its worker's
// configuration.
func (t *tx) bumpTenantRev(id bulkhead.TenantID) {
	if rec, ok := t.tenants.get(string(id)); ok && rec.Rev != t.appliedIndex {
		next := *rec
		t.storeTenantAndBumpRev(id, &next)
	}
}

// liveTenant returns the record of a tenant, or an error if the tenant does not exist.
func (t *tx) liveTenant(id bulkhead.TenantID) (tenant, error) {
	rec, ok := t.tenants.get(string(id))
	if !ok || rec.Deleted {
		return tenant{}, bulkhead.CodeTenantNotFound.Errorf("Tenant %s was not found.", quoteTruncated(string(id)))
	}
	return *rec, nil
}

func (t *tx) setSuspended(cmd *command.SetSuspended) error {
	if cmd.Key != "" {
		return t.suspendKey(cmd)
	}
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return err
	}
	if rec.Suspended == cmd.Suspended {
		return nil
	}
	rec.Suspended = cmd.Suspended
	t.storeTenantAndBumpRev(cmd.Tenant, &rec)
	return nil
}

func (t *tx) setDataKey(cmd *command.SetDataKey) (current command.DataKey, err error) {
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return current, err
	}
	t.tenantWithSecretsInResult = cmd.Tenant
	if len(rec.DataKey) > 0 {
		return command.DataKey{Wrapped: rec.DataKey, ShareID: rec.ShareID}, nil
	}
	if err := t.checkDataDestructionNotStarted(cmd.Tenant); err != nil {
		return current, err
	}
	if n := len(cmd.Wrapped); n == 0 || n > maxWrappedDataKeyBytes {
		return current, invalidCommandError("wrapped", "A sealed data key must have 1 to 4096 bytes.")
	}
	if len(cmd.ShareID) != sha256.Size {
		return current, invalidCommandError("share_id", "The share ID must be a 32-byte SHA-256 hash.")
	}
	rec.DataKey, rec.ShareID = cmd.Wrapped, cmd.ShareID
	t.storeTenantKeepingRev(cmd.Tenant, &rec)
	return command.DataKey{Wrapped: rec.DataKey, ShareID: rec.ShareID}, nil
}

func (t *tx) beginEpoch(cmd *command.BeginEpoch) (epoch bulkhead.Epoch, err error) {
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return epoch, err
	}
	if len(cmd.PublicKey) != ed25519.PublicKeySize {
		return epoch, invalidCommandError("public_key", "The key of an epoch must be a 32-byte Ed25519 public key.")
	}
	if cmd.Node == "" || len(cmd.Node) > maxNodeIDLen {
		return epoch, invalidCommandError("node", "The node ID must have 1 to 128 bytes.")
	}
	if rec.Assigned != cmd.Node {
		return epoch, notAssignedError(cmd.Tenant, cmd.Node)
	}
	if err := t.checkDataDestructionNotStarted(cmd.Tenant); err != nil {
		return epoch, err
	}
	if cmd.After > rec.Epoch+maxEpochIncrease {
		return epoch, invalidCommandError("after", "The replica's epoch is implausibly far ahead of the cluster state.")
	}
	rec.Epoch = max(rec.Epoch, cmd.After) + 1
	rec.Node, rec.PublicKey = cmd.Node, cmd.PublicKey
	t.storeTenantKeepingRev(cmd.Tenant, &rec)
	return rec.Epoch, nil
}

// storeTenantKeepingRev stores a tenant's record without changing its configuration revision (Rev) and keeps
// the index of tenants by node up to date. Use it for changes that do not affect the worker's configuration,
// so that the worker is not asked to reapply it.
func (t *tx) storeTenantKeepingRev(id bulkhead.TenantID, rec *tenant) {
	previous := ""
	if old, ok := t.tenants.get(string(id)); ok {
		previous = old.Assigned
	}
	if rec.Assigned != previous {
		t.tenantsByNode = t.tenantsByNode.del(nodeTenantKey(previous, id))
		if rec.Assigned != "" {
			t.tenantsByNode = t.tenantsByNode.put(nodeTenantKey(rec.Assigned, id), true)
		}
		t.releaseGPUSlices(id, rec.Assigned)
	}
	t.tenants = t.tenants.put(string(id), rec)
	t.markTenantChanged(id)
}

func notAssignedError(id bulkhead.TenantID, node string) error {
	return bulkhead.NewError(bulkhead.CodeNotAssigned,
		"Tenant "+quoteTruncated(string(id))+" is not assigned to node "+quoteTruncated(node)+".")
}

// invalidCommandError returns an invalid_command error about the command's field param.
func invalidCommandError(param, message string) error {
	return bulkhead.NewError(bulkhead.CodeInvalidCommand, message).WithParam(param)
}
