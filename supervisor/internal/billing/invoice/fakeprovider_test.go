package invoice_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/scripts/fakeprovider"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/invoice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// simulatedMonth holds the fake provider's charges for last month, and the receipts of the same requests.
type simulatedMonth struct {
	charges             []fakeprovider.Charge
	receipts            []receipt.Receipt
	lines               []fakeprovider.InvoiceLine
	alteredRequestIndex int // index of the request into which a test injects a difference
}

func (m *simulatedMonth) clone() *simulatedMonth {
	return &simulatedMonth{charges: slices.Clone(m.charges), receipts: slices.Clone(m.receipts), alteredRequestIndex: m.alteredRequestIndex}
}

func simulateMonth(seed uint64) *simulatedMonth {
	r := rand.New(rand.NewPCG(seed, 3))
	y, month, _ := time.Now().UTC().Date()
	at, end := time.Date(y, month-1, 1, 0, 0, 0, 0, time.UTC), time.Date(y, month, 1, 0, 0, 0, 0, time.UTC)
	p := &fakeprovider.Provider{Name: "openai", NoFaults: true, Now: func() time.Time { return at }}
	for n := 0; at.Before(end); n++ {
		model := []string{"gpt-4o-2024-08-06", "gpt-4o-mini-2024-07-18", "o3-mini-2025-01-31"}[n%3]
		q := httptest.NewRequest("POST", "/v1/chat/completions",
			strings.NewReader(fmt.Sprintf(`{"model":"%s","messages":[{"role":"user","content":"%s"}]}`,
				model, strings.Repeat("word ", 1000+r.IntN(2000)))))
		q.Header.Set("X-Client-Request-Id", fmt.Sprint(r.Uint64()))
		p.ServeHTTP(httptest.NewRecorder(), q)
		at = at.Add(2 * time.Hour)
	}
	m := &simulatedMonth{charges: p.Charges()}
	for i := range m.charges {
		m.receipts = append(m.receipts, receiptFor(&m.charges[i]))
	}
	m.alteredRequestIndex = 30 + r.IntN(len(m.charges)-60)
	return m
}

// receiptFor returns the receipt that the gateway writes for a charged request.
func receiptFor(c *fakeprovider.Charge) receipt.Receipt {
	t := &c.Tokens
	pico := new(big.Rat).Mul(c.Price(), big.NewRat(1e12, 1))
	return receipt.Receipt{
		Tenant: "acme", Request: bulkhead.NewRequestID(c.At), Attempt: 1, Final: true,
		Outcome: bulkhead.Served, Status: 200, StartedAt: c.At.UnixMilli(),
		Day: c.At.Format(time.DateOnly), Endpoint: "chat/completions", Model: "fast", Provider: "openai", UpstreamModel: c.Model,
		Usage: bulkhead.Usage{Input: t[fakeprovider.UncachedInput], CacheRead: t[fakeprovider.CacheRead],
			Output: t[fakeprovider.Output], Reasoning: t[fakeprovider.Reasoning]},
		Cost: bulkhead.Money(pico.Num().Int64()), Currency: "USD",
	}
}

// reconcile adds the receipts to a ledger and compares it with texts, the contents of a
// provider's invoice files.
func reconcile(t *testing.T, receipts []receipt.Receipt, texts ...string) []invoice.Finding {
	t.Helper()
	f := admintest.New(t, nil)
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"}, Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}},
		{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: "acme", Name: "openai"}, Spec: &manifest.Provider{Adapter: "echo"}},
	}}); err != nil {
		t.Fatal(err)
	}
	f.CommitReceipts(t, receipts...)
	report, err := ledger.NewLedger(f.Cluster).Report(ledger.Query{By: []string{"tenant", "day", "provider", "upstream_model"},
		Now: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(report)
	if err != nil {
		t.Fatal(err)
	}
	var rows []invoice.LedgerRow
	if err := json.Unmarshal(text, &rows); err != nil {
		t.Fatal(err)
	}
	var files []*invoice.File
	for _, text := range texts {
		file, err := invoice.Read(strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return invoice.Compare(files, rows, time.Now().AddDate(0, 0, 10)).Findings
}

// The fake provider's invoice matches the ledger. A difference of each class, injected into one request
// or line, yields exactly one finding with the right verdict, model and day.
func TestEachDifferenceBetweenProviderInvoiceAndLedgerGetsItsCause(t *testing.T) {
	t.Parallel()
	months := []*simulatedMonth{simulateMonth(0)}
	if !testing.Short() {
		months = append(months, simulateMonth(1), simulateMonth(2))
	}
	type mutation func(m *simulatedMonth, i int) // modifies request i before the invoice is written
	scaleCost := func(tenths int64, tier string) func(m *simulatedMonth, l *fakeprovider.InvoiceLine) {
		return func(_ *simulatedMonth, l *fakeprovider.InvoiceLine) {
			l.Cost.Mul(l.Cost, big.NewRat(tenths, 10))
			l.Tier = tier
		}
	}
	for _, tt := range []struct {
		want   invoice.Verdict
		inject mutation
		// Changes the invoice line that bills the output tokens of request i.
		line func(m *simulatedMonth, l *fakeprovider.InvoiceLine)
	}{
		{want: invoice.Matched},
		{want: invoice.Price, line: scaleCost(11, "")},
		{want: invoice.Tier, line: scaleCost(20, "priority")},
		{want: invoice.Rounding, line: func(_ *simulatedMonth, l *fakeprovider.InvoiceLine) { l.Digits = 3 }},
		{want: invoice.Duplicate, line: func(m *simulatedMonth, l *fakeprovider.InvoiceLine) { m.lines = append(m.lines, *l) }},
		{want: invoice.OnlyInCost, line: func(m *simulatedMonth, l *fakeprovider.InvoiceLine) {
			m.lines = append(m.lines, fakeprovider.InvoiceLine{Day: l.Day, Item: "web search tool calls", Tokens: 25, Cost: big.NewRat(1, 4)})
		}},
		{want: invoice.MissingOurs, inject: func(m *simulatedMonth, i int) { m.receipts = slices.Delete(m.receipts, i, i+1) }},
		{want: invoice.MissingTheirs, inject: func(m *simulatedMonth, i int) { m.charges = slices.Delete(m.charges, i, i+1) }},
		{want: invoice.CachedSplit, inject: func(m *simulatedMonth, i int) {
			c := &m.charges[i].Tokens
			c[fakeprovider.UncachedInput], c[fakeprovider.CacheRead] = c[fakeprovider.CacheRead], c[fakeprovider.UncachedInput]
		}},
		{want: invoice.Clock, inject: func(m *simulatedMonth, i int) { m.charges[i].At = m.charges[i].At.AddDate(0, 0, 1) }},
		{want: invoice.Unknown, inject: func(m *simulatedMonth, i int) {
			r := &m.receipts[i]
			r.Outcome = bulkhead.Failed
			r.Status = 502
			r.Code = "upstream_interrupted"
			r.Unknown = true
			r.UpperBound = 2 * r.Cost
			r.Cost = 0
			r.Usage = bulkhead.Usage{}
		}},
		{want: invoice.Bounded, inject: func(m *simulatedMonth, i int) {
			m.charges[i].Tokens[fakeprovider.Output] += 5_000_000
			m.receipts[i].Suspect = true
		}},
		{want: invoice.Estimated, inject: func(m *simulatedMonth, i int) {
			r := &m.receipts[i]
			r.Estimated, r.Usage.Output = true, r.Usage.Output+9
		}},
	} {
		t.Run(string(tt.want), func(t *testing.T) {
			t.Parallel()
			for seed, month := range months {
				m, i := month.clone(), month.alteredRequestIndex
				model, day := m.charges[i].Model, m.charges[i].At.Format(time.DateOnly)
				if tt.inject != nil {
					tt.inject(m, i)
				}
				m.lines = fakeprovider.InvoiceLines(m.charges)
				if tt.line != nil {
					at := slices.IndexFunc(m.lines, func(l fakeprovider.InvoiceLine) bool {
						return l.Day == day && l.Model == model && l.Meter == fakeprovider.Output
					})
					tt.line(m, &m.lines[at])
				}
				files := []string{fakeprovider.CostsCSV(m.lines)}
				// Only the provider's usage file, not its cost file, names the service tier.
				if tt.want == invoice.Tier {
					files = append(files, fakeprovider.UsageCSV(m.lines))
				}
				if tt.want == invoice.OnlyInCost {
					model = "web search tool calls"
				}
				differences := 0
				for _, f := range reconcile(t, m.receipts, files...) {
					if f.Verdict == invoice.Matched {
						continue
					}
					differences++
					if f.Verdict != tt.want || f.Model != model || f.First != day || (f.Reason == "" && f.Verdict != invoice.Rounding) {
						t.Errorf("seed %d, %s of %s: %+v", seed, day, model, f)
					}
				}
				want := 1
				if tt.want == invoice.Matched {
					want = 0
				}
				if differences != want {
					t.Errorf("seed %d: %d findings, want %d", seed, differences, want)
				}
			}
		})
	}
}
