package cli

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/spf13/cobra"
)

func (a *app) limitsCommand() *cobra.Command {
	var tenant, project, env, account, key string
	c := &cobra.Command{
		Use: "limits", Short: "Print every limit that applies, what is used and left of it, and until when; the nearest first", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if tenant == "" {
				var err error
				if tenant, err = a.onlyTenant(cmd); err != nil {
					return err
				}
			}
			var list []control.LimitStatus
			q := query("tenant", tenant, "project", project, "env", env, "service_account", account, "key", key)
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/limits", Query: q}, &list); err != nil {
				return err
			}
			return a.printLimits(list)
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "whose limits (default: the only tenant that you may see)")
	f.StringVar(&project, "project", "", "only what applies to this project")
	f.Var((*envName)(&env), "env", "only what applies to this environment")
	f.StringVar(&account, "service", "", "only what applies to this service account")
	f.StringVar(&key, "key", "", "only what applies to the key with this id")
	return c
}

// nearestLimit prints how full the nearest limit of a tenant is, to those who may see it.
func (a *app) nearestLimit(cmd *cobra.Command, tenant string) error {
	var list []control.LimitStatus
	err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/limits", Query: query("tenant", tenant)}, &list)
	if err != nil || len(list) == 0 {
		return nil // without a worker, a right or a limit the tenant is what was asked for
	}
	c := &list[0]
	_, err = fmt.Fprintf(a.streams.Out, "\nNearest limit: %s of %s, %.0f%% full, %s of %s left. All: bulkhead limits --tenant %s\n",
		c.Limit, strings.TrimSpace(c.Level+" "+c.Name), 100*c.Utilization, short(c.Remaining), short(c.Max), tenant)
	return err
}

// onlyTenant returns the tenant of a caller who may see only one.
func (a *app) onlyTenant(cmd *cobra.Command) (string, error) {
	var list wire.Objects
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/objects", Query: query("kind", string(manifest.KindTenant))}, &list); err != nil {
		return "", err
	}
	if len(list.Objects) != 1 {
		return "", usagef("%s: --tenant is missing: you may see %d tenants", cmd.CommandPath(), len(list.Objects))
	}
	return list.Objects[0].Name, nil
}

// printLimits prints on a terminal what fits into 100 columns.
func (a *app) printLimits(list []control.LimitStatus) error {
	if !a.isTableOutput() {
		t := output.NewTable("level", "name", "limit", "max", "used", "held", "left", "share", "resets_at")
		for _, c := range list {
			t.Add(c.Level, c.Name, c.Limit, c.Max, c.Used, c.Reserved, c.Remaining, strconv.FormatFloat(c.Utilization, 'f', 4, 64), stamp(c.ResetsAt))
		}
		return a.print(t, list)
	}
	t := output.NewTable("whose", "limit", "of", "used", "held", "left", "full", "resets")
	for _, c := range list {
		whose := []rune(strings.TrimPrefix(strings.Replace(c.Level+" "+c.Name, "policy alert ", "alert ", 1), "key ")) // ids stay whole
		if len(whose) > 26 {
			whose = append(whose[:25], '…')
		}
		t.Add(string(whose), c.Limit, short(c.Max), short(c.Used), short(c.Reserved), short(c.Remaining), fmt.Sprintf("%.0f%%", 100*c.Utilization), until(c.ResetsAt))
	}
	return a.print(t, nil)
}

// short cuts a decimal after four digits of the fraction.
func short(amount string) string {
	if i := strings.IndexByte(amount, '.'); i >= 0 {
		return amount[:min(len(amount), i+5)]
	}
	return amount
}

// until says how long it takes until t: in days and hours, in hours and minutes, or in seconds. It
// returns "" if t is zero.
func until(t time.Time) string {
	d := max(0, time.Until(t))
	switch {
	case t.IsZero():
		return ""
	case d < time.Minute:
		return d.Truncate(time.Second).String()
	case d >= 24*time.Hour:
		return fmt.Sprintf("%dd%dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
	}
	return strings.TrimSuffix(d.Truncate(time.Minute).String(), "0s")
}

// limitFlags defines a flag for each limit of a key. The result returns the limits that were
// given, nil if there are none.
func limitFlags(c *cobra.Command) func() *manifest.Limits {
	l, day, month := new(manifest.Limits), new(manifest.Window), new(manifest.Window)
	count := func(name, usage string, to **int64) {
		c.Flags().Func(name, "limit of this key: "+usage, func(s string) error {
			n, err := strconv.ParseInt(s, 10, 64)
			*to = &n
			return err
		})
	}
	count("requests-per-minute", "requests in 60 seconds", &l.RequestsPerMinute)
	count("tokens-per-minute", "tokens in 60 seconds", &l.TokensPerMinute)
	count("concurrency", "requests in flight", &l.Concurrency)
	for name, w := range map[string]*manifest.Window{"daily": day, "monthly": month} {
		count(name+"-requests", "requests, in the tenant's time zone", &w.Requests)
		count(name+"-tokens", "tokens, in and out", &w.Tokens)
		c.Flags().Func(name+"-cost", "limit of this key: money, such as 25.00", func(s string) error {
			m, err := bulkhead.ParseMoney(s)
			w.Cost = &m
			return err
		})
	}
	return func() *manifest.Limits {
		if *day != (manifest.Window{}) {
			l.Daily = day
		}
		if *month != (manifest.Window{}) {
			l.Monthly = month
		}
		if *l == (manifest.Limits{}) {
			return nil
		}
		return l
	}
}
