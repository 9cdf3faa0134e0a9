package accounting

import (
	"errors"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestRetryAfterAKill: only a request without a record may run in the next process, and
// after another node served the tenant only if intents were copied.
func TestRetryAfterAKill(t *testing.T) {
	dir, l := t.TempDir(), accountingtest.NewLedger(t)
	first := open(t, dir, l)
	queued, running, done, refused := newID(), newID(), newID(), newID()
	first.admit(running)
	first.settle(first.admit(done), served(1, 2))
	line := lineOf(refused).Receipt
	line.Status, line.Code = 429, "daily_requests_exceeded"
	if err := first.RecordRefusal(line, receipt.Details{}, bulkhead.RefusedLimit); err != nil {
		t.Fatal(err)
	}
	first.bookAll() // what the ledger has is not replayed
	image := copyDir(t, dir)
	for _, row := range []struct {
		name   string
		id     bulkhead.RequestID
		since  time.Time
		copied bool
		want   *bulkhead.Error
	}{
		{"queued", queued, time.UnixMilli(0), false, nil},
		{"running", running, time.UnixMilli(0), false, errCarriedOut},
		{"done", done, time.UnixMilli(0), true, errCarriedOut},
		{"refused", refused, time.UnixMilli(0), false, ErrNotExecuted},
		{"queued on another node", queued, time.Now(), false, errCarriedOut},
		{"queued on another node, with copies", queued, time.Now(), true, nil},
		{"running on another node, with copies", running, time.Now(), true, errCarriedOut},
		{"queued here, long after another node", queued, time.Now().Add(-time.Hour), false, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			b, err := Open(configIn(copyDir(t, image)))
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			serve, _ := l.Begin()
			if err := b.Begin(Epoch{Number: serve.Epoch, AppliedSeq: serve.AppliedSeq, Frontier: serve.Frontier, ExclusiveSince: row.since.UnixMilli()}); err != nil {
				t.Fatal(err)
			}
			for range 2 { // the second time it only reads what is new
				err := b.CheckResend(row.id, row.copied)
				if want := row.want; want == nil && err != nil || want != nil && (bulkhead.AsError(err).Code != want.Code || !IsSettled(err)) {
					t.Errorf("%v, want %v", err, want)
				}
			}
		})
	}
}

// TestRetryWithinAProcess: a request whose connection broke while the worker lives is
// found, whether its record is old or new.
func TestRetryWithinAProcess(t *testing.T) {
	d := open(t, t.TempDir(), accountingtest.NewLedger(t))
	for range 3 {
		id := newID()
		if err := d.CheckResend(id, false); err != nil {
			t.Fatal(err)
		}
		d.settle(d.admit(id), served(1, 2))
		if err := d.CheckResend(id, false); !errors.Is(err, errCarriedOut) {
			t.Fatalf("%v, want %v", err, errCarriedOut)
		}
	}
}
