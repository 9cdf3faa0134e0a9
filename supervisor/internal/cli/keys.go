package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"github.com/spf13/cobra"
)

func (a *app) keyCommand() *cobra.Command {
	c := newCommandGroup("key", "Create, rotate and revoke API keys",
		suggestedFor(a.keyCreateCommand(), "add", "new", "generate"),
		a.keyRotateCommand(),
		suggestedFor(a.keyRevokeCommand(), "delete", "remove"),
		a.keyActionCommand("suspend", "Suspend a key on all nodes until it is resumed", (*client.Client).SuspendKey),
		a.keyActionCommand("resume", "Resume a suspended key", (*client.Client).ResumeKey),
		a.keyListCommand(), a.keyGetCommand(), a.keyRotationsCommand(), a.redeemKeyLinkCommand(), a.keyImportCommand())
	c.Aliases = []string{"keys"}
	return c
}

func (a *app) keyCreateCommand() *cobra.Command {
	var k wire.CreateKey
	var tenant string
	var expires, wrap time.Duration
	var limits func() *manifest.Limits
	c := &cobra.Command{
		Use: "create --tenant TENANT", Short: "Create an API key, which is shown only once", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "tenant"); err != nil {
				return err
			}
			k.Tenant = bulkhead.TenantID(tenant)
			if expires < 0 {
				return usageErrorf("--expires-in must not be negative")
			}
			if expires > 0 {
				k.ExpiresAt = time.Now().Add(expires).UTC()
			}
			k.Limits = limits()
			var err error
			if k.WrapSeconds, err = wholeSeconds("wrap", wrap); err != nil {
				return err
			}
			return a.createAndPrintKey(func(api *client.Client) (wire.KeyCreated, error) { return a.createKey(cmd.Context(), api, k) })
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "tenant name (required)")
	f.StringVar(&k.Project, "project", "", "project (default: the tenant's only project)")
	f.Var((*envFlag)(&k.Env), "env", "environment (default: the project's only environment, or its only production environment)")
	f.StringVar(&k.ServiceAccount, "service-account", "", "service account that the key belongs to (default: the project's only one)")
	f.StringVar(&k.Owner, "owner", "", "email address of the key's owner (default: the service account's owner, or you for a personal key)")
	f.StringVar(&k.Label, "label", "", "free-text description")
	f.StringVar(&k.Service, "service", "", "name of the service that uses the key (default: that of the service account)")
	f.BoolVar(&k.Personal, "personal", false,
		"create a personal key for test or sandbox; it expires after 8 hours unless --expires-in is set")
	f.StringSliceVar(&k.Models, "model", nil, "allow only this model; may be repeated")
	f.StringSliceVar(&k.Endpoints, "endpoint", nil, "allow only this endpoint, such as chat/completions; may be repeated")
	f.StringSliceVar(&k.Sources, "source", nil, "allow only this address or CIDR, such as 10.1.0.0/16; may be repeated")
	durationVar(f, &expires, "expires-in", 0, "lifetime of the key, such as 720h (default: the maximum that policies allow)")
	durationVar(f, &wrap, "wrap", 0, oneTimeLinkFlagHelp)
	limits = addKeyLimitFlags(c)
	return c
}

// createKey creates a key, with defaults for the parts of its scope that req omits. It tells a human reader the scope if
// it chose any part.
func (a *app) createKey(ctx context.Context, api *client.Client, req wire.CreateKey) (wire.KeyCreated, error) {
	usesDefaults := req.Project == "" || req.Env == "" || req.ServiceAccount == ""
	if err := completeKeyScope(ctx, api, &req); err != nil {
		return wire.KeyCreated{}, err
	}
	created, err := api.CreateKey(ctx, req)
	if err == nil && usesDefaults && a.isTableOutput() {
		fmt.Fprintf(a.streams.Err, "Created a key for project %s, environment %s and service account %s.\n",
			req.Project, req.Env, req.ServiceAccount)
	}
	return created, err
}

const oneTimeLinkFlagHelp = "print a single-use link to the key instead of the key, valid for this long, such as 1h"

// wholeSeconds converts the value of a duration flag to seconds. It rejects negative and fractional values.
func wholeSeconds(flag string, d time.Duration) (int64, error) {
	if d < 0 || d%time.Second != 0 {
		return 0, usageErrorf("--%s %s: expected whole seconds, such as 90s or 24h", flag, d)
	}
	return int64(d / time.Second), nil
}

func (a *app) keyRotateCommand() *cobra.Command {
	var overlap, wrap time.Duration
	var owner string
	c := &cobra.Command{
		Use: "rotate ID", Short: "Replace a key with a new key of the same scope; the old key expires after the overlap", Args: keyIDArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			overlapSeconds, err := wholeSeconds("overlap", overlap)
			if err != nil {
				return err
			}
			wrapSeconds, err := wholeSeconds("wrap", wrap)
			if err != nil {
				return err
			}
			body := wire.RotateKey{OverlapSeconds: &overlapSeconds, WrapSeconds: wrapSeconds, Owner: owner}
			return a.createAndPrintKey(func(api *client.Client) (wire.KeyCreated, error) {
				return api.RotateKey(cmd.Context(), args[0], body)
			})
		},
	}
	durationVar(c.Flags(), &overlap, "overlap", 24*time.Hour, "how long the old key stays valid, at most 2160h; 0 revokes it immediately")
	durationVar(c.Flags(), &wrap, "wrap", 0, oneTimeLinkFlagHelp)
	c.Flags().StringVar(&owner, "owner", "", "email address of the new key's owner (default: the old key's owner)")
	return c
}

// keyIDArg requires a key ID as the only argument. It rejects a secret key given by mistake, before the
// secret is sent anywhere.
func keyIDArg(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && strings.HasPrefix(args[0], apikey.Prefix) {
		return commandErrorf(cmd, "that is a secret key; use its ID, which starts with key_ (see bulkhead key list)")
	}
	return exactArgs("ID")(cmd, args)
}

// createAndPrintKey calls create and prints the new key or its link. It checks the output format first,
// because the key cannot be shown again.
func (a *app) createAndPrintKey(create func(*client.Client) (wire.KeyCreated, error)) error {
	if _, err := a.standardOutputFormat(); err != nil {
		return err
	}
	api, err := a.newClient()
	if err != nil {
		return err
	}
	k, err := create(api)
	if err != nil {
		return err
	}

	t := output.NewTable("id", "key")
	t.Add(string(k.ID), k.Key)
	note := "Save the key now: only its hash is stored."
	if k.LinkToken != "" {
		addrs, err := a.adminAddrs()
		if err != nil {
			return err
		}
		k.Link = addrs[0] + k.Link
		t = output.NewTable("id", "link", "expires_at")
		t.Add(string(k.ID), k.Link, formatTime(k.ExpiresAt))
		note = "Send the link to the key's user. It works once, with bulkhead key unwrap 'LINK'."
	}
	if a.streams.Progress {
		fmt.Fprintln(a.streams.Err, note)
	}
	return a.print(t, k)
}

// keyOperation is a method of client.Client that changes the state of the key with the given ID.
type keyOperation func(api *client.Client, ctx context.Context, id string) (wire.Key, error)

func (a *app) keyActionCommand(verb, short string, change keyOperation) *cobra.Command {
	return &cobra.Command{
		Use: verb + " ID", Short: short, Args: keyIDArg,
		RunE: func(cmd *cobra.Command, args []string) error { return a.changeKey(cmd.Context(), args[0], change) },
	}
}

// changeKey applies change to a key and prints the result.
func (a *app) changeKey(ctx context.Context, id string, change keyOperation) error {
	api, err := a.newClient()
	if err != nil {
		return err
	}
	k, err := change(api, ctx, id)
	if err != nil {
		return err
	}
	return a.printKeys([]wire.Key{k}, k)
}

func (a *app) keyListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List API keys, without their secrets", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListKeys(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			return a.printKeys(list.Keys, list.Keys)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "show only this tenant")
	return c
}

func (a *app) keyGetCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "get ID", Short: "Show an API key without its secret", Args: keyIDArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListKeys(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			for _, key := range list.Keys {
				if string(key.ID) == args[0] {
					return a.printKeys([]wire.Key{key}, key)
				}
			}
			return fmt.Errorf("key %q was not found; see bulkhead key list", args[0])
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant of the key")
	return c
}

// printKeys prints keys as a table, with only the main columns by default, or value as JSON or YAML.
func (a *app) printKeys(keys []wire.Key, value any) error {
	t := keyTable(keys...)
	if a.isTableOutput() && !a.showAllColumns {
		t = t.Select("id", "tenant", "project", "env", "service_account", "owner", "state")
	}
	return a.print(t, value)
}

func keyTable(keys ...wire.Key) output.Table {
	t := output.Table{Columns: []string{
		"id", "display", "tenant", "project", "env", "service_account", "owner", "created_at", "expires_at", "revoked_at",
		"label", "service", "personal", "sources", "created_by", "last_used", "requests", "successor", "predecessor", "state",
	}}
	for _, k := range keys {
		state := "active"
		switch {
		case !k.RevokedAt.IsZero():
			state = "revoked"
		case !k.ExpiresAt.IsZero() && k.ExpiresAt.Before(time.Now()):
			state = "expired"
		case k.Suspended:
			state = "suspended"
		}
		t.Add(string(k.ID), k.Display, string(k.Tenant), k.Project, k.Env, k.ServiceAccount, k.Owner,
			formatTime(k.CreatedAt), formatTime(k.ExpiresAt), formatTime(k.RevokedAt),
			k.Label, k.Service, strconv.FormatBool(k.Personal), strings.Join(k.Sources, " "), k.CreatedBy,
			formatTime(k.LastUsed), strconv.FormatInt(k.Requests, 10), string(k.Successor), string(k.Predecessor), state)
	}
	return t
}

// formatTime formats t as RFC 3339 in UTC. It returns "" for the zero time.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
