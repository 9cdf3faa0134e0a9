package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) whoamiCommand() *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Show the current identity and permissions", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			w, err := api.Whoami(cmd.Context())
			if err != nil {
				return err
			}
			t := output.NewTable("user", "method", "tenant", "role")
			who := cmp.Or(w.Email, w.Subject)
			for _, role := range w.Platform {
				t.Add(who, w.Method, "", role)
			}
			for _, in := range w.Tenants {
				t.Add(who, w.Method, string(in.Tenant), in.Role)
			}
			if len(t.Rows) == 0 {
				t.Add(who, w.Method, "", "none: ask a platform administrator for a role")
			}
			if err := a.print(t, w); err != nil || !a.isTableOutput() {
				return err
			}
			if w.Note != "" {
				fmt.Fprintf(a.streams.Out, "\n%s\n", output.Printable(w.Note))
			}
			return a.printf("\nPermissions: %s\n", output.Printable(strings.Join(w.Actions, ", ")))
		},
	}
}
