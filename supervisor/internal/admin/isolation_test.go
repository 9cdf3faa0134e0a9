package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// The tests in this file check that a user learns nothing about the tenants in which the user has no role.

func TestForeignTenantIsIndistinguishableFromMissingTenant(t *testing.T) {
	f := newMultiTenantFixture(t).withToken(acmeOwner)
	toMissing := strings.NewReplacer("globex", "ghosts").Replace
	tests := []struct{ method, path, body string }{
		{"GET", "/objects?tenant=globex", ""},
		{"DELETE", "/objects?kind=Project&tenant=globex&name=shop", ""},
		{"DELETE", "/objects?kind=Tenant&name=globex", ""},
		{"POST", "/apply", `{"objects":[{"kind":"Project","metadata":{"tenant":"globex","name":"shop"},"spec":{"environments":{"prod":{}}}}]}`},
		{"POST", "/apply", `{"prune":true,"dry_run":true,"objects":[
			{"kind":"Tenant","metadata":{"name":"globex"},"spec":{"owner":"x@bank.example","cost_center":"C"}}]}`},
		{"GET", "/keys?tenant=globex", ""},
		{"POST", "/keys", `{"tenant":"globex","project":"shop","env":"prod","service_account":"bot"}`},
		{"GET", "/usage?tenant=globex", ""},
		{"GET", "/logs?tenant=globex", ""},
		{"POST", "/tenants/globex/suspend", ""},
		{"GET", "/tenants/globex/grants", ""},
		{"POST", "/tenants/globex/grants", `{"to":"no address","reason":"x","expires_in":1}`},
		{"DELETE", "/tenants/globex/grants/x", ""},
		{"GET", "/tenants/globex/export?recipient=bad", ""},
	}
	for _, tt := range tests {
		foreign := f.do(tt.method, tt.path, tt.body)
		missing := f.do(tt.method, toMissing(tt.path), toMissing(tt.body))
		if foreign.status != 404 || missing.status != 404 || toMissing(foreign.body) != missing.body {
			t.Errorf("%s %s:\nforeign tenant: %v\nmissing tenant: %v", tt.method, tt.path, foreign, missing)
		}
	}
}

func TestAPIKeyOfAnotherTenantIsIndistinguishableFromMissingKey(t *testing.T) {
	f := newMultiTenantFixture(t)
	const missingID = "key_00000000000000000000"
	for _, token := range []string{acmeOwner, acmeUser} {
		foreign := f.withToken(token).expect(404, "POST", "/keys/{globex-key}/revoke", nil)
		missing := f.withToken(token).expect(404, "POST", keyPath(missingID, "revoke"), nil)
		if strings.ReplaceAll(foreign.body, f.idsByName["globex-key"], missingID) != missing.body {
			t.Errorf("as %s:\nforeign key: %v\nmissing key: %v", token, foreign, missing)
		}
	}
}

// tenantAndKeyNamesIn returns the space-separated names of the tenants and keys of newMultiTenantFixture that occur in body.
func tenantAndKeyNamesIn(f *fixture, body string) string {
	var found []string
	for _, tenant := range []string{"acme", "globex", "spare"} {
		if strings.Contains(body, `"`+tenant+`"`) {
			found = append(found, tenant)
		}
	}
	for _, key := range []string{"prod-key", "test-key", "personal-key", "globex-key"} {
		if strings.Contains(body, f.idsByName[key]) {
			found = append(found, key)
		}
	}
	return strings.Join(found, " ")
}

func TestObjectAndAPIKeyListsContainOnlyWhatTheCallerMaySee(t *testing.T) {
	f := newMultiTenantFixture(t)
	tests := []struct{ token, objects, keys string }{
		{platformAdmin, "acme globex spare", "acme globex prod-key test-key personal-key globex-key"},
		{platformAuditor, "acme globex spare", "acme globex prod-key test-key personal-key globex-key"},
		{acmeOwner, "acme", "acme prod-key test-key personal-key"},
		{tenantAuditor, "acme", "acme prod-key test-key personal-key"},
		{acmePowerUser, "acme", "acme test-key personal-key"},
		{acmeUser, "acme", "acme personal-key"},
		{globexOwner, "globex", "globex globex-key"},
		{userOfTwoTenants, "acme globex", "acme prod-key test-key personal-key"},
	}
	for _, tt := range tests {
		for path, want := range map[string]string{"/objects": tt.objects, "/keys": tt.keys} {
			if got := tenantAndKeyNamesIn(f, f.withToken(tt.token).get(path).body); got != want {
				t.Errorf("%s as %s mentions %q, want %q", path, tt.token, got, want)
			}
		}
	}

	for _, path := range []string{"/objects", "/keys"} {
		if got := tenantAndKeyNamesIn(f, f.withToken(userWithoutRole).expect(403, "GET", path, nil).body); got != "" {
			t.Errorf("%s without a role mentions %q", path, got)
		}
	}
}

func TestUsageReportContainsOnlyVisibleTenants(t *testing.T) {
	f := newMultiTenantFixture(t)
	f.CommitReceipts(t, successfulRequestUsageRecord("acme", "prod"))
	f.CommitReceipts(t, successfulRequestUsageRecord("globex", "prod"))

	for token, want := range map[string][]string{
		platformAdmin:    {"acme", "globex"},
		acmeOwner:        {"acme"},
		acmeUser:         {"acme"},
		globexOwner:      {"globex"},
		userOfTwoTenants: {"acme", "globex"},
	} {
		var rows, totals []struct {
			Tenant   string `json:"tenant"`
			Requests int    `json:"requests"`
		}
		f.withToken(token).get("/usage?by=tenant").decode(&rows)
		var got []string
		for _, row := range rows {
			got = append(got, row.Tenant)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s sees the usage of %v, want %v", token, got, want)
		}

		f.withToken(token).get("/usage").decode(&totals)
		if len(totals) != 1 || totals[0].Requests != len(want) {
			t.Errorf("%s sees the totals %+v, want %d requests", token, totals, len(want))
		}
	}
}

// The stream reports how many tenants it left out because of its row limit. That count must not include tenants that
// are hidden from the caller.
func TestLiveUsageStreamContainsOnlyTenantsVisibleToCaller(t *testing.T) {
	f := newMultiTenantFixture(t)
	for token, want := range map[string]string{
		platformAdmin:    "[acme globex] and 1 more",
		acmeUser:         "[acme] and 0 more",
		globexOwner:      "[globex] and 0 more",
		userOfTwoTenants: "[acme globex] and 0 more",
	} {
		var frame wire.Activity
		f.withToken(token).get("/activity?rows=2").decode(&frame)
		var tenants []bulkhead.TenantID
		for _, row := range frame.Tenants {
			tenants = append(tenants, row.Tenant)
		}
		if got := fmt.Sprintf("%v and %d more", tenants, frame.More); got != want {
			t.Errorf("%s sees %s, want %s", token, got, want)
		}
	}
}

func TestBillingListsContainOnlyVisibleTenants(t *testing.T) {
	f := newMultiTenantFixture(t)
	for _, tenant := range []bulkhead.TenantID{"acme", "globex"} {
		f.apply(fmt.Sprintf("kind: PriceBook\nmetadata: {name: default, tenant: %s}\nspec: {currency: USD, prices: []}\n", tenant))
		f.CommitReceipts(t, usageRecordWithUnknownCost(tenant))
		f.propose(&command.SetAlerts{Alerts: []command.Alert{throttlingAlert(tenant)}})
	}
	requireNoError(t, f.Archive.ClosePeriods(t.Context(), time.Now()))

	tests := []struct {
		token                string
		seesAcme, seesGlobex bool
	}{
		{platformAdmin, true, true},
		{acmeOwner, true, false},
		{globexOwner, false, true},
	}
	for _, path := range []string{"/alerts", "/statements", "/prices"} {
		for _, tt := range tests {
			body := f.withToken(tt.token).get(path).body
			if strings.Contains(body, "acme") != tt.seesAcme || strings.Contains(body, "globex") != tt.seesGlobex {
				t.Errorf("%s as %s: %s", path, tt.token, body)
			}
		}
	}
}

func TestGPUSliceListContainsOnlyTenantsVisibleToCaller(t *testing.T) {
	f := newGPUFixture(t)
	for token, want := range map[string][]bulkhead.TenantID{
		platformAdmin: {"acme", "acme", "globex"},
		acmeUser:      {"acme", "acme"},
		globexOwner:   {"globex"},
	} {
		var list wire.Slices
		f.withToken(token).get("/slices").decode(&list)
		var got []bulkhead.TenantID
		for _, slice := range list.Slices {
			got = append(got, slice.Tenant)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s sees slices of %v, want %v", token, got, want)
		}
	}
}
