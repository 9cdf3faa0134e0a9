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
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/spf13/cobra"
)

func (a *app) limitsCommand() *cobra.Command {
	var q wire.LimitsQuery
	c := &cobra.Command{
		Use: "limits", Short: "Show a tenant's rate limits and budgets with their current usage", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			if q.Tenant == "" {
				q.Tenant, err = onlyAccessibleTenant(cmd, api)
				if err != nil {
					return err
				}
			}
			list, err := api.Limits(cmd.Context(), q)
			if err != nil {
				return err
			}
			return a.printLimits(list)
		},
	}
	f := c.Flags()
	f.StringVar(&q.Tenant, "tenant", "", "tenant (default: the only tenant that you can access)")
	f.StringVar(&q.Project, "project", "", "only limits that apply to this project")
	f.Var((*envFlag)(&q.Env), "env", "only limits that apply to this environment")
	f.StringVar(&q.Account, "service", "", "only limits that apply to this service account")
	f.StringVar(&q.Key, "key", "", "only limits that apply to this key ID")
	return c
}

// printLimitClosestToExhaustion prints the tenant's most heavily used limit. This is optional information, so it prints
// nothing if the caller lacks permission, the worker is unavailable, or there are no limits.
func (a *app) printLimitClosestToExhaustion(ctx context.Context, api *client.Client, tenant string) error {
	list, _ := api.Limits(ctx, wire.LimitsQuery{Tenant: tenant})
	if len(list) == 0 {
		return nil
	}
	limit := &list[0]
	_, _, remaining := formatLimitAmounts(limit)
	return a.printf("\nMost used limit: %s of %s, %.0f%% used, %s of %s remaining. See bulkhead limits --tenant %s\n",
		limit.Limit, strings.TrimSpace(limit.Level+" "+limit.Name), 100*limit.Utilization, remaining, limit.Max, tenant)
}

// onlyAccessibleTenant returns the name of the only tenant that the caller can access, or a usage error.
func onlyAccessibleTenant(cmd *cobra.Command, api *client.Client) (string, error) {
	list, err := api.ListObjects(cmd.Context(), wire.ObjectsQuery{Kind: string(manifest.KindTenant)})
	if err != nil {
		return "", err
	}
	if len(list.Objects) != 1 {
		return "", commandErrorf(cmd, "--tenant is required because you can access %d tenants", len(list.Objects))
	}
	return list.Objects[0].Name, nil
}

// printLimits prints limits. The table format is abbreviated to fit into 120 columns.
func (a *app) printLimits(list []control.LimitStatus) error {
	if !a.isTableOutput() {
		t := output.NewTable("level", "name", "limit", "max", "used", "held", "left", "share", "resets_at")
		for _, c := range list {
			t.Add(c.Level, c.Name, c.Limit, c.Max, c.Used, c.Reserved, c.Remaining,
				strconv.FormatFloat(c.Utilization, 'f', 4, 64), formatTime(c.ResetsAt))
		}
		return a.print(t, list)
	}

	const maxScopeLength = 34
	t := output.NewTable("scope", "type", "limit", "used", "reserved", "remaining", "used_%", "resets_in")
	for _, c := range list {
		// Drop the first word of "policy alert ID" and "key ID", so that key and alert IDs are not truncated.
		scope := []rune(strings.TrimPrefix(strings.Replace(c.Level+" "+c.Name, "policy alert ", "alert ", 1), "key "))
		if len(scope) > maxScopeLength {
			scope = append(scope[:maxScopeLength-1], '…')
		}
		used, reserved, remaining := formatLimitAmounts(&c)
		percent := fmt.Sprintf("%.0f%%", 100*c.Utilization)
		t.Add(string(scope), c.Limit, c.Max, used, reserved, remaining, percent, formatTimeUntil(c.ResetsAt))
	}
	return a.print(t, nil)
}

// formatLimitAmounts rounds the amounts of a budget to the same number of decimal places, which is enough to show the
// smallest of them, so that none that is above zero reads as zero. It returns counts unchanged.
func formatLimitAmounts(limit *control.LimitStatus) (used, reserved, remaining string) {
	places := 0
	for _, amount := range []string{limit.Used, limit.Reserved, limit.Remaining} {
		if _, fraction, isDecimal := strings.Cut(amount, "."); isDecimal {
			places = max(places, min(len(fraction), decimalPlaces(parseNumber(amount))))
		}
	}
	used = parseNumber(limit.Used).FloatString(places)
	reserved = parseNumber(limit.Reserved).FloatString(places)

	// The remainder absorbs the rounding errors, so that the three amounts add up as before.
	left := parseNumber(limit.Remaining)
	if left.Sign() > 0 {
		left.Add(left, parseNumber(limit.Used)).Sub(left, parseNumber(used))
		left.Add(left, parseNumber(limit.Reserved)).Sub(left, parseNumber(reserved))
	}
	return used, reserved, left.FloatString(places)
}

// formatTimeUntil formats the time until t, such as 2d3h, 3h20m or 45s. It returns "" for the zero time.
func formatTimeUntil(t time.Time) string {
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

// addKeyLimitFlags defines a flag for each limit of a key. After parsing, the returned function gives the
// limits that were set, or nil if there are none.
func addKeyLimitFlags(c *cobra.Command) func() *manifest.Limits {
	l := new(manifest.Limits)
	day, month := new(manifest.Window), new(manifest.Window)
	count := func(name, usage string, to **int64) {
		c.Flags().Func(name, "limit the key to this many "+usage, countSetter(to))
	}
	count("requests-per-minute", "requests per minute", &l.RequestsPerMinute)
	count("tokens-per-minute", "tokens per minute", &l.TokensPerMinute)
	count("concurrency", "concurrent requests", &l.Concurrency)
	for name, w := range map[string]*manifest.Window{"daily": day, "monthly": month} {
		period := "per day"
		if w == month {
			period = "per month"
		}
		count(name+"-requests", "requests "+period+", in the tenant's time zone", &w.Requests)
		count(name+"-tokens", "input and output tokens "+period, &w.Tokens)
		c.Flags().Func(name+"-cost", "limit the key to this cost "+period+", such as 25.00", func(s string) error {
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
