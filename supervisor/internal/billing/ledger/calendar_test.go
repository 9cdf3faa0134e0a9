package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// The test records usage that costs one currency unit per day, so the expected cost of a period is its number of days.
func TestReportDateRangesUseTenantTimeZone(t *testing.T) {
	c := newCluster(t, "east", "west")
	c.now = time.Date(2027, 2, 1, 0, 0, 0, 0, time.UTC)
	l := NewLedger(c)
	for tenant, zone := range map[string]string{"east": "Pacific/Kiritimati", "west": "Pacific/Pago_Pago"} { // UTC+14, UTC-11
		c.mustPropose(t, &command.Apply{Upsert: []manifest.Object{{
			Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: tenant},
			Spec: &manifest.Tenant{Owner: tenant + "@bank.example", CostCenter: "CC-1", TimeZone: zone},
		}}})
	}
	first := time.Date(2026, 8, 1, 0, 0, 0, 0, time.UTC)
	for _, w := range []*fakeWorker{c.startWorker(t, "east"), c.startWorker(t, "west")} {
		var days []func(*receipt.Receipt)
		for i := range 184 { // to the end of January
			day := first.AddDate(0, 0, i).Format(time.DateOnly)
			days = append(days, func(r *receipt.Receipt) { r.Day, r.Cost = day, 1_000_000_000_000 })
		}
		if _, err := l.Commit(t.Context(), w.tenant, w.signBatch(t, days...)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ now, query, want string }{
		// In the tenant "east", it is already December 25.
		{"2026-12-24T12:00:00Z", "month month", "east 25 25, west 24 24"},
		{"2026-12-24T12:00:00Z", "week week", "east 5 5, west 4 4"},
		{"2026-12-24T12:00:00Z", "today today", "east 1 1, west 1 1"},
		{"2026-12-24T12:00:00Z", "yesterday today", "east 2 2, west 2 2"},
		{"2026-12-24T12:00:00Z", "2026-12-20 ", "east 6 6, west 5 5"},
		// In the tenant "west", it is still November 30.
		{"2026-12-01T06:00:00Z", "month month", "east 1 1, west 30 31"},
		{"2026-12-24T12:00:00Z", "2026-11 2026-11", "east 30 31, west 30 31"},
		{"2026-12-24T12:00:00Z", "2026-10 2026-11", "east 61 61, west 61 61"},
		{"2026-12-24T12:00:00Z", "2026-11-10 2026-11-19", "east 10 10, west 10 10"},
		{"2026-12-24T12:00:00Z", "2026-W44 2026-W44", "east 7 7, west 7 7"},
		{"2027-01-02T12:00:00Z", "2026-W53 week", "east 7 7, west 6 6"}, // the year ends on a Thursday
	} {
		now, err := time.Parse(time.RFC3339, c.now)
		if err != nil {
			t.Fatal(err)
		}
		from, to, _ := strings.Cut(c.query, " ")
		rows, err := l.Report(Query{By: []string{"tenant"}, From: from, To: to, Now: now, Compare: true})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range rows {
			got = append(got, fmt.Sprintf("%s %s %s", r.Values[0], strings.TrimSuffix(r.Cost.String(), ".00"),
				strings.TrimSuffix(r.Previous.Cost.String(), ".00")))
			if r.Owner != r.Values[0]+"@bank.example" {
				t.Errorf("%s belongs to %q", r.Values[0], r.Owner)
			}
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s at %s: got %s, want %s", c.query, c.now, strings.Join(got, ", "), c.want)
		}
	}
	rows, err := l.Report(Query{By: []string{"month"}, Tenant: "west", Now: time.Date(2026, 12, 3, 12, 0, 0, 0, time.UTC), Compare: true})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range rows {
		got = append(got, r.Values[0]+" "+r.Cost.String()+" "+r.Previous.Cost.String())
	}
	if want := "2026-08 31.00 0.00, 2026-09 30.00 31.00, 2026-10 31.00 30.00, 2026-11 30.00 31.00, 2026-12 3.00 3.00"; strings.Join(got,
		", ") != want {
		t.Errorf("by month: got %s\nwant %s", strings.Join(got, ", "), want)
	}
}
