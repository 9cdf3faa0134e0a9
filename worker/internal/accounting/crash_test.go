package accounting

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// servedResult returns the result of a successful request with the given input and output tokens.
func servedResult(in, out int64) Result {
	return Result{Outcome: bulkhead.Served, Status: 200, Usage: &bulkhead.Usage{Input: in, Output: out}}
}

func (f *fixture) settle(adm *Admission, r Result) {
	f.t.Helper()
	if _, err := adm.Settle(timeoutContext(f.t), r); err != nil {
		f.t.Fatal(err)
	}
}

// nextAttempt fails the current attempt of adm and starts another one. charged states whether the
// provider may have charged for the failed attempt.
func (f *fixture) nextAttempt(adm *Admission, charged bool) error {
	p := newPlan(adm.currentAttempt.Request)
	p.Attempt.Provider = "spare"
	return adm.NextAttempt(timeoutContext(f.t), p, Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502, Unknown: charged})
}

// remainingTokens returns the number of tokens that the limits still allow.
func (f *fixture) remainingTokens() int64 {
	req := newPlan(newRequestID()).Limits
	req.InputTokens = 0
	req.OutputTokens = 1 << 20
	req.MinOutput = 1
	verdict := f.limiter.Reserve(req)
	if verdict.Reservation == nil {
		return 0
	}
	f.limiter.Cancel(verdict.Reservation)
	return verdict.Reservation.Output
}

// If the provider may have charged for a failed attempt, the next attempt needs a second reservation, and
// is refused if the limits do not allow that. After a crash, both reservations count, but the request
// counts once.
func TestRetryReservesTokensAgainIfProviderMayHaveChargedForFailedAttempt(t *testing.T) {
	for _, c := range []struct {
		name            string
		ceiling         int64 // daily token limit; each attempt reserves 30
		settled         bool  // the request ends before the crash
		used, afterward int64 // tokens counted against the limit before and after the crash
	}{
		{"no budget", 59, true, 30, 30},
		{"crash during the second attempt", 60, false, 60, 60},
		{"served by the second attempt", 60, true, 45, 45},
	} {
		for _, checkpoint := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, ", checkpoint ", checkpoint), func(t *testing.T) {
				dir, one := t.TempDir(), int64(1)
				cfg := accountantConfigForDir(dir)
				cfg.TenantConfig = accountingtest.TenantConfig(&manifest.Limits{Concurrency: &one, Daily: &manifest.Window{Tokens: &c.ceiling}})
				ledger := accountingtest.NewLedger(t)
				f := openFixtureWithConfig(t, cfg, ledger)
				adm := f.admit(newRequestID())
				var wantErr error
				if c.ceiling < 60 {
					wantErr = ErrLimitExceeded
				}
				err := f.nextAttempt(adm, true)
				if !errors.Is(err, wantErr) {
					t.Fatalf("second attempt: %v", err)
				}
				if checkpoint {
					f.mustCheckpoint()
				}
				v := f.limiter.Reserve(newPlan(newRequestID()).Limits)
				if blocked := v.Refusal != nil || v.Wait.BlocksAll; v.Reservation != nil || !blocked {
					t.Error("a second request was not blocked by the concurrency limit of 1")
				}
				if err != nil {
					f.settle(adm, Result{Outcome: bulkhead.TimedOut, Code: "upstream_timeout", Status: 504, Unknown: true})
				} else if c.settled {
					f.settle(adm, servedResult(7, 8))
				}
				if c.settled {
					if got := c.ceiling - f.remainingTokens(); got != c.used {
						t.Errorf("%d tokens count, want %d", got, c.used)
					}
				}
				if err := f.journal.Sync(timeoutContext(t)); err != nil {
					t.Fatal(err)
				}
				again := accountantConfigForDir(copyFilesAsAfterCrash(t, dir))
				again.TenantConfig = cfg.TenantConfig
				f = openFixtureWithConfig(t, again, ledger)
				if got := c.ceiling - f.remainingTokens(); got != c.afterward {
					t.Errorf("%d tokens count after a crash, want %d", got, c.afterward)
				}
				f.commitReceiptsToLedger()
				requests := int64(0)
				for _, row := range ledger.Rows() { // there is one row per provider
					requests += row.Requests
				}
				if requests != 1 {
					t.Errorf("the ledger counts %d requests, want 1", requests)
				}
			})
		}
	}
}

// checkpointTimingVariants returns the variants of a crash test: whether it takes a checkpoint before the step under
// test, after it, at both times or never.
func checkpointTimingVariants() []string {
	if testing.Short() {
		return []string{"never", "after"}
	}
	return []string{"never", "before", "after", "both"}
}

// The test simulates a crash after each step of a request, with and without checkpoints around the step,
// and checks the outcome that recovery records.
func TestUsageAccountingRecoversAfterCrashAtEachStepOfRequest(t *testing.T) {
	const unknown, between = "failed/outcome_unknown/true", "failed/upstream_error/false"
	next := func(f *fixture, adm *Admission) {
		if err := f.nextAttempt(adm, false); err != nil {
			f.t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		life func(f *fixture)
		want string
	}{
		{"reserved, no intent yet", func(f *fixture) {
			if v := f.limiter.Reserve(newPlan(newRequestID()).Limits); v.Reservation == nil {
				f.t.Fatal("not reserved")
			}
		}, ""},
		{"intent written", func(f *fixture) { f.admit(newRequestID()) }, unknown},
		{"extended", func(f *fixture) {
			if adm := f.admit(newRequestID()); !adm.TryExtend(1000) {
				f.t.Fatal("not extended")
			}
		}, unknown},
		{"between two attempts", func(f *fixture) {
			adm := f.admit(newRequestID())
			r := adm.buildReceipt(Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502})
			if _, err := f.appendReceipt(journal.KindSettle, journal.Written, r, nil); err != nil {
				f.t.Fatal(err)
			}
		}, between},
		{"between two attempts, the first charged", func(f *fixture) {
			r := f.admit(newRequestID()).buildReceipt(Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502, Unknown: true})
			if _, err := f.appendReceipt(journal.KindUnknown, journal.Written, r, nil); err != nil {
				f.t.Fatal(err)
			}
		}, between},
		{"second attempt", func(f *fixture) { next(f, f.admit(newRequestID())) }, unknown},
		{"settled", func(f *fixture) { f.settle(f.admit(newRequestID()), servedResult(7, 8)) }, "served//false"},
		{"settled after two attempts", func(f *fixture) {
			adm := f.admit(newRequestID())
			next(f, adm)
			f.settle(adm, servedResult(7, 8))
		}, "served//false"},
		{"settled unknown after an extension", func(f *fixture) {
			adm := f.admit(newRequestID())
			adm.TryExtend(1000)
			f.settle(adm, Result{Outcome: bulkhead.Canceled, Code: "client_disconnected", Status: 499, Unknown: true})
		}, "cancelled/client_disconnected/true"},
		{"refused", func(f *fixture) {
			rec := newAttempt(newRequestID()).Receipt
			rec.Status, rec.Code = 429, "queue_full"
			if err := f.RecordRefusal(rec, receipt.Details{}, bulkhead.RefusedLimit); err != nil {
				f.t.Fatal(err)
			}
		}, "refused_limit/queue_full/false"},
	} {
		for _, when := range checkpointTimingVariants() {
			t.Run(c.name+" checkpoint "+when, func(t *testing.T) {
				t.Parallel()
				dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
				f := openFixture(t, dir, ledger)
				f.settle(f.admit(newRequestID()), servedResult(1, 2))
				if when == "before" || when == "both" {
					f.mustCheckpoint()
				}
				c.life(f)
				if when == "after" || when == "both" {
					f.mustCheckpoint()
				}
				if err := f.journal.Sync(timeoutContext(t)); err != nil {
					t.Fatal(err)
				}
				got := describeOutcomes(recoverAndCheck(t, copyFilesAsAfterCrash(t, dir), ledger))
				want := []string{"served//false"} // the request that preceded the step
				if c.want != "" {
					want = append(want, c.want)
					slices.Sort(want)
				}
				if !slices.Equal(got, want) {
					t.Errorf("outcomes = %v, want %v", got, want)
				}
			})
		}
	}
}

func (f *fixture) mustCheckpoint() {
	f.t.Helper()
	if err := f.writeCheckpoint(journal.Replicated); err != nil {
		f.t.Fatal(err)
	}
}

// After a crash between two attempts, the first restart writes the request's final receipt. Later restarts
// must not write another one.
func TestCrashBetweenRetriesYieldsOneFinalReceiptAcrossRestarts(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	f := openFixture(t, dir, ledger)
	adm := f.admit(newRequestID())
	r := adm.buildReceipt(Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502})
	if _, err := f.appendReceipt(journal.KindSettle, journal.Synced, r, nil); err != nil {
		t.Fatal(err)
	}
	if err := f.journal.Sync(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		dir = copyFilesAsAfterCrash(t, dir)
		f = openFixture(t, dir, ledger) // never closed before the copy, so there is no checkpoint
		q := f.checkConsistency()[string(adm.currentAttempt.Request)]
		if q == nil || q.finalReceipts != 1 || q.lastReceipt.Attempt != 1 {
			t.Fatalf("the request ended as %+v", q)
		}
	}
}

// If Begin fails, the limit counters may be only partly restored from the journal, so Close must not save them.
func TestFailedStartupRecoveryWritesNoCheckpoint(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	f := openFixture(t, dir, ledger)
	f.admit(newRequestID())
	image := copyFilesAsAfterCrash(t, dir)
	a := mustOpen(t, accountantConfigForDir(image))
	stale := Epoch{Number: f.epoch, Frontier: encodedEmptyMerkleTree(t)}
	if err := a.Begin(stale); err == nil {
		t.Fatal("Begin accepted a stale epoch")
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if got := describeOutcomes(recoverAndCheck(t, image, ledger)); len(got) != 1 || got[0] != "failed/outcome_unknown/true" {
		t.Errorf("outcomes are %v", got)
	}
}

// encodedEmptyMerkleTree returns the encoded state of an empty Merkle tree, as a ledger without receipts would
// send it.
func encodedEmptyMerkleTree(t *testing.T) []byte {
	raw, err := new(receipt.Frontier).MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}
