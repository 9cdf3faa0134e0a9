package accounting

import (
	"bytes"
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// verifiedBatch returns the next batch after verifying its signature, or nil if there is none.
func (f *fixture) verifiedBatch(pipelined bool) *receipt.Batch {
	f.t.Helper()
	raw, err := f.NextBatch(f.batchSigningKey, pipelined)
	if err != nil {
		f.t.Fatal(err)
	}
	if raw == nil {
		return nil
	}
	b, err := receipt.VerifyBatch(raw, f.batchSigningKey.Public().(ed25519.PublicKey))
	if err != nil {
		f.t.Fatal(err)
	}
	return b
}

// Each batch of receipts starts at the journal record after the previous batch, and contains only synced records.
// Unless NextBatch is called with pipelined set, only one batch awaits acknowledgment at a time.
func TestConsecutiveReceiptBatchesSkipNoJournalRecords(t *testing.T) {
	f := openFixture(t, t.TempDir(), accountingtest.NewLedger(t))
	if b := f.verifiedBatch(false); b != nil {
		t.Fatalf("got batch %d..%d without any receipts", b.From, b.To)
	}
	rec := newAttempt(newRequestID()).Receipt
	rec.Status = 400
	if err := f.RecordRefusal(rec, receipt.Details{}, bulkhead.RefusedPolicy); err != nil { // written, not synced
		t.Fatal(err)
	}
	first := f.verifiedBatch(false)
	if first == nil || first.From != 1 || len(first.Hashes) != 1 || first.To > f.LastSeq() {
		t.Fatalf("first batch %+v, journal durable to %d", first, f.LastSeq())
	}
	f.settle(f.admit(newRequestID()), servedResult(1, 1))
	if b := f.verifiedBatch(false); b != nil {
		t.Error("got a second batch while the first is in flight")
	}
	second := f.verifiedBatch(true)
	if second == nil || second.From != first.To+1 || second.TreeSize != 2 {
		t.Fatalf("pipelined batch %+v after one that ended at %d", second, first.To)
	}
	for _, wrong := range []uint64{second.To + 1, 1 << 40} {
		if err := f.Ack(wrong); err == nil {
			t.Errorf("Ack(%d) succeeded, although only records up to %d were sent", wrong, second.To)
		}
	}
	for _, right := range []uint64{first.To, first.To, second.To} {
		if err := f.Ack(right); err != nil {
			t.Error(err)
		}
	}
	if err := f.Ack(first.To); err == nil {
		t.Error("Ack accepted a record before the last acknowledged one")
	}
}

// The worker crashes after one batch was committed but not acknowledged, and another batch was lost. Each
// receipt must still count once.
func TestReceiptsAreBilledOnceWhenLedgerAcknowledgmentIsLost(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	f := openFixture(t, dir, ledger)
	for range 5 {
		f.settle(f.admit(newRequestID()), servedResult(1, 2))
	}
	raw, err := f.NextBatch(f.batchSigningKey, false)
	if err != nil {
		t.Fatal(err)
	}
	committed := ledger.Commit(raw) // the acknowledgment is lost
	if again := ledger.Commit(raw); again != committed {
		t.Errorf("committing a batch twice moved the ledger from %d to %d", committed, again)
	}
	for range 3 {
		f.settle(f.admit(newRequestID()), servedResult(1, 2))
	}
	if b := f.verifiedBatch(true); b == nil || len(b.Hashes) != 3 { // this batch is lost
		t.Fatalf("batch %+v, want 3 receipts", b)
	}
	f.admit(newRequestID()) // this request is running at the time of the crash

	f = openFixture(t, copyFilesAsAfterCrash(t, dir), ledger)
	f.commitReceiptsToLedger()
	requests, tokens := int64(0), int64(0)
	for _, r := range ledger.Rows() {
		requests += r.Requests
		tokens += r.InputTokens + r.OutputTokens
	}
	if requests != 9 || tokens != 8*3 {
		t.Errorf("the ledger has %d requests with %d tokens, want 9 with 24", requests, tokens)
	}
	if head := ledger.Tenant().AppliedSeq; head == 0 || head > f.LastSeq() {
		t.Errorf("the ledger is at %d, the journal at %d", head, f.LastSeq())
	}
}

func TestStartupFailsIfLedgerHasRecordsMissingFromJournal(t *testing.T) {
	a := mustOpen(t, accountantConfigForDir(t.TempDir()))
	defer a.Close()
	if err := a.Begin(Epoch{Number: 1, AppliedSeq: 7, Frontier: encodedEmptyMerkleTree(t)}); err == nil {
		t.Error("Begin succeeded although the journal lacks committed records")
	}
}

// BatchDue fires when enough receipts are waiting. Receipts that do not fit into one batch go into the next.
func TestManyQueuedReceiptsTriggerSendingAndAreSplitIntoBatches(t *testing.T) {
	f := openFixture(t, t.TempDir(), accountingtest.NewLedger(t))
	for range queuedReceiptsToTriggerSend {
		rec := newAttempt(newRequestID()).Receipt
		rec.Status = 400
		if err := f.RecordRefusal(rec, receipt.Details{}, bulkhead.RefusedPolicy); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-f.BatchDue():
	case <-time.After(30 * time.Second):
		t.Error("no signal that a batch is due")
	}
	f.commitReceiptsToLedger()
	if rows := f.ledger.Rows(); len(rows) != 1 || rows[0].Requests != queuedReceiptsToTriggerSend {
		t.Errorf("the ledger has %+v", rows)
	}

	o := newOutbox(accountingtest.Tenant)
	if err := o.begin(1, 0, encodedEmptyMerkleTree(t)); err != nil {
		t.Fatal(err)
	}
	raw := make([]byte, 4000)
	for seq := range uint64(1000) {
		o.add(seq+1, raw)
	}
	concat := func(b *receipt.Batch) ([]byte, error) { return bytes.Join(b.Leaves, nil), nil }
	for sent := uint64(0); sent < 1000; sent = o.sentSeq {
		batch, err := o.nextBatch(concat, 1000, true)
		if err != nil || len(batch) > receipt.MaxBatch || o.sentSeq == sent {
			t.Fatalf("batch of %d bytes after record %d, %v", len(batch), sent, err)
		}
	}
}
