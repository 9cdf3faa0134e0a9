package accounting

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestLowSpace: at the quota new requests are refused, and what runs settles.
func TestLowSpace(t *testing.T) {
	cfg := configIn(t.TempDir())
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 512<<10
	d := openWith(t, cfg, accountingtest.NewLedger(t))
	var open []*Admission
	var err error
	refused := 0
	for range 10_000 {
		var e *Admission
		e, err = d.Admit(within(t), queue.Ticket{Key: "key_bot"}, func() Plan { return planOf(newID()) })
		if err != nil {
			break
		}
		open = append(open, e)
	}
	var told *bulkhead.Error
	if !errors.As(err, &told) || told.Code != ErrJournalUnavailable.Code || told.Status() != 503 || !errors.Is(err, ErrLowSpace) {
		t.Fatalf("beyond the quota: %v, want %s", err, ErrJournalUnavailable.Code)
	}
	// Refusals use up what is not reserved, then they cannot be recorded either.
	for err = nil; err == nil; {
		line := lineOf(newID()).Receipt
		line.Status = 400
		err = d.RecordRefusal(line, receipt.Details{}, bulkhead.RefusedPolicy)
		refused++
	}
	if refused--; !errors.Is(err, ErrLowSpace) {
		t.Errorf("a refusal beyond the quota: %v", err)
	}
	if open[0].TryExtend(1 << 20) {
		t.Error("an extension that cannot be recorded was granted")
	}
	if err := open[0].NextAttempt(within(t), Plan{Attempt: lineOf(open[0].line.Request)}, Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502}); !errors.Is(err, ErrLowSpace) {
		t.Errorf("another attempt beyond the quota: %v", err)
	}
	for _, e := range open {
		d.settle(e, served(7, 8))
	}
	if got := d.audit(); len(got) != len(open)+refused {
		t.Errorf("%d requests in the journal, %d were admitted and %d refused", len(got), len(open), refused)
	}
	select {
	case <-d.Poisoned():
		t.Error("a full disk is not a broken one")
	default:
	}
}

// TestPoisonedJournal: after a disk error nothing is acknowledged, Broken is
// closed, and the next process books what ran as unknown.
func TestPoisonedJournal(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	cfg, disk := configIn(dir), accountingtest.NewDisk()
	cfg.FS = disk
	d := openWith(t, cfg, ledger)
	e := d.admit(newID())
	image := copyDir(t, dir)
	disk.FailSyncs()
	if _, err := e.Settle(within(t), served(1, 1)); !errors.Is(err, ErrPoisoned) {
		t.Fatalf("settled on a broken disk: %v", err)
	}
	select {
	case <-d.Poisoned():
	default:
		t.Error("Broken is not closed")
	}
	_, err := d.Admit(within(t), queue.Ticket{Key: "key_bot"}, func() Plan { return planOf(newID()) })
	if !errors.Is(err, ErrPoisoned) || bulkhead.AsError(err).Code != ErrJournalUnavailable.Code {
		t.Errorf("admitted on a broken disk: %v", err)
	}
	if _, err := d.NextBatch(d.key, false); err == nil {
		t.Error("a batch from a broken disk")
	}
	if err := d.Close(); err == nil {
		t.Error("closing hides that the last records are not safe")
	}
	if got := outcomes(recovered(t, image, ledger)); len(got) != 1 || got[0] != "failed/outcome_unknown/true" {
		t.Errorf("outcomes are %v", got)
	}
}

// TestIntentBeforeAdmission: Admit returns when the intent is synced, not before,
// and a client that left meanwhile costs nothing.
func TestIntentBeforeAdmission(t *testing.T) {
	cfg, disk := configIn(t.TempDir()), accountingtest.NewDisk()
	cfg.FS = disk
	d := openWith(t, cfg, accountingtest.NewLedger(t))
	asked, release := disk.StallSyncs()
	defer release()
	ctx, leave := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := d.Admit(ctx, queue.Ticket{Key: "key_bot"}, func() Plan { return planOf(newID()) })
		done <- err
	}()
	<-asked
	select {
	case err := <-done:
		t.Fatalf("admitted before the sync: %v", err)
	case <-time.After(20 * time.Millisecond): // not a synchronisation: the error would come at once
	}
	leave()
	release()
	if err := <-done; !errors.Is(err, context.Canceled) || !IsSettled(err) {
		t.Errorf("the client left before the intent was durable: %v", err)
	}
	got := outcomes(d.audit())
	if len(got) != 1 || got[0] != "cancelled/client_disconnected/false" {
		t.Errorf("outcomes are %v", got)
	}
}

// TestSettlingTwice books once.
func TestSettlingTwice(t *testing.T) {
	d := open(t, t.TempDir(), accountingtest.NewLedger(t))
	e := d.admit(newID())
	d.settle(e, served(1, 2))
	if _, err := e.Settle(within(t), served(5, 5)); err == nil {
		t.Error("settled twice")
	}
	if q := d.audit()[string(e.line.Request)]; q == nil || q.tokens != 3 {
		t.Errorf("booked %+v", q)
	}
}

// TestReportsAreBookedInFull: whatever was reserved, the bill and the limits have what was
// reported, after a restart too. Only what cannot be a number of tokens is left out.
func TestReportsAreBookedInFull(t *testing.T) {
	type u = bulkhead.Usage
	const limit = 1000
	for _, c := range []struct {
		name      string
		report    u
		estimated bool
		outcome   bulkhead.Outcome
		want      u
		counted   int64 // by the limit
	}{
		{"as reserved", u{Input: 10, Output: 20}, false, bulkhead.Served, u{Input: 10, Output: 20}, 30},
		{"less", u{Input: 1, CacheRead: 2, Output: 5}, false, bulkhead.Served, u{Input: 1, CacheRead: 2, Output: 5}, 8},
		{"nothing", u{}, false, bulkhead.Served, u{}, 0},
		{"more", u{Input: 5, CacheWrite: 600, Output: 1, Reasoning: 300}, false, bulkhead.Served, u{Input: 5, CacheWrite: 600, Output: 1, Reasoning: 300}, 906},
		{"more, broke off", u{Input: 905, Output: 1}, true, bulkhead.Canceled, u{Input: 905, Output: 1}, 906},
		{"beyond the limit", u{Input: 1 << 40, Output: 1}, false, bulkhead.Failed, u{Input: 1 << 40, Output: 1}, limit},
		{"impossible", u{Input: -1, CacheRead: 1<<40 + 1, Output: 3}, false, bulkhead.Served, u{Output: 3}, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, most, ledger := t.TempDir(), int64(limit), accountingtest.NewLedger(t)
			cfg := configIn(dir)
			cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Daily: &manifest.Window{Tokens: &most}})
			d := openWith(t, cfg, ledger)
			e := d.admit(newID())
			d.settle(e, Result{Outcome: c.outcome, Status: 200, Usage: &c.report, Estimated: c.estimated})
			left := func(d *desk) int64 {
				plan := planOf(newID())
				plan.Limits.InputTokens, plan.Limits.OutputTokens, plan.Limits.MinOutput = 0, 2*limit, 1
				v := d.limits.Reserve(plan.Limits)
				if v.Reservation == nil {
					return 0
				}
				d.limits.Cancel(v.Reservation)
				return v.Reservation.Output
			}
			if got := left(d); got != limit-c.counted {
				t.Errorf("the limit leaves %d tokens, want %d", got, limit-c.counted)
			}
			r := d.audit()[string(e.line.Request)].last
			if r.Usage != c.want || r.Suspect != (c.want != c.report) || r.Estimated != c.estimated || r.Cost != e.line.Prices[0].Cost(c.want) {
				t.Errorf("booked %+v, suspect %v, cost %d; want %+v", r.Usage, r.Suspect, r.Cost, c.want)
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			if got := left(openWith(t, cfg, ledger)); got != limit-c.counted {
				t.Errorf("after a restart the limit leaves %d tokens, want %d", got, limit-c.counted)
			}
		})
	}
}

// TestLateReservation: a request that waited counts in the minute in which it
// was admitted, after a restart too.
func TestLateReservation(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	d := open(t, dir, ledger)
	e, err := d.Admit(within(t), queue.Ticket{Key: "key_bot"}, func() Plan {
		p := planOf(newID())
		p.Attempt.Started = p.Attempt.Started.Add(-2 * time.Minute)
		p.Attempt.StartedAt = p.Attempt.Started.UnixMilli()
		return p
	})
	if err != nil {
		t.Fatal(err)
	}
	d.settle(e, served(1, 2))
	d.settle(d.admit(newID()), served(1, 2))
	want := counters(d.limits.Snapshot())
	if got := counters(open(t, copyDir(t, dir), ledger).limits.Snapshot()); got != want {
		t.Errorf("after a restart:\n%swant\n%s", got, want)
	}
}
