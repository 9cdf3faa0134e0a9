package cli

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// maxLogAccessGrantLifetime is the longest time for which a user can be granted access to a tenant's request log.
const maxLogAccessGrantLifetime = 30 * 24 * time.Hour

func (a *app) logAccessGrantCommand() *cobra.Command {
	return newCommandGroup("grant", "Manage temporary access to a tenant's request log (tenant owners only)",
		a.logAccessGrantCreateCommand(), a.logAccessGrantListCommand(), a.logAccessGrantRevokeCommand())
}

func (a *app) logAccessGrantCreateCommand() *cobra.Command {
	var tenant string
	var g wire.CreateGrant
	var expires time.Duration
	c := &cobra.Command{
		Use:   "create --tenant TENANT --to EMAIL --expires-in 2h --reason TEXT",
		Short: "Give a user temporary access to the tenant's request log", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "tenant", "to", "expires-in", "reason"); err != nil {
				return err
			}
			if expires < time.Second || expires > maxLogAccessGrantLifetime {
				return usageErrorf("--expires-in: expected a duration of up to 720h")
			}
			g.Reason = a.auditReason
			g.Scope = "logs"
			g.ExpiresIn = int64(expires / time.Second)
			api, err := a.newClient()
			if err != nil {
				return err
			}
			grant, err := api.CreateGrant(cmd.Context(), tenant, g)
			if err != nil {
				return err
			}
			return a.print(logAccessGrantTable(grant), grant)
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "tenant name (required)")
	f.StringVar(&g.To, "to", "", "email address of the user (required)")
	f.Func("env", "restrict the grant to this environment; may be repeated", func(s string) error {
		var e envFlag
		err := e.Set(s)
		g.Envs = append(g.Envs, string(e))
		return err
	})
	durationVar(f, &expires, "expires-in", 0, "lifetime of the grant, at most 720h (required)")
	return c
}

func (a *app) logAccessGrantListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list --tenant TENANT", Short: "List the tenant's current and past grants", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "tenant"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListGrants(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			return a.print(logAccessGrantTable(list.Grants...), list.Grants)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant name (required)")
	return c
}

func (a *app) logAccessGrantRevokeCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "revoke --tenant TENANT ID", Short: "Revoke a grant before it expires", Args: exactArgs("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "tenant"); err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			return api.RevokeGrant(cmd.Context(), tenant, args[0])
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant name (required)")
	return c
}

func logAccessGrantTable(grants ...wire.Grant) output.Table {
	t := output.NewTable("id", "tenant", "to", "scope", "envs", "granted_by", "reason", "created_at", "expires_at", "active")
	for _, g := range grants {
		t.Add(g.ID, string(g.Tenant), g.To, g.Scope, cmp.Or(strings.Join(g.Envs, " "), "all"), g.By, g.Reason,
			formatTime(g.CreatedAt), formatTime(g.ExpiresAt), strconv.FormatBool(g.Live))
	}
	return t
}
