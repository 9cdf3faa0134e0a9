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

// totalsByKey holds nonzero totals, keyed by tenant, month, column and currency.
type totalsByKey map[string]*big.Int

func (s totalsByKey) add(key string, n *big.Int) {
	if n.Sign() != 0 {
		if s[key] == nil {
			s[key] = new(big.Int)
		}
		s[key].Add(s[key], n)
	}
}

func (s totalsByKey) firstDifference(other totalsByKey) string {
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

// receiptCountsByColumn returns the amount that a receipt adds to each count column of a report or statement.
func receiptCountsByColumn(r *receipt.Receipt) map[string]int64 {
	one := func(is bool) int64 {
		if is {
			return 1
		}
		return 0
	}
	return map[string]int64{
		"requests": one(r.Final), "served": one(r.Final && r.Outcome == bulkhead.Served),
		"failed":        one(r.Final && r.Outcome == bulkhead.Failed),
		"input_tokens":  r.Usage.Input + r.Usage.CacheRead + r.Usage.CacheWriteHour,
		"output_tokens": r.Usage.Output + r.Usage.Reasoning, "cache_read_tokens": r.Usage.CacheRead, "reasoning_tokens": r.Usage.Reasoning,
		"cache_write_hour_tokens": r.Usage.CacheWriteHour, "unknown": one(r.Unknown), "retried": one(r.Attempt > 1),
	}
}

// addLine adds the numbers in line, a JSON row of a usage report or of a statement, to the totals.
func (s totalsByKey) addLine(t *testing.T, tenant, time string, line []byte) {
	t.Helper()
	var cells map[string]any
	read := json.NewDecoder(bytes.NewReader(line))
	read.UseNumber()
	if err := read.Decode(&cells); err != nil {
		t.Fatal(err)
	}
	at := tenant + " " + fmt.Sprint(cells[time])[:len("2006-01")]
	for column := range receiptCountsByColumn(new(receipt.Receipt)) {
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

// monthEndSimulation is a cluster whose tenants, in several time zones, have usage around month ends.
type monthEndSimulation struct {
	*admintest.Fixture
	t                *testing.T
	rand             *rand.Rand
	now              time.Time
	timeZones        map[bulkhead.TenantID]string
	wantTotals       totalsByKey
	committedBatches []*command.CommitReceipts
}

func newMonthEndSimulation(t *testing.T, seed uint64) (*monthEndSimulation, note.Verifier) {
	f, key := newFixture(t, "Europe/Berlin")
	m := &monthEndSimulation{
		Fixture: f, t: t, rand: rand.New(rand.NewPCG(seed, 7)), now: time.Now(), wantTotals: totalsByKey{},
		timeZones: map[bulkhead.TenantID]string{"acme": "Europe/Berlin", "apia": "Pacific/Apia", "angels": "America/Los_Angeles"},
	}
	for id, zone := range m.timeZones {
		tenant := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: string(id)},
			Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1", TimeZone: zone}}
		if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{tenant}}); err != nil {
			t.Fatal(err)
		}
	}
	f.Cluster.SetProposeHook(func(c command.Command) error {
		if b, ok := c.(*command.CommitReceipts); ok {
			m.committedBatches = append(m.committedBatches, b)
		}
		return nil
	})
	return m, key
}

// commitUsage commits a few requests of a random tenant, dated within two days of the end of a month.
func (m *monthEndSimulation) commitUsage() {
	id := slices.Sorted(maps.Keys(m.timeZones))[m.rand.IntN(len(m.timeZones))]
	zone, err := time.LoadLocation(m.timeZones[id])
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
		r := newReceipt(at.In(zone).Format(time.DateOnly), bulkhead.Money(m.rand.Int64N(1e15)))
		r.Tenant = id
		r.StartedAt = at.UnixMilli()
		r.Attempt = 1 + m.rand.IntN(2)
		r.Model = fmt.Sprint("m", m.rand.IntN(3))
		r.Usage = bulkhead.Usage{Input: m.rand.Int64N(1e6), CacheRead: m.rand.Int64N(1e6),
			CacheWriteHour: m.rand.Int64N(1e6), Output: m.rand.Int64N(1e6), Reasoning: m.rand.Int64N(1e6)}
		r.Currency = []string{"USD", "EUR"}[m.rand.IntN(2)]
		if m.rand.IntN(5) == 0 {
			r.Outcome = bulkhead.Failed
			r.Status = 502
			r.Code = "upstream_interrupted"
			r.Final = m.rand.IntN(2) == 0
			r.Unknown = true
			r.UpperBound = r.Cost + 1
			r.Cost = 0
			r.Usage = bulkhead.Usage{}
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
		for column, n := range receiptCountsByColumn(r) {
			m.wantTotals.add(at+" "+column, big.NewInt(n))
		}
		m.wantTotals.add(at+" cost "+r.Currency, big.NewInt(int64(r.Cost)))
		m.wantTotals.add(at+" unknown_cost "+r.Currency, big.NewInt(int64(r.UpperBound)))
	}
}

// replayBatches submits already committed batches of receipts to Raft again, as happens when a response is lost.
func (m *monthEndSimulation) replayBatches() {
	for range min(len(m.committedBatches), 3) {
		b := m.committedBatches[m.rand.IntN(len(m.committedBatches))]
		_, err := m.Cluster.Propose(m.t.Context(), b)
		apiErr, ok := errors.AsType[*bulkhead.Error](err)
		isOutdated := ok && (apiErr.Code == bulkhead.CodeStaleEpoch || apiErr.Code == bulkhead.CodeReceiptsInvalid)
		if err != nil && !isOutdated {
			m.t.Fatal(err)
		}
	}
}

// restart replaces the state with a restored snapshot of itself.
func (m *monthEndSimulation) restart() {
	var snapshot bytes.Buffer
	if _, err := m.Cluster.State().View().WriteTo(&snapshot); err != nil {
		m.t.Fatal(err)
	}
	if err := m.Cluster.State().Restore(&snapshot); err != nil {
		m.t.Fatal(err)
	}
}

// reportedTotals returns the totals of `bulkhead usage --by tenant,month`.
func (m *monthEndSimulation) reportedTotals() totalsByKey {
	got := totalsByKey{}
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

// This test interleaves new usage, repeated batches of receipts, restarts, failovers and month-end archiving
// at random. The report must equal the sum of the receipts in every column throughout, and so must the final
// statements.
func TestUsageReportsAndMonthlyBillsEqualSumOfPerRequestUsage(t *testing.T) {
	t.Parallel()
	seeds := uint64(4)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		m, key := newMonthEndSimulation(t, seed)
		for step := range 40 {
			switch m.rand.IntN(10) {
			case 0:
				m.restart()
			case 1:
				m.FailOver(t, "acme")
			case 2:
				m.replayBatches()
			case 3:
				m.Unreplicated = m.rand.IntN(2) == 0
				if err := m.Archive.ClosePeriods(t.Context(), m.now.AddDate(0, -m.rand.IntN(3), 0)); err != nil {
					t.Fatal(err)
				}
			default:
				m.commitUsage()
			}
			if step%8 > 0 {
				continue // Reports are slow, because they read all archive files.
			}
			if differ := m.wantTotals.firstDifference(m.reportedTotals()); differ != "" {
				t.Fatalf("seed %d: the receipts and the report have %s", seed, differ)
			}
		}
		m.Unreplicated = false
		if err := m.Archive.ClosePeriods(t.Context(), m.now.AddDate(0, 2, 0)); err != nil {
			t.Fatal(err)
		}
		got, seen := totalsByKey{}, map[string]bool{}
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
		if differ := m.wantTotals.firstDifference(got); differ != "" {
			t.Errorf("seed %d: the receipts and the statements have %s", seed, differ)
		}
		if differ := m.wantTotals.firstDifference(m.reportedTotals()); differ != "" {
			t.Errorf("seed %d: the receipts and the report of closed months have %s", seed, differ)
		}
	}
}

// A compromised worker must not be able to fill the leader's memory with statement lines by inventing model
// names. Above the limit, the models are merged into one line that still has their full cost.
func TestMonthlyBillWithTooManyLinesMergesModelsIntoOneLine(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "")
	const batches, each = 11, 1000
	for b := range batches {
		var list []receipt.Receipt
		for i := range each {
			r := newReceipt(time.Now().AddDate(0, -1, 0).Format(time.DateOnly), 7)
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
