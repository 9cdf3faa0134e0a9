package cli

import (
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) alertsCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "alerts", Short: "List budget and usage alerts, newest first", Args: noArgsOrList,
		Long: "List the alerts of the last 40 days, newest first. A rule fires at most once a day per subject, or once a month\n" +
			"for a monthly budget. An AlertRule object sends alerts by email, chat or webhook.\n\n" +
			"Rules:\n" + a.daemonEntryPoints.AlertRules,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListAlerts(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			t := output.NewTable("time", "tenant", "id", "rule", "acknowledged_by", "undelivered", "message")
			for _, x := range list {
				t.Add(formatTime(x.At), string(x.Tenant), x.ID, x.Rule, x.SeenBy, strings.Join(x.Unsent, " "), x.Text)
			}
			return a.print(t, list)
		},
	}
	c.PersistentFlags().StringVar(&tenant, "tenant", "", "show only this tenant")
	c.AddCommand(&cobra.Command{
		Use: "ack ID --tenant TENANT --reason TEXT", Short: "Acknowledge an alert and lift the limits that it imposed",
		Args: exactArgs("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "tenant", "reason"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			return api.AckAlert(cmd.Context(), tenant, args[0])
		},
	})
	c.AddCommand(&cobra.Command{
		Use: "test ALERT_RULE", Short: "Send a test notification through an AlertRule (with --tenant, a tenant's rule)",
		Args: exactArgs("ALERT_RULE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			if err := api.TestAlertRule(cmd.Context(), tenant, args[0]); err != nil {
				return err
			}
			fmt.Fprintln(a.streams.Out, "The destination accepted the test notification.")
			return nil
		},
	})
	return c
}

func (a *app) dailyUsageReportCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "digest --tenant TENANT", Short: "Print the daily digest of yesterday's usage", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "tenant"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			digest, err := api.UsageDigest(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			return a.printf("%s", printableLines(digest.Text))
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant name (required)")
	return c
}
