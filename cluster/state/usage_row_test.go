package state

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// requests returns the number of requests by what of says of a row.
func requests(st *State, of func(UsageRow) string) map[string]int64 {
	out := map[string]int64{}
	st.View().Usage(func(r UsageRow) bool { out[of(r)] += r.Requests; return true })
	return out
}

func wantRequests(t *testing.T, st *State, of func(UsageRow) string, want map[string]int64) {
	t.Helper()
	if got := requests(st, of); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("requests %v, want %v", got, want)
	}
}

// TestCostCentreStays: who pays is asked when usage is booked, and a later answer changes
// nothing of the past.
func TestCostCentreStays(t *testing.T) {
	m, w := ledger(t)
	w.book(w.receipt())
	moved := tenantObject("acme")
	moved.Spec.(*manifest.Tenant).CostCenter = "CC-2"
	m.must(upsert(moved))
	w.book(w.receipt())
	project := projectObject("acme", "chat", "prod", "test")
	project.Spec.(*manifest.Project).CostCenter = "CC-3"
	m.must(upsert(project))
	w.book(w.receipt())
	want := map[string]int64{"CC-1": 1, "CC-2": 1, "CC-3": 1}
	payer := func(r UsageRow) string { return r.CostCenter }
	wantRequests(t, m.st, payer, want)
	m.erase("acme")
	wantRequests(t, m.st, payer, want)
}

// TestErasedUsageNamesNobody: after an erasure the sums tell cost centre, provider and
// model, and all figures are there.
func TestErasedUsageNamesNobody(t *testing.T) {
	m, w := ledger(t)
	w.book(w.receipt(), w.receipt(func(r *receipt.Receipt) { r.Model = "other" }), w.receipt(func(r *receipt.Receipt) { r.Key = "user_1" }),
		w.receipt(func(r *receipt.Receipt) { r.UpstreamModel = "big" }), w.receipt(heldTime))
	m.erase("acme")
	for _, r := range rows(m.st) {
		if r.Project+r.Env+r.Account+r.Key+r.Model != "" || r.CostCenter != "CC-1" {
			t.Errorf("row %+v", r)
		}
	}
	wantRequests(t, m.st, func(r UsageRow) string { return r.Provider + "/" + r.UpstreamModel }, map[string]int64{"main/tiny": 3, "main/big": 1, "(other)/": 0})
}

// TestUsageIsAttributedToHosting checks that only hosted models and self-hosted providers count as
// "own". A private address alone does not, because vendors offer private endpoints too.
func TestUsageIsAttributedToHosting(t *testing.T) {
	m := shared(t)
	m.must(testKey("acme", "k1"))
	private := providerObject("", "private")
	private.Spec.(*manifest.Provider).AllowPrivate = true
	onPremises := providerObject("", "on-premises")
	onPremises.Spec.(*manifest.Provider).Hosting = manifest.HostingOwn
	m.must(upsert(private, onPremises, providerObject("acme", "deleted"), weightsObject(), modelObject("acme", "hosted", "c1")))

	w := newWorker(m, "acme", "k1")
	by := func(provider string) receipt.Receipt {
		return w.receipt(func(r *receipt.Receipt) { r.Provider = provider })
	}
	hosting := func(r UsageRow) string { return r.Provider + " " + r.Hosting }
	w.book(by("private"), by("on-premises"), by("deleted"), by("hosted"), by(""), by("unknown"))
	want := map[string]int64{
		"private external": 1, "on-premises own": 1, "deleted external": 1, "hosted own": 1, " ": 1, "(other) ": 1,
	}
	wantRequests(t, m.st, hosting, want)

	// Usage that is committed after its provider was deleted keeps the provider's name.
	m.must(remove1(providerObject("acme", "deleted")))
	w.book(by("deleted"), by("also unknown"))
	want["deleted "], want["(other) "] = 1, 2
	wantRequests(t, m.st, hosting, want)
}

// TestHostileWorkerIsBounded is the attack of a worker in foreign hands on the memory of all
// nodes: it signs receipts with invented names and days. Every figure is booked all the same.
func TestHostileWorkerIsBounded(t *testing.T) {
	m, w := ledger(t)
	m.must(team("globex"))
	m.must(testKey("globex", "g1"))
	neighbour := newWorker(m, "globex", "g1")
	neighbour.book(neighbour.receipt())
	const batches, each = 18, 1000
	for b := range batches {
		var batch []receipt.Receipt
		for i := range each {
			batch = append(batch, w.receipt(func(r *receipt.Receipt) {
				r.Model, r.UpstreamModel = fmt.Sprintf("%d-%d", b, i), fmt.Sprint(i)
				r.Provider = []string{"main", fmt.Sprint("p", i)}[i%2]
				r.Day = fmt.Sprintf("%04d-12-%02d", 9999-9*i, i%31+1)
				r.Currency = string([]byte{'A', 'A', byte('A' + i%maxCurrencies)})
			}))
		}
		w.book(batch...)
	}
	count := func() (rows int) {
		m.st.View().UsageOf("acme", func(UsageRow) bool { rows++; return true })
		return rows
	}
	others := maxCurrencies * int(maxAge/day+2)
	if n := count(); n < maxRows || n > maxRows+others {
		t.Errorf("%d rows, want %d and at most %d for the rest", n, maxRows, others)
	}
	if got := m.st.View().TenantsAtCardinalityLimit(); !slices.Equal(got, []bulkhead.TenantID{"acme"}) {
		t.Errorf("crowded are %v", got)
	}
	m.st.View().UsageOf("acme", func(r UsageRow) bool {
		if r.Day > "2023-11-15" || r.Model == OtherName && (r.Day < "2023-09-13" || r.Hosting != "") {
			t.Errorf("usage of %s on 2023-11-14: %+v", r.Day, r.Dimensions)
		}
		return !t.Failed()
	})

	wantRequests(t, m.st, func(r UsageRow) string { return r.Tenant }, map[string]int64{"acme": batches * each, "globex": 1})
	m.refused("receipts_invalid", w.batch([]receipt.Receipt{w.receipt(func(r *receipt.Receipt) { r.Currency = "ZZZ" })}))
	w.seq--

	neighbour.book(neighbour.receipt(func(r *receipt.Receipt) { r.Model = "new" }))
	wantRequests(t, m.st, func(r UsageRow) string { return r.Tenant + r.Model }, requests(restored(t, m.st), func(r UsageRow) string { return r.Tenant + r.Model }))
	if got := requests(m.st, func(r UsageRow) string { return r.Tenant + " " + r.Model }); got["globex new"] != 1 || got["globex tiny"] != 1 {
		t.Error("the neighbour's usage is not told apart")
	}
	m.now = m.now.Add(day * 1e6) // the next day
	w.book(w.receipt(func(r *receipt.Receipt) { r.Currency, r.Model = "AAA", "tomorrow" }))
	if got := requests(m.st, func(r UsageRow) string { return r.Model }); got["tomorrow"] != 1 || len(m.st.View().TenantsAtCardinalityLimit()) != 0 {
		t.Error("the next day begins without room")
	}
}

// TestMemory prints what a usage row and an idle tenant take of every node's memory.
func TestMemory(t *testing.T) {
	const n = 20_000
	heap := func() int {
		runtime.GC()
		runtime.GC()
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return int(s.HeapAlloc)
	}
	v, before := new(View), heap()
	for i := range n {
		r := &UsageRow{
			Tenant: fmt.Sprintf("team-%04d", i/100), CostCenter: fmt.Sprintf("CC-%04d", i/100), Hosting: HostingExternal,
			Dimensions: receipt.Dimensions{
				Project: "scoring", Env: "prod", Account: "scorer", Key: fmt.Sprintf("key_%016x", i), Model: "gpt-4o-mini", Day: "2026-12-24",
				Currency: "USD", Provider: "openai", UpstreamModel: "gpt-4o-mini-2024-07-18",
			},
			Totals: receipt.Totals{
				Requests: 4321, Served: 4300, Failed: 21, Retried: 12, InputTokens: 9_123_456, OutputTokens: 1_234_567,
				Usage: bulkhead.Usage{Input: 9_000_000, CacheRead: 123_456, Output: 1_234_567}, Cost: bulkhead.TotalOf(21_123_456_789_012),
			},
		}
		v.usage = v.usage.put(r.key(), r.pack())
	}
	row := (heap() - before) / n
	runtime.KeepAlive(v)

	m, idle := newMachine(t), heap()
	for i := range 1000 {
		m.must(team(fmt.Sprintf("team-%d", i)))
	}
	m.log = nil
	tenant := (heap() - idle) / 1000
	runtime.KeepAlive(m)
	t.Logf("%d bytes a usage row, %d an idle tenant with a project and an account", row, tenant)
	if row > 300 {
		t.Errorf("a usage row takes %d bytes", row)
	}
}
