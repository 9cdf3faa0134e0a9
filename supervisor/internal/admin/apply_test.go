package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// formatRefs returns the sorted "KIND/NAME" of each reference, separated by spaces.
func formatRefs(refs []manifest.Ref) string {
	var names []string
	for _, ref := range refs {
		names = append(names, string(ref.Kind)+"/"+ref.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestApplyCreatesUpdatesAndPrunesObjects(t *testing.T) {
	f := newFixture(t)
	plan := f.applyRequest(wire.Apply{Objects: f.parseManifest(acmeManifest), DryRun: true})
	if len(plan.Created) != 5 || !plan.DryRun || f.view().Index() != 0 {
		t.Fatalf("dry run: %+v at index %d", plan, f.view().Index())
	}

	if applied := f.apply(acmeManifest); len(applied.Created) != 5 {
		t.Fatalf("first apply: %+v", applied)
	}
	f.checkAPIWaitedForConfigOfTenants("acme")

	// The credential is encrypted again for this second apply, so its ciphertext differs although it is unchanged.
	index := f.view().Index()
	if applied := f.apply(acmeManifest); len(applied.Unchanged) != 5 || !applied.Empty() || f.view().Index() != index {
		t.Errorf("repeated apply: %+v", applied)
	}

	applied := f.apply(strings.ReplaceAll(acmeManifest, "model: tiny", "model: big"))
	if len(applied.Updated) != 1 || len(applied.Unchanged) != 4 {
		t.Errorf("apply with a changed route: %+v", applied)
	}

	tenantOnly, _, _ := strings.Cut(acmeManifest, "---")
	applied = f.applyRequest(wire.Apply{Objects: f.parseManifest(tenantOnly), Prune: true})
	if len(applied.Pruned) != 4 || len(f.view().Objects(manifest.KindRoute)) != 0 {
		t.Errorf("apply with pruning: %+v", applied)
	}
}

func TestOneInvalidObjectRejectsTheWholeApply(t *testing.T) {
	f := newFixture(t)
	replaced := func(old, replacement string) []manifest.Object {
		return f.parseManifest(strings.Replace(acmeManifest, old, replacement, 1))
	}
	withCredential := func(sealed []byte) []manifest.Object {
		objects := f.parseManifest(acmeManifest)
		objects[3].Spec.(*manifest.Provider).Credential.Sealed = sealed
		return objects
	}
	corrupt := f.sealCredential("acme", "main")
	corrupt[40] ^= 1
	negativeLimit := f.parseManifest(acmeManifest)
	negativeLimit[0].Spec.(*manifest.Tenant).Limits = &manifest.Limits{Daily: &manifest.Window{Cost: new(bulkhead.Money(-1))}}
	const privateRule = "---\nkind: AlertRule\nmetadata: {name: w}\nspec: {format: alertmanager, url: \"http://10.0.0.1:9093\"}\n"

	tests := []struct {
		name    string
		objects []manifest.Object
		want    string
	}{
		{"dangling reference", replaced("provider: main", "provider: other"), "Route acme/org/fast: spec.targets[0].provider"},
		{"unknown time zone", replaced("Europe/Berlin", "Europe/Berlim"), "unknown time zone"},
		{"corrupt credential", withCredential(corrupt), "Provider acme/main: spec.credential"},
		{"credential of another tenant", withCredential(f.sealCredential("globex", "main")), "Provider acme/main: spec.credential"},
		{"unsealed credential", withCredential(nil), "has no secret"},
		{"negative limit", negativeLimit, "must not be negative"},
		{"private webhook", f.parseManifest(acmeManifest + privateRule), "AlertRule w: spec.url"},
		{"duplicate object", append(f.parseManifest(acmeManifest), f.parseManifest(acmeManifest)[0]), "is defined more than once"},
	}
	for _, tt := range tests {
		resp := f.do("POST", "/apply", wire.Apply{Objects: tt.objects})
		if resp.status != 422 || !strings.Contains(resp.body, tt.want) {
			t.Errorf("%s: got %v, want status 422 with %q", tt.name, resp, tt.want)
		}
	}
	if f.view().Index() != 0 {
		t.Error("a rejected apply reached the state machine")
	}
}

func TestApplyRejectsMalformedBodies(t *testing.T) {
	f := newFixture(t)
	tests := []struct {
		name   string
		status int
		body   string
	}{
		{"invalid JSON", 400, `{`},
		{"too large", 413, `{"objects": ["` + strings.Repeat("x", 3<<20) + `"]}`},
		{"unknown field", 422, `{"objects": [], "pruned": true}`},
		{"unknown spec field", 422, `{"objects": [{"kind": "Tenant", "metadata": {"name": "a"}, "spec": {"owner": "a@b", "limit": {}}}]}`},
		{"missing kind", 422, `{"objects": [{"name": "a"}]}`},
		{"Cyrillic letter in name", 422, `{"objects": [{"kind": "Tenant", "metadata": {"name": "аcme"}, "spec": {"owner": "a@b"}}]}`},
		{"fractional limit", 422, `{"objects": [{"kind": "Tenant", "metadata": {"name": "a"}, "spec":
			{"owner": "a@b", "limits": {"burst": 1.5, "requests_per_minute": 1}}}]}`},
		{"overflowing price", 422, `{"objects": [{"kind": "PriceBook", "metadata": {"name": "default"}, "spec":
			{"currency": "USD", "prices": [{"provider": "a", "model": "m", "per": 1, "input": "1e30", "output": "0"}]}}]}`},
	}
	for _, tt := range tests {
		if resp := f.do("POST", "/apply", tt.body); resp.status != tt.status {
			t.Errorf("%s: got %v, want status %d", tt.name, resp, tt.status)
		}
	}
	if f.view().Index() != 0 {
		t.Error("a rejected apply reached the state machine")
	}
}

func TestPruneDeletesOnlyWritableObjectsOfTheNamedTenants(t *testing.T) {
	const (
		ownerOfBoth = "owner-of-both"
		project     = "kind: Project\nmetadata: {name: web, tenant: acme}\nspec: {environments: {prod: {}, test: {}, sandbox: {}}}\n"
		account     = "kind: ServiceAccount\nmetadata: {name: new, tenant: acme, project: web}\nspec: {owner: dev@bank.example}\n"
	)
	f := newMultiTenantFixture(t)
	f.users.add(ownerOfBoth, tenantRoles{"acme": access.Owner, "globex": access.Owner})
	f.apply("kind: Provider\nmetadata: {name: shared}\nspec: {adapter: openai, base_url: \"https://up.example/v1\"}\n")
	f.apply("kind: Route\nmetadata: {name: all}\nspec: {targets: [{provider: shared, model: m}]}\n")
	f.expect(200, "POST", "/keys/revoke", wire.RevokeKeys{Tenant: "acme", ServiceAccount: "bot"})

	tests := []struct{ token, yaml, wantPruned, wantUnchanged string }{
		{acmeOwner, project, "Provider/main Route/fast ServiceAccount/bot", "Project/web"},
		{ownerOfBoth, project, "Provider/main Route/fast ServiceAccount/bot", "Project/web"},
		{acmePowerUser, account, "ServiceAccount/bot", ""},
	}
	for _, tt := range tests {
		plan := f.withToken(tt.token).applyRequest(wire.Apply{Objects: f.parseManifest(tt.yaml), Prune: true, DryRun: true})
		if formatRefs(plan.Pruned) != tt.wantPruned || formatRefs(plan.Unchanged) != tt.wantUnchanged {
			t.Errorf("%s prunes %v and keeps %v, want %q and %q", tt.token, plan.Pruned, plan.Unchanged, tt.wantPruned, tt.wantUnchanged)
		}
		// Pruning is denied, because an empty manifest names no tenant in which the caller has a role.
		f.withToken(tt.token).expect(403, "POST", "/apply", wire.Apply{Prune: true})
	}

	const globexProject = "---\nkind: Project\nmetadata: {name: shop, tenant: globex}\nspec: {environments: {prod: {}}}\n"
	f.withToken(userOfTwoTenants).expectApply(200, project)
	f.withToken(userOfTwoTenants).expectApply(403, project+globexProject)
}

// The result "unchanged" would confirm a guess at an object or a credential that the caller may not read.
func TestApplyDoesNotRevealWhetherSubmittedObjectEqualsOneTheCallerMayNotRead(t *testing.T) {
	const (
		policy  = "kind: Policy\nmetadata: {name: house}\nspec: {models: [tiny]}\n"
		account = "kind: ServiceAccount\nmetadata: {name: bot, tenant: acme, project: web}\nspec: {owner: dev@bank.example}\n---\n"
	)
	f := newMultiTenantFixture(t)
	f.apply(policy)
	f.withToken(acmeOwner).expect(403, "POST", "/apply", wire.Apply{Objects: f.parseManifest(account + policy), DryRun: true})

	provider := f.parseManifest(`{kind: Provider, metadata: {name: main, tenant: acme},
  spec: {adapter: openai, base_url: "https://upstream.example/v1"}}`)
	f.withToken(acmePowerUser).expect(200, "POST", "/apply", wire.Apply{Objects: provider, DryRun: true})

	provider[0].Spec = provider[0].Spec.(manifest.CredentialHolder).WithSecret(&manifest.Credential{Sealed: []byte("sealed")})
	f.propose(&command.Apply{Upsert: provider})
	f.withToken(acmePowerUser).expect(403, "POST", "/apply", wire.Apply{Objects: provider, DryRun: true})
}

// An owner must be able to apply the output of "bulkhead get all", which includes the Tenant itself.
func TestApplyNeedsNoWritePermissionForUnchangedObjects(t *testing.T) {
	f := newMultiTenantFixture(t).withToken(acmeOwner)
	var list wire.Objects
	f.get("/objects").decode(&list)

	applied := f.applyRequest(wire.Apply{Objects: list.Objects})
	if len(applied.Unchanged) != len(list.Objects) || !strings.Contains(formatRefs(applied.Unchanged), "Tenant/acme") {
		t.Errorf("unchanged objects = %v, want all, including the tenant", applied.Unchanged)
	}

	for _, object := range list.Objects {
		if tenant, ok := object.Spec.(*manifest.Tenant); ok {
			tenant.CostCenter = "CC-other"
		}
	}
	f.expect(403, "POST", "/apply", wire.Apply{Objects: list.Objects})
}

func TestDryRunIfDestructiveOptionPreventsDeletions(t *testing.T) {
	f := newMultiTenantFixture(t)
	claim := manifest.Ref{Kind: manifest.KindSliceClaim, Tenant: "acme", Name: "cpu"}
	objects := slices.DeleteFunc(f.parseManifest(multiTenantManifest), func(object manifest.Object) bool { return object.Ref == claim })

	for _, dryRunIfDestructive := range []bool{true, false} {
		plan := f.applyRequest(wire.Apply{Objects: objects, Prune: true, DryRunIfDestructive: dryRunIfDestructive})
		_, _, exists := f.view().Object(claim)
		if exists != dryRunIfDestructive || plan.DryRun != dryRunIfDestructive || formatRefs(plan.Pruned) != "SliceClaim/cpu" {
			t.Errorf("DryRunIfDestructive=%t: got %+v; the claim exists: %t", dryRunIfDestructive, plan, exists)
		}
	}
}

// A tenant owner can keep the access to a private address that an administrator has allowed, but can neither
// allow it nor move it to another address.
func TestOnlyPlatformAdminMayAllowUpstreamURLsWithPrivateIPAddresses(t *testing.T) {
	f := newMultiTenantFixture(t)
	steps := []struct {
		token, host, fields string
		status              int
	}{
		{acmeOwner, "10.0.0.1", "", 200},
		{acmeOwner, "10.0.0.1", ", allow_private: true", 403},
		{platformAdmin, "10.0.0.1", ", allow_private: true", 200},
		{acmeOwner, "10.0.0.1", ", allow_private: true, timeout: 60s", 200},
		{acmeOwner, "10.0.0.1", ", allow_private: true, hosting: own", 403},
		{platformAdmin, "10.0.0.1", ", hosting: own", 200},
		{acmeOwner, "10.0.0.1", ", hosting: own", 200},
		{acmeOwner, "10.0.0.2", ", hosting: own", 403},
		{acmeOwner, "10.0.0.1", ", allow_private: true, hosting: own", 403},
		{platformAdmin, "10.0.0.1", ", allow_private: true, hosting: own", 200},
		{acmeOwner, "10.0.0.2", ", allow_private: true", 403},
		{acmeOwner, "10.0.0.2", "", 200},
		{acmeOwner, "10.0.0.1", ", allow_private: true", 403},
	}
	const provider = "kind: Provider\nmetadata: {name: lan, tenant: acme}\nspec: {adapter: openai, base_url: \"http://%s/v1\"%s}\n"
	for i, step := range steps {
		objects := f.parseManifest(fmt.Sprintf(provider, step.host, step.fields))
		if resp := f.withToken(step.token).do("POST", "/apply", wire.Apply{Objects: objects}); resp.status != step.status {
			t.Fatalf("step %d, %+v: got %v", i, step, resp)
		}
	}

	const rule = "kind: AlertRule\nmetadata: {name: w, tenant: acme}\nspec: {format: slack, url: \"http://10.0.0.1\", allow_private: true}\n"
	f.withToken(acmeOwner).expectApply(403, rule)
}

func TestChangingInstructionsTextWithoutChangingItsVersionIsRejected(t *testing.T) {
	f := newMultiTenantFixture(t).withToken(acmeOwner)
	steps := []struct {
		spec   string
		status int
	}{
		{"version: 3, text: Cite.", 200},
		{"version: 3, text: Cite., environments: [prod]", 200},
		{"version: 3, text: Guess.", 422},
		{"version: 3, text: Cite., terms: {client: Mandant}", 422},
		{"version: 4, text: Guess.", 200},
		{"version: 3, text: Cite.", 200}, // Returning to an earlier version number is allowed.
	}
	for _, step := range steps {
		f.expectApply(step.status, "kind: Instructions\nmetadata: {name: style, tenant: acme, project: web}\nspec: {"+step.spec+"}\n")
	}
}

func TestEachTenantsAuditLogShowsOnlyItsOwnChangesFromAnApply(t *testing.T) {
	f := newFixture(t)
	f.apply(strings.ReplaceAll(acmeManifest, "upstream.example", "old.example"))
	f.clearRecordedEventsAndCalls()
	f.apply(acmeManifest + `---
kind: Tenant
metadata: {name: globex}
spec: {owner: g@globex.example, cost_center: C}
---
kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: []}
`)

	events := map[string]audit.Event{}
	for _, event := range f.AuditRecorder.TakeEvents() {
		events[event.Log+" "+string(event.Phase)] = event.Event
		if text := toJSON(t, event); strings.Contains(text, providerSecret) || strings.Contains(text, "sealed") {
			t.Errorf("an event contains a secret: %s", text)
		}
	}
	if len(events) != 6 {
		t.Fatalf("got events %+v, want an intent and an outcome in each of three logs", events)
	}

	acme, globex := events["tenant/acme intent"], events["tenant/globex intent"]
	platform := events["platform intent"]
	tests := []struct{ name, got, want, foreign string }{
		{"acme's object", acme.Object, "Provider acme/main", "globex"},
		{"acme's old value", string(acme.Before), "old.example", "globex"},
		{"acme's new value", string(acme.After), "upstream.example", "globex"},
		{"globex's object", globex.Object, "Tenant globex", "acme"},
		{"globex's old value", string(globex.Before), `{"objects":[]}`, "acme"},
		{"globex's new value", string(globex.After), "g@globex.example", "acme"},
		{"the platform's object", platform.Object, "PriceBook default", "old.example"},
		{"the platform's new value", string(platform.After), "PriceBook", "old.example"},
	}
	for _, tt := range tests {
		if !strings.Contains(tt.got, tt.want) || strings.Contains(tt.got, tt.foreign) {
			t.Errorf("%s is %s, want it to contain %q but not %q", tt.name, tt.got, tt.want, tt.foreign)
		}
	}
	if acme.Op == "" || acme.Op != platform.Op || acme.Op != events["tenant/acme outcome"].Op || acme.Node != "n1" {
		t.Errorf("the events do not share an operation ID and a node: %+v", events)
	}
}

func TestAuditEventOfLargeManifestApplyHasOnlyObjectNamesAndHashes(t *testing.T) {
	f := newAcmeFixture(t)
	targets := strings.Repeat("{provider: main, model: "+strings.Repeat("m", 50)+"},", 8)
	var routes []string
	for i := range 90 {
		name := fmt.Sprintf("%s%d", strings.Repeat("r", 40), i)
		routes = append(routes, fmt.Sprintf("kind: Route\nmetadata: {name: %s, tenant: acme}\nspec: {targets: [%s]}\n", name, targets))
	}
	f.apply(strings.Join(routes, "---\n"))

	for _, event := range f.AuditRecorder.TakeEvents() {
		if len(event.Before) > audit.MaxDetail || len(event.After) > audit.MaxDetail {
			t.Errorf("the %s has values of %d and %d bytes", event.Phase, len(event.Before), len(event.After))
		}
		after := string(event.After)
		isSummary := strings.Contains(after, `"sha256"`) && strings.Contains(after, `"count":90`)
		if event.Phase == audit.Intent && !isSummary {
			t.Errorf("the intent's new value is not a summary: %.300s", after)
		}
	}
}
