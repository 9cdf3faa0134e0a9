package alerting

import (
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Facts are what the rules know of a tenant.
type Facts struct {
	Tenant      bulkhead.TenantID
	Now         time.Time // in the tenant's time zone
	Currency    string
	Today       map[Subject]DailyUsage
	Baselines   map[Subject]Baseline
	Limits      []control.LimitStatus  // of days and months; nil = not known
	KeyNetworks map[bulkhead.KeyID]int // networks that a key was used from today, if several
}

// Subject is whose usage is looked at: a holder of limits, as control.LimitStatus names it, or a
// provider's model.
type Subject struct{ Level, Name string }

func (s Subject) String() string { return s.Level + " " + s.Name }

// Levels of subjects.
const (
	tenant  = "tenant"
	account = "service account"
	model   = "model"
)

// mostModels is how many models are looked at, of today and of the past, because a worker can invent any
// number. Others of the past look new.
const mostModels = 10_000

// facts reads today's usage and, unless usual is given, that of the days before. If there is none
// today, it leaves out the rest.
func (w *Monitor) facts(id bulkhead.TenantID, now time.Time, usual map[Subject]Baseline) (*Facts, error) {
	f := &Facts{Tenant: id, Now: now, Today: map[Subject]DailyUsage{}, Baselines: usual}
	err := w.each(id, now, 0, 0, func(s Subject, _ int, r *ledger.Row, hour int) {
		u := f.Today[s]
		u.add(r, hour)
		f.Today[s], f.Currency = u, max(f.Currency, r.Currency)
	})
	if err != nil || usual != nil || len(f.Today) == 0 {
		return f, err
	}
	f.Baselines = map[Subject]Baseline{}
	past := map[Subject]*[window]DailyUsage{}
	err = w.each(id, now, window, 1, func(s Subject, ago int, r *ledger.Row, hour int) {
		if s.Level == model { // rules ask only whether it is new
			f.Baselines[s] = Baseline{Days: ago}
			return
		}
		if past[s] == nil {
			past[s] = new([window]DailyUsage)
		}
		past[s][ago-1].add(r, hour)
	})
	for s, uses := range past {
		f.Baselines[s] = NewBaseline(uses, now)
	}
	return f, err
}

// each calls fn for the subjects of the tenant's usage, from first to last days ago. hour is -1 where
// it is not known. Of a model all is one row, as if it were of the last day.
func (w *Monitor) each(id bulkhead.TenantID, now time.Time, first, last int, fn func(s Subject, ago int, r *ledger.Row, hour int)) error {
	y, m, d := now.Date()
	today := time.Date(y, m, d, 0, 0, 0, 0, time.UTC)
	q := ledger.Query{
		By:   []string{"hour", "tenant", "project", "env", "service_account", "key", "profile"},
		From: today.AddDate(0, 0, -first).Format(time.DateOnly), To: today.AddDate(0, 0, -last).Format(time.DateOnly), Now: now, Tenant: id,
	}
	rows, err := w.cfg.Usage.Report(q)
	if err != nil {
		return err
	}
	for i := range rows {
		v := rows[i].Values
		date, clock, _ := strings.Cut(v[0], "T")
		day, err := time.Parse(time.DateOnly, date)
		if err != nil || v[6] != "" {
			continue // a slice's time, not a request
		}
		hour, err := strconv.Atoi(clock)
		if err != nil {
			hour = -1
		}
		subjects := []Subject{{tenant, v[1]}}
		if v[2] != "" { // else the key is of no project that the state knows
			subjects = append(subjects, Subject{"project", v[2]}, Subject{"environment", v[2] + "/" + v[3]}, Subject{account, v[2] + "/" + v[4]}, Subject{"key", v[5]})
		}
		for _, s := range subjects {
			fn(s, int(today.Sub(day).Hours()/24), &rows[i], hour)
		}
	}
	q.By, q.MaxGroups = []string{"provider", "upstream_model", "profile"}, mostModels
	rows, err = w.cfg.Usage.Report(q)
	for i := range rows {
		if v := rows[i].Values; v[0] != "" && v[2] == "" { // else no provider was asked
			fn(Subject{model, v[0] + "/" + v[1]}, last, &rows[i], -1)
		}
	}
	return err
}

// number reads a decimal; 0 if a worker has sent something else.
func number(s string) float64 {
	n, _ := strconv.ParseFloat(s, 64)
	return n
}

// money prints an amount to the cent.
func (f *Facts) money(v float64) string {
	return strings.TrimSpace(strconv.FormatFloat(v, 'f', 2, 64) + " " + f.Currency)
}
