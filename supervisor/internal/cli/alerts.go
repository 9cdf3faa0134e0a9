package cli

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) alertsCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "alerts", Short: "Near limits and unusual usage, the newest first", Args: noArgs,
		Long: "Near limits and unusual usage of the last 40 days, the newest first. Each rule speaks once a day of each subject,\n" +
			"of budgets for a month once a month. A Watch sends alerts to people and programs.\n\nRules:\n" + a.programs.AlertRules,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list []wire.Alert
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/alerts", Query: query("tenant", tenant)}, &list); err != nil {
				return err
			}
			t := output.NewTable("at", "tenant", "id", "rule", "seen_by", "unsent", "text")
			for _, x := range list {
				t.Add(stamp(x.At), string(x.Tenant), x.ID, x.Rule, x.SeenBy, strings.Join(x.Unsent, " "), x.Text)
			}
			return a.print(t, list)
		},
	}
	c.PersistentFlags().StringVar(&tenant, "tenant", "", "only this tenant")
	c.AddCommand(&cobra.Command{
		Use: "ack ID --tenant T --reason TEXT", Short: "Mark an alert as seen, which ends its limits", Args: exactArgs("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := required(cmd, "tenant", "reason"); err != nil {
				return err
			}
			return a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/tenants/" + tenant + "/alerts/" + args[0] + "/ack"}, nil)
		},
	})
	c.AddCommand(&cobra.Command{
		Use: "test WATCH", Short: "Send a test message by a Watch, with --tenant by the tenant's own", Args: exactArgs("WATCH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/alert-rules/" + args[0] + "/test", Query: query("tenant", tenant)}, nil); err != nil {
				return err
			}
			fmt.Fprintln(a.streams.Out, "The message was accepted.")
			return nil
		},
	})
	return c
}

func (a *app) usageDigestCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "digest --tenant T", Short: "Yesterday in a few lines, as each owner gets it by a Watch", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := required(cmd, "tenant"); err != nil {
				return err
			}
			var d wire.Digest
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/tenants/" + tenant + "/digest"}, &d); err != nil {
				return err
			}
			for line := range strings.Lines(d.Text) {
				fmt.Fprintln(a.streams.Out, output.Printable(strings.TrimSuffix(line, "\n")))
			}
			return nil
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "whose (required)")
	return c
}
