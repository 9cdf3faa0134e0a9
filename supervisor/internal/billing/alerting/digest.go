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
	dailySummaryHour            = 7       // hour of the day, in the tenant's time zone, at which the daily summary is due
	maxDailySummarySectionLines = 5       // maximum number of lines per section of the daily summary
	maxDailySummaryBytes        = 3 << 10 // size limit of the daily summary, because a compromised worker can report long names
)

// dailySummaryIfDue returns the summary of yesterday's usage (the digest) as an alert if it is time to send it, the
// tenant had usage, and an AlertRule subscribes to it. It sets last.dailySummaryHandled so that this happens once
// a day.
func (m *Monitor) dailySummaryIfDue(
	ctx context.Context, view *state.View, t *state.Tenant, last *tenantEvaluationState, now time.Time,
) ([]command.Alert, error) {
	if last.dailySummaryHandled || now.Hour() < dailySummaryHour {
		return nil, nil
	}
	a := newAlert(&Facts{Tenant: t.ID, Now: now}, command.DigestRule, Finding{Subject: Subject{subjectLevelTenant, string(t.ID)}})
	for _, s := range sinksFor(view, t.ID) {
		if s.Format != "" && s.subscribesTo(command.DigestRule) {
			a.Sinks = append(a.Sinks, s.id)
		}
	}
	_, exists := view.Alert(t.ID, a.ID)
	if exists || a.Sinks == nil {
		last.dailySummaryHandled = true
		return nil, nil
	}
	f, err := m.collectAlertRuleInputs(t.ID, now.AddDate(0, 0, -1), nil)
	if err != nil {
		return nil, err
	}
	last.dailySummaryHandled = true
	if len(f.Today) == 0 {
		return nil, nil
	}
	text := m.formatDailySummary(ctx, view, f)
	a.Text = strings.ToValidUTF8(text[:min(len(text), maxDailySummaryBytes)], "")
	return []command.Alert{a}, nil
}

// Digest returns a summary of yesterday for the tenant's owner: the cost compared with the baseline,
// failures, the most expensive services, the most heavily used monthly limits, and the alerts.
func (m *Monitor) Digest(ctx context.Context, id bulkhead.TenantID, now time.Time) (string, error) {
	view := m.cfg.Cluster.State().View()
	f, err := m.collectAlertRuleInputs(id, now.In(ledger.TimeZone(view, id)).AddDate(0, 0, -1), nil)
	if err != nil {
		return "", err
	}
	return m.formatDailySummary(ctx, view, f), nil
}

// formatDailySummary returns the text of the daily usage summary for the day that f describes.
func (m *Monitor) formatDailySummary(ctx context.Context, view *state.View, f *Facts) string {
	tenantSubject := Subject{subjectLevelTenant, string(f.Tenant)}
	total, baseline := f.Today[tenantSubject], f.Baselines[tenantSubject]
	day := f.Now.Format(time.DateOnly)
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s: %s for %d requests", f.Tenant, day, f.formatMoney(total.Cost), total.Requests)
	if baseline.Days >= minHistoryDaysForBaseline {
		fmt.Fprintf(&b, "; a %s usually costs %s", f.Now.Weekday(), f.formatMoney(baseline.WeekdayMedian))
	}
	fmt.Fprintf(&b, "\nFailed: %d. Rejected by limits: %d. Retries: %d.\n", total.Failed, total.Refused, total.Retried)

	writeSection := func(title string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(&b, "\n%s\n  %s\n", title, strings.Join(lines[:min(len(lines), maxDailySummarySectionLines)], "\n  "))
		}
	}
	var services []Subject
	var lines, limitLines, alertLines []string
	for s := range f.Today {
		if s.Level == subjectLevelServiceAccount {
			services = append(services, s)
		}
	}
	slices.SortFunc(services, func(x, y Subject) int {
		return cmp.Or(cmp.Compare(f.Today[y].Cost, f.Today[x].Cost), cmp.Compare(x.Name, y.Name))
	})
	for _, s := range services {
		lines = append(lines, fmt.Sprintf("%s: %s for %d requests", s.Name, f.formatMoney(f.Today[s].Cost), f.Today[s].Requests))
	}
	writeSection("Most expensive services", lines)

	for _, c := range m.queryLimits(ctx, f.Tenant) {
		if strings.HasSuffix(c.Limit, monthlyLimitSuffix) {
			limitLines = append(limitLines,
				fmt.Sprintf("%.0f %% of the %s of %s %s: %s of %s", 100*c.Utilization, c.Limit, c.Level, c.Name, c.Used, c.Max))
		}
	}
	writeSection("Monthly limits", limitLines)

	for _, a := range view.Alerts(f.Tenant) {
		if a.Rule != command.DigestRule && time.UnixMilli(a.At).In(f.Now.Location()).Format(time.DateOnly) == day {
			alertLines = append(alertLines, a.Text)
		}
	}
	writeSection("Alerts", alertLines)
	return b.String()
}
