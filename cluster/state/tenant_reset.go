package state

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// renewLog gives up the log of a suspended tenant.
func (t *tx) renewLog(cmd *command.ResetLog) error {
	rec, err := t.liveTenant(cmd.Tenant)
	if err == nil {
		err = t.notDestroyed(cmd.Tenant)
	}
	if err != nil {
		return err
	}
	if !rec.Suspended {
		return bulkhead.NewError(bulkhead.CodeTenantNotSuspended, "A tenant begins a new log while it is suspended.")
	}
	t.beginLog(cmd.Tenant, &rec)
	t.putTenant(cmd.Tenant, &rec)
	return nil
}

// beginLog changes the record of a tenant so that its next worker begins a new log, with a
// new data key, wherever that is. What is booked stays, but receipts that no file of the archive has cannot be
// proven any more.
func (v *View) beginLog(id bulkhead.TenantID, rec *tenant) {
	rec.Log++
	rec.DataKey, rec.ShareID, rec.AppliedSeq = nil, nil, 0
	rec.Assigned, rec.Voters, rec.Learners = "", nil, nil
	next := uint64(0)
	for _, a := range v.ReceiptArchives(id) {
		next, a.Seq = a.First+a.Count, 0 // of the old log
		v.putArchived(&a)
	}
	for _, gone := range MissingReceiptRanges(id, next, rec.TreeSize, rec.Frontier) {
		v.putArchived(&gone)
	}
}

// MissingReceiptRanges returns what stands in the archive for a tenant's receipts from leaf first of their tree to its
// end that are in no file: the complete subtrees. frontier is the encoded receipt.Frontier of the tree, which
// has their roots if first is 0; else the roots are zero.
func MissingReceiptRanges(id bulkhead.TenantID, first, size uint64, frontier []byte) (gone []command.ArchiveReceipts) {
	var roots []receipt.Hash
	if f := new(receipt.Frontier); first == 0 && f.UnmarshalBinary(frontier) == nil {
		roots = f.Subtrees()
	}
	for first < size {
		a := command.ArchiveReceipts{Tenant: id, First: first, Count: LargestSubtree(first, size-first), Root: make([]byte, len(receipt.Hash{}))}
		if len(roots) > 0 {
			a.Root, roots = roots[0][:], roots[1:]
		}
		gone, first = append(gone, a), first+a.Count
	}
	return gone
}

// LargestSubtree returns the size of the largest complete subtree that begins with leaf first and has at most
// most leaves.
func LargestSubtree(first, most uint64) uint64 {
	n := uint64(1)
	for 2*n <= most && first%(2*n) == 0 {
		n *= 2
	}
	return n
}

func (v *View) putArchived(a *command.ArchiveReceipts) {
	if key, err := archivedKey(nil, a); err == nil {
		v.archived = v.archived.put(key, a)
	}
}
