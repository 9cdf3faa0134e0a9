package cli

import (
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) whoamiCommand() *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Print who the token belongs to, and what that admits to", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var w wire.Whoami
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/whoami"}, &w); err != nil {
				return err
			}
			t := output.NewTable("who", "method", "tenant", "role")
			who := firstOf(w.Email, w.Subject)
			for _, role := range w.Platform {
				t.Add(who, w.Method, "", role)
			}
			for _, in := range w.Tenants {
				t.Add(who, w.Method, string(in.Tenant), in.Role)
			}
			if len(t.Rows) == 0 {
				t.Add(who, w.Method, "", "none: ask a platform administrator for a role")
			}
			if a.output == output.FormatTable || a.output == "" {
				if err := t.WriteText(a.streams.Out); err != nil {
					return err
				}
				return output.Write(a.streams.Out, []byte(strings.TrimPrefix("\n"+output.Printable(w.Note)+"\n", "\n\n")+"\nmay: "+output.Printable(strings.Join(w.Actions, ", "))+"\n"))
			}
			return a.print(t, w)
		},
	}
}
