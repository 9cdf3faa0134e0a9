package cli

import (
	"fmt"
	"net/http"
	"net/url"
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
	return group("key", "Create, hand over, rotate, suspend, revoke and list API keys",
		a.keyCreateCommand(), a.keyRotateCommand(), a.keyRevokeCommand(), a.keyAction("suspend", "Refuse a key until it is resumed; when this returns, it is refused"),
		a.keyAction("resume", "Accept a suspended key again"), a.keyListCommand(), a.keyRotationsCommand(), a.keyUnwrapCommand(), a.keyImportCommand())
}

func (a *app) keyCreateCommand() *cobra.Command {
	var k wire.CreateKey
	var tenant string
	var expires, wrap time.Duration
	var limits func() *manifest.Limits
	c := &cobra.Command{
		Use: "create", Short: "Create a key for a service account, or a person's own one, and print it, this once", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := required(cmd, "tenant", "project", "env", "service-account"); err != nil {
				return err
			}
			k.Tenant = bulkhead.TenantID(tenant)
			if expires < 0 {
				return usagef("--expires-in must not be negative")
			}
			if expires > 0 {
				k.ExpiresAt = time.Now().Add(expires).UTC()
			}
			k.Limits = limits()
			var err error
			if k.WrapSeconds, err = seconds("wrap", wrap); err != nil {
				return err
			}
			return a.mint(cmd, client.Call{Method: http.MethodPost, Path: "/keys", Body: k})
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "tenant (required)")
	f.StringVar(&k.Project, "project", "", "project (required)")
	f.Var((*envName)(&k.Env), "env", "prod, test or sandbox (required)")
	f.StringVar(&k.ServiceAccount, "service-account", "", "service account that the key belongs to (required)")
	f.StringVar(&k.Owner, "owner", "", "e-mail address of who answers for the key (default: the service account's owner; of a personal key: you)")
	f.StringVar(&k.Label, "label", "", "a note for people")
	f.StringVar(&k.Service, "service", "", "what the key is for (default: the service account's)")
	f.BoolVar(&k.Personal, "personal", false, "your own key, for test or sandbox; it ends after 8 hours unless --expires-in says else")
	f.StringSliceVar(&k.Models, "model", nil, "allow only this model; may be repeated")
	f.StringSliceVar(&k.Endpoints, "endpoint", nil, "allow only this endpoint, such as chat/completions; may be repeated")
	f.StringSliceVar(&k.Sources, "source", nil, "allow only this address or CIDR, such as 10.1.0.0/16; may be repeated")
	durationVar(f, &expires, "expires-in", 0, "how long the key lives, such as 720h (default: as long as policies allow)")
	durationVar(f, &wrap, "wrap", 0, wrapUsage)
	limits = limitFlags(c)
	return c
}

const wrapUsage = "print a link instead of the key: it gives the key to one reader, and only for so long, such as 1h"

// seconds reads a duration that travels as whole seconds; 0 is not given.
func seconds(flag string, d time.Duration) (int64, error) {
	if d < 0 || d%time.Second != 0 {
		return 0, usagef("--%s %s: want whole seconds, such as 90s or 24h", flag, d)
	}
	return int64(d / time.Second), nil
}

func (a *app) keyRotateCommand() *cobra.Command {
	var overlap, wrap time.Duration
	var owner string
	c := &cobra.Command{
		Use: "rotate ID", Short: "Create a successor with the same scopes and print it; the old key ends after the overlap", Args: keyID,
		RunE: func(cmd *cobra.Command, args []string) error {
			both, err := seconds("overlap", overlap)
			if err != nil {
				return err
			}
			link, err := seconds("wrap", wrap)
			if err != nil {
				return err
			}
			body := wire.RotateKey{OverlapSeconds: &both, WrapSeconds: link, Owner: owner}
			return a.mint(cmd, client.Call{Method: http.MethodPost, Path: "/keys/" + url.PathEscape(args[0]) + "/rotate", Body: body})
		},
	}
	durationVar(c.Flags(), &overlap, "overlap", 24*time.Hour, "how long the old key works beside its successor, at most 2160h; 0 revokes it at once")
	durationVar(c.Flags(), &wrap, "wrap", 0, wrapUsage)
	c.Flags().StringVar(&owner, "owner", "", "e-mail address of who answers for the successor (default: who did for the key)")
	return c
}

// keyID wants the id of a key. Who gives the key itself is told so before it
// travels any further than the list of processes.
func keyID(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && strings.HasPrefix(args[0], apikey.Prefix) {
		return usagef("%s: that is a key; want its id, which begins with key_ (bulkhead key list shows it beside the key's last four characters)", cmd.CommandPath())
	}
	return exactArgs("ID")(cmd, args)
}

// mint prints a new key. The format is checked before the key is made: it could
// not be shown again.
func (a *app) mint(cmd *cobra.Command, r client.Call) error {
	if _, err := a.standardFormat(); err != nil {
		return err
	}
	var k wire.KeyCreated
	if err := a.do(cmd.Context(), r, &k); err != nil {
		return err
	}
	t, note := output.NewTable("id", "key"), "Keep the key now: only its hash is stored."
	if t.Add(string(k.ID), k.Key); k.LinkToken != "" {
		addrs, err := a.addrs()
		if err != nil {
			return err
		}
		k.Link = addrs[0] + k.Link
		t = output.NewTable("id", "link", "expires_at")
		t.Add(string(k.ID), k.Link, stamp(k.ExpiresAt))
		note = "Send the link: whoever first runs bulkhead key unwrap 'LINK' gets the key."
	}
	if a.streams.Progress {
		fmt.Fprintln(a.streams.Err, note)
	}
	return a.print(t, k)
}

func (a *app) keyAction(verb, short string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " ID", Short: short, Args: keyID,
		RunE: func(cmd *cobra.Command, args []string) error { return a.changeKey(cmd, args[0], verb) },
	}
}

// changeKey suspends, resumes or revokes a key and prints it.
func (a *app) changeKey(cmd *cobra.Command, id, verb string) error {
	var k wire.Key
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/keys/" + url.PathEscape(id) + "/" + verb}, &k); err != nil {
		return err
	}
	return a.printKeys([]wire.Key{k}, k)
}

func (a *app) keyListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List keys, never the keys themselves", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list wire.Keys
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/keys", Query: query("tenant", tenant)}, &list); err != nil {
				return err
			}
			return a.printKeys(list.Keys, list.Keys)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant's keys")
	return c
}

// printKeys leaves out on a terminal what is for programs.
func (a *app) printKeys(keys []wire.Key, value any) error {
	t := keyTable(keys...)
	if (a.isTableOutput()) && !a.wide {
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
		state := "live"
		switch {
		case !k.RevokedAt.IsZero():
			state = "revoked"
		case !k.ExpiresAt.IsZero() && k.ExpiresAt.Before(time.Now()):
			state = "expired"
		case k.Suspended:
			state = "suspended"
		}
		t.Add(string(k.ID), k.Display, string(k.Tenant), k.Project, k.Env, k.ServiceAccount, k.Owner,
			stamp(k.CreatedAt), stamp(k.ExpiresAt), stamp(k.RevokedAt),
			k.Label, k.Service, strconv.FormatBool(k.Personal), strings.Join(k.Sources, " "), k.CreatedBy,
			stamp(k.LastUsed), strconv.FormatInt(k.Requests, 10), string(k.Successor), string(k.Predecessor), state)
	}
	return t
}

func stamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
