package admin_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// ageWhenReportedAsUnused is an age at which a never-used object is reported as unused, because its first week has passed.
const ageWhenReportedAsUnused = 8 * day

// checkUnusedResourceReport compares the reported unused and ownerless resources, formatted as "KIND TENANT NAME REASON", with
// want in any order.
func checkUnusedResourceReport(f *fixture, query string, want ...string) {
	f.t.Helper()
	var list wire.Orphans
	f.get("/orphans" + query).decode(&list)
	if len(list.NotChecked) == 0 {
		f.t.Error("the response does not state what was not checked")
	}

	var got []string
	for _, orphan := range list.Orphans {
		if orphan.Explanation == "" || orphan.Remedy == "" {
			f.t.Errorf("%+v lacks an explanation or a remedy", orphan)
		}
		got = append(got, fmt.Sprintf("%s %s %s %s", orphan.Kind, orphan.Tenant, orphan.Name, orphan.Reason))
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		f.t.Errorf("GET /orphans%s = %q, want %q", query, got, want)
	}
}

func createKeyExpiringIn(f *fixture, remaining time.Duration) wire.KeyCreated {
	f.t.Helper()
	req := serviceAccountKeyRequest("prod")
	req.ExpiresAt = time.Now().Add(remaining)
	return f.createKey(req)
}

func TestUnusedResourceReportListsKeysServiceAccountsAndTenants(t *testing.T) {
	f := newKeyFixture(t, ageWhenReportedAsUnused)
	idle := createKeyExpiringIn(f, time.Hour)
	f.recordKeyUse(idle.ID, time.Now().Add(-100*day))
	neverUsed := createKeyExpiringIn(f, time.Hour)
	revoked := createKeyExpiringIn(f, time.Hour)
	f.expect(200, "POST", keyPath(revoked.ID, "revoke"), nil)

	neverUsedKey := "Key acme " + string(neverUsed.ID) + " never_used"
	inAcme := []string{neverUsedKey, "Key acme " + string(idle.ID) + " unused", "Tenant acme acme unused"}
	inGlobex := []string{"ServiceAccount globex bot no_keys", "Tenant globex globex no_keys", "Tenant globex globex never_used"}
	checkUnusedResourceReport(f, "", slices.Concat(inAcme, inGlobex)...)
	checkUnusedResourceReport(f, "?tenant=acme", inAcme...)
	checkUnusedResourceReport(f.withToken(tenantAuditor), "", inAcme...)
	checkUnusedResourceReport(f, "?tenant=acme&unused_days=200", neverUsedKey)

	f.withToken(acmeUser).expect(403, "GET", "/orphans", nil)
	f.withToken(acmeOwner).expect(404, "GET", "/orphans?tenant=globex", nil)
	f.expect(422, "GET", "/orphans?unused_days=-1", nil)
}

func TestUnusedResourceReportListsExpiredKeyAndItsAccountAsHavingNoKeys(t *testing.T) {
	f := newKeyFixture(t, ageWhenReportedAsUnused)
	expired := createKeyExpiringIn(f, -time.Hour)
	checkUnusedResourceReport(f, "?tenant=acme",
		"Key acme "+string(expired.ID)+" expired",
		"ServiceAccount acme bot no_keys",
		"Tenant acme acme no_keys",
		"Tenant acme acme never_used",
	)
}
