package state

import (
	"bytes"
	"encoding/base64"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// advanceErasure returns a command that moves e from its current step to next.
func advanceErasure(e command.Erasure, next string, edit ...func(*command.AdvanceErasure)) *command.AdvanceErasure {
	cmd := &command.AdvanceErasure{Tenant: e.Tenant, ID: e.ID, Step: e.Step, Next: next}
	for _, f := range edit {
		f(cmd)
	}
	return cmd
}

// newActiveTenantFixture returns a fixture in which acme has keys, a data key, usage, a wrapped key, a grant, audit
// records and its own provider with a price. A second tenant, globex, must survive acme's erasure.
func newActiveTenantFixture(t testing.TB) *fixture {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt())
	fx.mustApply(setDataKey("acme", "wrapped-data-key-of-acme"))
	fx.mustApply(createKey("acme", "k2"))
	fx.mustApply(&command.RevokeKey{ID: "k2"})
	fx.mustApply(rotateKey("k1", "k3"))
	fx.mustApply(wrapKey(fx, "w1"))
	fx.mustApply(wrapKey(fx, "w2"))
	fx.mustApply(&command.UnwrapKey{ID: "w2", Hash: wrapKey(fx, "w2").Hash})
	fx.mustApply(grantAccess(fx, "g1", "admin@bank.example", dayMillis))
	fx.mustApply(appendAudit(audit.TenantLog("acme"), audit.Platform))
	fx.mustApply(createTenant("globex"))
	fx.mustApply(createKey("globex", "x1"))
	fx.mustApply(setDataKey("globex", "wrapped-data-key-of-globex"))
	book := priceBookObject("0.25")
	spec := book.Spec.(*manifest.PriceBook)
	spec.Prices = append(spec.Prices, manifest.Price{Provider: "own", Model: "tiny", Per: 1000, Input: "1", Output: "2"})
	fx.mustApply(upsert(providerObject("", "main"), providerObject("acme", "own"), book))
	return fx
}

// acmeSecrets returns the values that must not be in a snapshot after acme is erased.
func acmeSecrets() (all [][]byte) {
	for _, id := range []string{"k1", "k2", "k3"} {
		all = append(all, createKey("acme", id).Key.Hash)
	}
	return append(all, []byte("wrapped-data-key-of-acme"), []byte("sealed w1"), []byte("sealed w2"))
}

// containsSecret reports whether raw contains secret, either verbatim or in base64.
func containsSecret(raw, secret []byte) bool {
	return bytes.Contains(raw, secret) || bytes.Contains(raw, []byte(base64.StdEncoding.EncodeToString(secret)))
}

func TestErasureRevokesKeysAndRemovesSecrets(t *testing.T) {
	fx := newActiveTenantFixture(t)
	raw := snapshotOf(t, fx.state)
	for _, s := range acmeSecrets()[:5] {
		if !containsSecret(raw, s) {
			t.Fatalf("%q is not in the snapshot before the erasure", s)
		}
	}
	at := fx.logIndex
	e := fx.mustApply(beginErasure("acme")).(command.Erasure)
	if e.KeysRevoked != 2 || e.Step != command.StepDrain || !bytes.Equal(e.ShareID, setDataKey("acme", "wrapped-data-key-of-acme").ShareID) {
		t.Errorf("begun: %+v", e)
	}
	if a, ok := fx.state.View().Tenant("acme"); !ok || !a.Erasing || a.Rev != fx.logIndex {
		t.Errorf("acme: %+v, %v", a, ok)
	}
	for _, k := range fx.state.View().Keys("acme") {
		if k.RevokedAt == 0 {
			t.Errorf("key %s is not revoked", k.ID)
		}
	}
	reported := false
	fx.state.View().Changes(at, func(keys []bulkhead.KeyID, tenants []bulkhead.TenantID, _ bool) {
		reported = len(keys) == 2 && slices.Contains(tenants, "acme")
	})
	if !reported {
		t.Error("the change feed does not report the revoked keys")
	}
	if again := fx.mustApply(beginErasure("acme")).(command.Erasure); again.StartedAt != e.StartedAt {
		t.Errorf("begun again: %+v", again)
	}
	fx.mustReject("tenant_erasing", createKey("acme", "k4"))
	fx.mustReject("tenant_erasing", wrapKey(fx, "w3"))
	fx.state = restoredCopy(t, fx.state)
	e = fx.finishErasure(e)
	if e.Step != command.StepDone || e.FinishedAt == 0 || len(e.Confirmed) != 2 || string(e.Certificate) != "certificate of acme" {
		t.Errorf("finished: %+v", e)
	}
	fx.checkErased(t)
	fx.state = restoredCopy(t, fx.state)
	fx.checkErased(t)
	fx.mustReject("erasure_step_mismatch", advanceErasure(e, command.StepDone))
	fx.mustReject("erasure_not_found", &command.CancelErasure{Tenant: "acme", ID: e.ID})
}

// checkErased checks that acme's secrets and objects are gone, and that its usage totals, its audit log
// and the other tenant remain.
func (fx *fixture) checkErased(t *testing.T) {
	t.Helper()
	raw := snapshotOf(t, fx.state)
	for _, s := range acmeSecrets() {
		if containsSecret(raw, s) {
			t.Errorf("%q is still there", s)
		}
	}
	if !containsSecret(raw, []byte("wrapped-data-key-of-globex")) || !containsSecret(raw, createKey("globex", "x1").Key.Hash) {
		t.Error("the keys of the other tenant were deleted")
	}
	if _, ok := fx.state.View().Tenant("acme"); ok || len(fx.state.View().ObjectsOf(manifest.KindProvider, "acme")) != 0 {
		t.Error("the tenant or its provider still exists")
	}
	if keys := fx.state.View().Keys("acme"); len(keys) != 3 || keys[0].Hash != nil || keys[0].Owner == "" || keys[0].Display == "" {
		t.Errorf("keys: %+v", keys)
	}
	if rows := usageRows(fx.state); len(rows) != 1 || rows[0].Tenant != "acme" {
		t.Errorf("usage: %+v", rows)
	}
	if l, ok := fx.state.View().AuditLog(audit.TenantLog("acme")); !ok || l.Size != 1 {
		t.Errorf("audit log: %+v", l)
	}
	if len(fx.state.View().Grants("acme")) != 0 {
		t.Error("a grant still exists")
	}
	if _, ok := fx.state.View().WrappedKey("w1"); ok {
		t.Error("a wrapped key still exists")
	}
	book, meta, _ := fx.state.View().Object(priceBookObject("").Ref)
	// the price book belongs to the platform, so the erasure must not change it
	if len(book.Spec.(*manifest.PriceBook).Prices) != 2 || meta.Generation != 1 {
		t.Errorf("price book: %+v, %+v", book.Spec.(*manifest.PriceBook), meta)
	}
	if problems := manifest.Check(fx.state.View().AllObjects()); len(problems) != 0 {
		t.Errorf("the remaining objects are inconsistent: %v", problems)
	}
}

// TestErasingTenantRemovesItsSecretsFromCachedCommandResults checks that a retried command returns its original
// result without the erased tenant's secrets.
func TestErasingTenantRemovesItsSecretsFromCachedCommandResults(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	ids := map[string]command.Command{
		"key": createKey("acme", "k1"), "data": setDataKey("acme", "wrapped-data-key-of-acme"), "wrap": wrapKey(fx, "w1"),
	}
	for _, id := range []string{"key", "data", "wrap"} {
		if _, err := fx.applyWithID(id, ids[id]); err != nil {
			t.Fatal(err)
		}
	}
	fx.mustApply(&command.UnwrapKey{ID: "w1", Hash: wrapKey(fx, "w1").Hash})
	fx.erase("acme")
	fx.state = restoredCopy(t, fx.state)
	r, err := fx.applyWithID("key", ids["key"])
	if k, ok := r.(command.Key); err != nil || !ok || k.ID != "k1" || k.Hash != nil {
		t.Errorf("%+v, %v", r, err)
	}
	r, err = fx.applyWithID("data", ids["data"])
	if k, ok := r.(command.DataKey); err != nil || !ok || k.Wrapped != nil || k.ShareID != nil {
		t.Errorf("%+v, %v", r, err)
	}
	v := fx.state.View()
	size := 0
	v.commandResults.byID.scan("", func(_ string, d *cachedResult) bool { size += d.size(); return true })
	if size != v.commandResults.sizeBytes {
		t.Errorf("the cached results have %d bytes, but the cache counts %d", size, v.commandResults.sizeBytes)
	}
}

func TestErasureStepsEnforceTheirPreconditions(t *testing.T) {
	fx := newActiveTenantFixture(t)
	fx.assignTenants()
	fx.join(testNode("n2"))
	begin := beginErasure("acme")
	begin.Recipient, begin.NotBefore = "age1recipient", fx.timeAfter(3600_000)
	fx.mustReject("tenant_not_found", beginErasure("nobody"))
	for _, edit := range []func(*command.BeginErasure){
		func(b *command.BeginErasure) { b.ID = "" },
		func(b *command.BeginErasure) { b.Reason = "" },
		func(b *command.BeginErasure) { b.By = "" },
		func(b *command.BeginErasure) { b.Recipient = "a b" },
		func(b *command.BeginErasure) { b.NotBefore = -1 },
	} {
		bad := *begin
		edit(&bad)
		fx.mustReject("invalid_command", &bad)
	}
	e := fx.mustApply(begin).(command.Erasure)
	to := func(next string, edit ...func(*command.AdvanceErasure)) *command.AdvanceErasure {
		return advanceErasure(e, next, edit...)
	}
	moves := func(next string, edit ...func(*command.AdvanceErasure)) {
		t.Helper()
		e = fx.mustApply(to(next, edit...)).(command.Erasure)
	}
	by := func(node string) func(*command.AdvanceErasure) {
		return func(c *command.AdvanceErasure) { c.Node = node }
	}
	fx.mustReject("erasure_not_found", to("", func(c *command.AdvanceErasure) { c.ID = "other" }))
	fx.mustReject("erasure_step_mismatch", to("", func(c *command.AdvanceErasure) { c.Step = command.StepExport }))
	fx.mustReject("invalid_command", to(command.StepDrain))
	fx.mustReject("invalid_command", to("never"))
	fx.mustReject("invalid_command", to(command.StepDeleteState))
	fx.mustReject("invalid_command", to("", func(c *command.AdvanceErasure) { c.ExportSHA256 = make([]byte, 32) }))
	fx.mustReject("invalid_command", to("", func(c *command.AdvanceErasure) { c.ExportLost = true }))
	moves("", func(c *command.AdvanceErasure) { c.Waiting = "a worker" })
	if e.Waiting != "a worker" || e.Step != command.StepDrain {
		t.Errorf("%+v", e)
	}
	fx.now = fx.now.Add(2 * time.Hour)
	fx.mustReject("erasure_not_exported", to(command.StepShred))
	fx.now = fx.now.Add(-2 * time.Hour) // the state's clock does not go back
	moves(command.StepExport)
	fx.mustReject("invalid_command", to("", by("n1")))
	fx.mustReject("invalid_command", to("", func(c *command.AdvanceErasure) { c.ExportSHA256 = make([]byte, 31) }))
	moves(command.StepRetain, func(c *command.AdvanceErasure) { c.ExportSHA256 = bytes.Repeat([]byte{7}, 32) })
	fx.mustApply(&command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "case 7", By: "admin"})
	fx.mustReject("legal_hold", to(command.StepShred))
	fx.mustApply(&command.SetLegalHold{Tenant: "acme"})
	moves(command.StepShred)
	fx.mustReject("erasure_in_progress", &command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "too late", By: "admin"})
	fx.mustReject("erasure_in_progress", &command.CancelErasure{Tenant: "acme", ID: e.ID})
	fx.mustReject("tenant_erasing", &command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32)})
	fx.mustReject("erasure_unconfirmed", to(command.StepDeleteState))
	moves("", by("n1"))
	moves("", by("n1")) // a repeated confirmation counts once
	fx.mustReject("erasure_unconfirmed", to(command.StepDeleteState))
	fx.mustReject("node_unknown", to("", by("n9")))
	moves(command.StepDeleteState, by("n2"))
	fx.mustReject("use_tenant_delete", &command.Apply{Delete: refsOf(createTenant("acme").Upsert...)})
	moves(command.StepSnapshots)
	fx.mustReject("tenant_erasing", createTenant("acme"))
	moves("", by("n1"))
	fx.mustApply(&command.RemoveNode{ID: "n2"}) // a removed node does not have to confirm
	moves(command.StepCertify)
	fx.mustReject("erasure_uncertified", to(command.StepDone))
	fx.mustReject("invalid_command", to("", func(c *command.AdvanceErasure) { c.Certificate = make([]byte, maxErasureCertBytes+1) }))
	moves(command.StepDone, func(c *command.AdvanceErasure) { c.Certificate = []byte("note") })
	if len(e.Passed) != len(erasureSteps())-1 || e.Passed[2].Step != command.StepRetain || e.DataKeySHA == nil {
		t.Errorf("passed %+v, data key %x", e.Passed, e.DataKeySHA)
	}
	if len(e.Confirmed) != 3 || e.ExportSHA256[0] != 7 {
		t.Errorf("%+v", e)
	}
	fx.mustApply(createTenant("acme"))
	if a, _ := fx.state.View().Tenant("acme"); a.Erasing || a.DataKey != nil || a.ShareID != nil {
		t.Errorf("new tenant with the same name: %+v", a)
	}
}

func TestDataDestructionWaitsForRetentionPeriod(t *testing.T) {
	fx := newActiveTenantFixture(t)
	begin := beginErasure("acme")
	begin.NotBefore = fx.timeAfter(3600_000)
	e := fx.mustApply(begin).(command.Erasure)
	fx.mustReject("erasure_retained", advanceErasure(e, command.StepShred))
	fx.now = fx.now.Add(time.Hour)
	fx.mustApply(advanceErasure(e, command.StepShred))
}

// TestTenantBeingErasedCanCreateEncryptionKeyUntilDataDestructionBegins checks that an erasing tenant can still get
// its first data key, because a worker must start to write the export.
func TestTenantBeingErasedCanCreateEncryptionKeyUntilDataDestructionBegins(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	e := fx.mustApply(beginErasure("acme")).(command.Erasure)
	fx.mustApply(setDataKey("acme", "w"))
	e = fx.mustApply(advanceErasure(e, command.StepShred)).(command.Erasure)
	if !bytes.Equal(e.ShareID, setDataKey("acme", "w").ShareID) {
		t.Errorf("the erasure does not record the key share: %+v", e)
	}
	fx.mustApply(createTenant("globex"))
	e = fx.mustApply(beginErasure("globex")).(command.Erasure)
	fx.mustApply(advanceErasure(e, command.StepShred))
	fx.mustReject("tenant_erasing", setDataKey("globex", "w"))
}

func TestDataDestructionWaitsUntilRequestedExportIsDoneOrImpossible(t *testing.T) {
	fx := newActiveTenantFixture(t)
	begin := beginErasure("acme")
	begin.Recipient = "age1recipient"
	e := fx.mustApply(begin).(command.Erasure)
	e = fx.mustApply(advanceErasure(e, command.StepExport)).(command.Erasure)
	fx.mustReject("erasure_not_exported", advanceErasure(e, command.StepShred))
	fx.mustApply(advanceErasure(e, command.StepShred, func(c *command.AdvanceErasure) { c.ExportLost = true }))
}

func TestCanceledErasureLeavesKeysRevoked(t *testing.T) {
	fx := newActiveTenantFixture(t)
	e := fx.mustApply(beginErasure("acme")).(command.Erasure)
	fx.mustApply(advanceErasure(e, command.StepRetain))
	fx.mustReject("erasure_not_found", &command.CancelErasure{Tenant: "acme", ID: "other"})
	fx.mustApply(&command.CancelErasure{Tenant: "acme", ID: e.ID})
	if a, _ := fx.state.View().Tenant("acme"); a.Erasing || a.Rev != fx.logIndex {
		t.Errorf("acme: %+v", a)
	}
	if _, ok := fx.state.View().Erasure("acme"); ok || len(fx.state.View().Erasures()) != 0 {
		t.Error("the erasure still exists")
	}
	if k, _ := fx.state.View().Key("k1"); k.RevokedAt == 0 {
		t.Error("a revoked key is active again")
	}
	fx.mustApply(createKey("acme", "k4"))
	fx.mustApply(beginErasure("acme"))
}

func TestLegalHoldBlocksErasureAndDeletion(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	hold := &command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "case 7", By: "admin"}
	before, _ := fx.state.View().Tenant("acme")
	fx.mustApply(hold)
	if after, _ := fx.state.View().Tenant("acme"); after.Rev <= before.Rev {
		t.Error("the revision did not change, so the worker would not see the hold")
	}
	fx.state = restoredCopy(t, fx.state)
	if reason, held := fx.state.View().LegalHold("acme"); !held || reason != "case 7" {
		t.Errorf("%q, %v", reason, held)
	}
	fx.mustReject("legal_hold", beginErasure("acme"))
	fx.mustReject("legal_hold", &command.Apply{Delete: refsOf(createTenant("acme").Upsert...)})
	fx.mustReject("invalid_command", &command.SetLegalHold{Tenant: "acme", Hold: true, By: "admin"})
	fx.mustReject("tenant_not_found", &command.SetLegalHold{Tenant: "nobody", Hold: true, Reason: "x", By: "admin"})
	fx.mustApply(&command.SetLegalHold{Tenant: "acme"})
	if _, held := fx.state.View().LegalHold("acme"); held {
		t.Error("the hold still applies after it was released")
	}
	fx.mustApply(&command.Apply{Delete: refsOf(createTenant("acme").Upsert...)})
}

func TestTenantWithDataCannotBeDeletedByApplyingManifests(t *testing.T) {
	for name, use := range map[string]func(fx *fixture){
		"data key": func(fx *fixture) { fx.mustApply(setDataKey("acme", "w")) },
		"usage": func(fx *fixture) {
			w := newFakeWorker(fx, "acme", "")
			w.commit(w.nextReceipt(clearKeyAndProjectFields))
		},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newFixture(t)
			fx.mustApply(createTenant("acme"))
			use(fx)
			fx.mustReject("use_tenant_delete", &command.Apply{Delete: refsOf(createTenant("acme").Upsert...)})
			fx.erase("acme")
			fx.mustApply(createTenant("acme"))
			fx.mustApply(&command.Apply{Delete: refsOf(createTenant("acme").Upsert...)}) // a new tenant with the same name has no data
		})
	}
}

// TestTenantCanBeErasedAgainAfterRestore checks that a tenant that an older backup brings back can be
// erased again, and that erasures of the same name are kept in order.
func TestTenantCanBeErasedAgainAfterRestore(t *testing.T) {
	fx := newActiveTenantFixture(t)
	backup := snapshotOf(t, fx.state)
	fx.erase("acme")
	if err := fx.state.Restore(bytes.NewReader(backup)); err != nil {
		t.Fatal(err)
	}
	if _, ok := fx.state.View().Tenant("acme"); !ok {
		t.Fatal("the tenant does not exist after the restore")
	}
	fx.erase("acme")
	fx.checkErased(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(setDataKey("acme", "wrapped-data-key-of-acme"))
	second := beginErasure("acme")
	second.ID = "e-2"
	fx.finishErasure(fx.mustApply(second).(command.Erasure))
	fx.state = restoredCopy(t, fx.state)
	if all := fx.state.View().Erasures(); len(all) != 2 {
		t.Errorf("%d erasures, want 2", len(all))
	}
	if e, ok := fx.state.View().Erasure("acme"); !ok || e.ID != "e-2" {
		t.Errorf("the latest erasure is %+v", e)
	}
}
