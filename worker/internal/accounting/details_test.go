package accounting

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestDetailsStayInTheLog books a refused, a served and a crashed request. After the
// crash the logbook has the details of each, and the ledger has seen none.
func TestDetailsStayInTheLog(t *testing.T) {
	t.Parallel()
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	d := open(t, dir, ledger)
	want := map[bulkhead.RequestID]receipt.Details{}
	note := func(i int) (bulkhead.RequestID, receipt.Details) {
		id := newID()
		want[id] = receipt.Details{Client: "192.0.2.77", Retry: i, ReplayOf: id, Overrun: i > 1}
		return id, want[id]
	}
	id, details := note(1)
	refused := lineOf(id).Receipt
	refused.Status = 429
	if err := d.RecordRefusal(refused, details, bulkhead.RefusedLimit); err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		id, details := note(i + 2)
		plan := planOf(id)
		plan.Attempt.Details = details
		e, err := d.Admit(within(t), d.ticket(), func() Plan { return plan })
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			d.settle(e, served(7, 8))
		}
	}
	d = open(t, copyDir(t, dir), ledger)
	err := d.Query(within(t), requestlog.Filter{}, func(raw []byte) error {
		var r receipt.Record
		if err := json.Unmarshal(raw, &r); err != nil {
			return err
		}
		if w, ok := want[r.Request]; !ok || !reflect.DeepEqual(r.Details, w) {
			t.Errorf("%s %s has %+v, want %+v", r.Outcome, r.Code, r.Details, w)
		}
		delete(want, r.Request)
		return nil
	})
	if err != nil || len(want) != 0 {
		t.Errorf("%v; not in the log: %v", err, want)
	}
	batch, err := d.NextBatch(d.key, false)
	if err != nil || !bytes.Contains(batch, []byte("key_bot")) || bytes.Contains(batch, []byte(id)) || bytes.Contains(batch, []byte("192.0.2.77")) {
		t.Errorf("batch for the ledger, %v:\n%s", err, batch)
	}
	d.bookAll()
}
