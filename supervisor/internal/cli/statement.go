package cli

import (
	"crypto/sha256"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
	"golang.org/x/mod/sumdb/note"
)

func (a *app) statementCommand() *cobra.Command {
	return newCommandGroup("statement", "Show and verify signed monthly statements", a.statementListCommand(),
		a.statementShowCommand(), a.statementVerifyCommand(), a.billingCorrectionCommand())
}

func (a *app) statementListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List the closed months; a month is closed three days after it ends", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			months, err := api.ListStatements(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			t := output.NewTable("tenant", "month", "bytes")
			for _, m := range months {
				t.Add(string(m.Tenant), m.Month, strconv.FormatInt(m.Bytes, 10))
			}
			return a.print(t, months)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "show only this tenant")
	return c
}

func (a *app) statementShowCommand() *cobra.Command {
	var tenant, file string
	c := &cobra.Command{
		Use: "show MONTH --tenant TENANT [-f FILE]", Short: "Show the statement for a month such as 2026-11, or save it with its signature",
		Args: exactArgs("MONTH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "tenant"); err != nil {
				return err
			}
			if _, err := time.Parse("2006-01", args[0]); err != nil {
				return usageErrorf("%q is not a month such as 2026-11", args[0])
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			s, err := api.Statement(cmd.Context(), tenant, args[0])
			if err != nil {
				return err
			}
			if file != "" {
				if err := os.WriteFile(file, []byte(s.Note), 0o600); err != nil {
					return fmt.Errorf("save statement: %w", err)
				}
				return nil
			}
			key, err := fetchVerifierKey(cmd.Context(), api)
			if err != nil {
				return err
			}
			return a.printStatement([]byte(s.Note), key, tenant, args[0])
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "tenant name (required)")
	f.StringVarP(&file, "file", "f", "", "save the signed statement to this file, for bulkhead statement verify")
	return c
}

func (a *app) statementVerifyCommand() *cobra.Command {
	var key string
	c := &cobra.Command{
		Use: "verify FILE --key KEY", Short: "Verify the signature and totals of a saved statement offline, and show it",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "key"); err != nil {
				return err
			}
			verifier, err := readVerifierKey(key)
			if err != nil {
				return err
			}
			signed, err := os.ReadFile(args[0])
			if err != nil {
				return fmt.Errorf("read statement: %w", err)
			}
			return a.printStatement(signed, verifier, "", "")
		},
	}
	c.Flags().StringVar(&key, "key", "", "public key, or a file that contains it (required; see bulkhead audit key)")
	return c
}

func (a *app) billingCorrectionCommand() *cobra.Command {
	var c wire.ChargeCorrection
	var tenant, cost, evidence string
	cmd := &cobra.Command{
		Use:   "correct DAY --tenant TENANT --provider P --model M --cost AMOUNT --evidence FILE --reason TEXT",
		Short: "Adjust a tenant's charge for a day, such as -1.50 for a refund", Args: exactArgs("DAY"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := requireFlags(cmd, "tenant", "provider", "model", "cost", "evidence", "reason"); err != nil {
				return err
			}
			if c.Amount, err = bulkhead.ParseTotal(cost); err != nil {
				return usageErrorf("--cost %q is not an amount such as -1.50", cost)
			}
			document, err := os.ReadFile(evidence)
			if err != nil {
				return fmt.Errorf("read evidence: %w", err)
			}
			c.Tenant = bulkhead.TenantID(tenant)
			c.Day = args[0]
			c.Evidence = fmt.Sprintf("%x", sha256.Sum256(document))
			api, err := a.newClient()
			if err != nil {
				return err
			}
			return api.CorrectCharge(cmd.Context(), c)
		},
	}
	f := cmd.Flags()
	f.StringVar(&tenant, "tenant", "", "tenant name (required)")
	f.StringVar(&c.Provider, "provider", "", "name of the Provider (required)")
	f.StringVar(&c.Model, "model", "", "the provider's name for the model (required)")
	f.StringVar(&cost, "cost", "", "amount to add to the charge; negative for a refund (required)")
	f.StringVar(&c.Currency, "currency", "USD", "currency of the amount")
	f.StringVar(&c.Kind, "kind", "refund", "kind of correction: refund or price")
	f.StringVar(&evidence, "evidence", "", "supporting document; its SHA-256 is recorded and can be used once per day and model (required)")
	return cmd
}

// printStatement verifies the signature of a monthly billing statement and prints it. If tenant is not empty, the
// statement must be for that tenant and month.
func (a *app) printStatement(signed []byte, key note.Verifier, tenant, month string) error {
	s, err := archive.VerifyStatement(signed, key)
	if err != nil {
		return fmt.Errorf("the statement failed verification: %w", err)
	}
	if tenant != "" && (string(s.Tenant) != tenant || s.Month != month) {
		return fmt.Errorf("the node returned the wrong statement: tenant %s, month %s", s.Tenant, s.Month)
	}
	switch a.outputFlag {
	case output.FormatHTML:
		return s.WriteHTML(a.streams.Out)
	case output.FormatFOCUS:
		t := output.Table{}
		if t.Columns, t.Rows, err = s.FOCUS(); err != nil {
			return err
		}
		return t.WriteCSV(a.streams.Out, a.writeCSVBOM)
	}
	t, err := output.TableFromJSON(s.Lines)
	if err != nil {
		return err
	}
	for _, c := range s.Corrections {
		t.AddNamed(
			[]string{"month", "cost_center", "model", "provider", "cost", "currency"},
			[]string{c.Day[:len("2006-01")], c.CostCenter, "correction of " + c.Model, c.Provider, c.Amount.String(), c.Currency},
		)
	}
	if !a.isTableOutput() {
		return a.print(t, s)
	}
	if err := a.print(t.Select("month", "cost_center", "project", "env", "model", "requests",
		"input_tokens", "output_tokens", "cost", "currency"), s); err != nil {
		return err
	}
	if len(s.Totals) == 0 {
		s.Totals = []archive.Total{{}} // Print the tenant and month even without a total.
	}
	for _, sum := range s.Totals {
		if _, err := fmt.Fprintf(a.streams.Out, "%s, %s: %s %s\n", s.Tenant, s.Month, sum.Cost, sum.Currency); err != nil {
			return err
		}
	}
	return nil
}
