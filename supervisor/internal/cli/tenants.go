package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) tenantCommand() *cobra.Command {
	return newCommandGroup("tenant", "Create, inspect, suspend and delete tenants",
		a.tenantCreateCommand(), a.tenantListCommand(), a.tenantWorkerCommand(),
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
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListTenants(cmd.Context(), wire.TenantsQuery{})
			if err != nil {
				return err
			}
			return a.print(tenantTable(list.Tenants), list.Tenants)
		},
	}
}

// printTenantPlacement prints the tenants below the cluster's status. If there are many, it prints only those that are not ok.
func (a *app) printTenantPlacement(ctx context.Context, api *client.Client) error {
	const maxListed = 50
	list, err := api.ListTenants(ctx, wire.TenantsQuery{})
	if err != nil {
		return err
	}
	total := len(list.Tenants)
	if total == 0 {
		return a.printf("No tenants yet. Create one with: %s\n", createTenantHint)
	}
	if total <= maxListed {
		return a.print(tenantTable(list.Tenants), nil)
	}

	notOK := slices.DeleteFunc(list.Tenants, func(r wire.TenantRow) bool { return r.State == "ok" })
	if len(notOK) > 0 {
		if err := a.print(tenantTable(notOK), nil); err != nil {
			return err
		}
	}
	return a.printf("%d of %d tenants are ok; bulkhead tenant list shows all.\n", total-len(notOK), total)
}

// createTenantHint is the command that messages suggest for creating a tenant.
const createTenantHint = "bulkhead tenant create NAME --owner EMAIL --monthly-budget AMOUNT"

func tenantTable(tenants []wire.TenantRow) output.Table {
	t := output.NewTable("tenant", "node", "state", "tier", "owner", "reason")
	for _, r := range tenants {
		t.Add(string(r.Tenant), r.Node, r.State, r.Tier, r.Owner, r.Reason)
	}
	return t
}

func (a *app) tenantResetLogCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "renew NAME --reason TEXT [--yes]", Short: "Discard a tenant's lost or unreadable log and start a new log",
		Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "reason"); err != nil {
				return err
			}
			fmt.Fprintf(a.streams.Err,
				"The log of %s and its key will be deleted on every node. Usage that is already in the ledger is still billed;\n"+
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
		Use:   "hold NAME --reason TEXT [--release]",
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
	t := output.NewTable("tenant", "id", "step", "waiting", "started_at", "finished_at", "requested_by", "reason")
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
