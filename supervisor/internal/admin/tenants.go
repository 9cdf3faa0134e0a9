package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

type tenantInput struct {
	WriteInput
	Tenant string `path:"tenant" maxLength:"63"`
}

type tenantPageInput struct {
	Search string `query:"search" maxLength:"63" doc:"only names that contain this"`
	After  string `query:"after" maxLength:"63" doc:"only names after this one: the next page"`
	Limit  int    `query:"limit" minimum:"1" doc:"at most so many; default: all"`
}

type statusInput struct {
	Digest bool `query:"digest" doc:"also sum up the applied state; it takes a while"`
}

func (a *API) tenantRoutes() {
	guarded(a, operation("list-tenants", http.MethodGet, "/tenants", "All tenants, with their nodes and whether they are served"), ofPlatform[tenantPageInput]("tenants"), a.listTenants)
	guarded(a, operation("suspend-tenant", http.MethodPost, "/tenants/{tenant}/suspend", "Refuse every request of a tenant and stop its worker"),
		func(_ context.Context, in *tenantInput) (subject, error) { return a.ofSuspension(in.Tenant, true) },
		func(ctx context.Context, in *tenantInput) (*reply[wire.TenantState], error) {
			return a.setSuspended(ctx, in, true)
		})
	guarded(a, operation("resume-tenant", http.MethodPost, "/tenants/{tenant}/resume", "Serve a suspended tenant again"),
		func(_ context.Context, in *tenantInput) (subject, error) { return a.ofSuspension(in.Tenant, false) },
		func(ctx context.Context, in *tenantInput) (*reply[wire.TenantState], error) {
			return a.setSuspended(ctx, in, false)
		})
	guarded(a, operation("renew-log", http.MethodPost, "/tenants/{tenant}/renew", "Give a tenant's log up, since it is lost, damaged or cannot be opened, and begin a new one"),
		func(_ context.Context, in *tenantInput) (subject, error) { return a.ofTenant(in.Tenant) }, a.renewLog)
	guarded(a, operation("status", http.MethodGet, "/status", "What this node says about itself"), ofPlatform[statusInput](""), a.status)
	guarded(a, operation("sealing-key", http.MethodGet, "/sealing-key", "The public key that credentials are sealed to"), ofPlatform[struct{}]("sealing key"), a.sealingKey)
}

func (a *API) listTenants(ctx context.Context, in *tenantPageInput) (*reply[wire.Tenants], error) {
	st, err := a.clusterStatus(ctx, nil)
	if err != nil {
		return nil, err
	}
	failing := map[bulkhead.TenantID]string{}
	for _, u := range st.Body.Unassigned {
		failing[u.Tenant] = u.Reason
	}
	view, out := a.cfg.Cluster.State().View(), wire.Tenants{Tenants: []wire.TenantRow{}}
	for _, id := range view.Tenants() {
		if string(id) <= in.After || !strings.Contains(string(id), in.Search) {
			continue
		}
		if in.Limit > 0 && len(out.Tenants) == in.Limit {
			out.Next = out.Tenants[in.Limit-1].Tenant
			break
		}
		t, _ := view.Tenant(id)
		row := wire.TenantRow{Tenant: id, Node: t.Assigned, Owner: t.Spec.Owner, Tier: string(t.Spec.Tier), Reason: failing[id]}
		hold, held := view.LegalHold(id)
		var states []string
		for _, s := range []struct {
			name string
			is   bool
		}{{"suspended", t.Suspended}, {"erasing", t.Erasing}, {"held", held}, {"failing", row.Reason != ""}} {
			if s.is {
				states = append(states, s.name)
			}
		}
		row.State, row.Reason = cmp.Or(strings.Join(states, ", "), "ok"), cmp.Or(row.Reason, hold)
		out.Tenants = append(out.Tenants, row)
	}
	return answer(out), nil
}

func (a *API) ofSuspension(tenant string, suspended bool) (subject, error) {
	m, err := a.ofTenant(tenant)
	if t, ok := a.cfg.Cluster.State().View().Tenant(bulkhead.TenantID(tenant)); ok {
		m.before = map[string]bool{"suspended": t.Suspended}
	}
	m.after = map[string]bool{"suspended": suspended}
	return m, err
}

func (a *API) setSuspended(ctx context.Context, in *tenantInput, suspended bool) (*reply[wire.TenantState], error) {
	id, what := bulkhead.TenantID(in.Tenant), "resume tenant"
	if suspended {
		what = "suspend tenant"
	}
	if _, err := a.propose(ctx, what, in.op(), &command.SetSuspended{Tenant: id, Suspended: suspended}, id); err != nil {
		return nil, err
	}
	return answer(wire.TenantState{Tenant: id, Suspended: suspended}), nil
}

// renewLog suspends the tenant while its log is replaced: no worker may have the old one. The tenant is served
// again also if that fails.
func (a *API) renewLog(ctx context.Context, in *tenantInput) (*reply[wire.TenantState], error) {
	id := bulkhead.TenantID(in.Tenant)
	t, _ := a.cfg.Cluster.State().View().Tenant(id)
	suspend := func(ctx context.Context, on bool) error { // without the client's op: each try does it anew
		_, err := a.propose(ctx, "renew log", WriteInput{}.op(), &command.SetSuspended{Tenant: id, Suspended: on}, id)
		return err
	}
	err := suspend(ctx, true)
	if err == nil {
		_, err = a.propose(ctx, "renew log", in.op(), &command.ResetLog{Tenant: id}, id)
	}
	if err = cmp.Or(err, suspend(context.WithoutCancel(ctx), t.Suspended)); err != nil {
		return nil, err
	}
	noteAfter(ctx, map[string]uint64{"given_up_after_record": t.AppliedSeq})
	return answer(wire.TenantState{Tenant: id, Suspended: t.Suspended}), nil
}

func (a *API) status(_ context.Context, in *statusInput) (*reply[wire.Status], error) {
	st := a.cfg.Cluster.State().View()
	out := &reply[wire.Status]{wire.Status{
		Version: a.cfg.Version, Node: a.cfg.Node, Healthy: true, Index: st.Index(), Tenants: len(st.Tenants()),
	}}
	if err := a.cfg.Cluster.Healthy(); err != nil {
		out.Body.Healthy, out.Body.Reason = false, err.Error()
	}
	if in.Digest {
		sum, err := st.Sum()
		if err != nil {
			return nil, a.fail("sum up the state", err)
		}
		out.Body.Digest = hex.EncodeToString(sum[:])
	}
	return out, nil
}

func (a *API) sealingKey(context.Context, *struct{}) (*reply[wire.SealingKey], error) {
	return answer(wire.SealingKey{PublicKey: a.cfg.Vault.PublicKey()}), nil
}
