package daemon

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/sso"
)

// openPeople sets up the check of identity providers' tokens, if the configuration
// names an issuer.
func (n *Node) openPeople() error {
	if len(n.cfg.Access.Issuers) == 0 {
		return nil
	}
	people, err := sso.New(sso.Config{
		Issuers: n.cfg.Access.Issuers, Metrics: n.metrics, Log: n.log.Named("sso"),
		Tenants: func() []bulkhead.TenantID { return n.cluster.State().View().Tenants() },
		Owner: func(id bulkhead.TenantID) string {
			t, _ := n.cluster.State().View().Tenant(id)
			return t.Spec.Owner
		},
	})
	n.people = people
	return err
}

// adminPeople returns the node's admin.Authenticator, or nil if there is no identity provider.
// It avoids an interface that holds a nil *sso.Authenticator.
func (n *Node) adminPeople() admin.Authenticator {
	if n.people == nil {
		return nil
	}
	return n.people
}

// signIn returns what the command line needs to sign people in.
func signIn(a configs.Access) wire.SignIn {
	var out wire.SignIn
	for _, i := range a.Issuers {
		if len(i.Audiences.Admin) == 0 {
			continue // for the data plane only
		}
		p := wire.SignInProvider{
			Name: i.Issuer, Issuer: i.Issuer, ClientID: i.ClientID, Scopes: i.Scopes, DeviceFlow: true,
			UseIDToken: slices.Contains(i.Audiences.Admin, i.ClientID),
		}
		if !p.UseIDToken {
			p.Audience = i.Audiences.Admin[0]
		}
		out.Providers = append(out.Providers, p)
	}
	return out
}
