package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// period are the flags that say what is reported.
type period struct {
	from, to, tenant, sort string
	by                     []string
}

func (p *period) flags(c *cobra.Command) {
	c.Flags().StringVar(&p.from, "from", "", "from the first day of: today, yesterday, week, month, 2026, 2026-11, 2026-W48, 2026-11-30")
	c.Flags().StringVar(&p.to, "to", "", "to the last day of such a period (default: until now)")
	c.Flags().StringVar(&p.tenant, "tenant", "", "only this tenant")
}

func (p *period) byFlag(c *cobra.Command) {
	c.Flags().StringSliceVar(&p.by, "by", []string{"tenant"}, "split by any of "+strings.Join(ledger.Dimensions(), ","))
}

// query checks the flags as the node does, and adds what names need beside them.
func (p *period) query(compare bool) (ledger.Query, error) {
	for _, name := range p.by {
		if slices.Contains(sumNames(), name) && !slices.Contains(ledger.Dimensions(), name) {
			return ledger.Query{}, usagef("--by %s: only the tenant's own log has that: bulkhead logs --tenant TENANT --by %s", name, name)
		}
	}
	q, err := ledger.Query{By: p.by, From: p.from, To: p.to, Now: time.Now(), Tenant: bulkhead.TenantID(p.tenant), Sort: p.sort, Compare: compare}.Normalize()
	if err != nil {
		return q, usagef("--%s", bulkhead.AsError(err).Message)
	}
	return q, nil
}

// compareCommand makes a command that compares a period, by default this month or, if it is split
// by month, all time. It can be named in several ways, of which only one may be used.
func (p *period) compareCommand(c *cobra.Command, run func(*cobra.Command, ledger.Query) error) *cobra.Command {
	words := make([]bool, len(ledger.RelativePeriods()))
	for i, word := range ledger.RelativePeriods() {
		c.Flags().BoolVar(&words[i], word, false, "same as PERIOD "+word)
	}
	p.flags(c)
	c.Args = cobra.ArbitraryArgs
	c.RunE = func(cmd *cobra.Command, args []string) error {
		for i, word := range ledger.RelativePeriods() {
			if words[i] {
				args = append(args, word)
			}
		}
		switch given := p.from != "" || p.to != ""; {
		case len(args) > 1 || len(args) == 1 && given:
			return usagef("%s: want one period, not several (see --help)", cmd.CommandPath())
		case len(args) == 1:
			p.from, p.to = args[0], args[0]
		case !given && !slices.Contains(p.by, "month"):
			p.from, p.to = "month", "month"
		}
		q, err := p.query(true)
		switch {
		case err != nil && len(args) == 1:
			return usagef("%s", strings.Replace(err.Error(), "--to:", "PERIOD:", 1))
		case err != nil:
			return err
		}
		return run(cmd, q)
	}
	return c
}

func (a *app) usageCommand() *cobra.Command {
	var p period
	var v view
	c := p.compareCommand(&cobra.Command{
		Use: "usage [PERIOD]", Short: "Who spent what: this month so far, dearest first, compared with last month",
		Long: "Who spent what: this month so far, dearest first, compared with the same days of last month.\n\n" +
			"PERIOD is today, yesterday, week or month, or such as 2026, 2026-11, 2026-W48 or 2026-11-30. Days are those of each\n" +
			"tenant's time zone. A month is compared with the month before, a report by day, week or month line by line, an hour\n" +
			"with the same one a day before, anything else with as many days before. Of what has not ended the same time counts\n" +
			"on both sides.",
	}, func(cmd *cobra.Command, q ledger.Query) error {
		if q.Sort == "" && !ledger.IsChronological(q.By) {
			q.Sort = "cost"
		}
		v.sort = q.Sort
		return a.bill(cmd, &v, "/usage", q, len(q.By), q.Columns())
	})
	p.byFlag(c)
	c.Flags().StringVar(&p.sort, "sort", "", "order by a column of figures, the largest first (default: cost, or by time if split by it)")
	v.flags(c)
	c.AddCommand(a.usageExplainCommand(), a.usageDigestCommand(),
		a.usageReportCommand("report", "Sum the ledger for scripts: since ever, every column, in the order of the names", output.FormatTable),
		a.usageReportCommand("export", "Write the ledger split by every name, as CSV unless -o says else", output.FormatCSV))
	return c
}

func (a *app) usageExplainCommand() *cobra.Command {
	var p period
	var v view
	c := p.compareCommand(&cobra.Command{
		Use: "explain [PERIOD]", Short: "Why the bill grew or shrank, the largest cause first",
		Long: "Why the bill grew or shrank: this month so far, compared with the same days of last month, the largest cause first.\n" +
			"The causes add up to the difference exactly. A table has the first ten, --top 0 all. PERIOD is as of bulkhead usage.",
	}, func(cmd *cobra.Command, q ledger.Query) error {
		if a.isTableOutput() {
			if err := a.bill(cmd, &view{}, "/usage", q, 0, q.Columns()); err != nil {
				return err
			}
			if !cmd.Flags().Changed("top") {
				v.top = 10
			}
		}
		q.Compare = false
		return a.bill(cmd, &v, "/usage/explain", q, 4, []string{"cause", "tenant", "project", "model", "cost", "currency"})
	})
	v.flags(c)
	return c
}

// usageReportCommand makes a command for scripts. With csv as its format it is split by every name.
func (a *app) usageReportCommand(name, short string, byDefault output.Format) *cobra.Command {
	p := period{by: ledger.Dimensions()}
	var layout, out string
	var utc bool
	c := &cobra.Command{
		Use: name, Short: short, Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if strings.HasSuffix(out, ".parquet") {
				layout = "parquet"
			}
			if layout != "" && layout != "parquet" {
				return usagef("--format %s: want parquet, or -o csv, json or yaml", layout)
			}
			a.output = cmp.Or(a.output, byDefault)
			q, err := p.query(false)
			if err != nil {
				return err
			}
			q.UTC = utc
			t, rows, err := a.usage(cmd, "/usage", q, q.Columns())
			if err == nil && a.output == output.FormatTable && len(rows) > 0 && !ledger.IsChronological(q.By) {
				err = a.addTrend(cmd, q, &t)
			}
			if err != nil {
				return err
			}
			if a.output == output.FormatTable && !a.wide && len(rows) > 0 {
				t = t.WithoutZeroColumns(append([]string{"requests", "cost"}, q.By...))
			}
			var text bytes.Buffer
			to := a.streams.Out
			if out != "" {
				a.streams.Out = &text
			}
			if layout == "" {
				err = a.print(t, rows)
			} else {
				err = archive.Export(a.streams.Out, rows)
			}
			if a.streams.Out = to; err != nil || out == "" {
				return err
			}
			return os.WriteFile(out, text.Bytes(), 0o600)
		},
	}
	c.Flags().BoolVar(&utc, "utc", false, "days and hours are those of UTC, not of each tenant's time zone")
	if p.flags(c); byDefault != output.FormatCSV {
		p.byFlag(c)
	} else {
		c.Flags().StringVar(&layout, "format", "", "parquet: a file for DuckDB, ClickHouse, pandas and the like")
		c.Flags().StringVar(&out, "out", "", "write to this file")
	}
	return c
}

// bill asks for a report of which the first names columns are no figures, and prints it.
func (a *app) bill(cmd *cobra.Command, v *view, path string, q ledger.Query, names int, columns []string) error {
	t, rows, err := a.usage(cmd, path, q, columns)
	if err != nil {
		return err
	}
	return a.printBill(v, names, t, rows)
}

// usage asks the node for a report with these columns. The table has the same as the rows.
func (a *app) usage(cmd *cobra.Command, path string, q ledger.Query, columns []string) (t output.Table, rows []json.RawMessage, err error) {
	ask := query("by", strings.Join(q.By, ","), "from", q.From, "to", q.To, "tenant", string(q.Tenant), "sort", q.Sort)
	if q.UTC {
		ask.Set("utc", "true")
	}
	if q.Compare {
		ask.Set("compare", "true")
	}
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: path, Query: ask}, &rows); err != nil {
		return t, nil, err
	}
	if t, err = output.TableFromJSON(rows); len(rows) == 0 {
		t.Columns = columns
	}
	return t, rows, err
}
