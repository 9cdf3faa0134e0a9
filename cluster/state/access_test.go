package state

import (
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// timeAfter returns the Unix time in milliseconds that lies ms after the fixture's current time.
func (fx *fixture) timeAfter(ms int64) int64 { return fx.now.UnixMilli() + ms }

// rotateKey returns a command that replaces acme's key old with a new key id.
func rotateKey(old, id string, edit ...func(*command.RotateKey)) *command.RotateKey {
	cmd := &command.RotateKey{Old: bulkhead.KeyID(old), Key: createKey("acme", id).Key}
	for _, e := range edit {
		e(cmd)
	}
	return cmd
}

func TestAPIKeyInheritsServiceNameAndRejectsInvalidSourceNetworks(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	k := fx.mustApply(createKey("acme", "k1")).(command.Key)
	if k.Service != "bot" || k.Owner != "dev@acme.example" {
		t.Errorf("created %+v", k)
	}
	with := accountObject("acme", "chat", "bot")
	spec := *with.Spec.(*manifest.ServiceAccount)
	spec.Service = "scoring"
	with.Spec = &spec
	fx.mustApply(upsert(with))
	if k = fx.mustApply(createKey("acme", "k2")).(command.Key); k.Service != "scoring" {
		t.Errorf("service %q", k.Service)
	}
	own := createKey("acme", "k3")
	own.Key.Service = "own"
	own.Key.Label = "for me"
	own.Key.CreatedBy = "admin"
	own.Key.Sources = []string{"192.0.2.0/24", "2001:db8::/32", "198.51.100.7/32"}
	own.Key.Predecessor, own.Key.Successor = "k1", "k2" // ignored, because only a rotation sets these
	if k = fx.mustApply(own).(command.Key); k.Service != "own" || len(k.Sources) != 3 || k.Predecessor != "" || k.Successor != "" {
		t.Errorf("created %+v", k)
	}
	invalidSources := []string{"192.0.2.1", "192.0.2.1/24", "::ffff:192.0.2.0/120", "2001:DB8::/32", "fe80::%eth0/64", "", "192.0.2.0/024"}
	for _, source := range invalidSources {
		cmd := createKey("acme", "k4")
		cmd.Key.Sources = []string{source}
		t.Run(source, func(t *testing.T) { fx.mustReject("invalid_command", cmd) })
	}
	many := createKey("acme", "k4")
	many.Key.Sources = slices.Repeat([]string{"192.0.2.0/24"}, 65)
	fx.mustReject("invalid_command", many)
	person := createKey("acme", "user_1")
	fx.mustReject("invalid_command", person)
}

func TestUserOwnedAPIKeysMustExpireWithin30Days(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	personal := func(env string, life int64) *command.CreateKey {
		cmd := createKey("acme", "p1")
		cmd.Key.Personal = true
		cmd.Key.Env = env
		cmd.Key.ExpiresAt = 0
		if life != 0 {
			cmd.Key.ExpiresAt = fx.timeAfter(life)
		}
		return cmd
	}
	fx.mustReject("invalid_command", personal("test", 0))
	fx.mustReject("invalid_command", personal("test", 31*dayMillis))
	fx.mustReject("invalid_command", personal("prod", dayMillis))
	if k := fx.mustApply(personal("test", 30*dayMillis)).(command.Key); !k.Personal || k.ExpiresAt == 0 {
		t.Errorf("created %+v", k)
	}
	next := rotateKey("p1", "p2", func(c *command.RotateKey) { c.Key.Env = "test" })
	fx.mustReject("invalid_command", next) // a personal key must expire
	next.Key.ExpiresAt = fx.timeAfter(dayMillis)
	if k := fx.mustApply(next).(command.Key); !k.Personal {
		t.Error("the successor of a personal key is not personal")
	}
}

func TestKeyRotationLinksOldAndNewKeyAndLimitsHowLongBothAreValid(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	first := createKey("acme", "k1")
	first.Key.Models = []string{"fast"}
	first.Key.Sources = []string{"192.0.2.0/24"}
	first.Key.Label = "main"
	fx.mustApply(first)
	fx.mustReject("key_not_found", rotateKey("k9", "k2"))
	fx.mustReject("key_exists", rotateKey("k1", "k1"))
	fx.mustReject("invalid_command", rotateKey("k1", "k2", func(c *command.RotateKey) { c.Key.Env = "test" }))
	fx.mustReject("invalid_command", rotateKey("k1", "k2", func(c *command.RotateKey) { c.Key.Hash = nil }))
	fx.mustReject("invalid_command", rotateKey("k1", "k2", func(c *command.RotateKey) { c.OldExpiresAt = -1 }))
	end := fx.timeAfter(dayMillis)
	at := fx.logIndex
	next := fx.mustApply(rotateKey("k1", "k2", func(c *command.RotateKey) { c.OldExpiresAt = end })).(command.Key)
	inherited := next.Label == "main" && slices.Equal(next.Models, []string{"fast"}) && len(next.Sources) == 1
	if !inherited || next.Predecessor != "k1" || next.ExpiresAt != 0 {
		t.Errorf("successor %+v", next)
	}
	if old, _ := fx.state.View().Key("k1"); old.Successor != "k2" || old.ExpiresAt != end || old.RevokedAt != 0 {
		t.Errorf("old key %+v", old)
	}
	var touched []bulkhead.KeyID
	fx.state.View().Changes(at, func(keys []bulkhead.KeyID, _ []bulkhead.TenantID, _ bool) { touched = append(touched, keys...) })
	if !slices.Equal(touched, []bulkhead.KeyID{"k2", "k1"}) {
		t.Errorf("the change feed reports keys %v, want k2 and k1", touched)
	}
	fx.mustReject("key_rotated", rotateKey("k1", "k3"))
	fx.mustApply(rotateKey("k2", "k3"))
	if old, _ := fx.state.View().Key("k2"); old.ExpiresAt != 0 || old.RevokedAt != 0 {
		t.Errorf("the old key ends although the rotation set no expiration: %+v", old)
	}
	fx.mustApply(rotateKey("k3", "k4", func(c *command.RotateKey) { c.OldExpiresAt = 1 }))
	if old, _ := fx.state.View().Key("k3"); old.RevokedAt == 0 {
		t.Errorf("the old key was not revoked by a rotation without overlap: %+v", old)
	}
	fx.mustReject("key_revoked", rotateKey("k3", "k5"))
	short := createKey("acme", "s1")
	short.Key.ExpiresAt = fx.timeAfter(5000)
	fx.mustApply(short)
	fx.mustApply(rotateKey("s1", "s2", func(c *command.RotateKey) { c.OldExpiresAt = end }))
	if old, _ := fx.state.View().Key("s1"); old.ExpiresAt != short.Key.ExpiresAt {
		t.Error("the rotation extended the lifetime of the old key")
	}
	late := createKey("acme", "s3")
	late.Key.ExpiresAt = fx.timeAfter(5000)
	fx.mustApply(late)
	fx.now = fx.now.Add(10 * time.Second)
	fx.mustReject("key_revoked", rotateKey("s3", "s4")) // the key has expired
}

func TestKeyLastUsedTimeTracksLatestRequest(t *testing.T) {
	fx, w := newBillingFixture(t)
	if ms, n := fx.state.View().LastUsed("k1"); ms != 0 || n != 0 {
		t.Errorf("never used: %d, %d", ms, n)
	}
	at := func(ms int64, final bool) receipt.Receipt {
		return w.nextReceipt(func(r *receipt.Receipt) {
			r.StartedAt = ms
			r.SettledAt = ms
			r.Final = final
		})
	}
	w.commit(at(1_700_000_000_100, true), at(1_700_000_000_300, false), at(1_700_000_000_200, true))
	w.commit(at(1_700_000_000_150, true))
	fx.state = restoredCopy(t, fx.state)
	if ms, n := fx.state.View().LastUsed("k1"); ms != 1_700_000_000_300 || n != 3 {
		t.Errorf("last %d, %d requests", ms, n)
	}
	w.commit(at(1_900_000_000_000, true))
	if ms, _ := fx.state.View().LastUsed("k1"); ms != fx.now.UnixMilli() {
		t.Errorf("last use %d is after the state's clock %d", ms, fx.now.UnixMilli())
	}
}

// TestSignedInUserUsageIsAttributedToServiceAccountOnlyIfItExists checks requests that were authenticated
// with a user's token instead of an API key. They count under their project and service account only if
// those exist.
func TestSignedInUserUsageIsAttributedToServiceAccountOnlyIfItExists(t *testing.T) {
	fx, w := newBillingFixture(t)
	as := func(key, project, account string) receipt.Receipt {
		return w.nextReceipt(func(r *receipt.Receipt) {
			r.Key = bulkhead.KeyID(key)
			r.Project = project
			r.Account = account
		})
	}
	w.commit(as("user_1", "chat", "bot"), as("user_1", "chat", "nobody"), as("user_2", "secret", "bot"),
		as("person"+strings.Repeat("x", 5), "chat", "bot"))
	rows := map[string]int64{}
	fx.state.View().Usage(func(r UsageRow) bool { rows[r.Key+" "+r.Project+" "+r.Account] = r.Requests; return true })
	if len(rows) != 2 || rows["user_* chat bot"] != 1 || rows["  "] != 3 {
		t.Errorf("rows %v", rows)
	}
	if _, n := fx.state.View().LastUsed("user_1"); n != 0 {
		t.Error("key statistics were recorded for a user")
	}
}

// wrapKey returns a command that stores acme's key k1 for one-time retrieval under id.
func wrapKey(fx *fixture, id string) *command.CreateWrappedKey {
	h := sha256.Sum256([]byte(id))
	return &command.CreateWrappedKey{ID: id, Hash: h[:], Sealed: []byte("sealed " + id), Tenant: "acme", Key: "k1", ExpiresAt: fx.timeAfter(dayMillis)}
}

// unwrapKey returns the command that retrieves the wrapped key w.
func unwrapKey(w *command.CreateWrappedKey) *command.UnwrapKey {
	return &command.UnwrapKey{ID: w.ID, Hash: w.Hash}
}

func TestAPIKeyBehindOneTimeLinkCanBeRetrievedOnlyOnce(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(createKey("acme", "k1"))
	fx.mustApply(createTenant("globex"))
	w := wrapKey(fx, "w1")
	fx.mustApply(w)
	fx.mustReject("wrap_exists", w)
	for name, edit := range map[string]func(*command.CreateWrappedKey){
		"no ID":                func(w *command.CreateWrappedKey) { w.ID = "" },
		"short hash":           func(w *command.CreateWrappedKey) { w.Hash = w.Hash[:31] },
		"no ciphertext":        func(w *command.CreateWrappedKey) { w.Sealed = nil },
		"ciphertext too large": func(w *command.CreateWrappedKey) { w.Sealed = make([]byte, maxEncryptedAPIKeyBytes+1) },
		"already expired":      func(w *command.CreateWrappedKey) { w.ExpiresAt = 1 },
		"lifetime too long":    func(w *command.CreateWrappedKey) { w.ExpiresAt = fx.timeAfter(31 * dayMillis) },
	} {
		other := wrapKey(fx, "w2")
		edit(other)
		t.Run(name, func(t *testing.T) { fx.mustReject("invalid_command", other) })
	}
	otherTenant := wrapKey(fx, "w2")
	otherTenant.Tenant = "globex"
	fx.mustReject("key_not_found", otherTenant)
	fx.mustReject("wrap_not_found", &command.UnwrapKey{ID: "w1", Hash: make([]byte, 32)})
	fx.mustReject("wrap_not_found", &command.UnwrapKey{ID: "w1"})
	fx.mustReject("wrap_not_found", &command.UnwrapKey{ID: "w9", Hash: w.Hash})
	fx.state = restoredCopy(t, fx.state)
	if got := fx.mustApply(unwrapKey(w)).([]byte); string(got) != "sealed w1" {
		t.Errorf("opened %q", got)
	}
	fx.mustReject("wrap_not_found", unwrapKey(w))
	if _, ok := fx.state.View().WrappedKey("w1"); ok {
		t.Error("the wrapped key still exists after it was retrieved")
	}
	late := wrapKey(fx, "w3")
	fx.mustApply(late)
	fx.now = fx.now.Add(24 * time.Hour)
	fx.mustReject("wrap_not_found", unwrapKey(late))
	if _, ok := fx.state.View().WrappedKey("w3"); !ok {
		t.Error("a rejected command deleted the wrapped key")
	}
	fx.mustApply(wrapKey(fx, "w4"))
	if _, ok := fx.state.View().WrappedKey("w3"); ok {
		t.Error("the expired wrapped key was not deleted")
	}
}

// grantAccess returns a command that lets grantee read acme's request logs for life milliseconds.
func grantAccess(fx *fixture, id, grantee string, life int64, envs ...string) *command.GrantAccess {
	return &command.GrantAccess{Grant: command.AccessGrant{
		ID: id, Tenant: "acme", Grantee: grantee, Scope: "logs", Envs: envs, Reason: "incident 7", By: "o@acme.example", ExpiresAt: fx.timeAfter(life),
	}}
}

func TestRequestLogAccessGrantsAreValidatedRevokedAndPruned(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(grantAccess(fx, "g1", "admin@bank.example", dayMillis, "test"))
	fx.mustReject("grant_exists", grantAccess(fx, "g1", "admin@bank.example", dayMillis))
	fx.mustApply(grantAccess(fx, "g2", "admin@bank.example", 2*dayMillis, "prod", "test"))
	fx.mustApply(grantAccess(fx, "g3", "other@bank.example", dayMillis))
	for name, edit := range map[string]func(*command.AccessGrant){
		"unknown scope":       func(g *command.AccessGrant) { g.Scope = "all" },
		"invalid environment": func(g *command.AccessGrant) { g.Envs = []string{"Dev"} },
		"no reason":           func(g *command.AccessGrant) { g.Reason = "" },
		"no grantee":          func(g *command.AccessGrant) { g.Grantee = "" },
		"no grantor":          func(g *command.AccessGrant) { g.By = "" },
		"lifetime too long":   func(g *command.AccessGrant) { g.ExpiresAt = fx.timeAfter(31 * dayMillis) },
		"already expired":     func(g *command.AccessGrant) { g.ExpiresAt = fx.timeAfter(-1) },
		"invalid ID":          func(g *command.AccessGrant) { g.ID = "a b" },
	} {
		cmd := grantAccess(fx, "g4", "x", dayMillis)
		edit(&cmd.Grant)
		t.Run(name, func(t *testing.T) { fx.mustReject("invalid_command", cmd) })
	}
	nobody := grantAccess(fx, "g4", "x", dayMillis)
	nobody.Grant.Tenant = "nobody"
	fx.mustReject("tenant_not_found", nobody)
	fx.state = restoredCopy(t, fx.state)
	if all := fx.state.View().Grants("acme"); len(all) != 3 || all[1].ID != "g2" || all[1].CreatedAt == 0 {
		t.Errorf("grants are %+v", all)
	}
	fx.mustApply(&command.RevokeAccess{Tenant: "acme", ID: "g2"})
	ended := fx.state.View().Grants("acme")[1]
	fx.mustApply(&command.RevokeAccess{Tenant: "acme", ID: "g2"})
	if again := fx.state.View().Grants("acme")[1]; again.ExpiresAt != ended.ExpiresAt || again.ExpiresAt > fx.timeAfter(0) {
		t.Errorf("ended at %d, then at %d", ended.ExpiresAt, again.ExpiresAt)
	}
	fx.mustReject("grant_not_found", &command.RevokeAccess{Tenant: "acme", ID: "g9"})
	fx.now = fx.now.Add((365*24 + 12) * time.Hour)
	fx.mustApply(grantAccess(fx, "g9", "x", dayMillis))
	if all := fx.state.View().Grants("acme"); len(all) != 3 || all[1].ID != "g3" { // g2 ended a day before the others
		t.Errorf("kept: %+v", all)
	}
}
