package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
)

// maxSparklineDays is the number of days that a report's sparkline covers at most.
const maxSparklineDays = 31

// addCostSparklines adds a sparkline of the daily cost to each row of t, the report for q. All sparklines cover the
// same days, ending with the last day that has any usage.
func (a *app) addCostSparklines(ctx context.Context, q ledger.Query, t *output.Table) error {
	numLabels := len(q.By)
	q.By = append(slices.Clone(q.By), "day")
	daily, _, err := a.fetchUsage(ctx, q)
	if err != nil {
		return err
	}
	key := func(of *output.Table, row []string, day string) string {
		return fmt.Sprintf("%q %s %s", row[:numLabels], row[slices.Index(of.Columns, "currency")], day)
	}
	cost := map[string]float64{}
	first, last := "9999", ""
	for _, row := range daily.Rows {
		day := row[numLabels]
		cost[key(&daily, row, day)], _ = parseNumber(row[slices.Index(daily.Columns, "cost")]).Float64()
		first, last = min(first, day), max(last, day)
	}
	var days []string
	at, _ := time.Parse(time.DateOnly, last)
	for at.Format(time.DateOnly) >= first && len(days) < maxSparklineDays {
		days = slices.Insert(days, 0, at.Format(time.DateOnly))
		at = at.AddDate(0, 0, -1)
	}
	for i, row := range t.Rows {
		values := make([]float64, len(days))
		for j, day := range days {
			values[j] = cost[key(t, row, day)]
		}
		t.Rows[i] = slices.Insert(row, numLabels, output.Sparkline(values))
	}
	t.Columns = slices.Insert(t.Columns, numLabels, "cost_by_day")
	return nil
}
