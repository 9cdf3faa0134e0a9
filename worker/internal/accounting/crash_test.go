package accounting

import (
	"errors"
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func served(in, out int64) Result {
	return Result{Outcome: bulkhead.Served, Status: 200, Usage: &bulkhead.Usage{Input: in, Output: out}}
}

func (d *desk) settle(e *Admission, r Result) {
	d.t.Helper()
	if _, err := e.Settle(within(d.t), r); err != nil {
		d.t.Fatal(err)
	}
}

// another starts the next attempt of e. charged says that the provider may have charged for
// the one before.
func (d *desk) another(e *Admission, charged bool) error {
	p := planOf(e.line.Request)
	p.Attempt.Provider = "spare"
	return e.NextAttempt(within(d.t), p, Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502, Unknown: charged})
}

// TestAttemptAfterACharge: an attempt after one that the provider may have charged for has a
// reservation of its own, beside that of the first, and none if the limits do not leave
// enough. Both count after a crash at any point, the request counts once, and each
// attempt has its receipt.
func TestAttemptAfterACharge(t *testing.T) {
	for _, c := range []struct {
		name            string
		ceiling         int64 // tokens a day; an attempt reserves 30
		settled         bool
		used, afterward int64 // tokens, before and after a crash
	}{
		{"no budget", 59, true, 30, 30},
		{"crash in the second", 60, false, 60, 60},
		{"served by the second", 60, true, 45, 45},
	} {
		for _, checkpoint := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, ", checkpoint ", checkpoint), func(t *testing.T) {
				dir, one := t.TempDir(), int64(1)
				cfg := configIn(dir)
				cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Concurrency: &one, Daily: &manifest.Window{Tokens: &c.ceiling}})
				ledger := accountingtest.NewLedger(t)
				d := openWith(t, cfg, ledger)
				e := d.admit(newID())
				err := d.another(e, true)
				if short := c.ceiling < 60; errors.Is(err, ErrLimitExceeded) != short || !short && err != nil {
					t.Fatalf("second attempt: %v", err)
				}
				if checkpoint {
					d.mustCheckpoint()
				}
				if v := d.limits.Reserve(planOf(newID()).Limits); v.Reservation != nil || v.Refusal == nil && !v.Wait.BlocksAll {
					t.Error("another request runs beside the only one that may")
				}
				if err != nil {
					d.settle(e, Result{Outcome: bulkhead.TimedOut, Code: "upstream_timeout", Status: 504, Unknown: true})
				} else if c.settled {
					d.settle(e, served(7, 8))
				}
				left := func(d *desk) int64 {
					ask := planOf(newID()).Limits
					ask.InputTokens, ask.OutputTokens, ask.MinOutput = 0, 1<<20, 0
					v := d.limits.Reserve(ask)
					if v.Reservation == nil {
						return 0
					}
					defer d.limits.Cancel(v.Reservation)
					return v.Reservation.Output
				}
				if c.settled {
					if got := c.ceiling - left(d); got != c.used {
						t.Errorf("%d tokens count, want %d", got, c.used)
					}
				}
				if err := d.journal.Sync(within(t)); err != nil {
					t.Fatal(err)
				}
				again := configIn(copyDir(t, dir))
				again.TenantConfig = cfg.TenantConfig
				d = openWith(t, again, ledger)
				if got := c.ceiling - left(d); got != c.afterward {
					t.Errorf("%d tokens count after a crash, want %d", got, c.afterward)
				}
				d.bookAll()
				requests := int64(0)
				for _, row := range ledger.Rows() { // one for each provider
					requests += row.Requests
				}
				if requests != 1 {
					t.Errorf("booked as %d requests", requests)
				}
			})
		}
	}
}

// TestCrashPoints kills the process after every step of a request's life, with
// and without a checkpoint before and after the step, and recovers.
func TestCrashPoints(t *testing.T) {
	const unknown, between = "failed/outcome_unknown/true", "failed/upstream_error/false"
	next := func(d *desk, e *Admission) {
		if err := d.another(e, false); err != nil {
			d.t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		life func(d *desk)
		want string
	}{
		{"reserved, no intent yet", func(d *desk) {
			if v := d.limits.Reserve(planOf(newID()).Limits); v.Reservation == nil {
				d.t.Fatal("not reserved")
			}
		}, ""},
		{"c1 c2 intent, sent or not", func(d *desk) { d.admit(newID()) }, unknown},
		{"c3 extended", func(d *desk) {
			if e := d.admit(newID()); !e.TryExtend(1000) {
				d.t.Fatal("not extended")
			}
		}, unknown},
		{"c4 between two attempts", func(d *desk) {
			e := d.admit(newID())
			r := e.receipt(Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502})
			if _, err := d.append('S', 0, r, nil); err != nil {
				d.t.Fatal(err)
			}
		}, between},
		{"between two attempts, the first charged", func(d *desk) {
			r := d.admit(newID()).receipt(Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502, Unknown: true})
			if _, err := d.append('U', 0, r, nil); err != nil {
				d.t.Fatal(err)
			}
		}, between},
		{"second attempt", func(d *desk) { next(d, d.admit(newID())) }, unknown},
		{"c7 settled", func(d *desk) { d.settle(d.admit(newID()), served(7, 8)) }, "served//false"},
		{"settled after two attempts", func(d *desk) {
			e := d.admit(newID())
			next(d, e)
			d.settle(e, served(7, 8))
		}, "served//false"},
		{"settled unknown after an extension", func(d *desk) {
			e := d.admit(newID())
			e.TryExtend(1000)
			d.settle(e, Result{Outcome: bulkhead.Canceled, Code: "client_disconnected", Status: 499, Unknown: true})
		}, "cancelled/client_disconnected/true"},
		{"refused", func(d *desk) {
			line := lineOf(newID()).Receipt
			line.Status, line.Code = 429, "queue_full"
			if err := d.RecordRefusal(line, receipt.Details{}, bulkhead.RefusedLimit); err != nil {
				d.t.Fatal(err)
			}
		}, "refused_limit/queue_full/false"},
	} {
		for _, when := range []string{"", "before", "after", "both"} {
			t.Run(c.name+" checkpoint "+when, func(t *testing.T) {
				t.Parallel()
				dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
				d := open(t, dir, ledger)
				d.settle(d.admit(newID()), served(1, 2))
				if when == "before" || when == "both" {
					d.mustCheckpoint()
				}
				c.life(d)
				if when == "after" || when == "both" {
					d.mustCheckpoint()
				}
				if err := d.journal.Sync(within(t)); err != nil {
					t.Fatal(err)
				}
				got := outcomes(recovered(t, copyDir(t, dir), ledger))
				want := 1
				if c.want != "" {
					want = 2
				}
				if len(got) != want || want == 2 && got[0] != c.want && got[1] != c.want {
					t.Errorf("outcomes are %v, want %q", got, c.want)
				}
			})
		}
	}
}

func (d *desk) mustCheckpoint() {
	d.t.Helper()
	if err := d.checkpoint(journal.Replicated); err != nil {
		d.t.Fatal(err)
	}
}

// TestRequestBetweenAttemptsEndsOnce starts three times after a crash between
// two attempts: the second and third start must not end the request again.
func TestRequestBetweenAttemptsEndsOnce(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	d := open(t, dir, ledger)
	e := d.admit(newID())
	r := e.receipt(Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502})
	if _, err := d.append('S', 1, r, nil); err != nil {
		t.Fatal(err)
	}
	if err := d.journal.Sync(within(t)); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		dir = copyDir(t, dir)
		d = open(t, dir, ledger) // not closed before it is copied: no checkpoint helps
		q := d.audit()[string(e.line.Request)]
		if q == nil || q.finals != 1 || q.last.Attempt != 1 {
			t.Fatalf("the request ended as %+v", q)
		}
	}
}

// TestFailedBeginSavesNothing: books whose recovery did not finish must not
// leave a checkpoint of half a replay.
func TestFailedBeginSavesNothing(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	d := open(t, dir, ledger)
	d.admit(newID())
	image := copyDir(t, dir)
	b, err := Open(configIn(image))
	if err != nil {
		t.Fatal(err)
	}
	stale := Epoch{Number: d.epoch, Frontier: frontier(t)}
	if err := b.Begin(stale); err == nil {
		t.Fatal("an old epoch began")
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if got := outcomes(recovered(t, image, ledger)); len(got) != 1 || got[0] != "failed/outcome_unknown/true" {
		t.Errorf("outcomes are %v", got)
	}
}

func frontier(t *testing.T) []byte {
	raw, err := new(receipt.Frontier).MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}
