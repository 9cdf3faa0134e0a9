package state

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// resetTenantJournal gives up the lost or damaged journal (write-ahead log) of a suspended tenant, so that the
// tenant's next worker starts an empty one.
func (t *tx) resetTenantJournal(cmd *command.ResetLog) error {
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return err
	}
	if err := t.checkDataDestructionNotStarted(cmd.Tenant); err != nil {
		return err
	}
	if !rec.Suspended {
		return bulkhead.CodeTenantNotSuspended.Errorf("A tenant must be suspended before its log is reset.")
	}
	t.startNewJournal(cmd.Tenant, &rec)
	t.storeTenantAndBumpRev(cmd.Tenant, &rec)
	return nil
}

// startNewJournal changes a tenant's record so that its next worker starts a new journal with a new
// data key, on any node. Committed usage stays, but receipts that were not archived no longer
// have Merkle inclusion proofs.
func (v *View) startNewJournal(id bulkhead.TenantID, rec *tenant) {
	rec.Log++
	rec.DataKey, rec.ShareID = nil, nil
	rec.AppliedSeq = 0
	rec.clearPlacement()

	next := uint64(0)
	for _, a := range v.ReceiptArchives(id) {
		next = a.First + a.Count
		a.Seq = 0 // sequence numbers of the old journal do not apply to the new one
		v.putReceiptArchive(&a)
	}
	for _, gone := range MissingReceiptRanges(id, next, rec.TreeSize, rec.Frontier) {
		v.putReceiptArchive(&gone)
	}
}

// MissingReceiptRanges returns placeholders for archive files that were never written. They cover the tenant's
// usage receipts from index first up to size, with one placeholder for each complete subtree of the receipts'
// Merkle tree. frontier is the tree's encoded right edge (receipt.Frontier). It supplies the subtrees' roots
// if first is 0; otherwise the roots are zero.
func MissingReceiptRanges(id bulkhead.TenantID, first, size uint64, frontier []byte) (gone []command.ArchiveReceipts) {
	var roots []receipt.Hash
	if f := new(receipt.Frontier); first == 0 && f.UnmarshalBinary(frontier) == nil {
		roots = f.Subtrees()
	}
	for first < size {
		count := LargestSubtree(first, size-first)
		a := command.ArchiveReceipts{Tenant: id, First: first, Count: count, Root: make([]byte, len(receipt.Hash{}))}
		if len(roots) > 0 {
			a.Root, roots = roots[0][:], roots[1:]
		}
		gone, first = append(gone, a), first+a.Count
	}
	return gone
}

// LargestSubtree returns the size of the largest complete subtree of a Merkle tree that starts at leaf first
// and has at most limit leaves.
func LargestSubtree(first, limit uint64) uint64 {
	n := uint64(1)
	for 2*n <= limit && first%(2*n) == 0 {
		n *= 2
	}
	return n
}

func (v *View) putReceiptArchive(a *command.ArchiveReceipts) {
	if key, err := receiptArchiveKey(nil, a); err == nil {
		v.receiptArchives = v.receiptArchives.put(key, a)
	}
}
