package accounting

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// lostRecordsFileOf returns the name and content of the file in which a replica would save all records of the
// journal in dir, if a failover had discarded them.
func lostRecordsFileOf(t testing.TB, dir string) (name string, suffix []byte) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "journal", "*.seg"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		h, err := segment.ParseHeader(b)
		if err != nil {
			t.Fatal(err)
		}
		r := segment.NewReader(bytes.NewReader(b), h)
		for r.Next() {
		}
		name = fmt.Sprintf("%x%s", r.Chain(), segment.TruncatedExt)
		suffix = append(suffix, b[:r.Offset()]...)
	}
	return name, suffix
}

// deliverLostRecordsFile stores a file of records that were lost in a failover in the journal directory, as a
// replica would.
func deliverLostRecordsFile(t testing.TB, dir, name string, suffix []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "journal", name), suffix, 0o600); err != nil {
		t.Fatal(err)
	}
}

// openWithReplica is like openReplicated, for tests that do not control the replica.
func openWithReplica(t testing.TB, dir string, ledger *accountingtest.Ledger, limits *manifest.Limits) *fixture {
	t.Helper()
	f, _ := openReplicated(t, dir, ledger, limits, "")
	return f
}

// A node is cut off from the cluster and keeps serving, while another node takes over from a shorter copy of the
// journal. Files with the lost records then arrive in any order and repeatedly, between crashes and further failovers
// that lose more records. In the end, every upstream attempt that was synced to disk must have exactly one outcome:
// the one in the lost records, unless recovery had already recorded another. The limit counters must match the
// journal.
func TestRecordsLostInFailoverAreCountedOnceWhenDeliveredLater(t *testing.T) {
	for seed := range uint64(countForTestMode(20, 3)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := &failoverScenario{
				t: t, rng: rand.New(rand.NewPCG(seed, 7)), ledger: accountingtest.NewLedger(t), deliverOnlyOneFile: seed%4 == 0,
				admittedIDs: map[string]bool{}, outputTokensByID: map[string]int64{}, lostRecordFilesByName: map[string][]byte{},
			}
			s.run()
		})
	}
}

// failoverScenario is one random run of TestRecordsLostInFailoverAreCountedOnceWhenDeliveredLater.
type failoverScenario struct {
	t      *testing.T
	rng    *rand.Rand
	ledger *accountingtest.Ledger
	// Only one file of lost records is delivered, with all records of the first node.
	deliverOnlyOneFile    bool
	admittedIDs           map[string]bool   // IDs of all admitted requests
	outputTokensByID      map[string]int64  // output tokens of the settled requests, by ID
	lostRecordFilesByName map[string][]byte // files of records that were lost in a failover, by name
}

func (s *failoverScenario) run() {
	t := s.t
	dir := t.TempDir()
	f := openWithReplica(t, dir, s.ledger, nil)
	s.serveRequests(f, 5)
	successorDir := copyFilesAsAfterCrash(t, dir)
	replicated := summarizeJournal(t, f.journal)

	// The first node is now partitioned, so its successor lacks the following requests.
	for range 3 {
		if s.deliverOnlyOneFile {
			clear(s.lostRecordFilesByName)
		}
		s.serveRequests(f, 1+s.rng.IntN(6))
		s.saveLostRecords(copyFilesAsAfterCrash(t, dir))
	}
	f.Close()
	for round := range 4 {
		successorDir = s.runWorkerAfterFailover(successorDir, round == 0)
	}

	f = openWithReplica(t, successorDir, s.ledger, nil)
	for name, suffix := range s.lostRecordFilesByName {
		deliverLostRecordsFile(t, successorDir, name, suffix)
	}
	f.recoverRecordsLostInFailover()
	if left, err := f.journal.TruncatedFiles(); len(left) > 0 || err != nil {
		t.Errorf("TruncatedFiles = %v, %v; want none", left, err)
	}

	all := f.checkConsistency()
	for id := range s.admittedIDs {
		if q := all[id]; q == nil {
			t.Errorf("request %s is missing", id)
		} else if replicated[id] == nil && s.deliverOnlyOneFile && q.lastReceipt.Usage.Output != s.outputTokensByID[id] {
			t.Errorf("request %s: %+v, want the %d output tokens in the suffix", id, q.lastReceipt, s.outputTokensByID[id])
		}
	}
	if len(all) != len(s.admittedIDs) {
		t.Errorf("the journal has %d requests, want %d", len(all), len(s.admittedIDs))
	}
	f.commitReceiptsToLedger()
}

// serveRequests admits n requests, settles a random subset of them, and syncs the journal.
func (s *failoverScenario) serveRequests(f *fixture, n int) {
	// With a canceled context, Settle appends the receipt but does not wait for the replica.
	canceled, cancel := context.WithCancel(s.t.Context())
	cancel()

	var running []*Admission
	for range n {
		adm := f.admit(newRequestID())
		s.admittedIDs[string(adm.currentAttempt.Request)] = true
		running = append(running, adm)
		if s.rng.IntN(3) == 0 {
			continue
		}

		i := s.rng.IntN(len(running))
		adm = running[i]
		running = slices.Delete(running, i, i+1)
		output := int64(1 + s.rng.IntN(9))
		_, err := adm.Settle(canceled, servedResult(1, output))
		if err != nil && !errors.Is(err, errNotReplicated) && !errors.Is(err, context.Canceled) {
			s.t.Fatal(err)
		}
		s.outputTokensByID[string(adm.currentAttempt.Request)] = output
	}
	if err := f.journal.Sync(timeoutContext(s.t)); err != nil {
		s.t.Fatal(err)
	}
}

// saveLostRecords saves the records of the journal in dir as if a failover had discarded them, for later delivery.
func (s *failoverScenario) saveLostRecords(dir string) {
	name, suffix := lostRecordsFileOf(s.t, dir)
	s.lostRecordFilesByName[name] = suffix
}

// runWorkerAfterFailover simulates the worker that takes over the journal in dir. It imports a random subset of the
// files of lost records and then crashes. It returns the directory from which the next worker starts, which sometimes
// lacks the imported records.
func (s *failoverScenario) runWorkerAfterFailover(dir string, serveRequests bool) (nextDir string) {
	f := openWithReplica(s.t, dir, s.ledger, nil)
	defer f.Close()
	if serveRequests {
		s.serveRequests(f, 3)
	}
	truncate := !s.deliverOnlyOneFile && s.rng.IntN(3) == 0
	if !truncate && s.rng.IntN(2) == 0 {
		f.commitReceiptsToLedger() // lets the next replay start at the checkpoint
	}
	if s.rng.IntN(2) == 0 {
		f.mustCheckpoint()
	}

	beforeRecovery := copyFilesAsAfterCrash(s.t, dir)
	for name, suffix := range s.lostRecordFilesByName {
		if s.rng.IntN(2) == 0 {
			deliverLostRecordsFile(s.t, dir, name, suffix)
			f.recoverRecordsLostInFailover()
		}
	}
	afterRecovery := copyFilesAsAfterCrash(s.t, dir)
	if truncate {
		s.saveLostRecords(afterRecovery)
		return beforeRecovery
	}
	return afterRecovery
}

// If a limit applies, nothing is sent upstream before the replicas have acknowledged the record that announces the
// attempt. If a failover loses that record, the request has therefore cost nothing, and recovery ignores it.
func TestRequestStillAwaitingReplicationAtFailoverIsNotCharged(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, replica := openReplicated(t, dir, ledger, generousLimits(), "")
		successorDir := copyFilesAsAfterCrash(t, dir)
		replica.PauseAcks()
		go f.tryAdmit()
		synctest.Wait()
		name, suffix := lostRecordsFileOf(t, copyFilesAsAfterCrash(t, dir))
		time.Sleep(time.Minute)
		f.Close()

		next := openWithReplica(t, successorDir, ledger, generousLimits())
		defer next.Close()
		deliverLostRecordsFile(t, successorDir, name, suffix)
		time.Sleep(2 * time.Second) // lets maintenanceLoop find the file
		synctest.Wait()
		if got := describeOutcomes(next.checkConsistency()); len(got) > 0 {
			t.Errorf("recovered %v, want nothing", got)
		}
		if left, err := next.journal.TruncatedFiles(); len(left) > 0 || err != nil {
			t.Errorf("TruncatedFiles = %v, %v; want none", left, err)
		}
	})
}

// The list of each epoch's last counted record must fit into one journal record and survive encoding. Records of
// epochs that are not in the list, for example because they are too old, are treated as already counted.
func TestHistoryOfJournalWritersFitsInOneRecordAndSurvivesEncoding(t *testing.T) {
	var p epochHistory
	for e := range uint64(maxEpochHistoryEntries + 10) {
		p.begin(bulkhead.Epoch(2*e+1), 10*e+1)
	}
	p.markAccounted(bulkhead.Epoch(2*maxEpochHistoryEntries+1), 10*maxEpochHistoryEntries+14)
	b := p.appendTo(nil)
	if len(b) > journal.MaxData {
		t.Errorf("%d bytes do not fit a record", len(b))
	}
	var q epochHistory
	q.replay(journal.Record{Kind: journal.KindEpochHistory, Data: b, Epoch: 2*maxEpochHistoryEntries + 19})
	for _, c := range []struct {
		epoch bulkhead.Epoch
		seq   uint64
		has   bool
	}{
		{2*maxEpochHistoryEntries + 1, 10*maxEpochHistoryEntries + 14, true}, {2*maxEpochHistoryEntries + 1, 10*maxEpochHistoryEntries + 15, false},
		{2*maxEpochHistoryEntries + 3, 10*maxEpochHistoryEntries + 20, true}, {2*maxEpochHistoryEntries + 3, 10*maxEpochHistoryEntries + 21, false},
		{2*maxEpochHistoryEntries + 19, 1 << 40, true}, {1, 1 << 40, true}, {2 * maxEpochHistoryEntries, 1 << 40, true},
	} {
		if q.isAccounted(c.epoch, c.seq) != c.has {
			t.Errorf("isAccounted(%d, %d) = %t, want %t", c.epoch, c.seq, !c.has, c.has)
		}
	}
}

// A request has two attempts, and the surviving copy of the journal ends before the first, between the two,
// or after both. After recovery, the request must have one final receipt and no open reservation.
func TestRetriedRequestWithRecordsLostInFailoverGetsOneFinalReceipt(t *testing.T) {
	for _, known := range []int{0, 1, 2} {
		t.Run(fmt.Sprint(known, " attempts replicated"), func(t *testing.T) {
			ledger, dir := accountingtest.NewLedger(t), t.TempDir()
			f := openWithReplica(t, dir, ledger, nil)
			var successorDir string
			reached := func(attempts int) {
				if err := f.journal.Sync(timeoutContext(t)); err != nil {
					t.Fatal(err)
				}
				if attempts == known {
					successorDir = copyFilesAsAfterCrash(t, dir)
				}
			}
			reached(0)
			adm := f.admit(newRequestID())
			reached(1)
			failed := Result{Outcome: bulkhead.Failed, Code: "upstream_unreachable", Status: 502}
			if err := adm.NextAttempt(t.Context(), Plan{Attempt: adm.currentAttempt}, failed); err != nil {
				t.Fatal(err)
			}
			reached(2)
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			_, _ = adm.Settle(canceled, servedResult(3, 4)) // appends the receipt without waiting for the replica
			if err := f.journal.Sync(timeoutContext(t)); err != nil {
				t.Fatal(err)
			}
			name, suffix := lostRecordsFileOf(t, copyFilesAsAfterCrash(t, dir))
			f.Close()

			next := openWithReplica(t, successorDir, ledger, nil)
			deliverLostRecordsFile(t, successorDir, name, suffix)
			next.recoverRecordsLostInFailover()
			for id, q := range next.checkConsistency() { // also checks that there is one final receipt
				if known < 2 && q.lastReceipt.Usage.Output != 4 {
					t.Errorf("request %s: %+v", id, q.lastReceipt)
				}
			}
			if open := next.limiter.OpenIDs(); len(open) > 0 {
				t.Errorf("reservations %v are open", open)
			}
			successorDir = copyFilesAsAfterCrash(t, successorDir)
			next.Close()
			again := openWithReplica(t, successorDir, ledger, nil)
			defer again.Close()
			again.checkConsistency()
			if open := again.limiter.OpenIDs(); len(open) > 0 {
				t.Errorf("reservations %v are open after a restart", open)
			}
		})
	}
}
