package accounting

import (
	"runtime"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
)

// The provider's charge for an interrupted response without a usage report is unknown. The bill then has the
// estimate, while the limit counts all tokens that were reserved for the request, also after a restart. Other
// responses release the unused part of their reservation.
func TestInterruptedResponseCountsAllReservedTokensAgainstLimit(t *testing.T) {
	usage := &bulkhead.Usage{Input: 5, Output: 2}
	canceled := Result{Outcome: bulkhead.Canceled, Code: "client_disconnected", Status: 499, Usage: usage}
	failed := Result{Outcome: bulkhead.Failed, Code: "upstream_interrupted", Status: 502, Usage: usage}
	estimated := func(r Result) Result {
		r.Estimated = true
		return r
	}
	for _, c := range []struct {
		name string
		end  Result
		fits bool // another reservation of 30 tokens fits into the limit of 40
	}{
		{"canceled, estimated", estimated(canceled), false},
		{"failed, estimated", estimated(failed), false},
		{"canceled, as reported", canceled, true},
		{"served, estimated", estimated(servedResult(5, 2)), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, dailyTokens := t.TempDir(), int64(40)
			cfg := accountantConfigForDir(dir)
			cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Daily: &manifest.Window{Tokens: &dailyTokens}})
			ledger := accountingtest.NewLedger(t)
			f := openFixtureWithConfig(t, cfg, ledger)
			f.settle(f.admit(newRequestID()), c.end)
			fits := func(f *fixture) bool {
				v := f.limiter.Reserve(newPlan(newRequestID()).Limits)
				if v.Reservation != nil {
					f.limiter.Cancel(v.Reservation)
				}
				return v.Reservation != nil
			}
			if got := fits(f); got != c.fits {
				t.Errorf("fits: %v", got)
			}
			f.commitReceiptsToLedger()
			if row := ledger.Rows()[0]; row.InputTokens+row.OutputTokens != 7 {
				t.Errorf("ledger row = %+v, want 7 tokens", row)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if got := fits(openFixtureWithConfig(t, cfg, ledger)); got != c.fits {
				t.Errorf("after a restart, fits: %v", got)
			}
		})
	}
}

// A stream that needs more output tokens than it has reserved gets the tokens that finished requests release, ahead
// of the queued requests. It is cut off only if those tokens are not enough.
func TestRunningStreamGetsFreedTokenQuotaBeforeQueuedRequests(t *testing.T) {
	cfg, dailyTokens := accountantConfigForDir(t.TempDir()), int64(100)
	cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Daily: &manifest.Window{Tokens: &dailyTokens}})
	f := openFixtureWithConfig(t, cfg, accountingtest.NewLedger(t))
	stream := f.admit(newRequestID()) // each request reserves 30 tokens
	other := f.admit(newRequestID())
	third := f.admit(newRequestID())
	if !stream.TryExtend(30) || stream.TryExtend(45) {
		t.Fatal("TryExtend must grant the remaining 10 tokens and refuse 25")
	}
	covered, admitted := make(chan bool), make(chan *Admission)
	go func() { covered <- stream.EnsureOutput(t.Context(), 45) }()
	for f.queue.Len() == 0 {
		runtime.Gosched()
	}
	go func() { admitted <- f.admit(newRequestID()) }()
	for f.queue.Len() == 1 {
		runtime.Gosched()
	}
	f.settle(other, servedResult(5, 2))
	if !<-covered {
		t.Error("the stream was cut off although another request released enough tokens")
	}
	f.settle(third, servedResult(5, 2))
	late := <-admitted
	if stream.EnsureOutput(t.Context(), 1000) {
		t.Error("the stream was extended beyond the limit")
	}
	for _, adm := range []*Admission{stream, late} {
		f.settle(adm, servedResult(5, 2))
	}
}
