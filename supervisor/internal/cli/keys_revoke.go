package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) keyRevokeCommand() *cobra.Command {
	var selector wire.RevokeKeys
	var tenant string
	var yes bool
	c := &cobra.Command{
		Use: "revoke ID", Short: "Revoke a key, or all keys of a user or service account",
		Args: func(cmd *cobra.Command, args []string) error {
			many := selector.Owner != "" || selector.ServiceAccount != ""
			switch {
			case !many && len(args) != 1:
				return commandErrorf(cmd, "expected ID, or --tenant with --owner or --service-account")
			case many && len(args) > 0:
				return commandErrorf(cmd, "an ID cannot be used together with --owner or --service-account")
			case many:
				return nil
			}
			return keyIDArg(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				if selector.ServiceAccount != "" {
					if err := requireFlags(cmd, "tenant"); err != nil {
						return err
					}
				}
				return a.revokeKeys(cmd, selector, tenant, yes)
			}
			return a.changeKey(cmd.Context(), args[0], (*client.Client).RevokeKey)
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "tenant of the keys; required with --service-account, optional with --owner")
	f.BoolVar(&yes, "yes", false, "with --owner or --service-account, do not ask for confirmation")
	f.StringVar(&selector.Project, "project", "", "with --service-account, limit to this project")
	f.StringVar(&selector.Owner, "owner", "", "revoke this user's personal keys; service account keys are kept and listed")
	f.StringVar(&selector.ServiceAccount, "service-account", "", "revoke all keys of this service account")
	return c
}

// revokeKeys revokes the keys that selector matches, in the given tenant or, if that is empty, in every
// tenant where the owner has keys. It asks for confirmation unless yes is set or no key would be revoked.
func (a *app) revokeKeys(cmd *cobra.Command, selector wire.RevokeKeys, tenant string, yes bool) error {
	tenants := []string{tenant}
	if tenant == "" {
		var err error
		if tenants, err = a.tenantsWithKeysOf(cmd, selector.Owner); err != nil {
			return err
		}
	}
	api, err := a.newClient()
	if err != nil {
		return err
	}
	// The dry run also checks every tenant before any key is revoked.
	requests, toRevoke, err := planRevocation(cmd.Context(), api, selector, tenants)
	if err != nil {
		return err
	}
	if len(toRevoke) > 0 && !yes {
		fmt.Fprintln(a.streams.Err, "These keys will be revoked permanently:")
		t := keyTable(toRevoke...)
		t = t.Select("id", "display", "tenant", "project", "env", "service_account", "owner", "last_used")
		if err := t.WriteText(a.streams.Err); err != nil {
			return err
		}
		if err := a.confirm(cmd.Context(), false); err != nil {
			return err
		}
	}
	keys := []wire.Key{}
	for i, request := range requests {
		if yes {
			request.PlanDigest = "" // The user did not review a plan, so revoke whatever matches now.
		}
		result, err := api.RevokeKeys(cmd.Context(), request)
		if err != nil {
			// The error may say that nothing was changed, which holds only for this tenant. Name the tenants that
			// are already done.
			if i > 0 {
				fmt.Fprintf(a.streams.Err, "bulkhead: the keys in %s were revoked, but revoking those in %s failed.\n",
					strings.Join(tenants[:i], ", "), strings.Join(tenants[i:], ", "))
			}
			return err
		}
		keys = append(keys, result.Keys...)
	}
	for _, k := range keys {
		if k.RevokedAt.IsZero() {
			fmt.Fprintf(a.streams.Err,
				"bulkhead: %s was not revoked because it belongs to service account %s. If %s knew the key, rotate it.\n",
				k.ID, k.ServiceAccount, selector.Owner)
		}
	}
	if selector.Owner != "" && a.streams.Progress {
		fmt.Fprintln(a.streams.Err, "To list the other objects that need a new owner: bulkhead get orphans --owner "+selector.Owner)
	}
	return a.printKeys(keys, keys)
}

// planRevocation performs a dry run in each tenant. It returns one request per tenant, which carries the
// digest of that dry run, and the keys that the requests would revoke.
func planRevocation(
	ctx context.Context, api *client.Client, selector wire.RevokeKeys, tenants []string,
) (requests []wire.RevokeKeys, toRevoke []wire.Key, err error) {
	for _, tenant := range tenants {
		request := selector
		request.Tenant = bulkhead.TenantID(tenant)
		request.DryRun = true
		plan, err := api.RevokeKeys(ctx, request)
		if err != nil {
			return nil, nil, err
		}
		request.DryRun = false
		request.PlanDigest = plan.PlanDigest
		requests = append(requests, request)
		for _, k := range plan.Keys {
			if !k.RevokedAt.IsZero() {
				toRevoke = append(toRevoke, k)
			}
		}
	}
	return requests, toRevoke, nil
}

func (a *app) tenantsWithKeysOf(cmd *cobra.Command, owner string) (tenants []string, err error) {
	api, err := a.newClient()
	if err != nil {
		return nil, err
	}
	list, err := api.ListKeys(cmd.Context(), "")
	if err != nil {
		return nil, err
	}
	for _, k := range list.Keys {
		if t := string(k.Tenant); strings.EqualFold(k.Owner, owner) && !slices.Contains(tenants, t) {
			tenants = append(tenants, t)
		}
	}
	slices.Sort(tenants)
	if len(tenants) == 0 {
		return nil, fmt.Errorf("%s owns no keys", owner)
	}
	return tenants, nil
}

func (a *app) redeemKeyLinkCommand() *cobra.Command {
	return &cobra.Command{
		Use: "unwrap TOKEN", Short: "Redeem a one-time key link; use - to read the token from standard input",
		Args: exactArgs("TOKEN"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := a.standardOutputFormat(); err != nil {
				return err
			}
			token, err := a.parseLinkToken(args[0])
			if err != nil {
				return err
			}
			api, err := a.newAnonymousClient()
			if err != nil {
				return err
			}
			k, err := api.UnwrapKey(cmd.Context(), token)
			if err != nil {
				return err
			}
			t := output.NewTable("id", "key")
			t.Add(string(k.ID), k.Key)
			return a.print(t, k)
		},
	}
}

// parseLinkToken returns the token in arg, which is a token, a whole link, or "-" for standard input. The
// address of a link becomes the admin address, unless --addr or BULKHEAD_ADDR is set.
func (a *app) parseLinkToken(arg string) (string, error) {
	if arg == "-" {
		line, err := bufio.NewReader(io.LimitReader(a.streams.In, 4096)).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", fmt.Errorf("read token: %w", err)
		}
		arg = line
	}
	if link, token, ok := strings.Cut(arg, "#"); ok {
		addr, _, _ := strings.Cut(strings.TrimSpace(link), "/admin/")
		a.addr, arg = cmp.Or(a.addr, a.streams.Getenv("BULKHEAD_ADDR"), addr), token
	}
	if arg = strings.TrimSpace(arg); arg == "" {
		return "", usageErrorf("no token: pass the link that bulkhead key create --wrap printed")
	}
	return arg, nil
}

func (a *app) keyRotationsCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "rotations", Short: "List rotated keys that are still valid, and whether they are still in use", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListRotations(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			t := output.NewTable("id", "successor", "tenant", "project", "env", "service_account",
				"owner", "rotated_at", "expires_at", "last_used", "in_use", "requests_since")
			for _, r := range list.Rotations {
				t.Add(string(r.ID), string(r.Successor), string(r.Tenant), r.Project, r.Env, r.ServiceAccount, r.Owner,
					formatTime(r.RotatedAt), formatTime(r.EndsAt), formatTime(r.LastUsed),
					strconv.FormatBool(r.InUse), strconv.FormatInt(r.RequestsSince, 10))
			}
			return a.print(t, list.Rotations)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "show only this tenant")
	return c
}
