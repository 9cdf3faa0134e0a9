package admin

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// maxTopSpendersInOverview is how many of the most expensive tenants the overview lists in wire.Overview.Top.
const maxTopSpendersInOverview = 10

func (h *usageHandlers) getOverview(ctx context.Context, in *tenantFilterInput) (*response[wire.Overview], error) {
	query := ledgerQuery(ctx, wire.UsageFilter{From: "today", Tenant: in.Tenant})
	query.By = []string{"tenant"}
	query.Compare = true
	rows, err := h.usage.Report(query)
	if err != nil {
		return nil, h.toHTTPError("usage report", err)
	}

	out := wire.Overview{Totals: make([]wire.Spending, 1), Top: []wire.Spending{}}
	budgets := map[bulkhead.TenantID]*bulkhead.Total{}
	var totalBudget bulkhead.Total
	h.stateSnapshot().RangeTenantSpecs(func(id bulkhead.TenantID, spec *manifest.Tenant) {
		if !shouldListTenant(ctx, in.Tenant, id) {
			return
		}
		out.Tenants++
		if limits := spec.Limits; limits != nil && limits.Daily != nil && limits.Daily.Cost != nil {
			budgets[id] = new(bulkhead.TotalOf(*limits.Daily.Cost))
			totalBudget = totalBudget.Add(*limits.Daily.Cost)
		}
	})

	for i := range rows {
		row := &rows[i]
		tenant := bulkhead.TenantID(row.Values[0])
		out.Totals = addToCurrencyTotal(out.Totals, row, budgets[tenant] != nil)
		if tenant != "" {
			out.Top = insertIfAmongTopSpenders(out.Top, tenant, row, budgets[tenant])
		}
	}

	out.Budgeted = len(budgets)
	if out.Budgeted > 0 && len(out.Totals) == 1 {
		out.Totals[0].Budget = &totalBudget
	}
	return respond(out), nil
}

// addToCurrencyTotal adds row to the entry of totals that has its currency, and appends an entry if there
// is none. Rows and entries without a currency match any currency.
func addToCurrencyTotal(totals []wire.Spending, row *ledger.Row, hasBudget bool) []wire.Spending {
	i := slices.IndexFunc(totals, func(total wire.Spending) bool {
		return total.Currency == row.Currency || total.Currency == "" || row.Currency == ""
	})
	if i < 0 {
		i = len(totals)
		totals = append(totals, wire.Spending{})
	}
	addSpending(&totals[i], row, hasBudget)
	return totals
}

// insertIfAmongTopSpenders inserts a tenant's row into top, which is sorted by descending cost, if it is among the
// maxTopSpendersInOverview most expensive. That is cheaper than sorting all rows.
func insertIfAmongTopSpenders(top []wire.Spending, tenant bulkhead.TenantID, row *ledger.Row, budget *bulkhead.Total) []wire.Spending {
	rank := sort.Search(len(top), func(i int) bool { return top[i].Cost.Cmp(row.Cost) < 0 })
	if rank >= maxTopSpendersInOverview {
		return top
	}
	spending := wire.Spending{Tenant: tenant, Budget: budget}
	addSpending(&spending, row, budget != nil)
	return slices.Insert(top[:min(len(top), maxTopSpendersInOverview-1)], rank, spending)
}

// addSpending adds the totals of row to spending. hasBudget tells whether the row's tenant has a daily budget.
func addSpending(spending *wire.Spending, row *ledger.Row, hasBudget bool) {
	spending.Currency = cmp.Or(spending.Currency, row.Currency)
	spending.CostBefore = spending.CostBefore.Plus(row.Previous.Cost)
	if hasBudget {
		spending.BudgetUsed = spending.BudgetUsed.Plus(row.Cost)
	}
	spending.Add(&row.Totals)
}
