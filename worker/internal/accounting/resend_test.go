package accounting

import (
	"errors"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// After a crash, a resent request may run only if the journal has no record of it. If another node may have served
// the tenant at that time, the missing record is proof only if requests had to be recorded on the replicas before
// they were sent upstream.
func TestRequestResentAfterWorkerCrashRunsOnlyIfJournalHasNoRecordOfIt(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	first := openFixture(t, dir, ledger)
	queued, running := newRequestID(), newRequestID()
	done, refused := newRequestID(), newRequestID()
	first.admit(running)
	first.settle(first.admit(done), servedResult(1, 2))
	rec := newAttempt(refused).Receipt
	rec.Status, rec.Code = 429, "daily_requests_exceeded"
	if err := first.RecordRefusal(rec, receipt.Details{}, bulkhead.RefusedLimit); err != nil {
		t.Fatal(err)
	}
	first.commitReceiptsToLedger() // so that recovery does not replay these records
	image := copyFilesAsAfterCrash(t, dir)
	for _, row := range []struct {
		name   string
		id     bulkhead.RequestID
		since  time.Time
		copied bool
		want   *bulkhead.Error
	}{
		{"queued", queued, time.UnixMilli(0), false, nil},
		{"running", running, time.UnixMilli(0), false, errMayHaveExecuted},
		{"done", done, time.UnixMilli(0), true, errMayHaveExecuted},
		{"refused", refused, time.UnixMilli(0), false, ErrNotExecuted},
		{"queued on another node", queued, time.Now(), false, errMayHaveExecuted},
		{"queued on another node, replicated", queued, time.Now(), true, nil},
		{"running on another node, replicated", running, time.Now(), true, errMayHaveExecuted},
		{"queued here, long after another node", queued, time.Now().Add(-time.Hour), false, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			a := mustOpen(t, accountantConfigForDir(copyFilesAsAfterCrash(t, image)))
			defer a.Close()
			serve, _ := ledger.Begin()
			epoch := epochOf(serve)
			epoch.ExclusiveSince = row.since.UnixMilli()
			if err := a.Begin(epoch); err != nil {
				t.Fatal(err)
			}
			for range 2 { // the second call reads only new records
				err := a.CheckResend(row.id, row.copied)
				ok := err == nil
				if row.want != nil {
					ok = IsSettled(err) && bulkhead.AsError(err).Code == row.want.Code
				}
				if !ok {
					t.Errorf("CheckResend = %v, want %v", err, row.want)
				}
			}
		})
	}
}

// A request can also be resent to the same worker after a broken connection. CheckResend must then find
// records that were appended since its previous call.
func TestDuplicateRequestSentToSameWorkerIsDetected(t *testing.T) {
	f := openFixture(t, t.TempDir(), accountingtest.NewLedger(t))
	for range 3 {
		id := newRequestID()
		if err := f.CheckResend(id, false); err != nil {
			t.Fatal(err)
		}
		f.settle(f.admit(id), servedResult(1, 2))
		if err := f.CheckResend(id, false); !errors.Is(err, errMayHaveExecuted) {
			t.Fatalf("%v, want %v", err, errMayHaveExecuted)
		}
	}
}
