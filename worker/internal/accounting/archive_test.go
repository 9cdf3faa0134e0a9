package accounting

import (
	"errors"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// The journal deletes a segment only after the archive has its receipts. The archived receipts must be
// identical to those in the journal.
func TestJournalFilesAreKeptUntilTheirReceiptsAreArchived(t *testing.T) {
	cfg := accountantConfigForDir(t.TempDir())
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 1<<20
	f := openFixtureWithConfig(t, cfg, accountingtest.NewLedger(t))
	f.archive.archivedSeq.Store(0)
	var all, archived [][]byte
	collect := func(to *[][]byte) func([]byte) error {
		return func(line []byte) error {
			*to = append(*to, slices.Clone(line))
			return nil
		}
	}
	fillUntilArchiveDue := func() {
		for due := false; !due; {
			f.runRequests(20)
			f.mustCheckpoint()
			f.commitReceiptsToLedger()
			select {
			case <-f.ArchiveDue():
				due = true
			default:
			}
		}
	}
	fillUntilArchiveDue()
	for range 3 {
		f.runRequests(20) // the journal keeps growing while the archive lags
		f.mustCheckpoint()
		f.commitReceiptsToLedger()
	}
	if f.journal.Oldest() != 1 {
		t.Fatal("the journal deleted receipts that are not archived")
	}
	if err := f.ReadReceipts(0, f.LastSeq(), collect(&all)); err != nil {
		t.Fatal(err)
	}

	var tree receipt.Frontier
	seq, total := uint64(0), len(all)
	for {
		b, err := f.NextBundle(0, seq, 64)
		if err != nil {
			t.Fatal(err)
		}
		if b == nil {
			break
		}
		if err := f.ReadBundle(b.File, collect(&archived)); err != nil {
			t.Fatal(err)
		}
		tree.AppendSubtree(b.Root, 64)
		seq = b.Seq
		b.File[len(b.File)/2] ^= 1
		if err := f.ReadBundle(b.File, collect(new([][]byte))); err == nil {
			t.Error("ReadBundle accepted a corrupt bundle")
		}
	}
	if len(archived) == 0 || len(archived) > total || !slices.EqualFunc(archived, all[:len(archived)], slices.Equal[[]byte]) {
		t.Fatalf("the %d archived receipts are not a prefix of the %d in the journal", len(archived), total)
	}
	var want receipt.Frontier
	for _, line := range archived {
		want.Append(receipt.LeafHash(line))
	}
	if tree.Root() != want.Root() || tree.Size() != want.Size() {
		t.Error("the roots of the bundles do not add up to the Merkle tree of their receipts")
	}
	fillUntilArchiveDue()
	if f.journal.Oldest() != 1 {
		t.Fatal("the journal deleted receipts before their bundles were confirmed as archived")
	}
	if b, err := f.NextBundle(seq, seq, 0); b != nil || err != nil {
		t.Fatal(b, err)
	}
	fillUntilArchiveDue()
	if first := f.journal.Oldest(); first == 1 || first > seq+1 {
		t.Errorf("the journal begins with record %d, the archive ends with %d", first, seq)
	}
	if _, err := f.NextBundle(seq, 0, 1); !errors.Is(err, ErrDropped) {
		t.Errorf("NextBundle of deleted receipts = %v, want ErrDropped", err)
	}
}
