package state

import (
	"crypto/sha256"
	"crypto/subtle"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	day = 24 * 3600 * 1000 // milliseconds

	maxWraps     = 4096
	maxSealed    = 4 << 10  // bytes of a wrapped secret
	maxWrapLife  = 30 * day // milliseconds
	maxGrants    = 1024     // per tenant, including those that ended within a year
	maxGrantLife = 30 * day
	keepGrant    = 365 * day // after the end of a grant
)

// scopeLogs is the only scope that a grant can have.
const scopeLogs = "logs"

func (t *tx) createWrap(cmd *command.CreateWrappedKey) error {
	w := *cmd
	if err := checkWrap(&w); err != nil {
		return err
	}
	if w.ExpiresAt <= t.now || w.ExpiresAt > t.now+maxWrapLife {
		return invalid("expires_at", "A wrapped secret expires within 30 days, and not before now.")
	}
	if _, err := t.usableTenant(w.Tenant); err != nil {
		return err
	}
	k, ok := t.keys.get(string(w.Key))
	if !ok || k.Tenant != w.Tenant {
		return bulkhead.NewError(bulkhead.CodeKeyNotFound, "The tenant has no key "+quote(string(w.Key))+".")
	}
	t.forgetWraps()
	if _, ok := t.wraps.get(w.ID); ok {
		return bulkhead.NewError(bulkhead.CodeWrapExists, "A wrapped secret with this ID already exists.")
	}
	if t.wraps.len() >= maxWraps {
		return bulkhead.NewError(bulkhead.CodeTooManyWraps, "There are 4096 wrapped secrets. Wait until one is read or expires.")
	}
	t.wraps = t.wraps.put(w.ID, &w)
	return nil
}

func checkWrap(w *command.CreateWrappedKey) error {
	switch {
	case !validRandom(w.ID):
		return invalid("id", "The id of a wrapped secret has 1 to 64 printable ASCII characters.")
	case len(w.Hash) != sha256.Size:
		return invalid("hash", "The secret of a link is stored as a SHA-256 hash of 32 bytes.")
	case len(w.Sealed) == 0 || len(w.Sealed) > maxSealed:
		return invalid("sealed", "A wrapped secret has 1 to 4096 bytes.")
	case !bulkhead.ValidName(string(w.Tenant)) || w.Key == "" || !printable(string(w.Key), maxIDLen):
		return invalid("key", "A wrapped secret hands over a key of a tenant.")
	case w.ExpiresAt < 0:
		return invalid("expires_at", "A time is not negative.")
	}
	return nil
}

// openWrap deletes a wrapped secret and returns it. All failures give the same error,
// so that guessing reveals nothing.
func (t *tx) openWrap(cmd *command.UnwrapKey) ([]byte, error) {
	w, ok := t.wraps.get(cmd.ID)
	if !ok || w.ExpiresAt <= t.now || subtle.ConstantTimeCompare(w.Hash, cmd.Hash) != 1 {
		return nil, bulkhead.NewError(bulkhead.CodeWrapNotFound, "The link is not valid, has expired or was used already.")
	}
	t.wraps = t.wraps.del(w.ID)
	t.secret = w.Tenant
	t.forgetWraps()
	return w.Sealed, nil
}

// forgetWraps deletes the wrapped secrets that have expired.
func (t *tx) forgetWraps() {
	t.wraps.scan("", func(id string, w *command.CreateWrappedKey) bool {
		if w.ExpiresAt <= t.now {
			t.wraps = t.wraps.del(id)
		}
		return true
	})
}

func (t *tx) grantAccess(cmd *command.GrantAccess) error {
	g := cmd.Grant
	g.CreatedAt = t.now
	if err := checkGrant(&g); err != nil {
		return err
	}
	if g.ExpiresAt <= t.now || g.ExpiresAt > t.now+maxGrantLife {
		return invalid("expires_at", "A grant ends within 30 days, and not before now.")
	}
	if _, err := t.liveTenant(g.Tenant); err != nil {
		return err
	}
	t.forgetGrants(g.Tenant)
	key := grantKey(g.Tenant, g.ID)
	if _, ok := t.grants.get(key); ok {
		return bulkhead.NewError(bulkhead.CodeGrantExists, "A grant with this ID already exists.")
	}
	if len(t.Grants(g.Tenant)) >= maxGrants {
		return bulkhead.NewError(bulkhead.CodeTooManyGrants, "The tenant has reached the limit of 1024 grants per year.")
	}
	t.grants = t.grants.put(key, &g)
	return nil
}

func checkGrant(g *command.AccessGrant) error {
	switch {
	case !validRandom(g.ID):
		return invalid("id", "The id of a grant has 1 to 64 printable ASCII characters.")
	case !bulkhead.ValidName(string(g.Tenant)):
		return invalid("tenant", "A grant is of a tenant.")
	case g.Grantee == "" || len(g.Grantee) > maxText || g.By == "" || len(g.By) > maxText:
		return invalid("grantee", "A grant names who gets it and who gives it, in 1 to 256 bytes each.")
	case g.Scope != scopeLogs:
		return invalid("scope", "The scope of a grant is logs.")
	case slices.ContainsFunc(g.Envs, func(e string) bool { return e != "prod" && e != "test" && e != "sandbox" }) || len(g.Envs) > 3:
		return invalid("envs", "The environments are prod, test and sandbox.")
	case g.Reason == "" || len(g.Reason) > audit.MaxText:
		return invalid("reason", "A grant has a reason of 1 to 512 bytes.")
	case g.CreatedAt < 0 || g.ExpiresAt < 0:
		return invalid("expires_at", "A time is not negative.")
	}
	return nil
}

func (t *tx) endAccess(cmd *command.RevokeAccess) error {
	t.forgetGrants(cmd.Tenant)
	key := grantKey(cmd.Tenant, cmd.ID)
	old, ok := t.grants.get(key)
	if !ok {
		return bulkhead.NewError(bulkhead.CodeGrantNotFound, "The tenant has no grant "+quote(cmd.ID)+".")
	}
	if old.ExpiresAt > t.now {
		g := *old
		g.ExpiresAt = t.now
		t.grants = t.grants.put(key, &g)
	}
	return nil
}

// forgetGrants deletes the tenant's grants that ended more than a year ago.
func (t *tx) forgetGrants(tenant bulkhead.TenantID) {
	t.grants.prefix(grantKey(tenant, ""), func(key string, g *command.AccessGrant) bool {
		if g.ExpiresAt+keepGrant <= t.now {
			t.grants = t.grants.del(key)
		}
		return true
	})
}

// WrappedKey returns the wrapped secret with this id, even if it has expired. It reports
// false if there is none or if it was read already.
func (v *View) WrappedKey(id string) (command.CreateWrappedKey, bool) {
	w, ok := v.wraps.get(id)
	if !ok {
		return command.CreateWrappedKey{}, false
	}
	return *w, true
}

// Grants returns the grants of a tenant, sorted by id. Grants that ended within the
// last year are included.
func (v *View) Grants(tenant bulkhead.TenantID) []command.AccessGrant {
	return values(v.grants, grantKey(tenant, ""))
}

// grantKey returns the tree key of a grant; grants are sorted by tenant. Neither part
// contains NUL.
func grantKey(tenant bulkhead.TenantID, id string) string { return string(tenant) + "\x00" + id }
