package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// IsChronological reports whether the dimensions in by include hour, day, week or month.
func IsChronological(by []string) bool { return comparisonOffset(by) != dateOffset{} }

// comparisonOffset returns the length of the shortest time dimension in by, or the zero offset if
// there is none. An hour is compared with the same hour of the previous day.
func comparisonOffset(by []string) dateOffset {
	switch {
	case slices.Contains(by, "hour"), slices.Contains(by, "day"):
		return dateOffset{days: 1}
	case slices.Contains(by, "week"):
		return dateOffset{days: 7}
	case slices.Contains(by, "month"):
		return dateOffset{months: 1}
	}
	return dateOffset{}
}

// hourOf returns the hour of a row as 2026-12-24T10, or its day if the hour is not known.
func hourOf(r *state.UsageRow) string {
	if r.Hour == "" {
		return r.Day
	}
	return r.Day + "T" + r.Hour
}

// RelativePeriods returns the period names whose meaning depends on the current day.
func RelativePeriods() []string { return []string{"today", "yesterday", "week", "month"} }

// parsePeriod returns the first and last day of a period, at midnight UTC. text is one of
// RelativePeriods, or an ISO 8601 year, month, week or day: 2026, 2026-11, 2026-W48, 2026-11-30.
// Weeks begin on Monday.
func parsePeriod(text string, today time.Time) (first, last time.Time, ok bool) {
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
		first = time.Date(year, 1, 4, 0, 0, 0, 0, time.UTC) // January 4 is always in week 1.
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
	t, _ := time.Parse(time.DateOnly, day) // The day comes from a validated receipt.
	year, week := t.ISOWeek()
	return fmt.Sprintf("%04d-W%02d", year, week)
}

// dateOffset is the distance between a report's period and the earlier period it is compared with.
type dateOffset struct{ months, days int }

// addTo returns day plus the offset. When adding months, it clamps the result to the end of the target month.
// If day is not a valid date, which an untrusted worker can cause, addTo returns "none", which sorts after
// every date.
func (s dateOffset) addTo(day string) string {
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

// dateRange is the range of days that a query covers in one time zone.
type dateRange struct {
	firstDay, lastDay  string     // inclusive bounds as YYYY-MM-DD; empty means unbounded
	comparisonOffset   dateOffset // distance to the comparison period
	today, currentHour string     // the current day (YYYY-MM-DD) and hour (HH)
}

func (s *dateRange) contains(day string) bool {
	return (s.firstDay == "" || day >= s.firstDay) && (s.lastDay == "" || day <= s.lastDay)
}

// dateRange resolves the query's period in a time zone.
//
// With Compare, whole months (including the current month) are compared with the same number of
// preceding months, and any other range with the same number of preceding days. If the range has
// not ended yet, both periods count only up to the current hour.
func (q *Query) dateRange(zone *time.Location) (s dateRange, err error) {
	now := q.Now.In(zone)
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, time.UTC)
	s.today, s.currentHour = today.Format(time.DateOnly), now.Format("15")

	var first time.Time
	var ok bool
	last := today
	if q.To != "" {
		if _, last, ok = parsePeriod(q.To, today); !ok {
			return s, invalidQueryError("to", fmt.Sprintf("%q: %s", q.To, periodSyntaxHint))
		}
		s.lastDay = last.Format(time.DateOnly)
	}
	if q.From != "" {
		if first, _, ok = parsePeriod(q.From, today); !ok {
			return s, invalidQueryError("from", fmt.Sprintf("%q: %s", q.From, periodSyntaxHint))
		}
		s.firstDay = first.Format(time.DateOnly)
		if s.lastDay != "" && s.lastDay < s.firstDay {
			return s, invalidQueryError("to", fmt.Sprintf("%s is before %s", s.lastDay, s.firstDay))
		}
	}
	if !q.Compare {
		return s, nil
	}

	s.lastDay = min(last.Format(time.DateOnly), s.today)
	s.comparisonOffset = comparisonOffset(q.By)
	if s.comparisonOffset != (dateOffset{}) {
		return s, nil
	}
	if q.From == "" {
		return s, invalidQueryError("from", "is required for a comparison with the previous period")
	}
	s.comparisonOffset = rangeLength(first, last)
	return s, nil
}

// rangeLength returns the length of an inclusive range of days: in months if the range consists of
// whole months, otherwise in days.
func rangeLength(first, last time.Time) dateOffset {
	end := last.AddDate(0, 0, 1)
	if first.Day() == 1 && end.Day() == 1 && end.After(first) {
		return dateOffset{months: 12*(end.Year()-first.Year()) + int(end.Month()-first.Month())}
	}
	return dateOffset{days: max(1, int(last.Sub(first).Hours()/24)+1)}
}

const periodSyntaxHint = "expected today, yesterday, week, month, or a date such as 2026, 2026-11, 2026-W48 or 2026-11-30"

// TimeZone returns the time zone in which a tenant's days begin and end. It returns UTC if the
// tenant has no time zone or has been deleted.
func TimeZone(v *state.View, tenant bulkhead.TenantID) *time.Location {
	if t, ok := v.Tenant(tenant); ok {
		if loc, err := time.LoadLocation(t.Spec.TimeZone); err == nil {
			return loc
		}
	}
	return time.UTC
}
