package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
)

// sessionHandlers serves the operations with which users sign in and inspect their identity.
type sessionHandlers struct {
	signIn         wire.SignIn
	newConsoleLink func(user, bearerToken string) wire.ConsoleLink
}

func (h *sessionHandlers) register(api *API) {
	registerOperation(api, get("whoami", "/whoami"), authzResourceFuncForPlatform[noInput](""), whoami)
	registerOperation(api, get("sign-in", "/sign-in"), authzResourceFuncForPlatform[noInput](""), h.listIdentityProviders)
	registerOperation(api, post("console-link", "/console/links"), authzResourceFuncForPlatform[WriteInput]("console"), h.createConsoleLink)
}

func whoami(ctx context.Context, _ *noInput) (*response[wire.Whoami], error) {
	principal := authz.CallerFrom(ctx).Principal
	out := wire.Whoami{
		Subject:      principal.Subject,
		Email:        principal.Email,
		Issuer:       principal.Issuer,
		Method:       principal.Method,
		ReadsContent: principal.ReadsContent,
		Actions:      []string{},
	}
	if principal.GroupsOmitted {
		out.Note = access.GroupsOmittedHint
	}

	for _, role := range principal.Platform {
		out.Platform = append(out.Platform, string(role))
	}
	for _, tenant := range slices.Sorted(maps.Keys(principal.Tenants)) {
		out.Tenants = append(out.Tenants, wire.TenantRole{Tenant: tenant, Role: string(principal.Tenants[tenant])})
	}
	for _, rule := range access.Table() {
		tenants, all := rule.VisibleTenants(principal)
		if all || len(tenants) > 0 || rule.Public || rule.AnyAuthenticated {
			out.Actions = append(out.Actions, rule.Action)
		}
	}
	return respond(out), nil
}

func (h *sessionHandlers) listIdentityProviders(context.Context, *noInput) (*response[wire.SignIn], error) {
	out := h.signIn
	if out.Providers == nil {
		out.Providers = []wire.SignInProvider{}
	}
	return respond(out), nil
}

func (h *sessionHandlers) createConsoleLink(ctx context.Context, _ *WriteInput) (*response[wire.ConsoleLink], error) {
	if h.newConsoleLink == nil {
		return nil, huma.Error501NotImplemented("this node has no console")
	}
	caller := authz.CallerFrom(ctx)
	user := caller.Principal.Issuer + " " + caller.Principal.Subject
	return respond(h.newConsoleLink(user, caller.BearerToken)), nil
}
