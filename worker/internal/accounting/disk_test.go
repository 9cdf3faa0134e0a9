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

// Once the journal has reached its disk quota, new requests are refused, but running requests can still write their
// receipts.
func TestFullJournalRefusesNewRequestsButRecordsUsageOfRunningOnes(t *testing.T) {
	cfg := accountantConfigForDir(t.TempDir())
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 512<<10
	f := openFixtureWithConfig(t, cfg, accountingtest.NewLedger(t))
	var running []*Admission
	var err error
	refused := 0
	for range 10_000 {
		var adm *Admission
		adm, err = f.Admit(timeoutContext(t), queue.Ticket{Key: "key_bot"}, func() Plan { return newPlan(newRequestID()) })
		if err != nil {
			break
		}
		running = append(running, adm)
	}
	var clientErr *bulkhead.Error
	unavailable := errors.As(err, &clientErr) && clientErr.Code == ErrJournalUnavailable.Code && clientErr.Status() == 503
	if !unavailable || !errors.Is(err, ErrLowSpace) {
		t.Fatalf("beyond the quota: %v, want %s", err, ErrJournalUnavailable.Code)
	}
	// Receipts of refused requests use up the disk space that is not reserved for running requests. After that, even
	// recording a refusal fails.
	for {
		rec := newAttempt(newRequestID()).Receipt
		rec.Status = 400
		err = f.RecordRefusal(rec, receipt.Details{}, bulkhead.RefusedPolicy)
		if err != nil {
			break
		}
		refused++
	}
	if !errors.Is(err, ErrLowSpace) {
		t.Errorf("a refusal beyond the quota: %v", err)
	}
	if running[0].TryExtend(1 << 20) {
		t.Error("an extension that cannot be recorded was granted")
	}
	retry := Plan{Attempt: newAttempt(running[0].currentAttempt.Request)}
	failed := Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502}
	if err := running[0].NextAttempt(timeoutContext(t), retry, failed); !errors.Is(err, ErrLowSpace) {
		t.Errorf("another attempt beyond the quota: %v", err)
	}
	for _, adm := range running {
		f.settle(adm, servedResult(7, 8))
	}
	if got := f.checkConsistency(); len(got) != len(running)+refused {
		t.Errorf("%d requests in the journal, %d were admitted and %d refused", len(got), len(running), refused)
	}
	select {
	case <-f.Poisoned():
		t.Error("reaching the quota poisoned the journal")
	default:
	}
}

// After a failed sync, every operation fails and the Poisoned channel is closed. The next process records
// the running request as an unknown outcome.
func TestFailedDiskSyncMakesAllLaterAccountingFail(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	cfg, disk := accountantConfigForDir(dir), accountingtest.NewDisk()
	cfg.FS = disk
	f := openFixtureWithConfig(t, cfg, ledger)
	adm := f.admit(newRequestID())
	image := copyFilesAsAfterCrash(t, dir)
	disk.FailSyncs()
	if _, err := adm.Settle(timeoutContext(t), servedResult(1, 1)); !errors.Is(err, ErrPoisoned) {
		t.Fatalf("settled on a broken disk: %v", err)
	}
	select {
	case <-f.Poisoned():
	default:
		t.Error("the Poisoned channel is not closed")
	}
	_, err := f.Admit(timeoutContext(t), queue.Ticket{Key: "key_bot"}, func() Plan { return newPlan(newRequestID()) })
	if !errors.Is(err, ErrPoisoned) || bulkhead.AsError(err).Code != ErrJournalUnavailable.Code {
		t.Errorf("admitted on a broken disk: %v", err)
	}
	if _, err := f.NextBatch(f.batchSigningKey, false); err == nil {
		t.Error("NextBatch succeeded on a broken disk")
	}
	if err := f.Close(); err == nil {
		t.Error("Close succeeded although the last records are not durable")
	}
	if got := describeOutcomes(recoverAndCheck(t, image, ledger)); len(got) != 1 || got[0] != "failed/outcome_unknown/true" {
		t.Errorf("outcomes are %v", got)
	}
}

// Admit returns only after the journal record that announces the upstream attempt is synced to disk. If the client
// disconnects during that wait, the request costs nothing.
func TestRequestIsAdmittedOnlyAfterItsJournalRecordIsSynced(t *testing.T) {
	cfg, disk := accountantConfigForDir(t.TempDir()), accountingtest.NewDisk()
	cfg.FS = disk
	f := openFixtureWithConfig(t, cfg, accountingtest.NewLedger(t))
	stalled, release := disk.StallSyncs()
	defer release()
	ctx, disconnect := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := f.Admit(ctx, queue.Ticket{Key: "key_bot"}, func() Plan { return newPlan(newRequestID()) })
		done <- err
	}()
	<-stalled
	select {
	case err := <-done:
		t.Fatalf("admitted before the sync: %v", err)
	case <-time.After(20 * time.Millisecond): // a premature result would arrive immediately
	}
	disconnect()
	release()
	if err := <-done; !errors.Is(err, context.Canceled) || !IsSettled(err) {
		t.Errorf("the client left before the intent was durable: %v", err)
	}
	got := describeOutcomes(f.checkConsistency())
	if len(got) != 1 || got[0] != "cancelled/client_disconnected/false" {
		t.Errorf("outcomes are %v", got)
	}
}

func TestRecordingFinalUsageOfRequestTwiceFails(t *testing.T) {
	f := openFixture(t, t.TempDir(), accountingtest.NewLedger(t))
	adm := f.admit(newRequestID())
	f.settle(adm, servedResult(1, 2))
	if _, err := adm.Settle(timeoutContext(t), servedResult(5, 5)); err == nil {
		t.Error("settled twice")
	}
	if q := f.checkConsistency()[string(adm.currentAttempt.Request)]; q == nil || q.tokens != 3 {
		t.Errorf("journal has %+v, want 3 tokens", q)
	}
}

// The bill and the limits count the usage that the provider reports, even beyond the amount reserved for the request,
// also after a restart. Only implausible token counts are discarded.
func TestProviderReportedUsageIsChargedEvenBeyondReservedTokens(t *testing.T) {
	type u = bulkhead.Usage
	const limit = 1000
	for _, c := range []struct {
		name      string
		report    u
		estimated bool
		outcome   bulkhead.Outcome
		want      u
		counted   int64 // tokens that count against the limit
	}{
		{"as reserved", u{Input: 10, Output: 20}, false, bulkhead.Served, u{Input: 10, Output: 20}, 30},
		{"less", u{Input: 1, CacheRead: 2, Output: 5}, false, bulkhead.Served, u{Input: 1, CacheRead: 2, Output: 5}, 8},
		{"nothing", u{}, false, bulkhead.Served, u{}, 0},
		{
			"more", u{Input: 5, CacheWrite: 600, Output: 1, Reasoning: 300}, false, bulkhead.Served,
			u{Input: 5, CacheWrite: 600, Output: 1, Reasoning: 300}, 906,
		},
		{"more and interrupted", u{Input: 905, Output: 1}, true, bulkhead.Canceled, u{Input: 905, Output: 1}, 906},
		{"beyond the limit", u{Input: 1 << 40, Output: 1}, false, bulkhead.Failed, u{Input: 1 << 40, Output: 1}, limit},
		{"impossible", u{Input: -1, CacheRead: 1<<40 + 1, Output: 3}, false, bulkhead.Served, u{Output: 3}, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			dailyTokens := int64(limit)
			cfg := accountantConfigForDir(dir)
			cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Daily: &manifest.Window{Tokens: &dailyTokens}})
			f := openFixtureWithConfig(t, cfg, ledger)
			adm := f.admit(newRequestID())
			f.settle(adm, Result{Outcome: c.outcome, Status: 200, Usage: &c.report, Estimated: c.estimated})
			if got := f.remainingTokens(); got != limit-c.counted {
				t.Errorf("the limit leaves %d tokens, want %d", got, limit-c.counted)
			}
			r := f.checkConsistency()[string(adm.currentAttempt.Request)].lastReceipt
			wantSuspect, wantCost := c.want != c.report, adm.currentAttempt.Prices[0].Cost(c.want)
			if r.Usage != c.want || r.Suspect != wantSuspect || r.Estimated != c.estimated || r.Cost != wantCost {
				t.Errorf("receipt has usage %+v, suspect %v, cost %d; want usage %+v", r.Usage, r.Suspect, r.Cost, c.want)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if got := openFixtureWithConfig(t, cfg, ledger).remainingTokens(); got != limit-c.counted {
				t.Errorf("after a restart the limit leaves %d tokens, want %d", got, limit-c.counted)
			}
		})
	}
}

// A request that waited in the queue counts in the minute of its admission, also after a restart.
func TestQueuedRequestCountsAgainstLimitsAtAdmissionTime(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	f := openFixture(t, dir, ledger)
	adm, err := f.Admit(timeoutContext(t), queue.Ticket{Key: "key_bot"}, func() Plan {
		p := newPlan(newRequestID())
		p.Attempt.Started = p.Attempt.Started.Add(-2 * time.Minute)
		p.Attempt.StartedAt = p.Attempt.Started.UnixMilli()
		return p
	})
	if err != nil {
		t.Fatal(err)
	}
	f.settle(adm, servedResult(1, 2))
	f.settle(f.admit(newRequestID()), servedResult(1, 2))
	want := formatCounters(f.limiter.Snapshot())
	if got := formatCounters(openFixture(t, copyFilesAsAfterCrash(t, dir), ledger).limiter.Snapshot()); got != want {
		t.Errorf("after a restart:\n%swant\n%s", got, want)
	}
}
