package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// HeaderReason carries the caller's reason for a request, which is recorded in the audit log.
const HeaderReason = "X-Bulkhead-Reason"

// SignIn tells clients how users sign in to this installation. It contains no secrets.
type SignIn struct {
	Providers []SignInProvider `json:"providers" doc:"Identity providers whose tokens are accepted, the preferred one first. If empty, only the admin token is accepted."`
}

// SignInProvider contains the settings that the CLI needs to use an identity provider. The
// endpoints are in the issuer's discovery document.
type SignInProvider struct {
	Name       string   `json:"name" doc:"Display name."`
	Issuer     string   `json:"issuer" doc:"Issuer URL."`
	ClientID   string   `json:"client_id" doc:"OAuth client ID of the CLI, which is a public client."`
	Scopes     []string `json:"scopes"`
	Audience   string   `json:"audience,omitempty" doc:"Audience to request, if the issuer requires one."`
	DeviceFlow bool     `json:"device_flow" doc:"Whether the issuer supports the device authorization grant (RFC 8628)."`
	UseIDToken bool     `json:"use_id_token,omitempty" doc:"Whether to send the ID token instead of the access token."`
}

// Whoami describes the caller's identity, roles and permitted operations.
type Whoami struct {
	Subject      string       `json:"subject"`
	Email        string       `json:"email,omitempty"`
	Issuer       string       `json:"issuer,omitempty"`
	Method       string       `json:"method" doc:"Authentication method: token or oidc."`
	Platform     []string     `json:"platform,omitempty" doc:"Platform-wide roles."`
	Tenants      []TenantRole `json:"tenants,omitempty" doc:"Roles in tenants, sorted by tenant."`
	ReadsContent bool         `json:"content,omitempty" doc:"Whether the caller may read tenants' request logs without a grant."`
	Actions      []string     `json:"actions" doc:"Operations that at least one of the roles permits."`
	Note         string       `json:"note,omitempty" doc:"Explains why roles may be missing."`
}

// TenantRole is a user's role in a tenant.
type TenantRole struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Role   string            `json:"role"`
}

// CreateGrant requests a grant that lets a user read a tenant's request log for a limited time.
type CreateGrant struct {
	To        string   `json:"to" minLength:"1" maxLength:"254" doc:"Email address of the grantee, or the word token for the holder of the admin token."`
	Scope     string   `json:"scope,omitempty" enum:"logs" default:"logs"`
	Envs      []string `json:"envs,omitempty" maxItems:"16" doc:"Names of the environments whose requests may be read. Default: all environments."`
	Reason    string   `json:"reason" minLength:"1" maxLength:"512" doc:"Purpose of the grant."`
	ExpiresIn int64    `json:"expires_in" minimum:"1" maximum:"2592000" doc:"Lifetime in seconds, at most 30 days."`
}

// Grant is a tenant owner's permission for a user to read the tenant's request log.
type Grant struct {
	ID        string            `json:"id"`
	Tenant    bulkhead.TenantID `json:"tenant"`
	To        string            `json:"to"`
	Scope     string            `json:"scope"`
	Envs      []string          `json:"envs,omitempty"`
	Reason    string            `json:"reason"`
	By        string            `json:"by"`
	CreatedAt time.Time         `json:"created_at"`
	ExpiresAt time.Time         `json:"expires_at"`
	Live      bool              `json:"live"`
}

// Grants is a list of grants, newest first.
type Grants struct {
	Grants []Grant `json:"grants"`
}

// ConsoleLink signs one browser in to the console of the node that created it. It is a secret.
type ConsoleLink struct {
	Link      string    `json:"link" doc:"Path on the admin port. The secret is in the fragment, which browsers do not send to proxies."`
	ExpiresAt time.Time `json:"expires_at"`
}
