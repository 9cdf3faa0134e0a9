package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) receiptCommand() *cobra.Command {
	return newCommandGroup("receipt", "Show and verify the signed receipt of a request", a.receiptShowCommand(),
		a.receiptVerifyCommand())
}

func (a *app) receiptShowCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use:   "show REQUEST --tenant TENANT",
		Short: "Print a request's receipt and its proof as JSON; REQUEST is an ID or an x-bulkhead-receipt value",
		Args:  exactArgs("REQUEST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			request := args[0]
			if prefix, id, ok := strings.Cut(request, "/"); ok && tenant == "" {
				tenant, request = prefix, id
			}
			if tenant == "" {
				return requireFlags(cmd, "tenant")
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			p, err := api.Receipt(cmd.Context(), tenant, request)
			if err != nil {
				return err
			}
			text, err := json.MarshalIndent(&p, "", "  ")
			if err != nil {
				return fmt.Errorf("encode receipt: %w", err)
			}
			return output.Write(a.streams.Out, append(text, '\n'))
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant of the request")
	return c
}

func (a *app) receiptVerifyCommand() *cobra.Command {
	var key, request, response, statement string
	c := &cobra.Command{
		Use: "verify FILE --key KEY", Short: "Verify a saved receipt offline, and optionally the request, response and statement",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "key"); err != nil {
				return err
			}
			verifier, err := readVerifierKey(key)
			if err != nil {
				return err
			}
			raw, err := os.ReadFile(args[0])
			if err != nil {
				return fmt.Errorf("read receipt: %w", err)
			}
			r, checkpoint, err := proof.Verify(raw, verifier)
			if err != nil {
				return fmt.Errorf("%s failed verification: %w", args[0], err)
			}
			t := output.NewTable("verified", "detail")
			t.Add("receipt", fmt.Sprintf("%s of %s, %s, %s: %s %s", r.Request, r.Tenant, r.Day, r.Outcome, r.Cost, r.Currency))
			t.Add("checkpoint", fmt.Sprintf("%s, %d receipts", checkpoint.Origin, checkpoint.Size))
			for _, part := range []struct {
				what, path string
				verify     func(content []byte) error
			}{
				{"request", request, func(b []byte) error { return proof.VerifyBody(r, r.RequestHash, b) }},
				{"response", response, func(b []byte) error { return proof.VerifyBody(r, r.ResponseHash, b) }},
				{"statement", statement, func(b []byte) error { return proof.VerifyStatement(r, checkpoint, b, verifier) }},
			} {
				if part.path == "" {
					continue
				}
				content, err := os.ReadFile(part.path)
				if err == nil {
					err = part.verify(content)
				}
				if err != nil {
					return fmt.Errorf("%s %s failed verification: %w", part.what, part.path, err)
				}
				t.Add(part.what, part.path)
			}
			return a.print(t, r)
		},
	}
	f := c.Flags()
	f.StringVar(&key, "key", "", "public key, or a file that contains it (required; see bulkhead audit key)")
	f.StringVar(&request, "request", "", "file with the exact request body")
	f.StringVar(&response, "response", "", "file with the exact response body")
	f.StringVar(&statement, "statement", "", "file with the statement that covers the receipt (see bulkhead statement show)")
	return c
}
