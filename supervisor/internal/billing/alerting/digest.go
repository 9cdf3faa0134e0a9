package alerting

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

const (
	digestHour = 7       // of the tenant's day
	mostLines  = 5       // of a part of the digest
	mostText   = 3 << 10 // bytes of a digest that is sent: a worker can invent long names
)

// digest returns the digest of yesterday as an alert, once it is time for it, if there was any usage
// and a Watch wants it.
func (w *Monitor) digest(ctx context.Context, view *state.View, t *state.Tenant, last *look, now time.Time) ([]command.Alert, error) {
	if last.digest || now.Hour() < digestHour {
		return nil, nil
	}
	a := newAlert(&Facts{Tenant: t.ID, Now: now}, command.DigestRule, Finding{Subject: Subject{tenant, string(t.ID)}})
	for _, s := range sinksOf(view, t.ID) {
		if s.Format != "" && s.wants(command.DigestRule) {
			a.Sinks = append(a.Sinks, s.id)
		}
	}
	_, made := view.Alert(t.ID, a.ID)
	if made || a.Sinks == nil {
		last.digest = true
		return nil, nil
	}
	f, err := w.facts(t.ID, now.AddDate(0, 0, -1), nil)
	if err != nil {
		return nil, err
	}
	last.digest = true
	if len(f.Today) == 0 {
		return nil, nil
	}
	text := w.report(ctx, view, f)
	a.Text = strings.ToValidUTF8(text[:min(len(text), mostText)], "")
	return []command.Alert{a}, nil
}

// Digest returns what the tenant's owner should know of yesterday: the cost against the usual, what
// failed, the dearest services, the nearest limits and the alerts.
func (w *Monitor) Digest(ctx context.Context, id bulkhead.TenantID, now time.Time) (string, error) {
	view := w.cfg.Cluster.State().View()
	f, err := w.facts(id, now.In(ledger.TimeZone(view, id)).AddDate(0, 0, -1), nil)
	if err != nil {
		return "", err
	}
	return w.report(ctx, view, f), nil
}

// report is the digest of the day of f.
func (w *Monitor) report(ctx context.Context, view *state.View, f *Facts) string {
	whole := Subject{tenant, string(f.Tenant)}
	all, usual, day := f.Today[whole], f.Baselines[whole], f.Now.Format(time.DateOnly)
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s: %s for %d requests", f.Tenant, day, f.money(all.Cost), all.Requests)
	if usual.Days >= firstWeek {
		fmt.Fprintf(&b, "; a %s usually costs %s", f.Now.Weekday(), f.money(usual.WeekdayMedian))
	}
	fmt.Fprintf(&b, "\nFailed: %d. Refused by limits: %d. More attempts: %d.\n", all.Failed, all.Refused, all.Retried)
	part := func(title string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(&b, "\n%s\n  %s\n", title, strings.Join(lines[:min(len(lines), mostLines)], "\n  "))
		}
	}
	var services []Subject
	var lines, near, told []string
	for s := range f.Today {
		if s.Level == account {
			services = append(services, s)
		}
	}
	slices.SortFunc(services, func(x, y Subject) int {
		return cmp.Or(cmp.Compare(f.Today[y].Cost, f.Today[x].Cost), cmp.Compare(x.Name, y.Name))
	})
	for _, s := range services {
		lines = append(lines, fmt.Sprintf("%s: %s for %d requests", s.Name, f.money(f.Today[s].Cost), f.Today[s].Requests))
	}
	part("Dearest services", lines)
	for _, c := range w.limits(ctx, f.Tenant) {
		if strings.HasSuffix(c.Limit, perMonth) {
			near = append(near, fmt.Sprintf("%.0f %% of the %s of %s %s: %s of %s", 100*c.Utilization, c.Limit, c.Level, c.Name, c.Used, c.Max))
		}
	}
	part("Nearest limits of the month", near)
	for _, a := range view.Alerts(f.Tenant) {
		if a.Rule != command.DigestRule && time.UnixMilli(a.At).In(f.Now.Location()).Format(time.DateOnly) == day {
			told = append(told, a.Text)
		}
	}
	part("Alerts", told)
	return b.String()
}
