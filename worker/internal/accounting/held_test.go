package accounting

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func heldFor(n int, millis int64) control.SliceUsage {
	return control.SliceUsage{ID: fmt.Sprintf("n1/scoring/%d", n), Claim: "scoring", Model: "tiny", Profile: "1g.18gb", From: 1_700_000_000_000, Millis: millis}
}

// halves gives one half to key_bot and leaves the other idle.
func halves(millis int64) []SliceShare {
	return []SliceShare{{limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"}, millis / 2}, {Millis: millis - millis/2}}
}

func (d *desk) charge(h control.SliceUsage) {
	d.t.Helper()
	if err := d.RecordSliceUsage(within(d.t), h, "2023-11-14", halves); err != nil {
		d.t.Fatal(err)
	}
}

// heldIn adds up the receipts of each interval in the journal.
func heldIn(t *testing.T, j *journal.Journal) map[string]int64 {
	t.Helper()
	out := map[string]int64{}
	err := j.Replay(1, func(r journal.Record) error {
		if !r.Kind.IsReceipt() {
			return nil
		}
		rec, err := receipt.Parse(r.Data)
		if rec.HeldMS > 0 {
			out[rec.Interval] += rec.HeldMS
		}
		return errors.Join(err, rec.Validate())
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestHeldTimeIsChargedOnce kills the process after each step, with and without
// checkpoints around it, and sends every interval again to the next.
func TestHeldTimeIsChargedOnce(t *testing.T) {
	for _, checkpoint := range []string{"never", "before", "after", "both"} {
		t.Run("checkpoint "+checkpoint, func(t *testing.T) {
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			d := open(t, dir, ledger)
			d.charge(heldFor(1, 1001))
			if checkpoint == "before" || checkpoint == "both" {
				d.mustCheckpoint()
			}
			d.charge(heldFor(2, 500))
			// As a crash between the two receipts of an interval leaves it.
			if err := d.RecordSliceUsage(within(t), heldFor(3, 900), "2023-11-14", func(ms int64) []SliceShare { return halves(ms)[:1] }); err != nil {
				t.Fatal(err)
			}
			if checkpoint == "after" || checkpoint == "both" {
				d.mustCheckpoint()
			}
			for life := range 3 {
				dir = copyDir(t, dir) // without Close: no last checkpoint helps
				d = open(t, dir, ledger)
				for n, ms := range []int64{1001, 500, 900} {
					d.charge(heldFor(n+1, ms))
				}
				got := fmt.Sprint(heldIn(t, d.journal))
				if want := "map[n1/scoring/1:1001 n1/scoring/2:500 n1/scoring/3:900]"; got != want {
					t.Fatalf("life %d: %s, want %s", life, got, want)
				}
			}
			d.bookAll()
			var sum int64
			for _, r := range ledger.Rows() {
				sum += r.HeldMS
				if r.Requests != 0 || r.Profile != "1g.18gb" || r.Unpriced == 0 || r.Model != "tiny" {
					t.Errorf("row %+v", r)
				}
			}
			if sum != 2401 || len(ledger.Rows()) != 2 {
				t.Errorf("the ledger has %d ms in %+v", sum, ledger.Rows())
			}
		})
	}
}

// TestHeldTimeOutlivesItsRecords: an old interval comes again when the journal has long
// dropped its receipts.
func TestHeldTimeOutlivesItsRecords(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	cfg := configIn(dir)
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 1<<20
	d := openWith(t, cfg, ledger)
	d.charge(heldFor(7, 10))
	for d.journal.Oldest() == 1 {
		for range 20 {
			d.admitMany(20)
		}
		d.mustCheckpoint()
		d.bookAll()
	}
	dir = copyDir(t, dir)
	d = open(t, dir, ledger)
	d.charge(heldFor(7, 10))
	d.charge(heldFor(6, 99))
	if got := heldIn(t, d.journal); len(got) != 0 {
		t.Errorf("charged again: %v", got)
	}
	d.charge(heldFor(8, 5))
	if got := heldIn(t, d.journal); got["n1/scoring/8"] != 5 {
		t.Errorf("the next interval is not charged: %v", got)
	}
}

// TestHeldTimeWaitsForCopies: what the copies have not confirmed is not acknowledged, and
// a node that has the copy alone charges nothing twice.
func TestHeldTimeWaitsForCopies(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	copies, conn := accountingtest.NewReplica(t, filepath.Join(dir, "journal"))
	cfg := configIn(dir)
	cfg.ReplicaConn = conn
	d := openWith(t, cfg, ledger)
	d.charge(heldFor(1, 100))
	copies.PauseAcks()
	if err := d.RecordSliceUsage(within(t), heldFor(2, 50), "2023-11-14", halves); err == nil {
		t.Fatal("acknowledged without the copies")
	}
	copies.ResumeAcks()
	d.charge(heldFor(2, 50))
	there := t.TempDir()
	copies.WriteTo(filepath.Join(there, "journal"))
	next := open(t, there, ledger)
	next.charge(heldFor(1, 100))
	next.charge(heldFor(2, 50))
	if got := fmt.Sprint(heldIn(t, next.journal)); got != "map[n1/scoring/1:100 n1/scoring/2:50]" {
		t.Errorf("the next node has %s", got)
	}
}

func TestHeldTimeThatIsNone(t *testing.T) {
	d := open(t, t.TempDir(), accountingtest.NewLedger(t))
	for name, change := range map[string]func(*control.SliceUsage){
		"no number":    func(h *control.SliceUsage) { h.ID = "n1/scoring/x" },
		"no sequence":  func(h *control.SliceUsage) { h.ID = "/1" },
		"zero":         func(h *control.SliceUsage) { h.ID = "n1/scoring/0" },
		"long profile": func(h *control.SliceUsage) { h.Profile = fmt.Sprintf("%099d", 1) },
		"negative":     func(h *control.SliceUsage) { h.Millis = -1 },
	} {
		h := heldFor(1, 10)
		change(&h)
		if err := d.RecordSliceUsage(within(t), h, "2023-11-14", halves); err == nil {
			t.Errorf("%s: charged", name)
		}
	}
	if got := heldIn(t, d.journal); len(got) != 0 {
		t.Errorf("the journal has %v", got)
	}
}
