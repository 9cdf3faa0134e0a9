package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// maxCostTableWidth is the maximum line width of a cost table without -o wide.
const maxCostTableWidth = 100

// costReportOptions controls how a cost report is displayed.
type costReportOptions struct {
	maxRows        int
	showBars       bool
	showAllColumns bool   // show all columns
	sortColumn     string // the column that the rows are sorted by, if any
}

func (opts *costReportOptions) addFlags(c *cobra.Command) {
	c.Flags().IntVar(&opts.maxRows, "top", 0, "show only this many rows; a table sums up the rest (default: all)")
	c.Flags().BoolVar(&opts.showBars, "plot", false, "draw a bar for the cost of each row")
}

// printCostReport prints a cost report whose first numLabels columns are the labels that it is grouped by, such as
// the tenant. The table format adds totals and rounds amounts; the other formats print the rows as the node returned
// them.
func (a *app) printCostReport(opts *costReportOptions, numLabels int, t output.Table, raw []json.RawMessage) error {
	opts.showAllColumns = a.showAllColumns
	shown := len(t.Rows)
	if opts.maxRows > 0 {
		shown = min(shown, opts.maxRows)
	}
	more := len(t.Rows) - shown
	if !a.isTableOutput() {
		if more > 0 {
			fmt.Fprintf(a.streams.Err, "bulkhead: rows omitted: %d\n", more)
		}
		t.Rows = t.Rows[:shown]
		return a.print(t, raw[:shown])
	}
	if numLabels > 0 { // If the report is not grouped, its only row is already the total.
		sums := append(sumRows(&t, fmt.Sprintf("others (%d)", more), numLabels, t.Rows[shown:]), sumRows(&t, "total", numLabels, t.Rows)...)
		t.Rows = append(t.Rows[:shown:shown], sums...)
	}
	return a.print(formatCostReport(&t, opts, numLabels, shown), nil)
}

// sumRows returns one total row per currency, with label in place of the first numLabels columns. Rows
// without a currency are added to the first total.
func sumRows(t *output.Table, label string, numLabels int, rows [][]string) (out [][]string) {
	currency, owner := slices.Index(t.Columns, "currency"), slices.Index(t.Columns, "owner")
	for _, row := range rows {
		at := slices.IndexFunc(out, func(s []string) bool {
			return s[currency] == row[currency] || s[currency] == "" || row[currency] == ""
		})
		if at < 0 {
			at = len(out)
			out = append(out, make([]string, len(row)))
		}
		for i, cell := range row {
			out[at][i] = sumDecimalCells(out[at][i], cell)
			if i < numLabels || i == owner {
				out[at][i] = " "
			}
		}
		out[at][0] = label
	}
	return out
}

// sumDecimalCells returns the exact sum of two decimal cells. If either is not a number, it returns the first
// cell that is not empty.
func sumDecimalCells(a, b string) string {
	x, errX := bulkhead.ParseTotal(a)
	y, errY := bulkhead.ParseTotal(b)
	if errX != nil || errY != nil {
		return cmp.Or(a, b)
	}
	sum := x.Plus(y).String()
	if !strings.Contains(a, ".") {
		sum = strings.TrimSuffix(sum, ".00")
	}
	return sum
}

// formatCostReport prepares a cost report for a terminal. It keeps the most important non-zero columns that fit
// into maxCostTableWidth and right-aligns numbers. The rows from index numDataRows on are totals.
func formatCostReport(t *output.Table, opts *costReportOptions, numLabels, numDataRows int) output.Table {
	addPeriodComparisonColumns(t, opts, numLabels, numDataRows)
	var order []string
	preferred := []string{
		"cost", opts.sortColumn, "plot", "change", "%", "currency", "unpriced", "unknown", "unknown_cost", "owner",
		"requests", "input_tokens", "output_tokens",
	}
	for _, name := range slices.Concat(t.Columns[:numLabels], preferred, t.Columns) {
		if !slices.Contains(order, name) {
			order = append(order, name)
		}
	}

	var kept []string
	room := maxCostTableWidth
	for i, name := range order {
		at := slices.Index(t.Columns, name)
		if at < 0 {
			continue
		}
		width := len(name)
		isShown := i <= numLabels || opts.showAllColumns
		for _, row := range t.Rows {
			width = max(width, len(row[at]))
			isShown = isShown || strings.Trim(row[at], "0. ") != ""
		}
		if !isShown {
			continue
		}
		room -= width
		if room < 0 && i > numLabels && !opts.showAllColumns {
			break
		}
		room -= len("  ")
		if i >= numLabels && !slices.Contains([]string{"plot", "currency", "owner"}, name) { // Right-align numbers.
			t.Columns[at] = fmt.Sprintf("%*s", width, name)
			for _, row := range t.Rows {
				row[at] = fmt.Sprintf("%*s", width, row[at])
			}
		}
		kept = append(kept, t.Columns[at])
	}
	return t.Select(kept...)
}

// addPeriodComparisonColumns rounds the amounts in t, and adds columns for the change since the previous period and
// for the --plot bars.
func addPeriodComparisonColumns(t *output.Table, opts *costReportOptions, numLabels, numDataRows int) {
	cost := slices.Index(t.Columns, "cost")
	before := slices.Index(t.Columns, "cost_before")
	maxCost := new(big.Rat)
	for _, row := range t.Rows[:numDataRows] {
		if n := parseNumber(row[cost]); n.Abs(n).Cmp(maxCost) > 0 {
			maxCost = n
		}
	}
	digits := decimalPlaces(maxCost)
	for i, row := range t.Rows {
		// A space, unlike an empty cell, is not printed as "-".
		change, percent := " ", " "
		bar := " "
		// In a report by time, each row has its own previous period, so the total has none.
		if before >= 0 && (i < numDataRows || !ledger.IsChronological(t.Columns)) {
			previous := parseNumber(row[before])
			delta := new(big.Rat).Sub(parseNumber(row[cost]), previous)
			change = formatSigned(delta, digits)
			if previous.Sign() > 0 {
				percent = formatSigned(delta.Quo(delta, previous).Mul(delta, big.NewRat(100, 1)), 0)
			}
		}
		if i < numDataRows && maxCost.Sign() > 0 {
			n, _ := new(big.Rat).Quo(parseNumber(row[cost]), maxCost).Float64()
			bar = strings.Repeat("#", int(math.Abs(n)*20+0.5)) + " "
		}
		for at := numLabels; at < len(row); at++ {
			if strings.Contains(t.Columns[at], "cost") {
				row[at] = parseNumber(row[at]).FloatString(digits)
			}
		}
		t.Rows[i] = append(row, change, percent)
		if opts.showBars {
			t.Rows[i] = append(t.Rows[i], bar)
		}
	}
	t.Columns = append(t.Columns, "change", "%")
	if opts.showBars {
		t.Columns = append(t.Columns, "plot")
	}
}

// parseNumber parses a decimal cell. A cell that is not a number counts as 0.
func parseNumber(cell string) *big.Rat {
	if n, ok := new(big.Rat).SetString(cell); ok {
		return n
	}
	return new(big.Rat)
}

// decimalPlaces returns the number of places, from 2 to 12, that shows three significant digits of n.
func decimalPlaces(n *big.Rat) int {
	digits := 2
	for ; digits < 12 && n.Sign() > 0 && n.Cmp(big.NewRat(1, 1)) < 0; digits++ {
		n = new(big.Rat).Mul(n, big.NewRat(10, 1))
	}
	return digits
}

// formatSigned formats n with a leading sign, unless it rounds to zero.
func formatSigned(n *big.Rat, digits int) string {
	text := n.FloatString(digits)
	if strings.Trim(text, "-0.") == "" {
		return strings.TrimPrefix(text, "-")
	}
	if n.Sign() > 0 {
		return "+" + text
	}
	return text
}
