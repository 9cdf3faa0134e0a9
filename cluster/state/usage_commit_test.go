package state

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// newBillingFixture returns a fixture with the tenant acme, its key k1 and its provider main, and a worker of acme.
func newBillingFixture(t testing.TB) (*fixture, *fakeWorker) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(createKey("acme", "k1"))
	fx.mustApply(upsert(providerObject("acme", "main")))
	return fx, newFakeWorker(fx, "acme", "k1")
}

func usageRows(st *State) (out []UsageRow) {
	st.View().Usage(func(r UsageRow) bool { out = append(out, r); return true })
	return out
}

func TestEveryCommittedUsageRecordIsCountedOnce(t *testing.T) {
	fx, w := newBillingFixture(t)
	outcomes := []bulkhead.Outcome{
		bulkhead.Served, bulkhead.Failed, bulkhead.TimedOut, bulkhead.Canceled,
		bulkhead.RefusedLimit, bulkhead.RefusedPolicy, bulkhead.RefusedAuth,
	}
	var batch []receipt.Receipt
	for _, o := range outcomes {
		batch = append(batch, w.nextReceipt(func(r *receipt.Receipt) { r.Outcome = o }))
	}
	batch = append(batch,
		w.nextReceipt(func(r *receipt.Receipt) { r.Final = false; r.Outcome = bulkhead.Failed }),
		w.nextReceipt(func(r *receipt.Receipt) {
			r.Final, r.Attempt = false, 2
			r.Unpriced, r.Cost = true, 0
		}),
		w.nextReceipt(func(r *receipt.Receipt) {
			unknownCost(777)(r)
			r.Outcome, r.Usage = bulkhead.Failed, bulkhead.Usage{}
		}))
	res := w.commit(batch...)
	if res.AppliedSeq != w.seq || res.TreeSize != 10 || string(res.TreeRoot) != string(merkleRoot(w)) {
		t.Errorf("result %+v, want record %d and %d leaves", res, w.seq, 10)
	}
	got := usageRows(fx.state)
	if len(got) != 1 {
		t.Fatalf("%d rows: %+v", len(got), got)
	}
	want := UsageRow{
		Tenant: "acme", CostCenter: "CC-1", Tier: "standard", Hosting: HostingExternal,
		Dimensions: receipt.Dimensions{
			Project: "chat", Env: "prod", Account: "bot", Key: "k1", Model: "tiny", Day: "2023-11-14", Hour: "22",
			Currency: "USD", Provider: "main", UpstreamModel: "tiny",
		},
		Totals: receipt.Totals{
			Requests: 8, Served: 1, Failed: 2, TimedOut: 1, Canceled: 1, RefusedLimit: 1, RefusedPolicy: 1, RefusedAuth: 1, Retried: 1,
			InputTokens: 9 * 15, OutputTokens: 9 * 6,
			Usage:    bulkhead.Usage{Input: 90, CacheRead: 27, CacheWrite: 18, Output: 45, Reasoning: 9},
			Unpriced: 1, Unknown: 1,
		},
	}
	r := got[0]
	if r.Cost.Cmp(bulkhead.TotalOf(8_000_000)) != 0 || r.UnknownCost.Cmp(bulkhead.TotalOf(777)) != 0 {
		t.Errorf("cost %s, unknown %s", r.Cost, r.UnknownCost)
	}
	r.Cost, r.UnknownCost = bulkhead.Total{}, bulkhead.Total{}
	if r != want {
		t.Errorf("row %+v\nwant %+v", r, want)
	}
}

func merkleRoot(w *fakeWorker) []byte {
	root := w.tree.Root()
	return root[:]
}

// unknownCost returns an edit that marks the cost of a receipt as unknown, with an upper bound.
func unknownCost(bound bulkhead.Money) func(*receipt.Receipt) {
	return func(r *receipt.Receipt) {
		r.Unknown = true
		r.Cost, r.UpperBound = 0, bound
	}
}

func TestResentUsageBatchSucceedsWithoutBeingCountedTwice(t *testing.T) {
	fx, w := newBillingFixture(t)
	cmd := w.signBatch([]receipt.Receipt{w.nextReceipt(), w.nextReceipt()})
	first := fx.mustApply(cmd)
	before := fx.contentChecksum()
	for range 3 {
		if again := fx.mustApply(cmd).(CommitResult); fmt.Sprint(again) != fmt.Sprint(first) {
			t.Errorf("repeated: %+v, first %+v", again, first)
		}
	}
	if fx.contentChecksum() != before {
		t.Error("a repeated batch changed the state")
	}
}

func TestBatchWithoutUsageStillAdvancesLastProcessedSequenceNumber(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.seq += 5 // journal records that are not receipts
	if res := w.commit(); res.AppliedSeq != 5 || res.TreeSize != 0 || res.TreeRoot != nil {
		t.Errorf("result %+v", res)
	}
	w.commit(w.nextReceipt())
	if n := len(usageRows(fx.state)); n != 1 {
		t.Errorf("%d rows", n)
	}
}

func TestInvalidReceiptBatchIsRejected(t *testing.T) {
	type spoil = func(*receipt.Batch)
	fx, w := newBillingFixture(t)
	fx.mustApply(createTenant("globex"))
	fx.mustApply(createKey("globex", "g1"))
	w.commit(w.nextReceipt())
	one := func(edit ...func(*receipt.Receipt)) []receipt.Receipt {
		w.seq++
		r := w.nextReceipt(edit...)
		w.seq -= 2
		r.Seq = w.seq + 1
		return []receipt.Receipt{r}
	}
	seal := func(rs []receipt.Receipt, edit ...spoil) *command.CommitReceipts {
		w.seq++
		defer func() { w.seq-- }()
		return w.signBatch(rs, edit...)
	}
	other := ed25519.NewKeyFromSeed(make([]byte, 32))
	forged := *w
	forged.signingKey = other
	forged.seq++
	truncated := seal(one())
	truncated.Batch = truncated.Batch[:len(truncated.Batch)-1]
	tests := []struct {
		name, code string
		cmd        *command.CommitReceipts
	}{
		{"gap", "receipts_out_of_order", seal(nil, func(b *receipt.Batch) { b.From++; b.To += 5 })},
		{"overlap", "receipts_out_of_order", seal(nil, func(b *receipt.Batch) { b.From-- })},
		{"wrong epoch", "stale_epoch", seal(nil, func(b *receipt.Batch) { b.Epoch += 7 })},
		{"other tenant in the command", "stale_epoch", &command.CommitReceipts{Tenant: "globex", Batch: seal(one()).Batch}},
		{"other tenant in the batch", "receipts_invalid", seal(nil, func(b *receipt.Batch) { b.Tenant = "globex" })},
		{"unknown tenant", "tenant_not_found", &command.CommitReceipts{Tenant: "nobody", Batch: seal(one()).Batch}},
		{"wrong signing key", "receipts_invalid", forged.signBatch(one())},
		{"truncated", "receipts_invalid", truncated},
		{"empty", "receipts_invalid", &command.CommitReceipts{Tenant: "acme"}},
		{"wrong root", "receipts_invalid", seal(one(), func(b *receipt.Batch) { b.Root[0] ^= 1 })},
		{"wrong tree size", "receipts_invalid", seal(one(), func(b *receipt.Batch) { b.TreeSize++ })},
		{"another tenant's key", "receipts_invalid", seal(one(func(r *receipt.Receipt) { r.Key = "g1" }))},
		{"key of another project", "receipts_invalid", seal(one(func(r *receipt.Receipt) { r.Project = "other" }))},
		{"key of another environment", "receipts_invalid", seal(one(func(r *receipt.Receipt) { r.Env = "dev" }))},
		{"key of another account", "receipts_invalid", seal(one(func(r *receipt.Receipt) { r.Account = "other" }))},
		{"project without a key", "receipts_invalid", seal(one(func(r *receipt.Receipt) { r.Key = "" }))},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { fx.mustReject(tt.code, tt.cmd) })
	}
	w.commit(w.nextReceipt()) // a valid batch is still accepted
}

// TestUsageOfUnknownKeyIsAttributedToTenant covers a key that was created after the backup that has been
// restored. Its usage counts for the tenant, but without a key, project or service account, which the state
// cannot verify.
func TestUsageOfUnknownKeyIsAttributedToTenant(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt(), w.nextReceipt(func(r *receipt.Receipt) {
		r.Key, r.Project = "k9", "made"
		r.Env, r.Account = "up", "names"
	}))
	got := usageRows(fx.state)
	if len(got) != 2 || got[0].Key+got[0].Project+got[0].Env+got[0].Account != "" || got[0].Requests != 1 || got[0].Tenant != "acme" {
		t.Errorf("rows %+v", got)
	}
}

func TestUsageSignedByReplacedWorkerIsRejected(t *testing.T) {
	fx, old := newBillingFixture(t)
	late := old.signBatch([]receipt.Receipt{old.nextReceipt()})
	now := newFakeWorker(fx, "acme", "k1")
	if now.epoch != old.epoch+1 {
		t.Fatalf("epochs %d, %d", old.epoch, now.epoch)
	}
	fx.mustReject("receipts_invalid", late) // signed with the key of the previous epoch
	r := now.nextReceipt(func(r *receipt.Receipt) { r.Epoch = old.epoch })
	now.commit(r) // the new worker commits a receipt that the old worker left in the journal
	if got := usageRows(fx.state); len(got) != 1 || got[0].Requests != 1 {
		t.Errorf("rows %+v", got)
	}
}

func TestUsageInDifferentCurrenciesIsTotaledSeparately(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt(), w.nextReceipt(func(r *receipt.Receipt) { r.Currency = "EUR" }))
	got := usageRows(fx.state)
	if len(got) != 2 || got[0].Currency != "EUR" || got[1].Currency != "USD" || got[0].Cost.Cmp(bulkhead.TotalOf(1_000_000)) != 0 {
		t.Errorf("rows %+v", got)
	}
}

func TestUsageReportedAfterTenantDeletionIsStillBilled(t *testing.T) {
	fx, w := newBillingFixture(t)
	cmd := w.signBatch([]receipt.Receipt{w.nextReceipt()})
	fx.mustApply(&command.RevokeKey{ID: "k1"})
	fx.mustApply(&command.Apply{Delete: refsOf(append(createTenant("acme").Upsert, providerObject("acme", "main"))...)})
	fx.mustApply(cmd)
	if got := usageRows(fx.state); len(got) != 1 || got[0].Requests != 1 {
		t.Errorf("rows %+v", got)
	}
}

func TestBatchingDoesNotChangeTheBill(t *testing.T) {
	bill := func(seed uint64) string {
		fx, w := newBillingFixture(t)
		random := rand.New(rand.NewPCG(seed, 1))
		var pending []receipt.Receipt
		for i := range 60 {
			pending = append(pending, w.nextReceipt(func(r *receipt.Receipt) {
				r.Cost = bulkhead.Money(i * 17)
				r.Model = fmt.Sprintf("m%d", i%3)
			}))
			if random.IntN(5) == 0 {
				w.commit(pending...)
				pending = nil
			}
		}
		w.commit(pending...)
		h := sha256.New()
		fx.state.View().Usage(func(r UsageRow) bool { h.Write(appendRow(nil, &r)); return true })
		return fmt.Sprintf("%x %x", h.Sum(nil), merkleRoot(w))
	}
	want := bill(1)
	for seed := uint64(2); seed < 8; seed++ {
		if got := bill(seed); got != want {
			t.Fatalf("batches from seed %d: %s, want %s", seed, got, want)
		}
	}
}
