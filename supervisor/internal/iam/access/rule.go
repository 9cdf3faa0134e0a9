package access

import (
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Rule says who may do one thing. A Principal may if any of the groups admits
// it; with several tenants, each must.
type Rule struct {
	Action string // operation id of the admin API

	Platform []Role // roles of the platform, whatever the tenant
	Tenant   []Role // roles in the tenant
	NonProd  []Role // roles in the tenant, for the environments test and sandbox only
	Own      []Role // roles in the tenant, for what belongs to the person, in test and sandbox

	Filtered         bool // a list: whoever may see a row of it may ask, and gets the rows that Admits says
	AnyAuthenticated bool // everybody who is identified, with or without a role
	Public           bool // without identification

	// Content admits a Principal with Content, and nobody else beyond the groups.
	Content bool
	// Grantable admits who has a live grant of the tenant's owner, with a reason.
	Grantable bool
	// RequiresReason must be given, whoever asks.
	RequiresReason bool
	// Unaudited leaves no event unless the client asks for one: it must work while
	// nothing can be recorded, and tells nothing of a tenant.
	Unaudited bool
}

// Resource is what something is done to.
type Resource struct {
	Tenants []bulkhead.TenantID // none = the platform
	Env     string
	Owner   string // e-mail address of the person that it belongs to, empty = no person
}

// AllowedRoles names the roles that the Rule admits, for people.
func (r Rule) AllowedRoles() string {
	var who []string
	for _, role := range slices.Concat(r.Platform, r.Tenant, r.NonProd, r.Own) {
		if !slices.Contains(who, string(role)) {
			who = append(who, string(role))
		}
	}
	if r.Grantable {
		who = append(who, "whom an owner names with bulkhead grant create")
	}
	return strings.Join(who, ", ")
}

// Verdict is the answer to whether somebody may.
type Verdict uint8

// The verdicts.
const (
	Deny  Verdict = iota // 403
	Hide                 // 404: the Principal may not know of the tenant
	Allow                //
)

// Decide reports whether the Principal may, and the role that admits it. Grants
// are not looked at.
func (r Rule) Decide(p Principal, m Resource) (Verdict, Role) {
	if r.Public {
		return Allow, ""
	}
	if !p.IsAuthenticated() {
		return Deny, ""
	}
	if role, ok := common(r.Platform, p.Platform); ok {
		return Allow, role
	}
	switch {
	case r.AnyAuthenticated:
		return Allow, ""
	case r.Content && p.ReadsContent:
		return Allow, PlatformAdmin
	case len(m.Tenants) == 0:
		return r.anywhere(p)
	}
	for _, t := range m.Tenants {
		if !p.CanSee(t) {
			return Hide, ""
		}
	}
	var admitted Role
	for _, t := range m.Tenants {
		if !r.admits(p, t, m.Env, m.Owner, r.Filtered) {
			return Deny, ""
		}
		admitted = p.Tenants[t]
	}
	return Allow, admitted
}

// AllowsRow reports whether a row of a list is for the Principal.
func (r Rule) AllowsRow(p Principal, tenant bulkhead.TenantID, env, owner string) bool {
	if _, ok := common(r.Platform, p.Platform); ok || r.Content && p.ReadsContent {
		return p.IsAuthenticated()
	}
	return p.IsAuthenticated() && r.admits(p, tenant, env, owner, false)
}

// VisibleTenants are the tenants in which the Principal may ask for rows; all means every
// tenant and the platform.
func (r Rule) VisibleTenants(p Principal) (tenants []bulkhead.TenantID, all bool) {
	if _, ok := common(r.Platform, p.Platform); ok || r.Content && p.ReadsContent {
		return nil, p.IsAuthenticated()
	}
	for t := range p.Tenants {
		if p.IsAuthenticated() && r.admits(p, t, "", "", true) {
			tenants = append(tenants, t)
		}
	}
	slices.Sort(tenants)
	return tenants, false
}

// admits looks at the role in one tenant. Of a list as a whole neither the
// environment nor the owner is known: its rows are looked at one by one.
func (r Rule) admits(p Principal, tenant bulkhead.TenantID, env, owner string, list bool) bool {
	role := p.Tenants[tenant]
	if role == "" {
		return false
	}
	low := env == "test" || env == "sandbox"
	return slices.Contains(r.Tenant, role) ||
		slices.Contains(r.NonProd, role) && (low || list) ||
		slices.Contains(r.Own, role) && (list || p.is(owner) && (low || r.Filtered))
}

func (r Rule) anywhere(p Principal) (Verdict, Role) {
	tenants, _ := r.VisibleTenants(p)
	if !r.Filtered || len(tenants) == 0 {
		return Deny, ""
	}
	return Allow, p.Tenants[tenants[0]]
}

func common(wanted, has []Role) (Role, bool) {
	for _, r := range wanted {
		if slices.Contains(has, r) {
			return r, true
		}
	}
	return "", false
}
