package sso

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

type tenantRoles = map[bulkhead.TenantID]access.Role

// The expectations in this file follow from the rules in issuerConfig.

func TestTokenClaimsDeterminePlatformWideRoles(t *testing.T) {
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	tests := []struct {
		name   string
		claims jsonObject
		want   []access.Role
	}{
		{"no groups", nil, nil},
		{"similar groups", groupClaims("admins2", "Admins", "admin", ""), nil},
		{"one group", groupClaims("admins"), []access.Role{access.PlatformAdmin}},
		{"group as a string", jsonObject{"groups": "admins"}, []access.Role{access.PlatformAdmin}},
		{"several groups", groupClaims("auditors", "admins", "admins"), []access.Role{access.PlatformAdmin, access.Auditor}},
		{"groups joined in a string", jsonObject{"groups": "x admins,admins"}, nil},
		{"groups as an object", jsonObject{"groups": jsonObject{"admins": true}}, nil},
		{"nested groups", jsonObject{"groups": []any{[]string{"admins"}, 7, nil}}, nil},
		{"role name in other claims", jsonObject{"roles": []string{"platform-admin"}, "role": "platform-admin"}, nil},
	}
	for _, tt := range tests {
		p, err := auth.Identify(t.Context(), idp.adminToken(tt.claims))
		if err != nil || !slices.Equal(p.Platform, tt.want) || len(p.Tenants) != 0 || p.ReadsContent {
			t.Errorf("%s: Identify = %+v, %v; want only the platform roles %v", tt.name, p, err, tt.want)
		}
	}
}

func TestClaimsDetermineTenantRoles(t *testing.T) {
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	manyGroups := []string{"acme-dev"}
	for range 199 {
		manyGroups = append(manyGroups, "8c9f1a52-7e4b-4c1d-9a3e-"+rand.Text()[:12])
	}
	employeeOf := func(tenant any) jsonObject { return jsonObject{"employee": true, "tenant": tenant} }

	tests := []struct {
		name   string
		claims jsonObject
		want   tenantRoles
	}{
		{"first rule wins", groupClaims("acme-dev", "acme-leads"), tenantRoles{"acme": access.Owner}},
		{"first rule wins even if weaker", groupClaims("acme-leads", "acme-audit"), tenantRoles{"acme": access.Auditor}},
		{"200 groups", groupClaims(manyGroups...), tenantRoles{"acme": access.PowerUser}},
		{"missing tenant", groupClaims("initech-dev"), nil},

		{"tenant claim", employeeOf("globex"), tenantRoles{"globex": access.User}},
		{"tenant claim as a list", employeeOf([]string{"globex", "initech", "acme"}), tenantRoles{"globex": access.User, "acme": access.User}},
		{"tenant claim in uppercase", employeeOf("GLOBEX"), nil},
		{"tenant claim without a matching rule", jsonObject{"tenant": "globex"}, nil},
		{"boolean as a string", jsonObject{"employee": "true", "tenant": "globex"}, tenantRoles{"globex": access.User}},
		{"other claim value", jsonObject{"employee": "yes", "tenant": "globex"}, nil},
		{"tenant claim and group", jsonObject{"employee": true, "tenant": "acme", "groups": "acme-dev"}, tenantRoles{"acme": access.PowerUser}},
		{"tenant claim keeps other roles", jsonObject{"tenant": "globex", "groups": "acme-dev"}, tenantRoles{"acme": access.PowerUser}},

		{"nested claim", jsonObject{"realm_access": jsonObject{"roles": []string{"x", "lead"}}}, tenantRoles{"globex": access.Owner}},
		{"nested claim is not an object", jsonObject{"realm_access": "lead"}, nil},
		{"dot in the claim's name", jsonObject{"https://bank.example/roles": "check"}, tenantRoles{"globex": access.Auditor}},

		{"tenant's owner", jsonObject{"email": "lead@bank.example"}, tenantRoles{"acme": access.Owner}},
		{"ownership precedes rules", jsonObject{"email": "lead@bank.example", "groups": "acme-dev"}, tenantRoles{"acme": access.Owner}},
		{"owner's address is unverified", jsonObject{"email": "lead@bank.example", "email_verified": false}, nil},
	}
	for _, tt := range tests {
		p, err := auth.Identify(t.Context(), idp.adminToken(tt.claims))
		if err != nil || !maps.Equal(p.Tenants, tt.want) || len(p.Platform) != 0 || p.ReadsContent || p.GroupsOmitted {
			t.Errorf("%s: Identify = %+v, %v; want only the tenant roles %v", tt.name, p, err, tt.want)
		}
	}
}

func TestTokenClaimsDetermineTheTenantProjectAndAccountOfRequests(t *testing.T) {
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	tests := []struct {
		name   string
		claims jsonObject
		want   string // TENANT/PROJECT/ENV/ACCOUNT, or empty if the user may not send requests
	}{
		{"no role", nil, ""},
		{"platform administrator", groupClaims("admins"), ""},
		{"platform auditor", groupClaims("auditors"), ""},
		{"tenant auditor", groupClaims("acme-audit"), ""},
		{"scope for a group", groupClaims("acme-leads"), "acme/lab/prod/leads"},
		{"scope for a tenant", groupClaims("acme-dev"), "acme/lab/test/staff"},
		{"scope for the tenant claim", jsonObject{"employee": true, "tenant": "globex"}, "globex/desk/sandbox/staff"},
		{"claim names a missing tenant", jsonObject{"employee": true, "tenant": "initech"}, ""},
		{"claim names the group's tenant", jsonObject{"groups": "acme-dev", "tenant": "acme"}, "acme/lab/test/staff"},
		{"claim overrides the group", jsonObject{"groups": "acme-dev", "employee": true, "tenant": "globex"}, "globex/desk/sandbox/staff"},
		{"claim names a tenant without a role", jsonObject{"groups": "acme-dev", "tenant": "globex"}, ""},
		{"claim is not a name", jsonObject{"groups": "acme-dev", "tenant": jsonObject{"id": "acme"}}, ""},
	}
	for _, tt := range tests {
		user, err := auth.IdentifyUser(t.Context(), idp.dataPlaneToken(tt.claims))
		if tt.want == "" {
			if errorCode(err) != bulkhead.CodeMemberNotAllowed || bulkhead.AsError(err).Status() != 403 {
				t.Errorf("%s: IdentifyUser = %+v, %v; want status 403", tt.name, user, err)
			}
			continue
		}
		if got := fmt.Sprintf("%s/%s/%s/%s", user.Tenant, user.Project, user.Env, user.Account); err != nil || got != tt.want {
			t.Errorf("%s: scope = %s, %v; want %s", tt.name, got, err, tt.want)
		}
	}
}

func TestRolesOfCachedTokenUpdateWhenTenantsAreCreatedOrDeleted(t *testing.T) {
	idp := newFakeIssuer(t)
	var owner string // empty while the tenants do not exist
	cfg := newConfig(issuerURL, idp)
	cfg.Owner = func(bulkhead.TenantID) string { return owner }
	auth := mustNewAuthenticator(t, cfg)
	adminToken, dataToken := idp.adminToken(groupClaims("acme-dev")), idp.dataPlaneToken(groupClaims("acme-dev"))

	for _, owner = range []string{"lead@bank.example", "", "lead@bank.example"} {
		exists := owner != ""
		p, err := auth.Identify(t.Context(), adminToken)
		if _, hasRole := p.Tenants["acme"]; err != nil || hasRole != exists {
			t.Errorf("tenant exists: %t; Identify = %+v, %v", exists, p, err)
		}
		if _, err := auth.IdentifyUser(t.Context(), dataToken); (err == nil) != exists {
			t.Errorf("tenant exists: %t; error on the data plane = %v", exists, err)
		}
	}
}

func TestTokenWhoseIssuerOmittedTheGroupsIsReportedAsHavingIncompleteGroups(t *testing.T) {
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	distributed := func(claim string) jsonObject {
		return jsonObject{"_claim_names": jsonObject{claim: "src1"}, "_claim_sources": jsonObject{"src1": jsonObject{"endpoint": "https://graph.example/u-1"}}}
	}
	tests := []struct {
		name   string
		claims jsonObject
		want   bool
	}{
		{"distributed groups claim", distributed("groups"), true},
		{"hasgroups claim", jsonObject{"hasgroups": true}, true},
		{"another distributed claim", distributed("address"), false},
	}
	for _, tt := range tests {
		p, err := auth.Identify(t.Context(), idp.adminToken(tt.claims))
		if err != nil || p.GroupsOmitted != tt.want || len(p.Tenants) != 0 {
			t.Errorf("%s: Identify = %+v, %v", tt.name, p, err)
		}
		_, err = auth.IdentifyUser(t.Context(), idp.dataPlaneToken(tt.claims))
		if hasHint := strings.Contains(fmt.Sprint(err), access.GroupsOmittedHint); hasHint != tt.want {
			t.Errorf("%s: error on the data plane = %v", tt.name, err)
		}
	}
}

func TestEmailAddressInTokenIdentifiesUserOnlyIfVerifiedAndPrintable(t *testing.T) {
	const ann = "ann@bank.example"
	idp := newFakeIssuer(t)
	auth := idp.newAuthenticator()
	tests := []struct {
		name        string
		claims      jsonObject
		email       string
		receiptName string // user name expected in receipts; empty if they must use the user's ID
	}{
		{"verified", jsonObject{}, ann, ann},
		{"verification not stated", jsonObject{"email_verified": nil}, ann, ann},
		{"verified as a string", jsonObject{"email_verified": "true"}, ann, ann},
		{"uppercase", jsonObject{"email": "Ann@Bank.Example"}, ann, ann},
		{"unverified", jsonObject{"email_verified": false}, "", "u-1"},
		{"unverified as a string", jsonObject{"email_verified": "false"}, "", "u-1"},
		{"verified as a number", jsonObject{"email_verified": 1}, "", "u-1"},
		{"missing", jsonObject{"email": nil}, "", "u-1"},
		{"list", jsonObject{"email": []string{ann}}, "", "u-1"},
		{"no domain", jsonObject{"email": "ann"}, "", "u-1"},
		{"two addresses", jsonObject{"email": ann + ",bob@bank.example"}, "", "u-1"},
		{"line break", jsonObject{"email": ann + "\r\nx-bulkhead-user: bob"}, "", "u-1"},
		{"space", jsonObject{"email": "ann @bank.example"}, "", "u-1"},
		{"Cyrillic letter", jsonObject{"email": "аnn@bank.example"}, "", "u-1"},
		{"line break in the subject", jsonObject{"email": nil, "sub": "u\r\n1"}, "", ""},
		{"non-ASCII subject", jsonObject{"email": nil, "sub": "ünser"}, "", ""},
	}
	for _, tt := range tests {
		if p, err := auth.Identify(t.Context(), idp.adminToken(tt.claims)); err != nil || p.Email != tt.email {
			t.Errorf("%s: email = %q, %v; want %q", tt.name, p.Email, err, tt.email)
		}

		tt.claims["groups"] = "acme-dev"
		user, err := auth.IdentifyUser(t.Context(), idp.dataPlaneToken(tt.claims))
		if want := cmp.Or(tt.receiptName, string(user.ID)); err != nil || user.Owner != want {
			t.Errorf("%s: name in receipts = %q, %v; want %q", tt.name, user.Owner, err, want)
		}
	}
}
