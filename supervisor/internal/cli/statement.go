package cli

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
	"golang.org/x/mod/sumdb/note"
)

func (a *app) statementCommand() *cobra.Command {
	return group("statement", "What a tenant is charged for a month, signed", a.statementListCommand(), a.statementShowCommand(), a.statementVerifyCommand(), a.statementCorrectCommand())
}

func (a *app) statementListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List the closed months; a month is closed three days after its end", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var months []wire.ClosedMonth
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/statements", Query: query("tenant", tenant)}, &months); err != nil {
				return err
			}
			t := output.NewTable("tenant", "month", "bytes")
			for _, m := range months {
				t.Add(string(m.Tenant), m.Month, strconv.FormatInt(m.Bytes, 10))
			}
			return a.print(t, months)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant")
	return c
}

func (a *app) statementShowCommand() *cobra.Command {
	var tenant, file string
	c := &cobra.Command{
		Use: "show MONTH --tenant T [-f FILE]", Short: "Show the statement of a month, such as 2026-11; -f saves it with its signature", Args: exactArgs("MONTH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := required(cmd, "tenant"); err != nil {
				return err
			}
			if _, err := time.Parse("2006-01", args[0]); err != nil {
				return usagef("%q is no month such as 2026-11", args[0])
			}
			var s wire.Statement
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/statements/" + tenant + "/" + args[0]}, &s); err != nil {
				return err
			}
			if file != "" {
				if err := os.WriteFile(file, []byte(s.Note), 0o600); err != nil {
					return fmt.Errorf("save statement: %w", err)
				}
				return nil
			}
			var k wire.AuditKey
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/audit/key"}, &k); err != nil {
				return err
			}
			key, err := note.NewVerifier(k.Key)
			if err != nil {
				return fmt.Errorf("read the node's key: %w", err)
			}
			return a.printStatement([]byte(s.Note), key, tenant, args[0])
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "whose (required)")
	f.StringVarP(&file, "file", "f", "", "save it here, for bulkhead statement verify")
	return c
}

func (a *app) statementVerifyCommand() *cobra.Command {
	var key string
	c := &cobra.Command{
		Use: "verify FILE --key KEY", Short: "Check a saved statement without any node, and show it: its signature, and that its lines add up", Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := required(cmd, "key"); err != nil {
				return err
			}
			verifier, err := readVerifier(key)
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
	c.Flags().StringVar(&key, "key", "", "the public key, or a file with it (see bulkhead audit key; required)")
	return c
}

func (a *app) statementCorrectCommand() *cobra.Command {
	var c command.CorrectUsage
	var tenant, cost, evidence string
	cmd := &cobra.Command{
		Use: "correct DAY --tenant T --provider P --model M --cost AMOUNT --evidence FILE --reason TEXT", Short: "Charge a tenant more or less for a day, such as -1.50 as a refund", Args: exactArgs("DAY"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := required(cmd, "tenant", "provider", "model", "cost", "evidence", "reason"); err != nil {
				return err
			}
			if c.Amount, err = bulkhead.ParseTotal(cost); err != nil {
				return usagef("--cost %q is no amount such as -1.50", cost)
			}
			letter, err := os.ReadFile(evidence)
			if err != nil {
				return fmt.Errorf("read evidence: %w", err)
			}
			c.Tenant, c.Day, c.Evidence = bulkhead.TenantID(tenant), args[0], fmt.Sprintf("%x", sha256.Sum256(letter))
			return a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/corrections", Body: c}, nil)
		},
	}
	f := cmd.Flags()
	f.StringVar(&tenant, "tenant", "", "whose charge (required)")
	f.StringVar(&c.Provider, "provider", "", "name of the Provider (required)")
	f.StringVar(&c.Model, "model", "", "as the provider names it (required)")
	f.StringVar(&cost, "cost", "", "added to what is charged; below 0 it is given back (required)")
	f.StringVar(&c.Currency, "currency", "USD", "of the cost")
	f.StringVar(&c.Kind, "kind", "refund", "refund or price")
	f.StringVar(&evidence, "evidence", "", "a letter or an invoice, whose SHA-256 is kept: it corrects a day of a model once (required)")
	return cmd
}

// printStatement prints a statement that holds, and its totals after a table of its lines. It must be
// of the tenant and month, unless those are empty.
func (a *app) printStatement(signed []byte, key note.Verifier, tenant, month string) error {
	s, err := archive.VerifyStatement(signed, key)
	if err != nil {
		return fmt.Errorf("the statement does not hold: %w", err)
	}
	if tenant != "" && (string(s.Tenant) != tenant || s.Month != month) {
		return fmt.Errorf("the node sent the statement of %s for %s", s.Tenant, s.Month)
	}
	switch a.output {
	case output.FormatHTML:
		return s.WriteHTML(a.streams.Out)
	case output.FormatFOCUS:
		t := output.Table{}
		if t.Columns, t.Rows, err = s.FOCUS(); err != nil {
			return err
		}
		return t.WriteCSV(a.streams.Out, a.excel)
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
	if err := a.print(t.Select("month", "cost_center", "project", "env", "model", "requests", "input_tokens", "output_tokens", "cost", "currency"), s); err != nil {
		return err
	}
	if len(s.Totals) == 0 {
		s.Totals = []archive.Total{{}} // whose statement it is stands here
	}
	for _, sum := range s.Totals {
		if _, err := fmt.Fprintf(a.streams.Out, "%s, %s: %s %s\n", s.Tenant, s.Month, sum.Cost, sum.Currency); err != nil {
			return err
		}
	}
	return nil
}
