package admin

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/danielgtaylor/huma/v2"
)

// Usage reports totals of requests, tokens and cost from the ledger.
type Usage interface {
	Report(q ledger.Query) ([]ledger.Row, error)
	Explain(q ledger.Query) ([]ledger.CostDriver, error)
}

// usageHandlers serves the reports on usage and limits.
type usageHandlers struct {
	*handlerBase
	usage   Usage
	workers Workers
}

func (h *usageHandlers) register(api *API) {
	registerOperation(api, get("usage-report", "/usage"), authzResourceForUsageReport, h.reportUsage)
	registerOperation(api, get("usage-explain", "/usage/explain"), authzResourceForCostExplanation, h.explainCostChange)
	registerOperation(api, get("limits", "/limits"), h.authzResourceForLimits, h.listLimits)
	registerOperation(api, get("overview", "/overview"), h.authzResourceFuncForList("usage"), h.getOverview)

	// Activity is streamed because polling would add an audit event for every poll and tenant.
	activity := get("watch-activity", "/activity")
	registerOperation(api, activity.withJSONLines("One frame per line.", schemaOf[wire.Activity](api)),
		h.authzResourceForActivity, h.watchActivity)
}

// ledgerQuery returns the query for filter, restricted to the tenants that the caller may see.
func ledgerQuery(ctx context.Context, filter wire.UsageFilter) ledger.Query {
	query := ledger.Query{From: filter.From, To: filter.To, Now: time.Now(), Tenant: bulkhead.TenantID(filter.Tenant)}
	if tenants, all := authz.CallerFrom(ctx).VisibleTenants(); !all {
		query.AllowedTenants = append([]bulkhead.TenantID{}, tenants...) // A nil slice would allow all tenants.
	}
	return query
}

// usageRow adds an OpenAPI schema to ledger.Row, whose JSON columns depend on the query.
type usageRow struct{ ledger.Row }

// MarshalJSON implements json.Marshaler.
func (r usageRow) MarshalJSON() ([]byte, error) { return json.Marshal(r.Row) }

// Schema implements huma.SchemaProvider. It lists every column that a row can have, and infers the types
// from the cells of an empty row.
func (usageRow) Schema(huma.Registry) *huma.Schema {
	schema := &huma.Schema{
		Type:        huma.TypeObject,
		Description: "The requested dimensions, followed by the totals. Amounts of money are decimal strings.",
		Properties:  map[string]*huma.Schema{},
	}

	dimensions := ledger.Dimensions()
	sample := ledger.Row{By: dimensions, Values: make([]string, len(dimensions)), Previous: new(receipt.Totals)}
	cells := sample.Cells()
	for i, column := range sample.Columns() {
		columnType := huma.TypeInteger
		if cells[i] == "" || strings.Contains(cells[i], ".") {
			columnType = huma.TypeString
		}
		schema.Properties[column] = &huma.Schema{Type: columnType}
	}
	return schema
}

func authzResourceForUsageReport(ctx context.Context, in *wire.UsageQuery) (authz.Resource, error) {
	resource := authzResourceForList(ctx, in.Tenant, "usage")
	resource.After = in
	return resource, nil
}

func (h *usageHandlers) reportUsage(ctx context.Context, in *wire.UsageQuery) (*response[[]usageRow], error) {
	query := ledgerQuery(ctx, in.UsageFilter)
	query.Sort = in.Sort
	query.Compare = in.Compare
	query.UTC = in.UTC
	if in.By != "" {
		query.By = strings.Split(in.By, ",")
	}

	rows, err := h.usage.Report(query)
	if err != nil {
		return nil, h.toHTTPError("usage report", err)
	}
	// An erased tenant still has usage, so a missing tenant is an error only if there are no rows.
	if len(rows) == 0 && in.Tenant != "" {
		if err := h.requireTenant(query.Tenant); err != nil {
			return nil, err
		}
	}

	out := make([]usageRow, len(rows))
	for i := range rows {
		out[i].Row = rows[i]
	}
	return respond(out), nil
}

func authzResourceForCostExplanation(ctx context.Context, in *wire.UsageFilter) (authz.Resource, error) {
	resource := authzResourceForList(ctx, in.Tenant, "usage")
	resource.After = in
	return resource, nil
}

func (h *usageHandlers) explainCostChange(ctx context.Context, in *wire.UsageFilter) (*response[[]ledger.CostDriver], error) {
	parts, err := h.usage.Explain(ledgerQuery(ctx, *in))
	if err != nil {
		return nil, h.toHTTPError("explain usage", err)
	}
	return respond(parts), nil
}

func (h *usageHandlers) authzResourceForLimits(_ context.Context, in *wire.LimitsQuery) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Object = "limits of " + in.Tenant
	return resource, err
}

func (h *usageHandlers) listLimits(ctx context.Context, in *wire.LimitsQuery) (*response[[]control.LimitStatus], error) {
	tenant := bulkhead.TenantID(in.Tenant)
	view := h.stateSnapshot()
	if in.Key != "" {
		key, ok := view.Key(bulkhead.KeyID(in.Key))
		if !ok || key.Tenant != tenant {
			return nil, keyNotFound(in.Key)
		}
		in.Project = key.Project
		in.Env = key.Env
		in.Account = key.Account
	}

	if in.Project != "" {
		for _, ref := range []manifest.Ref{
			{Kind: manifest.KindProject, Tenant: tenant, Name: in.Project},
			{Kind: manifest.KindServiceAccount, Tenant: tenant, Project: in.Project, Name: in.Account},
		} {
			if ref.Name != "" && storedSpec(view, ref) == nil {
				return nil, problem.NotFound(bulkhead.CodeObjectNotFound, "%s was not found.", ref)
			}
		}
	}

	scope := url.Values{"project": {in.Project}, "env": {in.Env}, "account": {in.Account}, "key": {in.Key}}
	limits, err := QueryLimits(ctx, h.workers, tenant, scope)
	if err != nil {
		return nil, h.toHTTPError("query limits", err)
	}
	return respond(limits), nil
}
