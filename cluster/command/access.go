package command

import "github.com/bulkhead-ai/bulkhead"

// RotateKey creates the successor of an API key and sets the old key's expiry. Both keys are valid
// until then. Key must have the same tenant, project, environment and account as the old key, and
// it inherits the old key's models, endpoints, sources and limits. The result is the new Key.
//
// Errors: key_not_found; key_revoked if the old key is revoked or expired; key_rotated if it already
// has a successor.
type RotateKey struct {
	Old bulkhead.KeyID `json:"old"`
	Key Key            `json:"key"`
	// when the old key expires, in Unix milliseconds; 0 keeps its expiry, and a later time never extends it
	OldExpiresAt int64 `json:"old_expires_at,omitempty"`
}

// CreateWrappedKey stores an encrypted API key that can be fetched once through a one-time link.
// The decryption secret exists only in the link. The result is nil.
type CreateWrappedKey struct {
	ID        string            `json:"id"`   // 1 to 64 printable characters
	Hash      []byte            `json:"hash"` // SHA-256 of the link's secret
	Sealed    []byte            `json:"sealed"`
	Tenant    bulkhead.TenantID `json:"tenant"`
	Key       bulkhead.KeyID    `json:"key"`        // ID of the API key inside Sealed
	ExpiresAt int64             `json:"expires_at"` // Unix milliseconds, at most 30 days away
}

// UnwrapKey deletes an API key that was stored for one-time retrieval (a wrapped key) and returns its
// ciphertext. An unknown or expired ID, a wrong hash and a second read all fail with wrap_not_found, so that
// guessing reveals nothing. Expired entries are deleted by a later CreateWrappedKey or UnwrapKey.
type UnwrapKey struct {
	ID   string `json:"id"`
	Hash []byte `json:"hash"`
}

// RecordLaunchCheck records that a project has passed the launch check, a review of its readiness for
// production. It fails with project_not_found if the project does not exist. The result is nil.
type RecordLaunchCheck struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	Project string            `json:"project"`
}

// GrantAccess allows a user to read a tenant's request log until the grant expires. The admin API
// checks the grantor's permission. The result is nil.
type GrantAccess struct {
	Grant AccessGrant `json:"grant"`
}

// AccessGrant is a time-limited permission for a user to read a tenant's request log.
type AccessGrant struct {
	ID        string            `json:"id"`
	Tenant    bulkhead.TenantID `json:"tenant"`
	Grantee   string            `json:"grantee"`        // the user's email address or subject
	Scope     string            `json:"scope"`          // always "logs"
	Envs      []string          `json:"envs,omitempty"` // environments that may be read; empty means all
	Reason    string            `json:"reason"`
	By        string            `json:"by"`
	CreatedAt int64             `json:"created_at"` // Unix milliseconds, set by the state machine
	ExpiresAt int64             `json:"expires_at"` // Unix milliseconds, at most 30 days away
}

// RevokeAccess ends a grant before it expires. It is idempotent and fails with grant_not_found for
// an unknown ID. Grants are deleted one year after they end.
type RevokeAccess struct {
	ID     string            `json:"id"`
	Tenant bulkhead.TenantID `json:"tenant"`
}
