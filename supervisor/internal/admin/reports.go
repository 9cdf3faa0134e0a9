package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/danielgtaylor/huma/v2"
)

// UsageFilter is what every question about usage may name.
type UsageFilter struct {
	From   string `query:"from" json:"from,omitempty" maxLength:"10" doc:"from the first day of a period on: today, yesterday, week, month, 2026, 2026-11, 2026-W48 or 2026-11-30, in the tenant's time zone"`
	To     string `query:"to" json:"to,omitempty" maxLength:"10" doc:"to the last day of such a period"`
	Tenant string `query:"tenant" json:"tenant,omitempty" maxLength:"63" doc:"default: all tenants that the caller may see"`
}

type usageInput struct {
	UsageFilter
	By      string `query:"by" json:"by,omitempty" maxLength:"256" doc:"names to split by, comma-separated; default: one total"`
	Sort    string `query:"sort" json:"sort,omitempty" maxLength:"64" doc:"column of figures, the largest first; default: the order of the names"`
	UTC     bool   `query:"utc" json:"utc,omitempty" doc:"days are those of UTC, not of the tenant's time zone"`
	Compare bool   `query:"compare" json:"compare,omitempty" doc:"add who answers for each line, and its cost in the time before: the day, week or month before if split by them, else as many days or whole months before"`
}

// usageRow is a ledger.Row with the columns of a bill: the chosen names, then the
// figures.
type usageRow struct{ ledger.Row }

// MarshalJSON implements json.Marshaler.
func (r usageRow) MarshalJSON() ([]byte, error) { return json.Marshal(r.Row) }

// Schema implements huma.SchemaProvider. It lists the row's columns.
func (usageRow) Schema(huma.Registry) *huma.Schema {
	s := &huma.Schema{Type: huma.TypeObject, Description: "the chosen names, then the figures; amounts are decimal strings", Properties: map[string]*huma.Schema{}}
	sample := ledger.Row{By: ledger.Dimensions(), Values: make([]string, len(ledger.Dimensions())), Previous: new(receipt.Totals)}
	for i, name := range sample.Columns() {
		t := huma.TypeInteger
		if cell := sample.Cells()[i]; cell == "" || strings.Contains(cell, ".") {
			t = huma.TypeString
		}
		s.Properties[name] = &huma.Schema{Type: t}
	}
	return s
}

func (a *API) reportRoutes() {
	guarded(a, operation("usage-report", http.MethodGet, "/usage", "Sum the ledger by names"),
		func(ctx context.Context, in *usageInput) (subject, error) {
			m := a.ofRows(ctx, "usage-report", in.Tenant)
			m.object, m.after = "usage", in
			return m, nil
		}, a.usage)
	guarded(a, operation("limits", http.MethodGet, "/limits", "Every limit that applies to a tenant's requests and what is left of it, the nearest first"), a.aboutLimits, a.limits)
	guarded(a, operation("usage-explain", http.MethodGet, "/usage/explain", "Say why the cost differs from the time before, the largest part first"),
		func(ctx context.Context, in *UsageFilter) (subject, error) {
			m := a.ofRows(ctx, "usage-explain", in.Tenant)
			m.object, m.after = "usage", in
			return m, nil
		}, a.explain)
	a.priceRoutes()
	a.activityRoute()
	guarded(a, operation("list-requests", http.MethodGet, "/requests", "Requests of all tenants, newest first, without people, costs and content"),
		aboutRequests, a.listRequests)
	follow := operation("follow-requests", http.MethodGet, "/requests/follow", "The list of requests, the oldest first, and then the newest of every second")
	follow.Responses = a.lines("one request a line", reflect.TypeFor[wire.RequestLine](), "RequestLine")
	guarded(a, follow, aboutRequests, a.followRequests)
	logs := operation("logs", http.MethodGet, "/logs", "A tenant's requests, newest first, one JSON object a line")
	logs.Responses = a.lines("one request a line", reflect.TypeFor[wire.LogLine](), "LogLine")
	guarded(a, logs, a.aboutLogs, a.logs)
}

// ofRows returns the subject of a list: the given tenant or, if that is empty, all
// tenants whose rows the caller may see.
func (a *API) ofRows(ctx context.Context, action, tenant string) subject {
	if tenant != "" {
		return subject{tenants: []bulkhead.TenantID{bulkhead.TenantID(tenant)}}
	}
	tenants, _ := a.rules[action].VisibleTenants(principalOf(ctx))
	return subject{tenants: tenants}
}

// query is about the tenants that the caller may see.
func (a *API) query(ctx context.Context, action string, in *UsageFilter) ledger.Query {
	q := ledger.Query{From: in.From, To: in.To, Now: time.Now(), Tenant: bulkhead.TenantID(in.Tenant)}
	if tenants, all := a.rules[action].VisibleTenants(principalOf(ctx)); !all {
		q.AllowedTenants = append([]bulkhead.TenantID{}, tenants...)
	}
	return q
}

func (a *API) usage(ctx context.Context, in *usageInput) (*reply[[]usageRow], error) {
	q := a.query(ctx, "usage-report", &in.UsageFilter)
	q.Sort, q.Compare, q.UTC = in.Sort, in.Compare, in.UTC
	if in.By != "" {
		q.By = strings.Split(in.By, ",")
	}
	rows, err := a.cfg.Usage.Report(q)
	if err != nil {
		return nil, a.fail("usage report", err)
	}
	if len(rows) == 0 && in.Tenant != "" {
		if err := a.knownTenant(q.Tenant); err != nil {
			return nil, err
		}
	}
	out := answer(make([]usageRow, 0, len(rows)))
	for _, r := range rows {
		out.Body = append(out.Body, usageRow{r})
	}
	return out, nil
}

func (a *API) explain(ctx context.Context, in *UsageFilter) (*reply[[]ledger.CostDriver], error) {
	parts, err := a.cfg.Usage.Explain(a.query(ctx, "usage-explain", in))
	if err != nil {
		return nil, a.fail("explain usage", err)
	}
	return answer(parts), nil
}
