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

// The test records a refused, a served and an interrupted request. After a crash, the request log must
// have the details of each, and the batch for the ledger must contain none of them.
func TestRequestDiagnosticsReachRequestLogButNotBillingLedger(t *testing.T) {
	t.Parallel()
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	f := openFixtureWithConfig(t, configWithRequestLog(dir), ledger)
	want := map[bulkhead.RequestID]receipt.Details{}
	newRequest := func(i int) (bulkhead.RequestID, receipt.Details) {
		id := newRequestID()
		want[id] = receipt.Details{Client: "192.0.2.77", Retry: i, ReplayOf: id, Overrun: i > 1}
		return id, want[id]
	}
	id, details := newRequest(1)
	refused := newAttempt(id).Receipt
	refused.Status = 429
	if err := f.RecordRefusal(refused, details, bulkhead.RefusedLimit); err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		id, details := newRequest(i + 2)
		plan := newPlan(id)
		plan.Attempt.Details = details
		adm, err := f.Admit(timeoutContext(t), f.newQueueTicket(), func() Plan { return plan })
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			f.settle(adm, servedResult(7, 8))
		}
	}
	f = openFixtureWithConfig(t, configWithRequestLog(copyFilesAsAfterCrash(t, dir)), ledger)
	err := f.Query(timeoutContext(t), requestlog.Filter{}, func(raw []byte) error {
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
	batch, err := f.NextBatch(f.batchSigningKey, false)
	if err != nil || !bytes.Contains(batch, []byte("key_bot")) {
		t.Errorf("NextBatch = %q, %v; want a batch with the key's usage", batch, err)
	}
	if bytes.Contains(batch, []byte(id)) || bytes.Contains(batch, []byte("192.0.2.77")) {
		t.Errorf("the batch contains a request ID or client address:\n%s", batch)
	}
	f.commitReceiptsToLedger()
}
