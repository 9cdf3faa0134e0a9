package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/invoice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) reconcileInvoicesCommand() *cobra.Command {
	var tenant, metrics string
	var since time.Duration
	var resolve bool
	c := &cobra.Command{
		Use: "reconcile PROVIDER[,PROVIDER...] FILE...", Short: "Compare a provider's invoice with the ledger; exit with 1 if they differ",
		Long: "Compare a provider's invoice with the ledger's usage of the named Providers, for the days that the files cover.\n\n" +
			"Supported files are the usage and cost exports of OpenAI and Anthropic (CSV or API JSON), AWS CUR 2.0, Google's billing\n" +
			"export, and FOCUS exports of Azure, AWS and Google. Tokens are compared first, then costs; the last column explains each\n" +
			"difference. If tokens and costs are in separate files, pass both.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return commandErrorf(cmd, "expected PROVIDER and at least one FILE")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			files, err := readInvoiceFiles(args[1:], since)
			if err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			for {
				rows, err := fetchLedgerRows(cmd.Context(), api, tenant, strings.Split(args[0], ","), files)
				if err != nil {
					return err
				}
				r := invoice.Compare(files, rows, time.Now())
				if !resolve || len(r.Resolved) == 0 {
					return errors.Join(writeReconciliationMetrics(metrics, args[0], r), a.printReconciliation(r))
				}
				resolve = false // Compare once more to show the remaining differences.
				for _, c := range r.Resolved {
					if err := api.CorrectCharge(cmd.Context(), wire.ChargeCorrection(c)); err != nil {
						return err
					}
				}
			}
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "compare only this tenant's usage, if it has its own provider account")
	durationVar(c.Flags(), &since, "since", 0, "compare only this recent period, such as 7d for a daily job")
	c.Flags().StringVar(&metrics, "metrics", "", "write the differences to this file for the Prometheus node exporter's textfile collector")
	c.Flags().BoolVar(&resolve, "resolve", false,
		"charge tenants for interrupted attempts that exactly explain a day's difference; requires --reason")
	return c
}

// readInvoiceFiles reads a provider's invoice files. If since is positive, it drops the days before that time.
func readInvoiceFiles(names []string, since time.Duration) ([]*invoice.File, error) {
	var files []*invoice.File
	lines := 0
	for _, name := range names {
		in, err := os.Open(name)
		if err != nil {
			return nil, fmt.Errorf("read invoice: %w", err)
		}
		f, err := invoice.Read(in)
		in.Close()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if since > 0 {
			f.DropBefore(time.Now().UTC().Add(-since).Format(time.DateOnly))
		}
		if same := slices.IndexFunc(files, func(o *invoice.File) bool { return o.SHA256 == f.SHA256 }); same >= 0 {
			return nil, fmt.Errorf("%s and %s have the same content, which would count twice", names[same], name)
		}
		files, lines = append(files, f), lines+len(f.Lines)
	}
	if lines == 0 {
		return nil, fmt.Errorf("%s: no usage was found", strings.Join(names, ", "))
	}
	return files, nil
}

// queryLedgerRows runs a usage report and decodes its rows.
func queryLedgerRows(ctx context.Context, api *client.Client, q wire.UsageQuery) ([]invoice.LedgerRow, error) {
	report, err := api.UsageReport(ctx, q)
	if err != nil {
		return nil, err
	}
	rows := make([]invoice.LedgerRow, len(report))
	for i, raw := range report {
		if err := json.Unmarshal(raw, &rows[i]); err != nil {
			return nil, fmt.Errorf("read usage: %w", err)
		}
	}
	return rows, nil
}

// fetchLedgerRows returns the ledger rows of the named providers for the days that files cover. If tenant
// is empty, it includes all tenants that the caller may see.
func fetchLedgerRows(
	ctx context.Context, api *client.Client, tenant string, providers []string, files []*invoice.File,
) ([]invoice.LedgerRow, error) {
	first, last := "~", "" // "~" sorts after every date.
	for _, f := range files {
		if len(f.Lines) > 0 {
			first, last = min(first, f.First), max(last, f.Last)
		}
	}
	rows, err := queryLedgerRows(ctx, api, wire.UsageQuery{
		UsageFilter: wire.UsageFilter{From: first, To: last, Tenant: tenant},
		By:          "tenant,day,provider,upstream_model",
		UTC:         true,
	})
	if err != nil {
		return nil, err
	}
	rows = slices.DeleteFunc(rows, func(r invoice.LedgerRow) bool { return !slices.Contains(providers, r.Provider) })
	if len(rows) == 0 {
		return nil, checkProvidersExist(ctx, api, providers)
	}
	return rows, nil
}

// checkProvidersExist returns an error if none of the providers exists or has any usage in the ledger,
// which indicates a mistyped name.
func checkProvidersExist(ctx context.Context, api *client.Client, providers []string) error {
	rows, err := queryLedgerRows(ctx, api, wire.UsageQuery{By: "provider"})
	if err != nil {
		return err
	}
	list, err := api.ListObjects(ctx, wire.ObjectsQuery{Kind: string(manifest.KindProvider)})
	if err != nil {
		return err
	}
	hasUsage := slices.ContainsFunc(rows, func(r invoice.LedgerRow) bool { return slices.Contains(providers, r.Provider) })
	exists := slices.ContainsFunc(list.Objects, func(o manifest.Object) bool { return slices.Contains(providers, o.Name) })
	if !hasUsage && !exists {
		return fmt.Errorf("unknown provider %s; see bulkhead provider list", strings.Join(providers, ", "))
	}
	return nil
}

// writeReconciliationMetrics atomically replaces the named file with the mismatches and the time of the comparison, in
// the Prometheus text format. It does nothing if name is empty.
func writeReconciliationMetrics(name, provider string, r *invoice.Result) error {
	if name == "" {
		return nil
	}
	text := fmt.Sprintf("bulkhead_invoice_compared_seconds{provider=%q} %d\n", provider, time.Now().Unix())
	for _, f := range r.Findings {
		if !f.Verdict.OK() {
			text += fmt.Sprintf("bulkhead_invoice_off_percent{provider=%q,model=%q,verdict=%q,currency=%q} %s\n",
				provider, output.Printable(f.Model), f.Verdict, f.Currency, f.DiffPercent)
		}
	}
	if err := os.WriteFile(name+".tmp", []byte(text), 0o644); err != nil {
		return fmt.Errorf("write metrics: %w", err)
	}
	return os.Rename(name+".tmp", name)
}

func (a *app) printReconciliation(r *invoice.Result) error {
	t := output.NewTable("model", "result", "first", "last", "invoice_tokens", "ledger_tokens",
		"invoice_cost", "ledger_cost", "currency", "diff_%", "reason")
	differ := 0
	for i := range r.Findings {
		f := &r.Findings[i]
		t.Add(f.Model, string(f.Verdict), f.First, f.Last, strconv.FormatInt(f.InvoiceTokens.Total(), 10),
			strconv.FormatInt(f.LedgerTokens.Total(), 10),
			formatAmount(f.InvoiceCost), formatAmount(f.LedgerCost), f.Currency, f.DiffPercent, f.Reason)
		if !f.Verdict.OK() {
			differ++
		}
	}
	if err := a.print(t, r); err != nil {
		return err
	}
	if a.isTableOutput() {
		a.printReconcileTotals(r)
		for _, f := range r.Files {
			for _, currency := range slices.Sorted(maps.Keys(f.SkippedCost)) {
				fmt.Fprintf(a.streams.Out, "Skipped %d lines for services without models, %s %s.\n",
					f.Skipped, f.SkippedCost[currency], currency)
			}
		}
	}
	if differ > 0 {
		return fmt.Errorf("%d of %d lines differ", differ, len(r.Findings))
	}
	return nil
}

// printReconcileTotals prints the invoiced and recorded cost per currency or, if the files have no costs,
// the percentage of their tokens that is in the ledger.
func (a *app) printReconcileTotals(r *invoice.Result) {
	if !slices.ContainsFunc(r.Findings, func(f invoice.Finding) bool { return f.InvoiceCost != nil }) {
		fmt.Fprintf(a.streams.Out, "The ledger has %s %% of the tokens in the files.\n", r.Coverage)
		return
	}
	sums, none := map[string][2]bulkhead.Total{}, new(bulkhead.Total)
	for _, f := range r.Findings {
		s := sums[f.Currency]
		sums[f.Currency] = [2]bulkhead.Total{s[0].Plus(*cmp.Or(f.InvoiceCost, none)), s[1].Plus(*cmp.Or(f.LedgerCost, none))}
	}
	for _, currency := range slices.Sorted(maps.Keys(sums)) {
		invoiced, recorded := sums[currency][0], sums[currency][1]
		direction := "difference"
		switch recorded.Cmp(invoiced) {
		case -1:
			direction = "more on the invoice"
		case 1:
			direction = "more in the ledger"
		}
		if currency != "" || !invoiced.IsZero() { // Skip unpriced usage.
			fmt.Fprintf(a.streams.Out, "Invoice %s, ledger %s %s: %s %s.\n", invoiced,
				recorded, currency, recorded.Minus(invoiced).Abs(), direction)
		}
	}
}

func formatAmount(t *bulkhead.Total) string {
	if t == nil {
		return ""
	}
	return t.String()
}
