package archive_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"golang.org/x/mod/sumdb/note"
)

// sums are what receipts, a report or statements say, by tenant, time, currency and column.
type sums map[string]*big.Int

func (s sums) add(key string, n *big.Int) {
	if n.Sign() != 0 {
		if s[key] == nil {
			s[key] = new(big.Int)
		}
		s[key].Add(s[key], n)
	}
}

func (s sums) differ(other sums) string {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if other[key] == nil || s[key].Cmp(other[key]) != 0 {
			return fmt.Sprintf("%s: %s and %s", key, s[key], other[key])
		}
	}
	if len(s) != len(other) {
		return fmt.Sprintf("%d and %d sums", len(s), len(other))
	}
	return ""
}

// counted are the columns of reports and statements that are held against the receipts, and what a
// receipt adds to each.
func counted(r *receipt.Receipt) map[string]int64 {
	one := func(is bool) int64 {
		if is {
			return 1
		}
		return 0
	}
	return map[string]int64{
		"requests": one(r.Final), "served": one(r.Final && r.Outcome == bulkhead.Served), "failed": one(r.Final && r.Outcome == bulkhead.Failed),
		"input_tokens":  r.Usage.Input + r.Usage.CacheRead + r.Usage.CacheWriteHour,
		"output_tokens": r.Usage.Output + r.Usage.Reasoning, "cache_read_tokens": r.Usage.CacheRead, "reasoning_tokens": r.Usage.Reasoning,
		"cache_write_hour_tokens": r.Usage.CacheWriteHour, "unknown": one(r.Unknown), "retried": one(r.Attempt > 1),
	}
}

// addLine adds a line of a report or a statement.
func (s sums) addLine(t *testing.T, tenant, time string, line []byte) {
	t.Helper()
	var cells map[string]any
	read := json.NewDecoder(bytes.NewReader(line))
	read.UseNumber()
	if err := read.Decode(&cells); err != nil {
		t.Fatal(err)
	}
	at := tenant + " " + fmt.Sprint(cells[time])[:len("2006-01")]
	for column := range counted(new(receipt.Receipt)) {
		n, ok := new(big.Int).SetString(fmt.Sprint(cells[column]), 10)
		if !ok {
			t.Fatalf("no %s in %s", column, line)
		}
		s.add(at+" "+column, n)
	}
	for _, column := range []string{"cost", "unknown_cost"} {
		amount, ok := new(big.Rat).SetString(fmt.Sprint(cells[column]))
		if !ok {
			t.Fatalf("no %s in %s", column, line)
		}
		s.add(fmt.Sprintf("%s %s %s", at, column, cells["currency"]), amount.Mul(amount, big.NewRat(1e12, 1)).Num())
	}
}

// monthEnds is a cluster in which tenants of several time zones use models around the ends of months.
type monthEnds struct {
	*admintest.Fixture
	t      *testing.T
	rand   *rand.Rand
	now    time.Time
	zones  map[bulkhead.TenantID]string
	want   sums
	booked []*command.CommitReceipts
}

func newMonthEnds(t *testing.T, seed uint64) (*monthEnds, note.Verifier) {
	f, key := shop(t, "Europe/Berlin")
	m := &monthEnds{
		Fixture: f, t: t, rand: rand.New(rand.NewPCG(seed, 7)), now: time.Now(), want: sums{},
		zones: map[bulkhead.TenantID]string{"acme": "Europe/Berlin", "apia": "Pacific/Apia", "angels": "America/Los_Angeles"},
	}
	for id, zone := range m.zones {
		tenant := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: string(id)}, Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1", TimeZone: zone}}
		if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{tenant}}); err != nil {
			t.Fatal(err)
		}
	}
	f.Cluster.SetProposeHook(func(c command.Command) error {
		if b, ok := c.(*command.CommitReceipts); ok {
			m.booked = append(m.booked, b)
		}
		return nil
	})
	return m, key
}

// use books some requests of a tenant that arrived within two days of the end of a month.
func (m *monthEnds) use() {
	id := slices.Sorted(maps.Keys(m.zones))[m.rand.IntN(len(m.zones))]
	zone, err := time.LoadLocation(m.zones[id])
	if err != nil {
		m.t.Fatal(err)
	}
	var list []receipt.Receipt
	for range 1 + m.rand.IntN(4) {
		end := time.Date(m.now.Year(), m.now.Month()-time.Month(m.rand.IntN(4)), 1, 0, 0, 0, 0, time.UTC)
		at := end.Add(time.Duration(m.rand.Int64N(int64(96*time.Hour))) - 48*time.Hour)
		if at.After(m.now) {
			continue
		}
		r := use(at.In(zone).Format(time.DateOnly), bulkhead.Money(m.rand.Int64N(1e15)))
		r.Tenant, r.StartedAt, r.Attempt, r.Model = id, at.UnixMilli(), 1+m.rand.IntN(2), fmt.Sprint("m", m.rand.IntN(3))
		r.Usage = bulkhead.Usage{Input: m.rand.Int64N(1e6), CacheRead: m.rand.Int64N(1e6), CacheWriteHour: m.rand.Int64N(1e6), Output: m.rand.Int64N(1e6), Reasoning: m.rand.Int64N(1e6)}
		r.Currency = []string{"USD", "EUR"}[m.rand.IntN(2)]
		if m.rand.IntN(5) == 0 {
			r.Outcome, r.Status, r.Code, r.Final = bulkhead.Failed, 502, "upstream_interrupted", m.rand.IntN(2) == 0
			r.Unknown, r.UpperBound, r.Cost, r.Usage = true, r.Cost+1, 0, bulkhead.Usage{}
		}
		list = append(list, r)
	}
	if len(list) == 0 {
		return
	}
	m.CommitReceipts(m.t, list...)
	for i := range list {
		r := &list[i]
		at := fmt.Sprintf("%s %s", id, r.Day[:len("2006-01")])
		for column, n := range counted(r) {
			m.want.add(at+" "+column, big.NewInt(n))
		}
		m.want.add(at+" cost "+r.Currency, big.NewInt(int64(r.Cost)))
		m.want.add(at+" unknown_cost "+r.Currency, big.NewInt(int64(r.UpperBound)))
	}
}

// again proposes batches that were booked before: their answers were lost.
func (m *monthEnds) again() {
	for range min(len(m.booked), 3) {
		b := m.booked[m.rand.IntN(len(m.booked))]
		var refused *bulkhead.Error
		if _, err := m.Cluster.Propose(m.t.Context(), b); err != nil && (!errors.As(err, &refused) || refused.Code != bulkhead.CodeStaleEpoch && refused.Code != bulkhead.CodeReceiptsInvalid) {
			m.t.Fatal(err)
		}
	}
}

// restart replaces the state by what its snapshot holds.
func (m *monthEnds) restart() {
	var snapshot bytes.Buffer
	if _, err := m.Cluster.State().View().WriteTo(&snapshot); err != nil {
		m.t.Fatal(err)
	}
	if err := m.Cluster.State().Restore(&snapshot); err != nil {
		m.t.Fatal(err)
	}
}

// report returns what `bulkhead usage --by tenant,month` has.
func (m *monthEnds) report() sums {
	got := sums{}
	l := ledger.NewLedger(m.Cluster)
	l.Archive = m.Archive
	rows, err := l.Report(ledger.Query{By: []string{"tenant", "month"}, Now: m.now})
	if err != nil {
		m.t.Fatal(err)
	}
	for _, r := range rows {
		line, err := json.Marshal(r)
		if err != nil {
			m.t.Fatal(err)
		}
		got.addLine(m.t, r.Values[0], "month", line)
	}
	return got
}

// TestConservation: over random orders of requests around the ends of months in three time zones,
// lost answers, restarts from snapshots, workers that fail over, and months that close at any moment
// with or without enough copies of their file, the report is always the sum of all receipts, column
// by column. Once everything is closed, so are the statements, each with the signature of its node.
func TestConservation(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		m, key := newMonthEnds(t, seed)
		for step := range 40 {
			switch m.rand.IntN(10) {
			case 0:
				m.restart()
			case 1:
				m.FailOver(t, "acme")
			case 2:
				m.again()
			case 3:
				m.Unreplicated = m.rand.IntN(2) == 0
				if err := m.Archive.ClosePeriods(t.Context(), m.now.AddDate(0, -m.rand.IntN(3), 0)); err != nil {
					t.Fatal(err)
				}
			default:
				m.use()
			}
			if step%8 > 0 {
				continue // a report reads all closed days
			}
			if differ := m.want.differ(m.report()); differ != "" {
				t.Fatalf("seed %d: the receipts and the report have %s", seed, differ)
			}
		}
		m.Unreplicated = false
		if err := m.Archive.ClosePeriods(t.Context(), m.now.AddDate(0, 2, 0)); err != nil {
			t.Fatal(err)
		}
		got, seen := sums{}, map[string]bool{}
		for _, c := range m.Cluster.State().View().UsageArchives("") {
			if seen[string(c.Tenant)+c.Month] {
				continue
			}
			seen[string(c.Tenant)+c.Month] = true
			signed, err := m.Archive.Statement(c.Tenant, c.Month)
			if err != nil {
				t.Fatal(err)
			}
			s, err := archive.VerifyStatement(signed, key)
			if err != nil {
				t.Fatal(err)
			}
			for _, line := range s.Lines {
				got.addLine(t, string(c.Tenant), "month", line)
			}
		}
		if differ := m.want.differ(got); differ != "" {
			t.Errorf("seed %d: the receipts and the statements have %s", seed, differ)
		}
		if differ := m.want.differ(m.report()); differ != "" {
			t.Errorf("seed %d: the receipts and the report of closed months have %s", seed, differ)
		}
	}
}

// TestStatementOfInventedModels: a worker in foreign hands does not fill the leader's memory with the
// lines of a statement, and nothing that it signed is missing there.
func TestStatementOfInventedModels(t *testing.T) {
	t.Parallel()
	f, key := shop(t, "")
	const batches, each = 11, 1000
	for b := range batches {
		var list []receipt.Receipt
		for i := range each {
			r := use(time.Now().AddDate(0, -1, 0).Format(time.DateOnly), 7)
			r.Model = fmt.Sprint("invented-", b, "-", i)
			list = append(list, r)
		}
		f.CommitReceipts(t, list...)
	}
	if err := f.Archive.ClosePeriods(t.Context(), time.Now().AddDate(0, 2, 0)); err != nil {
		t.Fatal(err)
	}
	signed, err := f.Archive.Statement("acme", time.Now().AddDate(0, -1, 0).Format("2006-01"))
	if err != nil {
		t.Fatal(err)
	}
	s, err := archive.VerifyStatement(signed, key)
	if err != nil || len(s.Lines) != 1 || s.Totals[0].Cost.Cmp(bulkhead.TotalOf(7*batches*each)) != 0 {
		t.Errorf("%d lines, %v", len(s.Lines), err)
	}
}
