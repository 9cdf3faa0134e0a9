package daemon

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/sso"
)

// openSSO sets up the verification of identity providers' tokens, if an issuer is configured.
func (n *Node) openSSO() error {
	if len(n.cfg.Access.Issuers) == 0 {
		return nil
	}
	var err error
	n.sso, err = sso.New(sso.Config{
		Issuers: n.cfg.Access.Issuers,
		Metrics: n.metrics,
		Log:     n.log.Named("sso"),
		Tenants: func() []bulkhead.TenantID { return n.view().Tenants() },
		Owner: func(id bulkhead.TenantID) string {
			t, _ := n.view().Tenant(id)
			return t.Spec.Owner
		},
	})
	return err
}

// adminAuthenticator returns n.sso as an interface, which is nil if n.sso is nil.
func (n *Node) adminAuthenticator() authz.Authenticator {
	if n.sso == nil {
		return nil
	}
	return n.sso
}

// signInOptions returns the identity providers with which users can sign in to the admin API.
func signInOptions(access configs.Access) wire.SignIn {
	var options wire.SignIn
	for _, issuer := range access.Issuers {
		if len(issuer.Audiences.Admin) == 0 {
			continue // this issuer's tokens are only for inference requests, not for the admin API
		}
		provider := wire.SignInProvider{
			Name:       issuer.Issuer,
			Issuer:     issuer.Issuer,
			ClientID:   issuer.ClientID,
			Scopes:     issuer.Scopes,
			DeviceFlow: true,
			UseIDToken: slices.Contains(issuer.Audiences.Admin, issuer.ClientID),
		}
		if !provider.UseIDToken {
			provider.Audience = issuer.Audiences.Admin[0]
		}
		options.Providers = append(options.Providers, provider)
	}
	return options
}
