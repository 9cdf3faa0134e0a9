package accounting

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// openReplicated opens a fixture whose journal has a replica, for a tenant with the given limits and tier.
func openReplicated(t testing.TB, dir string, ledger *accountingtest.Ledger, limits *manifest.Limits, tier string) (*fixture, *accountingtest.Replica) {
	t.Helper()
	cfg := accountantConfigForDir(dir)
	cfg.TenantConfig = accountingtest.TenantConfig(limits)
	cfg.TenantConfig.Tenant.Tier = tier
	return openReplicatedWith(t, cfg, ledger)
}

// openReplicatedWith is like openFixtureWithConfig, but attaches a replica to the journal.
func openReplicatedWith(t testing.TB, cfg Config, ledger *accountingtest.Ledger) (*fixture, *accountingtest.Replica) {
	t.Helper()
	replica, conn := accountingtest.NewReplica(t, cfg.Dir)
	cfg.ReplicaConn = conn
	return openFixtureWithConfig(t, cfg, ledger), replica
}

func (f *fixture) tryAdmit() (*Admission, error) {
	return f.Admit(f.t.Context(), queue.Ticket{Key: "key_bot"}, func() Plan { return newPlan(newRequestID()) })
}

// Before a request is sent upstream, its journal record must reach the replicas if a rate limit, a budget or the
// dedicated tier applies. Otherwise it only has to reach the local disk.
func TestRateLimitBudgetOrDedicatedTierMakesRequestWaitForReplication(t *testing.T) {
	one, many := int64(1000), bulkhead.Money(1e12)
	for name, c := range map[string]struct {
		limits *manifest.Limits
		tier   string
		waits  bool
	}{
		"no limit":          {nil, "", false},
		"concurrency":       {&manifest.Limits{Concurrency: &one}, "standard", false},
		"dedicated":         {nil, "dedicated", true},
		"requests a minute": {&manifest.Limits{RequestsPerMinute: &one}, "", true},
		"tokens a minute":   {&manifest.Limits{TokensPerMinute: &one}, "", true},
		"requests a day":    {&manifest.Limits{Daily: &manifest.Window{Requests: &one}}, "", true},
		"money a month":     {&manifest.Limits{Monthly: &manifest.Window{Cost: &many}}, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			ledger := accountingtest.NewLedger(t)
			synctest.Test(t, func(t *testing.T) {
				f, replica := openReplicated(t, t.TempDir(), ledger, c.limits, c.tier)
				defer f.Close()
				replica.PauseAcks()
				start := time.Now()
				adm, err := f.tryAdmit()
				elapsed := time.Since(start)
				if c.waits {
					timedOut := err != nil && bulkhead.AsError(err).Code == ErrReplicationTimeout.Code
					if !timedOut || elapsed < durabilityTimeout || !IsSettled(err) {
						t.Fatalf("Admit = %v after %v, want a replication timeout", err, elapsed)
					}
				} else if err != nil || elapsed != 0 {
					t.Fatalf("Admit = %v after %v, want immediate success", err, elapsed)
				}
				replica.ResumeAcks()
				if err != nil {
					if adm, err = f.tryAdmit(); err != nil {
						t.Fatal(err)
					}
				}
				f.settle(adm, servedResult(1, 2))
				f.checkConsistency()
			})
		})
	}
}

// If the replicas do not acknowledge a receipt, the client gets an error, but the receipt counts once. It
// reaches the ledger and the request log only after the replicas have acknowledged it.
func TestFinishingRequestWaitsUntilReceiptIsReplicated(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := configWithRequestLog(t.TempDir())
		cfg.TenantConfig = accountingtest.TenantConfig(nil)
		f, replica := openReplicatedWith(t, cfg, ledger)
		defer f.Close()
		adm, err := f.tryAdmit()
		if err != nil {
			t.Fatal(err)
		}
		replica.PauseAcks()
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		start := time.Now()
		_, err = adm.Settle(ctx, servedResult(7, 8))
		clientErr := ClientError(err)
		if err == nil || clientErr.Code != "commit_unavailable" || clientErr.Status() != 503 || time.Since(start) != durabilityTimeout {
			t.Fatalf("%v after %v", err, time.Since(start))
		}
		if _, err := adm.Settle(ctx, servedResult(7, 8)); !errors.Is(err, ErrSettled) {
			t.Errorf("settled twice: %v", err)
		}
		if raw, err := f.NextBatch(f.batchSigningKey, true); raw != nil || err != nil {
			t.Fatalf("NextBatch = %d bytes, %v; want no batch of unreplicated receipts", len(raw), err)
		}
		if _, n := f.requestLogIndexer.contentSize(); n >= f.LastSeq() {
			t.Errorf("the request log has record %d of %d, which a failover could truncate", n, f.LastSeq())
		}
		replica.ResumeAcks()
		f.commitReceiptsToLedger()
		if tenant := ledger.Tenant(); tenant.TreeSize != 1 {
			t.Errorf("%d receipts in the ledger", tenant.TreeSize)
		}
		if all := f.checkConsistency(); len(all) != 1 {
			t.Errorf("%d requests in the journal", len(all))
		}
	})
}

// Begin succeeds only once the replicas have the new worker's first journal record, and the receipts that it wrote
// for requests that the crash interrupted.
func TestStartupWaitsUntilFirstJournalRecordsAreReplicated(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, _ := openReplicated(t, dir, ledger, nil, "")
		if _, err := f.tryAdmit(); err != nil { // this request is left unfinished
			t.Fatal(err)
		}
		image := copyFilesAsAfterCrash(t, dir)
		f.Close()

		cfg := accountantConfigForDir(image)
		replica, conn := accountingtest.NewReplica(t, cfg.Dir)
		cfg.ReplicaConn = conn
		replica.PauseAcks()
		a := mustOpen(t, cfg)
		defer a.Close()
		serve, _ := ledger.Begin()
		start := time.Now()
		err := a.Begin(epochOf(serve))
		if !IsReplicationTimeout(err) || time.Since(start) != startupReplicationTimeout {
			t.Fatalf("%v after %v", err, time.Since(start))
		}
	})
}

// A node that has only the replicated journal restores all limit counters, receipts and unfinished upstream attempts,
// even if the start of the journal has been deleted.
func TestFailoverRestoresStateFromReplica(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	dir := t.TempDir()
	cfg := accountantConfigForDir(dir)
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 768<<10
	f, replica := openReplicatedWith(t, cfg, ledger)
	f.fillUntilSegmentDeleted()
	f.settle(f.admit(newRequestID()), servedResult(3, 4))
	open := f.admit(newRequestID())
	if err := f.journal.Flush(timeoutContext(t), journal.Replicated); err != nil {
		t.Fatal(err)
	}
	oldest := f.journal.Oldest()

	successorDir := t.TempDir()
	replica.WriteTo(filepath.Join(successorDir, "journal"))
	for first := range oldest { // delete the same segments that a real replica would have deleted
		removeSegment(t, successorDir, first)
	}
	next := accountantConfigForDir(successorDir)
	next.SegmentBytes, next.MaxBytes = 0, 0
	serve, key := ledger.Begin()
	a := mustOpen(t, next)
	defer a.Close()
	if err := a.Begin(epochOf(serve)); err != nil {
		t.Fatal(err)
	}
	n := &fixture{Accountant: a, t: t, ledger: ledger, batchSigningKey: key}
	// Finish the open request with the unknown outcome that crash recovery would record for it.
	f.settle(open, Result{Outcome: bulkhead.Failed, Code: "outcome_unknown", Status: 502, Unknown: true})
	if got, want := formatCounters(n.limiter.Snapshot()), formatCounters(f.limiter.Snapshot()); got != want {
		t.Errorf("counters before the failover:\n%safter it:\n%s", want, got)
	}
	n.commitReceiptsToLedger()
	if got := ledger.Tenant(); got.AppliedSeq == 0 || got.AppliedSeq > n.LastSeq() {
		t.Errorf("the ledger is at %d, the journal at %d", got.AppliedSeq, n.LastSeq())
	}
}

func removeSegment(t testing.TB, dir string, first uint64) {
	t.Helper()
	if err := os.Remove(filepath.Join(dir, "journal", segment.SegmentName(first))); err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
}

// A checkpoint that was taken without replicas is copied into the journal once the journal has replicas.
func TestCheckpointIsReplicatedWhenReplicasAreAdded(t *testing.T) {
	ledger, dir := accountingtest.NewLedger(t), t.TempDir()
	f := openFixture(t, dir, ledger)
	f.settle(f.admit(newRequestID()), servedResult(7, 8))
	f.mustCheckpoint()
	if f.checkpointer.isInJournal(f.journal) {
		t.Error("the checkpoint was copied into a journal without replicas")
	}
	f.Close()
	again, _ := openReplicated(t, dir, ledger, nil, "")
	if !again.checkpointer.isInJournal(again.journal) {
		t.Error("the checkpoint was not copied into the replicated journal")
	}
	want := formatCounters(again.limiter.Snapshot())
	image := copyFilesAsAfterCrash(t, dir)
	if err := os.RemoveAll(filepath.Join(image, "journal-checkpoint")); err != nil {
		t.Fatal(err)
	}
	third := openFixture(t, image, ledger)
	if at, _ := third.checkpointer.currentSeqs(); at == 0 {
		t.Error("recovery did not begin at the checkpoint")
	}
	if got := formatCounters(third.limiter.Snapshot()); got != want {
		t.Errorf("counters\n%swant\n%s", got, want)
	}
}

// If the replica connection breaks, the journal keeps working locally, and only operations that need the
// replicas fail.
func TestJournalKeepsWorkingLocallyAfterReplicaConnectionBreaks(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		f, replica := openReplicated(t, t.TempDir(), ledger, nil, "")
		defer f.Close()
		replica.Close()
		adm, err := f.tryAdmit()
		if err != nil {
			t.Fatalf("Admit of a request whose intent needs no replication: %v", err)
		}
		if _, err := adm.Settle(t.Context(), servedResult(1, 2)); ClientError(err).Code != ErrReplicationTimeout.Code {
			t.Errorf("Settle = %v, want a replication timeout", err)
		}
		select {
		case <-f.Poisoned():
			t.Error("the journal is poisoned")
		default:
		}
	})
}
