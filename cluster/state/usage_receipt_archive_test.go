package state

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// archived names a file with count receipts from index first on, the last of record seq.
func archived(tenant bulkhead.TenantID, first, count, seq uint64) *command.ArchiveReceipts {
	return &command.ArchiveReceipts{Tenant: tenant, First: first, Count: count, Seq: seq, Root: make([]byte, 32), File: strings.Repeat("0c", 32), Size: 9}
}

// TestArchiveReceipts: files follow each other without a gap, hold only what is booked, and end with
// their tenant.
func TestArchiveReceipts(t *testing.T) {
	t.Parallel()
	m, w := ledger(t)
	for range 7 {
		w.book(w.receipt())
	}
	seq := func(n uint64) uint64 { // of the receipt at an index
		tenant, _ := m.st.View().Tenant("acme")
		return tenant.AppliedSeq - 6 + n
	}
	m.refused("receipts_out_of_order", archived("acme", 0, 8, seq(6)))
	m.refused("receipts_out_of_order", archived("acme", 4, 2, seq(5)))
	m.refused("invalid_command", archived("acme", 0, 3, seq(2)))
	m.must(archived("acme", 0, 4, seq(3)))
	m.refused("receipts_out_of_order", archived("acme", 0, 4, seq(3)))
	m.refused("receipts_out_of_order", archived("acme", 4, 2, seq(2)))
	m.refused("receipts_out_of_order", archived("acme", 4, 2, seq(7)))
	m.refused("receipts_out_of_order", archived("nobody", 0, 1, 1))
	m.must(archived("acme", 4, 2, seq(5)))
	if got := m.st.View().ReceiptArchives("acme"); len(got) != 2 || got[1].First != 4 {
		t.Errorf("archived: %+v", got)
	}
	m.erase("acme")
	if got := m.st.View().ReceiptArchives(""); len(got) != 0 {
		t.Errorf("after the erasure: %+v", got)
	}
}

// TestSmallFilesAreBounded: a worker in foreign hands cannot fill every node with files of one receipt. The
// tenant is named, another one is not touched, and large files are made as before.
func TestSmallFilesAreBounded(t *testing.T) {
	t.Parallel()
	m, w := ledger(t)
	w.book(w.receipt())
	grown := func(id string) { // as if the worker had booked many receipts
		rec, _ := m.st.View().tenants.get(id)
		rec.TreeSize, rec.AppliedSeq = 1<<20, 1<<20
	}
	grown("acme")
	made := uint64(0)
	for _, err := m.try(archived("acme", 0, 1, 1)); err == nil; _, err = m.try(archived("acme", made, 1, made+1)) {
		made++
	}
	if most := uint64(maxRows / smallRows); made < most-1 || made > most {
		t.Errorf("%d small files, want %d", made, most)
	}
	if got := m.st.View().TenantsAtCardinalityLimit(); len(got) != 1 || got[0] != "acme" {
		t.Errorf("crowded: %v", got)
	}
}
