package cli

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/markup"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/spf13/cobra"
)

func (a *app) pricesPreviewCommand() *cobra.Command {
	var file, day, month string
	c := &cobra.Command{
		Use: "preview -f FILE", Short: "Estimate the cost of a month's usage with the price book in a file", Args: noArgs,
		Long: "Estimate the cost of a month's usage with the price book in a file, by provider and model. Nothing is changed.\n\n" +
			"The ledger stores totals, without the prompt size or service tier of each request. The column new_cost therefore\n" +
			"assumes short prompts in the standard tier, and new_cost_max assumes the model's highest price. A model that the\n" +
			"file does not price keeps its recorded cost if the currency is the same.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "file"); err != nil {
				return err
			}
			on, err := time.Parse(time.DateOnly, day)
			if err != nil {
				return usageErrorf("--on %s: expected a date such as 2026-03-01", day)
			}
			book, err := a.readPriceBookFile(cmd.Context(), file)
			if err != nil {
				return err
			}
			q, err := queryForMonth(ledger.Query{By: []string{"provider", "upstream_model"}, Tenant: book.Tenant, Sort: "cost"}, month)
			if err != nil {
				return err
			}
			t, _, err := a.fetchUsage(cmd.Context(), q)
			if err != nil {
				return err
			}
			return a.printRepricedUsage(t, book.Spec.(*manifest.PriceBook), on)
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "manifest with the price book (required)")
	c.Flags().StringVar(&day, "on", time.Now().UTC().Format(time.DateOnly), "use the prices that are valid on this date")
	addMonthFlag(c, &month)
	return c
}

func addMonthFlag(c *cobra.Command, month *string) {
	now := time.Now().UTC()
	c.Flags().StringVar(month, "month", now.AddDate(0, 0, -now.Day()).Format("2006-01"),
		"month of the usage, as YYYY-MM; the default is the previous month")
}

// queryForMonth restricts q to the month given by --month.
func queryForMonth(q ledger.Query, month string) (ledger.Query, error) {
	if _, err := time.Parse("2006-01", month); err != nil {
		return q, usageErrorf("--month %s: expected a month such as 2026-11", month)
	}
	q.From, q.To = month, month
	q.Now = time.Now()
	return q.Normalize()
}

func (a *app) pricesSharedCostCommand() *cobra.Command {
	var month string
	c := &cobra.Command{
		Use: "shared", Short: "Show how the platform's shared costs of a month are divided among tenants", Args: noArgs,
		Long: "Show how the platform's shared costs of a month are divided among tenants, based on their usage so far. The shares\n" +
			"add up to the costs exactly. Three days after the month ends, they are fixed and appear on the statements.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			book, err := a.fetchPriceBook(cmd.Context(), manifest.DefaultPriceBook)
			if errors.Is(err, errNoPriceBook) {
				return errors.New(`no shared costs are defined; add spec.shared to the platform's price book "default"`)
			}
			if err != nil {
				return err
			}
			q, err := queryForMonth(ledger.Query{By: []string{"tenant", "cost_center"}}, month)
			if err != nil {
				return err
			}
			usage, _, err := a.fetchUsage(cmd.Context(), q)
			if err != nil {
				return err
			}
			spec := book.Spec.(*manifest.PriceBook)
			t := output.NewTable("shared", "tenant", "cost_center", "by", "used", "cost", "currency")
			// A name in parentheses stands for a deleted tenant, which gets no statement.
			usage.Rows = slices.DeleteFunc(usage.Rows, func(row []string) bool { return row[0][0] == '(' })
			for _, s := range spec.Shared {
				parts := markup.AllocateRows(&s, usage.Columns, usage.Rows)
				if parts == nil {
					fmt.Fprintf(a.streams.Err, "bulkhead: no tenant has %s in %s, so %s is not allocated\n", s.By, month, s.Name)
				}
				for i, part := range parts {
					row := usage.Rows[i]
					t.Add(s.Name, row[0], row[1], s.By, row[slices.Index(usage.Columns, s.By)], part.String(), spec.Currency)
				}
			}
			return a.print(t, t.Records())
		},
	}
	addMonthFlag(c, &month)
	return c
}

// printRepricedUsage prints what the rows of a usage report would cost at the prices in book. It omits rows that
// have neither a price in book nor a recorded cost.
func (a *app) printRepricedUsage(usage output.Table, book *manifest.PriceBook, on time.Time) error {
	schedules := map[[2]string]control.PriceSchedule{}
	for i := range book.Prices {
		p, err := control.NewPrice(&book.Prices[i])
		if err != nil {
			return err
		}
		model := [2]string{p.Provider, p.Model}
		schedules[model] = append(schedules[model], p)
	}

	t := output.NewTable("provider", "upstream_model", "cost", "currency", "new_cost", "new_cost_max", "new_currency")
	for _, row := range usage.Rows {
		cell := func(name string) string { return row[slices.Index(usage.Columns, name)] }
		provider, model := cell("provider"), cell("upstream_model")
		schedule := schedules[[2]string{provider, model}].At(on)

		var newCost, maxCost string
		switch standard := schedule.Lookup("", 0); {
		case standard != nil:
			counts := parseUsageRow(cell)
			maxRates := schedule.MaxRates(math.MaxInt64, false)
			newCost = totalCost(&standard.Rates, &counts).String()
			maxCost = totalCost(&maxRates, &counts).String()
		case cell("cost") == "0.00":
			continue
		case cell("currency") == book.Currency:
			// The catalog or another price book may price the model, so its cost belongs in the total.
			newCost, maxCost = cell("cost"), cell("cost")
			fmt.Fprintf(a.streams.Err, "bulkhead: the file has no price for %s/%s; showing its recorded cost\n",
				provider, output.Printable(model))
		default:
			fmt.Fprintf(a.streams.Err, "bulkhead: the file has no price for %s/%s in %s\n",
				provider, output.Printable(model), book.Currency)
		}
		t.Add(provider, model, cell("cost"), cell("currency"), newCost, maxCost, book.Currency)
	}

	rows := t.Records()
	if a.isTableOutput() {
		t.Rows = append(t.Rows, sumRows(&t, "total", 2, t.Rows)...)
	}
	return a.print(t, rows)
}

// parseUsageRow reads the usage of a report row, whose cells the function cell returns by column name.
func parseUsageRow(cell func(name string) string) (u bulkhead.Usage) {
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		name := c.Name()
		if c.Kind() != bulkhead.NonTokenUnits {
			name += "_tokens"
		}
		*u.Counter(c), _ = strconv.ParseInt(cell(name), 10, 64) // The node sends only integers.
	}
	// input_tokens and output_tokens include subcategories that are priced separately, such as cached tokens, so
	// subtract those.
	u.Input, u.Output = 2*u.Input-u.InputTokens(), 2*u.Output-u.OutputTokens()
	return u
}

// totalCost returns the cost of u at the given rates, as a Total so that it cannot overflow.
func totalCost(rates *bulkhead.Rates, u *bulkhead.Usage) (sum bulkhead.Total) {
	for c, rate := range rates {
		sum = sum.Plus(bulkhead.TotalOf(rate).MulRat(big.NewRat(*u.Counter(bulkhead.Class(c)), 1)))
	}
	return sum
}
