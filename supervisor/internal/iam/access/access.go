// Package access says who may do what to the platform: people and the node's own
// token as Principals, their roles, and one table with a rule for every
// operation of the admin API.
//
// Guaranteed: what has no rule is not allowed, a Principal without a role may
// only ask who it is, and the zero Principal is nobody: Rule.Decide refuses it.
// No role of the platform opens a tenant's content. The package is pure: no
// clock, no state, no I/O.
//
// Not here: who somebody is (the admin port and its identity provider find out),
// grants of content (the cluster state keeps them), and the audit trail.
package access

import (
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Role is what somebody is to the platform, or to one tenant.
type Role string

// The roles.
const (
	PlatformAdmin Role = "platform-admin"
	Owner         Role = "tenant-owner"
	PowerUser     Role = "power-user"
	User          Role = "user"
	Auditor       Role = "auditor" // of the platform, or of a tenant; reads, and no content
)

// IsPlatformRole reports whether the role can be held without a tenant.
func (r Role) IsPlatformRole() bool { return r == PlatformAdmin || r == Auditor }

// IsTenantRole reports whether the role can be held in a tenant.
func (r Role) IsTenantRole() bool { return r != PlatformAdmin && r != "" }

// Methods of identification.
const (
	MethodToken = "token" // the node's own
	MethodOIDC  = "oidc"
	Anonymous   = "none" // an operation that is open to everybody
)

// Principal is who asks. A Principal is not changed once it is made.
type Principal struct {
	Subject       string // the issuer's subject, or "token"
	Email         string // verified by the issuer; empty for the token
	Issuer        string
	Method        string
	Platform      []Role // PlatformAdmin, Auditor
	Tenants       map[bulkhead.TenantID]Role
	GroupsOmitted bool // the identity provider did not say which groups the person has, so roles may be missing
	// ReadsContent admits to content without a grant: the node's own token, as long as
	// no identity provider knows who the owners are.
	ReadsContent bool
}

// GroupsOmittedHint says why a person whose Principal has GroupsOmitted lacks a role, and what to do.
const GroupsOmittedHint = "the identity provider left the groups out of the token, since there are too many; have it send only those assigned to this application"

// IsAuthenticated reports whether the Principal is somebody.
func (p Principal) IsAuthenticated() bool {
	return p.Subject != "" && (p.Method == MethodToken || p.Method == MethodOIDC)
}

// IsPlatformAdmin reports whether the principal has the role PlatformAdmin.
func (p Principal) IsPlatformAdmin() bool { return slices.Contains(p.Platform, PlatformAdmin) }

// Name is what a grant of content calls the Principal: the e-mail address in
// lower case, or the subject of the token.
func (p Principal) Name() string {
	if p.Email != "" {
		return strings.ToLower(p.Email)
	}
	if p.Method == MethodToken {
		return p.Subject
	}
	return ""
}

// CanSee reports whether the Principal may know that the tenant exists.
func (p Principal) CanSee(tenant bulkhead.TenantID) bool {
	return len(p.Platform) > 0 || p.Tenants[tenant] != ""
}

// is reports whether an e-mail address is the Principal's.
func (p Principal) is(email string) bool {
	return email != "" && strings.EqualFold(email, p.Email)
}
