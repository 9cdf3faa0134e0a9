package admin_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// The tests in this file check that a request that carries the hash of a dry run's changes makes exactly those changes
// or nothing.

const planChangedCodeJSON = `"code":"plan_changed"`

func policyManifestAllowingModel(name, model string) string {
	return "kind: Policy\nmetadata: {name: " + name + "}\nspec: {models: [" + model + "]}\n"
}

func acmeManifestWithModel(model string) string {
	return strings.ReplaceAll(acmeManifest, "model: tiny", "model: "+model)
}

// withDryRunConfirmation performs a dry run of req and returns req with the hash of the previewed changes, which confirms
// them.
func withDryRunConfirmation(f *fixture, req wire.Apply) wire.Apply {
	f.t.Helper()
	dryRun := req
	dryRun.DryRun = true
	req.PlanDigest = f.applyRequest(dryRun).PlanDigest
	if req.PlanDigest == "" {
		f.t.Fatal("the dry run returned no digest")
	}
	return req
}

// newFixtureWithConfirmedPruneRequest returns a fixture and a confirmed request that updates a route and prunes the policy "old".
func newFixtureWithConfirmedPruneRequest(t *testing.T) (*fixture, wire.Apply) {
	t.Helper()
	f := newAcmeFixture(t)
	f.apply(policyManifestAllowingModel("old", "tiny"))
	return f, withDryRunConfirmation(f, wire.Apply{Objects: f.parseManifest(acmeManifestWithModel("big")), Prune: true})
}

// expectStaleDryRunError sends a request that must fail with plan_changed and leave all objects and keys unchanged.
func expectStaleDryRunError(f *fixture, method, path string, body any) {
	f.t.Helper()
	before := f.view().InventoryDigest("")
	f.expect(409, method, path, body).mustContain(planChangedCodeJSON)
	if f.view().InventoryDigest("") != before {
		f.t.Errorf("%s %s changed objects or keys", method, path)
	}
}

func TestApplyIsRejectedIfItsChangesDifferFromTheConfirmedDryRun(t *testing.T) {
	changes := map[string]func(*fixture, *wire.Apply){
		"new object to prune":      func(f *fixture, _ *wire.Apply) { f.apply(policyManifestAllowingModel("new", "tiny")) },
		"pruned object was edited": func(f *fixture, _ *wire.Apply) { f.apply(policyManifestAllowingModel("old", "big")) },
		"pruned object was recreated": func(f *fixture, _ *wire.Apply) {
			f.expect(200, "DELETE", "/objects?kind=Policy&name=old", nil)
			f.apply(policyManifestAllowingModel("old", "tiny"))
		},
		"updated object was edited": func(f *fixture, _ *wire.Apply) { f.apply(acmeManifestWithModel("medium")) },
		"request has other content": func(f *fixture, req *wire.Apply) { req.Objects = f.parseManifest(acmeManifestWithModel("huge")) },
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			f, req := newFixtureWithConfirmedPruneRequest(t)
			change(f, &req)
			expectStaleDryRunError(f, "POST", "/apply", req)
		})
	}
}

func TestApplyIsRejectedIfMoreKeysWouldExpireThanInTheConfirmedDryRun(t *testing.T) {
	f := newKeyFixture(t, 2*time.Hour)
	f.createKey(serviceAccountKeyRequest("prod"))
	req := withDryRunConfirmation(f, wire.Apply{Objects: f.parseManifest(maxKeyLifePolicy("1h"))})

	f.createKey(serviceAccountKeyRequest("prod"))
	expectStaleDryRunError(f, "POST", "/apply", req)
}

// The concurrent write is committed after the handler has compared the hash of the confirmed dry run, so only the
// state machine can detect it.
func TestApplyConfirmedAfterDryRunFailsIfAConflictingWriteCommitsFirst(t *testing.T) {
	f, req := newFixtureWithConfirmedPruneRequest(t)
	f.Cluster.SetProposeHook(func(command.Command) error {
		f.Cluster.SetProposeHook(nil)
		f.propose(&command.Apply{Upsert: f.parseManifest(policyManifestAllowingModel("old", "big"))})
		return nil
	})

	f.expect(409, "POST", "/apply", req).mustContain(planChangedCodeJSON)
	if len(f.view().Objects(manifest.KindPolicy)) != 1 {
		t.Error("the edited policy was pruned")
	}
}

func TestApplyConfirmedAfterDryRunSucceedsDespiteUnrelatedChangesAndWhenRetried(t *testing.T) {
	f, req := newFixtureWithConfirmedPruneRequest(t)
	f.createKey(serviceAccountKeyRequest("prod"))

	applied := f.applyRequest(req)
	if applied.DryRun || formatRefs(applied.Pruned) != "Policy/old" || formatRefs(applied.Updated) != "Route/org/fast" {
		t.Errorf("confirmed apply: %+v", applied)
	}
	if retried := f.applyRequest(req); !retried.Empty() {
		t.Errorf("retry: %+v", retried)
	}
}

func TestBulkRevocationIsRejectedIfKeysChangedSinceTheDryRun(t *testing.T) {
	f := newAcmeFixture(t)
	confirm := func() wire.RevokeKeys {
		var plan wire.RevokedKeys
		f.expect(200, "POST", "/keys/revoke", wire.RevokeKeys{Tenant: "acme", ServiceAccount: "bot", DryRun: true}).decode(&plan)
		return wire.RevokeKeys{Tenant: "acme", ServiceAccount: "bot", PlanDigest: plan.PlanDigest}
	}

	f.createKey(serviceAccountKeyRequest("prod"))
	stale := confirm()
	added := f.createKey(serviceAccountKeyRequest("prod"))
	expectStaleDryRunError(f, "POST", "/keys/revoke", stale)

	current := confirm()
	f.expect(200, "POST", "/keys/revoke", current)
	f.expect(200, "POST", "/keys/revoke", current) // Repeating the confirmed request also succeeds.
	if f.storedKey(added.ID).RevokedAt == 0 {
		t.Error("the confirmed plan did not revoke the key")
	}
}

func TestTenantErasureIsRejectedIfTenantChangedSinceThePreview(t *testing.T) {
	const path = "/tenants/acme/erasure"
	f := newAcmeFixture(t)
	confirm := func() wire.BeginErasure {
		var status wire.ErasureStatus
		f.get(path).decode(&status)
		return wire.BeginErasure{PlanDigest: status.PlanDigest}
	}

	stale := confirm()
	f.createKey(serviceAccountKeyRequest("prod"))
	expectStaleDryRunError(f, "POST", path, stale)
	if _, ok := f.view().Erasure("acme"); ok {
		t.Fatal("the erasure has started")
	}

	// Neither traffic nor changes outside the tenant invalidate the confirmation.
	current := confirm()
	f.CommitReceipts(t, successfulRequestUsageRecord("acme", "prod"))
	f.apply(policyManifestAllowingModel("unrelated", "tiny"))
	f.expect(200, "POST", path, current)
}

func TestSnapshotRestoreIsRejectedIfItNoLongerMatchesTheDryRun(t *testing.T) {
	f := newAcmeFixture(t)
	confirmedPath := func(snapshot string) string {
		var drill wire.SnapshotDrill
		f.withBinaryBody().expect(200, "POST", "/cluster/snapshot/drill", snapshot).decode(&drill)
		return "/cluster/snapshot?plan_digest=" + drill.PlanDigest
	}

	expectStaleDryRunError(f.withBinaryBody(), "PUT", confirmedPath("another snapshot"), "snapshot")
	stale := confirmedPath("snapshot")
	f.createKey(serviceAccountKeyRequest("prod"))
	expectStaleDryRunError(f.withBinaryBody(), "PUT", stale, "snapshot")
	if slices.Contains(f.membership.Calls(), "restore") {
		t.Fatal("an unconfirmed snapshot was restored")
	}

	f.withBinaryBody().expect(200, "PUT", confirmedPath("snapshot"), "snapshot")
	checkMembershipCalls(f, "drill", "restore")
}
