package accounting

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// gpuSliceUsageInterval returns the nth usage interval of a GPU slice, with the given duration.
func gpuSliceUsageInterval(n int, millis int64) control.SliceUsage {
	return control.SliceUsage{
		ID: fmt.Sprintf("n1/scoring/%d", n), Claim: "scoring", Model: "tiny", Profile: "1g.18gb", From: 1_700_000_000_000, Millis: millis,
	}
}

// splitTimeBetweenKeyAndIdle attributes half of the time to key_bot and treats the other half as idle time.
func splitTimeBetweenKeyAndIdle(millis int64) []SliceShare {
	return []SliceShare{{testKeyLimitScope, millis / 2}, {Millis: millis - millis/2}}
}

func (f *fixture) recordSliceUsage(usage control.SliceUsage) {
	f.t.Helper()
	if err := f.RecordSliceUsage(timeoutContext(f.t), usage, "2023-11-14", splitTimeBetweenKeyAndIdle); err != nil {
		f.t.Fatal(err)
	}
}

// chargedMillis returns the time charged in the journal for each interval.
func chargedMillis(t *testing.T, j *journal.Journal) map[string]int64 {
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

// The test simulates repeated crashes, with and without checkpoints, and sends every interval of GPU slice usage
// again after each restart.
func TestGPUSliceTimeIsChargedOnceDespiteCrashesAndResends(t *testing.T) {
	for _, checkpoint := range checkpointTimingVariants() {
		t.Run("checkpoint "+checkpoint, func(t *testing.T) {
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			f := openFixture(t, dir, ledger)
			f.recordSliceUsage(gpuSliceUsageInterval(1, 1001))
			if checkpoint == "before" || checkpoint == "both" {
				f.mustCheckpoint()
			}
			f.recordSliceUsage(gpuSliceUsageInterval(2, 500))
			// Write only the first receipt of an interval, as if the process had crashed before the second.
			firstHalf := func(ms int64) []SliceShare { return splitTimeBetweenKeyAndIdle(ms)[:1] }
			if err := f.RecordSliceUsage(timeoutContext(t), gpuSliceUsageInterval(3, 900), "2023-11-14", firstHalf); err != nil {
				t.Fatal(err)
			}
			if checkpoint == "after" || checkpoint == "both" {
				f.mustCheckpoint()
			}
			for restart := range 3 {
				dir = copyFilesAsAfterCrash(t, dir) // without Close, so there is no final checkpoint
				f = openFixture(t, dir, ledger)
				for n, ms := range []int64{1001, 500, 900} {
					f.recordSliceUsage(gpuSliceUsageInterval(n+1, ms))
				}
				got := fmt.Sprint(chargedMillis(t, f.journal))
				if want := "map[n1/scoring/1:1001 n1/scoring/2:500 n1/scoring/3:900]"; got != want {
					t.Fatalf("restart %d: %s, want %s", restart, got, want)
				}
			}
			f.commitReceiptsToLedger()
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

// An old interval of GPU slice usage that is sent again is not charged, even if the journal has deleted its receipts.
func TestResentGPUSliceTimeIsNotChargedAgainAfterItsReceiptsAreDeleted(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	cfg := accountantConfigForDir(dir)
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 1<<20
	f := openFixtureWithConfig(t, cfg, ledger)
	f.recordSliceUsage(gpuSliceUsageInterval(7, 10))
	f.fillUntilSegmentDeleted()
	dir = copyFilesAsAfterCrash(t, dir)
	f = openFixture(t, dir, ledger)
	f.recordSliceUsage(gpuSliceUsageInterval(7, 10))
	f.recordSliceUsage(gpuSliceUsageInterval(6, 99))
	if got := chargedMillis(t, f.journal); len(got) != 0 {
		t.Errorf("charged again: %v", got)
	}
	f.recordSliceUsage(gpuSliceUsageInterval(8, 5))
	if got := chargedMillis(t, f.journal); got["n1/scoring/8"] != 5 {
		t.Errorf("the next interval is not charged: %v", got)
	}
}

// RecordSliceUsage succeeds only once the replicas have the receipts. A node that takes over from a replica
// does not charge an interval again.
func TestChargingGPUSliceTimeWaitsUntilReceiptsAreReplicated(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		f, replica := openReplicated(t, t.TempDir(), ledger, generousLimits(), "")
		defer f.Close()
		f.recordSliceUsage(gpuSliceUsageInterval(1, 100))
		replica.PauseAcks()
		if err := f.RecordSliceUsage(timeoutContext(t), gpuSliceUsageInterval(2, 50), "2023-11-14", splitTimeBetweenKeyAndIdle); err == nil {
			t.Fatal("RecordSliceUsage succeeded without acknowledgments")
		}
		replica.ResumeAcks()
		f.recordSliceUsage(gpuSliceUsageInterval(2, 50))

		successorDir := t.TempDir()
		replica.WriteTo(filepath.Join(successorDir, "journal"))
		next := openFixture(t, successorDir, ledger)
		defer next.Close()
		next.recordSliceUsage(gpuSliceUsageInterval(1, 100))
		next.recordSliceUsage(gpuSliceUsageInterval(2, 50))
		if got := fmt.Sprint(chargedMillis(t, next.journal)); got != "map[n1/scoring/1:100 n1/scoring/2:50]" {
			t.Errorf("after the failover, the journal has %s", got)
		}
	})
}

func TestInvalidGPUSliceUsageReportIsRejected(t *testing.T) {
	f := openFixture(t, t.TempDir(), accountingtest.NewLedger(t))
	for name, change := range map[string]func(*control.SliceUsage){
		"no number":    func(h *control.SliceUsage) { h.ID = "n1/scoring/x" },
		"no sequence":  func(h *control.SliceUsage) { h.ID = "/1" },
		"zero":         func(h *control.SliceUsage) { h.ID = "n1/scoring/0" },
		"long profile": func(h *control.SliceUsage) { h.Profile = fmt.Sprintf("%099d", 1) },
		"negative":     func(h *control.SliceUsage) { h.Millis = -1 },
	} {
		h := gpuSliceUsageInterval(1, 10)
		change(&h)
		if err := f.RecordSliceUsage(timeoutContext(t), h, "2023-11-14", splitTimeBetweenKeyAndIdle); err == nil {
			t.Errorf("%s: charged", name)
		}
	}
	if got := chargedMillis(t, f.journal); len(got) != 0 {
		t.Errorf("the journal has %v", got)
	}
}
