package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) receiptCommand() *cobra.Command {
	return group("receipt", "Prove what a single request was charged, and what was asked and answered", a.receiptShowCommand(), a.receiptVerifyCommand())
}

func (a *app) receiptShowCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "show REQUEST --tenant T", Short: "Print the receipt of a request with its proof, as JSON; REQUEST may also be what the header x-bulkhead-receipt says", Args: exactArgs("REQUEST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			request := args[0]
			if whose, id, ok := strings.Cut(request, "/"); ok && tenant == "" {
				tenant, request = whose, id
			}
			if tenant == "" {
				return required(cmd, "tenant")
			}
			var p wire.ReceiptProof
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/receipts/" + tenant + "/" + request}, &p); err != nil {
				return err
			}
			text, err := json.MarshalIndent(&p, "", "  ")
			if err != nil {
				return fmt.Errorf("encode receipt: %w", err)
			}
			return output.Write(a.streams.Out, append(text, '\n'))
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "whose request it is")
	return c
}

func (a *app) receiptVerifyCommand() *cobra.Command {
	var key, request, answer, statement string
	c := &cobra.Command{
		Use: "verify FILE --key KEY", Short: "Check a saved receipt without any node: that it is on the bill and, if given, that it is of these bytes", Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := required(cmd, "key"); err != nil {
				return err
			}
			verifier, err := readVerifier(key)
			if err != nil {
				return err
			}
			raw, err := os.ReadFile(args[0])
			if err != nil {
				return fmt.Errorf("read receipt: %w", err)
			}
			r, checkpoint, err := proof.Verify(raw, verifier)
			if err != nil {
				return fmt.Errorf("%s does not hold: %w", args[0], err)
			}
			t := output.NewTable("holds", "what")
			t.Add("receipt", fmt.Sprintf("%s of %s, %s, %s: %s %s", r.Request, r.Tenant, r.Day, r.Outcome, r.Cost, r.Currency))
			t.Add("checkpoint", fmt.Sprintf("%s, %d receipts", checkpoint.Origin, checkpoint.Size))
			for _, part := range []struct {
				what, path string
				verify     func(content []byte) error
			}{
				{"request", request, func(b []byte) error { return proof.VerifyBody(r, r.RequestHash, b) }},
				{"answer", answer, func(b []byte) error { return proof.VerifyBody(r, r.ResponseHash, b) }},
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
					return fmt.Errorf("%s %s does not hold: %w", part.what, part.path, err)
				}
				t.Add(part.what, part.path)
			}
			return a.print(t, r)
		},
	}
	f := c.Flags()
	f.StringVar(&key, "key", "", "the public key, or a file with it (see bulkhead audit key; required)")
	f.StringVar(&request, "request", "", "a file with the request's body, as it was sent")
	f.StringVar(&answer, "answer", "", "a file with the answer's body, as it came")
	f.StringVar(&statement, "statement", "", "a file with the statement that has the receipt (see bulkhead statement show)")
	return c
}
