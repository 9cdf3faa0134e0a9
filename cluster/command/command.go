package command

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Apply atomically creates, replaces and deletes manifest objects. The result is a
// state.ApplyResult.
type Apply struct {
	Upsert []manifest.Object `json:"upsert,omitempty"`
	Delete []manifest.Ref    `json:"delete,omitempty"`

	// IfDigest, if not empty, is a digest of the objects as they were when the user previewed the change
	// (state.View.ApplyDigest). If they have changed since, the command fails with plan_changed.
	IfDigest string `json:"if_digest,omitempty"`
}

// CreateKey stores a new API key. The result is the stored Key.
type CreateKey struct {
	Key Key `json:"key"`
}

// Key is a stored API key. It holds a hash of the key, never the key itself.
type Key struct {
	ID        bulkhead.KeyID    `json:"id"`
	Hash      []byte            `json:"hash"`    // SHA-256 of the full key
	Display   string            `json:"display"` // the key's prefix and last four characters
	Tenant    bulkhead.TenantID `json:"tenant"`
	Project   string            `json:"project"`
	Env       string            `json:"env"`
	Account   string            `json:"account"`
	Owner     string            `json:"owner"`
	Models    []string          `json:"models,omitempty"`
	Endpoints []string          `json:"endpoints,omitempty"`
	CreatedAt int64             `json:"created_at"`           // Unix milliseconds
	ExpiresAt int64             `json:"expires_at,omitempty"` // Unix milliseconds; 0 means never
	RevokedAt int64             `json:"revoked_at,omitempty"` // Unix milliseconds; 0 if the key is not revoked
	Sources   []string          `json:"sources,omitempty"`    // CIDR networks from which requests are allowed; empty means all
	// the key belongs to a user: it expires within 30 days and cannot be used in the class prod
	Personal    bool           `json:"personal,omitempty"`
	Service     string         `json:"service,omitempty"` // service that uses the key; defaults to the service account's
	Label       string         `json:"label,omitempty"`   // free-form description
	CreatedBy   string         `json:"created_by,omitempty"`
	Successor   bulkhead.KeyID `json:"successor,omitempty"`   // key that replaced this one
	Predecessor bulkhead.KeyID `json:"predecessor,omitempty"` // key that this one replaced
	// the key was issued by another gateway and must expire within 90 days
	Imported bool `json:"imported,omitempty"`
	// limits for this key, in addition to those of its tenant, project, environment and account
	Limits    *manifest.Limits `json:"limits,omitempty"`
	Suspended bool             `json:"suspended,omitempty"` // requests are rejected until the key is resumed
}

// RevokeKey permanently revokes a key. It is idempotent. The result is the revoked Key.
type RevokeKey struct {
	ID bulkhead.KeyID `json:"id"`
}

// SetSuspended suspends or resumes a tenant or one of its keys.
type SetSuspended struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	Key       bulkhead.KeyID    `json:"key,omitempty"` // if set, only this key is affected
	Suspended bool              `json:"suspended"`
}

// SetDataKey stores the key that encrypts a tenant's data, unless the tenant already has one. The result is
// the DataKey in effect. Wrapped is that key, encrypted with the cluster key and with a per-tenant secret (the
// key share) that is stored outside Raft.
type SetDataKey struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	Wrapped []byte            `json:"wrapped"`
	// SHA-256 of the per-tenant secret (key share) that is needed to decrypt Wrapped
	ShareID []byte `json:"share_id"`
}

// ResetLog abandons the journal and data key of a suspended tenant after they were lost or damaged. The
// tenant's next worker starts a new journal. Usage that is already committed for billing is kept.
type ResetLog struct {
	Tenant bulkhead.TenantID `json:"tenant"`
}

// Rekey replaces sealed secrets with versions that are sealed with a new cluster key. It covers data
// keys, credentials and the private key of the certificate authority.
type Rekey struct {
	Secrets []ResealedSecret `json:"secrets"`
}

// ResealedSecret is one secret, sealed with the old and with the new cluster key.
type ResealedSecret struct {
	Old []byte `json:"old"`
	New []byte `json:"new"`
}

// DataKey is the key that encrypts a tenant's data, itself in encrypted form, and the ID of the per-tenant
// secret (key share) that is needed to decrypt it.
type DataKey struct {
	Wrapped []byte `json:"wrapped"`
	ShareID []byte `json:"share_id"`
}

// BeginEpoch increments a tenant's epoch, the fencing token of its worker process, so that a new worker can
// start on a node and all earlier workers are rejected. It fails with not_assigned unless the tenant is
// assigned to the node. The result is the new epoch.
type BeginEpoch struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Node   string            `json:"node"`
	// Ed25519 key that verifies the usage receipts that the new worker signs
	PublicKey []byte `json:"public_key"`
	// Highest epoch found in any journal replica. The new epoch is above it even if the state was restored from an older backup.
	After bulkhead.Epoch `json:"after,omitempty"`
}

// CommitReceipts adds one signed batch of usage totals and receipt hashes (see package receipt) to the
// tenant's billed usage (the ledger). The state machine verifies the signature with the public key of the
// tenant's current epoch and applies each batch exactly once.
//
// This command is frequent, so its batch is stored as raw bytes, not as JSON.
type CommitReceipts struct {
	Tenant bulkhead.TenantID // tenant whose current worker must have signed the batch
	Batch  []byte
}

// Since returns the cluster feature level (the version of the command set that all nodes support) that is
// needed to store the objects in c.Upsert.
func (c *Apply) Since() uint32 {
	var level uint32
	for _, o := range c.Upsert {
		level = max(level, o.Since())
	}
	return level
}
