package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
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

func (a *app) reconcileCommand() *cobra.Command {
	var tenant, metrics string
	var since time.Duration
	var resolve bool
	c := &cobra.Command{
		Use: "reconcile PROVIDER[,PROVIDER...] FILE...", Short: "Compare what a provider charges with the ledger; exit 1 if something differs",
		Long: "Compare what a provider charges with what the ledger has of the Provider objects with these names, for the days in the files.\n" +
			"Known are the usage and the costs of OpenAI and Anthropic, as CSV and as the JSON of their APIs, AWS's CUR 2.0, Google's billing\n" +
			"export, and FOCUS of Azure, AWS and Google. Tokens are compared first, then money; the last column says what to look at. If one\n" +
			"file has the tokens and another one the money, give both.",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return usagef("want PROVIDER and at least one FILE")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			files, err := readInvoice(args[1:], since)
			if err != nil {
				return err
			}
			for {
				booked, err := a.booked(cmd, tenant, strings.Split(args[0], ","), files)
				if err != nil {
					return err
				}
				r := invoice.Compare(files, booked, time.Now())
				if !resolve || len(r.Resolved) == 0 {
					return errors.Join(writeMetrics(metrics, args[0], r), a.printReconciled(r))
				}
				resolve = false // the next round shows what is left
				for _, c := range r.Resolved {
					if err := a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/corrections", Body: c}, nil); err != nil {
						return err
					}
				}
			}
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant: the files are of its own account")
	durationVar(c.Flags(), &since, "since", 0, "only the days that began in this time, such as 7d for a job that runs each day")
	c.Flags().StringVar(&metrics, "metrics", "", "write the differences to this file, from which Prometheus's node exporter (textfile) has them")
	c.Flags().BoolVar(&resolve, "resolve", false, "charge tenants for attempts that broke off, where these explain a day's difference exactly; wants --reason")
	return c
}

// readInvoice reads files of a provider, without the days before since; 0 = all days.
func readInvoice(names []string, since time.Duration) ([]*invoice.File, error) {
	var files []*invoice.File
	lines := 0
	for _, name := range names {
		in, err := os.Open(name)
		if err != nil {
			return nil, fmt.Errorf("read the provider's file: %w", err)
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
		return nil, fmt.Errorf("%s: no usage", strings.Join(names, ", "))
	}
	return files, nil
}

// booked returns the ledger's rows of the providers with these names for the days of the files, of all
// tenants that the caller may see.
func (a *app) booked(cmd *cobra.Command, tenant string, providers []string, files []*invoice.File) ([]invoice.LedgerRow, error) {
	first, last := "~", ""
	for _, f := range files {
		if len(f.Lines) > 0 {
			first, last = min(first, f.First), max(last, f.Last)
		}
	}
	var rows, out []invoice.LedgerRow
	q := query("by", "tenant,day,provider,upstream_model", "from", first, "to", last, "utc", "true", "tenant", tenant)
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/usage", Query: q}, &rows); err != nil {
		return nil, err
	}
	for _, r := range rows {
		if slices.Contains(providers, r.Provider) {
			out = append(out, r)
		}
	}
	if out == nil {
		return nil, a.everHad(cmd, providers)
	}
	return out, nil
}

// everHad fails if neither the ledger nor the desired state has any of the providers.
func (a *app) everHad(cmd *cobra.Command, providers []string) error {
	var rows []invoice.LedgerRow
	var list wire.Objects
	err := errors.Join(
		a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/usage", Query: query("by", "provider")}, &rows),
		a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/objects", Query: query("kind", string(manifest.KindProvider))}, &list))
	if err == nil && !slices.ContainsFunc(rows, func(r invoice.LedgerRow) bool { return slices.Contains(providers, r.Provider) }) &&
		!slices.ContainsFunc(list.Objects, func(o manifest.Object) bool { return slices.Contains(providers, o.Name) }) {
		return fmt.Errorf("there never was a provider %s: see bulkhead get Provider", strings.Join(providers, ", "))
	}
	return err
}

// writeMetrics replaces a file, unless its name is "", by what has to be looked into and the time of the comparison, in
// Prometheus's text format.
func writeMetrics(name, provider string, r *invoice.Result) error {
	if name == "" {
		return nil
	}
	text := fmt.Sprintf("bulkhead_invoice_compared_seconds{provider=%q} %d\n", provider, time.Now().Unix())
	for _, f := range r.Findings {
		if !f.Verdict.OK() {
			text += fmt.Sprintf("bulkhead_invoice_off_percent{provider=%q,model=%q,verdict=%q,currency=%q} %s\n", provider, output.Printable(f.Model), f.Verdict, f.Currency, f.DiffPercent)
		}
	}
	if err := os.WriteFile(name+".tmp", []byte(text), 0o644); err != nil {
		return fmt.Errorf("write metrics: %w", err)
	}
	return os.Rename(name+".tmp", name)
}

func (a *app) printReconciled(r *invoice.Result) error {
	t, differ := output.NewTable("model", "verdict", "first", "last", "tokens_there", "tokens_here", "charged", "booked", "currency", "off_%", "why"), 0
	for i := range r.Findings {
		f := &r.Findings[i]
		t.Add(f.Model, string(f.Verdict), f.First, f.Last, strconv.FormatInt(f.InvoiceTokens.Total(), 10), strconv.FormatInt(f.LedgerTokens.Total(), 10),
			amount(f.InvoiceCost), amount(f.LedgerCost), f.Currency, f.DiffPercent, f.Reason)
		if !f.Verdict.OK() {
			differ++
		}
	}
	if err := a.print(t, r); err != nil {
		return err
	}
	if a.isTableOutput() {
		a.printSums(r)
		for _, f := range r.Files {
			for _, currency := range slices.Sorted(maps.Keys(f.SkippedCost)) {
				fmt.Fprintf(a.streams.Out, "Left out: %d lines of services without models, %s %s.\n", f.Skipped, f.SkippedCost[currency], currency)
			}
		}
	}
	if differ > 0 {
		return fmt.Errorf("%d of %d lines differ", differ, len(r.Findings))
	}
	return nil
}

// printSums says how much is charged and booked in each currency or, if the files have no money, how many of their
// tokens the ledger has.
func (a *app) printSums(r *invoice.Result) {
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
		charged, booked := sums[currency][0], sums[currency][1]
		where := [...]string{"more there than here", "apart", "more here than there"}[booked.Cmp(charged)+1]
		if currency != "" || !charged.IsZero() { // else of what had no price
			fmt.Fprintf(a.streams.Out, "Charged %s, booked %s %s: %s %s.\n", charged, booked, currency, booked.Minus(charged).Abs(), where)
		}
	}
}

func amount(t *bulkhead.Total) string {
	if t == nil {
		return ""
	}
	return t.String()
}
