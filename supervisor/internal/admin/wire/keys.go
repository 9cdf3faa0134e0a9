package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TrialKeyLifetime is the maximum lifetime of an API key in an environment that requires the launch check (a
// readiness test), as long as the project has not passed that check.
const TrialKeyLifetime = 10 * time.Minute

// Launch names a project that has passed the launch check, the readiness test run by "bulkhead doctor --launch".
type Launch struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	Project string            `json:"project"`
}

// CreateKey requests an API key for a service account. If Personal is set, the key belongs to a
// user: it uses the same service account, but expires soon.
type CreateKey struct {
	Tenant         bulkhead.TenantID `json:"tenant"`
	Project        string            `json:"project"`
	Env            string            `json:"env" doc:"Name of an environment of the project. Personal keys are not allowed in the class prod."`
	ServiceAccount string            `json:"service_account"`
	Owner          string            `json:"owner,omitempty" doc:"Email address. Default: the service account's owner or, for a personal key, the signed-in user."`
	Label          string            `json:"label,omitempty" maxLength:"128" doc:"Free text that describes the key."`
	Service        string            `json:"service,omitempty" maxLength:"128" doc:"Name of the service that uses the key. Default: that of the service account."`
	Personal       bool              `json:"personal,omitempty" doc:"Whether the key belongs to a user instead of a service."`
	Models         []string          `json:"models,omitempty" doc:"Allowed models. Default: all that the environment allows."`
	Endpoints      []string          `json:"endpoints,omitempty" doc:"Allowed endpoints, such as chat/completions. Default: all."`
	Sources        []string          `json:"sources,omitempty" maxItems:"64" doc:"Addresses and CIDRs from which the key may be used. Default: all."`
	Limits         *manifest.Limits  `json:"limits,omitempty" doc:"Limits for this key only. Those of its project, environment and service account also apply."`
	ExpiresAt      time.Time         `json:"expires_at,omitzero" doc:"Default: the longest lifetime that policies allow, or never. For a personal key: in 8 hours."`
	Hash           string            `json:"hash,omitempty" pattern:"^[0-9a-f]{64}$" doc:"SHA-256 of an existing key from another gateway. That key is imported instead of generating one, and expires within 90 days."`
	Display        string            `json:"display,omitempty" maxLength:"16" doc:"With hash: the text by which users recognize the key, such as its last four characters."`
	WrapSeconds    int64             `json:"wrap_seconds,omitempty" minimum:"60" maximum:"604800" doc:"Return a one-time link with this lifetime instead of the key itself."`
}

// KeyCreated contains a new key or a one-time link to it. Neither can be retrieved again, because
// only hashes are stored.
type KeyCreated struct {
	ID           bulkhead.KeyID `json:"id"`
	Key          string         `json:"key,omitempty"`
	LinkToken    string         `json:"link_token,omitempty" doc:"Secret that can be exchanged for the key once."`
	Link         string         `json:"link,omitempty" doc:"Path on the admin port. The token is in the fragment, which clients do not send to servers or proxies."`
	ExpiresAt    time.Time      `json:"expires_at,omitzero" doc:"Expiry of the link."`
	KeyExpiresAt time.Time      `json:"key_expires_at,omitzero"`
}

// RotateKey requests a new API key that replaces an existing one and has the same permissions.
type RotateKey struct {
	OverlapSeconds *int64 `json:"overlap_seconds,omitempty" minimum:"0" maximum:"7776000" doc:"How long the old key stays valid. 0 invalidates it immediately. Default: 24 hours."`
	WrapSeconds    int64  `json:"wrap_seconds,omitempty" minimum:"60" maximum:"604800" doc:"Return a one-time link with this lifetime instead of the key itself."`
	Owner          string `json:"owner,omitempty" doc:"Email address of the successor's owner. Default: the owner of the old key."`
}

// Unwrap exchanges the token of a one-time link for its key.
type Unwrap struct {
	Token string `json:"token" maxLength:"512"`
}

// Unwrapped contains the key that a one-time link delivered.
type Unwrapped struct {
	ID  bulkhead.KeyID `json:"id"`
	Key string         `json:"key"`
}

// Key describes an API key without its secret.
type Key struct {
	ID             bulkhead.KeyID    `json:"id"`
	Display        string            `json:"display" doc:"Prefix and last four characters of the key."`
	Tenant         bulkhead.TenantID `json:"tenant"`
	Project        string            `json:"project"`
	Env            string            `json:"env"`
	ServiceAccount string            `json:"service_account"`
	Owner          string            `json:"owner"`
	Label          string            `json:"label,omitempty"`
	Service        string            `json:"service,omitempty"`
	Personal       bool              `json:"personal,omitempty"`
	Models         []string          `json:"models,omitempty"`
	Endpoints      []string          `json:"endpoints,omitempty"`
	Sources        []string          `json:"sources,omitempty" doc:"CIDRs from which the key may be used. Empty means anywhere."`
	CreatedBy      string            `json:"created_by,omitempty"`
	CreatedAt      time.Time         `json:"created_at"`
	ExpiresAt      time.Time         `json:"expires_at,omitzero"`
	RevokedAt      time.Time         `json:"revoked_at,omitzero"`
	Suspended      bool              `json:"suspended,omitempty" doc:"Whether the key is rejected until it is resumed."`
	LastUsed       time.Time         `json:"last_used,omitzero" doc:"Start of its newest request in the ledger. Absent if there is none."`
	Requests       int64             `json:"requests" doc:"Number of its requests in the ledger."`
	Successor      bulkhead.KeyID    `json:"successor,omitempty" doc:"The key that replaced it in a rotation."`
	Predecessor    bulkhead.KeyID    `json:"predecessor,omitempty"`
	Imported       bool              `json:"foreign,omitempty" doc:"Whether the key was imported from another gateway."`
	Limits         *manifest.Limits  `json:"limits,omitempty" doc:"Limits for this key only."`
}

// Keys is a list of keys.
type Keys struct {
	Keys []Key `json:"keys"`
}

// RevokeKeys requests the revocation of all keys of a user, of a service account, or of a user
// within a service account. Owner or ServiceAccount must be set.
type RevokeKeys struct {
	Tenant         bulkhead.TenantID `json:"tenant"`
	Owner          string            `json:"owner,omitempty" doc:"Email address, compared without regard to case."`
	Project        string            `json:"project,omitempty" doc:"Only service accounts of this project."`
	ServiceAccount string            `json:"service_account,omitempty"`
	DryRun         bool              `json:"dry_run,omitempty" doc:"Change nothing. The keys that would be revoked are returned with revoked_at set."`
	PlanDigest     string            `json:"plan_digest,omitempty" maxLength:"64" doc:"Revoke only if the selected keys are still those of the dry run that returned this digest."`
}

// Rotation describes a rotated key that is still valid alongside its successor, or an imported key
// that has yet to be replaced.
type Rotation struct {
	ID             bulkhead.KeyID    `json:"id" doc:"ID of the old key."`
	Display        string            `json:"display"`
	Successor      bulkhead.KeyID    `json:"successor,omitempty" doc:"Absent for an imported key that has not been rotated."`
	Tenant         bulkhead.TenantID `json:"tenant"`
	Project        string            `json:"project"`
	Env            string            `json:"env"`
	ServiceAccount string            `json:"service_account"`
	Owner          string            `json:"owner"`
	RotatedAt      time.Time         `json:"rotated_at,omitzero"`
	EndsAt         time.Time         `json:"ends_at,omitzero" doc:"Expiry of the old key. Absent if it is valid until revoked."`
	LastUsed       time.Time         `json:"last_used,omitzero"`
	InUse          bool              `json:"in_use" doc:"Whether the old key was used after the rotation."`
	RequestsSince  int64             `json:"requests_since" doc:"Requests with the old key since the start of the day of the rotation. 0 unless in_use is true."`
}

// Rotations is a list of API key rotations that are in progress, ordered by the expiry of the old key. Keys without
// an expiry come last.
type Rotations struct {
	Rotations []Rotation `json:"rotations"`
}

// Orphan is a key, service account or tenant that seems unused or has no valid owner.
type Orphan struct {
	Kind        string            `json:"kind" doc:"One of Key, ServiceAccount and Tenant."`
	Tenant      bulkhead.TenantID `json:"tenant"`
	Project     string            `json:"project,omitempty"`
	Env         string            `json:"env,omitempty"`
	Name        string            `json:"name" doc:"Name of the object, or ID of the key."`
	Owner       string            `json:"owner,omitempty"`
	Label       string            `json:"label,omitempty"`
	Reason      string            `json:"reason" doc:"One of unused, never_used, expired, ownerless, no_account, no_environment and no_keys. In a report about one owner: owned."`
	Explanation string            `json:"why" doc:"The reason in plain words."`
	Remedy      string            `json:"to_do" doc:"Suggested action."`
	CreatedAt   time.Time         `json:"created_at,omitzero"`
	LastUsed    time.Time         `json:"last_used,omitzero"`
}

// Orphans lists unused and ownerless keys, service accounts and tenants, ordered by tenant, kind and name. An
// object appears once for every reason why it is listed.
type Orphans struct {
	Orphans    []Orphan `json:"orphans"`
	UnusedDays int      `json:"unused_days"`
	NotChecked []string `json:"not_checked" doc:"Limitations of this report."`
}

// RevokedKeys is the response to RevokeKeys.
type RevokedKeys struct {
	Keys       []Key  `json:"keys" doc:"The selected keys. Those without revoked_at are service keys that were kept."`
	PlanDigest string `json:"plan_digest,omitempty" doc:"Identifies the set of keys to revoke. Only set in a dry run."`
}
