package archive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/markup"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// allocateSharedCosts returns each tenant's share of the platform's costs for a month, based on usage.
// The first statement of the month fixes the shares in the cluster state, so that they add up across
// all statements. By then the month has ended in every time zone.
//
// Only the previous month is allocated. For older months the result may be nil, because the whole
// cost would otherwise fall on a tenant that reported a wrong date.
func (a *Archive) allocateSharedCosts(ctx context.Context, month string, now time.Time) (*command.ShareCosts, error) {
	view := a.cfg.Cluster.State().View()
	c, ok := view.SharedCosts(month)
	if ok || month != now.AddDate(0, 0, -now.Day()).Format(monthLayout) {
		return c, nil
	}
	l := ledger.NewLedger(a.cfg.Cluster)
	l.Archive = a
	q := ledger.Query{By: []string{"tenant", "cost_center"}, From: month, To: month, Now: now}
	usage, err := l.Report(q)
	if err != nil {
		return nil, fmt.Errorf("usage of %s: %w", month, err)
	}
	var rows [][]string
	o, _, _ := view.Object(manifest.Ref{Kind: manifest.KindPriceBook, Name: manifest.DefaultPriceBook})
	book, ok := o.Spec.(*manifest.PriceBook)
	if !ok {
		book = new(manifest.PriceBook)
	}
	c = &command.ShareCosts{Month: month, Currency: book.Currency, Parts: map[bulkhead.TenantID]map[string][]bulkhead.Money{}}
	for i := range usage {
		id, center := bulkhead.TenantID(usage[i].Values[0]), usage[i].Values[1]
		if t, live := view.Tenant(id); !live || t.Erasing || len(book.Shared) == 0 {
			continue // The tenant gets no statement, or the platform has no shared costs.
		}
		rows = append(rows, usage[i].Cells())
		if c.Parts[id] == nil {
			c.Parts[id] = map[string][]bulkhead.Money{}
		}
		c.Parts[id][center] = make([]bulkhead.Money, len(book.Shared))
	}
	for n, cost := range book.Shared {
		c.Costs = append(c.Costs, cost.Name)
		for i, part := range markup.AllocateRows(&cost, q.Columns(), rows) {
			c.Parts[bulkhead.TenantID(rows[i][0])][rows[i][1]][n] += part
		}
	}
	if _, err = a.cfg.Cluster.Propose(ctx, c); err != nil {
		return nil, fmt.Errorf("share the costs of %s: %w", month, err)
	}
	return c, nil
}

// surchargeLines returns the lines that the platform's price book adds to a statement: shared costs,
// flat monthly fees, and percentage markups on each cost center's usage. In place of a model, such a
// line has the name of the charge in parentheses.
func surchargeLines(
	v *state.View, tenant *state.Tenant, month string, usage []ledger.Row, shared *command.ShareCosts,
) (lines []ledger.Row, err error) {
	add := func(name, center, currency string, cost bulkhead.Total) {
		lines = append(lines, ledger.Row{
			By:       statementLineDimensions(),
			Values:   []string{month, center, string(tenant.ID), "", "", "(" + name + ")", "", ""},
			Currency: currency,
			Totals:   receipt.Totals{Cost: cost},
		})
	}
	if shared != nil {
		for _, center := range slices.Sorted(maps.Keys(shared.Parts[tenant.ID])) {
			for i, part := range shared.Parts[tenant.ID][center] {
				if part > 0 && i < len(shared.Costs) {
					add(shared.Costs[i], center, shared.Currency, bulkhead.TotalOf(part))
				}
			}
		}
	}
	o, _, _ := v.Object(manifest.Ref{Kind: manifest.KindPriceBook, Name: manifest.DefaultPriceBook})
	book, ok := o.Spec.(*manifest.PriceBook)
	if !ok {
		return lines, nil
	}
	for _, m := range book.Markups {
		matchesTier := m.Tier == "" || m.Tier == cmp.Or(tenant.Spec.Tier, "standard")
		matchesTenant := len(m.Tenants) == 0 || slices.Contains(m.Tenants, string(tenant.ID))
		if !matchesTier || !matchesTenant {
			continue
		}
		if m.Monthly > 0 {
			add(m.Name, tenant.Spec.CostCenter, book.Currency, bulkhead.TotalOf(m.Monthly))
			continue
		}
		type payer struct{ center, currency string }
		costs, workers := map[payer]bulkhead.Total{}, []payer(nil)
		for i := range usage {
			p := payer{usage[i].Values[1], usage[i].Currency}
			if _, ok := costs[p]; !ok && p.currency != "" {
				workers = append(workers, p)
			}
			costs[p] = costs[p].Plus(usage[i].Cost)
		}
		for _, p := range workers {
			cost, err := markup.Percent(costs[p], m.Percent)
			if err != nil {
				return nil, err
			}
			add(fmt.Sprintf("%s %s %%", m.Name, m.Percent), p.center, p.currency, cost)
		}
	}
	return lines, nil
}
