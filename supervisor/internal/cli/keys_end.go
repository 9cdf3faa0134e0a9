package cli

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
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
	var of wire.RevokeKeys
	var tenant string
	var yes bool
	c := &cobra.Command{
		Use: "revoke ID", Short: "End a key for ever, or all keys of a person or a service account; when this returns, they are refused",
		Args: func(cmd *cobra.Command, args []string) error {
			many := of.Owner != "" || of.ServiceAccount != ""
			switch {
			case !many && len(args) != 1:
				return usagef("%s: want ID, or --tenant with --owner or --service-account", cmd.CommandPath())
			case many && len(args) > 0:
				return usagef("%s: want either ID or --owner and --service-account", cmd.CommandPath())
			case many:
				return nil
			}
			return keyID(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				if of.ServiceAccount != "" {
					if err := required(cmd, "tenant"); err != nil {
						return err
					}
				}
				return a.revokeKeys(cmd, of, tenant, yes)
			}
			return a.changeKey(cmd, args[0], "revoke")
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "with --service-account, or to narrow --owner: whose keys")
	f.BoolVar(&yes, "yes", false, "with --owner or --service-account: do not ask")
	f.StringVar(&of.Project, "project", "", "with --service-account: of this project only")
	f.StringVar(&of.Owner, "owner", "", "the personal keys of this person, who has left; keys of services are kept and named")
	f.StringVar(&of.ServiceAccount, "service-account", "", "all keys of this service account")
	return c
}

// revokeKeys ends the keys that of selects, in one tenant or wherever the owner has some. It
// asks before, unless yes is set or none would end.
func (a *app) revokeKeys(cmd *cobra.Command, of wire.RevokeKeys, tenant string, yes bool) error {
	tenants := []string{tenant}
	if tenant == "" {
		var err error
		if tenants, err = a.tenantsWithKeysOf(cmd, of.Owner); err != nil {
			return err
		}
	}
	would, err := a.revokeIn(cmd, of, tenants, true)
	if err != nil {
		return err
	}
	if ending := slices.DeleteFunc(slices.Clone(would), func(k wire.Key) bool { return k.RevokedAt.IsZero() }); len(ending) > 0 && !yes {
		fmt.Fprintln(a.streams.Err, "These keys end for ever:")
		t := keyTable(ending...)
		t = t.Select("id", "display", "tenant", "project", "env", "service_account", "owner", "last_used")
		if err := t.WriteText(a.streams.Err); err != nil {
			return err
		}
		if err := a.confirm(cmd.Context(), false); err != nil {
			return err
		}
	}
	keys, err := a.revokeIn(cmd, of, tenants, false)
	if err != nil {
		return err
	}
	for _, k := range keys {
		if k.RevokedAt.IsZero() {
			fmt.Fprintf(a.streams.Err, "bulkhead: kept %s: the service %s needs it. If %s knew it, rotate it.\n", k.ID, k.ServiceAccount, of.Owner)
		}
	}
	if of.Owner != "" && a.streams.Progress {
		fmt.Fprintln(a.streams.Err, "What else is to be handed over: bulkhead get orphans --owner "+of.Owner)
	}
	return a.printKeys(keys, keys)
}

func (a *app) revokeIn(cmd *cobra.Command, of wire.RevokeKeys, tenants []string, dryRun bool) ([]wire.Key, error) {
	all := []wire.Key{}
	for _, t := range tenants {
		var list wire.Keys
		of.Tenant, of.DryRun = bulkhead.TenantID(t), dryRun
		if err := a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/keys/revoke", Body: of}, &list); err != nil {
			return nil, err
		}
		all = append(all, list.Keys...)
	}
	return all, nil
}

func (a *app) tenantsWithKeysOf(cmd *cobra.Command, owner string) (tenants []string, err error) {
	var list wire.Keys
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/keys"}, &list); err != nil {
		return nil, err
	}
	for _, k := range list.Keys {
		if t := string(k.Tenant); strings.EqualFold(k.Owner, owner) && !slices.Contains(tenants, t) {
			tenants = append(tenants, t)
		}
	}
	if len(tenants) == 0 {
		return nil, fmt.Errorf("there are no keys of %s", owner)
	}
	return tenants, nil
}

func (a *app) keyUnwrapCommand() *cobra.Command {
	return &cobra.Command{
		Use: "unwrap TOKEN", Short: "Spend a link's token and print its key, this once; TOKEN - reads it from standard input", Args: exactArgs("TOKEN"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := a.standardFormat(); err != nil {
				return err
			}
			token, err := a.linkToken(args[0])
			if err != nil {
				return err
			}
			cl, err := a.stranger()
			if err != nil {
				return err
			}
			var k wire.Unwrapped
			if err := cl.Do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/unwrap", Body: wire.Unwrap{Token: token}, Once: true}, &k); err != nil {
				return err
			}
			t := output.NewTable("id", "key")
			t.Add(string(k.ID), k.Key)
			return a.print(t, k)
		},
	}
}

// linkToken takes a token or a whole link, whose address is then asked unless --addr or BULKHEAD_ADDR names another.
func (a *app) linkToken(arg string) (string, error) {
	if arg == "-" {
		line, err := bufio.NewReader(io.LimitReader(a.streams.In, 4096)).ReadString('\n')
		if err != nil && err != io.EOF {
			return "", fmt.Errorf("read token: %w", err)
		}
		arg = line
	}
	if place, token, ok := strings.Cut(arg, "#"); ok {
		addr, _, _ := strings.Cut(strings.TrimSpace(place), "/admin/")
		a.addr, arg = firstOf(a.addr, a.streams.Getenv("BULKHEAD_ADDR"), addr), token
	}
	if arg = strings.TrimSpace(arg); arg == "" {
		return "", usagef("no token: give what bulkhead key create --wrap printed")
	}
	return arg, nil
}

func (a *app) keyRotationsCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "rotations", Short: "List old keys that still work beside their successors, and whether somebody uses them", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list wire.Rotations
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/keys/rotations", Query: query("tenant", tenant)}, &list); err != nil {
				return err
			}
			t := output.NewTable("id", "successor", "tenant", "project", "env", "service_account", "owner", "rotated_at", "ends_at", "last_used", "in_use", "requests_since")
			for _, r := range list.Rotations {
				t.Add(string(r.ID), string(r.Successor), string(r.Tenant), r.Project, r.Env, r.ServiceAccount, r.Owner,
					stamp(r.RotatedAt), stamp(r.EndsAt), stamp(r.LastUsed), strconv.FormatBool(r.InUse), strconv.FormatInt(r.RequestsSince, 10))
			}
			return a.print(t, list.Rotations)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant's keys")
	return c
}
