package access_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

var updateGolden = flag.Bool("update", false, "regenerate TABLE.md")

func TestPermissionsMarkdownTableMatchesAccessRules(t *testing.T) {
	want := permissionsTableMarkdown()
	if *updateGolden {
		if err := os.WriteFile("TABLE.md", []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile("TABLE.md")
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("TABLE.md is out of date; run: go test ./supervisor/internal/iam/access -update")
	}
}

// In permissionsMarkdownHeader and permissionsMarkdownFooter, a tilde stands for a backquote.
const permissionsMarkdownHeader = `# Permissions

This page is generated from the rule table in this package, which the admin API enforces. A test keeps the two equal.

- ~yes~: allowed in every tenant for a platform role, and in the user's own tenant for a tenant role.
- ~test~: allowed in environments of the classes test and sandbox.
- ~own~: allowed for the user's own keys.
- ~grant~: allowed with an active grant from the tenant's owner and a reason.
- ~public~: allowed without authentication.

| Operation | platform-admin | auditor (platform) | tenant-owner | power-user | user | auditor (tenant) | Reason | Audited |
|---|---|---|---|---|---|---|---|---|
`

const permissionsMarkdownFooter = `
The admin token has the role platform-admin. While no identity provider is configured, it can also access tenants' content.

With ~apply~ and ~delete-object~, a tenant owner can write the kinds Project, ServiceAccount, Provider, Route, Policy, Model, PriceBook,
AlertRule and Instructions in that tenant. A power user can write only ServiceAccount.
`

// permissionsTableMarkdown formats the rules with a row for each operation and a column for each role.
func permissionsTableMarkdown() string {
	var b strings.Builder
	b.WriteString(permissionsMarkdownHeader)
	for _, rule := range access.Table() {
		cells := []string{"~" + rule.Action + "~", platformRoleMarkdownCell(rule, access.PlatformAdmin), platformRoleMarkdownCell(rule, access.Auditor)}
		for _, role := range []access.Role{access.Owner, access.PowerUser, access.User, access.Auditor} {
			cells = append(cells, tenantRoleMarkdownCell(rule, role))
		}
		cells = append(cells, textIf(rule.RequiresReason, "required"), textIf(!rule.Unaudited, "yes"))
		fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | "))
	}
	b.WriteString(permissionsMarkdownFooter)
	return strings.ReplaceAll(b.String(), "~", "`")
}

func platformRoleMarkdownCell(rule access.Rule, role access.Role) string {
	if rule.Public {
		return "public"
	}
	if rule.AnyAuthenticated || slices.Contains(rule.Platform, role) {
		return "yes"
	}
	return textIf(rule.Grantable, "grant")
}

func tenantRoleMarkdownCell(rule access.Rule, role access.Role) string {
	if rule.Public {
		return "public"
	}
	if rule.AnyAuthenticated || slices.Contains(rule.Tenant, role) {
		return "yes"
	}
	conditions := []string{
		textIf(slices.Contains(rule.NonProd, role), "test"),
		textIf(slices.Contains(rule.Own, role), "own"),
		textIf(rule.Grantable, "grant"),
	}
	return strings.Join(slices.DeleteFunc(conditions, func(text string) bool { return text == "" }), ", ")
}

func textIf(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}
