package alerting

import (
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Facts holds the usage and limits of one tenant, on which the alert rules are evaluated.
type Facts struct {
	Tenant      bulkhead.TenantID
	Now         time.Time // in the tenant's time zone
	Currency    string
	Today       map[Subject]DailyUsage
	Baselines   map[Subject]Baseline
	Limits      []control.LimitStatus  // daily and monthly limits; nil if the worker was not queried
	KeyNetworks map[bulkhead.KeyID]int // number of client networks per key today, for keys with more than one
}

// Subject identifies the entity that an alert is about: a scope with limits (tenant, project, key and
// so on, named as in control.LimitStatus) or an upstream model.
type Subject struct{ Level, Name string }

func (s Subject) String() string { return s.Level + " " + s.Name }

// The kinds of entity that an alert can be about, which are the values of Subject.Level.
const (
	subjectLevelTenant         = "tenant"
	subjectLevelServiceAccount = "service account"
	subjectLevelModel          = "model"
)

// maxEvaluatedModels limits the number of models that are evaluated, because a compromised worker can report
// any number of them. Models beyond the limit have no history and therefore appear to be new.
const maxEvaluatedModels = 10_000

// collectAlertRuleInputs reads the tenant's usage of the day of now. If baselines is nil and there is any usage
// on that day, it also computes the baselines from the preceding days.
func (m *Monitor) collectAlertRuleInputs(id bulkhead.TenantID, now time.Time, baselines map[Subject]Baseline) (*Facts, error) {
	f := &Facts{Tenant: id, Now: now, Today: map[Subject]DailyUsage{}, Baselines: baselines}
	err := m.forEachUsage(id, now, 0, 0, func(s Subject, _ int, r *ledger.Row, hour int) {
		u := f.Today[s]
		u.add(r, hour)
		f.Today[s], f.Currency = u, max(f.Currency, r.Currency)
	})
	if err != nil || baselines != nil || len(f.Today) == 0 {
		return f, err
	}
	f.Baselines = map[Subject]Baseline{}
	past := map[Subject]*[baselineHistoryDays]DailyUsage{}
	err = m.forEachUsage(id, now, baselineHistoryDays, 1, func(s Subject, ago int, r *ledger.Row, hour int) {
		if s.Level == subjectLevelModel {
			f.Baselines[s] = Baseline{Days: ago} // For a model, the alert rules only need to know whether it is new.
			return
		}
		if past[s] == nil {
			past[s] = new([baselineHistoryDays]DailyUsage)
		}
		past[s][ago-1].add(r, hour)
	})
	for s, uses := range past {
		f.Baselines[s] = NewBaseline(uses, now)
	}
	return f, err
}

// usageRowVisitor receives one row of a usage report and the subject (such as a tenant, key or model) that it counts
// for. hour is the row's hour of the day, or -1 if it is unknown.
type usageRowVisitor func(s Subject, daysAgo int, r *ledger.Row, hour int)

// forEachUsage calls fn with the tenant's usage rows between first and last days ago, once for each Subject
// that a row counts for. Each model gets a single row for the whole range, attributed to the last day.
func (m *Monitor) forEachUsage(id bulkhead.TenantID, now time.Time, first, last int, fn usageRowVisitor) error {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, time.UTC)
	q := ledger.Query{
		By:     []string{"hour", "tenant", "project", "env", "service_account", "key", "profile"},
		From:   today.AddDate(0, 0, -first).Format(time.DateOnly),
		To:     today.AddDate(0, 0, -last).Format(time.DateOnly),
		Now:    now,
		Tenant: id,
	}
	rows, err := m.cfg.Usage.Report(q)
	if err != nil {
		return err
	}
	for i := range rows {
		v := rows[i].Values
		date, clock, _ := strings.Cut(v[0], "T")
		day, err := time.Parse(time.DateOnly, date)
		if err != nil || v[6] != "" {
			continue // A row with a GPU profile bills GPU time, not requests.
		}
		hour, err := strconv.Atoi(clock)
		if err != nil {
			hour = -1
		}
		subjects := []Subject{{subjectLevelTenant, v[1]}}
		if project := v[2]; project != "" { // It is empty if the state does not know the key's project.
			subjects = append(subjects,
				Subject{"project", project},
				Subject{"environment", project + "/" + v[3]},
				Subject{subjectLevelServiceAccount, project + "/" + v[4]},
				Subject{"key", v[5]},
			)
		}
		for _, s := range subjects {
			fn(s, int(today.Sub(day).Hours()/24), &rows[i], hour)
		}
	}
	q.By, q.MaxGroups = []string{"provider", "upstream_model", "profile"}, maxEvaluatedModels
	rows, err = m.cfg.Usage.Report(q)
	for i := range rows {
		if v := rows[i].Values; v[0] != "" && v[2] == "" { // Skip rejected requests and GPU time.
			fn(Subject{subjectLevelModel, v[0] + "/" + v[1]}, last, &rows[i], -1)
		}
	}
	return err
}

// parseDecimal parses s, and returns 0 if a worker has reported an invalid number.
func parseDecimal(s string) float64 {
	n, _ := strconv.ParseFloat(s, 64)
	return n
}

// formatMoney formats an amount with two decimals and the tenant's currency.
func (f *Facts) formatMoney(v float64) string {
	return strings.TrimSpace(strconv.FormatFloat(v, 'f', 2, 64) + " " + f.Currency)
}
