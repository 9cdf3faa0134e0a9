package state

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// countRequests returns the number of requests, grouped by the result of groupBy for each usage row.
func countRequests(st *State, groupBy func(UsageRow) string) map[string]int64 {
	out := map[string]int64{}
	st.View().Usage(func(r UsageRow) bool { out[groupBy(r)] += r.Requests; return true })
	return out
}

func checkRequests(t *testing.T, st *State, groupBy func(UsageRow) string, want map[string]int64) {
	t.Helper()
	if got := countRequests(st, groupBy); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("requests %v, want %v", got, want)
	}
}

// TestChangingCostCenterDoesNotAffectEarlierUsage checks that the cost center is resolved when usage is committed,
// so that changing it later does not affect earlier usage.
func TestChangingCostCenterDoesNotAffectEarlierUsage(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt())
	moved := tenantObject("acme")
	moved.Spec.(*manifest.Tenant).CostCenter = "CC-2"
	fx.mustApply(upsert(moved))
	w.commit(w.nextReceipt())
	project := projectObject("acme", "chat", "prod", "test")
	project.Spec.(*manifest.Project).CostCenter = "CC-3"
	fx.mustApply(upsert(project))
	w.commit(w.nextReceipt())
	want := map[string]int64{"CC-1": 1, "CC-2": 1, "CC-3": 1}
	payer := func(r UsageRow) string { return r.CostCenter }
	checkRequests(t, fx.state, payer, want)
	fx.erase("acme")
	checkRequests(t, fx.state, payer, want)
}

// TestErasedUsageIsAnonymized checks that an erasure keeps all request counts, but attributes them only
// to a cost center, provider and upstream model.
func TestErasedUsageIsAnonymized(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.commit(
		w.nextReceipt(),
		w.nextReceipt(func(r *receipt.Receipt) { r.Model = "other" }),
		w.nextReceipt(func(r *receipt.Receipt) { r.Key = "user_1" }),
		w.nextReceipt(func(r *receipt.Receipt) { r.UpstreamModel = "big" }),
		w.nextReceipt(asGPUSliceReceipt),
	)
	fx.erase("acme")
	for _, r := range usageRows(fx.state) {
		if r.Project+r.Env+r.Account+r.Key+r.Model != "" || r.CostCenter != "CC-1" {
			t.Errorf("row %+v", r)
		}
	}
	upstream := func(r UsageRow) string { return r.Provider + "/" + r.UpstreamModel }
	checkRequests(t, fx.state, upstream, map[string]int64{"main/tiny": 3, "main/big": 1, "(other)/": 0})
}

// TestUsageIsClassifiedAsSelfHostedOrExternal checks that only hosted models and self-hosted providers count as
// "own". A private address alone does not, because vendors offer private endpoints too.
func TestUsageIsClassifiedAsSelfHostedOrExternal(t *testing.T) {
	fx := newGPUFixture(t)
	fx.mustApply(createKey("acme", "k1"))
	private := providerObject("", "private")
	private.Spec.(*manifest.Provider).AllowPrivate = true
	onPremises := providerObject("", "on-premises")
	onPremises.Spec.(*manifest.Provider).Hosting = manifest.HostingOwn
	fx.mustApply(upsert(private, onPremises, providerObject("acme", "deleted"), weightsObject(), modelObject("acme", "hosted", "c1")))

	w := newFakeWorker(fx, "acme", "k1")
	by := func(provider string) receipt.Receipt {
		return w.nextReceipt(func(r *receipt.Receipt) { r.Provider = provider })
	}
	hosting := func(r UsageRow) string { return r.Provider + " " + r.Hosting }
	w.commit(by("private"), by("on-premises"), by("deleted"), by("hosted"), by(""), by("unknown"))
	want := map[string]int64{
		"private external": 1, "on-premises own": 1, "deleted external": 1, "hosted own": 1, " ": 1, "(other) ": 1,
	}
	checkRequests(t, fx.state, hosting, want)

	// Usage that is committed after its provider was deleted keeps the provider's name.
	fx.mustApply(deleteObject(providerObject("acme", "deleted")))
	w.commit(by("deleted"), by("also unknown"))
	want["deleted "], want["(other) "] = 1, 2
	checkRequests(t, fx.state, hosting, want)
}

// TestCompromisedWorkerCannotCreateUnlimitedUsageRows simulates an attack on the memory of all nodes by a worker
// that signs receipts with invented names and days. Every request must still be counted.
func TestCompromisedWorkerCannotCreateUnlimitedUsageRows(t *testing.T) {
	fx, w := newBillingFixture(t)
	fx.mustApply(createTenant("globex"))
	fx.mustApply(createKey("globex", "g1"))
	other := newFakeWorker(fx, "globex", "g1")
	other.commit(other.nextReceipt())
	// Under -short, start near the daily limit instead of creating all the rows that lead up to it.
	const each = 1000
	batches, counted := sizeForTestMode(2, 18), sizeForTestMode(maxUsageRowsPerDay-each/2, 0)
	rec, _ := fx.state.View().tenants.get("acme")
	rec.RowsDay, rec.Rows = fx.timeAfter(0)/dayMillis, counted
	for b := range batches {
		var batch []receipt.Receipt
		for i := range each {
			batch = append(batch, w.nextReceipt(func(r *receipt.Receipt) {
				r.Model, r.UpstreamModel = fmt.Sprintf("%d-%d", b, i), fmt.Sprint(i)
				r.Provider = []string{"main", fmt.Sprint("p", i)}[i%2]
				r.Day = fmt.Sprintf("%04d-12-%02d", 9999-9*i, i%31+1)
				r.Currency = string([]byte{'A', 'A', byte('A' + i%maxCurrencies)})
			}))
		}
		w.commit(batch...)
	}
	count := func() (rows int) {
		fx.state.View().UsageOf("acme", func(UsageRow) bool { rows++; return true })
		return rows
	}
	others := maxCurrencies * int(maxUsageBackdatingMillis/dayMillis+2)
	if n, want := count(), maxUsageRowsPerDay-counted; n < want || n > want+others {
		t.Errorf("%d rows, want %d plus at most %d merged rows", n, want, others)
	}
	if got := fx.state.View().TenantsAtCardinalityLimit(); !slices.Equal(got, []bulkhead.TenantID{"acme"}) {
		t.Errorf("tenants at the cardinality limit: %v", got)
	}
	fx.state.View().UsageOf("acme", func(r UsageRow) bool {
		badlyMerged := r.Model == OtherName && (r.Day < "2023-09-13" || r.Hosting != "")
		if r.Day > "2023-11-15" || badlyMerged {
			t.Errorf("usage of %s on 2023-11-14: %+v", r.Day, r.Dimensions)
		}
		return !t.Failed()
	})

	checkRequests(t, fx.state, func(r UsageRow) string { return r.Tenant }, map[string]int64{"acme": int64(batches * each), "globex": 1})
	fx.mustReject("receipts_invalid", w.signBatch([]receipt.Receipt{w.nextReceipt(func(r *receipt.Receipt) { r.Currency = "ZZZ" })}))
	w.seq--

	other.commit(other.nextReceipt(func(r *receipt.Receipt) { r.Model = "new" }))
	tenantAndModel := func(r UsageRow) string { return r.Tenant + " " + r.Model }
	checkRequests(t, fx.state, tenantAndModel, countRequests(restoredCopy(t, fx.state), tenantAndModel))
	if got := countRequests(fx.state, tenantAndModel); got["globex new"] != 1 || got["globex tiny"] != 1 {
		t.Error("the usage of the other tenant was merged")
	}
	fx.now = fx.now.Add(24 * time.Hour)
	w.commit(w.nextReceipt(func(r *receipt.Receipt) { r.Currency, r.Model = "AAA", "tomorrow" }))
	byModel := countRequests(fx.state, func(r UsageRow) string { return r.Model })
	if byModel["tomorrow"] != 1 || len(fx.state.View().TenantsAtCardinalityLimit()) != 0 {
		t.Error("the limit was not reset on the next day")
	}
}

// TestUsageRowTakesAtMost300Bytes measures the memory that one row of usage totals takes in the state. For
// information, it also logs the memory that an idle tenant takes.
func TestUsageRowTakesAtMost300Bytes(t *testing.T) {
	n, tenants := sizeForTestMode(5000, 20_000), sizeForTestMode(50, 1000)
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

	fx, idle := newFixture(t), heap()
	for i := range tenants {
		fx.mustApply(createTenant(fmt.Sprintf("team-%d", i)))
	}
	fx.log = nil
	tenant := (heap() - idle) / tenants
	runtime.KeepAlive(fx)
	t.Logf("%d bytes per usage row, %d per idle tenant with a project and a service account", row, tenant)
	if row > 300 {
		t.Errorf("a usage row takes %d bytes", row)
	}
}
