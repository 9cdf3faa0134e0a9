package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// usageFlags holds the flags that select and group a usage report.
type usageFlags struct {
	from, to, tenant, sortColumn string
	groupBy                      []string
}

func (p *usageFlags) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&p.from, "from", "", "start of the report: today, yesterday, week, month, 2026, 2026-11, 2026-W48 or 2026-11-30")
	c.Flags().StringVar(&p.to, "to", "", "end of the report, in the same form as --from (default: now)")
	c.Flags().StringVar(&p.tenant, "tenant", "", "show only this tenant")
}

func (p *usageFlags) addGroupByFlag(c *cobra.Command) {
	c.Flags().StringSliceVar(&p.groupBy, "by", []string{"tenant"}, "group by any of "+strings.Join(ledger.Dimensions(), ","))
}

// query validates the flags as the node would, and returns the normalized query.
func (p *usageFlags) query(compare bool) (ledger.Query, error) {
	for _, name := range p.groupBy {
		if slices.Contains(logGroupByFields(), name) && !slices.Contains(ledger.Dimensions(), name) {
			return ledger.Query{}, usageErrorf("--by %s is available only from the request log: bulkhead logs --tenant TENANT --by %s",
				name, name)
		}
	}
	q := ledger.Query{By: p.groupBy, From: p.from, To: p.to, Now: time.Now(),
		Tenant: bulkhead.TenantID(p.tenant), Sort: p.sortColumn, Compare: compare}
	q, err := q.Normalize()
	if err != nil {
		return q, usageErrorf("--%s", bulkhead.AsError(err).Message)
	}
	return q, nil
}

// configurePeriodComparisonCommand sets up c to compare a period with the previous period. The period is given by an
// argument, a flag such as --week, or --from and --to. The default is the current month, or all time if the
// report is grouped by month.
func (p *usageFlags) configurePeriodComparisonCommand(c *cobra.Command, run func(*cobra.Command, ledger.Query) error) *cobra.Command {
	periodFlags := make([]bool, len(ledger.RelativePeriods()))
	for i, word := range ledger.RelativePeriods() {
		c.Flags().BoolVar(&periodFlags[i], word, false, "same as PERIOD "+word)
	}
	p.addFlags(c)
	c.Args = cobra.ArbitraryArgs
	c.RunE = func(cmd *cobra.Command, args []string) error {
		for i, word := range ledger.RelativePeriods() {
			if periodFlags[i] {
				args = append(args, word)
			}
		}
		given := p.from != "" || p.to != ""
		switch {
		case len(args) > 1, len(args) == 1 && given:
			return commandErrorf(cmd, "expected one period (see --help)")
		case len(args) == 1:
			p.from, p.to = args[0], args[0]
		case !given && !slices.Contains(p.groupBy, "month"):
			p.from, p.to = "month", "month"
		}
		q, err := p.query(true)
		switch {
		case err != nil && len(args) == 1:
			return usageErrorf("%s", strings.Replace(err.Error(), "--to:", "PERIOD:", 1))
		case err != nil:
			return err
		}
		return run(cmd, q)
	}
	return c
}

func (a *app) usageCommand() *cobra.Command {
	var p usageFlags
	var v costReportOptions
	c := p.configurePeriodComparisonCommand(&cobra.Command{
		Use: "usage [PERIOD]", Short: "Show usage and cost by tenant, compared with the previous period",
		Long: "Show usage and cost, highest cost first. By default, this month so far is compared with the same days of last month.\n\n" +
			"PERIOD is today, yesterday, week, month, or a date such as 2026, 2026-11, 2026-W48 or 2026-11-30, in each tenant's\n" +
			"time zone. A month is compared with the previous month, and any other period with the same number of preceding days.\n" +
			"A report by day, week or month is compared row by row, and an hour with the same hour of the previous day. If the\n" +
			"period has not ended, both sides count the same elapsed time.",
	}, func(cmd *cobra.Command, q ledger.Query) error {
		if q.Sort == "" && !ledger.IsChronological(q.By) {
			q.Sort = "cost"
		}
		v.sortColumn = q.Sort
		return a.fetchAndPrintCostReport(cmd.Context(), &v, q)
	})
	p.addGroupByFlag(c)
	c.Flags().StringVar(&p.sortColumn, "sort", "", "sort by this numeric column, descending (default: cost, or time if grouped by time)")
	v.addFlags(c)
	c.AddCommand(a.usageExplainCommand(), a.dailyUsageReportCommand(),
		a.usageReportCommand("report", "Print usage for scripts: all time, all columns, sorted by name", output.FormatTable),
		a.usageReportCommand("export", "Export usage grouped by every dimension, as CSV by default", output.FormatCSV))
	return c
}

func (a *app) usageExplainCommand() *cobra.Command {
	var p usageFlags
	var v costReportOptions
	c := p.configurePeriodComparisonCommand(&cobra.Command{
		Use: "explain [PERIOD]", Short: "Explain the change in cost, largest cause first",
		Long: "Explain the change in cost, largest cause first. By default it compares this month so far with the same days of\n" +
			"last month. The causes add up to the difference exactly. A table shows the first ten; use --top 0 for all.\n" +
			"PERIOD is as for bulkhead usage.",
	}, func(cmd *cobra.Command, q ledger.Query) error {
		if a.isTableOutput() {
			if err := a.fetchAndPrintCostReport(cmd.Context(), &costReportOptions{}, q); err != nil {
				return err
			}
			if !cmd.Flags().Changed("top") {
				v.maxRows = 10
			}
		}
		api, err := a.newClient()
		if err != nil {
			return err
		}
		rows, err := api.ExplainUsage(cmd.Context(), usageFilter(q))
		if err != nil {
			return err
		}
		t, err := reportTable(rows, []string{"cause", "tenant", "project", "model", "cost", "currency"})
		if err != nil {
			return err
		}
		return a.printCostReport(&v, 4, t, rows)
	})
	v.addFlags(c)
	return c
}

// usageReportCommand returns the command "usage report" or, if defaultFormat is CSV, the command "usage export",
// which always groups by every dimension.
func (a *app) usageReportCommand(name, short string, defaultFormat output.Format) *cobra.Command {
	p := usageFlags{groupBy: ledger.Dimensions()}
	var fileFormat, out string
	var utc bool
	c := &cobra.Command{
		Use: name, Short: short, Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if strings.HasSuffix(out, ".parquet") {
				fileFormat = "parquet"
			}
			if fileFormat != "" && fileFormat != "parquet" {
				return usageErrorf("--format %s: expected parquet; use -o for csv, json or yaml", fileFormat)
			}
			a.outputFlag = cmp.Or(a.outputFlag, defaultFormat)
			q, err := p.query(false)
			if err != nil {
				return err
			}
			q.UTC = utc
			if out == "" {
				return a.printUsageReport(cmd.Context(), q, fileFormat == "parquet")
			}

			// Buffer the report, so that a failure leaves an existing file untouched.
			var report bytes.Buffer
			a.streams.Out = &report
			if err := a.printUsageReport(cmd.Context(), q, fileFormat == "parquet"); err != nil {
				return err
			}
			return os.WriteFile(out, report.Bytes(), 0o600)
		},
	}
	c.Flags().BoolVar(&utc, "utc", false, "use UTC for days and hours instead of each tenant's time zone")
	p.addFlags(c)
	if defaultFormat != output.FormatCSV {
		p.addGroupByFlag(c)
	} else {
		c.Flags().StringVar(&fileFormat, "format", "", "file format: parquet, for DuckDB, ClickHouse, pandas and similar tools")
		c.Flags().StringVar(&out, "out", "", "write to this file")
	}
	return c
}

// printUsageReport prints the report for q without rounding or totals, in the format of -o or as Parquet.
func (a *app) printUsageReport(ctx context.Context, q ledger.Query, asParquet bool) error {
	t, rows, err := a.fetchUsage(ctx, q)
	if err != nil {
		return err
	}
	if asParquet {
		return archive.Export(a.streams.Out, rows)
	}
	if a.isTableOutput() && len(rows) > 0 {
		if !ledger.IsChronological(q.By) {
			if err := a.addCostSparklines(ctx, q, &t); err != nil {
				return err
			}
		}
		if !a.showAllColumns {
			t = t.WithoutZeroColumns(append([]string{"requests", "cost"}, q.By...))
		}
	}
	return a.print(t, rows)
}

// fetchAndPrintCostReport runs the report for q and prints it with printCostReport.
func (a *app) fetchAndPrintCostReport(ctx context.Context, v *costReportOptions, q ledger.Query) error {
	t, rows, err := a.fetchUsage(ctx, q)
	if err != nil {
		return err
	}
	return a.printCostReport(v, len(q.By), t, rows)
}

// fetchUsage runs the report for q on the node, and returns it both as a table and as JSON rows.
func (a *app) fetchUsage(ctx context.Context, q ledger.Query) (output.Table, []json.RawMessage, error) {
	api, err := a.newClient()
	if err != nil {
		return output.Table{}, nil, err
	}
	rows, err := api.UsageReport(ctx, wire.UsageQuery{
		UsageFilter: usageFilter(q), By: strings.Join(q.By, ","), Sort: q.Sort, UTC: q.UTC, Compare: q.Compare,
	})
	if err != nil {
		return output.Table{}, nil, err
	}
	t, err := reportTable(rows, q.Columns())
	return t, rows, err
}

func usageFilter(q ledger.Query) wire.UsageFilter {
	return wire.UsageFilter{From: q.From, To: q.To, Tenant: string(q.Tenant)}
}

// reportTable converts the rows of a report to a table. An empty report gets the given columns.
func reportTable(rows []json.RawMessage, columns []string) (output.Table, error) {
	if len(rows) == 0 {
		return output.NewTable(columns...), nil
	}
	return output.TableFromJSON(rows)
}
