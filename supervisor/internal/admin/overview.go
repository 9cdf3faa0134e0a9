package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sort"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/danielgtaylor/huma/v2"
)

// Bounds of the summaries; see wire.Overview and wire.Latency.
const (
	topTenants    = 10
	latencySample = 1000
	latencyWindow = 15 * time.Minute
)

func (a *API) overviewRoutes() {
	guarded(a, operation("overview", http.MethodGet, "/overview", "Today's spending against yesterday's and the budgets, and how requests ended"),
		func(ctx context.Context, in *tenantsInput) (subject, error) {
			return a.aboutList(ctx, "overview", in.Tenant, "usage")
		}, a.overview)
	guarded(a, operation("latency", http.MethodGet, "/latency", "Median and 99th percentile of the newest requests"),
		func(ctx context.Context, in *tenantsInput) (subject, error) {
			return a.aboutList(ctx, "latency", in.Tenant, "latency")
		}, a.latency)
	guarded(a, operation("show-worker", http.MethodGet, "/tenants/{tenant}/worker", "State, memory, restarts and sandbox of a tenant's worker; it is not started for this"),
		func(_ context.Context, in *ofTenantInput) (subject, error) { return a.ofTenant(in.Tenant) }, a.showWorker)
}

// covers returns a function that reports whether a summary includes a tenant: the caller may
// see it, and only is empty or names it.
func (a *API) covers(ctx context.Context, action, only string) func(bulkhead.TenantID) bool {
	visible, all := a.rules[action].VisibleTenants(principalOf(ctx))
	return func(id bulkhead.TenantID) bool {
		return (only == "" || string(id) == only) && (all || slices.Contains(visible, id))
	}
}

func (a *API) overview(ctx context.Context, in *tenantsInput) (*reply[wire.Overview], error) {
	q := a.query(ctx, "overview", &UsageFilter{From: "today", Tenant: in.Tenant})
	q.By, q.Compare = []string{"tenant"}, true
	rows, err := a.cfg.Usage.Report(q)
	if err != nil {
		return nil, a.fail("usage report", err)
	}
	out, covered := wire.Overview{Totals: make([]wire.Spending, 1), Top: []wire.Spending{}}, a.covers(ctx, "overview", in.Tenant)
	budgets, sum := map[string]*bulkhead.Total{}, bulkhead.Total{}
	a.cfg.Cluster.State().View().RangeTenantSpecs(func(id bulkhead.TenantID, spec *manifest.Tenant) {
		if !covered(id) {
			return
		}
		out.Tenants++
		if l := spec.Limits; l != nil && l.Daily != nil && l.Daily.Cost != nil {
			budgets[string(id)], sum = new(bulkhead.TotalOf(*l.Daily.Cost)), sum.Add(*l.Daily.Cost)
		}
	})
	for i := range rows {
		r, name := &rows[i], rows[i].Values[0]
		at := slices.IndexFunc(out.Totals, func(s wire.Spending) bool { return s.Currency == r.Currency || s.Currency == "" || r.Currency == "" })
		if at < 0 {
			at, out.Totals = len(out.Totals), append(out.Totals, wire.Spending{})
		}
		addRow(&out.Totals[at], r, budgets[name] != nil)
		rank := sort.Search(len(out.Top), func(i int) bool { return out.Top[i].Cost.Cmp(r.Cost) < 0 }) // cheaper than sorting all rows
		if name != "" && rank < topTenants {
			one := wire.Spending{Tenant: bulkhead.TenantID(name), Budget: budgets[name]}
			addRow(&one, r, one.Budget != nil)
			out.Top = slices.Insert(out.Top[:min(len(out.Top), topTenants-1)], rank, one)
		}
	}
	if out.Budgeted = len(budgets); out.Budgeted > 0 && len(out.Totals) == 1 {
		out.Totals[0].Budget = &sum
	}
	return answer(out), nil
}

// addRow adds the figures of r to s. budgeted says whether the row's tenant has a budget.
func addRow(s *wire.Spending, r *ledger.Row, budgeted bool) {
	s.Currency, s.CostBefore = cmp.Or(s.Currency, r.Currency), s.CostBefore.Plus(r.Previous.Cost)
	if budgeted {
		s.BudgetUsed = s.BudgetUsed.Plus(r.Cost)
	}
	s.Add(&r.Totals)
}

func (a *API) latency(ctx context.Context, in *tenantsInput) (*reply[wire.Latency], error) {
	filter := logsInput{Outcome: "served", From: time.Now().Add(-latencyWindow), Limit: latencySample}
	sample := a.gather(ctx, a.usedLast(filter.From, a.covers(ctx, "latency", in.Tenant)), filter.query(), filter.Limit)
	lines := sample.Requests
	slices.SortFunc(lines, func(x, y wire.RequestLine) int { return cmp.Compare(x.LatencyMS, y.LatencyMS) })
	out := wire.Latency{Requests: len(lines), Unresponsive: sample.Unresponsive}
	if n := len(lines); n > 0 {
		out.P50MS, out.P99MS = lines[(n*50-1)/100].LatencyMS, lines[(n*99-1)/100].LatencyMS
	}
	return answer(out), nil
}

func (a *API) showWorker(ctx context.Context, in *ofTenantInput) (*reply[wire.Worker], error) {
	if a.cfg.Worker == nil {
		return nil, huma.Error501NotImplemented("this node runs no workers")
	}
	w, err := a.cfg.Worker(ctx, bulkhead.TenantID(in.Tenant))
	if err != nil {
		return nil, a.fail("ask for the worker", err)
	}
	return answer(w), nil
}
