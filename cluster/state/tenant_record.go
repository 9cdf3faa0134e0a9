package state

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	maxWrapped = 4 << 10 // bytes of a wrapped data key
	maxNodeLen = 128     // bytes of a node's name

	maxEpochStep = 1 << 32 // maximum number of epochs that a restored state may be behind
)

// tenant is the stored record of a tenant, apart from its object. The record of a
// deleted tenant stays, without its data key. So its last receipts can still be booked,
// and its epochs and its slot are never used again by a later tenant of the same name.
type tenant struct {
	Deleted    bool           `json:"deleted,omitempty"`
	Suspended  bool           `json:"suspended,omitempty"`
	Erasing    bool           `json:"erasing,omitempty"`
	Rev        uint64         `json:"rev"`
	Slot       uint32         `json:"slot"`
	Log        uint32         `json:"log,omitempty"` // see Tenant
	Epoch      bulkhead.Epoch `json:"epoch,omitempty"`
	Node       string         `json:"node,omitempty"`
	Assigned   string         `json:"assigned,omitempty"` // a member, or nobody
	PublicKey  []byte         `json:"public_key,omitempty"`
	DataKey    []byte         `json:"data_key,omitempty"`
	ShareID    []byte         `json:"share_id,omitempty"` // with DataKey only
	AppliedSeq uint64         `json:"applied_seq,omitempty"`
	TreeSize   uint64         `json:"tree_size,omitempty"`
	TreeRoot   []byte         `json:"tree_root,omitempty"`
	Frontier   []byte         `json:"frontier"` // receipt.Frontier, encoded

	RowsDay    int64    `json:"rows_day,omitempty"` // the latest day with new usage rows, in days since 1970
	Rows       int      `json:"rows,omitempty"`     // new usage rows on RowsDay, refused ones included
	Currencies []string `json:"currencies,omitempty"`

	Voters   []command.Replica `json:"voters,omitempty"` // sorted
	Learners []command.Replica `json:"learners,omitempty"`
}

// createTenant creates the record of a tenant, with a new slot and an empty ledger. If
// a deleted tenant had the same name, the epochs continue after its last one, so that a
// worker of the old tenant stays shut out, and the new one is not charged for its usage.
func (t *tx) createTenant(id bulkhead.TenantID) error {
	frontier, err := new(receipt.Frontier).MarshalBinary()
	if err != nil {
		return fmt.Errorf("tree of tenant %s: %w", id, err)
	}
	rec := tenant{Slot: t.slots, Frontier: frontier}
	if old, ok := t.tenants.get(string(id)); ok {
		rec.Epoch = old.Epoch
		t.partUsage(id)
		t.partCorrections(id, "("+string(id)+")")
	}
	t.slots++
	t.putTenant(id, &rec)
	return nil
}

// dropTenant marks the record as deleted and deletes the sealed data key. Without that
// key the tenant's log can never be decrypted.
func (t *tx) dropTenant(id bulkhead.TenantID) {
	rec, _ := t.tenants.get(string(id))
	next := *rec
	next.Deleted, next.Erasing, next.DataKey, next.ShareID = true, false, nil, nil
	next.Assigned, next.Voters, next.Learners = "", nil, nil
	t.putTenant(id, &next)
	t.unbind(id, "")
	t.alerts.prefix(alertID(id, ""), func(key string, _ *command.Alert) bool { t.alerts = t.alerts.del(key); return true })
}

// putTenant stores a record and sets its Rev to the index of this command.
func (t *tx) putTenant(id bulkhead.TenantID, rec *tenant) {
	rec.Rev = t.index
	t.keepTenant(id, rec)
}

func (t *tx) touchTenant(id bulkhead.TenantID) {
	if n := len(t.touched.tenants); n == 0 || t.touched.tenants[n-1] != id {
		t.touched.tenants = append(t.touched.tenants, id)
	}
}

// bumpTenant raises the tenant's Rev, because something that its policy depends on has
// changed.
func (t *tx) bumpTenant(id bulkhead.TenantID) {
	if rec, ok := t.tenants.get(string(id)); ok && rec.Rev != t.index {
		next := *rec
		t.putTenant(id, &next)
	}
}

// liveTenant returns the record of a tenant, or an error if the tenant does not exist.
func (t *tx) liveTenant(id bulkhead.TenantID) (tenant, error) {
	rec, ok := t.tenants.get(string(id))
	if !ok || rec.Deleted {
		return tenant{}, bulkhead.NewError(bulkhead.CodeTenantNotFound, "There is no tenant "+quote(string(id))+".")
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
	t.putTenant(cmd.Tenant, &rec)
	return nil
}

func (t *tx) setDataKey(cmd *command.SetDataKey) (inForce command.DataKey, err error) {
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return inForce, err
	}
	t.secret = cmd.Tenant
	if len(rec.DataKey) > 0 {
		return command.DataKey{Wrapped: rec.DataKey, ShareID: rec.ShareID}, nil
	}
	if err := t.notDestroyed(cmd.Tenant); err != nil {
		return inForce, err
	}
	if n := len(cmd.Wrapped); n == 0 || n > maxWrapped {
		return inForce, invalid("wrapped", "A wrapped data key has 1 to 4096 bytes.")
	}
	if len(cmd.ShareID) != sha256.Size {
		return inForce, invalid("share_id", "A key share is named by its SHA-256 of 32 bytes.")
	}
	rec.DataKey, rec.ShareID = cmd.Wrapped, cmd.ShareID
	t.keepTenant(cmd.Tenant, &rec)
	return command.DataKey{Wrapped: rec.DataKey, ShareID: rec.ShareID}, nil
}

func (t *tx) beginEpoch(cmd *command.BeginEpoch) (epoch bulkhead.Epoch, err error) {
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return epoch, err
	}
	if len(cmd.PublicKey) != ed25519.PublicKeySize {
		return epoch, invalid("public_key", "The key of an epoch is an Ed25519 public key of 32 bytes.")
	}
	if cmd.Node == "" || len(cmd.Node) > maxNodeLen {
		return epoch, invalid("node", "An epoch runs on a node with a name of at most 128 bytes.")
	}
	if t.cluster != nil && rec.Assigned != cmd.Node {
		return epoch, notAssigned(cmd.Tenant, cmd.Node)
	}
	if err := t.notDestroyed(cmd.Tenant); err != nil {
		return epoch, err
	}
	if cmd.After > rec.Epoch+maxEpochStep {
		return epoch, invalid("after", "No copy of a journal can know an epoch so far ahead.")
	}
	rec.Epoch = max(rec.Epoch, cmd.After) + 1
	rec.Node, rec.PublicKey = cmd.Node, cmd.PublicKey
	t.keepTenant(cmd.Tenant, &rec)
	return rec.Epoch, nil
}

// keepTenant stores a record without changing its Rev. It is for changes that do not
// affect the tenant's policy, so that the worker is not asked to apply an unchanged
// one.
func (t *tx) keepTenant(id bulkhead.TenantID, rec *tenant) {
	was := ""
	if old, ok := t.tenants.get(string(id)); ok {
		was = old.Assigned
	}
	if rec.Assigned != was {
		t.byNode = t.byNode.del(nodeTenantKey(was, id))
		if rec.Assigned != "" {
			t.byNode = t.byNode.put(nodeTenantKey(rec.Assigned, id), true)
		}
		t.unbind(id, rec.Assigned)
	}
	t.tenants = t.tenants.put(string(id), rec)
	t.touchTenant(id)
}

func notAssigned(id bulkhead.TenantID, node string) error {
	return bulkhead.NewError(bulkhead.CodeNotAssigned, "Tenant "+quote(string(id))+" is not assigned to node "+quote(node)+".")
}

func invalid(param, message string) error {
	return bulkhead.NewError(bulkhead.CodeInvalidCommand, message).WithParam(param)
}
