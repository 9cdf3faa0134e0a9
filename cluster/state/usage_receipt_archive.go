package state

import (
	"crypto/sha256"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// ReceiptArchives returns a tenant's receipt archive files in receipt order. If tenant is empty, it
// returns those of all tenants.
func (v *View) ReceiptArchives(tenant bulkhead.TenantID) []command.ArchiveReceipts {
	return values(v.receiptArchives, tenantPrefix(tenant))
}

// An archive file with fewer than smallArchiveThresholdReceipts receipts counts as
// rowQuotaCostOfSmallArchive usage rows against its tenant's daily limit. Otherwise a compromised
// worker could fill the state with one file per receipt.
const (
	smallArchiveThresholdReceipts = 1 << 10
	rowQuotaCostOfSmallArchive    = 8
)

// CheckArchive returns an error if a file with count receipts is small and the tenant has reached
// its daily limit of new usage rows, against which small files count.
func (v *View) CheckArchive(id bulkhead.TenantID, count uint64) error {
	if t, ok := v.tenants.get(string(id)); ok && count < smallArchiveThresholdReceipts && t.atCardinalityLimit(v.clockMillis) {
		return bulkhead.NewError(bulkhead.CodeWorkerFailed, "The tenant's worker has archived too many small receipt files today.")
	}
	return nil
}

// archiveReceipts registers a receipt file. It must continue the tenant's last file and contain
// only committed receipts.
func (t *tx) archiveReceipts(cmd *command.ArchiveReceipts) error {
	key, err := receiptArchiveKey(nil, cmd)
	if err != nil {
		return err
	}
	tenant, ok := t.Tenant(cmd.Tenant)
	var nextLeaf, lastSeq uint64
	// Scan instead of calling ReceiptArchives, which would copy a possibly long list.
	t.receiptArchives.scanPrefix(string(cmd.Tenant)+"\x00", func(_ string, a *command.ArchiveReceipts) bool {
		nextLeaf, lastSeq = a.First+a.Count, a.Seq
		return true
	})
	contiguous := cmd.First == nextLeaf && cmd.Seq >= lastSeq
	committed := cmd.Count <= tenant.TreeSize-nextLeaf && cmd.Seq <= tenant.AppliedSeq
	if !ok || !contiguous || !committed {
		return bulkhead.NewError(bulkhead.CodeReceiptsOutOfOrder, "The receipts do not continue the archive or are not committed.")
	}
	if cmd.Count < smallArchiveThresholdReceipts {
		if err := t.CheckArchive(cmd.Tenant, cmd.Count); err != nil {
			return err
		}
		old, _ := t.tenants.get(string(cmd.Tenant))
		rec := *old
		rec.countNewUsageRow(t.nowMillis)
		rec.Rows += rowQuotaCostOfSmallArchive - 1
		t.tenants = t.tenants.put(string(cmd.Tenant), &rec)
	}
	t.receiptArchives = t.receiptArchives.put(key, cmd)
	return nil
}

// receiptArchiveKey validates a receipt archive and returns its tree key.
func receiptArchiveKey(_ *View, a *command.ArchiveReceipts) (string, error) {
	switch {
	case !bulkhead.ValidName(string(a.Tenant)):
		return "", invalidCommandError("tenant", "The tenant name is not valid.")
	case a.Count == 0 || a.Count&(a.Count-1) != 0 || a.First%a.Count != 0 || len(a.Root) != sha256.Size:
		return "", invalidCommandError("count", "The receipts must form a complete subtree of the Merkle tree.")
	case a.File != "" && (!validChecksum(a.File) || a.Size < 1):
		return "", invalidCommandError("file", "A file must have a SHA-256 digest as its name and must not be empty.")
	}
	return fmt.Sprintf("%s\x00%020d", a.Tenant, a.First), nil
}
