package admin_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// acmeProject returns the manifest of a project of acme with the environment prod and the given other ones.
func acmeProject(name, environments string) string {
	return "kind: Project\nmetadata: {name: " + name + ", tenant: acme}\nspec: {environments: {prod: {}, " + environments + "}}\n"
}

// newNamedEnvironmentsFixture returns a fixture in which acme's owner has added the environments live, of the class
// prod, and qa, of the class test, to the project web.
func newNamedEnvironmentsFixture(t *testing.T) *fixture {
	t.Helper()
	f := newAcmeFixture(t)
	f.withToken(acmeOwner).apply(acmeProject("web", "live: {class: prod}, qa: {class: test}"))
	return f
}

func TestPlatformPolicyForProdAppliesToEveryEnvironmentOfThatClass(t *testing.T) {
	f := newNamedEnvironmentsFixture(t)
	f.apply("kind: Policy\nmetadata: {name: short}\nspec: {environments: [prod], max_key_life: 1h}\n")

	owner := f.withToken(acmeOwner)
	if expiry := owner.createKey(serviceAccountKeyRequest("live")).KeyExpiresAt; expiry.IsZero() || time.Until(expiry) > time.Hour {
		t.Errorf("the key of live expires at %v, want within an hour", expiry)
	}
	if expiry := owner.createKey(serviceAccountKeyRequest("qa")).KeyExpiresAt; !expiry.IsZero() {
		t.Errorf("the key of qa expires at %v, want never", expiry)
	}
}

func TestRolesAndPersonalKeysFollowTheClassOfAnEnvironment(t *testing.T) {
	f := newNamedEnvironmentsFixture(t)
	liveKey := f.createKey(serviceAccountKeyRequest("live"))

	powerUser := f.withToken(acmePowerUser)
	qaKey := powerUser.createKey(serviceAccountKeyRequest("qa"))
	powerUser.expect(403, "POST", "/keys", serviceAccountKeyRequest("live"))
	powerUser.expect(403, "POST", keyPath(liveKey.ID, "revoke"), nil)
	powerUser.expect(403, "GET", "/logs?tenant=acme&env=live", nil)
	powerUser.get("/logs?tenant=acme&env=qa")
	if list := powerUser.get("/keys").body; !strings.Contains(list, string(qaKey.ID)) || strings.Contains(list, string(liveKey.ID)) {
		t.Errorf("a power user sees these keys: %s", list)
	}

	personal := serviceAccountKeyRequest("qa")
	personal.Personal = true
	f.withToken(acmeOwner).createKey(personal)
	personal.Env = "live"
	f.withToken(acmeOwner).expect(422, "POST", "/keys", personal).mustContain("class test or sandbox")

	grant := wire.CreateGrant{To: "guest@bank.example", Reason: "incident", ExpiresIn: 3600, Envs: []string{"live"}}
	f.withToken(acmeOwner).expect(201, "POST", "/tenants/acme/grants", grant)
}

func TestOwnerCannotReclassifyAnEnvironmentEvenByDeletingItFirst(t *testing.T) {
	f := newNamedEnvironmentsFixture(t)
	owner := f.withToken(acmeOwner)
	owner.expectApply(403, acmeProject("web", "live: {class: sandbox}"))

	owner.apply(acmeProject("web", ""))
	owner.expectApply(403, acmeProject("web", "live: {class: sandbox}"))
	owner.expectApply(403, acmeProject("other", "live: {class: sandbox}"))
	f.withToken(acmePowerUser).expect(403, "GET", "/logs?tenant=acme&env=live", nil)

	owner.apply(acmeProject("web", "live: {class: prod}"))
}

func TestPlatformAdminCanReclassifyAnEnvironmentOnlyWithoutKeys(t *testing.T) {
	f := newNamedEnvironmentsFixture(t)
	key := f.createKey(serviceAccountKeyRequest("qa"))
	promote := wire.Apply{Objects: f.parseManifest(acmeProject("web", "qa: {class: prod}"))}
	f.expect(409, "POST", "/apply", promote).mustContain(string(key.ID))

	f.expect(200, "POST", keyPath(key.ID, "revoke"), nil)
	f.applyRequest(promote)
	f.withToken(acmePowerUser).expect(403, "POST", "/keys", serviceAccountKeyRequest("qa"))
}

func TestEnvironmentNameHasOneClassInAllProjectsOfATenant(t *testing.T) {
	f := newNamedEnvironmentsFixture(t)
	f.expectApply(422, acmeProject("other", "qa: {class: sandbox}"))
	f.withToken(acmeOwner).expectApply(422, acmeProject("a", "new: {class: prod}")+"---\n"+acmeProject("b", "new: {class: test}"))
	f.apply(acmeProject("other", "qa: {class: test}"))
}

func TestTenantCannotAccumulateEnvironmentNamesWithoutLimit(t *testing.T) {
	f := newAcmeFixture(t)
	for round := range 16 {
		project := &manifest.Project{Environments: map[string]manifest.Environment{}}
		for i := range 16 {
			project.Environments[fmt.Sprintf("e%d-%d", round, i)] = manifest.Environment{Class: manifest.ClassTest}
		}
		ref := manifest.Ref{Kind: manifest.KindProject, Tenant: "acme", Name: "web"}
		f.propose(&command.Apply{Upsert: []manifest.Object{{Ref: ref, Spec: project}}})
	}

	oneMore := wire.Apply{Objects: f.parseManifest(acmeProject("web", "new: {class: test}"))}
	f.expect(422, "POST", "/apply", oneMore).mustContain("limit of 256 environment names")
	f.apply(acmeProject("web", "e0-0: {class: test}"))
}
