package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) tenantCommand() *cobra.Command {
	return newCommandGroup("tenant", "Manage tenants",
		a.tenantListCommand(), a.tenantWorkerCommand(),
		a.tenantActionCommand("suspend", "Reject all requests of a tenant and stop its worker", (*client.Client).SuspendTenant),
		a.tenantActionCommand("resume", "Resume a suspended tenant", (*client.Client).ResumeTenant),
		a.tenantResetLogCommand(), a.tenantDeleteCommand(), a.tenantLegalHoldCommand(),
		a.tenantExportCommand(), a.erasureCertificateCommand(), a.tenantErasuresCommand())
}

// tenantOperation is a method of client.Client that changes the state of the named tenant.
type tenantOperation func(api *client.Client, ctx context.Context, tenant string) (wire.TenantState, error)

func (a *app) tenantActionCommand(verb, short string, change tenantOperation) *cobra.Command {
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			s, err := change(api, cmd.Context(), args[0])
			if err != nil {
				return err
			}
			t := output.NewTable("tenant", "suspended")
			t.Add(string(s.Tenant), strconv.FormatBool(s.Suspended))
			return a.print(t, s)
		},
	}
}

func (a *app) tenantListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List all tenants with their nodes and states", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.listTenants(cmd.Context(), true) },
	}
}

// listTenants prints the tenants. If all is false and there are many, it prints only those with a problem.
func (a *app) listTenants(ctx context.Context, all bool) error {
	const maxListed = 50
	api, err := a.newClient()
	if err != nil {
		return err
	}
	list, err := api.ListTenants(ctx, wire.TenantsQuery{})
	if err != nil {
		return err
	}
	t := output.NewTable("tenant", "node", "state", "tier", "owner", "reason")
	for _, r := range list.Tenants {
		if all || len(list.Tenants) <= maxListed || r.State != "ok" {
			t.Add(string(r.Tenant), r.Node, r.State, r.Tier, r.Owner, r.Reason)
		}
	}
	return a.print(t, list.Tenants)
}

func (a *app) tenantResetLogCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "renew NAME --reason WHY [--yes]", Short: "Discard a tenant's lost or unreadable log and start a new log",
		Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "reason"); err != nil {
				return err
			}
			fmt.Fprintf(a.streams.Err,
				"The log of %s and its key will be deleted on every node. Usage that is in the ledger stays on the bill;\n"+
					"other usage is lost, and the tenant's limits are reset.\n", output.Printable(args[0]))
			if err := a.confirm(cmd.Context(), yes); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			_, err = api.RenewLog(cmd.Context(), args[0])
			return err
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

func (a *app) tenantLegalHoldCommand() *cobra.Command {
	var release bool
	c := &cobra.Command{
		Use:   "hold NAME --reason WHY [--release]",
		Short: "Place a legal hold on a tenant, which prevents the destruction of its data", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "reason"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			status, err := api.HoldTenant(cmd.Context(), args[0], !release)
			if err != nil {
				return err
			}
			t := output.NewTable("tenant", "hold")
			t.Add(string(status.Tenant), status.Hold)
			return a.print(t, status)
		},
	}
	c.Flags().BoolVar(&release, "release", false, "release the hold")
	return c
}

func (a *app) tenantErasuresCommand() *cobra.Command {
	return &cobra.Command{
		Use: "erasures", Short: "List running and finished tenant erasures", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListErasures(cmd.Context())
			if err != nil {
				return err
			}
			return a.print(erasureTable(list.Erasures...), list.Erasures)
		},
	}
}

func erasureTable(list ...wire.Erasure) output.Table {
	t := output.NewTable("tenant", "id", "step", "waiting", "started_at", "finished_at", "by", "reason")
	for _, e := range list {
		finished := ""
		if !e.FinishedAt.IsZero() {
			finished = e.FinishedAt.Format(time.RFC3339)
		}
		t.Add(string(e.Tenant), e.ID, e.Step, e.Waiting, e.StartedAt.Format(time.RFC3339), finished, e.By, e.Reason)
	}
	return t
}

// fetchErasureStatus returns a summary of a tenant's data and the state of its erasure, if any.
func fetchErasureStatus(ctx context.Context, api *client.Client, name string) (wire.ErasureStatus, error) {
	status, err := api.ErasureStatus(ctx, name)
	if err != nil {
		return status, fmt.Errorf("get status of tenant %s: %w", name, err)
	}
	return status, nil
}
