package admin_test

import (
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// maxKeyLifePolicy returns a manifest that limits the lifetime of production keys.
func maxKeyLifePolicy(lifetime string) string {
	return "kind: Policy\nmetadata: {name: house}\nspec: {environments: [prod], max_key_life: " + lifetime + "}\n"
}

func TestApplyReportsAPIKeysThatExpireWhenMaxLifetimeIsShortened(t *testing.T) {
	f := newFixture(t)
	f.Cluster.AdvanceClock(-2 * time.Hour)
	f.apply(multiTenantManifest)
	globexKey := wire.CreateKey{Tenant: "globex", Project: "shop", Env: "prod", ServiceAccount: "bot"}
	for _, req := range []wire.CreateKey{serviceAccountKeyRequest("prod"), serviceAccountKeyRequest("test"), globexKey, globexKey} {
		f.createKey(req)
	}
	revoked := f.createKey(serviceAccountKeyRequest("prod"))
	f.expect(200, "POST", keyPath(revoked.ID, "revoke"), nil)

	for lifetime, want := range map[string][]string{
		"1h": {"expires 3 keys of 2 tenants immediately: older than the new maximum lifetime"},
		"3h": nil,
	} {
		plan := f.applyRequest(wire.Apply{Objects: f.parseManifest(maxKeyLifePolicy(lifetime)), DryRun: true})
		if !slices.Equal(plan.Effects, want) {
			t.Errorf("effects of a lifetime of %s = %q, want %q", lifetime, plan.Effects, want)
		}
	}
}
