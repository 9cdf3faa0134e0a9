package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// grantHandlers serves the operations on grants, with which a tenant's owner gives a user time-limited
// access to the tenant's request log.
type grantHandlers struct{ *handlerBase }

func (h *grantHandlers) register(api *API) {
	const grants = "/tenants/{tenant}/grants"
	registerOperation(api, post("create-grant", grants).withStatusCreated(), h.authzResourceForCreate, h.createGrant)
	registerOperation(api, get("list-grants", grants), h.authzResourceForTenantRead, h.listGrants)
	registerOperation(api, del("revoke-grant", grants+"/{id}"), h.authzResourceForRevoke, h.revokeGrant)
}

// authzResourceForCreate returns the resource to authorize for creating a grant. It also normalizes the grantee and
// checks that it is an email address. Only the identity provider could check that the user exists.
func (h *grantHandlers) authzResourceForCreate(_ context.Context, in *tenantBodyInput[wire.CreateGrant]) (authz.Resource, error) {
	in.Body.To = strings.ToLower(in.Body.To)
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Object = "grant to " + in.Body.To
	resource.After = in.Body

	if err == nil && in.Body.To != authz.TokenSubject && !manifest.ValidOwner(in.Body.To) {
		err = problem.InvalidParam("to", "must be an email address")
	}
	if err == nil {
		err = checkGrantEnvironments(h.stateSnapshot(), bulkhead.TenantID(in.Tenant), in.Body.Envs)
	}
	return resource, err
}

func (h *grantHandlers) createGrant(ctx context.Context, in *tenantBodyInput[wire.CreateGrant]) (*response[wire.Grant], error) {
	now := time.Now()
	grant := command.AccessGrant{
		ID:        "grant_" + hashID(10, "bulkhead/grant-id", in.commandID),
		Tenant:    bulkhead.TenantID(in.Tenant),
		Grantee:   in.Body.To,
		Scope:     authz.GrantScopeLogs,
		Envs:      in.Body.Envs,
		Reason:    in.Body.Reason,
		By:        callerName(ctx),
		ExpiresAt: now.Add(time.Duration(in.Body.ExpiresIn) * time.Second).UnixMilli(),
	}
	if _, err := h.commitCommand(ctx, "create grant", in.commandID, &command.GrantAccess{Grant: grant}); err != nil {
		return nil, err
	}

	stored, ok := h.findGrant(grant.Tenant, grant.ID)
	if !ok {
		return nil, h.toHTTPError("create grant", fmt.Errorf("grant %s is missing from the state after it was committed", grant.ID))
	}
	out := h.toWireGrant(&stored)
	authz.CallerFrom(ctx).SetAuditAfter(out)
	return respond(out), nil
}

func (h *grantHandlers) listGrants(_ context.Context, in *tenantReadInput) (*response[wire.Grants], error) {
	grants := []wire.Grant{}
	for _, grant := range h.stateSnapshot().Grants(bulkhead.TenantID(in.Tenant)) {
		grants = append(grants, h.toWireGrant(&grant))
	}
	slices.SortStableFunc(grants, func(a, b wire.Grant) int { return b.CreatedAt.Compare(a.CreatedAt) })
	return respond(wire.Grants{Grants: grants}), nil
}

type revokeGrantInput struct {
	WriteInput
	Tenant string `path:"tenant" maxLength:"63"`
	ID     string `path:"id" maxLength:"64"`
}

func (h *grantHandlers) authzResourceForRevoke(ctx context.Context, in *revokeGrantInput) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	if err != nil {
		return resource, err
	}
	resource.Object = "grant " + in.ID

	tenant := bulkhead.TenantID(in.Tenant)
	if grant, ok := h.findGrant(tenant, in.ID); ok {
		resource.Before = h.toWireGrant(&grant)
	} else if authz.CallerFrom(ctx).Principal.CanSee(tenant) { // This error would reveal that the tenant exists.
		err = problem.NotFound(bulkhead.CodeGrantNotFound, "Grant %.64q was not found.", in.ID)
	}
	return resource, err
}

func (h *grantHandlers) revokeGrant(ctx context.Context, in *revokeGrantInput) (*noContent, error) {
	tenant := bulkhead.TenantID(in.Tenant)
	_, err := h.commitAndAwaitEnforcement(ctx, "revoke grant", in.commandID, &command.RevokeAccess{ID: in.ID, Tenant: tenant}, tenant)
	return nil, err
}

func (h *grantHandlers) findGrant(tenant bulkhead.TenantID, id string) (command.AccessGrant, bool) {
	for _, grant := range h.stateSnapshot().Grants(tenant) {
		if grant.ID == id {
			return grant, true
		}
	}
	return command.AccessGrant{}, false
}

func (h *grantHandlers) toWireGrant(grant *command.AccessGrant) wire.Grant {
	return wire.Grant{
		ID:        grant.ID,
		Tenant:    grant.Tenant,
		To:        grant.Grantee,
		Scope:     grant.Scope,
		Envs:      grant.Envs,
		Reason:    grant.Reason,
		By:        grant.By,
		CreatedAt: timeFromMillis(grant.CreatedAt),
		ExpiresAt: timeFromMillis(grant.ExpiresAt),
		Live:      h.stateSnapshot().IsGrantActive(grant, time.Now()),
	}
}

// checkGrantEnvironments rejects an environment name that the tenant has never used, which is probably a typo.
func checkGrantEnvironments(view *state.View, id bulkhead.TenantID, names []string) error {
	tenant, _ := view.Tenant(id)
	for _, name := range names {
		if _, wasUsed := tenant.EnvironmentClasses[name]; !wasUsed && !manifest.Class(name).Known() {
			return problem.InvalidParam("envs", fmt.Sprintf("lists %.63q, which is not an environment of tenant %q", name, id))
		}
	}
	return nil
}
