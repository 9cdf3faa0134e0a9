package admin

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
)

func (a *API) accessRoutes() {
	guarded(a, operation("whoami", http.MethodGet, "/whoami", "Who the caller is, and what that admits to"), ofPlatform[struct{}](""), a.whoami)
	guarded(a, operation("sign-in", http.MethodGet, "/sign-in", "How people sign in; open to everybody"), ofPlatform[struct{}](""), a.signIn)
	guarded(a, operation("console-link", http.MethodPost, "/console/links", "Create a link that signs one browser in to this node's console, as the caller"),
		ofPlatform[WriteInput]("console"), a.consoleLink)
}

func (a *API) consoleLink(ctx context.Context, _ *WriteInput) (*reply[wire.ConsoleLink], error) {
	if a.cfg.ConsoleLink == nil {
		return nil, huma.Error501NotImplemented("this node has no console")
	}
	by := callerOf(ctx)
	return answer(a.cfg.ConsoleLink(by.principal.Issuer+" "+by.principal.Subject, by.token)), nil
}

func (a *API) whoami(ctx context.Context, _ *struct{}) (*reply[wire.Whoami], error) {
	p := principalOf(ctx)
	w := wire.Whoami{Subject: p.Subject, Email: p.Email, Issuer: p.Issuer, Method: p.Method, ReadsContent: p.ReadsContent, Actions: []string{}}
	for _, r := range p.Platform {
		w.Platform = append(w.Platform, string(r))
	}
	for t, r := range p.Tenants {
		w.Tenants = append(w.Tenants, wire.TenantRole{Tenant: t, Role: string(r)})
	}
	slices.SortFunc(w.Tenants, func(x, y wire.TenantRole) int { return strings.Compare(string(x.Tenant), string(y.Tenant)) })
	for _, r := range access.Table() {
		if tenants, all := r.VisibleTenants(p); all || len(tenants) > 0 || r.Public || r.AnyAuthenticated {
			w.Actions = append(w.Actions, r.Action)
		}
	}
	if p.GroupsOmitted {
		w.Note = access.GroupsOmittedHint
	}
	return answer(w), nil
}

func (a *API) signIn(context.Context, *struct{}) (*reply[wire.SignIn], error) {
	out := answer(a.cfg.SignIn)
	if out.Body.Providers == nil {
		out.Body.Providers = []wire.SignInProvider{}
	}
	return out, nil
}
