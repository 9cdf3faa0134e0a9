package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// IsChronological reports whether a report that is split by these names has rows for
// hours, days, weeks or months.
func IsChronological(by []string) bool { return stepOf(by) != step{} }

// stepOf returns the length of the shortest time in by; zero if there is none.
func stepOf(by []string) step {
	switch {
	case slices.Contains(by, "hour"), slices.Contains(by, "day"): // an hour is compared with the same one a day before
		return step{days: 1}
	case slices.Contains(by, "week"):
		return step{days: 7}
	case slices.Contains(by, "month"):
		return step{months: 1}
	}
	return step{}
}

// hourOf returns the hour of a row as 2026-12-24T10, or its day if the hour is not known.
func hourOf(r *state.UsageRow) string {
	if r.Hour == "" {
		return r.Day
	}
	return r.Day + "T" + r.Hour
}

// RelativePeriods are the periods that depend on the present day.
func RelativePeriods() []string { return []string{"today", "yesterday", "week", "month"} }

// period returns the first and the last day, at midnight UTC, of one of Words or of a year,
// month, week or day in the forms of ISO 8601: 2026, 2026-11, 2026-W48, 2026-11-30. Weeks
// begin on Monday.
func period(text string, today time.Time) (first, last time.Time, ok bool) {
	switch text {
	case "today":
		return today, today, true
	case "yesterday":
		yesterday := today.AddDate(0, 0, -1)
		return yesterday, yesterday, true
	case "week":
		text = weekOf(today.Format(time.DateOnly))
	case "month":
		text = today.Format("2006-01")
	}
	var year, week int
	if n, err := fmt.Sscanf(text, "%4d-W%2d", &year, &week); n == 2 && err == nil {
		first = time.Date(year, 1, 4, 0, 0, 0, 0, time.UTC) // is always in the first week
		first = first.AddDate(0, 0, 7*(week-1)-(int(first.Weekday())+6)%7)
		return first, first.AddDate(0, 0, 6), weekOf(first.Format(time.DateOnly)) == text
	}
	for i, layout := range []string{time.DateOnly, "2006-01", "2006"} {
		if first, err := time.Parse(layout, text); err == nil {
			next := [...]time.Time{first.AddDate(0, 0, 1), first.AddDate(0, 1, 0), first.AddDate(1, 0, 0)}[i]
			return first, next.AddDate(0, 0, -1), true
		}
	}
	return first, last, false
}

// weekOf returns the ISO 8601 week of a day: 2026-W01 for 2025-12-29.
func weekOf(day string) string {
	t, _ := time.Parse(time.DateOnly, day) // of a receipt, which was checked
	year, week := t.ISOWeek()
	return fmt.Sprintf("%04d-W%02d", year, week)
}

// step is how far a comparison looks back.
type step struct{ months, days int }

// after returns the day that is one step after day, or the last one of its month if that is
// shorter. After a day that its year does not have, which a worker may book on, comes none.
func (s step) after(day string) string {
	t, err := time.Parse(time.DateOnly, day)
	if err != nil {
		return "none"
	}
	next := t.AddDate(0, s.months, s.days)
	if s.months > 0 && next.Day() != t.Day() {
		next = next.AddDate(0, 0, -next.Day())
	}
	return next.Format(time.DateOnly)
}

// span is what a query asks of one tenant: days from first to last, as YYYY-MM-DD, and the
// step to those that it is compared with. An empty day is no bound.
type span struct {
	first, last string
	step        step
	today, hour string // the present hour, as YYYY-MM-DD and HH
}

func (s *span) has(day string) bool {
	return (s.first == "" || day >= s.first) && (s.last == "" || day <= s.last)
}

// span returns the days that q means in a time zone. Whole months, also one that has not
// ended, are compared with as many months before, anything else with as many days. Of what
// has not ended only the time until the present hour counts, here and there.
func (q *Query) span(zone *time.Location) (s span, err error) {
	y, m, d := q.Now.In(zone).Date()
	today := time.Date(y, m, d, 0, 0, 0, 0, time.UTC)
	s.today, s.hour = today.Format(time.DateOnly), q.Now.In(zone).Format("15")
	first, last, ok := time.Time{}, today, true
	if q.To != "" {
		if _, last, ok = period(q.To, today); !ok {
			return s, invalid("to", fmt.Sprintf("%q: %s", q.To, wantPeriod))
		}
		s.last = last.Format(time.DateOnly)
	}
	if q.From != "" {
		if first, _, ok = period(q.From, today); !ok {
			return s, invalid("from", fmt.Sprintf("%q: %s", q.From, wantPeriod))
		}
		s.first = first.Format(time.DateOnly)
		if s.last != "" && s.last < s.first {
			return s, invalid("to", fmt.Sprintf("%s is before %s", s.last, s.first))
		}
	}
	if !q.Compare {
		return s, nil
	}
	s.last = min(last.Format(time.DateOnly), s.today)
	if s.step = stepOf(q.By); s.step == (step{}) {
		if q.From == "" {
			return s, invalid("from", "is missing: there is nothing before all days")
		}
		s.step.days = max(1, int(last.Sub(first).Hours()/24)+1)
		if next := last.AddDate(0, 0, 1); first.Day() == 1 && next.Day() == 1 && next.After(first) {
			s.step = step{months: 12*(next.Year()-first.Year()) + int(next.Month()-first.Month())}
		}
	}
	return s, nil
}

const wantPeriod = "want today, yesterday, week, month, or such as 2026, 2026-11, 2026-W48, 2026-11-30"

// TimeZone returns the time zone of a tenant's days; UTC if it has none or is gone.
func TimeZone(v *state.View, tenant bulkhead.TenantID) *time.Location {
	if t, ok := v.Tenant(tenant); ok {
		if loc, err := time.LoadLocation(t.Spec.TimeZone); err == nil {
			return loc
		}
	}
	return time.UTC
}
