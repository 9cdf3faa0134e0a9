package admin

import (
	"cmp"
	"context"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/danielgtaylor/huma/v2"
)

// tenantHandlers serves the operations that list tenants and control their workers.
type tenantHandlers struct {
	*handlerBase
	membership   Membership
	workerStatus func(ctx context.Context, tenant bulkhead.TenantID) (wire.Worker, error)
}

func (h *tenantHandlers) register(api *API) {
	registerOperation(api, get("list-tenants", "/tenants"), authzResourceFuncForPlatform[wire.TenantsQuery]("tenants"), h.listTenants)
	registerOperation(api, post("suspend-tenant", "/tenants/{tenant}/suspend"), h.authzResourceFuncForSuspension(true), h.suspendTenant)
	registerOperation(api, post("resume-tenant", "/tenants/{tenant}/resume"), h.authzResourceFuncForSuspension(false), h.resumeTenant)
	registerOperation(api, post("renew-log", "/tenants/{tenant}/renew"), h.authzResourceForResetLog, h.resetRequestLog)
	registerOperation(api, get("show-worker", "/tenants/{tenant}/worker"), h.authzResourceForTenantRead, h.showWorker)
}

func (h *tenantHandlers) listTenants(ctx context.Context, query *wire.TenantsQuery) (*response[wire.Tenants], error) {
	status, err := h.clusterStatus(ctx, h.membership)
	if err != nil {
		return nil, err
	}
	failures := map[bulkhead.TenantID]string{}
	for _, unassigned := range status.Unassigned {
		failures[unassigned.Tenant] = unassigned.Reason
	}

	view := h.stateSnapshot()
	out := wire.Tenants{Tenants: []wire.TenantRow{}}
	for _, id := range view.Tenants() {
		if string(id) <= query.After || !strings.Contains(string(id), query.Search) {
			continue
		}
		if query.Limit > 0 && len(out.Tenants) == query.Limit {
			out.Next = out.Tenants[query.Limit-1].Tenant
			break
		}
		out.Tenants = append(out.Tenants, toTenantRow(view, id, failures[id]))
	}
	return respond(out), nil
}

// toTenantRow summarizes a tenant. failure is the reason why no node serves it, if there is one.
func toTenantRow(view *state.View, id bulkhead.TenantID, failure string) wire.TenantRow {
	tenant, _ := view.Tenant(id)
	holdReason, isHeld := view.LegalHold(id)

	var states []string
	if tenant.Suspended {
		states = append(states, "suspended")
	}
	if tenant.Erasing {
		states = append(states, "erasing")
	}
	if isHeld {
		states = append(states, "held")
	}
	if failure != "" {
		states = append(states, "failing")
	}

	return wire.TenantRow{
		Tenant: id,
		Node:   tenant.Assigned,
		State:  cmp.Or(strings.Join(states, ", "), "ok"),
		Reason: cmp.Or(failure, holdReason),
		Owner:  tenant.Spec.Owner,
		Tier:   tenant.Spec.Tier,
	}
}

// authzResourceFuncForSuspension returns a function that determines the resource to authorize and audit for suspending or
// resuming a tenant.
func (h *tenantHandlers) authzResourceFuncForSuspension(suspended bool) authz.DescribeFunc[tenantWriteInput] {
	return func(_ context.Context, in *tenantWriteInput) (authz.Resource, error) {
		resource, err := h.authzResourceForTenant(in.Tenant)
		if tenant, ok := h.stateSnapshot().Tenant(bulkhead.TenantID(in.Tenant)); ok {
			resource.Before = map[string]bool{"suspended": tenant.Suspended}
		}
		resource.After = map[string]bool{"suspended": suspended}
		return resource, err
	}
}

func (h *tenantHandlers) suspendTenant(ctx context.Context, in *tenantWriteInput) (*response[wire.TenantState], error) {
	id := bulkhead.TenantID(in.Tenant)
	err := h.setSuspended(ctx, "suspend tenant", in.commandID, id, true)
	return respond(wire.TenantState{Tenant: id, Suspended: true}), err
}

func (h *tenantHandlers) resumeTenant(ctx context.Context, in *tenantWriteInput) (*response[wire.TenantState], error) {
	id := bulkhead.TenantID(in.Tenant)
	err := h.setSuspended(ctx, "resume tenant", in.commandID, id, false)
	return respond(wire.TenantState{Tenant: id, Suspended: false}), err
}

func (h *tenantHandlers) setSuspended(ctx context.Context, action, commandID string, id bulkhead.TenantID, suspended bool) error {
	_, err := h.commitAndAwaitEnforcement(ctx, action, commandID, &command.SetSuspended{Tenant: id, Suspended: suspended}, id)
	return err
}

func (h *tenantHandlers) authzResourceForResetLog(_ context.Context, in *tenantWriteInput) (authz.Resource, error) {
	return h.authzResourceForTenant(in.Tenant)
}

// resetRequestLog replaces a tenant's journal with an empty one, which also empties its request log. It suspends the
// tenant meanwhile, so that no worker has the old journal open, and restores the previous suspension state even if
// the reset fails.
func (h *tenantHandlers) resetRequestLog(ctx context.Context, in *tenantWriteInput) (*response[wire.TenantState], error) {
	const action = "renew log"
	id := bulkhead.TenantID(in.Tenant)
	before, _ := h.stateSnapshot().Tenant(id)

	// The commands that suspend and resume the tenant get random command IDs, because a repeated request must
	// execute them again.
	err := h.setSuspended(ctx, action, randomCommandID(), id, true)
	if err == nil {
		_, err = h.commitAndAwaitEnforcement(ctx, action, in.commandID, &command.ResetLog{Tenant: id}, id)
	}
	restoreErr := h.setSuspended(context.WithoutCancel(ctx), action, randomCommandID(), id, before.Suspended)
	if err := cmp.Or(err, restoreErr); err != nil {
		return nil, err
	}

	authz.CallerFrom(ctx).SetAuditAfter(map[string]uint64{"given_up_after_record": before.AppliedSeq})
	return respond(wire.TenantState{Tenant: id, Suspended: before.Suspended}), nil
}

func (h *tenantHandlers) showWorker(ctx context.Context, in *tenantReadInput) (*response[wire.Worker], error) {
	if h.workerStatus == nil {
		return nil, huma.Error501NotImplemented("this node runs no workers")
	}
	status, err := h.workerStatus(ctx, bulkhead.TenantID(in.Tenant))
	if err != nil {
		return nil, h.toHTTPError("get worker status", err)
	}
	return respond(status), nil
}
