package state

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// archiveReceipts returns a command that registers a file with count receipts, starting at index first. seq is
// the sequence number of the last receipt.
func archiveReceipts(tenant bulkhead.TenantID, first, count, seq uint64) *command.ArchiveReceipts {
	return &command.ArchiveReceipts{
		Tenant: tenant, First: first, Count: count, Seq: seq, Root: make([]byte, 32), File: strings.Repeat("0c", 32), Size: 9,
	}
}

// TestReceiptArchivesMustHaveNoGapsAndOnlyCommittedReceipts checks that archive files must cover a tenant's usage
// receipts without gaps and may contain only committed ones. It also checks that erasing a tenant deletes its
// archives.
func TestReceiptArchivesMustHaveNoGapsAndOnlyCommittedReceipts(t *testing.T) {
	t.Parallel()
	fx, w := newBillingFixture(t)
	for range 7 {
		w.commit(w.nextReceipt())
	}
	seq := func(n uint64) uint64 { // returns the sequence number of the receipt at index n
		tenant, _ := fx.state.View().Tenant("acme")
		return tenant.AppliedSeq - 6 + n
	}
	fx.mustReject("receipts_out_of_order", archiveReceipts("acme", 0, 8, seq(6)))
	fx.mustReject("receipts_out_of_order", archiveReceipts("acme", 4, 2, seq(5)))
	fx.mustReject("invalid_command", archiveReceipts("acme", 0, 3, seq(2)))
	fx.mustApply(archiveReceipts("acme", 0, 4, seq(3)))
	fx.mustReject("receipts_out_of_order", archiveReceipts("acme", 0, 4, seq(3)))
	fx.mustReject("receipts_out_of_order", archiveReceipts("acme", 4, 2, seq(2)))
	fx.mustReject("receipts_out_of_order", archiveReceipts("acme", 4, 2, seq(7)))
	fx.mustReject("receipts_out_of_order", archiveReceipts("nobody", 0, 1, 1))
	fx.mustApply(archiveReceipts("acme", 4, 2, seq(5)))
	if got := fx.state.View().ReceiptArchives("acme"); len(got) != 2 || got[1].First != 4 {
		t.Errorf("archived: %+v", got)
	}
	fx.erase("acme")
	if got := fx.state.View().ReceiptArchives(""); len(got) != 0 {
		t.Errorf("after the erasure: %+v", got)
	}
}

// TestNumberOfSmallReceiptArchiveFilesPerDayIsLimited checks that a compromised worker cannot fill every node
// with archive files of one receipt each, and that its tenant is reported as having reached the daily limit.
func TestNumberOfSmallReceiptArchiveFilesPerDayIsLimited(t *testing.T) {
	t.Parallel()
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt())
	rec, _ := fx.state.View().tenants.get("acme")
	rec.TreeSize, rec.AppliedSeq = 1<<20, 1<<20 // as if the worker had committed many receipts

	made := uint64(0)
	for {
		if _, err := fx.apply(archiveReceipts("acme", made, 1, made+1)); err != nil {
			break
		}
		made++
	}
	if limit := uint64(maxUsageRowsPerDay / rowQuotaCostOfSmallArchive); made < limit-1 || made > limit {
		t.Errorf("%d small files, want %d", made, limit)
	}
	if got := fx.state.View().TenantsAtCardinalityLimit(); len(got) != 1 || got[0] != "acme" {
		t.Errorf("tenants at the cardinality limit: %v", got)
	}
}
