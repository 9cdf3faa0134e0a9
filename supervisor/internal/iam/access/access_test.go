package access_test

import (
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

type tenantRoles = map[bulkhead.TenantID]access.Role

var platformAdmin = []access.Role{access.PlatformAdmin}

func resourceInTenants(tenants ...bulkhead.TenantID) access.Resource {
	return access.Resource{Tenants: tenants}
}

func resourceInEnv(tenant bulkhead.TenantID, class manifest.Class, owner string) access.Resource {
	return access.Resource{Tenants: []bulkhead.TenantID{tenant}, Class: class, Owner: owner}
}

func isAllowed(rule access.Rule, p access.Principal, resource access.Resource) bool {
	verdict, _ := rule.Decide(p, resource)
	return verdict == access.Allow
}

func TestAccessRulesAreWellFormed(t *testing.T) {
	seen := map[string]bool{}
	for _, rule := range access.Table() {
		if rule.Action == "" || seen[rule.Action] {
			t.Errorf("action %q is empty or listed twice", rule.Action)
		}
		seen[rule.Action] = true
		if (rule.Content || rule.Grantable) && len(rule.Platform) > 0 {
			t.Errorf("%s gives a platform role access to a tenant's content", rule.Action)
		}
		if slices.Contains(slices.Concat(rule.Tenant, rule.NonProd, rule.Own), access.PlatformAdmin) {
			t.Errorf("%s lists platform-admin as a tenant role", rule.Action)
		}
	}
	if _, ok := access.Find("unknown"); ok {
		t.Error("found a rule for an unknown action")
	}
}

func TestUnauthenticatedPrincipalsCanUseOnlyPublicOperations(t *testing.T) {
	principals := map[string]access.Principal{
		"zero value": {},
		"no subject": {Email: "a@b.example", Method: access.MethodOIDC, Platform: platformAdmin},
		"no method":  {Subject: "x", Platform: platformAdmin, ReadsContent: true, Tenants: tenantRoles{"acme": access.Owner}},
	}
	for _, rule := range access.Table() {
		for name, p := range principals {
			if isAllowed(rule, p, resourceInTenants("acme")) && !rule.Public {
				t.Errorf("%s is allowed with %s", rule.Action, name)
			}
			tenants, all := rule.VisibleTenants(p)
			if all || len(tenants) > 0 || rule.AllowsRow(p, "acme", "test", "a@b.example") {
				t.Errorf("%s shows rows with %s", rule.Action, name)
			}
		}
	}
}

func TestUserWithoutARoleCanOnlyCallWhoami(t *testing.T) {
	p := access.Principal{Subject: "s", Email: "s@b.example", Method: access.MethodOIDC}
	for _, rule := range access.Table() {
		if isAllowed(rule, p, access.Resource{}) && !rule.Public && rule.Action != "whoami" {
			t.Errorf("%s is allowed without a role", rule.Action)
		}
	}
}

func TestAuditorsCanNeitherMakeChangesNorReadTenantContent(t *testing.T) {
	harmless := []string{
		"sign-in", "whoami", "unwrap-key", "console-link",
		"list-objects", "sealing-key", "list-keys", "key-rotations", "list-orphans", "list-grants",
		"usage-report", "usage-explain", "usage-digest", "watch-activity", "limits", "list-prices", "list-effective-prices",
		"list-alerts",
		"list-statements", "get-statement", "list-erasures", "show-erasure", "show-certificate",
		"audit", "verify-audit", "export-audit", "audit-key",
		"status", "cluster-status", "list-gpus", "list-slices", "list-models", "list-plugins", "list-tenants",
		"list-requests", "follow-requests", "overview", "latency", "show-worker", "list-available-models",
	}
	auditor := access.Principal{
		Subject:  "s",
		Method:   access.MethodOIDC,
		Platform: []access.Role{access.Auditor},
		Tenants:  tenantRoles{"acme": access.Auditor},
	}
	for _, rule := range access.Table() {
		if isAllowed(rule, auditor, resourceInEnv("acme", "test", "")) && !slices.Contains(harmless, rule.Action) {
			t.Errorf("%s is allowed for an auditor", rule.Action)
		}
	}
}

func TestAccessDecisionDependsOnRoleEnvironmentAndResourceOwner(t *testing.T) {
	jo := access.Principal{
		Subject: "s",
		Email:   "Jo@Bank.example",
		Method:  access.MethodOIDC,
		Tenants: tenantRoles{"acme": access.Owner, "beta": access.PowerUser, "care": access.User},
	}
	admin := access.Principal{Subject: "a", Method: access.MethodOIDC, Platform: platformAdmin}
	token := access.Principal{Subject: "token", Method: access.MethodToken, Platform: platformAdmin, ReadsContent: true}

	tests := []struct {
		name, action string
		principal    access.Principal
		resource     access.Resource
		want         access.Verdict
	}{
		{"owner in production", "create-key", jo, resourceInEnv("acme", "prod", ""), access.Allow},
		{"power user in test", "create-key", jo, resourceInEnv("beta", "test", ""), access.Allow},
		{"power user in sandbox", "create-key", jo, resourceInEnv("beta", "sandbox", ""), access.Allow},
		{"power user in production", "create-key", jo, resourceInEnv("beta", "prod", ""), access.Deny},
		{"power user without an environment", "create-key", jo, resourceInTenants("beta"), access.Deny},
		{"environment in another case", "create-key", jo, resourceInEnv("beta", "Test", ""), access.Deny},
		{"user's own key", "revoke-key", jo, resourceInEnv("care", "test", "jo@bank.example"), access.Allow},
		{"another user's key", "revoke-key", jo, resourceInEnv("care", "test", "bo@bank.example"), access.Deny},
		{"key without an owner", "revoke-key", jo, resourceInEnv("care", "test", ""), access.Deny},
		{"user's own key in production", "revoke-key", jo, resourceInEnv("care", "prod", "jo@bank.example"), access.Deny},
		{"insufficient role in one of two tenants", "apply", jo, resourceInTenants("acme", "care"), access.Deny},
		{"hiding takes precedence over denial", "apply", jo, resourceInTenants("care", "foreign"), access.Hide},
		{"platform resource", "apply", jo, resourceInTenants(), access.Deny},
		{"list without a tenant", "list-keys", jo, resourceInTenants(), access.Allow},
		{"administrator", "apply", admin, resourceInTenants("acme"), access.Allow},
		{"administrator reads content", "logs", admin, resourceInTenants("acme"), access.Deny},
		{"administrator grants content", "create-grant", admin, resourceInTenants("acme"), access.Deny},
		{"token reads content", "logs", token, resourceInTenants("acme"), access.Allow},
		{"token grants content", "create-grant", token, resourceInTenants("acme"), access.Allow},
	}
	for _, tt := range tests {
		rule, ok := access.Find(tt.action)
		if !ok {
			t.Fatalf("no rule for %s", tt.action)
		}
		if got, _ := rule.Decide(tt.principal, tt.resource); got != tt.want {
			t.Errorf("%s: verdict = %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestEachRoleCanWriteOnlyThePermittedKindsOfConfigurationObjects(t *testing.T) {
	writable := map[access.Role][]manifest.Kind{
		access.PlatformAdmin: manifest.Kinds(),
		access.Owner:         {"Project", "ServiceAccount", "Provider", "Route", "Policy", "Model", "PriceBook", "AlertRule", "Instructions"},
		access.PowerUser:     {"ServiceAccount"},
		access.User:          nil,
		access.Auditor:       nil,
		"":                   nil,
	}
	for role, kinds := range writable {
		for _, kind := range manifest.Kinds() {
			if got, want := access.CanWrite(role, kind), slices.Contains(kinds, kind); got != want {
				t.Errorf("CanWrite(%q, %s) = %t, want %t", role, kind, got, want)
			}
		}
	}
}

func TestEachRoleIsClassifiedAsPlatformRoleOrTenantRoleOrBoth(t *testing.T) {
	tests := []struct {
		role             access.Role
		platform, tenant bool
	}{
		{"platform-admin", true, false},
		{"auditor", true, true},
		{"tenant-owner", false, true},
		{"power-user", false, true},
		{"user", false, true},
	}
	for _, tt := range tests {
		if tt.role.IsPlatformRole() != tt.platform || tt.role.IsTenantRole() != tt.tenant {
			t.Errorf("%s: IsPlatformRole = %t, IsTenantRole = %t", tt.role, tt.role.IsPlatformRole(), tt.role.IsTenantRole())
		}
	}
}
