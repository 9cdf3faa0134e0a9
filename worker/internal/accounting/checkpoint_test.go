package accounting

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
)

// runRequest runs one request from admission to its final receipt. n selects whether the request reserves more output
// tokens, is retried or is canceled. Errors are ignored, because callers close or kill the Accountant while requests
// are running.
func (a *Accountant) runRequest(ctx context.Context, n int) {
	id := newRequestID()
	ticket := queue.Ticket{Key: "key_bot", Resources: a.QueueResources(testKeyLimitScope)}
	adm, err := a.Admit(ctx, ticket, func() Plan { return newPlan(id) })
	if err != nil {
		return
	}
	if n%3 == 1 {
		adm.TryExtend(int64(100 + n%50))
	}
	if n%4 == 2 {
		p := newPlan(id)
		p.Attempt.Provider = "spare"
		if adm.NextAttempt(ctx, p, Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502, Unknown: n%8 == 2}) != nil {
			return
		}
	}
	r := servedResult(3, 4)
	if n%5 == 4 {
		r = Result{Outcome: bulkhead.Canceled, Code: "client_disconnected", Status: 499, Unknown: true}
	}
	_, _ = adm.Settle(ctx, r)
}

// generateLoad runs requests on several goroutines until stop is closed.
func (a *Accountant) generateLoad(stop <-chan struct{}) {
	var running sync.WaitGroup
	for w := range 4 {
		running.Go(func() {
			for n := w; ; n++ {
				select {
				case <-stop:
					return
				default:
					a.runRequest(context.Background(), n)
				}
			}
		})
	}
	running.Wait()
}

// savedCheckpoint holds the content of a checkpoint file and the sequence number of the journal record that refers to
// that file.
type savedCheckpoint struct {
	markerSeq uint64
	raw       []byte
}

// The test saves checkpoints of the limit counters while requests are running. Recovery from each checkpoint must
// produce the same counters as replaying the whole journal up to the record that refers to that checkpoint.
func TestLimitCountersCheckpointedUnderLoadEqualThoseFromJournalReplay(t *testing.T) {
	f := openFixture(t, t.TempDir(), accountingtest.NewLedger(t))
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { f.generateLoad(stop) })
	var taken []savedCheckpoint
	for range countForTestMode(25, 8) {
		f.mustCheckpoint()
		marker := f.journal.LastCheckpoint()
		files, err := os.ReadDir(f.checkpointer.dir)
		if err != nil || len(files) != 1 {
			t.Fatalf("%d checkpoint files, %v", len(files), err)
		}
		raw, err := os.ReadFile(filepath.Join(f.checkpointer.dir, files[0].Name()))
		if err != nil {
			t.Fatal(err)
		}
		taken = append(taken, savedCheckpoint{marker, raw})
	}
	close(stop)
	running.Wait()
	if err := f.journal.Sync(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	for _, c := range taken {
		scratch, from := f.countersAfterReplay(c.markerSeq, nil), f.countersAfterReplay(c.markerSeq, c.raw)
		if scratch != from {
			t.Fatalf("checkpoint with marker %d\nfrom scratch:\n%sfrom the checkpoint:\n%s", c.markerSeq, scratch, from)
		}
	}
	if n := len(summarizeJournal(t, f.journal)); n < countForTestMode(50, 8) {
		t.Errorf("only %d requests ran concurrently with the checkpoints", n)
	}
}

// countersAfterReplay returns the limit counters that result from replaying the journal up to record end. If file is
// not nil, the replay starts from that checkpoint, and record end must be the one that refers to the file.
func (f *fixture) countersAfterReplay(end uint64, file []byte) string {
	f.t.Helper()
	limiter, err := limits.New("acme", accountingtest.TenantConfig(generousLimits()))
	if err != nil {
		f.t.Fatal(err)
	}
	a := &Accountant{limiter: limiter, idempotencyKeys: idempotency.NewIndex()}
	counted, from := uint64(0), uint64(1)
	if file != nil {
		counted, from = f.restoreCheckpointInto(limiter, end, file)
	}
	found := newUnfinishedRequests()
	stop := errors.New("end")
	err = f.journal.Replay(from, func(r journal.Record) error {
		if r.Seq > end {
			return stop
		}
		return a.replayRecord(r, r.Seq > counted, found)
	})
	if err != nil && !errors.Is(err, stop) {
		f.t.Fatal(err)
	}
	openIDs := map[uint64]bool{}
	for _, open := range found.attemptsWithoutReceipt {
		openIDs[open.reservationID] = true
		limiter.SettleUncertainID(open.reservationID, 0, 0)
	}
	for _, open := range found.awaitingRetryByRequestID {
		openIDs[open.reservationID] = true
		limiter.SettleID(open.reservationID, 0, 0)
	}
	for _, id := range limiter.OpenIDs() {
		limiter.CancelID(id)
	}
	return formatCounters(limiter.Snapshot())
}

// restoreCheckpointInto loads a checkpoint file into limiter. marker is the sequence number of the journal record
// that refers to the file. It returns the sequence numbers of the last record that the checkpoint includes and of the
// oldest record that recovery needs.
func (f *fixture) restoreCheckpointInto(limiter *limits.Limiter, marker uint64, file []byte) (at, oldest uint64) {
	f.t.Helper()
	var data []byte
	stop := errors.New("found")
	err := f.journal.Replay(marker, func(r journal.Record) error {
		data = append(data, r.Data...)
		return stop
	})
	if !errors.Is(err, stop) {
		f.t.Fatal(err)
	}
	at, oldest = binary.BigEndian.Uint64(data), binary.BigEndian.Uint64(data[8:])
	snapshot, err := f.checkpointer.aead.Open(nil, nil, file, data[:checkpointMarkerHeaderSize])
	if err == nil {
		err = limiter.Restore(snapshot)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return at, oldest
}

// Finishing a request first changes the limit counters and then appends a journal record. A checkpoint between these
// two steps would be inconsistent with the journal, so it has to wait.
func TestCheckpointWaitsWhileRequestUsageIsBeingRecorded(t *testing.T) {
	f := openFixture(t, t.TempDir(), accountingtest.NewLedger(t))
	f.settleMu.RLock()
	done := make(chan error, 1)
	go func() { done <- f.writeCheckpoint(journal.Replicated) }()
	for f.settleMu.TryRLock() { // until the checkpoint waits for the lock
		f.settleMu.RUnlock()
		select {
		case err := <-done:
			t.Fatalf("the checkpoint did not wait: %v", err)
		case <-time.After(time.Millisecond):
		}
	}
	if n := f.journal.LastCheckpoint(); n != 0 {
		t.Errorf("checkpoint marker %d was written during a settlement", n)
	}
	f.settleMu.RUnlock()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// If the checkpoint file is unusable, recovery replays the whole journal. If the start of the journal has
// been deleted, Begin fails.
func TestDamagedCheckpointFallsBackToFullReplay(t *testing.T) {
	damage := map[string]func(t *testing.T, file string){
		"missing": func(t *testing.T, file string) {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		},
		"flipped": func(t *testing.T, file string) {
			raw, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			raw[len(raw)/2] ^= 1
			if err := os.WriteFile(file, raw, 0o600); err != nil {
				t.Fatal(err)
			}
		},
		"empty": func(t *testing.T, file string) {
			if err := os.Truncate(file, 0); err != nil {
				t.Fatal(err)
			}
		},
	}
	for name, corrupt := range damage {
		if testing.Short() && name != "flipped" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			f := openFixture(t, dir, ledger)
			for range 3 {
				f.settle(f.admit(newRequestID()), servedResult(1, 2))
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			corrupt(t, checkpointFile(t, f))
			recoverAndCheck(t, dir, ledger)
		})
		t.Run(name+" after retention", func(t *testing.T) {
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			cfg := accountantConfigForDir(dir)
			cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 1<<20
			f := openFixtureWithConfig(t, cfg, ledger)
			f.fillUntilSegmentDeleted()
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			whole := copyFilesAsAfterCrash(t, dir)
			corrupt(t, checkpointFile(t, f))
			a := mustOpen(t, cfg)
			defer a.Close()
			serve, _ := ledger.Begin()
			if err := a.Begin(epochOf(serve)); !errors.Is(err, ErrDamaged) {
				t.Errorf("Begin without a checkpoint or the start of the journal = %v, want ErrDamaged", err)
			}

			intact := accountantConfigForDir(whole)
			cfg.Dir, cfg.RequestLogDir = intact.Dir, intact.RequestLogDir
			if again := openFixtureWithConfig(t, cfg, ledger); formatCounters(again.limiter.Snapshot()) != formatCounters(f.limiter.Snapshot()) {
				t.Error("the intact checkpoint restores different counters")
			}
		})
	}
}

// fillUntilSegmentDeleted runs requests and commits their receipts to the ledger until the journal has deleted its
// first segment.
func (f *fixture) fillUntilSegmentDeleted() {
	f.t.Helper()
	for f.journal.Oldest() == 1 {
		for range 5 {
			f.runRequests(20)
		}
		f.mustCheckpoint()
		f.commitReceiptsToLedger()
	}
}

// runRequests runs n requests concurrently, so that they share syncs.
func (f *fixture) runRequests(n int) {
	f.t.Helper()
	var running sync.WaitGroup
	for range n {
		running.Go(func() { f.runRequest(context.Background(), 0) })
	}
	running.Wait()
}

// checkpointFile returns the path of the checkpoint file, of which there must be exactly one.
func checkpointFile(t *testing.T, f *fixture) string {
	t.Helper()
	files, err := os.ReadDir(f.checkpointer.dir)
	if err != nil || len(files) != 1 {
		t.Fatalf("%d checkpoint files, %v", len(files), err)
	}
	return filepath.Join(f.checkpointer.dir, files[0].Name())
}

// These environment variables make the test binary act as the child process of
// TestAccountantRecoversAfterKillUnderLoad.
const (
	childDirEnv   = "ACCOUNTING_TEST_DIR"
	childEpochEnv = "ACCOUNTING_TEST_EPOCH"
)

// The test repeatedly kills a child process that takes checkpoints under load, and recovers from the same
// files each time.
func TestAccountantRecoversAfterKillUnderLoad(t *testing.T) {
	if dir := os.Getenv(childDirEnv); dir != "" {
		runChildProcess(t, dir)
		return
	}
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	for round := range countForTestMode(8, 2) {
		serve, _ := ledger.Begin()
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), childDirEnv+"="+dir, fmt.Sprintf("%s=%d", childEpochEnv, serve.Epoch))
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		var line [6]byte
		if _, err := out.Read(line[:]); err != nil || string(line[:]) != "ready\n" {
			t.Errorf("child printed %q, %v; want ready", line, err)
		}
		time.Sleep(time.Duration(20+17*round) * time.Millisecond) // varies the moment of the kill
		if err := cmd.Process.Kill(); err != nil {
			t.Error(err)
		}
		_ = cmd.Wait() // reports the kill
		all := recoverAndCheck(t, dir, ledger)
		if len(all) == 0 {
			t.Error("the child served no requests")
		}
		if t.Failed() {
			return
		}
	}
	f := openFixture(t, dir, ledger)
	f.commitReceiptsToLedger()
	var requests uint64
	for _, r := range ledger.Rows() {
		requests += uint64(r.Requests)
	}
	if all := summarizeJournal(t, f.journal); requests != uint64(len(all)) {
		t.Errorf("the ledger counts %d requests, the journal %d", requests, len(all))
	}
}

// runChildProcess serves requests and takes checkpoints in dir until the process is killed.
func runChildProcess(t *testing.T, dir string) {
	a := mustOpen(t, accountantConfigForDir(dir))
	var epoch bulkhead.Epoch
	if _, err := fmt.Sscan(os.Getenv(childEpochEnv), &epoch); err != nil {
		t.Fatal(err)
	}
	if err := a.Begin(Epoch{Number: epoch, Frontier: encodedEmptyMerkleTree(t)}); err != nil {
		t.Fatal(err)
	}
	a.runRequest(t.Context(), 0) // gives recovery something to do even if the kill comes immediately
	os.Stdout.WriteString("ready\n")
	go a.generateLoad(nil)
	for {
		if err := a.writeCheckpoint(journal.Replicated); err != nil && !strings.Contains(err.Error(), "closed") {
			t.Fatal(err)
		}
	}
}
