package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) tenantCommand() *cobra.Command {
	return group("tenant", "List, suspend, resume, hold, export and delete tenants",
		a.tenantListCommand(), a.tenantWorkerCommand(),
		a.tenantAction("suspend", "Refuse every request of a tenant and stop its worker"),
		a.tenantAction("resume", "Serve a suspended tenant again"),
		a.tenantRenewCommand(), a.tenantDeleteCommand(), a.tenantHoldCommand(), a.tenantExportCommand(), a.tenantCertificateCommand(), a.tenantErasuresCommand())
}

func (a *app) tenantAction(verb, short string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var s wire.TenantState
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/tenants/" + url.PathEscape(args[0]) + "/" + verb}, &s); err != nil {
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
		Use: "list", Short: "List all tenants, with their nodes and whether they are served", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.listTenants(cmd.Context(), true) },
	}
}

// listTenants prints all tenants or, if there are many and all is not set, those with which
// something is the matter.
func (a *app) listTenants(ctx context.Context, all bool) error {
	const few = 50
	var list wire.Tenants
	if err := a.do(ctx, client.Call{Method: http.MethodGet, Path: "/tenants"}, &list); err != nil {
		return err
	}
	t := output.NewTable("tenant", "node", "state", "tier", "owner", "reason")
	for _, r := range list.Tenants {
		if all || len(list.Tenants) <= few || r.State != "ok" {
			t.Add(string(r.Tenant), r.Node, r.State, r.Tier, r.Owner, r.Reason)
		}
	}
	return a.print(t, list.Tenants)
}

func (a *app) tenantRenewCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "renew NAME --reason WHY [--yes]", Short: "Give up a tenant's log that is lost or cannot be read, and serve the tenant with a new one", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.needReason(cmd); err != nil {
				return err
			}
			fmt.Fprintf(a.streams.Err, "The log of %s is given up, with its key: every node deletes its copy. What is booked stays on the bill;\n"+
				"what is not is lost, and the tenant's limits count from zero.\n", output.Printable(args[0]))
			if err := a.confirm(cmd.Context(), yes); err != nil {
				return err
			}
			var s wire.TenantState
			return a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: tenantPath(args[0], "renew")}, &s)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return c
}

func (a *app) tenantHoldCommand() *cobra.Command {
	var release bool
	c := &cobra.Command{
		Use: "hold NAME --reason WHY [--release]", Short: "Put a tenant under legal hold: nothing of it is destroyed until it is released", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.needReason(cmd); err != nil {
				return err
			}
			var end wire.ErasureStatus
			r := client.Call{Method: http.MethodPost, Path: "/tenants/" + url.PathEscape(args[0]) + "/hold", Body: wire.HoldTenant{Hold: !release}}
			if err := a.do(cmd.Context(), r, &end); err != nil {
				return err
			}
			t := output.NewTable("tenant", "hold")
			t.Add(string(end.Tenant), end.Hold)
			return a.print(t, end)
		},
	}
	c.Flags().BoolVar(&release, "release", false, "end the hold")
	return c
}

// needReason refuses a command that must say why.
func (a *app) needReason(cmd *cobra.Command) error {
	if a.reason == "" {
		return usagef("%s: --reason is missing: it goes into the audit trail", cmd.CommandPath())
	}
	return nil
}

func (a *app) tenantErasuresCommand() *cobra.Command {
	return &cobra.Command{
		Use: "erasures", Short: "List the erasures of tenants, finished ones too", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list wire.Erasures
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/erasures"}, &list); err != nil {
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
			finished = e.FinishedAt.Format(stampFormat)
		}
		t.Add(string(e.Tenant), e.ID, e.Step, e.Waiting, e.StartedAt.Format(stampFormat), finished, e.By, e.Reason)
	}
	return t
}

const stampFormat = "2006-01-02T15:04:05Z07:00"

// tenantEnd asks what there is of a tenant.
func tenantEnd(ctx context.Context, cl *client.Client, name string) (end wire.ErasureStatus, err error) {
	err = cl.Do(ctx, client.Call{Method: http.MethodGet, Path: "/tenants/" + url.PathEscape(name) + "/erasure"}, &end)
	if err != nil {
		return end, fmt.Errorf("look at tenant %s: %w", name, err)
	}
	return end, nil
}
