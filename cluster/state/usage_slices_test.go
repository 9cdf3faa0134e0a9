package state

import (
	"bytes"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// asGPUSliceReceipt turns a receipt into a receipt for a GPU slice that was held for one second.
func asGPUSliceReceipt(r *receipt.Receipt) {
	*r = receipt.Receipt{
		Tenant: r.Tenant, Seq: r.Seq, Epoch: r.Epoch, Request: r.Request, Outcome: bulkhead.Served, Status: 200,
		StartedAt: r.StartedAt + 1000, SettledAt: r.SettledAt, Day: r.Day, Project: r.Project, Env: r.Env, Account: r.Account, Key: r.Key,
		Model: r.Model, Provider: r.Model, Unpriced: true, Claim: "scoring", Interval: "s/1", HeldMS: 1000, Profile: "1g.18gb", Salt: r.Salt,
	}
}

func TestGPUTimeIsRecordedSeparatelyFromRequestUsage(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt(), w.nextReceipt(asGPUSliceReceipt), w.nextReceipt(asGPUSliceReceipt), w.nextReceipt(asGPUSliceReceipt, clearKeyAndProjectFields),
		w.nextReceipt(asGPUSliceReceipt, func(r *receipt.Receipt) { r.Profile = "cpu" }))
	before, requests := fx.state.View().LastUsed("k1")
	got := map[string]int64{}
	for _, r := range usageRows(fx.state) {
		got[r.Project+"/"+r.Profile] = r.HeldMS
		held := r.Profile != ""
		if held != (r.Requests == 0) || (held && r.Unpriced == 0) {
			t.Errorf("row %+v", r)
		}
	}
	want := map[string]int64{"chat/": 0, "chat/1g.18gb": 2000, "/1g.18gb": 1000, "chat/cpu": 1000}
	for name, ms := range want {
		if got[name] != ms || len(got) != len(want) {
			t.Errorf("rows %v, want %v", got, want)
		}
	}
	if before != 1_700_000_000_000 || requests != 1 {
		t.Errorf("the key was used %d times, last at %d; slice time must not count as a use", requests, before)
	}
	if again := restoredCopy(t, fx.state); checksumOf(t, again.View()) != checksumOf(t, fx.state.View()) || len(usageRows(again)) != len(got) {
		t.Error("a snapshot loses rows")
	}
	fx.mustReject("receipts_invalid", w.signBatch([]receipt.Receipt{w.nextReceipt(asGPUSliceReceipt, func(r *receipt.Receipt) { r.Project = "other" })}))
}

func TestUsageRowEncodingRoundTrips(t *testing.T) {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt())
	row := usageRows(fx.state)[0]
	row.Profile, row.HeldMS = "cpu", 300
	*row.Usage.Counter(bulkhead.NumClasses - 1) = 7
	raw := appendRow(nil, &row)

	var got UsageRow
	if err := got.parse(raw); err != nil || got.Usage != row.Usage || got.HeldMS != 300 || !bytes.Equal(appendRow(nil, &got), raw) {
		t.Errorf("%+v, %v", got, err)
	}
	for name, bad := range map[string][]byte{"truncated": raw[:len(raw)-1], "trailing byte": append(bytes.Clone(raw), 0)} {
		if new(UsageRow).parse(bad) == nil {
			t.Errorf("%s: the row was accepted", name)
		}
	}
}
