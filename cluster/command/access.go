package command

import "github.com/bulkhead-ai/bulkhead"

// RotateKey creates the successor of a key and sets when the old key expires. Until
// then both are valid. Key must name the tenant, project, environment and account of
// the old key (invalid_command); models, endpoints and sources are copied from the old
// key. Errors: key_not_found; key_revoked if the old key is revoked or expired;
// key_rotated if it has a successor already. The result is the successor.
type RotateKey struct {
	Old          bulkhead.KeyID `json:"old"`
	Key          Key            `json:"key"`
	OldExpiresAt int64          `json:"old_expires_at,omitempty"` // Unix milliseconds; 0 = the old key's expiry does not change; never extends it
}

// CreateWrappedKey stores a sealed API key that one reader can fetch once, through a link.
// Only the link contains the secret that opens it. The result is nil.
type CreateWrappedKey struct {
	ID        string            `json:"id"`   // 1 to 64 printable characters
	Hash      []byte            `json:"hash"` // SHA-256 of the link's secret
	Sealed    []byte            `json:"sealed"`
	Tenant    bulkhead.TenantID `json:"tenant"`
	Key       bulkhead.KeyID    `json:"key"`        // id of the API key inside Sealed
	ExpiresAt int64             `json:"expires_at"` // Unix milliseconds, at most 30 days away
}

// UnwrapKey deletes a wrapped secret and returns its sealed bytes. An unknown or expired
// id, a wrong hash and a second read all give the same error, wrap_not_found, so that
// guessing reveals nothing. Expired secrets are deleted by a later CreateWrappedKey or
// UnwrapKey.
type UnwrapKey struct {
	ID   string `json:"id"`
	Hash []byte `json:"hash"`
}

// RecordLaunchCheck notes at a project that it passed the launch check. Error: project_not_found. The result
// is nil. Feature level 3.
type RecordLaunchCheck struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	Project string            `json:"project"`
}

// GrantAccess lets a person read a tenant's log until the grant expires. The admin API
// checks who may grant. The result is nil.
type GrantAccess struct {
	Grant AccessGrant `json:"grant"`
}

// AccessGrant is a tenant owner's permission for a person to read the tenant's log.
type AccessGrant struct {
	ID        string            `json:"id"`
	Tenant    bulkhead.TenantID `json:"tenant"`
	Grantee   string            `json:"grantee"`        // e-mail address, or the subject token
	Scope     string            `json:"scope"`          // always "logs"
	Envs      []string          `json:"envs,omitempty"` // empty = all
	Reason    string            `json:"reason"`
	By        string            `json:"by"`
	CreatedAt int64             `json:"created_at"` // Unix milliseconds, set by the state machine
	ExpiresAt int64             `json:"expires_at"` // Unix milliseconds, at most 30 days away
}

// RevokeAccess ends a grant before it expires. Repeating it changes nothing; an unknown id
// gives grant_not_found. Grants are deleted a year after their end.
type RevokeAccess struct {
	ID     string            `json:"id"`
	Tenant bulkhead.TenantID `json:"tenant"`
}
