package accounting

import (
	"runtime"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
)

// TestBrokenOffKeepsItsReservation: what a provider charged for an answer that
// broke off is not known, so the bill has the estimate and the limit keeps all
// that was reserved, after a restart too. An answer that ended gives the rest
// back.
func TestBrokenOffKeepsItsReservation(t *testing.T) {
	for _, c := range []struct {
		name string
		end  Result
		fits bool // another reservation of 30 tokens below a ceiling of 40
	}{
		{"cancelled, estimated", Result{Outcome: bulkhead.Canceled, Code: "client_disconnected", Status: 499, Usage: &bulkhead.Usage{Input: 5, Output: 2}, Estimated: true}, false},
		{"failed, estimated", Result{Outcome: bulkhead.Failed, Code: "upstream_interrupted", Status: 502, Usage: &bulkhead.Usage{Input: 5, Output: 2}, Estimated: true}, false},
		{"cancelled, as reported", Result{Outcome: bulkhead.Canceled, Code: "client_disconnected", Status: 499, Usage: &bulkhead.Usage{Input: 5, Output: 2}}, true},
		{"served, estimated", Result{Outcome: bulkhead.Served, Status: 200, Usage: &bulkhead.Usage{Input: 5, Output: 2}, Estimated: true}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, ceiling := t.TempDir(), int64(40)
			cfg := configIn(dir)
			cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Daily: &manifest.Window{Tokens: &ceiling}})
			ledger := accountingtest.NewLedger(t)
			d := openWith(t, cfg, ledger)
			d.settle(d.admit(newID()), c.end)
			fits := func(d *desk) bool {
				v := d.limits.Reserve(planOf(newID()).Limits)
				if v.Reservation != nil {
					d.limits.Cancel(v.Reservation)
				}
				return v.Reservation != nil
			}
			if got := fits(d); got != c.fits {
				t.Errorf("fits: %v", got)
			}
			d.bookAll()
			if row := ledger.Rows()[0]; row.InputTokens+row.OutputTokens != 7 {
				t.Errorf("booked %+v", row)
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			if got := fits(openWith(t, cfg, ledger)); got != c.fits {
				t.Errorf("after a restart, fits: %v", got)
			}
		})
	}
}

// TestStreamsComeFirst: a stream that outgrows its reservation gets what others give
// back, before those who wait to be admitted, and is cut only if that is not enough.
func TestStreamsComeFirst(t *testing.T) {
	cfg, ceiling := configIn(t.TempDir()), int64(100)
	cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Daily: &manifest.Window{Tokens: &ceiling}})
	d := openWith(t, cfg, accountingtest.NewLedger(t))
	stream, other, third := d.admit(newID()), d.admit(newID()), d.admit(newID()) // 30 each
	if !stream.TryExtend(30) || stream.TryExtend(45) {
		t.Fatal("10 tokens are left, not 25")
	}
	covered, admitted := make(chan bool), make(chan *Admission)
	go func() { covered <- stream.EnsureOutput(t.Context(), 45) }()
	for d.queue.Len() == 0 {
		runtime.Gosched()
	}
	go func() { admitted <- d.admit(newID()) }()
	for d.queue.Len() == 1 {
		runtime.Gosched()
	}
	d.settle(other, Result{Outcome: bulkhead.Served, Status: 200, Usage: &bulkhead.Usage{Input: 5, Output: 2}})
	if !<-covered {
		t.Error("cut, although another one gave back enough")
	}
	d.settle(third, Result{Outcome: bulkhead.Served, Status: 200, Usage: &bulkhead.Usage{Input: 5, Output: 2}})
	late := <-admitted
	if stream.EnsureOutput(t.Context(), 1000) {
		t.Error("beyond the limit")
	}
	for _, e := range []*Admission{stream, late} {
		d.settle(e, Result{Outcome: bulkhead.Served, Status: 200, Usage: &bulkhead.Usage{Input: 5, Output: 2}})
	}
}
