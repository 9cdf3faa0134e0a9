package state

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestApplyingSameManifestsAgainChangesNothing(t *testing.T) {
	fx := newFixture(t)
	first := fx.mustApply(createTenant("acme")).(ApplyResult)
	if len(first.Created) != 3 {
		t.Fatalf("created %v", first.Created)
	}
	tenant, _ := fx.state.View().Tenant("acme")
	again := fx.mustApply(createTenant("acme")).(ApplyResult)
	if len(again.Unchanged) != 3 || len(again.Created)+len(again.Updated)+len(again.Deleted) != 0 {
		t.Errorf("second apply: %+v", again)
	}
	if now, _ := fx.state.View().Tenant("acme"); now.Rev != tenant.Rev {
		t.Errorf("Rev moved from %d to %d though nothing changed", tenant.Rev, now.Rev)
	}
}

func TestApplyingManifestsIsAllOrNothing(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustReject("invalid_manifest", upsert(projectObject("acme", "second", "prod"), projectObject("nobody", "x", "prod")))
	if _, _, ok := fx.state.View().Object(projectObject("acme", "second").Ref); ok {
		t.Error("a rejected command was partly applied")
	}
	fx.mustReject("object_not_found", &command.Apply{
		Upsert: []manifest.Object{projectObject("acme", "second", "prod")},
		Delete: []manifest.Ref{projectObject("acme", "missing").Ref},
	})
}

func TestInvalidManifestChangesAreRejected(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(createKey("acme", "k1"))
	nul := tenantObject("acme")
	nul.Name = "ac\x00me"
	bare := tenantObject("beta")
	bare.Spec = nil
	tests := []struct {
		name, code string
		cmd        *command.Apply
	}{
		{"named twice", "invalid_manifest", upsert(tenantObject("beta"), tenantObject("beta"))},
		{"upserted and deleted", "invalid_manifest", &command.Apply{
			Upsert: []manifest.Object{tenantObject("acme")}, Delete: []manifest.Ref{tenantObject("acme").Ref},
		}},
		{"NUL in a name", "invalid_manifest", upsert(nul)},
		{"no name", "invalid_manifest", upsert(tenantObject(""))},
		{"no spec", "invalid_manifest", upsert(bare)},
		{"still referenced", "still_referenced", deleteObject(tenantObject("acme"))},
		{"account of an active key", "key_in_use", deleteObject(accountObject("acme", "chat", "bot"))},
		{"environment of an active key", "key_in_use", upsert(projectObject("acme", "chat", "test"))},
		{"tenant of an active key", "key_in_use", &command.Apply{Delete: []manifest.Ref{
			tenantObject("acme").Ref, projectObject("acme", "chat").Ref, accountObject("acme", "chat", "bot").Ref,
		}}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { fx.mustReject(tt.code, tt.cmd) })
	}
	fx.mustApply(&command.RevokeKey{ID: "k1"})
	fx.mustApply(deleteObject(accountObject("acme", "chat", "bot"))) // allowed once the key is revoked
}

func TestObjectsAreSortedAndVersioned(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(upsert(tenantObject("b"), tenantObject("a"), tenantObject("c")))
	var names []string
	for _, o := range fx.state.View().Objects(manifest.KindTenant) {
		names = append(names, o.Name)
	}
	if fmt.Sprint(names) != "[a b c]" {
		t.Errorf("tenants %v", names)
	}
	fx.mustApply(upsert(providerObject("", "main"), priceBookObject("0.25")))
	fx.mustApply(upsert(priceBookObject("0.50")))
	o, meta, ok := fx.state.View().Object(priceBookObject("").Ref)
	if !ok || meta.Generation != 2 || meta.UpdatedAt <= meta.CreatedAt || o.Spec.(*manifest.PriceBook).Prices[0].Input != "0.50" {
		t.Errorf("price book %+v, %+v", o.Spec.(*manifest.PriceBook), meta)
	}
	fx.mustApply(deleteObject(priceBookObject("")))
	fx.mustApply(upsert(priceBookObject("0.75")))
	if _, meta, _ := fx.state.View().Object(priceBookObject("").Ref); meta.Generation != 3 {
		t.Errorf("generation %d, want 3; two price books would share a version on bills", meta.Generation)
	}
}

func TestTenantRevisionChangesOnlyWhenItsConfigurationChanges(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(upsert(tenantObject("other")))
	fx.mustApply(createTenant("acme"))
	rev := func(id bulkhead.TenantID) uint64 {
		tenant, _ := fx.state.View().Tenant(id)
		return tenant.Rev
	}
	moves := func(name string, acmeChanges, otherChanges bool, cmd command.Command) {
		t.Helper()
		want := map[bulkhead.TenantID]uint64{"acme": rev("acme"), "other": rev("other")}
		fx.mustApply(cmd)
		if acmeChanges {
			want["acme"] = fx.logIndex
		}
		if otherChanges {
			want["other"] = fx.logIndex
		}
		for id, wantRev := range want {
			if got := rev(id); got != wantRev {
				t.Errorf("%s: %s has revision %d, want %d", name, id, got, wantRev)
			}
		}
	}
	moves("key created", true, false, createKey("acme", "k1"))
	moves("key revoked", true, false, &command.RevokeKey{ID: "k1"})
	moves("key revoked again", false, false, &command.RevokeKey{ID: "k1"})
	moves("suspended", true, false, &command.SetSuspended{Tenant: "acme", Suspended: true})
	moves("suspended again", false, false, &command.SetSuspended{Tenant: "acme", Suspended: true})
	moves("own provider", true, false, upsert(providerObject("acme", "own")))
	moves("platform provider", true, true, upsert(providerObject("", "main")))
	moves("price book", true, true, upsert(priceBookObject("0.25")))
	fx.assignTenants()
	moves("epoch", false, false, &command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32)})
	moves("data key", false, false, setDataKey("acme", "w"))
}

func TestNewTenantWithErasedTenantsNameInheritsOnlyItsFencingToken(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt())
	fx.mustApply(setDataKey("acme", "first"))
	old, _ := fx.state.View().Tenant("acme")
	fx.erase("acme")
	if _, ok := fx.state.View().Tenant("acme"); ok || len(fx.state.View().Tenants()) != 0 {
		t.Fatal("a deleted tenant is still there")
	}
	fx.mustReject("tenant_not_found", &command.SetSuspended{Tenant: "acme"})
	fx.mustApply(createTenant("acme"))
	now, _ := fx.state.View().Tenant("acme")
	if now.DataKey != nil || now.Slot == old.Slot || now.AppliedSeq != 0 || now.TreeSize != 0 {
		t.Errorf("the new tenant inherits: %+v", now)
	}
	if now.Epoch != old.Epoch {
		t.Errorf("the epoch fell from %d to %d", old.Epoch, now.Epoch)
	}
	if k, _ := fx.state.View().Key("k1"); k.RevokedAt == 0 {
		t.Error("the key of the erased tenant is active again")
	}
}

func TestKeyCreationIsValidatedAndRevocationIsFinal(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	k := fx.mustApply(createKey("acme", "k1")).(command.Key)
	if k.Owner != "dev@acme.example" || k.CreatedAt != fx.now.UnixMilli() || k.RevokedAt != 0 {
		t.Errorf("created %+v", k)
	}
	with := func(edit func(*command.Key)) *command.CreateKey {
		c := createKey("acme", "k2")
		edit(&c.Key)
		return c
	}
	tests := []struct {
		name, code string
		cmd        *command.CreateKey
	}{
		{"same id", "key_exists", with(func(k *command.Key) { k.ID = "k1" })},
		{"same hash", "key_exists", with(func(k *command.Key) { k.Hash = createKey("acme", "k1").Key.Hash })},
		{"short hash", "invalid_command", with(func(k *command.Key) { k.Hash = k.Hash[:31] })},
		{"no id", "invalid_command", with(func(k *command.Key) { k.ID = "" })},
		{"space in the id", "invalid_command", with(func(k *command.Key) { k.ID = "k 2" })},
		{"expired", "invalid_command", with(func(k *command.Key) { k.ExpiresAt = 1 })},
		{"bad model", "invalid_command", with(func(k *command.Key) { k.Models = []string{"a\"b"} })},
		{"no tenant", "tenant_not_found", with(func(k *command.Key) { k.Tenant = "nobody" })},
		{"no project", "project_not_found", with(func(k *command.Key) { k.Project = "nothing" })},
		{"no environment", "environment_not_found", with(func(k *command.Key) { k.Env = "sandbox" })},
		{"no account", "service_account_not_found", with(func(k *command.Key) { k.Account = "nobody" })},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { fx.mustReject(tt.code, tt.cmd) })
	}
	fx.mustReject("key_not_found", &command.RevokeKey{ID: "k9"})
	revoked := fx.mustApply(&command.RevokeKey{ID: "k1"}).(command.Key)
	if again := fx.mustApply(&command.RevokeKey{ID: "k1"}).(command.Key); again.RevokedAt != revoked.RevokedAt || revoked.RevokedAt == 0 {
		t.Errorf("revoked at %d, then %d", revoked.RevokedAt, again.RevokedAt)
	}
	fx.mustReject("key_exists", createKey("acme", "k1")) // the ID of a revoked key cannot be reused
	if keys := fx.state.View().Keys("acme"); len(keys) != 1 || keys[0].RevokedAt == 0 {
		t.Errorf("keys %+v", keys)
	}
}

func TestWorkerEpochsIncreaseAndTenantEncryptionKeyIsSetOnlyOnce(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.assignTenants()
	fx.mustReject("invalid_command", &command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 31)})
	fx.mustReject("invalid_command", &command.BeginEpoch{Tenant: "acme", PublicKey: make([]byte, 32)})
	fx.mustReject("tenant_not_found", &command.BeginEpoch{Tenant: "nobody", Node: "n1", PublicKey: make([]byte, 32)})
	for want := bulkhead.Epoch(1); want < 4; want++ {
		if got := fx.mustApply(&command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32)}); got != want {
			t.Errorf("epoch %v, want %d", got, want)
		}
	}
	fx.mustReject("invalid_command", &command.SetDataKey{Tenant: "acme", ShareID: make([]byte, 32)})
	fx.mustReject("invalid_command", &command.SetDataKey{Tenant: "acme", Wrapped: []byte("w"), ShareID: make([]byte, 31)})
	for _, offered := range []string{"first", "second"} {
		got := fx.mustApply(setDataKey("acme", offered)).(command.DataKey)
		if want := setDataKey("acme", "first"); string(got.Wrapped) != "first" || !bytes.Equal(got.ShareID, want.ShareID) {
			t.Errorf("after proposing %q, the data key is %q", offered, got.Wrapped)
		}
	}
}

// TestKeyOwnerFollowsServiceAccountOwner checks that a new owner of a service account takes over its
// keys, except personal keys and keys with a different explicit owner.
func TestKeyOwnerFollowsServiceAccountOwner(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	personal, named := createKey("acme", "personal"), createKey("acme", "named")
	personal.Key.Personal, personal.Key.Env = true, "test"
	personal.Key.Owner, personal.Key.ExpiresAt = "dev@acme.example", fx.timeAfter(dayMillis)
	named.Key.Owner = "third@acme.example"
	fx.mustApply(createKey("acme", "service"))
	fx.mustApply(personal)
	fx.mustApply(named)
	newOwner := accountObject("acme", "chat", "bot")
	newOwner.Spec.(*manifest.ServiceAccount).Owner = "heir@acme.example"
	fx.mustApply(upsert(newOwner))
	owners := map[bulkhead.KeyID]string{"service": "heir@acme.example", "personal": "dev@acme.example", "named": "third@acme.example"}
	for id, want := range owners {
		if k, _ := fx.state.View().Key(id); k.Owner != want {
			t.Errorf("key %s belongs to %s, want %s", id, k.Owner, want)
		}
	}
}

func TestDryRunReportsOutcomeWithoutChangingState(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(createKey("acme", "a"))
	fx.mustApply(createKey("acme", "b"))
	before := fx.state.View()
	gone := deleteObject(accountObject("acme", "chat", "bot"))
	if _, err := before.DryRun(gone); err == nil || !strings.Contains(bulkhead.AsError(err).Message, `"a", "b"`) {
		t.Errorf("the error does not list the active keys: %v", err)
	}
	after, err := before.DryRun(&command.RevokeKey{ID: "a"})
	if err != nil {
		t.Fatal(err)
	}
	if k, _ := after.Key("a"); k.RevokedAt == 0 {
		t.Error("the key is not revoked in the resulting view")
	}
	if k, _ := fx.state.View().Key("a"); fx.state.View() != before || k.RevokedAt != 0 {
		t.Error("the dry run changed the state")
	}
}
