package state

import (
	"crypto/sha256"
	"crypto/subtle"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	dayMillis = 24 * 3600 * 1000 // length of a day in milliseconds

	maxWrappedKeys = 4096
	// maximum size of an encrypted API key stored for one-time retrieval, in bytes
	maxEncryptedAPIKeyBytes = 4 << 10
	// how long an API key can be stored for one-time retrieval, in milliseconds
	maxWrappedKeyLifetimeMillis = 30 * dayMillis
	// maximum number of request log access grants per tenant, including those that ended within a year
	maxAccessGrantsPerTenant = 1024
	maxGrantLifetimeMillis   = 30 * dayMillis
	// how long an access grant is kept after it ends, in milliseconds
	endedGrantRetentionMillis = 365 * dayMillis
)

// accessScopeRequestLogs permits reading a tenant's request log. It is the only scope that an access grant can have.
const accessScopeRequestLogs = "logs"

// createWrappedKey stores an encrypted API key for one-time retrieval and deletes the expired ones.
func (t *tx) createWrappedKey(cmd *command.CreateWrappedKey) error {
	w := *cmd
	if err := checkWrappedKey(&w); err != nil {
		return err
	}
	if w.ExpiresAt <= t.nowMillis || w.ExpiresAt > t.nowMillis+maxWrappedKeyLifetimeMillis {
		return invalidCommandError("expires_at", "A one-time key link must expire in the future and within 30 days.")
	}
	if err := t.checkTenantUsable(w.Tenant); err != nil {
		return err
	}
	k, ok := t.keys.get(string(w.Key))
	if !ok || k.Tenant != w.Tenant {
		return bulkhead.CodeKeyNotFound.Errorf("The tenant has no key %s.", quoteTruncated(string(w.Key)))
	}
	t.deleteExpiredWrappedKeys()
	if _, ok := t.oneTimeKeyDeliveries.get(w.ID); ok {
		return bulkhead.NewError(bulkhead.CodeWrapExists, "A wrapped key with this ID already exists.")
	}
	if t.oneTimeKeyDeliveries.len() >= maxWrappedKeys {
		return bulkhead.NewError(bulkhead.CodeTooManyWraps,
			"The limit of 4096 one-time key links is reached. Wait until one is used or expires.")
	}
	t.oneTimeKeyDeliveries = t.oneTimeKeyDeliveries.put(w.ID, &w)
	return nil
}

func checkWrappedKey(w *command.CreateWrappedKey) error {
	switch {
	case !validRandomID(w.ID):
		return invalidCommandError("id", "The ID of a wrapped key must have 1 to 64 printable ASCII characters.")
	case len(w.Hash) != sha256.Size:
		return invalidCommandError("hash", "The link's secret must be given as a 32-byte SHA-256 hash.")
	case len(w.Sealed) == 0 || len(w.Sealed) > maxEncryptedAPIKeyBytes:
		return invalidCommandError("sealed", "A wrapped key must have 1 to 4096 bytes.")
	case !bulkhead.ValidName(string(w.Tenant)) || w.Key == "" || !isPrintableASCII(string(w.Key), maxIDLen):
		return invalidCommandError("key", "A wrapped key must name a tenant and an API key.")
	case w.ExpiresAt < 0:
		return invalidCommandError("expires_at", "Times must not be negative.")
	}
	return nil
}

// unwrapKey deletes an API key that was stored for one-time retrieval and returns its ciphertext. All
// failures return the same error, so that guessing reveals nothing.
func (t *tx) unwrapKey(cmd *command.UnwrapKey) ([]byte, error) {
	w, ok := t.oneTimeKeyDeliveries.get(cmd.ID)
	if !ok || w.ExpiresAt <= t.nowMillis || subtle.ConstantTimeCompare(w.Hash, cmd.Hash) != 1 {
		return nil, bulkhead.NewError(bulkhead.CodeWrapNotFound, "The link is not valid, has expired or has already been used.")
	}
	t.oneTimeKeyDeliveries = t.oneTimeKeyDeliveries.del(w.ID)
	t.tenantWithSecretsInResult = w.Tenant
	t.deleteExpiredWrappedKeys()
	return w.Sealed, nil
}

// deleteExpiredWrappedKeys deletes the API keys that were stored for one-time retrieval and have expired.
func (t *tx) deleteExpiredWrappedKeys() {
	t.oneTimeKeyDeliveries.scan("", func(id string, w *command.CreateWrappedKey) bool {
		if w.ExpiresAt <= t.nowMillis {
			t.oneTimeKeyDeliveries = t.oneTimeKeyDeliveries.del(id)
		}
		return true
	})
}

func (t *tx) grantAccess(cmd *command.GrantAccess) error {
	g := cmd.Grant
	g.CreatedAt = t.nowMillis
	if err := checkGrant(&g); err != nil {
		return err
	}
	if g.ExpiresAt <= t.nowMillis || g.ExpiresAt > t.nowMillis+maxGrantLifetimeMillis {
		return invalidCommandError("expires_at", "A grant must expire in the future and within 30 days.")
	}
	if _, err := t.liveTenant(g.Tenant); err != nil {
		return err
	}
	t.deleteOldGrants(g.Tenant)
	key := grantKey(g.Tenant, g.ID)
	if _, ok := t.logAccessGrants.get(key); ok {
		return bulkhead.NewError(bulkhead.CodeGrantExists, "A grant with this ID already exists.")
	}
	if len(t.Grants(g.Tenant)) >= maxAccessGrantsPerTenant {
		return bulkhead.CodeTooManyGrants.Errorf("The tenant has reached the limit of 1024 grants per year.")
	}
	t.logAccessGrants = t.logAccessGrants.put(key, &g)
	return nil
}

// maxEnvironmentsPerGrant limits the number of environments that an access grant lists.
const maxEnvironmentsPerGrant = 16

func checkGrant(g *command.AccessGrant) error {
	switch {
	case !validRandomID(g.ID):
		return invalidCommandError("id", "The ID of a grant must have 1 to 64 printable ASCII characters.")
	case !bulkhead.ValidName(string(g.Tenant)):
		return invalidCommandError("tenant", "A grant must name a valid tenant.")
	case g.Grantee == "" || len(g.Grantee) > maxTextFieldBytes || g.By == "" || len(g.By) > maxTextFieldBytes:
		return invalidCommandError("grantee", "A grant must name its grantee and its grantor, each in 1 to 256 bytes.")
	case g.Scope != accessScopeRequestLogs:
		return invalidCommandError("scope", "The scope of a grant must be logs.")
	case len(g.Envs) > maxEnvironmentsPerGrant || slices.ContainsFunc(g.Envs, func(name string) bool { return !bulkhead.ValidName(name) }):
		return invalidCommandError("envs", "A grant can list at most 16 environments, each by a valid name such as prod or eu-staging.")
	case g.Reason == "" || len(g.Reason) > audit.MaxText:
		return invalidCommandError("reason", "A grant must have a reason of 1 to 512 bytes.")
	case g.CreatedAt < 0 || g.ExpiresAt < 0:
		return invalidCommandError("expires_at", "Times must not be negative.")
	}
	return nil
}

func (t *tx) revokeAccess(cmd *command.RevokeAccess) error {
	t.deleteOldGrants(cmd.Tenant)
	key := grantKey(cmd.Tenant, cmd.ID)
	old, ok := t.logAccessGrants.get(key)
	if !ok {
		return bulkhead.CodeGrantNotFound.Errorf("The tenant has no grant %s.", quoteTruncated(cmd.ID))
	}
	if old.ExpiresAt > t.nowMillis {
		g := *old
		g.ExpiresAt = t.nowMillis
		t.logAccessGrants = t.logAccessGrants.put(key, &g)
	}
	return nil
}

// IsGrantActive reports whether the grant has neither expired nor been revoked at the local time now. A
// revocation ends a grant at the cluster's time, which may be ahead of the local clock, so both are checked.
func (v *View) IsGrantActive(grant *command.AccessGrant, now time.Time) bool {
	return grant.ExpiresAt > max(now.UnixMilli(), v.clockMillis)
}

// deleteOldGrants deletes the tenant's request log access grants that ended more than a year ago.
func (t *tx) deleteOldGrants(tenant bulkhead.TenantID) {
	t.logAccessGrants.scanPrefix(grantKey(tenant, ""), func(key string, g *command.AccessGrant) bool {
		if g.ExpiresAt+endedGrantRetentionMillis <= t.nowMillis {
			t.logAccessGrants = t.logAccessGrants.del(key)
		}
		return true
	})
}

// WrappedKey returns the encrypted API key that is stored for one-time retrieval under the given ID, even if
// it has expired. It reports false if there is none or if it has already been read.
func (v *View) WrappedKey(id string) (command.CreateWrappedKey, bool) {
	w, ok := v.oneTimeKeyDeliveries.get(id)
	if !ok {
		return command.CreateWrappedKey{}, false
	}
	return *w, true
}

// Grants returns the temporary permissions (grants) to read a tenant's request log, sorted by ID. Grants that
// ended within the last year are included.
func (v *View) Grants(tenant bulkhead.TenantID) []command.AccessGrant {
	return values(v.logAccessGrants, grantKey(tenant, ""))
}

// grantKey returns the tree key of a grant; grants are sorted by tenant. Neither part
// contains NUL.
func grantKey(tenant bulkhead.TenantID, id string) string { return string(tenant) + "\x00" + id }
