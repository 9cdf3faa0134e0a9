package command

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Apply creates, replaces and deletes objects of the desired state, all or none. The
// result is a state.ApplyResult.
type Apply struct {
	Upsert []manifest.Object `json:"upsert,omitempty"`
	Delete []manifest.Ref    `json:"delete,omitempty"`
}

// CreateKey stores a new API key. The result is the stored Key.
type CreateKey struct {
	Key Key `json:"key"`
}

// Key is a stored API key. It holds a hash of the key, never the key itself.
type Key struct {
	ID          bulkhead.KeyID    `json:"id"`
	Hash        []byte            `json:"hash"`    // SHA-256 of the whole key
	Display     string            `json:"display"` // prefix and last four characters
	Tenant      bulkhead.TenantID `json:"tenant"`
	Project     string            `json:"project"`
	Env         string            `json:"env"`
	Account     string            `json:"account"`
	Owner       string            `json:"owner"`
	Models      []string          `json:"models,omitempty"`
	Endpoints   []string          `json:"endpoints,omitempty"`
	CreatedAt   int64             `json:"created_at"`           // Unix milliseconds
	ExpiresAt   int64             `json:"expires_at,omitempty"` // Unix milliseconds, 0 = never
	RevokedAt   int64             `json:"revoked_at,omitempty"`
	Sources     []string          `json:"sources,omitempty"`  // CIDR networks that requests may come from; empty = all
	Personal    bool              `json:"personal,omitempty"` // belongs to a person, not a service: expires within 30 days, not for prod
	Service     string            `json:"service,omitempty"`  // service that uses the key; default: that of the service account
	Label       string            `json:"label,omitempty"`    // free text for people
	CreatedBy   string            `json:"created_by,omitempty"`
	Successor   bulkhead.KeyID    `json:"successor,omitempty"`   // key that replaced this one
	Predecessor bulkhead.KeyID    `json:"predecessor,omitempty"` // key that this one replaced
	Imported    bool              `json:"imported,omitempty"`    // made by another gateway, known by its hash alone: expires within 90 days; feature level 3
	Limits      *manifest.Limits  `json:"limits,omitempty"`      // of the key's own, beside those of its tenant, project, environment and account; feature level 3
	Suspended   bool              `json:"suspended,omitempty"`   // refused until it is resumed; feature level 3
}

// RevokeKey revokes a key for ever. Repeating it changes nothing. The result is the
// Key.
type RevokeKey struct {
	ID bulkhead.KeyID `json:"id"`
}

// SetSuspended suspends or resumes a tenant.
type SetSuspended struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	Key       bulkhead.KeyID    `json:"key,omitempty"` // only this key of it; feature level 3
	Suspended bool              `json:"suspended"`
}

// SetDataKey stores the first data key of a tenant. If the tenant has one already, that
// one stays. The result is the DataKey in force. Wrapped is sealed with the cluster key
// and a key share, which is stored outside Raft.
type SetDataKey struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	Wrapped []byte            `json:"wrapped"`
	ShareID []byte            `json:"share_id"` // SHA-256 of the key share that is needed to open Wrapped
}

// ResetLog gives up the log of a suspended tenant, with its data key: it is lost, damaged or
// cannot be opened. The tenant goes on with a new one, and keeps what the ledger has booked.
// Feature level 3.
type ResetLog struct {
	Tenant bulkhead.TenantID `json:"tenant"`
}

// Rekey replaces sealed secrets by the same ones, sealed with another cluster key: data keys,
// credentials and the key of the certificate authority. Feature level 3.
type Rekey struct {
	Secrets []ResealedSecret `json:"secrets"`
}

// ResealedSecret is a sealed secret before and after.
type ResealedSecret struct {
	Old []byte `json:"old"`
	New []byte `json:"new"`
}

// DataKey is a tenant's sealed data key and the id of the key share that is needed to
// open it.
type DataKey struct {
	Wrapped []byte `json:"wrapped"`
	ShareID []byte `json:"share_id"`
}

// BeginEpoch starts a new epoch of a tenant on a node. The result is the new epoch. In
// a cluster the tenant must be assigned to the node (not_assigned).
type BeginEpoch struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	Node      string            `json:"node"`
	PublicKey []byte            `json:"public_key"`      // Ed25519 key that signs the epoch's receipts
	After     bulkhead.Epoch    `json:"after,omitempty"` // newest epoch that a copy of the journal knows; the new one is above it, even if the state is an older, restored one
}

// CommitReceipts adds one signed batch (encoding: worker/receipt) of sums and hashes of
// receipts to the ledger. The state machine verifies the signature with the key of the tenant's epoch
// and applies each batch exactly once.
//
// This command is frequent, so its batch is stored as raw bytes, not as JSON.
type CommitReceipts struct {
	Tenant bulkhead.TenantID // the key of this tenant's epoch must have signed the batch
	Batch  []byte
}

// Since returns the highest feature level that any upserted object requires.
func (c *Apply) Since() uint32 {
	var level uint32
	for _, o := range c.Upsert {
		level = max(level, o.Since())
	}
	return level
}
