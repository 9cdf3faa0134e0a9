package cli

import (
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// trendDays is the most days that a sparkline of a report shows.
const trendDays = 31

// addTrend inserts into t, the report of q, a sparkline of each row's cost by day. All rows show
// the same days, which end with the last that has any usage.
func (a *app) addTrend(cmd *cobra.Command, q ledger.Query, t *output.Table) error {
	names := len(q.By)
	q.By = append(slices.Clone(q.By), "day")
	daily, _, err := a.usage(cmd, "/usage", q, q.Columns())
	if err != nil {
		return err
	}
	key := func(of *output.Table, row []string, day string) string {
		return fmt.Sprintf("%q %s %s", row[:names], row[slices.Index(of.Columns, "currency")], day)
	}
	cost, first, last := map[string]float64{}, "9999", ""
	for _, row := range daily.Rows {
		day := row[names]
		cost[key(&daily, row, day)], _ = number(row[slices.Index(daily.Columns, "cost")]).Float64()
		first, last = min(first, day), max(last, day)
	}
	var days []string
	for at, _ := time.Parse(time.DateOnly, last); at.Format(time.DateOnly) >= first && len(days) < trendDays; at = at.AddDate(0, 0, -1) {
		days = slices.Insert(days, 0, at.Format(time.DateOnly))
	}
	for i, row := range t.Rows {
		values := make([]float64, len(days))
		for j, day := range days {
			values[j] = cost[key(t, row, day)]
		}
		t.Rows[i] = slices.Insert(row, names, output.Sparkline(values))
	}
	t.Columns = slices.Insert(t.Columns, names, "cost_by_day")
	return nil
}
