package access

import (
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Rule defines who may call one operation. A principal needs one of the listed roles. If a request concerns
// several tenants, the principal needs such a role in each of them.
type Rule struct {
	Action string // operation ID in the admin API

	Platform []Role // platform roles, which apply to every tenant
	Tenant   []Role // tenant roles
	NonProd  []Role // tenant roles that may call the operation only in environments of the classes test and sandbox
	// Own lists the tenant roles that may call the operation only on resources that the caller owns. Except in list
	// operations, those resources must also be in an environment of the class test or sandbox.
	Own []Role

	// Filtered marks an operation that returns a list. A principal that may see any row can call it, and
	// receives the rows for which AllowsRow is true.
	Filtered bool
	// AnyAuthenticated allows every authenticated principal, even one without a role.
	AnyAuthenticated bool
	// Public allows callers without authentication.
	Public bool
	// Content marks an operation that reveals a tenant's content, such as prompts. A principal with ReadsContent
	// may call it in addition to the listed roles.
	Content bool
	// Grantable additionally allows a caller that has an active grant (a permission from the tenant's owner to read
	// the tenant's content) and gives a reason for the access.
	Grantable bool
	// RequiresReason makes every caller give a reason for the audit log.
	RequiresReason bool
	// Unaudited marks an operation that must work while the audit log is unavailable. A call of it is recorded in
	// the audit log only if the client asks for that and the operation requires a role.
	Unaudited bool
}

// Resource is the target of a request.
type Resource struct {
	Tenants []bulkhead.TenantID // tenants that the request concerns; empty if it concerns the platform itself
	Class   manifest.Class      // class of the environment; empty unless the request concerns exactly one
	Owner   string              // email address of the user to whom the resource belongs, if any
}

// Verdict is the result of an authorization check.
type Verdict uint8

// The verdicts.
const (
	Deny Verdict = iota
	Hide         // denied, and the principal may not learn that the tenant exists
	Allow
)

// Decide returns whether p may call the operation on resource, and the role that allows it. It considers only
// roles, not the access grants that a tenant's owner can issue to individuals.
func (r Rule) Decide(p Principal, resource Resource) (Verdict, Role) {
	if r.Public {
		return Allow, ""
	}
	if !p.IsAuthenticated() {
		return Deny, ""
	}
	if role := r.platformRole(p); role != "" || r.AnyAuthenticated {
		return Allow, role
	}
	if len(resource.Tenants) == 0 {
		return r.decideWithoutTenant(p)
	}

	for _, tenant := range resource.Tenants {
		if !p.CanSee(tenant) {
			return Hide, ""
		}
	}
	var role Role
	for _, tenant := range resource.Tenants {
		role = p.Tenants[tenant]
		isAllowed := r.allowsResource(p, role, resource.Class, resource.Owner) || (r.Filtered && r.allowsAnyResource(role))
		if !isAllowed {
			return Deny, ""
		}
	}
	return Allow, role
}

// decideWithoutTenant decides a request that names no tenant, from a principal without a suitable platform role.
// It allows the request only if it is for a list in which the principal may see some rows.
func (r Rule) decideWithoutTenant(p Principal) (Verdict, Role) {
	tenants, _ := r.VisibleTenants(p)
	if !r.Filtered || len(tenants) == 0 {
		return Deny, ""
	}
	return Allow, p.Tenants[tenants[0]]
}

// AllowsRow reports whether p may see a row of a list. owner is the email address of the row's owner, if any.
func (r Rule) AllowsRow(p Principal, tenant bulkhead.TenantID, class manifest.Class, owner string) bool {
	if !p.IsAuthenticated() {
		return false
	}
	return r.platformRole(p) != "" || r.allowsResource(p, p.Tenants[tenant], class, owner)
}

// VisibleTenants returns the sorted tenants of which p may see some rows in the result of a list operation. If all
// is true, p may see the rows of every tenant and of the platform.
func (r Rule) VisibleTenants(p Principal) (tenants []bulkhead.TenantID, all bool) {
	if !p.IsAuthenticated() {
		return nil, false
	}
	if r.platformRole(p) != "" {
		return nil, true
	}
	for tenant, role := range p.Tenants {
		if r.allowsAnyResource(role) {
			tenants = append(tenants, tenant)
		}
	}
	slices.Sort(tenants)
	return tenants, false
}

// AllowedRoles lists the roles that the rule allows with their conditions, for error messages and documentation.
func (r Rule) AllowedRoles() string {
	switch {
	case r.Public:
		return "none, and no token"
	case r.AnyAuthenticated:
		return "none"
	}

	var names []string
	for _, role := range []Role{PlatformAdmin, Owner, PowerUser, User, Auditor} {
		if r.allowsAnyResource(role) || slices.Contains(r.Platform, role) {
			names = append(names, string(role)+r.condition(role))
		}
	}
	if r.Grantable {
		names = append(names, "or a grant from the owner (bulkhead grant create)")
	}
	return strings.Join(names, ", ")
}

// condition returns the restriction under which the rule allows role, in parentheses after a space, or "".
func (r Rule) condition(role Role) string {
	isNonProd := slices.Contains(r.NonProd, role)
	isOwn := slices.Contains(r.Own, role)
	switch {
	case role == Auditor && !slices.Contains(r.Tenant, role):
		return " (of the platform)"
	case isNonProd && isOwn:
		return " (outside production, and own keys)"
	case isNonProd:
		return " (outside production)"
	case isOwn:
		return " (own keys)"
	}
	return ""
}

// platformRole returns the role that allows p to call the operation in every tenant, or "" if there is none.
func (r Rule) platformRole(p Principal) Role {
	for _, role := range r.Platform {
		if slices.Contains(p.Platform, role) {
			return role
		}
	}
	if r.Content && p.ReadsContent {
		return PlatformAdmin
	}
	return ""
}

// allowsResource reports whether p, with the given role in a tenant, may access one resource of that tenant.
func (r Rule) allowsResource(p Principal, role Role, class manifest.Class, owner string) bool {
	isNonProd := class == manifest.ClassTest || class == manifest.ClassSandbox
	if slices.Contains(r.Tenant, role) {
		return true
	}
	if slices.Contains(r.NonProd, role) && isNonProd {
		return true
	}
	return slices.Contains(r.Own, role) && p.hasEmail(owner) && (isNonProd || r.Filtered)
}

// allowsAnyResource reports whether a tenant role gives access in some environment or for some owner.
func (r Rule) allowsAnyResource(role Role) bool {
	return slices.Contains(r.Tenant, role) || slices.Contains(r.NonProd, role) || slices.Contains(r.Own, role)
}
