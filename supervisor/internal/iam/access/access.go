// Package access defines the principals and roles of the admin API, and a table with the rule for each
// operation. It is pure: it has no clock, state or I/O.
//
// An operation without a rule is not allowed. A principal without a role can only ask for its own identity,
// and the zero Principal can use only public operations. No platform role gives access to a tenant's
// content, such as its prompts and responses.
//
// Authentication (package sso), grants of content (the cluster state) and auditing (package auditlog) are
// outside this package. Package admin/authz combines them.
package access

import (
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Role is a set of permissions on the platform or in one tenant.
type Role string

// The roles. TABLE.md lists their permissions.
const (
	PlatformAdmin Role = "platform-admin"
	Owner         Role = "tenant-owner"
	PowerUser     Role = "power-user"
	User          Role = "user"
	Auditor       Role = "auditor" // may read, but not prompts or responses; on the platform or in a tenant
)

// IsPlatformRole reports whether the role can be held without a tenant.
func (r Role) IsPlatformRole() bool { return r == PlatformAdmin || r == Auditor }

// IsTenantRole reports whether the role can be held in a tenant.
func (r Role) IsTenantRole() bool { return r != PlatformAdmin && r != "" }

// Values of Principal.Method.
const (
	MethodToken = "token" // authenticated with the node's admin token instead of single sign-on
	MethodOIDC  = "oidc"
	Anonymous   = "none" // not authenticated; may call only public operations
)

// Principal is the identity and the roles of a caller. It must not be modified after its creation.
type Principal struct {
	Subject  string // OIDC subject, or "token" for the admin token
	Email    string // verified by the issuer; empty for the admin token
	Issuer   string
	Method   string // authentication method
	Platform []Role
	Tenants  map[bulkhead.TenantID]Role

	// GroupsOmitted is set if the identity provider left the user's groups out of the token, so that roles
	// may be missing.
	GroupsOmitted bool
	// ReadsContent allows access to every tenant's content, such as prompts, without a grant (an explicit
	// permission from the tenant's owner). The admin token has it while no identity provider is configured, because
	// no tenant owner could then issue a grant.
	ReadsContent bool
}

// GroupsOmittedHint explains Principal.GroupsOmitted to a user.
const GroupsOmittedHint = "the identity provider omitted the groups from the token because there are too many; " +
	"configure it to send only the groups that are assigned to this application"

// IsAuthenticated reports whether p has a subject and an authentication method other than Anonymous.
func (p Principal) IsAuthenticated() bool {
	return p.Subject != "" && (p.Method == MethodToken || p.Method == MethodOIDC)
}

// IsPlatformAdmin reports whether p has the role PlatformAdmin.
func (p Principal) IsPlatformAdmin() bool { return slices.Contains(p.Platform, PlatformAdmin) }

// Name returns the name by which a grant (a tenant owner's permission to read the tenant's content) refers to p:
// the email address in lowercase, or the subject of the admin token. It is empty for a user without a verified
// address.
func (p Principal) Name() string {
	if p.Email != "" {
		return strings.ToLower(p.Email)
	}
	if p.Method == MethodToken {
		return p.Subject
	}
	return ""
}

// CanSee reports whether p may know that the tenant exists.
func (p Principal) CanSee(tenant bulkhead.TenantID) bool {
	return len(p.Platform) > 0 || p.Tenants[tenant] != ""
}

func (p Principal) hasEmail(email string) bool {
	return email != "" && strings.EqualFold(email, p.Email)
}
