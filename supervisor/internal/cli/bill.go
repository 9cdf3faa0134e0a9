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

// billWidth is how many characters a line of a bill may have without -o wide.
const billWidth = 100

// view says how a bill is shown.
type view struct {
	top  int
	plot bool
	wide bool   // every column; see -o wide
	sort string // the column by which the lines are sorted; "" = cost or the names
}

func (v *view) flags(c *cobra.Command) {
	c.Flags().IntVar(&v.top, "top", 0, "only so many lines; a table sums up the others (default: all)")
	c.Flags().BoolVar(&v.plot, "plot", false, "a bar for the cost of each line")
}

// printBill prints a report of which the first names columns are no figures: a table for
// people, with sums, or all that the node told for programs.
func (a *app) printBill(v *view, names int, t output.Table, raw []json.RawMessage) error {
	v.wide = a.wide
	shown := len(t.Rows)
	if v.top > 0 {
		shown = min(shown, v.top)
	}
	more := len(t.Rows) - shown
	if !a.isTableOutput() {
		if more > 0 {
			fmt.Fprintf(a.streams.Err, "bulkhead: lines left out: %d\n", more)
		}
		t.Rows = t.Rows[:shown]
		return a.print(t, raw[:shown])
	}
	if names > 0 { // else the one line is the total
		sums := append(sumRows(&t, fmt.Sprintf("others (%d)", more), names, t.Rows[shown:]), sumRows(&t, "total", names, t.Rows)...)
		t.Rows = append(t.Rows[:shown:shown], sums...)
	}
	return a.print(readableTable(&t, v, names, shown), nil)
}

// sums adds up rows by currency, in one line each with a label in place of the names. What
// has no price counts into the first currency.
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

// plus adds two numbers without rounding. If one is none, it returns the first that is not
// empty.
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

// readable returns the columns that say something, the wanted ones first, as long as a line
// has room. Amounts have as many decimals as the largest cost needs. The rows after the first
// lines are sums.
func readableTable(t *output.Table, v *view, names, lines int) output.Table {
	addComparison(t, v, names, lines)
	var order []string
	figures := []string{"cost", v.sort, "plot", "change", "%", "currency", "unpriced", "unknown", "unknown_cost", "owner", "requests", "input_tokens", "output_tokens"}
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
		width, says := len(name), i <= names || v.wide
		for _, row := range t.Rows {
			width, says = max(width, len(row[at])), says || strings.Trim(row[at], "0. ") != ""
		}
		if !says {
			continue
		}
		if room -= width; room < 0 && i > names && !v.wide {
			break
		}
		room -= len("  ")
		if i >= names && !slices.Contains([]string{"plot", "currency", "owner"}, name) { // figures stand to the right
			t.Columns[at] = fmt.Sprintf("%*s", width, name)
			for _, row := range t.Rows {
				row[at] = fmt.Sprintf("%*s", width, row[at])
			}
		}
		kept = append(kept, t.Columns[at])
	}
	return t.Select(kept...)
}

// compare rounds the amounts, and adds columns for the change since the time before and for bars.
func addComparison(t *output.Table, v *view, names, lines int) {
	cost, before, top := slices.Index(t.Columns, "cost"), slices.Index(t.Columns, "cost_before"), new(big.Rat)
	for _, row := range t.Rows[:lines] {
		if n := number(row[cost]); n.Abs(n).Cmp(top) > 0 {
			top = n
		}
	}
	digits := decimals(top)
	for i, row := range t.Rows {
		change, share, bar := " ", " ", " "
		if before >= 0 && (i < lines || !ledger.IsChronological(t.Columns)) { // else each line has its own time before
			was := number(row[before])
			more := new(big.Rat).Sub(number(row[cost]), was)
			if change = signed(more, digits); was.Sign() > 0 {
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
		if t.Rows[i] = append(row, change, share); v.plot {
			t.Rows[i] = append(t.Rows[i], bar)
		}
	}
	if t.Columns = append(t.Columns, "change", "%"); v.plot {
		t.Columns = append(t.Columns, "plot")
	}
}

// number reads a figure; what is none is 0.
func number(cell string) *big.Rat {
	if n, ok := new(big.Rat).SetString(cell); ok {
		return n
	}
	return new(big.Rat)
}

// decimals returns how many digits after the point show three of n, but 2 to 12; 2 if n is 0.
func decimals(n *big.Rat) int {
	digits := 2
	for ; digits < 12 && n.Sign() > 0 && n.Cmp(big.NewRat(1, 1)) < 0; digits++ {
		n = new(big.Rat).Mul(n, big.NewRat(10, 1))
	}
	return digits
}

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
