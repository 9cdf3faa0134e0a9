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

// billWidth is the maximum line width of a cost table without -o wide.
const billWidth = 100

// billOptions controls how a cost report is displayed.
type view struct {
	top  int
	plot bool
	wide bool   // show all columns
	sort string // the column that the rows are sorted by, if any
}

func (v *view) flags(c *cobra.Command) {
	c.Flags().IntVar(&v.top, "top", 0, "show only this many rows; a table sums up the rest (default: all)")
	c.Flags().BoolVar(&v.plot, "plot", false, "draw a bar for the cost of each row")
}

// printBill prints a cost report whose first numLabels columns are labels. The table format adds totals
// and rounds amounts; the other formats print the rows as the node returned them.
func (a *app) printBill(v *view, names int, t output.Table, raw []json.RawMessage) error {
	v.wide = a.wide
	shown := len(t.Rows)
	if v.top > 0 {
		shown = min(shown, v.top)
	}
	more := len(t.Rows) - shown
	if !a.isTableOutput() {
		if more > 0 {
			fmt.Fprintf(a.streams.Err, "bulkhead: rows omitted: %d\n", more)
		}
		t.Rows = t.Rows[:shown]
		return a.print(t, raw[:shown])
	}
	if names > 0 { // Without labels, the only row is already the total.
		sums := append(sumRows(&t, fmt.Sprintf("others (%d)", more), names, t.Rows[shown:]), sumRows(&t, "total", names, t.Rows)...)
		t.Rows = append(t.Rows[:shown:shown], sums...)
	}
	return a.print(readableTable(&t, v, names, shown), nil)
}

// sumRows returns one total row per currency, with label in place of the first numLabels columns. Rows
// without a currency are added to the first total.
func sumRows(t *output.Table, label string, names int, rows [][]string) (out [][]string) {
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
			out[at][i] = plus(out[at][i], cell)
			if i < names || i == owner {
				out[at][i] = " "
			}
		}
		out[at][0] = label
	}
	return out
}

// addCells returns the exact sum of two decimal cells. If either is not a number, it returns the first
// cell that is not empty.
func plus(a, b string) string {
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

// formatBill prepares a cost report for a terminal. It keeps the most important non-zero columns that fit
// into billWidth and right-aligns numbers. The rows from index numDataRows on are totals.
func readableTable(t *output.Table, v *view, names, lines int) output.Table {
	addComparison(t, v, names, lines)
	var order []string
	figures := []string{
		"cost", v.sort, "plot", "change", "%", "currency", "unpriced", "unknown", "unknown_cost", "owner",
		"requests", "input_tokens", "output_tokens",
	}
	for _, name := range slices.Concat(t.Columns[:names], figures, t.Columns) {
		if !slices.Contains(order, name) {
			order = append(order, name)
		}
	}

	var kept []string
	room := billWidth
	for i, name := range order {
		at := slices.Index(t.Columns, name)
		if at < 0 {
			continue
		}
		width := len(name)
		isShown := i <= names || v.wide
		for _, row := range t.Rows {
			width = max(width, len(row[at]))
			isShown = isShown || strings.Trim(row[at], "0. ") != ""
		}
		if !isShown {
			continue
		}
		room -= width
		if room < 0 && i > names && !v.wide {
			break
		}
		room -= len("  ")
		if i >= names && !slices.Contains([]string{"plot", "currency", "owner"}, name) { // Right-align numbers.
			t.Columns[at] = fmt.Sprintf("%*s", width, name)
			for _, row := range t.Rows {
				row[at] = fmt.Sprintf("%*s", width, row[at])
			}
		}
		kept = append(kept, t.Columns[at])
	}
	return t.Select(kept...)
}

// addComparison rounds the amounts in t, and adds columns for the change since the previous period and
// for the --plot bars.
func addComparison(t *output.Table, v *view, names, lines int) {
	cost := slices.Index(t.Columns, "cost")
	before := slices.Index(t.Columns, "cost_before")
	top := new(big.Rat)
	for _, row := range t.Rows[:lines] {
		if n := number(row[cost]); n.Abs(n).Cmp(top) > 0 {
			top = n
		}
	}
	digits := decimals(top)
	for i, row := range t.Rows {
		// A space, unlike an empty cell, is not printed as "-".
		change, share := " ", " "
		bar := " "
		// In a report by time, each row has its own previous period, so the total has none.
		if before >= 0 && (i < lines || !ledger.IsChronological(t.Columns)) {
			was := number(row[before])
			more := new(big.Rat).Sub(number(row[cost]), was)
			change = signed(more, digits)
			if was.Sign() > 0 {
				share = signed(more.Quo(more, was).Mul(more, big.NewRat(100, 1)), 0)
			}
		}
		if i < lines && top.Sign() > 0 {
			n, _ := new(big.Rat).Quo(number(row[cost]), top).Float64()
			bar = strings.Repeat("#", int(math.Abs(n)*20+0.5)) + " "
		}
		for at := names; at < len(row); at++ {
			if strings.Contains(t.Columns[at], "cost") {
				row[at] = number(row[at]).FloatString(digits)
			}
		}
		t.Rows[i] = append(row, change, share)
		if v.plot {
			t.Rows[i] = append(t.Rows[i], bar)
		}
	}
	t.Columns = append(t.Columns, "change", "%")
	if v.plot {
		t.Columns = append(t.Columns, "plot")
	}
}

// parseNumber parses a decimal cell. A cell that is not a number counts as 0.
func number(cell string) *big.Rat {
	if n, ok := new(big.Rat).SetString(cell); ok {
		return n
	}
	return new(big.Rat)
}

// decimalPlaces returns the number of places, from 2 to 12, that shows three significant digits of n.
func decimals(n *big.Rat) int {
	digits := 2
	for ; digits < 12 && n.Sign() > 0 && n.Cmp(big.NewRat(1, 1)) < 0; digits++ {
		n = new(big.Rat).Mul(n, big.NewRat(10, 1))
	}
	return digits
}

// formatSigned formats n with a leading sign, unless it rounds to zero.
func signed(n *big.Rat, digits int) string {
	text := n.FloatString(digits)
	if strings.Trim(text, "-0.") == "" {
		return strings.TrimPrefix(text, "-")
	}
	if n.Sign() > 0 {
		return "+" + text
	}
	return text
}
