package state

import (
	"bytes"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// heldTime makes a receipt one of a slice that was held for a second.
func heldTime(r *receipt.Receipt) {
	*r = receipt.Receipt{
		Tenant: r.Tenant, Seq: r.Seq, Epoch: r.Epoch, Request: r.Request, Outcome: bulkhead.Served, Status: 200,
		StartedAt: r.StartedAt + 1000, SettledAt: r.SettledAt, Day: r.Day, Project: r.Project, Env: r.Env, Account: r.Account, Key: r.Key,
		Model: r.Model, Provider: r.Model, Unpriced: true, Claim: "scoring", Interval: "s/1", HeldMS: 1000, Profile: "1g.18gb", Salt: r.Salt,
	}
}

func TestBookHeldTime(t *testing.T) {
	m, w := ledger(t)
	idle := func(r *receipt.Receipt) { r.Key, r.Project, r.Env, r.Account = "", "", "", "" }
	w.book(w.receipt(), w.receipt(heldTime), w.receipt(heldTime), w.receipt(heldTime, idle),
		w.receipt(heldTime, func(r *receipt.Receipt) { r.Profile = "cpu" }))
	before, requests := m.st.View().LastUsed("k1")
	got := map[string]int64{}
	for _, r := range rows(m.st) {
		got[r.Project+"/"+r.Profile] = r.HeldMS
		if held := r.Profile != ""; held != (r.Requests == 0) || held && r.Unpriced == 0 {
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
		t.Errorf("the key was used %d times, last at %d: held time is no use of it", requests, before)
	}
	if again := restored(t, m.st); sumOf(t, again.View()) != sumOf(t, m.st.View()) || len(rows(again)) != len(got) {
		t.Error("a snapshot loses rows")
	}
	m.refused("receipts_invalid", w.batch([]receipt.Receipt{w.receipt(heldTime, func(r *receipt.Receipt) { r.Project = "other" })}))
}

func TestUsageRowEncodingRoundTrips(t *testing.T) {
	m, w := ledger(t)
	w.book(w.receipt())
	row := rows(m.st)[0]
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
