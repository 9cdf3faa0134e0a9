package state

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// ReceiptArchives lists the files with receipts of a tenant, or of all tenants for "", in their order.
func (v *View) ReceiptArchives(tenant bulkhead.TenantID) []command.ArchiveReceipts {
	return values(v.archived, ofTenant(tenant))
}

// A file with less than smallFile receipts counts as smallRows new usage rows of its tenant: a worker in
// foreign hands may want one for each receipt.
const smallFile, smallRows = 1 << 10, 8

// CheckArchive returns an error if a file with count more receipts of a tenant would be one small file too many today.
func (v *View) CheckArchive(id bulkhead.TenantID, count uint64) error {
	if t, ok := v.tenants.get(string(id)); ok && count < smallFile && t.crowded(v.clock) {
		return bulkhead.NewError(bulkhead.CodeWorkerFailed, "The tenant's worker wants too many small files of receipts today.")
	}
	return nil
}

// archiveReceipts adds a file, which must follow the last one of its tenant and hold only what is booked.
func (t *tx) archiveReceipts(cmd *command.ArchiveReceipts) error {
	key, err := archivedKey(nil, cmd)
	if err != nil {
		return err
	}
	tenant, ok := t.Tenant(cmd.Tenant)
	next, after := uint64(0), uint64(0)
	t.archived.prefix(string(cmd.Tenant)+"\x00", func(_ string, a *command.ArchiveReceipts) bool {
		next, after = a.First+a.Count, a.Seq // without a copy of all: a worker in foreign hands may have many small ones
		return true
	})
	if !ok || cmd.First != next || cmd.Count > tenant.TreeSize-next || cmd.Seq < after || cmd.Seq > tenant.AppliedSeq {
		return bulkhead.NewError(bulkhead.CodeReceiptsOutOfOrder, "The receipts do not follow those in the archive, or are not booked.")
	}
	if cmd.Count < smallFile {
		if err := t.CheckArchive(cmd.Tenant, cmd.Count); err != nil {
			return err
		}
		old, _ := t.tenants.get(string(cmd.Tenant))
		rec := *old
		rec.beginRow(t.now)
		rec.Rows += smallRows - 1
		t.tenants = t.tenants.put(string(cmd.Tenant), &rec)
	}
	t.archived = t.archived.put(key, cmd)
	return nil
}

func archivedKey(_ *View, a *command.ArchiveReceipts) (string, error) {
	switch {
	case !bulkhead.ValidName(string(a.Tenant)):
		return "", invalid("tenant", "Not the name of a tenant.")
	case a.Count == 0 || a.Count&(a.Count-1) != 0 || a.First%a.Count != 0 || len(a.Root) != sha256.Size:
		return "", invalid("count", "The receipts are not a subtree.")
	case a.File != "" && (len(a.File) != 2*sha256.Size || strings.Trim(a.File, "0123456789abcdef") != "" || a.Size < 1):
		return "", invalid("file", "A file is named by its SHA-256.")
	}
	return fmt.Sprintf("%s\x00%020d", a.Tenant, a.First), nil
}
