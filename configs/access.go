package configs

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Access configures single sign-on through OpenID Connect and the permissions of the node's admin
// token. It should be the same on every node of a cluster.
type Access struct {
	Issuers []Issuer   `yaml:"issuers"` // trusted identity providers
	Token   TokenScope `yaml:"token"`   // scope of the admin token: all or platform; default: all without issuers, otherwise platform
}

// TokenScope is the set of permissions that the node's admin token has.
type TokenScope string

// The token scopes.
const (
	TokenAll      TokenScope = "all"      // everything, including reading tenants' request logs
	TokenPlatform TokenScope = "platform" // platform administration; reading a request log needs a grant from the tenant's owner
)

// TokenReadsContent reports whether the admin token may read tenants' request logs without a grant.
func (a Access) TokenReadsContent() bool {
	if a.Token == "" {
		return len(a.Issuers) == 0
	}
	return a.Token == TokenAll
}

// Issuer is a trusted OpenID Connect provider, with the rules that map its users to roles.
type Issuer struct {
	Issuer     string     `yaml:"issuer"`     // issuer URL, exactly as in the iss claim; must be https except on loopback
	ClientID   string     `yaml:"client_id"`  // ID of the public client that the CLI uses; required with audiences.admin
	Audiences  Audiences  `yaml:"audiences"`  // accepted values of the aud claim
	Algorithms []string   `yaml:"algorithms"` // accepted signature algorithms; default: RS256 and ES256
	CAFile     string     `yaml:"ca_file"`    // PEM file with the root certificates for the issuer; default: the system's roots
	Claims     Claims     `yaml:"claims"`
	Scopes     []string   `yaml:"scopes"` // OAuth scopes that the CLI requests; default: openid and email
	Roles      []RoleRule `yaml:"roles"`  // rules that assign roles; for each tenant, the first matching rule applies
	// rules that attribute users' inference requests; the first matching rule applies
	RequestScopes []ScopeRule `yaml:"request_scopes"`
}

// Audiences lists the accepted token audiences for each API.
type Audiences struct {
	Admin []string `yaml:"admin"` // audiences for the admin API
	Data  []string `yaml:"data"`  // audiences for the inference API
}

// Claims sets the names of the token claims that Bulkhead reads.
type Claims struct {
	Email  string `yaml:"email"`  // claim with the user's email address; default: email
	Groups string `yaml:"groups"` // claim with the user's groups; default: groups
	Tenant string `yaml:"tenant"` // claim with the user's tenant; default: tenant
}

// The roles that a RoleRule can assign.
const (
	RolePlatformAdmin = "platform-admin"
	RoleTenantOwner   = "tenant-owner"
	RolePowerUser     = "power-user"
	RoleUser          = "user"
	RoleAuditor       = "auditor"
)

// RoleRule assigns a role to the users who are in a group or whose token has a given claim value.
type RoleRule struct {
	Group       string `yaml:"group"`        // group to match; an alternative to claim and value
	Claim       string `yaml:"claim"`        // name of the claim to match; requires value
	Value       string `yaml:"value"`        // value that the claim, or one of its elements, must have
	Role        string `yaml:"role"`         // platform-admin, tenant-owner, power-user, user or auditor
	Tenant      string `yaml:"tenant"`       // tenant in which the role applies; an auditor without a tenant audits the platform
	TenantClaim bool   `yaml:"tenant_claim"` // instead of tenant: apply the role in the tenant that the token's tenant claim names
}

// ScopeRule selects the project, environment and service account to which the inference requests
// of a signed-in user are attributed.
type ScopeRule struct {
	Tenant         string `yaml:"tenant"`          // matches users whose role in this tenant allows requests
	TenantClaim    bool   `yaml:"tenant_claim"`    // instead of tenant: matches the tenant that the token's tenant claim names
	Group          string `yaml:"group"`           // limits the rule to this group; default: all users
	Project        string `yaml:"project"`         // project to which the requests are attributed
	Env            string `yaml:"env"`             // name of an environment of the project; in the class prod, it must allow personal_keys
	ServiceAccount string `yaml:"service_account"` // existing service account of the project
}

// signatureAlgorithms lists the signature algorithms that can be configured. All are asymmetric. With an
// HMAC algorithm, anyone could forge tokens by using the issuer's published key as the secret.
var signatureAlgorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}

// withDefaults returns a copy of a with defaults for the omitted fields. It does not modify a's slices.
func (a Access) withDefaults() Access {
	if a.Token == "" {
		a.Token = TokenAll
		if len(a.Issuers) > 0 {
			a.Token = TokenPlatform
		}
	}
	a.Issuers = slices.Clone(a.Issuers)
	for n := range a.Issuers {
		i := &a.Issuers[n]
		if len(i.Algorithms) == 0 {
			i.Algorithms = []string{"RS256", "ES256"}
		}
		if len(i.Scopes) == 0 {
			i.Scopes = []string{"openid", "email"}
		}
		i.Claims.Email = cmp.Or(i.Claims.Email, "email")
		i.Claims.Groups = cmp.Or(i.Claims.Groups, "groups")
		i.Claims.Tenant = cmp.Or(i.Claims.Tenant, "tenant")
	}
	return a
}

func (v *validator) checkAccess(a Access) {
	if !slices.Contains([]TokenScope{"", TokenAll, TokenPlatform}, a.Token) {
		v.add("access.token", fmt.Sprintf("%.40q is not a token scope; use all or platform", a.Token))
	}
	if len(a.Issuers) > 16 {
		v.add("access.issuers", "must have at most 16 entries")
	}
	for n := range a.Issuers {
		path, i := fmt.Sprintf("access.issuers[%d]", n), &a.Issuers[n]
		v.checkIssuer(path, i)
		if slices.ContainsFunc(a.Issuers[:n], func(o Issuer) bool { return o.Issuer == i.Issuer }) {
			v.add(path+".issuer", "duplicates an earlier issuer")
		}
	}
}

func (v *validator) checkIssuer(path string, i *Issuer) {
	v.checkIssuerURL(path, i)
	if i.ClientID == "" && len(i.Audiences.Admin) > 0 {
		v.add(path+".client_id", "is missing: the CLI needs it to sign users in")
	}
	v.checkStringList(path+".audiences.admin", i.Audiences.Admin)
	v.checkStringList(path+".audiences.data", i.Audiences.Data)
	if len(i.Audiences.Admin)+len(i.Audiences.Data) == 0 {
		v.add(path+".audiences", "must have an audience under admin or data; otherwise tokens for any other application would be accepted")
	}
	for n, alg := range i.Algorithms {
		if !slices.Contains(signatureAlgorithms, alg) {
			v.add(fmt.Sprintf("%s.algorithms[%d]", path, n),
				fmt.Sprintf("%.40q cannot be trusted; use one of %s", alg, strings.Join(signatureAlgorithms, ", ")))
		}
	}
	v.checkStringList(path+".scopes", i.Scopes)
	if len(i.Scopes) > 0 && !slices.Contains(i.Scopes, "openid") {
		v.add(path+".scopes", "must include openid")
	}
	if len(i.Roles) == 0 {
		v.add(path+".roles", "must have a rule: users without a role have no access")
	}
	for n := range i.Roles {
		v.checkRoleRule(fmt.Sprintf("%s.roles[%d]", path, n), &i.Roles[n])
	}
	v.checkRequestAttributionRules(path, i)
}

func (v *validator) checkIssuerURL(path string, i *Issuer) {
	field := path + ".issuer"
	if i.Issuer == "" {
		v.add(field, "is missing")
		return
	}
	u, err := url.Parse(i.Issuer)
	switch {
	case err != nil || u.Host == "" || u.User != nil || strings.ContainsAny(i.Issuer, "?# \t"):
		v.add(field, fmt.Sprintf("%.120q is not an issuer URL such as https://login.bank.example/realms/staff", i.Issuer))
	case u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u.Hostname())):
		v.add(field, "must use https, or an attacker on the network could substitute the signing keys (http is for loopback only)")
	case u.Scheme == "http" && i.CAFile != "":
		v.add(path+".ca_file", "has no effect without https")
	}
}

// checkStringList rejects entries that are empty or have surrounding spaces, because they could match
// unintended values.
func (v *validator) checkStringList(field string, list []string) {
	for n, s := range list {
		if s == "" || s != strings.TrimSpace(s) {
			v.add(fmt.Sprintf("%s[%d]", field, n), "is empty or begins or ends with a space")
		}
	}
}

func (v *validator) checkRoleRule(path string, r *RoleRule) {
	switch {
	case r.Group == "" && r.Claim == "" && r.Value == "":
		v.add(path, "must have a group, or a claim and a value; a rule that matches all users is not allowed")
	case r.Group != "" && (r.Claim != "" || r.Value != ""):
		v.add(path, "must have either a group, or a claim and a value")
	case r.Group == "" && (r.Claim == "" || r.Value == ""):
		v.add(path, "must have both a claim and a value")
	}
	switch r.Role {
	case RolePlatformAdmin:
		if r.Tenant != "" || r.TenantClaim {
			v.add(path+".role", "platform-admin is not a tenant role: remove tenant and tenant_claim")
		}
		return
	case RoleTenantOwner, RolePowerUser, RoleUser:
		if r.Tenant == "" && !r.TenantClaim {
			v.add(path+".tenant", "is missing: "+r.Role+" is a tenant role (or set tenant_claim)")
		}
	case RoleAuditor:
	case "":
		v.add(path+".role", "is missing")
	default:
		v.add(path+".role", fmt.Sprintf("%.40q is not a role; use platform-admin, tenant-owner, power-user, user or auditor", r.Role))
	}
	v.checkTenantSelector(path, r.Tenant, r.TenantClaim)
}

// checkTenantSelector validates the mutually exclusive fields tenant and tenant_claim of a rule.
func (v *validator) checkTenantSelector(path, tenant string, claim bool) {
	switch {
	case tenant != "" && claim:
		v.add(path+".tenant", "cannot be combined with tenant_claim")
	case tenant != "":
		v.checkName(path+".tenant", tenant)
	}
}

func (v *validator) checkRequestAttributionRules(path string, i *Issuer) {
	switch data := len(i.Audiences.Data) > 0; {
	case data && len(i.RequestScopes) == 0:
		v.add(path+".request_scopes", "must have a rule that attributes users' requests (or remove audiences.data)")
	case !data && len(i.RequestScopes) > 0:
		v.add(path+".request_scopes", "has no effect without audiences.data")
	}
	for n := range i.RequestScopes {
		p, path := &i.RequestScopes[n], fmt.Sprintf("%s.request_scopes[%d]", path, n)
		if p.Tenant == "" && !p.TenantClaim {
			v.add(path+".tenant", "is missing (or set tenant_claim)")
		}
		v.checkTenantSelector(path, p.Tenant, p.TenantClaim)
		v.checkName(path+".project", p.Project)
		v.checkName(path+".service_account", p.ServiceAccount)
		if err := manifest.CheckEnvironmentName(p.Env); err != nil {
			v.add(path+".env", err.Error())
		}
	}
}
