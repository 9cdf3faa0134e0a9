package cli

import (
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
		Use: "preview -f FILE", Short: "Say what last month would have cost with the price book in a file", Args: noArgs,
		Long: "Say what last month would have cost with the price book in a file, by provider and model.\n\n" +
			"The ledger has sums, which do not tell how long a prompt was or in which tier it was served. So `usual` is the cost if all\n" +
			"were short and in the usual tier, and `at_most` the cost if each had the dearest price that the book has for the model.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := required(cmd, "file"); err != nil {
				return err
			}
			on, err := time.Parse(time.DateOnly, day)
			if err != nil {
				return usagef("--on %s: want a day such as 2026-03-01", day)
			}
			book, err := a.bookFile(cmd.Context(), file)
			if err != nil {
				return err
			}
			q, err := monthly(ledger.Query{By: []string{"provider", "upstream_model"}, Tenant: book.Tenant, Sort: "cost"}, month)
			if err != nil {
				return err
			}
			t, _, err := a.usage(cmd, "/usage", q, q.Columns())
			if err != nil {
				return err
			}
			return a.printPreview(t, book.Spec.(*manifest.PriceBook), on)
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "file with the price book (required)")
	c.Flags().StringVar(&day, "on", time.Now().UTC().Format(time.DateOnly), "day whose prices count")
	lastMonth(c, &month)
	return c
}

func lastMonth(c *cobra.Command, month *string) {
	now := time.Now().UTC()
	c.Flags().StringVar(month, "month", now.AddDate(0, 0, -now.Day()).Format("2006-01"), "month whose usage counts")
}

// monthly returns the query for the usage of a month that --month names.
func monthly(q ledger.Query, month string) (ledger.Query, error) {
	if _, err := time.Parse("2006-01", month); err != nil {
		return q, usagef("--month %s: want a month such as 2026-11", month)
	}
	q.From, q.To, q.Now = month, month, time.Now()
	return q.Normalize()
}

func (a *app) pricesSharedCommand() *cobra.Command {
	var month string
	c := &cobra.Command{
		Use: "shared", Short: "Share the platform's own costs of a month between its tenants; the parts add up to them exactly", Args: noArgs,
		Long: "Share the platform's own costs of a month between its tenants by what they have used until now; the parts add up to them\n" +
			"exactly. Three days after the month the costs that the price book has then become lines of the statements.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			book, err := a.priceBook(cmd, "")
			if err != nil {
				return err
			}
			q, err := monthly(ledger.Query{By: []string{"tenant", "cost_center"}}, month)
			if err != nil {
				return err
			}
			usage, _, err := a.usage(cmd, "/usage", q, q.Columns())
			if err != nil {
				return err
			}
			spec := book.Spec.(*manifest.PriceBook)
			t := output.NewTable("shared", "tenant", "cost_center", "by", "used", "cost", "currency")
			usage.Rows = slices.DeleteFunc(usage.Rows, func(row []string) bool { return row[0][0] == '(' }) // is gone, and gets no statement
			for _, s := range spec.Shared {
				parts := markup.AllocateRows(&s, usage.Columns, usage.Rows)
				if parts == nil {
					fmt.Fprintf(a.streams.Err, "bulkhead: nobody has %s in %s: %s is shared by nobody\n", s.By, month, s.Name)
				}
				for i, part := range parts {
					row := usage.Rows[i]
					t.Add(s.Name, row[0], row[1], s.By, row[slices.Index(usage.Columns, s.By)], part.String(), spec.Currency)
				}
			}
			return a.print(t, t.Records())
		},
	}
	lastMonth(c, &month)
	return c
}

// printPreview prices the rows of a report. Those of providers that the book does not price are left out, unless
// they have cost something.
func (a *app) printPreview(usage output.Table, book *manifest.PriceBook, on time.Time) error {
	tariffs := map[[2]string]control.PriceSchedule{}
	for i := range book.Prices {
		p, err := control.NewPrice(&book.Prices[i])
		if err != nil {
			return err
		}
		tariffs[[2]string{p.Provider, p.Model}] = append(tariffs[[2]string{p.Provider, p.Model}], p)
	}
	t := output.NewTable("provider", "upstream_model", "cost", "currency", "usual", "at_most", "new_currency")
	for _, row := range usage.Rows {
		cell := func(name string) string { return row[slices.Index(usage.Columns, name)] }
		tariff := tariffs[[2]string{cell("provider"), cell("upstream_model")}].At(on)
		usual, most := "", ""
		if p := tariff.Lookup("", 0); p != nil {
			u, dearest := usageIn(cell), tariff.MaxRates(math.MaxInt64, false)
			usual, most = sumAt(&p.Rates, &u).String(), sumAt(&dearest, &u).String()
		} else if cell("cost") == "0.00" {
			continue
		} else {
			fmt.Fprintf(a.streams.Err, "bulkhead: the book has no price for %s/%s\n", cell("provider"), output.Printable(cell("upstream_model")))
		}
		t.Add(cell("provider"), cell("upstream_model"), cell("cost"), cell("currency"), usual, most, book.Currency)
	}
	rows := t.Records()
	if a.isTableOutput() {
		t.Rows = append(t.Rows, sumRows(&t, "total", 2, t.Rows)...)
	}
	return a.print(t, rows)
}

// usageIn reads the usage of a report's row, whose sums of tokens include those of each class.
func usageIn(cell func(name string) string) (u bulkhead.Usage) {
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		name := c.Name()
		if c.Kind() != bulkhead.NonTokenUnits {
			name += "_tokens"
		}
		*u.Counter(c), _ = strconv.ParseInt(cell(name), 10, 64) // the node wrote it
	}
	u.Input, u.Output = 2*u.Input-u.InputTokens(), 2*u.Output-u.OutputTokens()
	return u
}

// sumAt prices a sum of usage without a bound.
func sumAt(rates *bulkhead.Rates, u *bulkhead.Usage) (sum bulkhead.Total) {
	for c, rate := range rates {
		sum = sum.Plus(bulkhead.TotalOf(rate).MulRat(big.NewRat(*u.Counter(bulkhead.Class(c)), 1)))
	}
	return sum
}
