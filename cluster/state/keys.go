package state

import (
	"cmp"
	"crypto/sha256"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

const (
	maxTextFieldBytes = 256 // maximum length of a key's owner, label and similar fields
	maxIDLen          = 64  // maximum length of a key ID

	// maxImportedKeyLifetimeMillis is the maximum lifetime of an API key imported from another gateway, in
	// milliseconds. The extra hour allows for a proposer whose clock is ahead.
	maxImportedKeyLifetimeMillis = 90*dayMillis + dayMillis/24
)

func (t *tx) createKey(cmd *command.CreateKey) (command.Key, error) {
	k := cmd.Key
	k.Predecessor, t.tenantWithSecretsInResult = "", k.Tenant
	return t.addKey(k)
}

// addKey validates k and stores it. CreatedAt is the command's timestamp; an empty
// Owner or Service is inherited from the service account.
func (t *tx) addKey(k command.Key) (command.Key, error) {
	k.CreatedAt, k.RevokedAt = t.nowMillis, 0
	k.Successor, k.Suspended = "", false
	if err := checkKey(&k); err != nil {
		return k, err
	}
	if k.ExpiresAt != 0 && k.ExpiresAt <= t.nowMillis {
		return k, invalidCommandError("expires_at", "expires_at is in the past. Choose a later time.")
	}
	if k.Imported && (k.ExpiresAt == 0 || k.ExpiresAt > t.nowMillis+maxImportedKeyLifetimeMillis) {
		return k, invalidCommandError("expires_at", "An imported key must expire within 90 days.")
	}
	if err := t.checkPersonalKey(&k); err != nil {
		return k, err
	}
	account, err := t.serviceAccountOf(&k)
	if err != nil {
		return k, err
	}
	if err := t.checkTenantUsable(k.Tenant); err != nil {
		return k, err
	}
	if _, ok := t.keys.get(string(k.ID)); ok {
		return k, bulkhead.NewError(bulkhead.CodeKeyExists, "Key "+quoteTruncated(string(k.ID))+" already exists.")
	}
	if _, ok := t.keyIDsByHash.get(string(k.Hash)); ok {
		return k, bulkhead.NewError(bulkhead.CodeKeyExists, "This key already exists.")
	}
	k.Owner = cmp.Or(k.Owner, account.Owner)
	k.Service = cmp.Or(k.Service, account.Service, k.Account)
	t.keyIDsByHash = t.keyIDsByHash.put(string(k.Hash), k.ID)
	t.putKey(&k)
	return k, nil
}

// revokeKey revokes a key. The key is kept forever, so that its ID is not reused and a revoked key
// can be distinguished from an unknown one.
func (t *tx) revokeKey(cmd *command.RevokeKey) (command.Key, error) {
	old, ok := t.keys.get(string(cmd.ID))
	if !ok {
		return command.Key{}, bulkhead.CodeKeyNotFound.Errorf("API key %s was not found.", quoteTruncated(string(cmd.ID)))
	}
	t.tenantWithSecretsInResult = old.Tenant
	if old.RevokedAt != 0 {
		return *old, nil
	}
	k := *old
	k.RevokedAt = max(t.nowMillis, 1) // 0 means not revoked
	t.putKey(&k)
	return k, nil
}

func (t *tx) suspendKey(cmd *command.SetSuspended) error {
	old, ok := t.keys.get(string(cmd.Key))
	switch {
	case !ok || old.Tenant != cmd.Tenant:
		return bulkhead.CodeKeyNotFound.Errorf("API key %s was not found.", quoteTruncated(string(cmd.Key)))
	case old.RevokedAt != 0:
		return bulkhead.NewError(bulkhead.CodeKeyRevoked, "Key "+quoteTruncated(string(cmd.Key))+" is revoked.")
	case old.Suspended != cmd.Suspended:
		k := *old
		k.Suspended = cmd.Suspended
		t.putKey(&k)
	}
	return nil
}

// transferKeyOwnership gives the keys of a service account to its new owner, if o changes the
// owner. Personal keys and keys with an explicitly different owner are not affected.
func (t *tx) transferKeyOwnership(o *manifest.Object) {
	account, ok := o.Spec.(*manifest.ServiceAccount)
	old, exists := t.objects.get(refKey(o.Ref))
	if !ok || !exists {
		return
	}
	oldOwner := old.Object.Spec.(*manifest.ServiceAccount).Owner
	if oldOwner == account.Owner {
		return // avoid scanning the tenant's keys for every account in a large apply
	}
	for _, k := range t.Keys(o.Tenant) {
		ofAccount := k.Project == o.Project && k.Account == o.Name
		inheritedOwner := !k.Personal && k.Owner == oldOwner
		if ofAccount && inheritedOwner && k.RevokedAt == 0 {
			k.Owner = account.Owner
			t.putKey(&k)
		}
	}
}

func (t *tx) putKey(k *command.Key) {
	t.keys = t.keys.put(string(k.ID), k)
	t.keysByTenant = t.keysByTenant.put(tenantAPIKeyTreeKey(k.Tenant, k.ID), k)
	t.change.keys = append(t.change.keys, k.ID)
	t.bumpTenantRev(k.Tenant)
}

// serviceAccountOf returns the service account that k belongs to. It returns an error if the
// tenant, project, environment or account does not exist.
func (t *tx) serviceAccountOf(k *command.Key) (*manifest.ServiceAccount, error) {
	if _, err := t.liveTenant(k.Tenant); err != nil {
		return nil, err
	}
	project, ok := t.objects.get(refKey(manifest.Ref{Kind: manifest.KindProject, Tenant: k.Tenant, Name: k.Project}))
	if !ok {
		return nil, bulkhead.CodeProjectNotFound.Errorf("Tenant %s has no project %s.",
			quoteTruncated(string(k.Tenant)), quoteTruncated(k.Project))
	}
	if _, ok := project.Object.Spec.(*manifest.Project).Environments[k.Env]; !ok {
		return nil, bulkhead.CodeEnvironmentNotFound.Errorf("Project %s has no environment %s.",
			quoteTruncated(k.Project), quoteTruncated(k.Env))
	}
	account, ok := t.objects.get(refKey(manifest.Ref{
		Kind: manifest.KindServiceAccount, Tenant: k.Tenant, Project: k.Project, Name: k.Account,
	}))
	if !ok {
		return nil, bulkhead.CodeServiceAccountNotFound.Errorf("Project %s has no service account %s.",
			quoteTruncated(k.Project), quoteTruncated(k.Account))
	}
	return account.Object.Spec.(*manifest.ServiceAccount), nil
}

func checkKey(k *command.Key) error {
	switch {
	case !isPrintableASCII(string(k.ID), maxIDLen) || k.ID == "":
		return invalidCommandError("id", "A key ID must have 1 to 64 printable ASCII characters.")
	case strings.HasPrefix(string(k.ID), bulkhead.UserIDPrefix):
		return invalidCommandError("id", "A key ID must not start with the prefix that is reserved for signed-in users.")
	case len(k.Hash) != sha256.Size && (len(k.Hash) != 0 || k.RevokedAt == 0): // an erasure deletes the hash
		return invalidCommandError("hash", "A key must be given as a 32-byte SHA-256 hash.")
	case max(len(k.Display), len(k.Owner), len(k.Service), len(k.Label), len(k.CreatedBy)) > maxTextFieldBytes:
		return invalidCommandError("owner", "The owner, service, label, creator and display text of a key can have at most 256 bytes each.")
	case !isPrintableASCII(string(k.Successor), maxIDLen) || !isPrintableASCII(string(k.Predecessor), maxIDLen):
		return invalidCommandError("successor", "A key ID must have 1 to 64 printable ASCII characters.")
	case k.ExpiresAt < 0:
		return invalidCommandError("expires_at", "Times must not be negative.")
	}
	return nil
}

// isPrintableASCII reports whether s is ASCII without spaces and control characters
// and at most limit bytes long.
func isPrintableASCII(s string, limit int) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] >= 0x7f {
			return false
		}
	}
	return len(s) <= limit
}

// quoteTruncated returns s in quotes for an error message. It truncates s after 80 bytes, so that long input
// does not produce long messages.
func quoteTruncated(s string) string {
	if len(s) > 80 {
		s = s[:80] + "..."
	}
	return strconv.Quote(s)
}
