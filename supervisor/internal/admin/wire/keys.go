package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TrialKeyLifetime is how long a key may live in an environment that still wants a launch check.
const TrialKeyLifetime = 10 * time.Minute

// Launch names a project that has passed the launch check.
type Launch struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	Project string            `json:"project"`
}

// CreateKey asks for an API key of a service account. If Personal is set, the key
// belongs to a person: it uses the same service account, but expires soon.
type CreateKey struct {
	Tenant         bulkhead.TenantID `json:"tenant"`
	Project        string            `json:"project"`
	Env            string            `json:"env" doc:"prod, test or sandbox; a personal key: test or sandbox"`
	ServiceAccount string            `json:"service_account"`
	Owner          string            `json:"owner,omitempty" doc:"e-mail address; default: the service account's owner; of a personal key: who is signed in"`
	Label          string            `json:"label,omitempty" maxLength:"128" doc:"for people"`
	Service        string            `json:"service,omitempty" maxLength:"128" doc:"what it is for; default: the service account's"`
	Personal       bool              `json:"personal,omitempty" doc:"the key of a person"`
	Models         []string          `json:"models,omitempty" doc:"default: what the environment allows"`
	Endpoints      []string          `json:"endpoints,omitempty" doc:"such as chat/completions; default: all"`
	Sources        []string          `json:"sources,omitempty" maxItems:"64" doc:"addresses and CIDRs that it may be used from; default: all"`
	Limits         *manifest.Limits  `json:"limits,omitempty" doc:"of this key alone; those of its project, environment and service account hold, too"`
	ExpiresAt      time.Time         `json:"expires_at,omitzero" doc:"default: the longest that policies allow, else never; of a personal key: in 8 hours"`
	Hash           string            `json:"hash,omitempty" pattern:"^[0-9a-f]{64}$" doc:"SHA-256 of a key that clients have from another gateway: no key is made, and this one ends within 90 days"`
	Display        string            `json:"display,omitempty" maxLength:"16" doc:"with hash: what people know the key by, such as its last four characters"`
	WrapSeconds    int64             `json:"wrap_seconds,omitempty" minimum:"60" maximum:"604800" doc:"hand the key over by a link that works once and for so long; the answer then holds the link instead of the key"`
}

// KeyCreated contains a new key or a link to it. It cannot be shown again: the platform
// stores only hashes.
type KeyCreated struct {
	ID           bulkhead.KeyID `json:"id"`
	Key          string         `json:"key,omitempty"`
	LinkToken    string         `json:"link_token,omitempty" doc:"whoever has it gets the key, once"`
	Link         string         `json:"link,omitempty" doc:"path of the admin port, with the token where no server and no proxy sees it"`
	ExpiresAt    time.Time      `json:"expires_at,omitzero" doc:"of the link"`
	KeyExpiresAt time.Time      `json:"key_expires_at,omitzero"`
}

// RotateKey asks for a successor of a key, with the same scopes.
type RotateKey struct {
	OverlapSeconds *int64 `json:"overlap_seconds,omitempty" minimum:"0" maximum:"7776000" doc:"how long the old key stays valid; 0: it is revoked at once; default: 24 hours"`
	WrapSeconds    int64  `json:"wrap_seconds,omitempty" minimum:"60" maximum:"604800" doc:"as in CreateKey"`
	Owner          string `json:"owner,omitempty" doc:"e-mail address of who answers for the successor; default: who did for the key"`
}

// Unwrap exchanges the token of a link for the key, once.
type Unwrap struct {
	Token string `json:"token" maxLength:"512"`
}

// Unwrapped contains the key to which a link led.
type Unwrapped struct {
	ID  bulkhead.KeyID `json:"id"`
	Key string         `json:"key"`
}

// Key describes an API key without its secret.
type Key struct {
	ID             bulkhead.KeyID    `json:"id"`
	Display        string            `json:"display" doc:"prefix and last four characters"`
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
	Sources        []string          `json:"sources,omitempty" doc:"CIDRs; none: from everywhere"`
	CreatedBy      string            `json:"created_by,omitempty"`
	CreatedAt      time.Time         `json:"created_at"`
	ExpiresAt      time.Time         `json:"expires_at,omitzero"`
	RevokedAt      time.Time         `json:"revoked_at,omitzero"`
	Suspended      bool              `json:"suspended,omitempty" doc:"refused until it is resumed"`
	LastUsed       time.Time         `json:"last_used,omitzero" doc:"start of its newest request in the ledger; absent: none"`
	Requests       int64             `json:"requests" doc:"in the ledger"`
	Successor      bulkhead.KeyID    `json:"successor,omitempty" doc:"that a rotation made"`
	Predecessor    bulkhead.KeyID    `json:"predecessor,omitempty"`
	Imported       bool              `json:"foreign,omitempty" doc:"another gateway made it"`
	Limits         *manifest.Limits  `json:"limits,omitempty" doc:"of this key alone"`
}

// Keys is a list of keys.
type Keys struct {
	Keys []Key `json:"keys"`
}

// RevokeKeys asks to revoke all keys of a person, of a service account, or of a person
// at a service account. Owner or ServiceAccount must be set.
type RevokeKeys struct {
	Tenant         bulkhead.TenantID `json:"tenant"`
	Owner          string            `json:"owner,omitempty" doc:"e-mail address; case does not matter"`
	Project        string            `json:"project,omitempty" doc:"only service accounts of this project"`
	ServiceAccount string            `json:"service_account,omitempty"`
	DryRun         bool              `json:"dry_run,omitempty" doc:"only answer which keys would end: those with revoked_at"`
}

// Rotation is a replaced key that still works beside its successor, or a key of another
// gateway, which has to be replaced.
type Rotation struct {
	ID             bulkhead.KeyID    `json:"id" doc:"the old key"`
	Display        string            `json:"display"`
	Successor      bulkhead.KeyID    `json:"successor,omitempty" doc:"absent: a key of another gateway that was not rotated yet"`
	Tenant         bulkhead.TenantID `json:"tenant"`
	Project        string            `json:"project"`
	Env            string            `json:"env"`
	ServiceAccount string            `json:"service_account"`
	Owner          string            `json:"owner"`
	RotatedAt      time.Time         `json:"rotated_at,omitzero"`
	EndsAt         time.Time         `json:"ends_at,omitzero" doc:"of the old key; absent: when it is revoked"`
	LastUsed       time.Time         `json:"last_used,omitzero"`
	InUse          bool              `json:"in_use" doc:"it was used after the rotation"`
	RequestsSince  int64             `json:"requests_since" doc:"requests with the old key from the day of the rotation on, which is counted whole; 0 unless in_use"`
}

// Rotations is a list of rotations, ordered by the expiry of the old key. Keys without
// an expiry come last.
type Rotations struct {
	Rotations []Rotation `json:"rotations"`
}

// Orphan is a key, service account or tenant that seems unused or has no valid owner.
type Orphan struct {
	Kind        string            `json:"kind" doc:"Key, ServiceAccount or Tenant"`
	Tenant      bulkhead.TenantID `json:"tenant"`
	Project     string            `json:"project,omitempty"`
	Env         string            `json:"env,omitempty"`
	Name        string            `json:"name" doc:"a key's id"`
	Owner       string            `json:"owner,omitempty"`
	Label       string            `json:"label,omitempty"`
	Reason      string            `json:"reason" doc:"unused, never_used, expired, ownerless, no_account, no_environment, no_keys; of a person's: owned"`
	Explanation string            `json:"why" doc:"the reason as a sentence"`
	Remedy      string            `json:"to_do" doc:"what ends it"`
	CreatedAt   time.Time         `json:"created_at,omitzero"`
	LastUsed    time.Time         `json:"last_used,omitzero"`
}

// Orphans is a list of orphans, ordered by tenant, kind and name. An object appears
// once for every reason.
type Orphans struct {
	Orphans    []Orphan `json:"orphans"`
	UnusedDays int      `json:"unused_days"`
	NotChecked []string `json:"not_checked" doc:"what this report cannot know"`
}

// RevokedKeys is the response to RevokeKeys.
type RevokedKeys struct {
	Keys       []Key  `json:"keys"`
	PlanDigest string `json:"plan_digest,omitempty"`
}
