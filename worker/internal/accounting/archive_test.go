package accounting

import (
	"errors"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestArchive: the journal drops segments only when the archive has their receipts, which are then
// the same in the files as they were in the journal.
func TestArchive(t *testing.T) {
	cfg := configIn(t.TempDir())
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 1<<20
	d := openWith(t, cfg, accountingtest.NewLedger(t))
	d.archive.seq.Store(0)
	var all, kept [][]byte
	collect := func(to *[][]byte) func([]byte) error {
		return func(line []byte) error { *to = append(*to, slices.Clone(line)); return nil }
	}
	full := func() {
		for due := false; !due; {
			d.admitMany(20)
			d.mustCheckpoint()
			d.bookAll()
			select {
			case <-d.ArchiveDue():
				due = true
			default:
			}
		}
	}
	full()
	for range 3 {
		d.admitMany(20) // the archive is slow
		d.mustCheckpoint()
		d.bookAll()
	}
	if d.journal.Oldest() != 1 {
		t.Fatal("the journal has dropped what is nowhere else")
	}
	if err := d.ReadReceipts(0, d.LastSeq(), collect(&all)); err != nil {
		t.Fatal(err)
	}
	var tree receipt.Frontier
	seq, most := uint64(0), len(all)
	for {
		b, err := d.NextBundle(0, seq, 64)
		if err != nil {
			t.Fatal(err)
		}
		if b == nil {
			break
		}
		if err := d.ReadBundle(b.File, collect(&kept)); err != nil {
			t.Fatal(err)
		}
		tree.AppendSubtree(b.Root, 64)
		seq = b.Seq
		b.File[len(b.File)/2] ^= 1
		if err := d.ReadBundle(b.File, collect(new([][]byte))); err == nil {
			t.Error("a damaged file was read")
		}
	}
	if len(kept) == 0 || len(kept) > most || !slices.EqualFunc(kept, all[:len(kept)], slices.Equal[[]byte]) {
		t.Fatalf("%d receipts in files, %d in the journal, or others", len(kept), most)
	}
	var want receipt.Frontier
	for _, line := range kept {
		want.Append(receipt.LeafHash(line))
	}
	if tree.Root() != want.Root() || tree.Size() != want.Size() {
		t.Error("the files have another tree")
	}
	full()
	if d.journal.Oldest() != 1 {
		t.Fatal("the journal has dropped what too few nodes have")
	}
	if b, err := d.NextBundle(seq, seq, 0); b != nil || err != nil {
		t.Fatal(b, err)
	}
	full()
	if first := d.journal.Oldest(); first == 1 || first > seq+1 {
		t.Errorf("the journal begins with record %d, the archive ends with %d", first, seq)
	}
	if _, err := d.NextBundle(seq, 0, 1); !errors.Is(err, ErrDropped) {
		t.Errorf("receipts that are gone: %v", err)
	}
}
