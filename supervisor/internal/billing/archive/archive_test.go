package archive_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"golang.org/x/mod/sumdb/note"
)

// newFixture returns an in-memory cluster with the tenant acme in the given time zone, and the key that
// verifies its statements.
func newFixture(t *testing.T, zone string) (*admintest.Fixture, note.Verifier) {
	t.Helper()
	f := admintest.New(t, nil)
	tenant := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"},
		Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1", TimeZone: zone}}
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{tenant}}); err != nil {
		t.Fatal(err)
	}
	text, err := f.Box.AuditVerifier("test")
	if err != nil {
		t.Fatal(err)
	}
	key, err := note.NewVerifier(text)
	if err != nil {
		t.Fatal(err)
	}
	return f, key
}

func newReceipt(day string, cost bulkhead.Money) receipt.Receipt {
	return receipt.Receipt{
		Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()), Day: day, Final: true, Attempt: 1,
		Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions", Model: "fast",
		Usage: bulkhead.Usage{Input: 3, Output: 4}, Cost: cost, Currency: "USD",
	}
}

// ledgerTotal returns the ledger's total usage, both archived and not yet archived.
func ledgerTotal(t *testing.T, f *admintest.Fixture) ledger.Row {
	t.Helper()
	l := ledger.NewLedger(f.Cluster)
	l.Archive = f.Archive
	rows, err := l.Report(ledger.Query{Now: time.Now()})
	if err != nil || len(rows) != 1 {
		t.Fatalf("report: %+v, %v", rows, err)
	}
	return rows[0]
}

// filesWithStatement returns acme's archive files that contain a monthly bill (statement).
func filesWithStatement(f *admintest.Fixture) []command.ArchiveUsage {
	return slices.DeleteFunc(f.Cluster.State().View().UsageArchives("acme"), func(c command.ArchiveUsage) bool { return !c.Final })
}

// statementTotal verifies all monthly bills (statements) of the tenant acme and returns the sum of their totals.
func statementTotal(t *testing.T, f *admintest.Fixture, key note.Verifier) (sum bulkhead.Total) {
	t.Helper()
	for _, c := range filesWithStatement(f) {
		signed, err := f.Archive.Statement("acme", c.Month)
		if err != nil {
			t.Fatal(err)
		}
		s, err := archive.VerifyStatement(signed, key)
		if err != nil || s.Month != c.Month || s.Tenant != "acme" {
			t.Fatalf("statement of %s: %+v, %v", c.Month, s, err)
		}
		if c.Moved {
			sum = sum.Plus(s.Totals[0].Cost)
		}
	}
	return sum
}

// This test commits half a year of random usage, some of it late, and archives it at random moments with
// random failures. The report must always equal the sum of the committed usage, the cluster state must keep
// only a few days, and in the end the monthly statements must equal that sum too.
func TestArchivingPreservesUsageTotalsUnderRandomFailures(t *testing.T) {
	t.Parallel()
	zones := []string{"UTC", "Pacific/Apia", "America/Los_Angeles", "Europe/Berlin", "Asia/Kolkata"}
	months := 6
	if testing.Short() {
		zones, months = zones[1:2], 3
	}
	for seed, name := range zones {
		r := rand.New(rand.NewPCG(uint64(seed), 1))
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		f, key := newFixture(t, zone.String())
		var want bulkhead.Total
		var closed string // the latest day on which archiving ran to completion
		end := time.Now()
		for at := end.AddDate(0, -months, 0); at.Before(end); at = at.Add(time.Duration(r.Int64N(int64(60 * time.Hour)))) {
			started := at
			if r.IntN(8) == 0 {
				started = at.AddDate(0, 0, -r.IntN(50)) // a receipt from a worker that was offline
			}
			line := newReceipt(started.In(zone).Format(time.DateOnly), bulkhead.Money(r.Int64N(1e12)))
			line.StartedAt = started.UnixMilli()
			f.CommitReceipts(t, line)
			want = want.Add(line.Cost)

			f.Unreplicated = r.IntN(4) == 0
			if r.IntN(4) == 0 {
				f.Cluster.SetDown(errors.New("no leader")) // The proposal fails after a file was written.
			}
			_ = f.Archive.ClosePeriods(t.Context(), at)
			f.Cluster.SetDown(nil)
			if got := ledgerTotal(t, f); got.Cost.Cmp(want) != 0 {
				t.Fatalf("seed %d, %s: the report has %s, want %s", seed, at, got.Cost, want)
			}
			if r.IntN(4) != 0 {
				continue
			}
			f.Unreplicated = false
			next := at.AddDate(0, 0, 1) // Late receipts are archived on the next day.
			if err := f.Archive.ClosePeriods(t.Context(), next); err != nil {
				t.Fatal(err)
			}
			today := next.In(zone).Format(time.DateOnly)
			if today <= closed {
				continue // Usage reported since the last run is archived only on the next day.
			}
			closed = today
			first := next.In(zone).AddDate(0, 0, -2).Format(time.DateOnly)
			if next.In(zone).Day() <= 4 {
				first = "0" // The previous month may not be billed yet, which delays archiving this month.
			}
			f.Cluster.State().View().Usage(func(row state.UsageRow) bool {
				if row.Day < first {
					t.Errorf("seed %d: on %s the state still has %+v", seed, next.In(zone), row.Dimensions)
				}
				return true
			})
		}
		f.Unreplicated = false
		if err := f.Archive.ClosePeriods(t.Context(), end.AddDate(0, 2, 0)); err != nil {
			t.Fatal(err)
		}
		if got := statementTotal(t, f, key); got.Cmp(want) != 0 {
			t.Errorf("seed %d: the statements have %s, want %s", seed, got, want)
		}
	}
}

func TestArchivingLeavesUsageReportsUnchanged(t *testing.T) {
	t.Parallel()
	f, _ := newFixture(t, "Pacific/Apia")
	now := time.Now()
	other := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "globex"},
		Spec: &manifest.Tenant{Owner: "o@globex.example", CostCenter: "CC-2"}}
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{other}}); err != nil {
		t.Fatal(err)
	}
	for i := range 200 {
		r := newReceipt(now.AddDate(0, 0, -i).Format(time.DateOnly), bulkhead.Money(i+1))
		r.StartedAt = now.AddDate(0, 0, -i).UnixMilli()
		f.CommitReceipts(t, r)
		r.Tenant = "globex"
		f.CommitReceipts(t, r)
	}
	l := ledger.NewLedger(f.Cluster)
	l.Archive = f.Archive
	stride := 1
	if testing.Short() {
		stride = 5
	}
	reports := func() (out []string) {
		for i := 0; i < 16; i += stride {
			day := now.AddDate(0, 0, -13*i)
			for _, q := range []ledger.Query{
				{From: day.Format("2006-01"), To: day.Format("2006-01")}, {From: day.Format(time.DateOnly)},
				{From: day.Format(time.DateOnly), To: day.Format(time.DateOnly)},
				{By: []string{"month"}, From: day.Format("2006-01")}, {By: []string{"day"}, To: day.Format("2006-01")},
				{By: []string{"model", "hour"}, From: day.Format("2006-01"), To: day.Format("2006-01")},
				{From: "2020", AllowedTenants: []bulkhead.TenantID{"globex"}},
			} {
				for _, q.Compare = range []bool{false, true} {
					q.Now, q.Tenant = now, []bulkhead.TenantID{"", "acme"}[i%2]
					if q.Compare && q.From == "" {
						continue
					}
					rows, err := l.Report(q)
					text, bad := json.Marshal(rows)
					if err != nil || bad != nil {
						t.Fatal(err, bad)
					}
					out = append(out, fmt.Sprintf("%v: %s", q, text))
				}
			}
		}
		return out
	}
	before := reports()
	for _, f.Unreplicated = range []bool{true, false} {
		if err := f.Archive.ClosePeriods(t.Context(), now); err != nil {
			t.Fatal(err)
		}
		for i, after := range reports() {
			if after != before[i] {
				t.Errorf("before: %s\nafter: %s", before[i], after)
			}
		}
	}
	left := 0
	f.Cluster.State().View().Usage(func(state.UsageRow) bool { left++; return true })
	if left == 0 || left > 2*5 {
		t.Errorf("the state still has %d of 400 rows", left)
	}
	all := 0
	if err := l.Rows("acme", func(*state.UsageRow) { all++ }); err != nil || all != 200 {
		t.Errorf("%d of 200 rows: %v", all, err)
	}
}

// An hour that daylight saving time skips is empty, and a repeated hour has twice the usage, both before
// and after archiving. An hour is compared with the same hour of the previous day.
func TestHourlyReportsHandleDaylightSavingTime(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		zone, day string // the hour from 02:00 on that day is examined
		in, all   int64  // expected receipts in that hour and on that day, at one per half hour
	}{{"Europe/Berlin", "2026-03-29", 0, 46}, {"Europe/Berlin", "2026-10-25", 4, 50}, {"Asia/Kolkata", "2026-10-25", 2, 48}} {
		f, _ := newFixture(t, tt.zone)
		zone, err := time.LoadLocation(tt.zone)
		if err != nil {
			t.Fatal(err)
		}
		noon, err := time.ParseInLocation("2006-01-02T15", tt.day+"T12", zone)
		if err != nil {
			t.Fatal(err)
		}
		for at := noon.AddDate(0, 0, -2); at.Before(noon.AddDate(0, 0, 2)); at = at.Add(30 * time.Minute) {
			r := newReceipt(at.Format(time.DateOnly), 1)
			r.StartedAt = at.UnixMilli()
			f.CommitReceipts(t, r)
		}
		l := ledger.NewLedger(f.Cluster)
		l.Archive = f.Archive
		for range 2 {
			of := func(by string, now time.Time) map[string]ledger.Row {
				rows, err := l.Report(ledger.Query{By: []string{by}, From: tt.day, To: tt.day, Compare: true, Now: now})
				if err != nil {
					t.Fatal(err)
				}
				out := map[string]ledger.Row{}
				for _, r := range rows {
					out[r.Values[0]] = r
				}
				return out
			}
			days, hours := of("day", noon.AddDate(0, 0, 2)), of("hour", noon.AddDate(0, 0, 2))
			two := hours[tt.day+"T02"]
			if days[tt.day].Requests != tt.all || two.Requests != tt.in || two.Previous.Requests != 2 || len(hours) != 24 {
				t.Errorf("%s, %s: the day has %d, its second hour %d, the day before %d; %d hours", tt.zone,
					tt.day, days[tt.day].Requests, two.Requests, two.Previous.Requests, len(hours))
			}
			if at := of("hour", noon); at[tt.day+"T12"].Previous.Requests != 2 || at[tt.day+"T13"].Previous.Requests != 0 ||
				days[tt.day].Previous.Requests != 48 || of("day", noon)[tt.day].Previous.Requests != 26 {
				t.Errorf("%s, %s: at noon it is compared with %+v", tt.zone, tt.day, of("day", noon)[tt.day].Previous)
			}
			if err := f.Archive.ClosePeriods(t.Context(), noon.AddDate(0, 0, 9)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// Without usage, archiving adds no commands to the Raft log. Usage that is reported late causes at most one
// new file per day.
func TestArchivingWritesNoRaftCommandsForIdleTenants(t *testing.T) {
	t.Parallel()
	f, _ := newFixture(t, "")
	closeAt := func(day int, hours ...int) (commands uint64) {
		before := f.Cluster.State().Index()
		for _, hour := range hours {
			if err := f.Archive.ClosePeriods(t.Context(), time.Date(2026, 1, day, hour, 0, 0, 0, time.UTC)); err != nil {
				t.Fatal(err)
			}
		}
		return f.Cluster.State().Index() - before
	}
	f.CommitReceipts(t, newReceipt("2026-01-05", 1))
	if n := closeAt(7, 0, 1, 2); n != 2 {
		t.Errorf("a day was closed with %d commands", n)
	}
	f.CommitReceipts(t, newReceipt("2026-01-05", 1))
	if n := closeAt(7, 3, 4); n != 0 {
		t.Errorf("%d commands for a late receipt", n)
	}
	if n := closeAt(8, 0, 1); n != 2 {
		t.Errorf("%d commands for a late receipt on the next day", n)
	}
	// The third Raft command divides the platform's shared costs among the tenants.
	if n := closeAt(35, 0, 1); n != 3 {
		t.Errorf("the month was closed with %d commands", n)
	}
	for day := range 400 {
		if n := closeAt(36+day, 0); n != 0 {
			t.Fatalf("%d commands for an idle tenant", n)
		}
	}
}

func TestLostArchiveFileIsRebuiltFromTotalsInClusterState(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "")
	now := time.Now()
	first := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, time.UTC).AddDate(0, 1, 0)
	for i, day := range []int{4, 6} {
		f.Cluster.AdvanceClock(first.AddDate(0, 0, day).Sub(f.Cluster.State().View().Time()))
		f.CommitReceipts(t, newReceipt(first.AddDate(0, 0, day-1).Format(time.DateOnly), bulkhead.Money(i+1)))
		_ = f.Archive.ClosePeriods(t.Context(), first.AddDate(0, 0, day+2))
		if err := os.RemoveAll(filepath.Join(f.UsageDir, "acme")); err != nil {
			t.Fatal(err)
		}
		f.Unreplicated = true
	}
	if c := f.Cluster.State().View().UsageArchives("acme"); len(c) != 2 {
		t.Errorf("files: %+v", c)
	}
	_ = f.Archive.ClosePeriods(t.Context(), first.AddDate(0, 0, 9))
	f.Unreplicated = false
	if err := f.Archive.ClosePeriods(t.Context(), first.AddDate(0, 2, 0)); err != nil {
		t.Fatal(err)
	}
	if got := statementTotal(t, f, key); got.Cmp(bulkhead.TotalOf(3)) != 0 {
		t.Errorf("the statement has %s", got)
	}
}

// Receipts that are committed while an archive file is being replicated stay in the cluster state and go into
// the next file.
func TestUsageRowsAreDeletedOnlyAfterTheirArchiveFileIsReplicated(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "")
	at := time.Date(2026, 2, 10, 0, 0, 0, 0, time.UTC)
	for _, f.Unreplicated = range []bool{true, false} {
		f.CommitReceipts(t, newReceipt("2026-01-31", 1))
		if err := f.Archive.ClosePeriods(t.Context(), at); err != nil {
			t.Fatal(err)
		}
		if closed := filesWithStatement(f); len(closed) != 1 || closed[0].Moved == f.Unreplicated {
			t.Errorf("held by others: %t; closed: %+v", !f.Unreplicated, closed)
		}
	}
	for later := range 2 {
		if err := f.Archive.ClosePeriods(t.Context(), at.AddDate(0, later, 0)); err != nil {
			t.Fatal(err)
		}
		if got := statementTotal(t, f, key); got.Cmp(bulkhead.TotalOf(bulkhead.Money(1+later))) != 0 || ledgerTotal(t, f).Requests != 2 {
			t.Errorf("the statements have %s", got)
		}
	}
}

func TestUsageFromManyYearsAgoIsCombinedOnOneMonthlyBill(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "")
	for year := range 50 {
		f.CommitReceipts(t, newReceipt(fmt.Sprintf("%04d-05-01", 1000+year), 1))
	}
	if err := f.Archive.ClosePeriods(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	if closed := filesWithStatement(f); len(closed) != 1 || statementTotal(t, f, key).Cmp(bulkhead.TotalOf(50)) != 0 {
		t.Errorf("closed: %+v", closed)
	}
}

// A billing correction appears on the first statement that is issued after it was made, even if the month in
// which it was made had no statement.
func TestEachBillingCorrectionAppearsOnExactlyOneMonthlyBill(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "Europe/Berlin")
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	var want bulkhead.Total
	now := f.Cluster.State().View().Time().In(zone)
	for i := range 40 {
		day := now.Format(time.DateOnly)
		if i%10 < 5 { // every other month or so has no usage
			f.CommitReceipts(t, newReceipt(day, 1))
			want = want.Add(1)
		}
		amount := bulkhead.Money(1000 * (i - 7))
		if _, err := f.Cluster.Propose(t.Context(), &command.CorrectUsage{Tenant: "acme", Day: day, Kind: "refund",
			Amount: bulkhead.TotalOf(amount), Currency: "USD", Evidence: strings.Repeat("0", 64)}); err != nil {
			t.Fatal(err)
		}
		want = want.Add(amount)
		if err := f.Archive.ClosePeriods(t.Context(), now); err != nil {
			t.Fatal(err)
		}
		f.Cluster.AdvanceClock(7 * 24 * time.Hour)
		now = now.Add(7 * 24 * time.Hour)
	}
	f.CommitReceipts(t, newReceipt(now.Format(time.DateOnly), 1))
	if err := f.Archive.ClosePeriods(t.Context(), now.AddDate(0, 2, 0)); err != nil {
		t.Fatal(err)
	}
	if got := statementTotal(t, f, key); got.Cmp(want.Add(1)) != 0 {
		t.Errorf("the statements have %s, want %s", got, want.Add(1))
	}
	if r := ledgerTotal(t, f); r.Cost.Plus(r.Corrected).Cmp(want.Add(1)) != 0 {
		t.Errorf("the report has cost %s and corrections %s, want %s in total", r.Cost, r.Corrected, want.Add(1))
	}
}

// Verification fails for a changed byte, and also for a validly signed statement whose lines do not add up to
// its total.
func TestTamperedBillingStatementFailsVerification(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "")
	f.CommitReceipts(t, newReceipt("2026-01-31", 1_250_000_000_000))
	euros := newReceipt("2026-01-31", 2_000_000_000_000)
	euros.Currency = "EUR"
	f.CommitReceipts(t, euros)
	if err := f.Archive.ClosePeriods(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	signed, err := f.Archive.Statement("acme", "2026-01")
	if err != nil {
		t.Fatal(err)
	}
	if s, err := archive.VerifyStatement(signed, key); err != nil || len(s.Totals) != 2 ||
		s.Totals[0].Currency != "EUR" || s.Totals[1].Cost.String() != "1.25" {
		t.Fatalf("%+v, %v", s, err)
	}
	stride := 7
	if testing.Short() {
		stride = 61
	}
	for i := 0; i < len(signed); i += stride {
		bad := []byte(string(signed))
		bad[i] ^= 1
		if _, err := archive.VerifyStatement(bad, key); err == nil {
			t.Errorf("byte %d of %d can be changed", i, len(signed))
		}
	}
	signer, err := f.Box.AuditSigner("test")
	if err != nil {
		t.Fatal(err)
	}
	text, _, _ := strings.Cut(string(signed), "\n\n")
	for part, other := range map[string]string{`"cost": "1.25"`: `"cost": "1.26"`, `"currency": "USD"`: `"currency": "XXX"`} {
		forged, err := note.Sign(&note.Note{Text: strings.Replace(text, part, other, 1) + "\n"}, signer)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := archive.VerifyStatement(forged, key); err == nil || !strings.Contains(err.Error(), "add up") {
			t.Errorf("a wrong total, %s: %v", other, err)
		}
	}
}

// An archive file cannot be decrypted without its salt. The test also checks that a month ends according to
// the tenant's time zone, and that a damaged or missing file is detected.
func TestArchiveFileIsUnreadableWithoutItsSalt(t *testing.T) {
	t.Parallel()
	f, _ := newFixture(t, "Pacific/Apia")
	f.CommitReceipts(t, newReceipt("2026-01-31", 5))
	for _, tt := range []struct {
		at   time.Time
		want int
	}{{time.Date(2026, 2, 3, 10, 59, 0, 0, time.UTC), 0}, {time.Date(2026, 2, 3, 11, 1, 0, 0, time.UTC), 1}} { // Apia is 13 hours ahead
		if err := f.Archive.ClosePeriods(t.Context(), tt.at); err != nil {
			t.Fatal(err)
		}
		if got := filesWithStatement(f); len(got) != tt.want {
			t.Errorf("at %s: %+v", tt.at, got)
		}
	}
	closed := f.Cluster.State().View().UsageArchives("acme")
	if len(closed) != 1 || !closed[0].Moved {
		t.Fatalf("closed: %+v", closed)
	}
	files, err := filepath.Glob(filepath.Join(f.UsageDir, "acme", closed[0].File))
	if err != nil || len(files) != 1 {
		t.Fatalf("files %v, %v", files, err)
	}
	raw, err := os.ReadFile(files[0])
	if err != nil || strings.Contains(string(raw), "CC-1") {
		t.Errorf("the file is in clear, or unreadable: %v", err)
	}
	if err := f.Archive.Rows(&closed[0], nil, func(*state.UsageRow) {}); err != nil {
		t.Error(err)
	}
	if err := errors.Join(os.Remove(files[0]), os.WriteFile(files[0], append([]byte{raw[0] ^ 1}, raw[1:]...), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Archive.Statement("acme", "2026-01"); err == nil {
		t.Error("a file that was changed on the disk is read")
	}
	if err := os.WriteFile(files[0], raw, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(files[0]); err != nil {
		t.Fatal(err)
	}
	if got := ledgerTotal(t, f); got.Cost.Cmp(bulkhead.TotalOf(5)) != 0 || got.Served != 1 {
		t.Errorf("without the file the report has %+v", got)
	}
	if _, err := f.Archive.Statement("acme", "2026-01"); err == nil {
		t.Error("a statement without its file")
	}
	if err := os.WriteFile(files[0], raw, 0o400); err != nil {
		t.Fatal(err)
	}
	closed[0].Salt = make([]byte, 32)
	if err := f.Archive.Rows(&closed[0], nil, func(*state.UsageRow) {}); err == nil {
		t.Error("a file was read without its salt")
	}
	if _, err := f.Archive.Statement("acme", "2025-12"); err == nil {
		t.Error("a month without usage has a statement")
	}
}
