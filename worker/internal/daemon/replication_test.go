package daemon

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
)

// The worker opens the journal only after Serve, and sends its records to the replica. Another worker can then
// continue from the replica's copy.
func TestWorkerReplicatesJournalForFailover(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	sup := startWorker(t, dir, ledger)
	replica, conn := accountingtest.NewReplica(t, filepath.Join(dir, "journal"))
	sup.workerReplicationConn = conn
	sup.send(control.TypeStart, sup.startMessage)
	sup.publicKey = decode[control.Hello](t, sup.expectMessage(control.TypeHello)).PublicKey
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Fatalf("data directory before Serve = %v, %v; want it empty", left, err)
	}
	serve := ledger.BeginWith(sup.publicKey)
	serve.Replicated = true
	sup.send(control.TypeServe, serve)
	sup.expectMessage(control.TypeReady)
	sup.mustChat("a")
	sup.mustChat("b")
	sup.drain()
	applied := ledger.Tenant().AppliedSeq
	if last, acked := replica.Last(); last != acked || acked < applied || sup.committedReceipts != 2 {
		t.Errorf("got %d receipts; the replica stored %d records and acknowledged %d; the ledger is at %d", sup.committedReceipts, last, acked, applied)
	}

	otherDir := t.TempDir() // a second node, which has only the replica's copy
	replica.WriteTo(filepath.Join(otherDir, "journal"))
	next := startWorker(t, otherDir, ledger)
	next.startServing()
	next.mustChat("c")
	next.drain()
	if next.committedReceipts != 1 {
		t.Errorf("got %d receipts after the failover, want 1", next.committedReceipts)
	}
}

func TestWorkerExitsCleanlyIfShutDownBeforeItServes(t *testing.T) {
	sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
	sup.send(control.TypeStart, sup.startMessage)
	sup.expectMessage(control.TypeHello)
	sup.send(control.TypeDrain, control.Drain{})
	sup.expectMessage(control.TypeDrained)
	sup.expectExit(0)
}
