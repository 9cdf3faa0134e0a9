package sso

import (
	"crypto/sha256"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// identity is the immutable content of a verified token. It does not depend on which tenants exist, so it
// can be cached.
type identity struct {
	issuer        *issuer
	keySetVersion uint64 // value of issuer.keySetVersion when the token was verified
	audience      []string
	expiresAt     time.Time

	userID           bulkhead.KeyID
	subject          string
	email            string // empty unless verified
	groups           []string
	groupsOmitted    bool
	claimedTenants   []bulkhead.TenantID // values of the tenant claim
	matchedRoleRules []configs.RoleRule  // in the order of the configuration
}

func newIdentity(iss *issuer, claims *tokenClaims, keySetVersion uint64) *identity {
	names := iss.cfg.Claims
	id := &identity{
		issuer:         iss,
		keySetVersion:  keySetVersion,
		audience:       claims.audience,
		expiresAt:      claims.expiresAt,
		userID:         control.UserID(sha256.Sum256([]byte(claims.issuer + "\x00" + claims.subject))),
		subject:        claims.subject,
		email:          claims.verifiedEmail(names.Email),
		groups:         claims.listClaim(names.Groups),
		groupsOmitted:  claims.omitsGroups(names.Groups),
		claimedTenants: claimedTenants(claims, names.Tenant),
	}
	for _, rule := range iss.cfg.Roles {
		matches := slices.Contains(id.groups, rule.Group)
		if rule.Group == "" {
			matches = slices.Contains(claims.listClaim(rule.Claim), rule.Value)
		}
		if matches {
			id.matchedRoleRules = append(id.matchedRoleRules, rule)
		}
	}
	return id
}

// claimedTenants returns the tenants that the token names in the claim claimName. A claim without a usable value
// yields an ID that matches no tenant, because only a missing claim may leave the token unrestricted.
func claimedTenants(claims *tokenClaims, claimName string) []bulkhead.TenantID {
	var tenants []bulkhead.TenantID
	for _, name := range claims.listClaim(claimName) {
		tenants = append(tenants, bulkhead.TenantID(name))
	}
	if len(tenants) == 0 && claims.lookup(claimName) != nil {
		return []bulkhead.TenantID{""}
	}
	return tenants
}

// isValid reports whether the token has not expired and its issuer has withdrawn no key since it was verified.
func (id *identity) isValid(now time.Time) bool {
	return now.Before(id.expiresAt) && id.keySetVersion == id.issuer.keySetVersion.Load()
}

// userNameForUsageRecords returns a nonempty, printable name that identifies the user in receipts.
func (id *identity) userNameForUsageRecords() string {
	if id.email != "" {
		return id.email
	}
	if isVisibleASCII(id.subject) {
		return id.subject
	}
	return string(id.userID)
}

// tenantsSelectedByRule returns the tenants to which a configured access rule with the given Tenant and TenantClaim
// fields applies.
func (id *identity) tenantsSelectedByRule(tenant string, fromClaim bool) []bulkhead.TenantID {
	if fromClaim {
		return id.claimedTenants
	}
	if tenant == "" {
		return nil
	}
	return []bulkhead.TenantID{bulkhead.TenantID(tenant)}
}

// principal returns the access.Principal for id, with the user's roles on the platform and in the tenants that
// currently exist.
func (a *Authenticator) principal(id *identity) access.Principal {
	principal := access.Principal{
		Subject:       id.subject,
		Email:         id.email,
		Issuer:        id.issuer.cfg.Issuer,
		Method:        access.MethodOIDC,
		Tenants:       map[bulkhead.TenantID]access.Role{},
		GroupsOmitted: id.groupsOmitted,
	}
	for _, rule := range id.matchedRoleRules {
		role := access.Role(rule.Role)
		isPlatformRule := rule.Tenant == "" && !rule.TenantClaim
		if isPlatformRule && role.IsPlatformRole() && !slices.Contains(principal.Platform, role) {
			principal.Platform = append(principal.Platform, role)
		}
	}
	for _, tenant := range a.cfg.Tenants() {
		if role := a.tenantRole(id, tenant); role != "" {
			principal.Tenants[tenant] = role
		}
	}
	return principal
}

// tenantRole returns the user's role in a tenant, or "". The owner that the Tenant object names always has
// the role Owner. For other users, the first matching rule wins, so the operator controls the precedence.
func (a *Authenticator) tenantRole(id *identity, tenant bulkhead.TenantID) access.Role {
	owner := a.cfg.Owner(tenant)
	if owner == "" {
		return "" // The tenant does not exist.
	}
	if strings.EqualFold(owner, id.email) {
		return access.Owner
	}
	for _, rule := range id.matchedRoleRules {
		role := access.Role(rule.Role)
		if role.IsTenantRole() && slices.Contains(id.tenantsSelectedByRule(rule.Tenant, rule.TenantClaim), tenant) {
			return role
		}
	}
	return ""
}

// findScopeRuleAndTenant returns the first scope rule that applies to the user, and the tenant that it selects. The
// rule determines the project, environment and account to which the user's requests are charged. It is nil if no
// rule applies.
func (a *Authenticator) findScopeRuleAndTenant(id *identity) (*configs.ScopeRule, bulkhead.TenantID) {
	for i := range id.issuer.cfg.RequestScopes {
		scope := &id.issuer.cfg.RequestScopes[i]
		if scope.Group != "" && !slices.Contains(id.groups, scope.Group) {
			continue
		}
		for _, tenant := range id.tenantsSelectedByRule(scope.Tenant, scope.TenantClaim) {
			if a.canSendRequests(id, tenant) {
				return scope, tenant
			}
		}
	}
	return nil, ""
}

// canSendRequests reports whether the user may use a tenant's data plane. A token with a tenant claim is
// restricted to those tenants, whatever the user's groups.
func (a *Authenticator) canSendRequests(id *identity, tenant bulkhead.TenantID) bool {
	if len(id.claimedTenants) > 0 && !slices.Contains(id.claimedTenants, tenant) {
		return false
	}
	role := a.tenantRole(id, tenant)
	return role == access.Owner || role == access.PowerUser || role == access.User
}
